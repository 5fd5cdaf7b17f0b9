//! Builds routes, which hold the policies and the action of a match.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use config::{
    Compression, FragmentBody, PolicyName, PoolName, ProxyProtocol, Redirect, RouteAction, UpstreamProtocol,
    UrlTemplate,
};
use http::{HeaderMap, Request, StatusCode};
use router::{Access, Fragment, RequestInfo, Responder};

use super::MatchedHost;
use crate::forward::{Forward, Shares};
use crate::policy::{Policies, PolicyInput, PolicyTable, RouteChecks, RouteId, SubrequestRouter, UnboundChecks};
use crate::protocol::final_status;
use crate::protocol::headers::HeaderEdits;
use crate::telemetry::route_metrics::FragmentSeries;
use crate::upstream::{Pool, Pools};

/// The runtime form of a fragment.
#[derive(Debug)]
pub struct Routes {
    /// The routes by match index. With `None`, every match returns 503.
    pub by_claim: Option<Box<[Arc<Route>]>>,
    /// The series that count the fragment's requests.
    pub series: FragmentSeries,
    /// Differs for each build of each fragment, because an edit can give the index of a match to another path.
    build: u64,
}

impl Routes {
    /// Returns a new build of a fragment.
    pub fn new(by_claim: Option<Box<[Arc<Route>]>>, series: FragmentSeries) -> Routes {
        static BUILDS: AtomicU64 = AtomicU64::new(0);
        Routes { by_claim, series, build: BUILDS.fetch_add(1, Ordering::Relaxed) }
    }
}

/// The runtime form of a [`RouteAction`].
#[derive(Debug)]
pub struct Route {
    /// What a request must pass.
    pub checks: UnboundChecks,
    /// The action for allowed requests.
    pub action: Action,
    /// Changes to the response headers.
    pub response_headers: HeaderEdits,
    /// Non-default access log and tracing settings.
    pub recording: Option<Box<config::Recording>>,
    /// The header with which backend connections start.
    pub proxy_protocol: Option<ProxyProtocol>,
}

impl Route {
    /// Returns the compression settings that replace those of the listener.
    pub(crate) fn compression(&self) -> Option<&Compression> {
        if let Action::Forward(forward) = &self.action { forward.compression() } else { None }
    }

    /// Returns the Services that the route can forward requests or streams to.
    pub(crate) fn services(&self) -> impl Iterator<Item = &Arc<str>> {
        let stream = if let Action::Stream(stream) = &self.action { Some(stream) } else { None };
        self.pools().chain(stream.into_iter().flat_map(|stream| stream.shares.pools())).map(|pool| &pool.service)
    }

    pub(crate) fn has_http2_backend(&self) -> bool {
        self.pools().any(|pool| pool.protocol == UpstreamProtocol::H2)
    }

    /// Returns the pools that the route can forward HTTP requests to.
    pub(crate) fn pools(&self) -> impl Iterator<Item = &Pool> {
        let forward = if let Action::Forward(forward) = &self.action { Some(&**forward) } else { None };
        forward.into_iter().flat_map(Forward::pools)
    }
}

/// What a route does.
#[derive(Debug)]
pub enum Action {
    /// Forwards the request to a pool.
    Forward(Box<Forward>),
    /// Redirects to a modified request URL.
    Redirect {
        /// The URL parts to replace.
        redirect: Box<Redirect>,
        /// The redirect status.
        status: StatusCode,
    },
    /// Redirects to a URL template.
    RedirectTo(StatusCode, Box<UrlTemplate>),
    /// Returns a fixed status.
    Respond(StatusCode),
    /// Returns 503, because a policy is not live.
    Unavailable,
    /// Forwards a TCP stream or UDP flow. HTTP requests get 421.
    Stream(Box<StreamAction>),
}

/// The backends of a stream route.
#[derive(Debug)]
pub struct StreamAction {
    pub(super) shares: Shares,
    /// The name of each share's pool.
    pub(super) pools: Box<[Option<PoolName>]>,
}

/// Returns the route of a match, or `None` if it is not live.
pub fn of<'t>(found: &router::Found<'t, Routes>) -> Option<&'t Arc<Route>> {
    if !found.built {
        return None;
    }
    found.fragment.payload().by_claim.as_ref()?.get(found.claim)
}

/// Returns what tells a match apart from every other that this process has loaded.
pub fn id(found: &router::Found<'_, Routes>, checks: &RouteChecks) -> RouteId {
    let policy_build = checks.policies().iter().map(|policy| policy.payload.build).max().unwrap_or(0);
    RouteId { build: found.fragment.payload().build, claim: found.claim, policy_build }
}

