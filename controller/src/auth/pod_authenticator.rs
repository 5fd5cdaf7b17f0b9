//! Checks bound ServiceAccount tokens against the API server: one TokenReview, the pod, and its owners.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec, TokenReviewStatus};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::PostParams;
use kube::{Api, Client};
use parking_lot::Mutex;
use pki::{AgentIdentity, FleetId};
use push::grpc::enroll;
use tokio::sync::watch;
use zeroize::Zeroizing;

use super::bound_token::{self, AUDIENCE, BoundToken, Rejection};
use super::metrics::Enrollments;
use super::pod_index::PodIndex;
use super::review_limiter::ReviewLimiter;
use super::signing_keys::SigningKeys;
use crate::fleets::declared::{Declared, Workload, WorkloadKind};
use crate::fleets::{Fleets, convert};
use crate::tasks::Tasks;

/// The timeout for all API requests of one enrollment.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Resolves bound tokens to agent identities.
pub(crate) struct PodAuthenticator {
    client: Client,
    fleets: Arc<Fleets>,
    declared: watch::Receiver<Arc<Declared>>,
    pod_index: Arc<PodIndex>,
    enrollments: Enrollments,
    limiter: Mutex<ReviewLimiter>,
    keys: Arc<SigningKeys>,
}

impl PodAuthenticator {
    /// `client` needs permission to create TokenReviews and to get pods and `apps/v1` workloads.
    pub(crate) fn new(
        client: Client,
        pod_index: Arc<PodIndex>,
        fleets: Arc<Fleets>,
        enrollments: Enrollments,
        tasks: &Tasks,
    ) -> PodAuthenticator {
        let keys = Arc::new(SigningKeys::default());
        tasks.spawn("signing keys", Arc::clone(&keys).run(client.clone()));
        PodAuthenticator {
            keys,
            client,
            declared: fleets.declared(),
            fleets,
            pod_index,
            enrollments,
            limiter: Mutex::new(ReviewLimiter::new(Instant::now())),
        }
    }

    async fn check(&self, token: &Zeroizing<String>) -> Result<AgentIdentity, Rejection> {
        let digest = blake3::hash(token.as_bytes());
        let now = Instant::now();
        // Anyone can claim to be a pod, so only a token with a valid signature may spend that pod's budget.
        let pod = bound_token::claimed(token, SystemTime::now())
            .filter(|(namespace, uid)| self.pod_index.contains(namespace, uid, now) && self.keys.signed(token));
        self.limiter.lock().admit(&digest, pod, now)?;

        let bound = review(&self.client, token, AUDIENCE)
            .await
            .and_then(|status| bound_token::bound(&status))
            .inspect_err(|rejection| {
                if rejection.is_permanent() {
                    self.limiter.lock().rejected(digest, *rejection, Instant::now());
                }
            })?;

        let agent = self.agent(&bound).await;
        if let Err(rejection) = &agent {
            let BoundToken { namespace, service_account, pod, uid, .. } = &bound;
            tracing::warn!(
                namespace,
                service_account,
                pod,
                uid,
                reason = %rejection,
                repeats = true,
                "rejected a pod's enrollment"
            );
        }
        agent
    }

    async fn agent(&self, bound: &BoundToken) -> Result<AgentIdentity, Rejection> {
        if !self.fleets.is_published() {
            return Err(Rejection::NotSynced);
        }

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
        let workload = match kind {
            WorkloadKind::Deployment => self.owner::<Deployment>(namespace, &owner).await?,
            WorkloadKind::DaemonSet => self.owner::<DaemonSet>(namespace, &owner).await?,
            WorkloadKind::StatefulSet => self.owner::<StatefulSet>(namespace, &owner).await?,
        };
        bound_token::check_gateway(&fleet, bound, &workload)?;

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

/// Asks the API server whether a token is valid for `audience`.
pub(super) async fn review(client: &Client, token: &str, audience: &str) -> Result<TokenReviewStatus, Rejection> {
    let spec = TokenReviewSpec { audiences: Some(vec![audience.to_owned()]), token: Some(token.to_owned()) };
    let review = TokenReview { spec, ..TokenReview::default() };
    let api: Api<TokenReview> = Api::all(client.clone());
    api.create(&PostParams::default(), &review).await.map_err(unavailable)?.status.ok_or(Rejection::Unavailable)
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
                self.pod_index.mark_verified(convert::fleet_name(&agent.fleet), &agent.uid, Instant::now());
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
