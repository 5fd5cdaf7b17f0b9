//! Builds the parts of policies that have state: authentication, limits, CORS and headers.
//!
//! [`PolicyEvaluation`] evaluates them for a request, in the order that [`router::RouteChecks`] defines.

mod basic;
mod cors;
mod denial;
mod evaluation;
mod external;
mod header_changes;
mod jwt;
mod limits;
mod logins;
mod oidc;
mod rate_limit_store;
mod remote;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use config::{AssignedHosts, Authentication, LoginExceptions, Name, PolicyBody, PolicyName, RouteAction};
use http::{HeaderName, Request};
use router::{RequestInfo, Responder};

use self::basic::{Basic, Verifiers};
use self::cors::Cors;
pub use self::denial::Denial;
pub use self::evaluation::PolicyEvaluation;
use self::external::{External, ResponseStore};
use self::header_changes::HeaderChanges;
pub(crate) use self::header_changes::expand_headers;
use self::jwt::{Jwt, KeyCaches};
pub use self::limits::Slot;
use self::limits::{Counters, Limits};
pub use self::logins::Logins;
pub(crate) use self::oidc::LoginRequest;
use self::oidc::{KeyChanges, MetadataCaches, Oidc};
pub use self::oidc::{LoginCookies, LoginLookup, Refreshes};
pub use self::rate_limit_store::{RateLimitStore, StoreSettings};
pub(crate) use self::table::PolicyHandle;
pub use self::table::{PolicyTable, UnboundChecks};
use crate::budget::Charge;
use crate::protocol::headers::RequestSource;
use crate::resource::{Fault, Keys};
use crate::upstream::{Pool, Pools};

/// The number of policies that this process has built.
static BUILDS: AtomicU64 = AtomicU64::new(0);

/// A live policy.
pub type Policy = router::Policy<PolicyState>;

/// The checks of a route.
pub type RouteChecks = router::RouteChecks<PolicyState>;

/// The parts of a policy that the router leaves to the proxy.
#[derive(Debug)]
pub struct PolicyState {
    /// Greater than that of every policy that was built before.
    pub(crate) build: u64,
    authenticators: Box<[Authenticator]>,
    limits: Option<Box<Limits>>,
    cors: Option<Box<Cors>>,
    headers: Option<Box<HeaderChanges>>,
}

impl PolicyState {
    fn login(&self) -> Option<&Oidc> {
        self.authenticators.iter().find_map(|authenticator| match authenticator {
            Authenticator::Oidc(oidc) => Some(&**oidc),
            Authenticator::Basic(_) | Authenticator::Jwt(_) | Authenticator::External(_) => None,
        })
    }

    /// Returns whether the policy has an OIDC login.
    pub(crate) fn has_login(&self) -> bool {
        self.login().is_some()
    }
}

/// The runtime form of [`Authentication`].
#[derive(Debug)]
enum Authenticator {
    Basic(Box<Basic>),
    Jwt(Box<Jwt>),
    Oidc(Box<Oidc>),
    External(Box<External>),
}

impl Authenticator {
    /// Returns the headers that carry the claims of a token or session.
    fn claim_headers(&self) -> &[HeaderName] {
        match self {
            Authenticator::Basic(_) | Authenticator::External(_) => &[],
            Authenticator::Jwt(jwt) => &jwt.claim_rules.header_names,
            Authenticator::Oidc(oidc) => &oidc.claim_rules.header_names,
        }
    }
}

/// The live policies, and the state that survives their rebuilds.
#[derive(Debug, Default)]
pub struct Policies {
    handles: BTreeMap<Name, PolicyHandle>,
    pub(crate) table: PolicyTable,
    counters: Arc<Counters>,
    auth_responses: Arc<ResponseStore>,
    verifiers: Verifiers,
    key_caches: KeyCaches,
    metadata_caches: MetadataCaches,
    key_changes: KeyChanges,
    pub(crate) logins: Logins,
    /// With the name of the policy that has carried them.
    assigned_hosts: Option<(Name, Arc<AssignedHosts>)>,
}

impl Policies {
    /// Returns a policy if it is live.
    pub fn get(&self, name: &PolicyName) -> Option<Arc<Policy>> {
        self.table.get(self.handle(&name.to_name())?)
    }

    /// Returns the handle of a policy if it is live. While the handle stays the same, its routes need no rebuild.
    pub(crate) fn handle(&self, name: &Name) -> Option<&PolicyHandle> {
        self.handles.get(name)
    }

    /// Builds the checks of a route.
    pub(crate) fn checks(&self, route: &RouteAction) -> UnboundChecks {
        let mut handles = Vec::with_capacity(route.policies.len());
        let checks = RouteChecks::new(route, |name| {
            let handle = self.handle(&name.to_name())?;
            handles.push(handle.clone());
            self.table.get(handle)
        });
        UnboundChecks::new(checks, handles)
    }

    pub(crate) fn assigned_hosts(&self) -> Option<Arc<AssignedHosts>> {
        self.assigned_hosts.as_ref().map(|(_, hosts)| Arc::clone(hosts))
    }