/// Returns what the route of a match requires of a request, or `None` if it serves none.
pub fn access(fragment: &Fragment<Routes>, claim: usize, policies: &PolicyTable) -> Option<Access> {
    fragment.payload().by_claim.as_ref()?.get(claim)?.checks.bind(policies).access()
}

/// Builds a fragment's routes. A route returns 503 if its pool or one of its policies is not live.
///
/// # Errors
/// Fails if an action is invalid or the numbers of matches and actions differ.
pub fn build(
    claims: &config::Claims,
    body: &FragmentBody,
    pools: &Pools,
    policies: &Policies,
) -> Result<Box<[Arc<Route>]>, String> {
    if claims.matches.len() != body.actions.len() {
        return Err(format!("{} matches and {} actions", claims.matches.len(), body.actions.len()));
    }
    let mut routes: Vec<Arc<Route>> = Vec::with_capacity(body.actions.len());
    for (number, action) in body.actions.iter().enumerate() {
        // Consecutive paths usually have the same action.
        let before = number.checked_sub(1).and_then(|before| Some((body.actions.get(before)?, routes.get(before)?)));
        let route = match before {
            Some((same, route)) if same == action => Arc::clone(route),
            _ => Arc::new(build_one(action, pools, policies).map_err(|why| format!("actions[{number}]: {why}"))?),
        };
        routes.push(route);
    }
    Ok(routes.into())
}

/// Builds one route.
///
/// # Errors
/// Fails if the action is invalid.
pub fn build_one(route: &RouteAction, pools: &Pools, policies: &Policies) -> Result<Route, String> {
    let checks = policies.checks(route);
    let action = match &route.action {
        _ if !checks.is_live() => Action::Unavailable,
        config::Action::RedirectTo { status: code, url } => {
            Action::RedirectTo(final_status(*code)?, Box::new(url.clone()))
        }
        config::Action::Respond(code) => Action::Respond(final_status(*code)?),
        config::Action::Redirect(redirect) => {
            Action::Redirect { redirect: Box::new(redirect.clone()), status: final_status(redirect.status)? }
        }
        config::Action::Forward(forward) => Action::Forward(Box::new(Forward::build(forward, pools)?)),
        config::Action::Stream(shares) => Action::Stream(Box::new(StreamAction {
            shares: Shares::build(shares, pools)?,
            pools: shares.iter().map(|share| share.pool().cloned()).collect(),
        })),
    };
    let response_headers =
        HeaderEdits::compile(&route.response_headers).map_err(|why| format!("responseHeaders: {why}"))?;
    let recording = (route.recording != config::Recording::default()).then(|| Box::new(route.recording.clone()));
    Ok(Route { checks, action, response_headers, recording, proxy_protocol: route.proxy_protocol })
}

impl SubrequestRouter for MatchedHost<'_> {
    fn route_subrequest(
        &self,
        info: &RequestInfo<'_>,
        original: &PolicyInput<'_>,
        authorized_by: &[Arc<PolicyName>],
        request: &mut Request<Bytes>,
    ) -> Result<&Pool, String> {
        // Header matches and canaries are ignored, so that a client cannot choose its authentication service. For the
        // same reason, a path fails if it could be that of any other route, even an open one.
        let found = self
            .route(info.method, info.path, &HeaderMap::new(), info.query(), info.budget)
            .map_err(|e| e.to_string())?;
        let found = found.ok_or("the host has no route to the service")?;
        let route = of(&found).ok_or("the route to the service is not live")?;

        let is_trusted = |sender: Responder<'_>| {
            Responder::of(sender.assigned, found.fragment).may_answer_on_own_host(info.host, &sender)
        };
        if route.checks.is_on_shared_host() || !original.responder.is_none_or(is_trusted) {
            return Err(router::EarlyResponse::SharedHost.to_string());
        }
        let checks = route.checks.bind(original.policies);
        let admits = |client| checks.admits_subrequest(&RequestInfo { client, ..*info }, authorized_by);
        if !original.source.clients().all(admits) {
            return Err(
                "the route to the service requires credentials, denies the client address or has a rule that matches"
                    .into(),
            );
        }

        if route.proxy_protocol.is_some() {
            return Err("the route to the service uses the PROXY protocol, which subrequests do not send".into());
        }
        let Action::Forward(forward) = &route.action else {
            return Err("the route to the service does not forward".into());
        };
        let info = RequestInfo { captures: found.captures.as_ref(), ..*info };
        forward.route_subrequest(&info, found.covered, request).map_err(|e| e.to_string())
    }
}
