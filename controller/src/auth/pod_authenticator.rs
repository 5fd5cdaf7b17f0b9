//! Checks bound ServiceAccount tokens against the API server: one TokenReview, the pod, and its owners.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::PostParams;
use kube::{Api, Client};
use parking_lot::Mutex;
use pki::{AgentIdentity, FleetId};
use push::grpc::enroll::{self, Bucket, Rate};
use tokio::sync::watch;
use zeroize::Zeroizing;

use super::bound_token::{self, AUDIENCE, BoundToken, Rejection};
use super::metrics::Enrollments;
use super::pod_index::PodIndex;
use crate::fleets::declared::{Declared, Workload, WorkloadKind};

/// The timeout for all API requests of one enrollment.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The TokenReview rate limit per namespace. Anyone who can read a namespace's pods can claim to be any of them.
const REVIEWS: Rate = Rate { burst: 200, per_second: 100 };
/// The shared rate limit for tokens that do not claim an existing pod.
const UNKNOWN_POD_REVIEWS: Rate = Rate { burst: 40, per_second: 20 };
/// How long a permanent rejection is cached.
const REJECTION_TTL: Duration = Duration::from_secs(60);
const MAX_CACHED_REJECTIONS: usize = 4_096;

/// Resolves bound tokens to agent identities.
pub(crate) struct PodAuthenticator {
    client: Client,
    declared: watch::Receiver<Arc<Declared>>,
    pod_index: Arc<PodIndex>,
    enrollments: Enrollments,
    limiter: Mutex<ReviewLimiter>,
}

impl PodAuthenticator {
    /// `client` needs permission to create TokenReviews and to get pods and `apps/v1` workloads.
    pub(crate) fn new(
        client: Client,
        pod_index: Arc<PodIndex>,
        declared: watch::Receiver<Arc<Declared>>,
        enrollments: Enrollments,
    ) -> PodAuthenticator {
        PodAuthenticator {
            client,
            declared,
            pod_index,
            enrollments,
            limiter: Mutex::new(ReviewLimiter::new(Instant::now())),
        }
    }

    async fn check(&self, token: &Zeroizing<String>) -> Result<AgentIdentity, Rejection> {
        let digest = blake3::hash(token.as_bytes());
        let now = Instant::now();
        let claimed = bound_token::claimed(token);
        let known = claimed.filter(|(namespace, uid)| self.pod_index.contains(namespace, uid, now));
        self.limiter.lock().admit(&digest, known.map(|(namespace, _)| namespace), now)?;
        let bound = self.review(token).await.inspect_err(|rejection| {
            if rejection.is_permanent() {
                self.limiter.lock().rejected(digest, *rejection, Instant::now());
            }
        })?;
        let agent = self.agent(&bound).await;
        if let Err(rejection) = &agent {
            let BoundToken { namespace, service_account, pod, uid, .. } = &bound;
            tracing::warn!(namespace, service_account, pod, uid, reason = %rejection, repeats = true, "rejected a pod's enrollment");
        }
        agent
    }

    async fn review(&self, token: &Zeroizing<String>) -> Result<BoundToken, Rejection> {
        let spec = TokenReviewSpec { audiences: Some(vec![AUDIENCE.to_owned()]), token: Some(String::clone(token)) };
        let review = TokenReview { spec, ..TokenReview::default() };
        let api: Api<TokenReview> = Api::all(self.client.clone());
        let review = api.create(&PostParams::default(), &review).await.map_err(unavailable)?;
        bound_token::bound(&review.status.ok_or(Rejection::Unavailable)?)
    }

    async fn agent(&self, bound: &BoundToken) -> Result<AgentIdentity, Rejection> {
        let namespace = &*bound.namespace;
        let pods: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        let pod = pods.get_opt(&bound.pod).await.map_err(unavailable)?;
        let mut owner = bound_token::controller_of(bound, pod.as_ref())?;
        if owner.kind == "ReplicaSet" {
            let replica_set = self.owner::<ReplicaSet>(namespace, &owner).await?;
            owner = bound_token::controller(&replica_set)?;
        }
        let kind = bound_token::workload_kind(&owner).ok_or(Rejection::NoWorkload)?;
        // Checked first, to save a request for unrelated pods.
        let fleet = bound_token::fleet(&self.declared.borrow(), namespace, kind, &owner.name)?;
        match kind {
            WorkloadKind::Deployment => self.owner::<Deployment>(namespace, &owner).await?,
            WorkloadKind::DaemonSet => self.owner::<DaemonSet>(namespace, &owner).await?,
            WorkloadKind::StatefulSet => self.owner::<StatefulSet>(namespace, &owner).await?,
        };
        let fleet = FleetId::new(&fleet.namespace, &fleet.name);
        let agent = AgentIdentity::new(fleet, &bound.pod, &bound.uid).map_err(|_| Rejection::NoPod)?;
        Ok(agent.of_workload(Workload { kind, name: owner.name }))
    }

