//! Converts Ingresses and TCP and UDP services to the Gateway API.
//!
//! The input of `--to gateway` is the translated configuration of each host, so aliases, canaries, conflicts and the
//! fleet's defaults are already resolved. `host`, `paths`, `rule` and `policy` turn it into objects. `groups`
//! translates those again, and `compare` routes generated requests through both configurations.

mod annotations;
mod compare;
mod configuration;
mod groups;
mod handling;
mod host;
mod input;
mod output;
mod paths;
mod policy;
mod rule;
mod streams;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashSet};

use anyhow::Result;
use translate::objects::ProxySettings;
use translate::{NamespacedName, Object, ObjectId, ObjectKind, translate};

use super::dry_run;
use super::inventory::Inventory;
use super::nginx::Nginx;
use super::plan::Plan;
use super::report::{Compatibility, Remark};
use crate::client::cluster::text;
use crate::output::progress;
use configuration::Configuration;
use input::Input;
pub(super) use streams::streams;

/// The topic of the remarks on Ingresses that are kept, and on all routes.
const GATEWAY: &str = "gateway";

const ALL_ROUTES: &str = "routes stream request bodies, are not retried after a timeout, and keep a trailing slash \
     when they redirect to HTTPS; an ambiguous spelling of a path with a redirect or rewrite may get 400; the fleet's \
     defaults for other timeouts than for reading, buffers, load balancing and error pages do not apply to routes";

/// Replaces the Ingresses of `plan` with Gateways, routes and RoutePolicies, except where that is not safe.
pub(super) fn convert(inventory: &Inventory, nginx: &Nginx, plan: &mut Plan, acme: bool) -> Result<()> {
    let settings: ProxySettings = serde_json::from_value(plan.values["fleet"]["settings"].clone())?;
    let selected = nginx.converted_ingresses(inventory, plan).selected;
    let (state, _) = dry_run::cluster_state(inventory, plan, &selected, &settings, acme)?;
    progress::show("translating the Ingresses");
    let translation = translate(&state);
    let configuration = Configuration::of(&translation)?;
    let tcp_routes = plan.objects.iter().filter(|object| object["kind"] == "TCPRoute");
    let tcp_services = tcp_routes.map(|route| {
        let backend = &route["spec"]["rules"][0]["backendRefs"][0];
        NamespacedName::new(text(&route["metadata"]["namespace"]), text(&backend["name"]))
    });
    let hosts = configuration.hosts();
    let input = Input {
        inventory,
        settings: &settings,
        ingresses: selected.iter().map(|ingress| (ingress.key(), ingress)).collect(),
        translation: &translation,
        configuration: &configuration,
        hosts: &hosts,
        domains_of: input::domains_of(&hosts),
        foreign_below: input::foreign_below(&hosts),
        tcp_services: tcp_services.collect(),
    };
    let existing = inventory
        .all(ObjectKind::RoutePolicy)
        .chain(inventory.all(ObjectKind::ReferenceGrant))
        .map(|(_, object)| object);
    let specs = existing.chain(plan.objects.iter().cloned()).filter_map(|object| {
        let spec = object["spec"].clone();
        Some((Object::from_value(object).ok()?.id(), spec))
    });

    let mut objects: BTreeMap<ObjectId, _> = BTreeMap::new();
    for group in groups::convert(&input, &state, specs.collect())? {
        let output = match group.output {
            Ok(output) => output,
            Err(why) => {
                let remark = Remark::new(Compatibility::Differs, GATEWAY, format!("remains an Ingress: {why}"));
                group.ingresses.iter().for_each(|key| plan.remark(key, remark.clone()));
                continue;
            }
        };
        let mut needed: BTreeMap<_, Vec<ObjectId>> = BTreeMap::new();
        for (id, (object, ingresses)) in output.objects {
            for key in ingresses {
                needed.entry(key).or_default().push(id.clone());
            }
            objects.insert(id, object);
        }
        for (key, ingress) in group.ingresses.iter().filter_map(|key| Some((key, input.ingresses.get(key)?))) {
            plan.ingresses.remove(key);
            plan.replaced.insert(key.clone(), needed.remove(key).unwrap_or_default());
            for remark in annotations::not_carried_over(ingress, nginx.prefix()) {
                plan.remark(key, remark);
            }
        }
        let differences = group.differences.into_iter().map(|((key, _), remark)| (key, remark));
        output.remarks.into_iter().chain(differences).for_each(|(key, remark)| plan.remark(&key, remark));
    }
    if !objects.is_empty() {
        plan.settings.push(Remark::new(Compatibility::Differs, GATEWAY, ALL_ROUTES));
    }
    let planned: HashSet<_> = plan.objects.iter().collect();
    objects.retain(|_, object| !planned.contains(&*object));
    plan.objects.extend(objects.into_values());
    Ok(())
}
