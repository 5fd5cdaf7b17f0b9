//! Resolves the `targetRefs` of a RoutePolicy.

use std::collections::BTreeSet;

use super::{
    GatewayObject, GatewayObjectSpec, NamespacedName, Object, ObjectId, ObjectKind, PolicyTarget, RoutePolicySpec,
};

impl PolicyTarget {
    /// Returns the object that a policy in `namespace` targets, or `None` if the kind is not supported.
    pub(crate) fn id(&self, namespace: &str) -> Option<ObjectId> {
        let kind = PolicyTarget::KINDS.into_iter().find(|kind| kind.eq_ignore_ascii_case(&self.kind))?;
        Some(ObjectId::new(ObjectKind::parse(kind)?, NamespacedName::new(namespace, &self.name)))
    }
}

impl RoutePolicySpec {
    /// Returns whether a target would admit more clients without the policy.
    pub(crate) fn controls_access(&self) -> bool {
        let has_address_list = self.allow_source_ranges.is_some() || !self.deny_source_ranges.is_empty();
        let has_authentication =
            self.basic_auth.is_some() || self.external_auth.is_some() || self.jwt.is_some() || self.oidc.is_some();
        has_address_list || has_authentication || !self.rules.is_empty()
    }
}

impl Object {
    /// Returns the targets of a RoutePolicy with their `sectionName`, and none for another kind.
    pub(crate) fn policy_targets(&self) -> BTreeSet<(ObjectId, Option<String>)> {
        let Object::Gateway(GatewayObject { spec: GatewayObjectSpec::RoutePolicy(policy), .. }) = self else {
            return BTreeSet::new();
        };
        let targets = policy.spec.target_refs.iter();
        targets.filter_map(|to| Some((to.id(&self.key().namespace)?, to.section_name.clone()))).collect()
    }
}

impl GatewayObject {
    /// Returns whether the object has a listener or rule with this name.
    pub(crate) fn has_section(&self, name: &str) -> bool {
        let is_named = |own: &Option<String>| own.as_deref() == Some(name);
        match &self.spec {
            GatewayObjectSpec::Gateway(spec) => spec.listeners.iter().any(|listener| listener.name == name),
            GatewayObjectSpec::ListenerSet(spec) => spec.listeners.iter().any(|listener| listener.name == name),
            GatewayObjectSpec::HttpRoute(spec) => spec.rules.iter().flatten().any(|rule| is_named(&rule.name)),
            GatewayObjectSpec::GrpcRoute(spec) => spec.rules.iter().flatten().any(|rule| is_named(&rule.name)),
            _ => self.stream_rules().unwrap_or_default().iter().any(|rule| is_named(&rule.name)),
        }
    }
}
