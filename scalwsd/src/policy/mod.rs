//! Policies, built: who may use a route, how often, and from which origins. [`Admission`] takes a request through them.

mod admission;
mod cors;
mod denial;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use config::{Name, PolicyBody, PolicyName};
use router::Networks;

pub use self::admission::{Admission, Admitted, set_identity};
use self::cors::Cors;
pub use self::denial::{Denial, Reason};
use crate::not_live::Fault;

/// A policy that is live.
#[derive(Debug)]
pub struct Policy {
    deny: Networks,
    allow: Option<Networks>,
    cors: Option<Box<Cors>>,
}

impl Policy {
    /// Whether a connection of which only the address is known may pass. A policy that asks for credentials lets none in.
    pub fn admits_address(&self, client: IpAddr) -> bool {
        !self.deny.contains(client) && self.allow.as_ref().is_none_or(|allow| allow.contains(client))
    }
}

/// The policies that are live.
#[derive(Debug, Default)]
pub struct Policies {
    live: BTreeMap<Name, Arc<Policy>>,
}

impl Policies {
    /// All of these, or nothing if one is not live: none is ever skipped.
    pub fn all(&self, names: &[PolicyName]) -> Option<Box<[Arc<Policy>]>> {
        names.iter().map(|name| self.live.get(&name.to_name()).cloned()).collect()
    }

    /// Builds a policy in the place of the one of this name, which is gone even if that fails.
    pub(crate) fn build(&mut self, name: &PolicyName, body: &PolicyBody) -> Result<(), Fault> {
        self.remove(name);
        if body.basic.is_some() || body.external.is_some() || body.limits.is_some() {
            return Err(Fault::unsupported("authentication and limits are not built yet"));
        }
        let policy = Policy {
            deny: Networks::new(&body.deny),
            allow: body.allow.as_deref().map(Networks::new),
            cors: body.cors.as_ref().map(Cors::build).transpose()?.map(Box::new),
        };
        self.live.insert(name.to_name(), Arc::new(policy));
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &PolicyName) {
        self.live.remove(&name.to_name());
    }
}
