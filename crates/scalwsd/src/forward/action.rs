//! Builds the runtime form of a route's forward action.

use std::sync::LazyLock;

use config::{BalancingSettings, Compression, ForwardAction, ForwardOptions, PathRewrite, Replace, Retry, Template};
use http::header::HOST;
use http::uri::PathAndQuery;
use http::{HeaderName, HeaderValue, Request, StatusCode};
use router::subrequest::{Purpose, Subrequest};
use router::{OverBudget, Reason, RequestInfo};

use super::destination::{Balancer, Canary, Destination, Shares};
use super::error_pages::ErrorPages;
use super::mirror::Mirror;
use crate::protocol::headers::HeaderEdits;
use crate::upstream::member_sets::RingUser;
use crate::upstream::{Pool, Pools, SendError, Timeouts};

/// The runtime form of a [`ForwardAction`].
#[derive(Debug)]
pub struct Forward {
    pub(super) shares: Shares,
    path: Option<Box<PathRewrite>>,
    host: Option<Box<str>>,
    pub(super) request_headers: HeaderEdits,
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
    /// Keep the hash rings of the backends up to date.
    _ring_users: Box<[RingUser]>,
    pub(super) balancing_settings: BalancingSettings,
    compression: Option<Box<Compression>>,
    pub(super) canary: Option<Box<Canary>>,
    pub(super) mirrors: Box<[Mirror]>,
    share_changes: Box<[ShareChanges]>,
    pub(super) error_pages: Option<Box<ErrorPages>>,
    pub(super) location: Option<Box<Replace>>,
    pub(super) cookie_domain: Option<Box<Replace>>,
    pub(super) cookie_path: Option<Box<Replace>>,
}

/// The runtime form of [`config::ShareChanges`].
#[derive(Debug)]
pub(super) struct ShareChanges {
    path: Option<PathRewrite>,
    host: Option<String>,
    pub(super) request_headers: HeaderEdits,
    pub(super) response_headers: HeaderEdits,
}

impl ShareChanges {
    fn build(changes: &config::ShareChanges) -> Result<ShareChanges, String> {
        Ok(ShareChanges {
            path: changes.path.clone(),
            host: changes.host.clone(),
            request_headers: HeaderEdits::compile(&changes.request_headers)?,
            response_headers: HeaderEdits::compile(&changes.response_headers)?,
        })
    }
}

impl Forward {
    /// Returns whether a backend may get another path than the client sent.
    pub fn rewrites_path(&self) -> bool {
        let mut shares = self.options.iter().flat_map(|options| &options.share_changes);
        self.path.is_some() || shares.any(|changes| changes.path.is_some())
    }

    /// Returns the compression settings that replace those of the listener.
    pub(crate) fn compression(&self) -> Option<&Compression> {
        self.options.as_ref()?.compression.as_deref()
    }

    /// Returns the request headers that the route or one of its shares changes.
    pub(super) fn request_header_names(&self) -> impl Iterator<Item = &HeaderName> {
        let options = self.options();
        let of_shares = options.share_changes.iter().flat_map(|changes| changes.request_headers.names());
        self.request_headers.names().chain(of_shares).chain(options.computed_headers.iter().map(|(name, _)| name))
    }

    /// Returns the live pools of the shares and of the canary.
    pub(crate) fn pools(&self) -> impl Iterator<Item = &Pool> {
        self.shares.pools().chain(self.options().canary.as_ref().map(|canary| &*canary.pool))
    }

    /// Builds the action from the live `pools`.
    ///
    /// # Errors
    /// Fails if a header, status or canary rule is invalid.
    pub fn build(action: &ForwardAction, pools: &Pools) -> Result<Forward, String> {
        // Without `..`, so that the proxy cannot ignore a new field.
        let ForwardAction { shares, path, host, request_headers, timeouts, retries, options } = action;
        let ForwardOptions { body_bytes, stream_request, .. } = **options;
        let is_default = **options == ForwardOptions { body_bytes, stream_request, ..ForwardOptions::default() };

        Ok(Forward {
            shares: Shares::build(shares, pools)?,
            path: path.clone().map(Box::new),
            host: host.as_deref().map(Box::from),
            request_headers: HeaderEdits::compile(request_headers).map_err(|why| format!("requestHeaders: {why}"))?,
            timeouts: Timeouts::from(timeouts),
            retries: *retries,
            body_bytes: options.body_limit(),
            stream_request,
            options: if is_default { None } else { Some(Box::new(Options::build(action, pools)?)) },
        })
    }

    pub(super) fn options(&self) -> &Options {
        static DEFAULT: LazyLock<Options> = LazyLock::new(Options::default);
        self.options.as_deref().unwrap_or(&DEFAULT)
    }

    /// Returns the error pages whose backend may respond to a request that these `subrequests` have led to. It never
    /// responds to an authentication subrequest, because its 200 would admit the client (CVE-2026-24513).
    pub(crate) fn error_pages(&self, subrequests: &[Subrequest]) -> Option<&ErrorPages> {
        let pages = self.options.as_ref()?.error_pages.as_deref()?;
        subrequests.iter().all(|subrequest| subrequest.purpose != Purpose::Authentication).then_some(pages)
    }

    pub(super) fn share_changes(&self, share: Option<usize>) -> Option<&ShareChanges> {
        self.options.as_ref()?.share_changes.get(share?)
    }

