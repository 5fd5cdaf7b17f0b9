//! Routes, built: what happens to a request that a match won.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{FragmentBody, Name, PathRewrite, Redirect, RouteAction, Share, Timeouts, UrlTemplate};
use http::{HeaderValue, StatusCode};

use crate::headers::Changes;
use crate::policy::{Policies, Policy};
use crate::pool::Pool;

/// The actions of a fragment, by number of the match; or nothing, and every match answers 503. Matches of one action share it.
pub type Routes = Option<Box<[Arc<Route>]>>;

/// One route.
#[derive(Debug)]
pub struct Route {
    /// On a connection without TLS: redirect to https first.
    pub to_https: Option<ToHttps>,
    /// On a connection without TLS: 403.
    pub tls_only: bool,
    /// What a request must pass.
    pub policies: Box<[Arc<Policy>]>,
    /// The main thing.
    pub action: Action,
    /// Changes to the answer's headers.
    pub response_headers: Changes,
}

/// The redirect from http to https.
#[derive(Clone, Copy, Debug)]
pub struct ToHttps {
    /// Its status.
    pub status: StatusCode,
    /// The port of the https listener.
    pub port: u16,
    /// The path loses a `/` at its end.
    pub trim_slash: bool,
}

/// What a route does.
#[derive(Debug)]
pub enum Action {
    /// Forward.
    Forward(Box<Forward>),
    /// Redirect.
    Redirect {
        /// What changes.
        redirect: Box<Redirect>,
        /// Its status.
        status: StatusCode,
    },
    /// Redirect to a URL.
    RedirectTo(StatusCode, Box<UrlTemplate>),
    /// A fixed answer.
    Respond(StatusCode),
    /// 503: something it needs is not live.
    Unavailable,
}

/// Forwarding.
#[derive(Debug)]
pub struct Forward {
    shares: Box<[(u32, Target)]>,
    total: u64,
    /// The changed path.
    pub path: Option<Box<PathRewrite>>,
    /// Another Host.
    pub host: Option<Box<HeaderValue>>,
    /// Changes to the request's headers.
    pub request_headers: Changes,
    /// How long things may take.
    pub limits: Limits,
    /// Tries beyond the first.
    pub retries: u8,
}

/// Where a share of the traffic goes.
#[derive(Clone, Debug)]
pub enum Target {
    /// To a pool.
    Pool(Arc<Pool>),
    /// A fixed answer.
    Status(StatusCode),
}

/// Times in milliseconds; 0 is without limit.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// To a connection.
    pub connect_ms: u64,
    /// Between two reads or writes, of a WebSocket connection too.
    pub idle_ms: u64,
    /// For the whole.
    pub request_ms: u64,
}

impl From<&Timeouts> for Limits {
    fn from(timeouts: &Timeouts) -> Limits {
        Limits {
            connect_ms: timeouts.connect_ms.unwrap_or(5_000),
            idle_ms: timeouts.idle_ms.unwrap_or(60_000),
            request_ms: timeouts.request_ms.unwrap_or(0),
        }
    }
}

/// The pools that are live, by encoded name.
pub type Pools = BTreeMap<Name, Arc<Pool>>;

/// The route of a match that won, if it is live.
pub fn of<'t>(found: &router::Found<'t, Routes>) -> Option<&'t Route> {
    let routes = found.fragment.payload().as_ref().filter(|_| found.built)?;
    routes.get(found.claim).map(|route| &**route)
}

/// Builds the routes of a fragment.
///
/// `pools` has those that are live; a share of another pool answers 503. So does a route with a policy that is not live.
///
/// # Errors
/// A sentence when the body cannot be built.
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
        // Mostly all paths of an object lead to the same.
        let before = number.checked_sub(1).and_then(|before| Some((body.actions.get(before)?, routes.get(before)?)));
        let route = match before {
            Some((same, route)) if same == action => Arc::clone(route),
            _ => Arc::new(build_one(action, pools, policies).map_err(|why| format!("actions[{number}]: {why}"))?),
        };
        routes.push(route);
    }
    Ok(routes.into())
}

