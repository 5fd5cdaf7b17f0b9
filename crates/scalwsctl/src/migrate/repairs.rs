//! Finds Ingresses whose meaning under ingress-nginx depends on a flag, a key or another Ingress. `--write` changes
//! their annotations to say it themselves, where ingress-nginx then still serves them as before.

use std::collections::BTreeSet;

use translate::annotations::{Treatment, entry};
use translate::{ObjectId, ObjectKind};

use super::decisions::qualify;
use super::ingress::NginxIngress;
use super::inventory::Inventory;
use super::nginx::Nginx;
use super::plan::Plan;
use super::report::Compatibility::{NeedsDecision, NotChecked, Same};
use super::report::Remark;
use super::typed_keys::parse_bool;

const PASSTHROUGH: &str = "ssl-passthrough";
const MIRROR: &str = "mirror-target";
const REGEX_NEIGHBOR: &str = "regex-neighbor";

/// A change to one annotation.
struct Repair<'a> {
    about: &'static str,
    problem: &'static str,
    annotation: &'static str,
    /// `kubectl apply` does not always remove an annotation, so one is switched off instead.
    value: &'a str,
}

const INACTIVE_PASSTHROUGH: Repair<'static> = Repair {
    about: PASSTHROUGH,
    problem: "it had no effect without --enable-ssl-passthrough, and here it needs no flag",
    annotation: PASSTHROUGH,
    value: "false",
};
const IMPLIED_REGEX: Repair<'static> = Repair {
    about: REGEX_NEIGHBOR,
    problem: "a path is a regular expression only because another Ingress puts the host into regex mode",
    annotation: "use-regex",
    value: "true",
};

/// Adds the remarks to `plan` and, if `writes` is set, the changed Ingresses.
pub(super) fn add(inventory: &Inventory, nginx: &Nginx, writes: bool, plan: &mut Plan) {
    let all = nginx.converted_ingresses(inventory, plan).selected;
    let mains = || all.iter().filter(|ingress| !ingress.uses("canary"));
    let regex_hosts: BTreeSet<&str> =
        mains().flat_map(|one| one.locations().filter(|at| one.is_regex(at.path)).map(|at| at.host)).collect();
    let own_hosts: BTreeSet<&str> = all.iter().flat_map(NginxIngress::hosts).collect();
    let snippets_were_off =
        nginx.key(inventory, "allow-snippet-annotations").as_deref().and_then(parse_bool) == Some(false);
    for ingress in mains() {
        let key = ingress.key();
        let mut repairs = Vec::new();
        if ingress.uses(PASSTHROUGH) && nginx.workload.is_none() {
            let message = "assumed to be active; remove it if ingress-nginx runs without --enable-ssl-passthrough";
            plan.remark(key, Remark::new(NotChecked, PASSTHROUGH, message));
        } else if ingress.uses(PASSTHROUGH) && !nginx.is_on("--enable-ssl-passthrough") {
            repairs.push(INACTIVE_PASSTHROUGH);
        }
        if relies_on_regex_mode(ingress, &regex_hosts) {
            if ingress.locations().all(|at| regex_hosts.contains(at.host)) {
                repairs.push(IMPLIED_REGEX);
            } else {
                let fix = "use-regex would change its other hosts, so move that host to an Ingress of its own";
                plan.remark(
                    key,
                    Remark::new(NeedsDecision, REGEX_NEIGHBOR, format!("{}; {fix}", IMPLIED_REGEX.problem)),
                );
            }
        }
        let mirror = qualify(inventory, &own_hosts, ingress.value(MIRROR));
        if let Some((service, url)) = &mirror
            && service.namespace != key.namespace
        {
            let problem = "without .svc, the Service of another namespace would be looked up in public DNS";
            repairs.push(Repair { about: MIRROR, problem, annotation: MIRROR, value: url });
        }
        for Repair { about, problem, annotation, value } in repairs {
            let result = if writes { Same } else { NeedsDecision };
            // The query of a URL may have credentials.
            let shown = value.split('?').next().unwrap_or(value);
            plan.remark(key, Remark::new(result, about, format!("{problem}; --write sets {annotation} to {shown}")));
            if writes && let Some(original) = inventory.get(&ObjectId::new(ObjectKind::Ingress, key.clone())) {
                let manifest = plan.ingresses.entry(key.clone()).or_insert(original);
                manifest["metadata"]["annotations"][format!("{}/{annotation}", nginx.prefix())] = value.into();
            }
        }
        let is_snippet = |name: &&String| entry(name).is_some_and(|entry| entry.treatment == Treatment::Snippet);
        if snippets_were_off {
            for name in ingress.annotations.keys().filter(is_snippet) {
                let message = "it had no effect with allow-snippet-annotations false; remove it unless it should apply";
                plan.remark(key, Remark::new(NeedsDecision, name, message));
            }
        }
    }
}

/// A dot alone does not count: as literal text, `/v1.0` loses only requests such as `/v1x0`.
fn relies_on_regex_mode(ingress: &NginxIngress, regex_hosts: &BTreeSet<&str>) -> bool {
    let is_special = |c| r"+*?()[]{}|^$\".contains(c);
    ingress
        .locations()
        .any(|at| regex_hosts.contains(at.host) && !ingress.is_regex(at.path) && at.path.contains(is_special))
}
