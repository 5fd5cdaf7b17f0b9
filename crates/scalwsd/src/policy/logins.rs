//! Responds to the callback and logout paths of OIDC logins, which belong to no route.
//!
//! A path names its policy. Only a route with that policy issues a state for its host, so the callback of a policy is
//! useless on any other host. The responses do not reveal whether a policy exists.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{Name, OIDC_PATH_PREFIX, PolicyName};
use http::StatusCode;
use router::{Reason, RequestInfo};

use super::limits::Counted;
use super::oidc::{self, LoginCookies, Oidc};
use super::{Authenticator, Denial, Policy};
use crate::budget::Charge;
use crate::clock;

/// The live policies that have a login. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Logins(Arc<BTreeMap<Name, Arc<Policy>>>);

fn login_of(policy: &Policy) -> Option<&Oidc> {
    policy.payload.authenticators.iter().find_map(|authenticator| match authenticator {
        Authenticator::Oidc(oidc) => Some(&**oidc),
        _ => None,
    })
}

impl Logins {
    /// Adds a policy if it has a login.
    pub(super) fn add(&mut self, policy: &Arc<Policy>) {
        if login_of(policy).is_some() {
            Arc::make_mut(&mut self.0).insert(policy.name().to_name(), Arc::clone(policy));
        }
    }

    pub(super) fn remove(&mut self, name: &Name) {
        // Most policies have no login, and must not cause a copy of the map.
        if self.0.contains_key(name) {
            Arc::make_mut(&mut self.0).remove(name);
        }
    }

    /// Returns the response to a request below [`OIDC_PATH_PREFIX`]. The response of the token endpoint counts for
    /// `charge`.
    pub(crate) async fn respond(
        &self,
        info: &RequestInfo<'_>,
        cookies: Option<&LoginCookies>,
        charge: &Charge,
    ) -> Denial {
        let not_found = || Denial::new(Reason::Oidc, StatusCode::NOT_FOUND, "not a callback or logout request");
        let segments: Vec<_> = info.path.strip_prefix(OIDC_PATH_PREFIX).unwrap_or_default().splitn(3, '/').collect();
        let [namespace, name, endpoint] = segments[..] else { return not_found() };
        let variant = PolicyName::ROUTE_POLICY.to_owned();
        let key = PolicyName { namespace: namespace.to_owned(), name: name.to_owned(), variant }.to_name();
        let policy = self.0.get(&key).map(Arc::as_ref);

        match (endpoint, info.method) {
            ("callback", "GET") => callback(policy, &key, info, cookies, charge).await.unwrap_or_else(|denial| denial),
            ("logout", "GET" | "POST") => {
                let mut end_session_url = None;
                if let Some(login) = policy.and_then(login_of) {
                    end_session_url = login.end_session_url(info.host, cookies).await;
                }
                oidc::log_out(namespace, name, end_session_url.as_deref())
            }
            _ => not_found(),
        }
    }
}

async fn callback(
    policy: Option<&Policy>,
    name: &Name,
    info: &RequestInfo<'_>,
    cookies: Option<&LoginCookies>,
    charge: &Charge,
) -> Result<Denial, Denial> {
    let policy = policy.ok_or_else(oidc::invalid_state)?;
    let login = login_of(policy).ok_or_else(oidc::invalid_state)?;
    let callback = login.check_callback(info, cookies)?;

    // A client can repeat its own state, and each attempt is a request to the provider.
    let request = Counted { address: info.client, headers: info.headers, claim: None, fragment: name };
    let limits = policy.payload.limits.as_ref().filter(|limits| !limits.apply_after_access());
    let _slot = limits.map(|limits| limits.take(request, clock::now_ns())).transpose()?;

    login.finish_login(info, callback, charge).await
}
