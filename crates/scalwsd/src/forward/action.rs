//! Builds the runtime form of a route's forward action.

use std::sync::LazyLock;

use config::{BODY_BYTES_DEFAULT, ForwardAction, ForwardOptions, PathRewrite, Replace, Retry, Template};
use http::uri::PathAndQuery;
use http::{HeaderName, HeaderValue, StatusCode};
use router::RequestInfo;

use super::destination::{Balancer, Canary, Destination, Shares};
use super::error_pages::ErrorPages;
use super::mirror::Mirror;
use crate::protocol::headers::{Changes, as_host};
use crate::upstream::{Pool, Pools, SendError, Timeouts};

/// The runtime form of a [`ForwardAction`].
#[derive(Debug)]
pub struct Forward {
    pub(super) shares: Shares,
    path: Option<Box<PathRewrite>>,
    host: Option<Box<HeaderValue>>,
    pub(super) request_headers: Changes,
    pub(super) timeouts: Timeouts,
    pub(super) retries: u8,
    pub(super) body_bytes: u64,
    pub(super) stream_request: bool,
    options: Option<Box<Options>>,
}

/// Rarely used [`ForwardOptions`]. A canary, mirror or error backend is omitted if its pool is not live.
#[derive(Debug, Default)]
pub(super) struct Options {
    query: Option<Template>,
    host: Option<Template>,
    pub(super) computed_headers: Box<[(HeaderName, Template)]>,
    pub(super) pass_client_certificate: bool,
    pub(super) buffer_response: bool,
    pub(super) head_bytes: Option<u32>,
    pub(super) retry: Retry,
    pub(super) balancer: Balancer,
    pub(super) canary: Option<Box<Canary>>,
    pub(super) mirror: Option<Box<Mirror>>,
    pub(super) error_pages: Option<Box<ErrorPages>>,
    pub(super) location: Option<Box<Replace>>,
    pub(super) cookie_domain: Option<Box<Replace>>,
    pub(super) cookie_path: Option<Box<Replace>>,
}

impl Forward {
    /// Builds the action from the live `pools`.
    ///
    /// # Errors
    /// Fails if a header, status or canary rule is invalid.
    pub fn build(action: &ForwardAction, pools: &Pools) -> Result<Forward, String> {
        let host = action.host.as_deref().map(HeaderValue::from_str).transpose();
        let ForwardOptions { body_bytes, stream_request, .. } = *action.options;
        let is_default = *action.options == ForwardOptions { body_bytes, stream_request, ..ForwardOptions::default() };
        Ok(Forward {
            shares: Shares::build(&action.shares, pools)?,
            path: action.path.clone().map(Box::new),
            host: host.map_err(|_| "host: invalid header value".to_owned())?.map(Box::new),
            request_headers: Changes::compile(&action.request_headers)
                .map_err(|why| format!("requestHeaders: {why}"))?,
            timeouts: Timeouts::from(&action.timeouts),
            retries: action.retries,
            body_bytes: body_bytes.map_or(BODY_BYTES_DEFAULT, |bytes| if bytes == 0 { u64::MAX } else { bytes }),
            stream_request,
            options: if is_default { None } else { Some(Box::new(Options::build(action, pools)?)) },
        })
    }

    pub(super) fn options(&self) -> &Options {
        static DEFAULT: LazyLock<Options> = LazyLock::new(Options::default);
        self.options.as_deref().unwrap_or(&DEFAULT)
    }

    /// Returns the rewritten path and query, or `None` if unchanged. `covered` is the byte length of the matched
    /// prefix.
    ///
    /// # Errors
    /// Fails with status 400 if the result is invalid.
    pub fn target(&self, info: &RequestInfo<'_>, covered: usize) -> Result<Option<PathAndQuery>, SendError> {
        let target = router::upstream_target(self.path.as_deref(), self.options().query.as_ref(), info, covered);
        let target = target.ok().and_then(|changed| changed.map(PathAndQuery::try_from).transpose().ok());
        target.ok_or_else(|| SendError::new(StatusCode::BAD_REQUEST, "the rewritten path is invalid"))
    }

    /// Returns the upstream `Host`, or `None` to keep the client's. A template that expands to nothing is ignored.
    ///
    /// # Errors
    /// Fails with status 400 if the result is not a valid host.
    pub fn host(&self, info: &RequestInfo<'_>) -> Result<Option<HeaderValue>, SendError> {
        match self.options().host.as_ref().map(|host| info.text(host)).filter(|host| !host.is_empty()) {
            Some(host) => as_host(host).map(Some).ok_or_else(SendError::invalid_request),
            None => Ok(self.host.as_deref().cloned()),
        }
    }
}

impl Options {
    fn build(action: &ForwardAction, pools: &Pools) -> Result<Options, String> {
        let options = &action.options;
        let live = |name: &config::PoolName| pools.get(&name.to_name()).cloned();
        let (hosts, computed): (Vec<_>, Vec<_>) = options.computed_headers.iter().partition(|(name, _)| name == "host");
        let computed = computed.into_iter().map(|(name, value)| name.parse().map(|name| (name, value.clone())));
        let canary = options.canary.as_ref().and_then(|c| Some(Canary::build(c, live(&c.pool)?, &options.balancing)));
        let pages = options.error_pages.as_ref().and_then(|pages| Some(ErrorPages::build(pages, live(&pages.pool)?)));
        Ok(Options {
            query: options.query.clone(),
            host: hosts.last().map(|(_, host)| host.clone()),
            computed_headers: computed.collect::<Result<_, _>>().map_err(|why| format!("computedHeaders: {why}"))?,
            pass_client_certificate: options.pass_client_certificate,
            buffer_response: options.buffer_response,
            head_bytes: options.response_head_bytes,
            retry: options.retry.clone(),
            balancer: Balancer::of_shares(&options.balancing, &action.shares),
            canary: canary.transpose().map_err(|why| format!("canary: {why}"))?.map(Box::new),
            mirror: options.mirror.as_ref().and_then(|mirror| Some(Box::new(Mirror::new(mirror, live(&mirror.pool)?)))),
            error_pages: pages.transpose().map_err(|why| format!("errorPages: {why}"))?.map(Box::new),
            location: options.location.clone().map(Box::new),
            cookie_domain: options.cookie_domain.clone().map(Box::new),
            cookie_path: options.cookie_path.clone().map(Box::new),
        })
    }
}

impl Forward {
    /// Picks a pool by weight, ignoring the canary. Returns `None` for a share with a fixed status.
    pub fn main_pool(&self) -> Option<&Pool> {
        self.shares.pick().ok()
    }

    pub(super) async fn destination(&self, info: &RequestInfo<'_>) -> Destination<'_> {
        let options = self.options();
        if let Some(canary) = &options.canary
            && canary.matches(info, &options.balancer)
            && canary.pool.has_members().await
        {
            return canary.balancer.select(&canary.pool, info);
        }
        let share = self.shares.pick();
        if let Ok(pool) = share {
            pool.targets.resolved().await;
        }
        let empty = || share.map_or_else(|own| own == StatusCode::SERVICE_UNAVAILABLE, |p| p.targets.load().is_empty());
        match (options.error_pages.as_ref().and_then(|pages| pages.fallback_pool()), share) {
            (Some(pool), _) if empty() => Destination { is_fallback: true, ..Destination::at(Ok(pool)) },
            (_, Ok(pool)) => options.balancer.select(pool, info),
            (_, Err(status)) => Destination::at(Err(status)),
        }
    }
}
