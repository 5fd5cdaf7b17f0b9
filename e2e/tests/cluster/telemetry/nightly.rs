//! The real OpenTelemetry Collector must accept the spans of the controller and the proxy over mutual TLS.

use std::fs::{self, File};
use std::net::TcpListener;
use std::process::Command;

use anyhow::{Context, Result};
use e2e::cluster::built;
use e2e::process::{ChildGuard, TIMEOUT, tail};
use serde_json::json;
use testkit::until;
use tokio::runtime::Runtime;

use crate::telemetry::export::{Certificates, PROTOCOLS, TracedShop};

/// Lines of the collector's debug exporter.
const EXPECTED: [&str; 8] = [
    "service.name: Str(scalws-controller)",
    "service.name: Str(scalws-agent)",
    "service.name: Str(scalws-proxy)",
    "deployment.environment.name: Str(night shift)",
    "Ingress/shop/traced",
    "server.address: Str(traced.test)",
    "http.response.status_code: Int(200)",
    "Kind           : Server",
];

#[test]
fn otelcol_receives_the_spans_of_controller_and_proxy_over_mutual_tls() -> Result<()> {
    let Some(otelcol) = built("otelcol") else {
        testkit::not_run("a real collector", "missing: otelcol; `cargo xtask nightly cluster otelcol` builds it");
        return Ok(());
    };
    let (runtime, files) = (Runtime::new()?, Certificates::new()?);
    let [config, log, ca, certificate, key] =
        ["config.yaml", "otelcol.log", "ca.crt", "server.crt", "server.key"].map(|name| files.path(name));
    for protocol in PROTOCOLS {
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let tls = json!({ "cert_file": certificate, "key_file": key, "client_ca_file": ca });
        let receiver = protocol.trim_end_matches("/protobuf");
        let settings = json!({
            "receivers": { "otlp": { "protocols": { receiver: { "endpoint": address, "tls": tls } } } },
            "exporters": { "debug": { "verbosity": "detailed" } },
            "service": {
                "pipelines": { "traces": { "receivers": ["otlp"], "exporters": ["debug"] } },
                "telemetry": { "metrics": { "level": "none" } },
            },
        });
        fs::write(&config, settings.to_string())?;
        let mut command = Command::new(&otelcol);
        let _collector =
            ChildGuard::spawn(command.env_clear().arg("--config").arg(&config).stderr(File::create(&log)?))?;
        let logged = |text: &str| {
            until(TIMEOUT, &format!("{protocol}: {text}"), || Ok(fs::read_to_string(&log)?.contains(text)))
                .with_context(|| tail(&log, 60))
        };
        logged("Everything is ready")?;

        let mut variables = files.variables(&format!("https://{address}"), protocol);
        variables.push(("OTEL_RESOURCE_ATTRIBUTES".into(), "deployment.environment.name=night%20shift".into()));
        let traced = TracedShop::start(variables)?;
        traced.change_and_request(&runtime, "traced")?;
        EXPECTED.into_iter().try_for_each(logged).with_context(|| traced.up.logs())?;
        traced.up.stop()?;
    }
    Ok(())
}
