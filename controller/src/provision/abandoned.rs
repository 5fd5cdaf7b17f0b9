//! Decides when the pods of a Gateway must stop.
//!
//! Pods without a fleet would serve their last configuration forever, so the owner of a Gateway could escape a revoked
//! ReferenceGrant or a new IP list by changing its class or by orphaning its Deployment.

use translate::FleetName;

use super::observed::Observed;
use super::plan::label_value;
use crate::fleets::declared::Declared;

/// Returns whether a Deployment that this controller created can no longer receive configuration.
///
/// A class that is missing or has no usable template protects its Deployments: an administrator's mistake must not
/// stop them, and the class may belong to another installation. A Deployment whose Gateway is unknown is left to the
/// garbage collector, so an incomplete list deletes nothing.
pub(super) fn is_abandoned(name: &str, deployment: &Observed, declared: &Declared) -> bool {
    let is_ours = |label: &String| declared.template_classes.iter().any(|class| label_value(class) == *label);
    deployment.owner.as_ref().is_none_or(|uid| declared.gateways_without_fleet.contains(uid))
        && FleetName::is_gateway_workload(name)
        && deployment.digest.is_some()
        && deployment.class.as_ref().is_some_and(is_ours)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use translate::GATEWAY_CLASS_LABEL;

    use super::*;
    use crate::provision::plan::DIGEST;

    #[test]
    fn only_our_own_deployments_are_abandoned_and_only_if_their_gateway_left_or_orphaned_them() {
        let long = "long.".repeat(20);
        let declared = Declared {
            template_classes: ["own".to_owned(), long.clone()].into(),
            gateways_without_fleet: ["left".to_owned()].into(),
            ..Declared::default()
        };
        let check = |name: &str, class: &str, owner: Option<&str>, digest: Value| {
            let owners = Value::from_iter(owner.map(|uid| json!({ "uid": uid, "controller": true })));
            let (labels, annotations) = (json!({ GATEWAY_CLASS_LABEL: class }), json!({ DIGEST: digest }));
            let metadata = json!({ "labels": labels, "annotations": annotations, "ownerReferences": owners });
            is_abandoned(name, &Observed::of(&json!({ "metadata": metadata })), &declared)
        };
        let name = "gw-web-0123456789";
        for owner in [None, Some("left")] {
            assert!(check(name, "own", owner, json!("1")));
            assert!(check(name, &label_value(&long), owner, json!("1")));
            assert!(!check(name, "other", owner, json!("1")), "the class is broken or not ours");
            assert!(!check(name, "own", owner, Value::Null), "someone else created it");
            assert!(!check("web", "own", owner, json!("1")), "it is a copy");
        }
        assert!(!check(name, "own", Some("served or unknown"), json!("1")));
    }
}
