//! A real Prometheus scrapes a tenant's pod with the relabelings of the chart's PodMonitor for Gateways.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use anyhow::{Context, Result, ensure};
use e2e::cluster::helm;
use e2e::cluster::release::charts;
use serde_json::{Value, json};

use crate::monitoring::has;
use crate::monitoring::prometheus::Prometheus;

const FORGED: &str = r#"scalws_controller_leader 1
node_load1 1
fleet:scalws_requests:rate2m{fleet="scalws-system/default"} 1
scalwsd_requests_total{fleet="scalws-system/default",code="5xx"} 1
scalwsd_route_requests_total{route_namespace="bank"} 1
scalwsd_route_requests_total{route_namespace="bank",namespace="bank",__tmp_owner="bank"} 1
scalwsd_route_requests_total{route_namespace="evil"} 1
"#;

/// Converts the operator's relabelings to those of Prometheus.
fn relabelings(list: &Value) -> Result<Value> {
    let text = list.to_string().replace("sourceLabels", "source_labels").replace("targetLabel", "target_label");
    Ok(serde_json::from_str(&text)?)
}

#[test]
fn a_pod_that_imitates_a_gateway_can_export_series_only_for_its_own_namespace() -> Result<()> {
    let values =
        "--set=serviceMonitor.enabled=true,gatewayFleets.enabled=true,serviceMonitor.trustedNamespaces={infra}";
    let arguments =
        ["template", &charts("scalws"), values, "--kube-version=1.37.2", "--show-only=templates/monitoring.yaml"];
    let Ok(rendered) = helm(&arguments).inspect_err(|why| testkit::not_run("forged series", &why.to_string())) else {
        return Ok(());
    };
    if !has("prometheus", "forged series") {
        return Ok(());
    }
    let monitors: Vec<Value> = serde_saphyr::from_multiple(&rendered.map_err(anyhow::Error::msg)?)?;
    let of_gateways = monitors.iter().find(|monitor| monitor["spec"]["namespaceSelector"]["any"] == true);
    let endpoint = &of_gateways.context("no monitor")?["spec"]["podMetricsEndpoints"][0];

    let pod = TcpListener::bind("127.0.0.1:0")?;
    let address = pod.local_addr()?.to_string();
    std::thread::spawn(move || {
        for mut stream in pod.incoming().flatten() {
            let _request = stream.read(&mut [0; 4096]);
            let _sent = write!(stream, "HTTP/1.0 200 OK\r\ncontent-type: text/plain\r\n\r\n{FORGED}");
        }
    });
    let target = |namespace: &str, fleet: &str| {
        let labels = json!({
            "namespace": namespace, "__meta_kubernetes_namespace": namespace,
            "__meta_kubernetes_pod_label_gateway_networking_k8s_io_gateway_name": "web",
            "__meta_kubernetes_pod_label_scalws_io_gateway_fleet": fleet,
        });
        json!({ "targets": [address], "labels": labels })
    };
    let jobs = json!([{
        "job_name": "gateways",
        "static_configs": [target("evil", "web-1"), target("evil", ""), target("infra", "web-2")],
        "relabel_configs": relabelings(&endpoint["relabelings"])?,
        "metric_relabel_configs": relabelings(&endpoint["metricRelabelings"])?,
    }]);
    let runtime = tokio::runtime::Runtime::new()?;
    let prometheus = Prometheus::scraping(runtime.handle(), "1s", &jobs, "groups: []", 2)?;
    let targets = prometheus.ask("targets")?;
    ensure!(targets["activeTargets"].as_array().map(Vec::len) == Some(2), "a pod without a fleet is scraped");
    let series = prometheus.query(r#"{namespace="evil",__name__!~"up|scrape_.*"}"#)?;
    let mut seen: Vec<_> =
        series.iter().map(|(it, _)| json!([it["__name__"], it["fleet"], it["route_namespace"]])).collect();
    seen.sort_by_key(Value::to_string);
    let fleet = "evil/gateway_web_1";
    ensure!(
        json!(seen)
            == json!([["scalwsd_requests_total", fleet, null], ["scalwsd_route_requests_total", fleet, "evil"]]),
        "{series:#?}"
    );
    ensure!(!prometheus.query(r#"{namespace="infra",route_namespace="bank"}"#)?.is_empty(), "trust has no effect");
    Ok(())
}
