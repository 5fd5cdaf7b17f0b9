//! An upgrade from the previous release and a rollback must fail no request, order no certificate and move no host.
//!
//! The installation has the examples of that release, `objects.yaml` and `values.yaml`. It gets the requests in
//! `requests.yaml` while the test runs the commands of the changelog and of the upgrade guide.

mod documents;
mod examples;
mod installation;
mod load;
mod previous;
mod requests;
mod workloads;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use e2e::cluster::Settings;
use e2e::process::program;
use serde_json::Value;

use self::examples::Examples;
use self::installation::Installation;
use self::load::Load;
use self::previous::Previous;
use self::requests::{Environment, RouteRequests};
use self::workloads::Programs;
use super::super::fixture::Fixture;

const WHAT: &str = "an upgrade from the previous release";
/// The variable that names the tree of the previous release, with its binaries in `target/debug`.
const PREVIOUS: &str = "SCALWS_UPGRADE_FROM";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the path of a file beside this one.
fn data_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file!()).with_file_name(name)
}

/// Follows the documents through an upgrade at once, a rollback, and an upgrade in two steps.
fn upgrade_and_roll_back(installation: &Installation, previous: &Previous, load: &mut Load) -> Result<()> {
    let [lint] = documents::guide("Before you upgrade")?;
    let preparation = lint + &documents::upgrade_steps()?.concat();
    let [at_once] = documents::guide("Upgrade")?;
    let [rollback] = documents::guide("Roll back")?;
    let [first_step, second_step] = documents::guide("Upgrade in two steps")?;

    let new_programs = program("scalwsctl")?.with_file_name("");
    let run = |programs: &Path, script: &str| documents::run(installation.fixture, programs, script);
    let owners = installation.owners()?;
    let check = |controllers: &str, proxies: &str, new_host: &str| {
        installation.runs(controllers, proxies, new_host)?;
        ensure_same_owners(&owners, &installation.owners()?)
    };
    let old_images = installation.image_digests()?;

    load.phase("the previous release", || Ok(()))?;
    load.phase("upgrade at once", || {
        run(&new_programs, &preparation)?;
        run(&new_programs, &at_once)?;
        check(VERSION, VERSION, "upgraded.test")
    })?;
    ensure!(installation.image_digests()?.is_disjoint(&old_images), "the tag {VERSION} names an old image");

    load.phase("rollback", || {
        run(&previous.programs, &rollback)?;
        check(&previous.tag, &previous.tag, "rolled-back.test")
    })?;

    load.phase("upgrade of the controllers", || {
        run(&new_programs, &preparation)?;
        run(&new_programs, &first_step)?;
        check(VERSION, &previous.tag, "mixed.test")
    })?;
    load.phase("upgrade of the proxies", || {
        run(&new_programs, &second_step)?;
        check(VERSION, VERSION, "upgraded-again.test")
    })
}

/// Each phase adds a host, so `now` has more rows.
fn ensure_same_owners(before: &[Value], now: &[Value]) -> Result<()> {
    let changed = Vec::from_iter(before.iter().filter(|row| !now.contains(row)));
    ensure!(changed.is_empty(), "these rows of the owner table have changed: {changed:#?}\nit now has: {now:#?}");
    Ok(())
}

#[test]
fn an_upgrade_and_a_rollback_fail_no_request_and_move_no_host() -> Result<()> {
    let Some(tree) = std::env::var_os(PREVIOUS) else {
        testkit::not_run(WHAT, "missing: the previous release; `cargo xtask nightly upgrade` builds it");
        return Ok(());
    };
    let Some(programs) = Programs::find(WHAT) else { return Ok(()) };
    let previous = Previous::read(Path::new(&tree))?;

    let examples = Examples::read(&previous.examples)?;
    let read = |name: &str| fs::read_to_string(data_file(name)).with_context(|| name.to_owned());
    let objects: Vec<Value> = serde_saphyr::from_multiple(&read("objects.yaml")?)?;
    let routes: Vec<RouteRequests> = serde_saphyr::from_str(&read("requests.yaml")?)?;
    requests::ensure_every_route_has_requests(&routes, &[&examples.objects[..], &objects].concat())?;

    let settings = Settings { slow_pod_sync: true, ..Settings::default() };
    let namespaces = ["shop", "blog", "platform"];
    let Some(mut fixture) = Fixture::start_empty(WHAT, settings, &namespaces)? else { return Ok(()) };
    // Both calls set the tag of this version, so this build comes last.
    fixture.release.plane.images_from(&previous.programs, &[&previous.tag])?;
    fixture.release.plane.images(&[])?;
    programs.load(&fixture, &previous.examples)?;
    fixture.charts = previous.charts();
    let Some(installation) = Installation::create(&fixture, &examples, &objects)? else { return Ok(()) };
    installation.runs(&previous.tag, &previous.tag, "installed.test")?;

    let environment = Environment {
        shared_fleet: installation.shared_fleet,
        own_proxies: installation.own_proxies,
        certificates: installation.certificates()?,
        examples: &previous.examples,
    };
    let targets = requests::targets(&routes, &environment)?;
    installation.wait_until_served(&targets.all)?;

    let mut load = Load::start(targets)?;
    let upgraded = upgrade_and_roll_back(&installation, &previous, &mut load);
    let failures = load.stop()?;
    upgraded.with_context(|| failures.join("\n"))?;
    ensure!(failures.is_empty(), "requests failed:\n{}\n{}", failures.join("\n"), fixture.release.logs());
    installation.acme.ensure_orders(2)
}
