//! `scalwsctl migrate` reports how a fleet would serve the Ingresses and ConfigMap of ingress-nginx.
//!
//! `inventory` and `fetch` collect the objects, and `nginx` finds the installation. `settings` converts its ConfigMap
//! and flags, `service` its Services, and `snippet` and `repairs` its Ingresses. `dry_run` runs the controller's
//! translation, and `differences` adds known behavior differences. `decisions` lists what the owner must decide,
//! `answers` applies what they did decide, and `write` stores the `plan`. `verify` compares the running
//! installations.
//!
//! Every flag, key, Service field and annotation is converted, known to be harmless, or fails the command.

mod answers;
mod backend_tls;
mod decisions;
mod differences;
mod dry_run;
mod fetch;
mod gateway;
mod grants;
mod ingress;
mod inventory;
mod keys;
mod login_hosts;
mod metric_users;
mod nginx;
mod nginx_chart;
mod other_gateways;
mod placeholders;
mod plan;
mod render;
mod repairs;
mod report;
mod sample_paths;
mod service;
mod settings;
mod snippet;
#[cfg(test)]
mod tests;
mod typed_keys;
mod user_agents;
pub(crate) mod verify;
mod write;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::cli::{MigrateArguments, TargetApi};
use crate::exit_code::{UNKNOWN, USAGE};
use crate::output::{print_error, print_out, progress, sanitize, show};
use inventory::Inventory;
use nginx::{AmbiguousTarget, Nginx};
pub(crate) use placeholders::{PASSWORD_HASH, self_signed};
use plan::{Plan, RELEASE_NAMESPACE};
use report::{Compatibility, Remark, Report};

/// Runs the command and returns its exit code.
pub(crate) fn run(arguments: &MigrateArguments) -> u8 {
    examine(arguments).unwrap_or_else(|error| {
        print_error(&sanitize(&format!("{error:#}")));
        if error.is::<AmbiguousTarget>() { USAGE } else { UNKNOWN }
    })
}

fn examine(arguments: &MigrateArguments) -> Result<u8> {
    arguments.write.as_deref().map(write::check_empty).transpose()?;
    let (overrides, acme) = arguments.values.as_deref().map(read_values_file).transpose()?.unzip();
    let inventory =
        if arguments.cluster { fetch::inventory(arguments)? } else { Inventory::read(&arguments.manifests)? };
    let nginx = Nginx::find(&inventory, arguments)?;
    progress::show("converting settings and snippets");
    let mut plan = convert(&inventory, &nginx, arguments, overrides);
    if arguments.to == Some(TargetApi::Gateway) {
        gateway::convert(&inventory, &nginx, &mut plan, acme == Some(true))?;
    }
    let mut report = assess(&inventory, &nginx, &plan, acme == Some(true))?;
    if let Some(namespace) = &arguments.namespace {
        report.keep_namespace(namespace);
    }
    if let Some(directory) = &arguments.write {
        let files = write::files(&inventory, &plan, &report)?;
        write::store(directory, &files)?;
        report.written = files.into_keys().collect();
    }
    let values = render::values(&report)?;
    if arguments.print_values {
        print_out(&format!("{}{}", render::missing_from_values(&report), values.trim_end()));
        return Ok(report.settings_exit_code(arguments.strict));
    }
    show(arguments.output, &report, |wide, paint| render::text(&report, &values, wide, paint))?;
    Ok(report.exit_code(arguments.strict))
}

/// Converts the settings and, with `--write`, the objects. `overrides` replaces the converted values.
fn convert(inventory: &Inventory, nginx: &Nginx, arguments: &MigrateArguments, overrides: Option<Value>) -> Plan {
    let namespace = arguments.fleet_namespace.as_deref().unwrap_or(RELEASE_NAMESPACE);
    let (values, settings) = settings::convert(inventory, nginx, namespace);
    let mut plan = Plan { values, settings, accepted: arguments.accept.clone(), ..Plan::default() };
    for user in &inventory.metric_users {
        if user.namespace.is_empty() || arguments.namespace.as_ref().is_none_or(|only| *only == user.namespace) {
            plan.settings.push(user.remark.clone());
        }
    }
    service::convert(inventory, nginx, &mut plan);
    snippet::convert_config_map(inventory, nginx, &arguments.omit, &mut plan);
    snippet::convert_ingresses(inventory, nginx, &arguments.omit, &mut plan);
    for name in nginx.settings_with_variables(inventory) {
        plan.settings.retain(|remark| remark.about != name);
        plan.settings.push(Remark::new(Compatibility::NotChecked, &name, "its value has a variable"));
    }
    if arguments.write.is_none() {
        // The report is about the Ingresses as they are, so only the advice on their snippets remains.
        plan = Plan { ingresses: BTreeMap::new(), objects: Vec::new(), remarks: BTreeMap::new(), ..plan };
    }
    repairs::add(inventory, nginx, arguments.write.is_some(), &mut plan);
    decisions::allow_response_headers(&mut plan);
    decisions::allow_external_names(inventory, nginx, &mut plan);
    decisions::allow_login_services(inventory, nginx, &mut plan);
    decisions::allow_global_auth_opt_out(inventory, nginx, &mut plan);
    login_hosts::assign(inventory, nginx, &mut plan);
    // The manifests of an application have no installation. Values for one that is partly unknown may expose it.
    let has_installation = arguments.cluster || nginx.workload.is_some() || nginx.config_map.is_some();
    if has_installation && (arguments.write.is_some() || arguments.print_values || overrides.is_some()) {
        for remark in plan.settings.iter_mut().filter(|remark| remark.result == Compatibility::NotChecked) {
            remark.result = Compatibility::NeedsDecision;
        }
    }
    if let Some(overrides) = overrides {
        answers::apply_values(&mut plan, overrides);
    }
    gateway::streams(inventory, nginx, &mut plan);
    if arguments.write.is_none() {
        return plan;
    }
    grants::add(inventory, nginx, namespace, &mut plan);
    plan
}

fn assess(inventory: &Inventory, nginx: &Nginx, plan: &Plan, acme: bool) -> Result<Report> {
    let mut report = dry_run::run(inventory, nginx, plan, acme)?;
    answers::accept(&mut report, &plan.accepted);
    decisions::add_open(&mut report, plan, nginx.prefix());
    Ok(report)
}

/// Reads a Helm values file, and whether the file switches ACME on.
fn read_values_file(file: &Path) -> Result<(Value, bool)> {
    let read = || -> Result<(Value, bool)> {
        let values = manifests::values(&std::fs::read(file)?).into_iter().next().context("the file is empty")??;
        let has_settings = values["fleet"]["settings"].is_object();
        ensure!(has_settings, "fleet.settings is missing; see --print-values for the format");
        let acme = values["acme"]["directory"].as_str().is_some_and(|url| !url.is_empty());
        Ok((values, acme))
    };
    read().with_context(|| format!("failed to load --values {}", file.display()))
}
