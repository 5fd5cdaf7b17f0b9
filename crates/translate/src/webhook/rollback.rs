//! Warns of an edit of a ProxyFleet that also applies an earlier change that was rolled back.

use serde::Deserialize;
use serde_json::Value;

use crate::objects::{PROMOTE_ANNOTATION, ProxyFleetSpec};

const WARNING: &str = "this edit applies all of spec.settings at once, including any earlier change that was rolled back \
                       or has not passed its trial; revert that change unless you want it";
/// The reasons of the conditions of a ProxyFleet whose proxies serve older settings.
const NOT_ROLLED_OUT: [&str; 3] = ["RolledBack", "RollingOut", "SettingInvalid"];

/// Returns the warning if the settings of `old` have not passed their trial, and the update to `new` needs none.
pub(super) fn warning(old: &Value, new: &Value) -> Option<&'static str> {
    let mut conditions = old["status"]["conditions"].as_array()?.iter();
    let is_pending = conditions.any(|condition| NOT_ROLLED_OUT.iter().any(|reason| condition["reason"] == *reason));
    if !is_pending || old["spec"]["rollout"]["strategy"] != "Canary" {
        return None;
    }

    let [old_spec, new_spec] = [old, new].map(|fleet| ProxyFleetSpec::deserialize(&fleet["spec"]).ok());
    let [old_promotion, promotion] = [old, new].map(|fleet| &fleet["metadata"]["annotations"][PROMOTE_ANNOTATION]);
    let is_promoted = !promotion.is_null() && promotion != old_promotion;
    if is_promoted || !new_spec?.needs_trial(&old_spec?.settings) { Some(WARNING) } else { None }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_edit_without_a_trial_after_a_rollback_gets_the_warning() {
        for (pointer, value, skips_trial) in [
            ("/spec/settings", json!({"blockedUserAgents": ["bot"]}), false),
            ("/spec/settings", json!({"blockedSourceRanges": ["192.0.2.0/24"]}), true),
            ("/spec/settings", json!({"tenancy": {"requireAssignment": true}}), true),
            ("/spec/rollout", json!({}), true),
            ("/metadata/annotations", json!({PROMOTE_ANNOTATION: "2"}), true),
            ("/metadata/annotations", json!({}), false),
        ] {
            for reason in ["RolledBack", "RollingOut", "SettingInvalid", "Live"] {
                let old = json!({
                    "metadata": {"annotations": {PROMOTE_ANNOTATION: "1"}},
                    "spec": {"workload": {"kind": "Deployment", "name": "a"}, "rollout": {"strategy": "Canary"}, "settings": {}},
                    "status": {"conditions": [{"type": "Ready", "reason": reason}]},
                });
                let mut new = old.clone();
                *new.pointer_mut(pointer).unwrap() = value.clone();
                assert_eq!(warning(&old, &new).is_some(), skips_trial && reason != "Live", "{reason}: {value}");
            }
        }
    }
}
