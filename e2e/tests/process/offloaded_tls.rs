//! Behind a load balancer that terminates TLS, the proxies and `explain` take plain HTTP on one port for HTTPS.

use anyhow::{Result, ensure};
use e2e::http_client::get;
use e2e::operator::Operator;
use e2e::process::Options;
use e2e::shop::{Pair, Shop, ingress};
use serde_json::{Value, json};

const OBJECTS: &str = "
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec:
  workload: {kind: Deployment, name: proxies}
  settings:
    publicPorts: {http: 80, https: 443}
    tls: {offloadedPorts: [443]}
    ingress: {defaults: {forceSSLRedirect: true}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: offloaded, namespace: shop}
spec:
  gatewayClassName: scalws
  listeners:
  - {name: http, port: 80, protocol: HTTP, hostname: route.test}
  - {name: https, port: 443, protocol: HTTP, hostname: route.test}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: to-https, namespace: shop}
spec:
  parentRefs: [{name: offloaded, sectionName: http}]
  rules: [{filters: [{type: RequestRedirect, requestRedirect: {scheme: https, statusCode: 308}}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: offloaded, namespace: shop}
spec:
  parentRefs: [{name: offloaded, sectionName: https}]
  rules: [{backendRefs: [{name: web, port: 80}], sessionPersistence: {type: Cookie}}]
";

fn annotated(name: &str, annotations: &[&str]) -> String {
    let annotations: Vec<_> = annotations.iter().map(|one| format!("nginx.ingress.kubernetes.io/{one}")).collect();
    let metadata = format!("metadata: {{annotations: {{{}}}, ", annotations.join(", "));
    ingress("shop", name, &format!("{name}.test"), "web", 80).replacen("metadata: {", &metadata, 1)
}

#[tokio::test]
async fn port_80_redirects_and_port_443_counts_as_https_without_client_certificates() -> Result<()> {
    let shop = Shop::copy()?;
    let ca = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "clients", "namespace": "shop"},
        "stringData": {"ca.crt": Pair::new("clients.test")?.certificate},
    });
    let objects = [
        OBJECTS.to_owned(),
        ca.to_string(),
        annotated("ingress", &["affinity: cookie"]),
        annotated(
            "optional",
            &["affinity: cookie", "auth-tls-secret: shop/clients", "auth-tls-verify-client: optional"],
        ),
        annotated("required", &["auth-tls-secret: shop/clients"]),
    ];
    shop.write("shop/offloaded.yaml", &objects.join("\n---\n"))?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    let operator = Operator::new(None)?;
    let explain = |url: &str, code, wanted: &[&str]| {
        operator.run(&format!("explain {url} --state {} -o wide", shop.state().display()), code, wanted)
    };

    for host in ["ingress.test", "optional.test", "route.test"] {
        let location = format!("https://{host}/a");
        let plain = get(up.file().http, host, "/a").await?;
        ensure!(plain.status == 308 && plain.headers["location"] == location, "{plain:?}");
        explain(&format!("http://{host}/a"), 0, &[&format!("308 to {location}")])?;

        let secure = get(up.file().https, host, "/a").await?;
        ensure!(secure.status == 200 && secure.headers["set-cookie"].to_str()?.contains("; Secure"), "{secure:?}");
        // A Gateway listener adds no HSTS header.
        ensure!(secure.headers.contains_key("strict-transport-security") == (host != "route.test"), "{secure:?}");
        let received = &serde_json::from_slice::<Value>(&secure.body)?["headers"];
        ensure!(received["x-forwarded-proto"] == "https" && received["x-forwarded-port"] == "443", "{received}");
        explain(&location, 0, &["a load balancer terminates TLS", "shop/web"])?;
    }

    let closed = get(up.file().https, "required.test", "/a").await?;
    ensure!(closed.status == 403, "{closed:?}");
    explain("https://required.test/a", 1, &["gets 403"])?;
    up.stop()
}