    /// Returns the rewritten path and query, or `None` if unchanged. `covered` is the byte length of the matched
    /// prefix.
    ///
    /// # Errors
    /// Fails with status 400 if the result is invalid.
    pub(super) fn target(
        &self,
        share: Option<&ShareChanges>,
        info: &RequestInfo<'_>,
        covered: usize,
    ) -> Result<Option<PathAndQuery>, SendError> {
        let path = share.and_then(|share| share.path.as_ref()).or(self.path.as_deref());
        let target = router::upstream_target(path, self.options().query.as_ref(), info, covered);
        let target = target.ok().and_then(|changed| changed.map(PathAndQuery::try_from).transpose().ok());
        target
            .ok_or_else(|| SendError::new(Reason::BadRequest, StatusCode::BAD_REQUEST, "the rewritten path is invalid"))
    }

    /// Returns the upstream `Host`, or `None` to keep the client's.
    ///
    /// # Errors
    /// Fails with status 400 if the result is not a valid host.
    pub(super) fn host(
        &self,
        share: Option<&ShareChanges>,
        info: &RequestInfo<'_>,
    ) -> Result<Option<HeaderValue>, SendError> {
        let of_share = share.and_then(|share| share.host.as_deref());
        let host = router::upstream_host(of_share, self.options().host.as_ref(), self.host.as_deref(), info);
        let Some(host) = host.map_err(|_| SendError::invalid_request())? else { return Ok(None) };
        HeaderValue::from_str(&host).map(Some).map_err(|_| SendError::invalid_request())
    }
}

impl Options {
    fn build(action: &ForwardAction, pools: &Pools) -> Result<Options, String> {
        // Without `..`, so that the proxy cannot ignore a new option.
        let ForwardOptions {
            query,
            computed_headers,
            pass_client_certificate,
            buffer_response,
            response_head_bytes,
            retry,
            balancing,
            balancing_settings,
            compression,
            canary,
            mirrors,
            share_changes,
            error_pages,
            location,
            cookie_domain,
            cookie_path,
            // `Forward` has these, because most routes set no other option.
            body_bytes: _,
            stream_request: _,
        } = &*action.options;

        let live = |name: &config::PoolName| pools.get(&name.to_name()).cloned();
        let computed = computed_headers.iter().filter(|(name, _)| name != "host");
        let computed = computed.map(|(name, value)| name.parse().map(|name| (name, value.clone())));
        let canary = canary.as_ref().and_then(|canary| Some(Canary::build(canary, live(&canary.pool)?, balancing)));
        let pages = error_pages.as_ref().and_then(|pages| Some(ErrorPages::build(pages, live(&pages.pool)?)));
        let share_changes: Result<_, _> = share_changes.iter().map(ShareChanges::build).collect();

        let balancer = Balancer::of_shares(balancing, &action.shares);
        let share_pools = action.shares.iter().filter_map(|share| live(share.pool()?));
        let ring_users = share_pools.filter_map(|pool| balancer.ring_user(&pool)).collect();

        Ok(Options {
            query: query.clone(),
            host: action.options.computed_host().cloned(),
            computed_headers: computed.collect::<Result<_, _>>().map_err(|why| format!("computedHeaders: {why}"))?,
            pass_client_certificate: *pass_client_certificate,
            buffer_response: *buffer_response,
            head_bytes: *response_head_bytes,
            retry: retry.clone(),
            balancer,
            _ring_users: ring_users,
            balancing_settings: *balancing_settings,
            compression: compression.clone(),
            canary: canary.transpose().map_err(|why| format!("canary: {why}"))?.map(Box::new),
            mirrors: mirrors.iter().filter_map(|mirror| Some(Mirror::new(mirror, live(&mirror.pool)?))).collect(),
            share_changes: share_changes.map_err(|why| format!("shareChanges: {why}"))?,
            error_pages: pages.transpose().map_err(|why| format!("errorPages: {why}"))?.map(Box::new),
            location: location.clone().map(Box::new),
            cookie_domain: cookie_domain.clone().map(Box::new),
            cookie_path: cookie_path.clone().map(Box::new),
        })
    }
}

impl Forward {
    /// Picks a pool by weight, ignoring the canary, and rewrites the path and `Host` of a subrequest for it.
    ///
    /// # Errors
    /// Fails if the share has a fixed status or a rewrite is invalid.
    pub fn route_subrequest<B>(
        &self,
        info: &RequestInfo<'_>,
        covered: usize,
        request: &mut Request<B>,
    ) -> Result<&Pool, SendError> {
        let share = self.shares.pick();
        let changes = self.share_changes(share);
        if let Some(target) = self.target(changes, info, covered)? {
            *request.uri_mut() = target.into();
        }
        if let Some(host) = self.host(changes, info)? {
            request.headers_mut().insert(HOST, host);
        }
        self.shares
            .pool(share)
            .map_err(|status| SendError::new(Reason::NoBackend, status, "the route to the service has no pool"))
    }

    pub(super) async fn destination(
        &self,
        info: &RequestInfo<'_>,
        subrequests: &[Subrequest],
    ) -> Result<Destination<'_>, OverBudget> {
        let options = self.options();
        if let Some(canary) = &options.canary
            && canary.matches(info, &options.balancer)?
            && canary.pool.has_members().await
        {
            return Ok(canary.balancer.select(&canary.pool, 0, info));
        }
        let share = options.balancer.share_of_session(&self.shares, info).or_else(|| self.shares.pick());
        let pool = self.shares.pool(share);
        if let Ok(pool) = pool {
            pool.targets.resolved().await;
        }
        let empty = || pool.map_or_else(|own| own == StatusCode::SERVICE_UNAVAILABLE, |p| p.targets.load().is_empty());
        Ok(match (self.error_pages(subrequests).and_then(ErrorPages::fallback_pool), pool, share) {
            (Some(fallback), ..) if empty() => {
                Destination { pool: Ok(fallback), is_fallback: true, ..Destination::at(pool) }
            }
            (_, Ok(pool), Some(index)) => Destination { share, ..options.balancer.select(pool, index, info) },
            _ => Destination::at(pool),
        })
    }
}
