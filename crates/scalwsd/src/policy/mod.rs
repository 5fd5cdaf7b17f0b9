//! Builds access control, rate limit, CORS and header policies. [`Admission`] evaluates them for a request.

mod admission;
mod basic;
mod cors;
mod denial;
mod external;
mod header_changes;
mod jwt;
mod limits;
mod rules;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use config::{Name, PolicyBody, PolicyName, Satisfy};
use http::Request;
use router::{Networks, RequestInfo};

pub use self::admission::{Admission, Admitted};
use self::basic::{Basic, Verifiers};
use self::cors::Cors;
pub use self::denial::{Denial, Reason};
use self::external::External;
use self::header_changes::HeaderChanges;
pub(crate) use self::header_changes::header_value;
use self::jwt::{Jwt, KeyCaches};
pub use self::limits::Slot;
use self::limits::{Counters, Limits};
use self::rules::Rules;
use crate::protocol::headers::Origin;
use crate::resource::{Fault, Keys};
use crate::upstream::{Pool, Pools};

/// A live policy.
#[derive(Debug)]
pub struct Policy {
    namespace: Box<str>,
    /// Whether Basic credentials are hidden from later policies of other namespaces. Those of annotations are not,
    /// because ingress-nginx sends them to the global authentication service.
    hides_password: bool,
    deny: Networks,
    allow: Option<Networks>,
    basic: Option<Box<Basic>>,
    jwt: Option<Box<Jwt>>,
    external: Option<Box<External>>,
    satisfy: Satisfy,
    limits: Option<Box<Limits>>,
    cors: Option<Box<Cors>>,
    rules: Option<Box<Rules>>,
    headers: Option<Box<HeaderChanges>>,
    /// The checks above in a form that can be compared with those of another policy.
    pub(crate) access_rules: Option<Arc<router::AccessRules>>,
}

impl Policy {
    /// Returns whether `client` is allowed by address alone. Always `false` if the policy has authentication or rules.
    pub fn admits_address(&self, client: IpAddr) -> bool {
        self.rules.is_none() && self.admits_without_credentials(client)
    }

    /// Returns whether an authentication subrequest may use a route that has this policy.
    pub fn admits_subrequest(&self, info: &RequestInfo<'_>) -> bool {
        self.admits_without_credentials(info.client) && self.rules.iter().all(|rules| rules.check(info).is_ok())
    }

    fn has_authentication(&self) -> bool {
        self.basic.is_some() || self.jwt.is_some() || self.external.is_some()
    }

    fn admits_without_credentials(&self, client: IpAddr) -> bool {
        !self.has_authentication()
            && !self.deny.contains(client)
            && self.allow.as_ref().is_none_or(|allow| allow.contains(client))
    }

    /// Returns whether the allow list denies `client` regardless of its credentials.
    fn excludes_address(&self, client: IpAddr) -> bool {
        let has_alternative = self.satisfy == Satisfy::Any && self.has_authentication();
        !has_alternative && self.allow.as_ref().is_some_and(|allow| !allow.contains(client))
    }
}

/// The live policies, and the state that survives their rebuilds.
#[derive(Debug, Default)]
pub struct Policies {
    live: BTreeMap<Name, Arc<Policy>>,
    counters: Arc<Counters>,
    verifiers: Verifiers,
    key_caches: KeyCaches,
}

impl Policies {
    /// Returns the named policies, or `None` if any is not live, so that callers fail closed.
    pub fn all(&self, names: &[PolicyName]) -> Option<Box<[Arc<Policy>]>> {
        names.iter().map(|name| self.live.get(&name.to_name()).cloned()).collect()
    }

    /// Builds or replaces a policy. The old one is removed even if the build fails.
    pub(crate) fn build(
        &mut self,
        name: &PolicyName,
        body: &PolicyBody,
        pools: &Pools,
        keys: &Keys,
    ) -> Result<(), Fault> {
        // Keeps the login and key caches alive until the new policy references them.
        let _before = self.live.remove(&name.to_name());
        let basic = body.basic.as_ref().map(|basic| Basic::build(&name.namespace, basic, keys, &mut self.verifiers));
        let jwt = body.jwt.as_ref().map(|jwt| Jwt::build(jwt, pools, keys, &mut self.key_caches));
        let rules = (!body.rules.is_empty()).then(|| Rules::build(name, &body.rules));
        let external = body.external.as_ref().map(|external| External::build(external, pools, keys));
        let limits = body.limits.as_ref().map(|limits| Limits::build(name, limits, &self.counters));
        let policy = Policy {
            namespace: name.namespace.as_str().into(),
            // The variant for `noAuthPaths` has a suffix and no `basic`, but browsers send the password there too.
            hides_password: name
                .variant
                .strip_prefix(PolicyName::ROUTE_POLICY)
                .is_some_and(|suffix| basic.is_some() || !suffix.is_empty()),
            deny: Networks::new(&body.deny),
            allow: body.allow.as_deref().map(Networks::new),
            basic: basic.transpose()?.map(Box::new),
            jwt: jwt.transpose()?.map(Box::new),
            external: external.transpose()?.map(Box::new),
            satisfy: body.satisfy,
            limits: limits.transpose()?.map(Box::new),
            cors: body.cors.as_ref().map(Cors::build).transpose()?.map(Box::new),
            rules: rules.transpose()?.map(Box::new),
            headers: HeaderChanges::build(body, keys)?.map(Box::new),
            access_rules: router::AccessRules::of(name, body),
        };
        self.live.insert(name.to_name(), Arc::new(policy));
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &PolicyName) {
        self.live.remove(&name.to_name());
    }
}

/// The input to policy evaluation.
pub struct AdmissionRequest<'a> {
    /// The request, with the trusted client address and scheme.
    pub info: RequestInfo<'a>,
    /// The origin of the request.
    pub origin: &'a Origin<'a>,
    /// The host's routes, used when the authentication service is on the same host.
    pub host: &'a dyn SubrequestRouter,
    /// Whether the route rewrites the path.
    pub rewrites_path: bool,
}

/// Routes an authentication subrequest within the host of the original request.
pub trait SubrequestRouter: Sync {
    /// Returns the pool for the subrequest, and applies the route's path and `Host` rewrites to it.
    ///
    /// # Errors
    /// Fails unless a live route forwards the subrequest without requiring credentials.
    fn route_subrequest(
        &self,
        info: &RequestInfo<'_>,
        origin: &Origin<'_>,
        request: &mut Request<Bytes>,
    ) -> Result<&Pool, String>;
}
