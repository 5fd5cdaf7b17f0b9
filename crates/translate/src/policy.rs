//! Policies: those of a fleet, which all its Ingresses share, and which of them a route names.

use config::{
    Body, Disabled, Envelope, ExternalAuth, Kind, ObjectRef, PolicyBody, PolicyName, ResourceId, Satisfy, State,
};

use crate::annotations::{Access, External};
use crate::fleet::Rules;
use crate::held::Held;
use crate::objects::IngressSettings;
use crate::pool;
use crate::referents::Referents;
use crate::world::FleetName;

/// A policy, ready to be named by routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) name: PolicyName,
    /// Its resource, and all that this names.
    pub(crate) held: Held,
}

impl Policy {
    /// None if the body asks for nothing. The error says why no proxy would load it.
    pub(crate) fn new(
        origin: &ObjectRef,
        variant: &str,
        body: PolicyBody,
        mut held: Held,
    ) -> Result<Option<Policy>, String> {
        if body == (PolicyBody { satisfy: body.satisfy, ..PolicyBody::default() }) {
            return Ok(None);
        }
        let (name, id) = names(origin, variant);
        let resource = Envelope::with_body(id.clone(), vec![origin.clone()], None, &Body::Policy(body));
        if let State::NotLive { message, .. } = config::load(id, &resource.bytes).map_err(|error| error.why)?.state {
            return Err(message);
        }
        held.resource(resource);
        Ok(Some(Policy { name, held }))
    }

    /// One that is never live, so that its routes answer 503.
    fn disabled(origin: &ObjectRef, variant: &str, why: &str) -> Policy {
        let (name, id) = names(origin, variant);
        let reason = Disabled { code: "SettingRefused".to_owned(), message: config::text::sanitize(why, 200) };
        let mut held = Held::default();
        held.resource(Envelope::without_body(id, vec![origin.clone()], None, reason));
        Policy { name, held }
    }
}

fn names(origin: &ObjectRef, variant: &str) -> (PolicyName, ResourceId) {
    let name =
        PolicyName { namespace: origin.namespace.clone(), name: origin.name.clone(), variant: variant.to_owned() };
    let id = ResourceId { kind: Kind::Policy, name: name.to_name() };
    (name, id)
}

/// The policies of a fleet. Each stands by itself, so no `satisfy: any` of an Ingress reaches into it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FleetPolicies {
    blocked: Option<Policy>,
    deny: Option<Policy>,
    allow: Option<Policy>,
    auth: Option<Policy>,
}

impl FleetPolicies {
    pub(crate) fn new(fleet: &FleetName, settings: &IngressSettings, auth: Option<&External>) -> FleetPolicies {
        let (namespace, name) = (fleet.namespace.to_string(), fleet.name.to_string());
        let origin = ObjectRef { kind: "ProxyFleet".to_owned(), namespace, name };
        let make = |variant, body, held| {
            let made = Policy::new(&origin, variant, body, held);
            made.unwrap_or_else(|why| Some(Policy::disabled(&origin, variant, &why)))
        };
        let lists = |variant, deny: &[_], allow: &[_]| {
            let (deny, allow) = (deny.to_vec(), (!allow.is_empty()).then(|| allow.to_vec()));
            make(variant, PolicyBody { deny, allow, ..PolicyBody::default() }, Held::default())
        };
        let mut held = Held::default();
        let external = auth.map(|auth| external(&mut held, &fleet.namespace, auth, false));
        let auth = make("fleet-auth", PolicyBody { external, ..PolicyBody::default() }, held);
        FleetPolicies {
            blocked: lists("fleet-blocked", &settings.blocked_sources, &[]),
            deny: lists("fleet-deny", &settings.defaults.denylist_source_range, &[]),
            allow: lists("fleet-allow", &[], &settings.defaults.allowlist_source_range),
            auth,
        }
    }
}

/// External authentication with its pool.
pub(crate) fn external(held: &mut Held, namespace: &str, external: &External, unverified: bool) -> ExternalAuth {
    let pool = external.server.as_ref().map(|server| pool::of_server(held, namespace, server, unverified));
    ExternalAuth { pool, ..external.auth.clone() }
}

/// Whether an allowed address stands in for credentials. The fleet's allow list is then part of the Ingress's own policy.
pub(crate) fn address_suffices(access: &Access) -> bool {
    access.satisfy == Satisfy::Any && (access.basic.is_some() || access.external.is_some())
}

/// The policies of a route, which may be exempt from authentication. That of the fleet comes last, so that its headers count.
pub(crate) fn of_route<'a>(
    rules: &'a Rules,
    access: &Access,
    referents: &'a Referents,
    exempt: bool,
) -> impl Iterator<Item = &'a Policy> + use<'a> {
    let fleet = &rules.policies;
    let policies = [
        fleet.blocked.as_ref(),
        fleet.deny.as_ref().filter(|_| access.deny.is_none()),
        fleet.allow.as_ref().filter(|_| access.allow.is_none() && !address_suffices(access)),
        if exempt { referents.policy_without_auth.as_ref() } else { referents.policy.as_ref() },
        fleet.auth.as_ref().filter(|_| access.global_auth && !exempt),
    ];
    policies.into_iter().flatten()
}
