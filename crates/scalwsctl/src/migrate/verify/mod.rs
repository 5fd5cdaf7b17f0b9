//! `scalwsctl migrate verify` sends the same requests to two installations and lists how their responses differ.
//!
//! `derive` or `access_log` produces each `request`, `client` sends it, `compare` finds the differences between the two
//! responses, and `report` groups them and chooses the exit code.

mod access_log;
mod client;
mod compare;
mod derive;
mod report;
mod request;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, stream};
use tokio::time::MissedTickBehavior;

use super::fetch;
use super::inventory::Inventory;
use super::nginx::{AmbiguousTarget, Nginx};
use crate::cli::VerifyArguments;
use crate::exit_code::{UNKNOWN, USAGE};
use crate::output::{count, format_duration, print_error, print_note, sanitize, show};
use client::Client;
use report::Report;
use request::Request;

/// The maximum number of requests in flight to each installation.
const CONCURRENCY: usize = 8;
/// The time between two progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the command and returns its exit code.
pub(crate) fn run(arguments: &VerifyArguments) -> u8 {
    let shown = verify(arguments).and_then(|report| {
        show(arguments.output, &report, |wide, paint| report.text(wide, paint))?;
        Ok(report.exit_code())
    });
    shown.unwrap_or_else(|error| {
        print_error(&sanitize(&format!("{error:#}")));
        if error.is::<AmbiguousTarget>() { USAGE } else { UNKNOWN }
    })
}

fn verify(arguments: &VerifyArguments) -> Result<Report> {
    let mut report = Report::default();
    let requests = requests(arguments, &mut report)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let sent = runtime.block_on(send(&requests, arguments, &mut report));
    // Do not wait for a hung DNS lookup.
    runtime.shutdown_background();
    sent?;
    report.finish();
    Ok(report)
}

/// Returns the requests to send, and adds problems with the input to `report`.
fn requests(arguments: &VerifyArguments, report: &mut Report) -> Result<Vec<Request>> {
    let source = arguments.source();
    let inventory = if source.cluster { fetch::inventory(&source)? } else { Inventory::read(&source.manifests)? };
    let nginx = Nginx::find(&inventory, &source)?;
    let ingresses = nginx.ingresses(&inventory);
    report.problems.extend(inventory.unread.iter().cloned());
    report.problems.extend(ingresses.invalid.iter().map(|(name, why)| format!("Ingress/{name}: {why}")));
    let unchecked = nginx.unchecked(&inventory).into_iter();
    report.problems.extend(unchecked.map(|it| format!("{} is not rendered; run: {}", it.file, it.command)));
    let unrendered = nginx.unrendered(&inventory, &mut Default::default());
    report.problems.extend(unrendered.iter().map(|it| format!("a Helm release is not rendered; run: {}", it.command)));

    let ingresses = ingresses.selected;
    let mut requests = match &arguments.access_log {
        Some(path) if path == Path::new("-") => access_log::read(std::io::stdin().lock(), &ingresses, report)?,
        Some(path) => File::open(path)
            .and_then(|file| access_log::read(file, &ingresses, report))
            .with_context(|| format!("failed to read --access-log {}", path.display()))?,
        None => derive::requests(&ingresses, &derive::protected_headers(&inventory, &nginx)),
    };
    if let Some(namespace) = &arguments.namespace {
        let own = ingresses.iter().filter(|ingress| *ingress.key().namespace == **namespace);
        let hosts: BTreeSet<_> = own.flat_map(derive::hosts).collect();
        requests.retain(|request| hosts.iter().any(|pattern| request.is_for(pattern)));
    }
    requests.retain(|request| arguments.scheme.is_none_or(|scheme| scheme == request.scheme));
    Ok(Vec::from_iter(requests))
}

async fn send(requests: &[Request], arguments: &VerifyArguments, report: &mut Report) -> Result<()> {
    let (old, new) = tokio::try_join!(
        Client::new(&arguments.old, arguments.timeout),
        Client::new(&arguments.new, arguments.timeout)
    )?;
    if requests.iter().any(|request| old.shares_port(&new, request.scheme)) {
        return Err(AmbiguousTarget("--old and --new are the same address".to_owned()).into());
    }
    let period = Duration::from_secs(1) / arguments.rate;
    let expected = format_duration(period.mul_f64(requests.len() as f64));
    print_note(&format!("Sending {} to each installation, in {expected} or more", count(requests.len(), "request")));

    let mut interval = tokio::time::interval(period);
    // Do not catch up with a burst after slow responses.
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let ticks = stream::poll_fn(|context| interval.poll_tick(context).map(Some));
    let exchanges = stream::iter(requests)
        .zip(ticks)
        .map(async |(request, _)| (request, tokio::join!(old.send(request), new.send(request))));
    let mut exchanges = pin!(exchanges.buffer_unordered(CONCURRENCY));
    let mut last_progress = Instant::now();
    while let Some((request, (old, new))) = exchanges.next().await {
        report.add(request, &old, &new);
        if last_progress.elapsed() >= PROGRESS_INTERVAL {
            last_progress = Instant::now();
            print_note(&format!("{} of {} sent, {} differ", report.sent, requests.len(), report.differing));
        }
    }
    Ok(())
}
