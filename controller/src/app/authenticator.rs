//! Authenticates enrollments by the method that `--agent-auth` selects.

use std::sync::Arc;
use std::time::SystemTime;

use arc_swap::ArcSwap;
use pki::join_token::JoinKey;
use pki::{AgentIdentity, Ca};
use push::grpc::enroll;
use zeroize::Zeroizing;

use crate::auth::metrics::Enrollments;
use crate::auth::pod_authenticator::PodAuthenticator;
use crate::ca::LastSync;

pub(super) enum Method {
    Join(JoinTokenAuthenticator),
    Pod(Box<PodAuthenticator>),
}

/// Rejects all enrollments while the CA may be stale, because other replicas might not accept the certificates.
pub(super) struct Authenticator {
    pub(super) method: Method,
    /// Set if the CA is stored in a Secret.
    pub(super) last_sync: Option<Arc<LastSync>>,
    pub(super) enrollments: Enrollments,
}

impl enroll::Authenticator for Authenticator {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        if self.last_sync.as_ref().is_some_and(|last_sync| !last_sync.may_sign()) {
            // `CaSync` logs the cause.
            tracing::debug!("rejected an enrollment because the cached CA may be stale");
            self.enrollments.count("ca_stale");
            return None;
        }
        match &self.method {
            Method::Join(authenticator) => authenticator.authenticate(token).await,
            Method::Pod(authenticator) => authenticator.authenticate(token).await,
        }
    }
}

pub(super) struct JoinTokenAuthenticator {
    pub(super) ca: Arc<ArcSwap<Ca>>,
    pub(super) enrollments: Enrollments,
}

impl enroll::Authenticator for JoinTokenAuthenticator {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        let now = SystemTime::UNIX_EPOCH.elapsed().map_or(u64::MAX, |since| since.as_secs());
        let agent = match JoinKey::of(&self.ca.load()).verify(&token, now) {
            Ok(agent) => Some(agent),
            Err(error) => {
                tracing::warn!(%error, repeats = true, "rejected a join token");
                None
            }
        };
        self.enrollments.count(if agent.is_some() { "enrolled" } else { "refused" });
        agent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ca::Lifetimes;
    use pki::FleetId;
    use pki::join_token::Claims;
    use push::grpc::enroll::Authenticator as _;
    use std::time::Duration;

    #[tokio::test]
    async fn a_replica_with_a_stale_ca_rejects_enrollments() {
        let (now, day) = (SystemTime::now(), Duration::from_secs(24 * 3600));
        let generated = Ca::generate("test", now, day).unwrap();
        let ca = Ca::from_pem(&generated.certificate_pem, &generated.key_pem).unwrap();
        let agent = AgentIdentity::new(FleetId::new("edge", "one"), "pod", "uid").unwrap();
        let token = JoinKey::of(&ca).issue(&Claims { agent: agent.clone(), not_after: u64::MAX }).unwrap();
        let ca = Arc::new(ArcSwap::from_pointee(ca));
        let enrollments = Enrollments::new(&mut Default::default());
        for (hours, enrolled) in [(0, true), (5, true), (7, false), (48, false)] {
            let lifetimes = Lifetimes { ca: day * 365, certificate: day };
            let last_sync = LastSync::new(now - Duration::from_secs(hours * 3600), lifetimes);
            let method = Method::Join(JoinTokenAuthenticator { ca: Arc::clone(&ca), enrollments: enrollments.clone() });
            let authenticator =
                Authenticator { method, last_sync: Some(Arc::new(last_sync)), enrollments: enrollments.clone() };
            let authenticated = authenticator.authenticate(token.clone()).await;
            assert_eq!(authenticated, enrolled.then(|| agent.clone()), "{hours} h after the last read of the Secret");
        }
    }
}
