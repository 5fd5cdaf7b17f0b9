//! Maps a ServiceAccount token for the tenant API to its namespace (ADR 0011).
//!
//! RBAC decides who can get such a token: the `edit` role allows it. The audience makes it useless anywhere else.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use kube::Client;
use parking_lot::Mutex;
use status::TENANT_AUDIENCE;

use super::bound_token::{self, Rejection};
use super::pod_authenticator::review;
use super::review_limiter::ReviewLimiter;
use super::signing_keys::SigningKeys;
use crate::tasks::Tasks;

const TIMEOUT: Duration = Duration::from_secs(5);

/// What a TokenReview has verified of a token.
pub(crate) struct TenantToken {
    pub(crate) namespace: String,
    pub(crate) is_pod_bound: bool,
}

/// Reviews tokens, with a budget for each namespace that is apart from those of agents.
pub(crate) struct NamespaceAuthenticator {
    client: Client,
    keys: Arc<SigningKeys>,
    limiter: Mutex<ReviewLimiter>,
}

impl NamespaceAuthenticator {
    pub(crate) fn new(client: Client, tasks: &Tasks) -> NamespaceAuthenticator {
        let keys = Arc::new(SigningKeys::default());
        tasks.spawn("signing keys of the tenant API", Arc::clone(&keys).run(client.clone()));
        NamespaceAuthenticator { client, keys, limiter: Mutex::new(ReviewLimiter::new(Instant::now())) }
    }

    /// Reviews a token. Every call spends from the budget of its namespace, which so limits its requests.
    pub(crate) async fn authenticate(&self, token: &str) -> Result<TenantToken, Rejection> {
        let claims = bound_token::kubernetes_claims(token, SystemTime::now()).ok_or(Rejection::NotAuthenticated)?;
        let claimed = claims["namespace"].as_str().ok_or(Rejection::NotAuthenticated)?;

        // A tenant can create any number of ServiceAccounts, so the namespace takes the place of the pod.
        let budget = if self.keys.signed(token) { Some((claimed.to_owned(), claimed.to_owned())) } else { None };
        self.limiter.lock().admit(&blake3::hash(token.as_bytes()), budget, Instant::now())?;

        let review = tokio::time::timeout(TIMEOUT, review(&self.client, token, TENANT_AUDIENCE)).await;
        let status = review.unwrap_or(Err(Rejection::Unavailable))?;
        let (namespace, _) = bound_token::service_account(&status, TENANT_AUDIENCE)?;
        Ok(TenantToken { namespace: namespace.to_owned(), is_pod_bound: bound_token::names_pod(&status) })
    }
}
