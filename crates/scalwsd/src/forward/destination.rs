//! Selects the pool for a request by canary rule or weight, and the load balancing strategy within it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use config::{Balancing, PoolName, Share, Template};
use http::StatusCode;
use router::{CanaryDecision, CanaryRule, RequestInfo};

use super::affinity::{Affinity, Session};
use crate::protocol::final_status;
use crate::upstream::{Pool, Pools, SendError, Strategy, ring};

/// The destination of one request.
pub(super) struct Destination<'a> {
    /// `Err` is the fixed status of a share without a live pool.
    pub(super) pool: Result<&'a Pool, StatusCode>,
    pub(super) strategy: Strategy<'a>,
    pub(super) session: Option<Session<'a>>,
    /// The pool is the error backend, because the selected share has no members.
    pub(super) is_fallback: bool,
}

/// Weighted pools and fixed statuses.
#[derive(Debug)]
pub(super) struct Shares(Box<[(u32, Target)]>);

type Target = Result<Arc<Pool>, StatusCode>;

/// The runtime form of [`Balancing`].
#[derive(Debug, Default)]
pub(super) enum Balancer {
    #[default]
    LeastLoaded,
    RoundRobin(AtomicUsize),
    Hash(Template),
    Cookie(Box<Affinity>),
}

/// The runtime form of [`config::Canary`].
#[derive(Debug)]
pub(super) struct Canary {
    pub(super) pool: Arc<Pool>,
    pub(super) balancer: Balancer,
    rule: CanaryRule,
    sticky: bool,
}

impl<'a> Destination<'a> {
    pub(super) fn at(pool: Result<&'a Pool, StatusCode>) -> Destination<'a> {
        Destination { pool, strategy: Strategy::LeastLoaded, session: None, is_fallback: false }
    }

    /// Returns the status for the client. If the fallback also fails, this is the original 503.
    pub(super) fn status_of(&self, error: &SendError) -> StatusCode {
        if self.is_fallback && error.status().is_server_error() {
            StatusCode::SERVICE_UNAVAILABLE
        } else {
            error.status()
        }
    }
}

impl Shares {
    /// A share whose pool is not live returns 503.
    pub(super) fn build(shares: &[Share], pools: &Pools) -> Result<Shares, String> {
        let build = |share: &Share| match share {
            Share::Status { status, weight } => Ok((*weight, Err(final_status(*status)?))),
            Share::Pool { name, weight } => {
                Ok((*weight, pools.get(&name.to_name()).cloned().ok_or(StatusCode::SERVICE_UNAVAILABLE)))
            }
        };
        shares.iter().map(build).collect::<Result<_, _>>().map(Shares)
    }

    pub(super) fn pick(&self) -> Result<&Pool, StatusCode> {
        let total: u64 = self.0.iter().map(|(weight, _)| u64::from(*weight)).sum();
        self.at(if self.0.len() > 1 && total > 0 { rand::random_range(0..total) } else { 0 })
    }

    /// Returns 500 if all weights are 0 (Gateway API, HTTPBackendRef.weight).
    fn at(&self, mut point: u64) -> Result<&Pool, StatusCode> {
        for (weight, target) in &self.0 {
            match point.checked_sub(u64::from(*weight)) {
                Some(rest) => point = rest,
                None => return target.as_deref().map_err(|status| *status),
            }
        }
        Err(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

impl Balancer {
    pub(super) fn of_shares(balancing: &Balancing, shares: &[Share]) -> Balancer {
        let first = shares.iter().find_map(|share| match share {
            Share::Pool { name, .. } => Some(name),
            Share::Status { .. } => None,
        });
        first.map(|pool| Balancer::new(balancing, pool)).unwrap_or_default()
    }

    fn new(balancing: &Balancing, pool: &PoolName) -> Balancer {
        match balancing {
            Balancing::LeastLoaded => Balancer::LeastLoaded,
            // A random offset keeps proxies and routes from all starting with the same member.
            Balancing::RoundRobin => Balancer::RoundRobin(AtomicUsize::new(rand::random::<u16>().into())),
            Balancing::Hash(key) => Balancer::Hash(key.clone()),
            Balancing::Cookie(cookie) => Balancer::Cookie(Box::new(Affinity::new(cookie, pool))),
        }
    }

    pub(super) fn select<'a>(&'a self, pool: &'a Pool, info: &RequestInfo<'_>) -> Destination<'a> {
        let (strategy, session) = match self {
            Balancer::LeastLoaded => (Strategy::LeastLoaded, None),
            Balancer::RoundRobin(counter) => (Strategy::RoundRobin(counter), None),
            Balancer::Hash(key) => match info.text(key).as_str() {
                // Otherwise one member would get every request that lacks the header or cookie.
                "" => (Strategy::LeastLoaded, None),
                text => (Strategy::Key(ring::key_of(text)), None),
            },
            Balancer::Cookie(affinity) => {
                let session = affinity.session(info, &pool.targets.load());
                (Strategy::Key(session.key), Some(session))
            }
        };
        Destination { strategy, session, ..Destination::at(Ok(pool)) }
    }

    fn has_session(&self, info: &RequestInfo<'_>) -> bool {
        matches!(self, Balancer::Cookie(affinity) if affinity.keys(info).next().is_some())
    }
}

impl Canary {
    /// `main` is the balancing of the primary backend.
    pub(super) fn build(canary: &config::Canary, pool: Arc<Pool>, main: &Balancing) -> Result<Canary, String> {
        let sticky = !canary.rule.ignore_affinity;
        let balancing = match (main, &canary.balancing) {
            // Without its own cookie, the canary would eventually lose every client to the primary.
            (Balancing::Cookie(_), Balancing::LeastLoaded) if sticky => main,
            (_, own) => own,
        };
        Ok(Canary {
            pool,
            balancer: Balancer::new(balancing, &canary.pool),
            rule: CanaryRule::new(&canary.rule)?,
            sticky,
        })
    }

    pub(super) fn matches(&self, info: &RequestInfo<'_>, main: &Balancer) -> bool {
        match self.rule.decide(info) {
            _ if self.sticky && main.has_session(info) => false,
            _ if self.sticky && self.balancer.has_session(info) => true,
            CanaryDecision::Main => false,
            CanaryDecision::Canary => true,
            CanaryDecision::Weighted { weight, total } => rand::random_ratio(weight, total),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_get_traffic_by_weight_and_none_when_all_weigh_nothing() {
        let share = |status, weight| Share::Status { status, weight };
        let shares = |shares: &[Share]| Shares::build(shares, &Pools::new()).unwrap();
        let three = shares(&[share(201, 1), share(202, 0), share(203, 3)]);
        assert_eq!([0, 1, 2, 3].map(|point| three.at(point).unwrap_err()), [201, 203, 203, 203]);
        assert_eq!(shares(&[share(201, 0)]).pick().unwrap_err(), 500);
        assert_eq!(shares(&[share(201, 0), share(202, 0)]).pick().unwrap_err(), 500);
    }
}
