//! Selects the pool for a request by canary rule or weight, and the load balancing strategy within it.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use config::{Balancing, PoolName, Share, Template};
use http::StatusCode;
use router::{CanaryDecision, CanaryRule, OverBudget, RequestInfo};

use super::affinity::{Affinity, Session};
use crate::protocol::final_status;
use crate::upstream::member_sets::RingUser;
use crate::upstream::{Pool, Pools, SendError, Strategy, ring};

/// The destination of one request.
pub(super) struct Destination<'a> {
    /// `Err` is the fixed status of a share without a live pool.
    pub(super) pool: Result<&'a Pool, StatusCode>,
    /// The selected Service, even if the error backend replaces its pool.
    pub(super) service: Option<&'a str>,
    /// The index of the share that the pool belongs to.
    pub(super) share: Option<usize>,
    pub(super) strategy: Strategy<'a>,
    pub(super) session: Option<Session<'a>>,
    /// The pool is the error backend, because the selected share has no members.
    pub(super) is_fallback: bool,
}

/// Weighted pools and fixed statuses.
#[derive(Debug)]
pub(crate) struct Shares(Box<[(u32, Target)]>);

type Target = Result<Arc<Pool>, StatusCode>;

/// The runtime form of [`Balancing`].
#[derive(Debug, Default)]
pub(super) enum Balancer {
    #[default]
    LeastLoaded,
    RoundRobin(AtomicUsize),
    Hash(Template),
    /// One entry per share; `None` for a fixed status.
    Cookie(Box<[Option<Affinity>]>),
}

/// The runtime form of [`config::Canary`].
#[derive(Debug)]
pub(super) struct Canary {
    pub(super) pool: Arc<Pool>,
    pub(super) balancer: Balancer,
    /// Keeps the hash ring of `pool` up to date.
    _ring_user: Option<RingUser>,
    rule: CanaryRule,
    sticky: bool,
}

impl<'a> Destination<'a> {
    pub(super) fn at(pool: Result<&'a Pool, StatusCode>) -> Destination<'a> {
        let service = pool.ok().map(|pool| &*pool.service);
        Destination { pool, service, share: None, strategy: Strategy::LeastLoaded, session: None, is_fallback: false }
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
    pub(crate) fn build(shares: &[Share], pools: &Pools) -> Result<Shares, String> {
        let build = |share: &Share| match share {
            Share::Status { status, weight } => Ok((*weight, Err(final_status(*status)?))),
            Share::Pool { name, weight } => {
                Ok((*weight, pools.get(&name.to_name()).cloned().ok_or(StatusCode::SERVICE_UNAVAILABLE)))
            }
        };
        shares.iter().map(build).collect::<Result<_, _>>().map(Shares)
    }

    /// Returns the index of a random share, or `None` if all weights are 0.
    pub(crate) fn pick(&self) -> Option<usize> {
        let total: u64 = self.0.iter().map(|(weight, _)| u64::from(*weight)).sum();
        self.at(if self.0.len() > 1 && total > 0 { rand::random_range(0..total) } else { 0 })
    }

    fn at(&self, point: u64) -> Option<usize> {
        let mut end = 0;
        self.0.iter().position(|(weight, _)| {
            end += u64::from(*weight);
            point < end
        })
    }

    /// Returns 500 without a share (Gateway API, HTTPBackendRef.weight).
    pub(crate) fn shared_pool(&self, share: Option<usize>) -> Result<&Arc<Pool>, StatusCode> {
        let (_, target) = share.and_then(|share| self.0.get(share)).ok_or(StatusCode::INTERNAL_SERVER_ERROR)?;
        target.as_ref().map_err(|status| *status)
    }

    pub(crate) fn pools(&self) -> impl Iterator<Item = &Pool> {
        self.0.iter().filter_map(|(_, target)| target.as_deref().ok())
    }

    pub(crate) fn pool(&self, share: Option<usize>) -> Result<&Pool, StatusCode> {
        self.shared_pool(share).map(|pool| &**pool)
    }
}

impl Balancer {
    pub(super) fn of_shares(balancing: &Balancing, shares: &[Share]) -> Balancer {
        Balancer::new(balancing, shares.iter().map(Share::pool))
    }

    fn new<'p>(balancing: &Balancing, pools: impl IntoIterator<Item = Option<&'p PoolName>>) -> Balancer {
        match balancing {
            Balancing::LeastLoaded => Balancer::LeastLoaded,
            // A random offset keeps proxies and routes from all starting with the same member.
            Balancing::RoundRobin => Balancer::RoundRobin(AtomicUsize::new(rand::random::<u16>().into())),
            Balancing::Hash(key) => Balancer::Hash(key.clone()),
            Balancing::Cookie(cookie) => {
                let mut seen = Vec::new();
                let affinity = |pool: Option<&'p PoolName>| {
                    let pool = pool?;
                    let service = (&pool.namespace, &pool.service, &pool.port);
                    let repeat = seen.iter().filter(|earlier| **earlier == service).count();
                    seen.push(service);
                    Some(Affinity::new(cookie, pool, repeat))
                };
                Balancer::Cookie(pools.into_iter().map(affinity).collect())
            }
        }
    }