fn build_one(route: &RouteAction, pools: &Pools, policies: &Policies) -> Result<Route, String> {
    let policies = policies.all(&route.policies);
    let action = match &route.action {
        _ if policies.is_none() => Action::Unavailable,
        config::Action::RedirectTo { status: code, url } => Action::RedirectTo(status(*code)?, Box::new(url.clone())),
        config::Action::Respond(code) => Action::Respond(status(*code)?),
        config::Action::Redirect(redirect) => {
            Action::Redirect { redirect: Box::new(redirect.clone()), status: status(redirect.status)? }
        }
        config::Action::Forward(forward) => {
            let shares =
                forward.shares.iter().map(|share| build_share(share, pools)).collect::<Result<Box<[_]>, _>>()?;
            let host = forward.host.as_deref().map(HeaderValue::from_str).transpose();
            Action::Forward(Box::new(Forward {
                total: shares.iter().map(|(weight, _)| u64::from(*weight)).sum(),
                shares,
                path: forward.path.clone().map(Box::new),
                host: host.map_err(|_| "host: it cannot be sent".to_owned())?.map(Box::new),
                request_headers: Changes::compile(&forward.request_headers)
                    .map_err(|why| format!("requestHeaders: {why}"))?,
                limits: Limits::from(&forward.timeouts),
                retries: forward.retries,
            }))
        }
    };
    let to_https = match &route.to_https {
        Some(to) => Some(ToHttps { status: status(to.status)?, port: to.port, trim_slash: to.trim_slash }),
        None => None,
    };
    let response_headers =
        Changes::compile(&route.response_headers).map_err(|why| format!("responseHeaders: {why}"))?;
    Ok(Route { to_https, tls_only: route.tls_only, policies: policies.unwrap_or_default(), action, response_headers })
}

fn build_share(share: &Share, pools: &Pools) -> Result<(u32, Target), String> {
    Ok(match share {
        Share::Status { status: code, weight } => (*weight, Target::Status(status(*code)?)),
        Share::Pool { name, weight } => match pools.get(&name.to_name()) {
            Some(pool) => (*weight, Target::Pool(Arc::clone(pool))),
            None => (*weight, Target::Status(StatusCode::SERVICE_UNAVAILABLE)),
        },
    })
}

fn status(code: u16) -> Result<StatusCode, String> {
    StatusCode::from_u16(code)
        .ok()
        .filter(|s| !s.is_informational())
        .ok_or_else(|| format!("{code} is no status of an answer"))
}

impl Forward {
    /// Chooses a share by weight. If all weigh 0 the answer is 500 (Gateway API, HTTPBackendRef.weight).
    pub fn choose(&self) -> Target {
        if let [(1.., only)] = &*self.shares {
            return only.clone();
        }
        if self.total == 0 {
            return Target::Status(StatusCode::INTERNAL_SERVER_ERROR);
        }
        self.at(rand::random_range(0..self.total))
    }

    fn at(&self, mut point: u64) -> Target {
        for (weight, target) in &self.shares {
            match point.checked_sub(u64::from(*weight)) {
                Some(rest) => point = rest,
                None => return target.clone(),
            }
        }
        Target::Status(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_get_traffic_by_weight_and_none_when_all_weigh_nothing() {
        let share = |code, weight| (weight, Target::Status(StatusCode::from_u16(code).unwrap()));
        let forward = |shares: Vec<(u32, Target)>| Forward {
            total: shares.iter().map(|s| u64::from(s.0)).sum(),
            shares: shares.into(),
            path: None,
            host: None,
            request_headers: Changes::default(),
            limits: Limits::from(&Timeouts::default()),
            retries: 2,
        };
        let code = |target| match target {
            Target::Status(status) => status.as_u16(),
            Target::Pool(_) => 0,
        };
        let three = forward(vec![share(201, 1), share(202, 0), share(203, 3)]);
        let drawn: Vec<u16> = (0..4).map(|point| code(three.at(point))).collect();
        assert_eq!(drawn, [201, 203, 203, 203]);
        assert_eq!(code(forward(vec![share(201, 0)]).choose()), 500);
        assert_eq!(code(forward(vec![share(201, 0), share(202, 0)]).choose()), 500);
    }
}
