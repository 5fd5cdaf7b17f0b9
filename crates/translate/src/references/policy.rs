//! A policy is a resource with the access rules that routes refer to by name.

use config::{Body, Disabled, Envelope, Kind, ObjectRef, PolicyBody, PolicyName, ResourceId, State};

use crate::model::{PolicyContents, SharedResources};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) name: PolicyName,
    pub(crate) has_auth: bool,
    /// Whether it calls an authorization service, which may be a firewall.
    pub(crate) has_ext_authz: bool,
    /// See [`PolicyBody::requires_http`].
    pub(crate) requires_http: bool,
    /// The policy resource and everything that it refers to.
    pub(crate) shared: SharedResources,
}

impl Policy {
    /// Returns `None` if the body has no rules, and an error if a proxy could not load it.
    pub(crate) fn new(
        origin: &ObjectRef,
        variant: &str,
        body: PolicyBody,
        mut shared: SharedResources,
    ) -> Result<Option<Policy>, String> {
        if body == (PolicyBody { satisfy: body.satisfy, ..PolicyBody::default() }) {
            return Ok(None);
        }
        let (name, id) = names(origin, variant);
        let has_auth = body.has_authentication();
        let has_ext_authz = body.external.as_ref().is_some_and(|external| external.ext_authz.is_some());
        let requires_http = body.requires_http();
        let resource = Envelope::with_body(id.clone(), vec![origin.clone()], None, &Body::Policy(body));
        if let State::NotLive { message, .. } = config::load(id, &resource.bytes).map_err(|error| error.why)?.state {
            return Err(message);
        }
        shared.resource(resource);
        Ok(Some(Policy { name, has_auth, has_ext_authz, requires_http, shared }))
    }

    /// Returns a policy that is never live, so that its routes return 503.
    pub(crate) fn disabled(origin: &ObjectRef, variant: &str, why: &str) -> Policy {
        let (name, id) = names(origin, variant);
        let reason = Disabled { code: "SettingRefused".to_owned(), message: config::text::sanitize(why, 200) };
        let mut shared = SharedResources::default();
        shared.resource(Envelope::without_body(id, vec![origin.clone()], None, reason));
        Policy { name, has_auth: false, has_ext_authz: false, requires_http: false, shared }
    }

    /// Moves what only the proxies read to `contents`. The unit that owns the policy must store them.
    pub(crate) fn move_contents(&mut self, contents: &mut PolicyContents) {
        self.shared.move_policy(ResourceId { kind: Kind::Policy, name: self.name.to_name() }, contents);
    }
}

fn names(origin: &ObjectRef, variant: &str) -> (PolicyName, ResourceId) {
    let name =
        PolicyName { namespace: origin.namespace.clone(), name: origin.name.clone(), variant: variant.to_owned() };
    let id = ResourceId { kind: Kind::Policy, name: name.to_name() };
    (name, id)
}
