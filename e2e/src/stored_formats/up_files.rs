//! Records `up.json` and `status/objects.json` of `scalwsctl up`.

use std::path::Path;

use anyhow::{Result, ensure};
use scalwsctl::state::UpFile;
use serde_json::json;
use status::Document;
use testkit::until;

use super::files::copy_file;
use super::json::{self, ensure_whole};
use super::sandbox::{FREE_PORTS, SOCKET, Sandbox};
use crate::process::{Options, TIMEOUT};
use crate::shop::Shop;

const UP: &str = "up.json";
const OBJECTS: &str = "status/objects.json";

pub(super) fn record(release: &Path) -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    until(2 * TIMEOUT, "the file has the current status", || {
        let written = json::read(&shop.state().join(OBJECTS)).unwrap_or_default();
        Ok(written["objects"] == up.status()?["objects"])
    })?;

    for file in [UP, OBJECTS] {
        copy_file(&shop.state().join(file), &release.join("up").join(file))?;
    }
    up.stop()
}

pub(super) fn open(release: &Path) -> Result<()> {
    // Only the scripts of users read this file, and they expect the types of the status API.
    let objects = json::read(&release.join("up").join(OBJECTS))?;
    ensure_whole(OBJECTS, &objects, &json!(serde_json::from_value::<Document>(objects.clone())?))?;

    let mut up = json::read(&release.join("up").join(UP))?;
    ensure_whole(UP, &up, &json!(serde_json::from_value::<UpFile>(up.clone())?))?;

    // The recorded socket is gone, so the file gets that of a running controller.
    let sandbox = Sandbox::new()?;
    sandbox.run("scalwsctl", "ca init ca")?;
    let flags = format!("--manifests manifests --leader-elect=false --ca-dir ca --fleet edge/public {FREE_PORTS}");
    let _controller = sandbox.start_controller(&flags)?;
    up["controller_socket"] = SOCKET.into();
    json::write(&sandbox.path("state").join(UP), &up)?;
    sandbox.until_ok("scalwsctl finds the controller", || {
        let status = sandbox.run("scalwsctl", "status --state state -o json")?;
        ensure!(status.contains("edge/public"), "{status}");
        Ok(())
    })
}
