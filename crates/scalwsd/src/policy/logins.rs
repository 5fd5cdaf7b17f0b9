//! Responds to the callback, login and logout paths of OIDC logins, which belong to no route.
//!
//! A path names its policy, and is useless on a host whose routes do not use that policy. The responses there do not
//! reveal whether the policy exists.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{LoginExceptions, Name, OIDC_PATH_PREFIX, PolicyName};
use http::StatusCode;
use router::Reason;

use super::limits::Counted;
use super::oidc::{self, LoginRequest, Refreshes};
use super::{Denial, Policy};
use crate::clock;

/// The live policies that have a login. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Logins {
    policies: Arc<BTreeMap<Name, Arc<Policy>>>,
    /// By the name of the resource that carries them.
    exceptions: Arc<BTreeMap<Name, Arc<LoginExceptions>>>,
    pub(crate) refreshes: Arc<Refreshes>,
}

impl Logins {
    /// Adds a policy if it has a login.
    pub(super) fn add(&mut self, policy: &Arc<Policy>) {
        if policy.payload.has_login() {
            Arc::make_mut(&mut self.policies).insert(policy.name().to_name(), Arc::clone(policy));
        }
    }

    pub(super) fn set_exceptions(&mut self, carrier: &PolicyName, exceptions: LoginExceptions) {
        Arc::make_mut(&mut self.exceptions).insert(carrier.to_name(), Arc::new(exceptions));
    }

    pub(super) fn remove(&mut self, name: &Name) {
        // Most policies have no login, and must not cause a copy of the maps.
        if self.policies.contains_key(name) {
            Arc::make_mut(&mut self.policies).remove(name);
        }
        if self.exceptions.contains_key(name) {
            Arc::make_mut(&mut self.exceptions).remove(name);
        }
    }

    pub(crate) fn exceptions(&self, policy: &PolicyName) -> Option<&LoginExceptions> {
        let carrier = PolicyName { variant: PolicyName::LOGIN_EXCEPTIONS.to_owned(), ..policy.clone() };
        self.exceptions.get(&carrier.to_name()).map(Arc::as_ref)
    }

    /// Returns the namespace of each policy.
    pub(crate) fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.policies.values().map(|policy| policy.name().namespace.as_str())
    }

    /// Returns the live policy that a path below [`OIDC_PATH_PREFIX`] names, as `RoutePolicy/namespace/name`.
    pub(crate) fn policy_of_path(&self, path: &str) -> Option<Box<str>> {
        let (name, endpoint) = split_path(path)?;
        if !matches!(endpoint, "callback" | "login" | "logout") || !self.policies.contains_key(&name.to_name()) {
            return None;
        }
        Some(format!("{}/{}/{}", PolicyName::ROUTE_POLICY, name.namespace, name.name).into())
    }

    /// Returns the response to a request below [`OIDC_PATH_PREFIX`].
    pub(crate) async fn respond(&self, request: &LoginRequest<'_>) -> Denial {
        let info = request.info;
        let not_found = |why| Denial::new(Reason::Oidc, StatusCode::NOT_FOUND, why);
        let other_path = || not_found("not a callback, login or logout request");
        let Some((name, endpoint)) = split_path(info.path) else { return other_path() };
        let of_host = || request.lookup.policies_of_host(info.host).into_iter().find(|policy| *policy.name() == name);

        match (endpoint, info.method) {
            ("callback", "GET") => match oidc::return_to_application(request) {
                Some(redirect) => redirect,
                None => self.callback(&name.to_name(), request).await.unwrap_or_else(|denial| denial),
            },
            ("login", "GET") => match of_host().as_ref().and_then(|policy| policy.payload.login()) {
                Some(login) => login.log_in(request).await,
                None => not_found("no route of this host has a login with the policy that the path names"),
            },
            ("logout", "GET" | "POST") => {
                oidc::log_out(of_host().as_ref().and_then(|policy| policy.payload.login()), request).await
            }
            _ => other_path(),
        }
    }

    /// Only a host that uses a policy issues a state for it, so this needs no other check of the host.
    async fn callback(&self, name: &Name, request: &LoginRequest<'_>) -> Result<Denial, Denial> {
        let policy = self.policies.get(name).ok_or_else(oidc::invalid_state)?;
        let login = policy.payload.login().ok_or_else(oidc::invalid_state)?;
        let callback = login.check_callback(request)?;

        // A client can repeat its own state, and each attempt is a request to the provider.
        let info = request.info;
        let counted = Counted { address: info.client, headers: info.headers, claim: None, fragment: name };
        let limits = policy.payload.limits.as_ref().filter(|limits| !limits.apply_after_access());
        let _slot = limits.map(|limits| limits.take(counted, clock::now_ns())).transpose()?;

        Ok(login.finish_login(request, callback).await)
    }
}

/// Returns the policy that a path names, and the rest of the path.
fn split_path(path: &str) -> Option<(PolicyName, &str)> {
    let (namespace, rest) = path.strip_prefix(OIDC_PATH_PREFIX)?.split_once('/')?;
    let (name, endpoint) = rest.split_once('/')?;
    let variant = PolicyName::ROUTE_POLICY.to_owned();
    Some((PolicyName { namespace: namespace.to_owned(), name: name.to_owned(), variant }, endpoint))
}
