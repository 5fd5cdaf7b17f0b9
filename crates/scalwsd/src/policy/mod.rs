//! Policies, built: who may use a route, how often, and from which origins. [`Admission`] takes a request through them.

mod admission;
mod basic;
mod cors;
mod denial;
mod external;
mod limits;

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
pub use self::limits::Slot;
use self::limits::{Counters, Limits};
use crate::protocol::headers::Origin;
use crate::resource::{Fault, Keys};
use crate::upstream::{Pool, Pools};

/// A policy that is live.
#[derive(Debug)]
pub struct Policy {
    deny: Networks,
    allow: Option<Networks>,
    basic: Option<Box<Basic>>,
    external: Option<Box<External>>,
    satisfy: Satisfy,
    limits: Option<Box<Limits>>,
    cors: Option<Box<Cors>>,
}

impl Policy {
    /// Whether a connection of which only the address is known may pass. A policy that asks for credentials lets none in.
    pub fn admits_address(&self, client: IpAddr) -> bool {
        let needs_credentials = self.basic.is_some() || self.external.is_some();
        !needs_credentials
            && !self.deny.contains(client)
            && self.allow.as_ref().is_none_or(|allow| allow.contains(client))
    }
}

/// The policies that are live, and what outlives their being built anew.
#[derive(Debug, Default)]
pub struct Policies {
    live: BTreeMap<Name, Arc<Policy>>,
    counters: Arc<Counters>,
    verifiers: Verifiers,
}

impl Policies {
    /// All of these, or nothing if one is not live: none is ever skipped.
    pub fn all(&self, names: &[PolicyName]) -> Option<Box<[Arc<Policy>]>> {
        names.iter().map(|name| self.live.get(&name.to_name()).cloned()).collect()
    }

    /// Builds a policy in the place of the one of this name, which is gone even if that fails.
    pub(crate) fn build(
        &mut self,
        name: &PolicyName,
        body: &PolicyBody,
        pools: &Pools,
        keys: &Keys,
    ) -> Result<(), Fault> {
        // It keeps the logins to its file until the new one has them.
        let _before = self.live.remove(&name.to_name());
        let basic = body.basic.as_ref().map(|basic| Basic::build(&name.namespace, basic, keys, &mut self.verifiers));
        let external = body.external.as_ref().map(|external| External::build(external, pools));
        let limits = body.limits.as_ref().map(|limits| Limits::build(name, limits, &self.counters));
        let policy = Policy {
            deny: Networks::new(&body.deny),
            allow: body.allow.as_deref().map(Networks::new),
            basic: basic.transpose()?.map(Box::new),
            external: external.transpose()?.map(Box::new),
            satisfy: body.satisfy,
            limits: limits.transpose()?.map(Box::new),
            cors: body.cors.as_ref().map(Cors::build).transpose()?.map(Box::new),
        };
        self.live.insert(name.to_name(), Arc::new(policy));
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &PolicyName) {
        self.live.remove(&name.to_name());
    }
}

/// A request that asks to be let in.
pub struct AdmissionRequest<'a> {
    /// What is believed of it.
    pub info: RequestInfo<'a>,
    /// Where it came from.
    pub origin: &'a Origin<'a>,
    /// The routes of its host, one of which may lead to its authentication service.
    pub host: &'a dyn SubrequestRouter,
}

/// Routes an authentication subrequest within the host of the original request.
pub trait SubrequestRouter: Sync {
    /// Returns the pool for the subrequest, and applies the route's path and `Host` rewrites to it.
    ///
    /// # Errors
    /// Fails unless a live route forwards the subrequest without requiring credentials.
    fn route_subrequest(&self, info: &RequestInfo<'_>, request: &mut Request<Bytes>) -> Result<&Pool, String>;
}
