//! `scalwsctl migrate` reports how a fleet would serve the Ingresses and ConfigMap of ingress-nginx.
//!
//! `inventory` and `fetch` collect the objects, `nginx` finds the installation, `settings` converts its ConfigMap, and
//! `dry_run` runs the controller's translation. `differences` adds known behavior differences.
//! With `--write`, `snippet` converts snippets, `decisions` lists what the owner must decide, and `write` stores the
//! `plan`.

mod backend_tls;
mod decisions;
mod differences;
mod dry_run;
mod fetch;
mod gateway;
mod grants;
mod helm;
mod ingress;
#[cfg(test)]
mod input_tests;
mod inventory;
mod keys;
mod nginx;
mod placeholders;
mod plan;
mod render;
mod report;
mod settings;
mod snippet;
#[cfg(test)]
mod tests;
mod user_agents;
mod write;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::cli::{MigrateArguments, TargetApi};
use crate::exit_code::{UNKNOWN, USAGE};
use crate::output::{print_error, print_out, sanitize, show};
use inventory::Inventory;
use nginx::{AmbiguousTarget, Nginx};
use plan::Plan;
use report::Report;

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
    let inventory = match &arguments.manifests {
        Some(path) => Inventory::read(path)?,
        None => fetch::inventory(arguments)?,
    };
    let nginx = Nginx::find(&inventory, arguments)?;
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

/// Converts the settings and, with `--write`, the objects. `overrides` replaces the converted `fleet.settings`.
fn convert(inventory: &Inventory, nginx: &Nginx, arguments: &MigrateArguments, overrides: Option<Value>) -> Plan {
    let (values, settings) = settings::convert(inventory, nginx);
    let mut plan = Plan { values, settings, ..Plan::default() };
    snippet::convert_config_map(inventory, nginx, &arguments.omit, &mut plan);
    snippet::convert_ingresses(inventory, nginx, &arguments.omit, &mut plan);
    if arguments.write.is_none() {
        // The report is about the Ingresses as they are, so only the advice on their snippets remains.
        plan = Plan { ingresses: BTreeMap::new(), objects: Vec::new(), remarks: BTreeMap::new(), ..plan };
    }
    decisions::allow_response_headers(&mut plan);
    decisions::allow_external_names(inventory, nginx, &mut plan);
    decisions::allow_login_services(inventory, nginx, &mut plan);
    if let Some(overrides) = overrides {
        plan.decisions.clear();
        dry_run::override_settings(&mut plan, overrides);
    }
    gateway::streams(inventory, nginx, &mut plan);
    if arguments.write.is_none() {
        return plan;
    }
    grants::add(inventory, nginx, &mut plan);
    plan
}

fn assess(inventory: &Inventory, nginx: &Nginx, plan: &Plan, acme: bool) -> Result<Report> {
    let mut report = dry_run::run(inventory, nginx, plan, acme)?;
    decisions::add_open(&mut report, plan, nginx.prefix());
    Ok(report)
}

/// Reads `fleet.settings` from a Helm values file, and whether the file switches ACME on.
fn read_values_file(file: &Path) -> Result<(Value, bool)> {
    let read = || -> Result<(Value, bool)> {
        let values = manifests::values(&std::fs::read(file)?).into_iter().next().context("the file is empty")??;
        let ingress = values
            .pointer("/fleet/settings")
            .context("fleet.settings is missing; see --print-values for the format")?;
        Ok((ingress.clone(), values["acme"]["directory"].as_str().is_some_and(|url| !url.is_empty())))
    };
    read().with_context(|| format!("failed to load --values {}", file.display()))
}
