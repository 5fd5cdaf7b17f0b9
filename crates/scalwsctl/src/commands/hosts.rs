//! `scalwsctl hosts` lists each host with its owner and the claims that wait for it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use status::OwnerStatus;

use crate::cli::HostsArguments;
use crate::client::{Controller, Target};
use crate::exit_code::SUCCESS;
use crate::output::columns::{self, cell, styled};
use crate::output::{Paint, print_out, sanitize, show};

/// The number of waiting claims that a row names, unless the output is wide.
const WAITING_MAX: usize = 3;

pub(super) async fn run(target: &Target, arguments: &HostsArguments) -> Result<u8> {
    let namespace = arguments.namespace.as_deref();
    let mut controller = Controller::announced(target.clone());
    let mut hosts = controller.with_retries(async |at| at.owners(namespace).await).await?;
    if let Some(fleet) = &arguments.fleet {
        // Only the whole list tells a misspelled fleet from one that the namespace does not use.
        if namespace.is_some() && !hosts.iter().any(|host| host.fleet == *fleet) {
            hosts = controller.with_retries(async |at| at.owners(None).await).await?;
        }
        hosts.retain(|host| host.fleet == *fleet);
        ensure!(!hosts.is_empty(), "fleet {fleet} does not exist, or no object claims a host of it");
    }
    if let Some(namespace) = namespace {
        hosts.retain(|host| involves(host, namespace));
    }
    if arguments.pin {
        let fleets: BTreeSet<_> = hosts.iter().map(|host| &*host.fleet).collect();
        ensure!(fleets.len() <= 1, "select one fleet with --fleet: {}", Vec::from_iter(fleets).join(", "));
        print_out(&pinned(&hosts));
    } else {
        show(arguments.output, &hosts, |wide, paint| render(&hosts, wide, paint))?;
    }
    Ok(SUCCESS)
}

fn involves(host: &OwnerStatus, namespace: &str) -> bool {
    host.owner.iter().chain(&host.shared_with).any(|own| own == namespace)
        || host.waiting.iter().any(|object| status::namespace_of(object) == namespace)
}

fn render(hosts: &[OwnerStatus], wide: bool, paint: Paint) -> String {
    if hosts.is_empty() {
        return "No hosts found.\n".to_owned();
    }
    let row = |host: &OwnerStatus| {
        let port = host.port.as_ref().map(|port| format!("port {port}"));
        let what = [host.routes.then_some("routes of"), Some(&*host.host), port.as_deref()];
        let what: Vec<_> = what.into_iter().flatten().filter(|part| !part.is_empty()).collect();
        let reason = match (&host.refusal, &host.since) {
            (Some(refusal), _) => refusal.clone(),
            _ if host.assigned => "assigned".to_owned(),
            (_, since) => format!("held since {}", since.as_deref().unwrap_or_default()),
        };
        let named = if wide { host.waiting.len() } else { host.waiting.len().min(WAITING_MAX) };
        let mut waiting = host.waiting[..named].join(", ");
        if named < host.waiting.len() {
            waiting += &format!(" and {} more", host.waiting.len() - named);
        }
        let owner = host.owner.as_deref().map_or_else(|| styled("none", Paint::bad), cell);
        [cell(&what.join(" ")), owner, cell(&reason), cell(&host.shared_with.join(", ")), styled(&waiting, Paint::warn)]
    };
    let fleets = hosts.chunk_by(|one, other| one.fleet == other.fleet).map(|hosts| {
        let rows: Vec<_> = hosts.iter().map(row).collect();
        let table = columns::render(["HOST", "OWNER", "REASON", "SHARED WITH", "WAITING"], &rows, paint);
        format!("{} {}\n{table}\n", paint.strong("FLEET"), sanitize(&hosts[0].fleet))
    });
    fleets.collect()
}

/// Returns a `tenancy` block that lets only the namespaces that use each host now own it.
fn pinned(hosts: &[OwnerStatus]) -> String {
    let mut entries: BTreeMap<&str, BTreeSet<&String>> = BTreeMap::new();
    for host in hosts.iter().filter(|host| !host.host.is_empty()) {
        for namespace in host.owner.iter().chain(&host.shared_with) {
            entries.entry(&host.host).or_default().insert(namespace);
        }
    }
    let mut out = format!("tenancy:\n  domains:{}", if entries.is_empty() { " []" } else { "" });
    for (host, namespaces) in entries {
        // JSON strings are valid YAML, and keep a name such as `no` a string.
        let line = format!("  - {{host: {}, namespaces: {}}}", serde_json::json!(host), serde_json::json!(namespaces));
        out += &format!("\n{}", sanitize(&line));
    }
    out
}
