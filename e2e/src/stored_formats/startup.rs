//! Records `startup.json` after a failed start and with a quarantined resource, and the file `terminating`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use rustix::fs::{CWD, Mode, mkfifoat};
use rustix::process::Signal;

use super::files::{copy_file, copy_new, list};
use super::json::{self, ensure_whole, items, text};
use super::sandbox::Sandbox;
use super::volume::{RUN, not_live, save_example, start_proxy};
use crate::process::send;

const DIRECTORY: &str = "startup";
const STARTUP: &str = "volume/startup.json";
const TERMINATING: &str = "volume/terminating";

fn sandbox_with_volume(fixture: &Path) -> Result<Sandbox> {
    let sandbox = Sandbox::new()?;
    copy_new(&fixture.join("volume"), &sandbox.path("volume"))?;
    Ok(sandbox)
}

pub(super) fn record(release: &Path) -> Result<()> {
    let fixture = release.join(DIRECTORY);
    save_example(&fixture.join("volume"), 28_081, 28_444)?;
    record_hang(&fixture)?;

    // The file came with the drain delay.
    let sandbox = sandbox_with_volume(&fixture)?;
    if !sandbox.run("scalwsd", "run --help")?.contains("--drain-delay") {
        return Ok(());
    }
    let proxy = start_proxy(&sandbox, "--drain-delay 60s")?;
    send(proxy.0.id().cast_signed(), Signal::TERM)?;
    sandbox.until("the proxy terminates", || Ok(sandbox.path(TERMINATING).exists()))?;
    copy_file(&sandbox.path(TERMINATING), &fixture.join("terminating"))
}

/// A release has no test hooks, but it hangs on a certificate whose key is a FIFO.
fn record_hang(fixture: &Path) -> Result<()> {
    let sandbox = sandbox_with_volume(fixture)?;
    let keys = sandbox.path("volume/keys");
    let key = keys.join(list(&keys)?.pop().context("the volume has no key")?);
    fs::remove_file(&key)?;
    mkfifoat(CWD, &key, Mode::RUSR)?;
    let _proxy = sandbox.spawn("scalwsd", RUN)?;

    let startup = || json::read(&sandbox.path(STARTUP)).unwrap_or_default();
    sandbox.until("the start is counted", || Ok(startup()["failed_starts"] == 1))?;
    copy_file(&sandbox.path(STARTUP), &fixture.join("failed.json"))?;
    sandbox.until("a start succeeds", || Ok(startup()["failed_starts"] == 0))?;
    copy_file(&sandbox.path(STARTUP), &fixture.join("quarantined.json"))
}

pub(super) fn open(release: &Path) -> Result<()> {
    let fixture = release.join(DIRECTORY);
    open_failed_start(&fixture)?;

    let sandbox = sandbox_with_volume(&fixture)?;
    copy_file(&fixture.join("quarantined.json"), &sandbox.path(STARTUP))?;
    if fixture.join("terminating").exists() {
        copy_file(&fixture.join("terminating"), &sandbox.path(TERMINATING))?;
    }
    let _proxy = start_proxy(&sandbox, "")?;
    ensure!(!sandbox.path(TERMINATING).exists(), "a new proxy is still marked as terminating");

    let stored = json::read(&fixture.join("quarantined.json"))?;
    let resource = items(&stored["quarantined"]).first().context("nothing is quarantined")?;
    let expected = format!("{}/{}: {}", text(&resource[0]), text(&resource[1]), proxy_api::admin::codes::CRASHED);
    let not_live = not_live(&sandbox)?;
    ensure!(not_live.contains(&expected), "{expected} is not among {not_live:?}");
    ensure_whole(STARTUP, &stored, &json::read(&sandbox.path(STARTUP))?)
}

fn open_failed_start(fixture: &Path) -> Result<()> {
    let sandbox = sandbox_with_volume(fixture)?;
    copy_file(&fixture.join("failed.json"), &sandbox.path(STARTUP))?;
    let _proxy = start_proxy(&sandbox, "")?;
    ensure!(sandbox.log().contains("the previous start failed"), "the failed start is ignored:\n{}", sandbox.log());
    Ok(())
}