    /// Returns the metadata of an owner, which must have the referenced UID and not be terminating.
    async fn owner<K>(&self, namespace: &str, owner: &OwnerReference) -> Result<ObjectMeta, Rejection>
    where
        K: kube::Resource<DynamicType = (), Scope = kube::core::NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + serde::de::DeserializeOwned,
    {
        let api: Api<K> = Api::namespaced(self.client.clone(), namespace);
        let found = api.get_metadata_opt(&owner.name).await.map_err(unavailable)?.ok_or(Rejection::NoWorkload)?;
        if found.metadata.uid.as_deref() != Some(&*owner.uid) || found.metadata.deletion_timestamp.is_some() {
            return Err(Rejection::NoWorkload);
        }
        Ok(found.metadata)
    }
}

fn unavailable(error: kube::Error) -> Rejection {
    // Safe to log: the token is only in the request body.
    tracing::warn!(%error, repeats = true, "failed to verify a token");
    Rejection::Unavailable
}

impl enroll::Authenticator for PodAuthenticator {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        let checked = tokio::time::timeout(TIMEOUT, self.check(&token)).await.unwrap_or(Err(Rejection::Unavailable));
        match checked {
            Ok(agent) => {
                self.enrollments.count("enrolled");
                self.pod_index.mark_verified(&agent.fleet.namespace, &agent.uid, Instant::now());
                Some(agent)
            }
            Err(rejection) => {
                self.enrollments.count(rejection.label());
                tracing::debug!(reason = %rejection, "rejected a token");
                None
            }
        }
    }
}

/// Protects the API server with rate limits and a cache of rejections.
struct ReviewLimiter {
    /// Keyed by fleet namespace.
    reviews: HashMap<String, Bucket>,
    unknown_pods: Bucket,
    rejected: HashMap<blake3::Hash, (Rejection, Instant)>,
}

impl ReviewLimiter {
    fn new(now: Instant) -> ReviewLimiter {
        ReviewLimiter {
            reviews: HashMap::new(),
            unknown_pods: Bucket::new(UNKNOWN_POD_REVIEWS, now),
            rejected: HashMap::new(),
        }
    }

    /// Decides whether to review a token. `known` is the namespace of the claimed pod, if that pod exists.
    fn admit(&mut self, token: &blake3::Hash, known: Option<String>, now: Instant) -> Result<(), Rejection> {
        if let Some((rejection, until)) = self.rejected.get(token)
            && now < *until
        {
            return Err(*rejection);
        }
        let permitted = match known {
            Some(namespace) => {
                self.reviews.entry(namespace).or_insert_with(|| Bucket::new(REVIEWS, now)).take(REVIEWS, now)
            }
            None => self.unknown_pods.take(UNKNOWN_POD_REVIEWS, now),
        };
        if permitted { Ok(()) } else { Err(Rejection::Throttled) }
    }

    fn rejected(&mut self, token: blake3::Hash, rejection: Rejection, now: Instant) {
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

    #[test]
    fn rejections_are_cached_and_reviews_are_rate_limited() {
        let start = Instant::now();
        let mut limiter = ReviewLimiter::new(start);
        let token = |n: usize| blake3::hash(&n.to_le_bytes());
        let of = |namespace: &str| Some(namespace.to_owned());
        assert_eq!(limiter.admit(&token(0), of("proxies"), start), Ok(()));
        limiter.rejected(token(0), Rejection::Audience, start);
        assert_eq!(limiter.admit(&token(0), of("proxies"), start + REJECTION_TTL / 2), Err(Rejection::Audience));
        assert_eq!(
            limiter.admit(&token(0), of("proxies"), start + REJECTION_TTL),
            Ok(()),
            "the clock of the API server may have been wrong"
        );
        let later = start + REJECTION_TTL * 2;
        let mut passed = |known: Option<String>| {
            (0..1_000).filter(|n| limiter.admit(&token(*n), known.clone(), later).is_ok()).count()
        };
        let all = [passed(None), passed(of("tenant")), passed(of("proxies"))];
        assert_eq!(all, [40, 200, 200], "unknown pods and each namespace have separate limits");
        assert_eq!(limiter.admit(&token(0), of("proxies"), later), Err(Rejection::Throttled));
        assert_eq!(limiter.admit(&token(0), of("proxies"), later + Duration::from_millis(11)), Ok(()));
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