    /// Prepares the ring of `pool` if this balancer uses it.
    pub(super) fn ring_user(&self, pool: &Pool) -> Option<RingUser> {
        match self {
            Balancer::LeastLoaded | Balancer::RoundRobin(_) => None,
            Balancer::Hash(_) | Balancer::Cookie(_) => Some(RingUser::new(&pool.targets)),
        }
    }

    /// Returns the share that the request has a valid session with, whatever its weight.
    pub(super) fn share_of_session(&self, shares: &Shares, info: &RequestInfo<'_>) -> Option<usize> {
        let Balancer::Cookie(affinities) = self else { return None };
        let has_session = |share: &usize| match (&affinities[*share], shares.pool(Some(*share))) {
            (Some(affinity), Ok(pool)) => affinity.resume(info, &pool.targets.load()).is_some(),
            _ => false,
        };
        // A single share needs no lookup, unless it has weight 0.
        if let [(1.., _)] = *shares.0 {
            return None;
        }
        (0..affinities.len()).find(has_session)
    }

    pub(super) fn select<'a>(&'a self, pool: &'a Pool, share: usize, info: &RequestInfo<'_>) -> Destination<'a> {
        let (strategy, session) = match self {
            Balancer::LeastLoaded => (Strategy::LeastLoaded, None),
            Balancer::RoundRobin(counter) => (Strategy::RoundRobin(counter), None),
            Balancer::Hash(key) => match info.text(key).as_str() {
                // Otherwise one member would get every request that lacks the header or cookie.
                "" => (Strategy::LeastLoaded, None),
                text => (Strategy::Key(ring::key_of(text)), None),
            },
            Balancer::Cookie(affinities) => {
                let affinity = affinities.get(share).and_then(Option::as_ref);
                let session = affinity.map(|affinity| affinity.session(info, &pool.targets.load(), affinities));
                (session.as_ref().map_or(Strategy::LeastLoaded, |session| Strategy::Key(session.token.key)), session)
            }
        };
        Destination { strategy, session, ..Destination::at(Ok(pool)) }
    }

    fn has_session(&self, info: &RequestInfo<'_>) -> bool {
        matches!(self, Balancer::Cookie(all) if all.iter().flatten().any(|one| one.tokens(info).next().is_some()))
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
        let balancer = Balancer::new(balancing, [Some(&canary.pool)]);
        let ring_user = balancer.ring_user(&pool);
        Ok(Canary { pool, balancer, _ring_user: ring_user, rule: CanaryRule::new(&canary.rule)?, sticky })
    }

    pub(super) fn matches(&self, info: &RequestInfo<'_>, main: &Balancer) -> Result<bool, OverBudget> {
        let decision = self.rule.decide(info)?;

        // A client with a session stays where it is, whatever the rule says.
        if self.sticky && main.has_session(info) {
            return Ok(false);
        }
        if self.sticky && self.balancer.has_session(info) {
            return Ok(true);
        }

        Ok(match decision {
            CanaryDecision::Main => false,
            CanaryDecision::Canary => true,
            CanaryDecision::Weighted { weight, total } => rand::random_ratio(weight, total),
        })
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
        assert_eq!([0, 1, 2, 3].map(|point| three.pool(three.at(point)).unwrap_err()), [201, 203, 203, 203]);
        for weightless in [shares(&[share(201, 0)]), shares(&[share(201, 0), share(202, 0)])] {
            assert_eq!(weightless.pool(weightless.pick()).unwrap_err(), 500);
        }
    }
}
