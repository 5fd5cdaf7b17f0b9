//! `scalwsctl migrate` reports how a fleet would serve the Ingresses and ConfigMap of ingress-nginx.
//!
//! `inventory` and `fetch` collect the objects, `nginx` finds the installation, `settings` converts its ConfigMap, and
//! `dry_run` runs the controller's translation. `differences` adds known behavior differences.

mod backend_tls;
mod differences;
mod dry_run;
mod fetch;
mod ingress;
mod inventory;
mod keys;
mod nginx;
mod placeholders;
mod render;
mod report;
mod settings;
#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::cli::MigrateArguments;
use crate::exit_code::{UNKNOWN, USAGE};
use crate::output::{print_error, print_out, sanitize, show};
use inventory::Inventory;
use nginx::{AmbiguousTarget, Nginx};

/// Runs the command and returns its exit code.
pub(crate) fn run(arguments: &MigrateArguments) -> u8 {
    examine(arguments).unwrap_or_else(|error| {
        print_error(&sanitize(&format!("{error:#}")));
        if error.is::<AmbiguousTarget>() { USAGE } else { UNKNOWN }
    })
}

fn examine(arguments: &MigrateArguments) -> Result<u8> {
    let (overrides, acme) = arguments.values.as_deref().map(read_values_file).transpose()?.unzip();
    let inventory = match &arguments.manifests {
        Some(directory) => Inventory::from_directory(directory)?,
        None => fetch::inventory(arguments)?,
    };
    let mut report = dry_run::run(&inventory, &Nginx::find(&inventory, arguments)?, overrides, acme == Some(true))?;
    if let Some(namespace) = &arguments.namespace {
        report.keep_namespace(namespace);
    }
    let values = render::values(&report)?;
    if arguments.print_values {
        print_out(&format!("{}{}", render::missing_from_values(&report), values.trim_end()));
        return Ok(report.settings_exit_code(arguments.strict));
    }
    show(arguments.output, &report, |wide, paint| render::text(&report, &values, wide, paint))?;
    Ok(report.exit_code(arguments.strict))
}

/// Reads `fleet.ingress` from a Helm values file, and whether the file switches ACME on.
fn read_values_file(file: &Path) -> Result<(Value, bool)> {
    let read = || -> Result<(Value, bool)> {
        let values = manifests::values(&std::fs::read(file)?).into_iter().next().context("the file is empty")??;
        let ingress =
            values.pointer("/fleet/ingress").context("fleet.ingress is missing; see --print-values for the format")?;
        Ok((ingress.clone(), values["acme"]["directory"].as_str().is_some_and(|url| !url.is_empty())))
    };
    read().with_context(|| format!("failed to load --values {}", file.display()))
}
