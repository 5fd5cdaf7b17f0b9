//! Assigns the hosts on which an Ingress serves the login of other namespaces, which the fleet would otherwise deny.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::json;
use translate::objects::ProxySettings;
use translate::{Change, Engine};

use super::dry_run;
use super::inventory::Inventory;
use super::nginx::Nginx;
use super::plan::Plan;
use super::report::{Compatibility, Remark};

/// Adds an entry to `tenancy.domains` for each host of an Ingress that another namespace's authentication URL names.
pub(super) fn assign(inventory: &Inventory, nginx: &Nginx, plan: &mut Plan) {
    // The dry run fails with the same error, and reports it.
    let hosts = login_hosts(inventory, nginx, plan).unwrap_or_default();
    if hosts.is_empty() {
        return;
    }

    let names = Vec::from_iter(hosts.keys().map(String::as_str)).join(", ");
    let message = format!(
        "the values assign {names} to the namespaces that serve them now, because only an assigned host answers the \
         authentication requests of other namespaces"
    );
    plan.settings.push(Remark::new(Compatibility::Same, "tenancy.domains", message));
    let entries = hosts.iter().map(|(host, namespaces)| json!({ "host": host, "namespaces": namespaces }));
    plan.values["fleet"]["settings"]["tenancy"]["domains"] = entries.collect();
}

/// Returns the namespaces of each host that needs an entry.
fn login_hosts(inventory: &Inventory, nginx: &Nginx, plan: &Plan) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut hosts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let settings: ProxySettings = serde_json::from_value(plan.values["fleet"]["settings"].clone())?;
    let ingresses = nginx.converted_ingresses(inventory, plan).selected;
    if settings.global_auth.is_none() && !ingresses.iter().any(|ingress| ingress.uses("auth-url")) {
        return Ok(hosts);
    }

    // Translation knows which namespace owns a host, also through an alias or a wildcard.
    let (cluster, _) = dry_run::cluster_state(inventory, plan, &ingresses, &settings, false)?;
    let mut engine = Engine::new(cluster.settings().clone());
    engine.apply(cluster.iter().cloned().map(Change::Put).collect());
    for missing in engine.missing_assignments() {
        hosts.entry(missing.host.as_written().to_owned()).or_default().extend(missing.namespaces);
    }
    Ok(hosts)
}
