//! `scalwsctl migrate` reports how a fleet would serve the Ingresses and ConfigMap of ingress-nginx.
//!
//! `inventory` and `fetch` collect the objects, `nginx` finds the installation, `settings` converts its ConfigMap, and
//! `dry_run` runs the controller's translation. `differences` adds known behavior differences.

mod backend_tls;
mod differences;
mod fetch;
mod ingress;
mod inventory;
mod keys;
mod nginx;
mod render;
mod report;
mod settings;
mod stand_ins;
#[cfg(test)]
mod tests;
mod trial;

use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::{UNKNOWN, USAGE};
use crate::cli::MigrateArguments;
use crate::output::{answer, clean, say, show};
use inventory::Inventory;
use nginx::{Nginx, Unclear};

/// Runs the command and returns its exit code.
pub(super) fn run(arguments: &MigrateArguments) -> u8 {
    examine(arguments).unwrap_or_else(|error| {
        say(&clean(&format!("{error:#}")));
        if error.is::<Unclear>() { USAGE } else { UNKNOWN }
    })
}

fn examine(arguments: &MigrateArguments) -> Result<u8> {
    let chosen = arguments.values.as_deref().map(chosen_settings).transpose()?;
    let inventory = match &arguments.manifests {
        Some(folder) => Inventory::of_folder(folder)?,
        None => fetch::inventory(arguments)?,
    };
    let mut report = trial::run(&inventory, &Nginx::find(&inventory, arguments)?, chosen)?;
    if let Some(namespace) = &arguments.namespace {
        report.keep_namespace(namespace);
    }
    let values = render::values(&report)?;
    if arguments.print_values {
        answer(&format!("{}{}", render::missing_from_values(&report), values.trim_end()));
        return Ok(report.exit_code_of_settings(arguments.strict));
    }
    show(arguments.output, &report, |wide, paint| render::text(&report, &values, wide, paint))?;
    Ok(report.exit_code(arguments.strict))
}

/// Reads `fleet.ingress` from a Helm values file.
fn chosen_settings(file: &Path) -> Result<Value> {
    let read = || -> Result<Value> {
        let values = manifests::values(&std::fs::read(file)?).into_iter().next().context("the file is empty")??;
        values.pointer("/fleet/ingress").cloned().context("fleet.ingress is missing; see --print-values for the format")
    };
    read().with_context(|| format!("failed to load --values {}", file.display()))
}
