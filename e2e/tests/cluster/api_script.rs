//! A real API server must still return the recorded responses against which the fake one is tested.
//!
//! Set `UPDATE_ANSWERS=1` to record them again.

use std::path::Path;

use anyhow::{Result, anyhow, ensure};
use e2e::cluster::{Connector, ControlPlane, Settings};
use fake_apiserver::script::client::Client;
use fake_apiserver::script::{differences, responses, run, write};

#[test]
fn a_real_api_server_matches_the_recording() -> Result<()> {
    let what = "the script of requests, on a real API server";
    let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(()) };
    let runtime = plane.enter()?;
    let connector = Connector::admin(&plane.keys())?;
    let connect = || async { connector.open().await.map_err(|error| format!("{error:#}")) };
    let forget = || plane.forget().map_err(|error| format!("{error:#}"));
    let found = runtime.block_on(run(&mut Client::new(connect, forget))).map_err(|why| anyhow!(why))?;
    if std::env::var_os("UPDATE_ANSWERS").is_some() {
        let recording = Path::new(env!("CARGO_MANIFEST_DIR")).join("../e2e/fake-apiserver/src/script/responses.json");
        std::fs::write(recording, write(&found))?;
        return Ok(());
    }
    let recorded = responses().map_err(|why| anyhow!(why))?;
    let differences = differences(&recorded, &found);
    ensure!(differences.is_empty(), "the API server's responses differ from the recording:\n{differences}");
    eprintln!("{} steps match the recording", found.len());
    Ok(())
}
