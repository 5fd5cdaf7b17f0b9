//! Records a CA directory and a join token. An agent must enroll with them under the identity in the token.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::files::{copy_new, write_new};
use super::json::{items, text};
use super::sandbox::{FREE_PORTS, SOCKET, Sandbox, save_time};

const DIRECTORY: &str = "join-token";

pub(super) fn record(release: &Path) -> Result<()> {
    let sandbox = Sandbox::new()?;
    sandbox.run("scalwsctl", "ca init ca")?;
    let token = sandbox.run("scalwsctl", "join-token --ca-dir ca --fleet edge/public --pod proxy-7 --uid uid-7")?;

    let fixture = release.join(DIRECTORY);
    copy_new(&sandbox.path("ca"), &fixture.join("ca"))?;
    write_new(&fixture.join("token"), token.as_bytes())?;
    save_time(&fixture)
}

pub(super) fn open(release: &Path) -> Result<()> {
    let fixture = release.join(DIRECTORY);
    let sandbox = Sandbox::after_recording(&fixture)?;
    copy_new(&fixture, &sandbox.path(""))?;
    let flags = format!("--manifests manifests --leader-elect=false --ca-dir ca --fleet edge/public {FREE_PORTS}");
    let _controller = sandbox.start_controller(&flags)?;

    let log = sandbox.log();
    let started = log.lines().find(|line| line.contains("controller started")).context("the ports are not logged")?;
    let started: Value = serde_json::from_str(started)?;
    let port = |name: &str| text(&started["fields"][name]).replace("127.0.0.1:", "");
    fs::create_dir(sandbox.path("volume"))?;
    let flags = format!(
        "--volume volume --admin volume/admin.sock --name proxy-7 --ca-file ca/ca.crt --token token \
         --controller 127.0.0.1 --enroll-port {} --push-port {}",
        port("enroll"),
        port("push")
    );
    let _agent = sandbox.spawn("scalws-agent", &flags)?;

    sandbox.until_ok("the agent connects", || {
        let fleets = sandbox.get(SOCKET, "/debug/agents")?;
        let fleet = items(&fleets["fleets"]).iter().find(|fleet| fleet["fleet"] == "edge/public");
        let agent = &fleet.context("the fleet is missing")?["agents"][0];
        ensure!(agent["connected"] == true && agent["name"] == "proxy-7" && agent["uid"] == "uid-7", "{agent}");
        Ok(())
    })
}
