//! Limits TokenReviews, with separate budgets so that no client can spend those of another pod.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::bound_token::Rejection;

/// The budget of each pod.
const POD: Rate = Rate { burst: 64, per_second: 8 };
/// The budget that the pods of a namespace share.
const NAMESPACE: Rate = Rate { burst: 200, per_second: 100 };
/// The budget for all tokens that are not known to be those of an existing pod.
const UNVERIFIED: Rate = Rate { burst: 40, per_second: 20 };
/// How long a permanent rejection is cached.
const REJECTION_TTL: Duration = Duration::from_secs(60);
const MAX_CACHED_REJECTIONS: usize = 4_096;

#[derive(Clone, Copy)]
struct Rate {
    burst: u32,
    per_second: u32,
}

/// A token bucket.
struct Bucket {
    rate: Rate,
    level: f64,
    at: Instant,
}

impl Bucket {
    fn full(rate: Rate, now: Instant) -> Bucket {
        Bucket { rate, level: f64::from(rate.burst), at: now }
    }

    /// Returns whether the bucket is full afterwards.
    fn refill(&mut self, now: Instant) -> bool {
        let burst = f64::from(self.rate.burst);
        let elapsed = now.saturating_duration_since(self.at);
        self.level = (self.level + elapsed.as_secs_f64() * f64::from(self.rate.per_second)).min(burst);
        self.at = self.at.max(now);
        self.level >= burst
    }

    fn take(&mut self, now: Instant) -> Result<(), Rejection> {
        self.refill(now);
        if self.level < 1.0 {
            return Err(Rejection::Throttled);
        }
        self.level -= 1.0;
        Ok(())
    }
}

/// Buckets of one rate, by name. Full ones are equivalent to absent ones and are dropped.
#[derive(Default)]
struct Buckets(HashMap<String, Bucket>);

impl Buckets {
    fn take(&mut self, name: String, rate: Rate, now: Instant) -> Result<(), Rejection> {
        if !self.0.contains_key(&name) {
            self.0.retain(|_, bucket| !bucket.refill(now));
        }
        self.0.entry(name).or_insert_with(|| Bucket::full(rate, now)).take(now)
    }
}

/// Protects the API server with rate limits and a cache of rejections.
pub(super) struct ReviewLimiter {
    pods: Buckets,
    namespaces: Buckets,
    unverified: Bucket,
    rejected: HashMap<blake3::Hash, (Rejection, Instant)>,
}

impl ReviewLimiter {
    pub(super) fn new(now: Instant) -> ReviewLimiter {
        let (pods, namespaces, rejected) = Default::default();
        ReviewLimiter { pods, namespaces, unverified: Bucket::full(UNVERIFIED, now), rejected }
    }

    /// Decides whether to review a token. `pod` is the namespace and UID of an existing pod, and must be set only if
    /// the API server signed the token for that pod.
    pub(super) fn admit(
        &mut self,
        token: &blake3::Hash,
        pod: Option<(String, String)>,
        now: Instant,
    ) -> Result<(), Rejection> {
        if let Some((rejection, until)) = self.rejected.get(token)
            && now < *until
        {
            return Err(*rejection);
        }
        let Some((namespace, uid)) = pod else { return self.unverified.take(now) };
        self.pods.take(uid, POD, now)?;
        self.namespaces.take(namespace, NAMESPACE, now)
    }

    /// Caches a permanent rejection.
    pub(super) fn rejected(&mut self, token: blake3::Hash, rejection: Rejection, now: Instant) {
        if self.rejected.len() >= MAX_CACHED_REJECTIONS {
            self.rejected.retain(|_, (_, until)| now < *until);
        }
        if self.rejected.len() < MAX_CACHED_REJECTIONS {
            self.rejected.insert(token, (rejection, now + REJECTION_TTL));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(n: usize) -> blake3::Hash {
        blake3::hash(&n.to_le_bytes())
    }

    fn pod(namespace: &str, n: usize) -> Option<(String, String)> {
        Some((namespace.to_owned(), format!("{namespace}-{n}")))
    }

    #[test]
    fn rejections_are_cached_for_a_limited_time() {
        let start = Instant::now();
        let mut limiter = ReviewLimiter::new(start);
        assert_eq!(limiter.admit(&token(0), pod("proxies", 0), start), Ok(()));
        limiter.rejected(token(0), Rejection::Audience, start);
        assert_eq!(limiter.admit(&token(0), pod("proxies", 0), start + REJECTION_TTL / 2), Err(Rejection::Audience));
        assert_eq!(
            limiter.admit(&token(0), pod("proxies", 0), start + REJECTION_TTL),
            Ok(()),
            "the clock of the API server may have been wrong"
        );
    }

    #[test]
    fn unverified_tokens_each_pod_and_each_namespace_have_separate_budgets() {
        let start = Instant::now();
        let mut limiter = ReviewLimiter::new(start);
        let mut passed = |pod: fn(usize) -> Option<(String, String)>| {
            (0..300).filter(|n| limiter.admit(&token(*n), pod(*n), start).is_ok()).count()
        };
        assert_eq!(passed(|_| None), 40);
        assert_eq!(passed(|n| pod("tenant", n)), 200);
        assert_eq!(passed(|_| pod("proxies", 0)), 64);
        assert_eq!(passed(|n| pod("proxies", n)), 200 - 64, "a throttled pod spends no more of its namespace's budget");
        assert_eq!(limiter.admit(&token(0), pod("proxies", 1), start + Duration::from_millis(11)), Ok(()));
        assert_eq!(limiter.admit(&token(0), pod("other", 0), start + Duration::from_secs(10)), Ok(()));
        assert_eq!((limiter.pods.0.len(), limiter.namespaces.0.len()), (1, 1), "full buckets are dropped");
    }

    #[test]
    fn the_rejection_cache_is_bounded() {
        let start = Instant::now();
        let mut limiter = ReviewLimiter::new(start);
        for n in 0..2 * MAX_CACHED_REJECTIONS {
            limiter.rejected(blake3::hash(&n.to_le_bytes()), Rejection::NotAuthenticated, start);
        }
        assert_eq!(limiter.rejected.len(), MAX_CACHED_REJECTIONS);
        limiter.rejected(blake3::hash(b"later"), Rejection::NotAuthenticated, start + REJECTION_TTL);
        assert_eq!(limiter.rejected.len(), 1);
    }
}
