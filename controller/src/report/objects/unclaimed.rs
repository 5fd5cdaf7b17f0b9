//! Explains why an object does not belong to this controller, by following its references to a class.
//! Also finds the routes that were meant for a host name but are not served.

use gateway_types::GROUP;
use translate::objects::GatewayObjectSpec;
use translate::{ForeignClass, GatewayDraft, GatewayStatus, NamespacedName, Object, ObjectId, ObjectKind, Served};

use super::ranges;
use crate::report::Report;

/// The maximum number of refused routes reported for a host name.
const MAX_REFUSED_ROUTES: usize = 20;

impl Report {
    /// Returns the first routes that are served nowhere although their hostnames admit a lowercase name, in one
    /// namespace or in all.
    pub(crate) fn refused_routes(&self, name: &str, namespace: Option<&str>) -> Vec<String> {
        let admits = |id: &&ObjectId| match self.objects.sources.get(id).map(|object| &**object) {
            Some(Object::Gateway(object)) => object.hostnames().is_some_and(|all| status::hostnames_admit(all, name)),
            _ => false,
        };
        let is_refused =
            |id: &&ObjectId| self.objects.drafts.get(id).is_some_and(|draft| draft.served == Served::Refused);
        ranges::select(ObjectKind::is_route, namespace, |first| self.objects.warned.range(first..))
            .filter(is_refused)
            .filter(admits)
            .take(MAX_REFUSED_ROUTES)
            .map(ToString::to_string)
            .collect()
    }

    /// Returns why an Ingress or a Gateway API object is not this controller's, or `None` if it is.
    pub(in crate::report) fn unclaimed_reason(&self, id: &ObjectId) -> Option<String> {
        let object = match &**self.objects.sources.get(id)? {
            Object::Ingress(ingress) if !self.objects.drafts.contains_key(id) => {
                return ForeignClass::of(self.objects.classes.as_ref()?, ingress).map(|class| class.to_string());
            }
            Object::Gateway(object) => object,
            _ => return None,
        };
        // In a manifest directory, a route or policy has a draft even without a parent.
        let is_orphan = |it: &GatewayDraft| {
            matches!(
                &it.status,
                GatewayStatus::Route(parents) | GatewayStatus::Policy(parents) if parents.is_empty()
            )
        };
        if self.objects.drafts.get(id).is_some_and(|draft| !draft.gateway.as_deref().is_some_and(is_orphan)) {
            return None;
        }
        let follow = |kind: ObjectKind, namespace: &str, name: &str| {
            let key = NamespacedName::new(namespace, name);
            let id = ObjectId::new(kind, key.clone());
            let name = key.to_string();
            let name = name.trim_start_matches('/');
            match self.unclaimed_reason(&id) {
                Some(why) => format!("{kind} {name}: {why}"),
                None if self.objects.drafts.contains_key(&id) => format!("{kind} {name} does not admit it"),
                None => format!("{kind} {name} does not exist or is not watched"),
            }
        };
        let own = object.metadata.namespace();
        Some(match (&object.spec, object.parents()) {
            (GatewayObjectSpec::GatewayClass(class), _) => {
                format!("it belongs to the controller {}", class.controller_name)
            }
            (GatewayObjectSpec::Gateway(gateway), _) => {
                follow(ObjectKind::GatewayClass, "", &gateway.gateway_class_name)
            }
            (GatewayObjectSpec::ListenerSet(set), _) => {
                follow(ObjectKind::Gateway, set.parent_ref.namespace.as_deref().unwrap_or(own), &set.parent_ref.name)
            }
            (_, Some([])) => "spec.parentRefs is empty".to_owned(),
            (_, Some(parents)) => {
                let reasons = parents.iter().map(|parent| {
                    let written = parent.kind.as_deref().unwrap_or("Gateway");
                    match (parent.group.as_deref().unwrap_or(GROUP), ObjectKind::parse(written)) {
                        (GROUP, Some(kind)) if kind.is_parent() => {
                            follow(kind, parent.namespace.as_deref().unwrap_or(own), &parent.name)
                        }
                        _ => format!("{written} {} is neither a Gateway nor a ListenerSet", parent.name),
                    }
                });
                reasons.collect::<Vec<_>>().join("; ")
            }
            (_, None) => "no route of this controller uses it".to_owned(),
        })
    }
}