    /// Builds or replaces a policy. The old one is removed even if the build fails.
    pub(crate) fn build(
        &mut self,
        name: &PolicyName,
        body: &PolicyBody,
        pools: &Pools,
        keys: &Keys,
        store: &Arc<RateLimitStore>,
    ) -> Result<(), Fault> {
        if name.variant == PolicyName::ASSIGNED_HOSTS {
            self.assigned_hosts = Some((name.to_name(), Arc::new(AssignedHosts::from_policy(body))));
            return Ok(());
        }
        if name.variant == PolicyName::LOGIN_EXCEPTIONS {
            self.logins.set_exceptions(name, LoginExceptions::from_policy(body));
            return Ok(());
        }

        // This also keeps the login and key caches alive until the new policy references them.
        let before = self.get(name).zip(self.handle(&name.to_name()).cloned());
        self.remove(name);

        let mut authenticators = Vec::new();
        for method in body.authentication() {
            authenticators.push(match method {
                Authentication::Basic(basic) => {
                    Authenticator::Basic(Basic::build(&name.namespace, basic, keys, &mut self.verifiers)?.into())
                }
                Authentication::Jwt(jwt) => {
                    Authenticator::Jwt(Jwt::build(jwt, pools, keys, &mut self.key_caches)?.into())
                }
                Authentication::Oidc(oidc) => {
                    let limit_key = body.limits.as_ref().and_then(|limits| limits.key.as_ref());
                    let caches = &mut self.metadata_caches;
                    let oidc = Oidc::build(name, oidc, limit_key, pools, keys, caches, &mut self.key_changes)?;
                    Authenticator::Oidc(oidc.into())
                }
                Authentication::External(auth) => {
                    Authenticator::External(External::build(name, auth, pools, keys, &self.auth_responses)?.into())
                }
            });
        }

        let limits = body.limits.as_ref().map(|limits| Limits::build(name, limits, &self.counters, store));
        let state = PolicyState {
            build: BUILDS.fetch_add(1, Ordering::Relaxed),
            authenticators: authenticators.into(),
            limits: limits.transpose()?.map(Box::new),
            cors: body.cors.as_ref().map(Cors::build).transpose()?.map(Box::new),
            headers: HeaderChanges::build(body, keys)?.map(Box::new),
        };
        let policy = Arc::new(Policy::new(name, body, state).map_err(Fault::invalid)?);

        let handle = match before {
            Some((old, handle)) if policy.can_replace(&old) => handle,
            _ => PolicyHandle::of(&policy),
        };
        self.logins.add(&policy);
        self.table.insert(&handle, policy);
        self.handles.insert(name.to_name(), handle);
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &PolicyName) {
        let name = name.to_name();
        if let Some(handle) = self.handles.remove(&name) {
            self.table.remove(&handle);
        }
        self.logins.remove(&name);
        self.assigned_hosts.take_if(|(carrier, _)| *carrier == name);
    }
}

/// Identifies one match of one build of a fragment and of its policies.
#[derive(Clone, Copy, Debug)]
pub struct RouteId {
    /// The build of the fragment.
    pub build: u64,
    /// The index of the match.
    pub claim: usize,
    /// The latest build among the policies of the route, or 0 without any.
    pub policy_build: u64,
}

/// The input to policy evaluation.
pub struct PolicyInput<'a> {
    /// The request, with the trusted client address and scheme.
    pub info: RequestInfo<'a>,
    /// Who sent the request, and how it arrived.
    pub source: &'a RequestSource<'a>,
    /// The host's routes, used when the authentication service is on the same host.
    pub host: &'a dyn SubrequestRouter,
    /// The policies of the same snapshot as `host`.
    pub policies: &'a PolicyTable,
    /// The name of the route's fragment.
    pub fragment: &'a Name,
    /// The route that the request has matched.
    pub route: RouteId,
    /// See [`router::CheckedRequest::responder`].
    pub responder: Option<Responder<'a>>,
    /// Whether the route has a backend that could serve gRPC.
    pub has_http2_backend: bool,
    /// Whether the route rewrites the path.
    pub rewrites_path: bool,
    /// The cookies of OIDC logins, which `info` lacks.
    pub login_cookies: Option<&'a LoginCookies>,
    /// The other logins of the listener.
    pub logins: &'a dyn LoginLookup,
    /// What the messages to and from an authorization service count for.
    pub charge: &'a Charge,
}

/// Routes an authentication subrequest within the host of the original request.
pub trait SubrequestRouter: Sync {
    /// Returns the pool for the subrequest, and applies the route's path and `Host` rewrites to it.
    ///
    /// # Errors
    /// Fails unless a live route forwards the subrequest without requiring credentials. See
    /// [`router::RouteChecks::admits_subrequest`] for `authorized_by`.
    fn route_subrequest(
        &self,
        info: &RequestInfo<'_>,
        original: &PolicyInput<'_>,
        authorized_by: &[Arc<PolicyName>],
        request: &mut Request<Bytes>,
    ) -> Result<&Pool, String>;
}
