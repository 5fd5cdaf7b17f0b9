//! The output of `scalwsctl migrate --to gateway` must pass the schemas and validation rules of the real CRDs.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use e2e::cluster::ControlPlane;
use e2e::process::scalwsctl;
use serde_json::{Value, json};

/// The host, path and annotations of each Ingress. Together they use every field that the conversion writes.
const INGRESSES: [(&str, &str, &str); 14] = [
    ("web", "/", "auth-type=basic auth-secret=users auth-realm=Staff allowlist-source-range=10.0.0.0/8 satisfy=any"),
    ("web", "/", "canary=true canary-weight=10 canary-by-header=x-beta canary-by-cookie=beta"),
    (
        "web",
        "/api/(.*)",
        "rewrite-target=/v1/$1 x-forwarded-prefix=/api upstream-vhost=api.internal proxy-read-timeout=600",
    ),
    ("web", "/.*\\.png$", "use-regex=true rewrite-target=/image denylist-source-range=10.6.6.6 custom-headers=headers"),
    ("sso", "/", "auth-url=https://auth.test/check auth-signin=https://auth.test/start auth-request-redirect=/back"),
    ("sso", "/open", "enable-cors=true limit-rps=5 limit-connections=9 app-root=/open server-alias=alias.test"),
    ("old", "/", "permanent-redirect=https://web.test$request_uri from-to-www-redirect=true"),
    ("grpc", "/", "backend-protocol=GRPC"),
    ("grpc", "/shop.Cart", "backend-protocol=GRPC proxy-body-size=2m"),
    ("grpc", "/shop.Cart/Add", "backend-protocol=GRPC"),
    ("secure", "/", "backend-protocol=HTTPS proxy-ssl-name=secure.internal proxy-ssl-secret=team/ca"),
    ("public", "/", "backend-protocol=HTTPS proxy-ssl-name=public.example.com"),
    ("through", "/", "ssl-passthrough=true"),
    ("*.any", "/", ""),
];

const INSTALLATION: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: nginx, namespace: team}
spec:
  template:
    spec:
      containers:
      - args: [/nginx-ingress-controller, --configmap=team/nginx, --default-ssl-certificate=default/wildcard,
               --tcp-services-configmap=team/ports, --udp-services-configmap=team/ports, --enable-ssl-passthrough]
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: nginx, namespace: team}, data: {global-allowed-response-headers: X-Team}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: ports, namespace: team}, data: {'53': 'team/dns:53'}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: headers, namespace: team}, data: {X-Team: shop}}
";

const KINDS: &str =
    "BackendTLSPolicy GRPCRoute Gateway HTTPRoute ReferenceGrant RoutePolicy TCPRoute TLSRoute UDPRoute";

fn ingress((index, (host, path, annotations)): (usize, (&str, &str, &str))) -> Value {
    let annotations = annotations.split_whitespace().filter_map(|entry| entry.split_once('='));
    let annotations = annotations.map(|(name, value)| (format!("nginx.ingress.kubernetes.io/{name}"), value));
    let (name, host) = (format!("app-{index}"), format!("{host}.test"));
    let backend = json!({ "service": { "name": name, "port": { "number": 80 } } });
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": { "namespace": "team", "name": name, "annotations": serde_json::Map::from_iter(annotations.map(|(name, value)| (name, json!(value)))) },
        "spec": {
            "tls": [{ "hosts": [host], "secretName": "certificate" }],
            "rules": [{ "host": host, "http": { "paths": [{ "path": path, "pathType": "Prefix", "backend": backend }] } }],
        },
    })
}

/// Requires the Gateway API CRDs, ours, and the namespace `team`. Creates no object.
pub(super) fn converted_ingresses_are_accepted(plane: &ControlPlane) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (input, output) = (dir.path().join("nginx.yaml"), dir.path().join("out"));
    let ingresses = INGRESSES.into_iter().enumerate().map(ingress);
    fs::write(&input, ingresses.fold(INSTALLATION.to_owned(), |all, ingress| format!("{all}---\n{ingress}\n")))?;
    let [input, output] = [input, output].map(|path| path.display().to_string());
    let ran = scalwsctl(["migrate", &input, "--write", &output, "--to", "gateway", "-o", "json"])?;
    let report = String::from_utf8_lossy(&ran.stdout);
    ensure!(!report.is_empty() && !report.contains("remains an Ingress"), "{ran:?}");

    plane.wait_for_crds()?;
    let (manifests, format) = (format!("--filename={output}/manifests"), "--output=jsonpath={.kind} ");
    let kinds = plane.kubectl(&["create", "--dry-run=server", "--validate=strict", &manifests, format])?;
    ensure!(BTreeSet::from_iter(kinds.split_whitespace()) == KINDS.split(' ').collect(), "{kinds}");
    Ok(())
}
