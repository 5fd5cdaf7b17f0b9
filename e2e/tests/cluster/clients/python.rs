//! These tests run the scripts in `e2e/clients`. Each scenario starts its own server on port 9000 and reaches it as
//! `localhost`.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::json;

use super::program;
use crate::ingress::fixture::IngressFixture;
use crate::ingress::fixture::objects::{ingress, rule, service};

fn run(script: &str, scenario: &str, annotations: &[(&str, &str)]) -> Result<()> {
    let what = format!("{script} {scenario}");
    let Some(python) = program::find(&what, "python/clients/bin/python") else { return Ok(()) };
    let Some(fixture) = IngressFixture::start(&what)? else { return Ok(()) };
    let mut objects = Vec::new();
    for (name, host) in [("shop/app", "localhost"), ("other/app", "other.test")] {
        let [service, mut slice] = service(&fixture.pods, name, &["app"]);
        slice["ports"][0]["port"] = json!(9000);
        let annotations = annotations.iter().copied().chain([("proxy-body-size", "0")]);
        objects.extend([service, slice, ingress(name, 0, annotations, &[rule(host, "/", "Prefix", "app")])]);
    }
    fixture.serve(&objects)?;
    let (home, script) = (tempfile::tempdir()?, Path::new(env!("CARGO_MANIFEST_DIR")).join("clients").join(script));
    let mut command = program::isolated(&python, home.path());
    program::run(command.env("PYTHONDONTWRITEBYTECODE", "1").arg(script).arg(scenario))
        .with_context(|| fixture.up.logs())?;
    Ok(())
}

fn grpc(scenario: &str, timeout: &str) -> Result<()> {
    let annotations = [("backend-protocol", "GRPC"), ("proxy-read-timeout", timeout), ("proxy-send-timeout", timeout)];
    run("grpc_scenarios.py", scenario, &annotations)
}

fn http(scenario: &str) -> Result<()> {
    run("http_scenarios.py", scenario, &[])
}

#[test]
fn grpc_clients_that_stop_reading_do_not_block_others() -> Result<()> {
    grpc("stall", "3600")
}

#[test]
fn unread_small_grpc_messages_do_not_reset_other_calls() -> Result<()> {
    grpc("tiny", "3600")
}

#[test]
fn more_grpc_clients_are_served_than_the_backend_allows_streams() -> Result<()> {
    grpc("capped", "3600")
}

#[test]
fn a_grpc_call_in_which_only_the_client_sends_outlasts_the_read_timeout() -> Result<()> {
    grpc("upload", "4")
}

#[test]
fn django_stores_chunked_uploads_of_any_size() -> Result<()> {
    http("chunked")
}

#[test]
fn django_stores_chunked_uploads_with_a_trailer() -> Result<()> {
    http("trailer")
}

#[test]
fn django_stores_chunked_uploads_beside_40_unfinished_ones() -> Result<()> {
    http("crowd")
}

#[test]
fn boto3_uploads_an_empty_object_and_then_others() -> Result<()> {
    http("s3")
}

#[test]
fn git_pushes_a_chunked_pack() -> Result<()> {
    http("push")
}

#[test]
fn the_dashboards_match_the_types_of_the_grafana_sdk() -> Result<()> {
    let Some(python) = program::find("the Grafana Foundation SDK", "python/clients/bin/python") else { return Ok(()) };
    let (home, e2e) = (tempfile::tempdir()?, Path::new(env!("CARGO_MANIFEST_DIR")));
    for name in ["dashboard.json", "traffic-dashboard.json"] {
        let (script, file) =
            (e2e.join("clients/check_dashboard.py"), e2e.join("../charts/scalws/monitoring").join(name));
        program::run(program::isolated(&python, home.path()).arg(script).arg(file)).context(name)?;
    }
    Ok(())
}

mod nightly {
    #[test]
    fn quiet_grpc_calls_are_not_ended_for_too_many_pings() -> anyhow::Result<()> {
        super::grpc("quiet", "3600")
    }
}
