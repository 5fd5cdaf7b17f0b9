//! A team with the role `edit` follows docs/guides/debug-a-request.md to the cause of six faults.

use std::io::{BufRead as _, BufReader, read_to_string};
use std::net::IpAddr;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::markdown;
use e2e::process::{ChildGuard, stderr};
use e2e::shop::tls_secret;
use serde_json::{Value, json};
use testkit::until;

use super::{Fixture, LIMIT, Team};

const GUIDE: &str = include_str!("../../../../docs/guides/debug-a-request.md");
const DOMAIN: &str = "store.example.com";

/// The name and `$FAULT` of each pod.
const PODS: [(&str, &str); 7] = [
    ("web-1", ""),
    ("web-2", "reset"),
    ("search-1", ""),
    ("search-2", "slow"),
    ("api-1", ""),
    ("orders-1", "grpc"),
    ("id-1", "provider"),
];

fn pod(name: &str, fault: &str) -> Value {
    let app = name.split('-').next();
    let variables = [("SERVICE", name), ("POD", name), ("FAULT", fault)];
    let container = json!({
        "name": "app",
        "image": "localhost/echo-server:1",
        "env": variables.map(|(name, value)| json!({"name": name, "value": value})),
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1},
    });
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": app}}, "spec": {"containers": [container]}})
}

fn ingress(name: &str, service: &str, annotations: &Value) -> Value {
    let host = format!("{name}.{DOMAIN}");
    let backend = json!({"service": {"name": service, "port": {"number": 80}}});
    let spec = json!({
        "ingressClassName": "scalws",
        "tls": [{"hosts": [host], "secretName": "tls"}],
        "rules": [{"host": host, "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}],
    });
    let metadata = json!({"name": name, "annotations": annotations});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec})
}

struct Store {
    team: Team,
    proxies: Vec<IpAddr>,
}

impl Store {
    fn deploy(fixture: &Fixture) -> Result<Store> {
        let release = &fixture.release;
        release.kubectl(&["scale", "deployment/scalws-default", "--replicas=2"])?;
        release.plane.image_of("echo-server")?;
        let team = Team::new(&release.plane, "store")?;
        until(LIMIT, "pods can be created", || Ok(team.kubectl("get serviceaccount default").is_ok()))?;

        let limit = json!({
            "nginx.ingress.kubernetes.io/limit-rpm": "1",
            "nginx.ingress.kubernetes.io/limit-burst-multiplier": "1",
        });
        let mut objects = Vec::from(PODS.map(|(name, fault)| pod(name, fault)));
        objects.extend(["web", "search", "cart"].map(|name| ingress(name, name, &json!({}))));
        objects.push(ingress("api", "api", &limit));
        objects.push(ingress("orders", "orders", &json!({"nginx.ingress.kubernetes.io/backend-protocol": "GRPC"})));
        objects.push(ingress("office", "api", &json!({"scalws.io/policy": "sso"})));
        team.apply(&tls_secret("store", "tls", &format!("*.{DOMAIN}"))?.1)?;
        team.apply(include_str!("debugging.yaml"))?;
        team.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string())?;

        release.is_current(2, 0)?;
        until(LIMIT, "every pod is a ready endpoint", || {
            let ready =
                team.kubectl("get endpointslices --output=jsonpath={.items[*].endpoints[*].conditions.ready}")?;
            // Two Services select the pod `api-1`.
            Ok(ready.matches("true").count() == PODS.len() + 1)
        })?;
        team.cli.run("wait --strict --timeout 3m", 0, &[])?;
        let proxies = release.proxies()?.into_iter().map(|(address, _)| address.ip()).collect();
        Ok(Store { team, proxies })
    }

    /// Sends a request to one proxy, and returns the response head.
    fn request(&self, proxy: IpAddr, name: &str, path: &str, flags: &[&str]) -> Result<String> {
        let mut curl = Command::new("curl");
        curl.current_dir(self.team.dir.path());
        curl.args(["--silent", "--show-error", "--insecure", "--noproxy", "*", "--max-time", "20"]);
        curl.args(["--dump-header", "-", "--output", "body", "--resolve", &format!("{name}.{DOMAIN}:443:{proxy}")]);
        let output = curl.args(flags).arg(format!("https://{name}.{DOMAIN}{path}")).output()?;
        ensure!(output.status.success(), "curl: {}", stderr(&output));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Sends a request to each proxy `rounds` times, and returns the response heads.
    fn requests(&self, rounds: usize, name: &str, path: &str, flags: &[&str]) -> Result<Vec<String>> {
        let proxies = self.proxies.iter().cycle().take(rounds * self.proxies.len());
        proxies.map(|proxy| self.request(*proxy, name, path, flags)).collect()
    }

    /// Runs a command of the guide.
    fn follow(&self, line: &str, wanted: &[&[&str]]) -> Result<String> {
        let output = self.team.cli.run(line, 0, &[])?;
        is_in_the_guide(line, &output, wanted)?;
        Ok(output)
    }

    /// Runs a command of the guide that watches the requests of `send`.
    fn watch(&self, line: &str, wanted: &[&[&str]], send: impl FnOnce() -> Result<Vec<String>>) -> Result<()> {
        let mut command = self.team.cli.command(line)?;
        let mut child = ChildGuard::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()))?;
        let mut notices = BufReader::new(child.0.stderr.take().context("no pipe")?).lines().map_while(Result::ok);
        let has_started = |notice: &String| notice.starts_with("# watching") || notice.starts_with("# measuring");
        let notice = notices.find(has_started).context("the watch did not start")?;

        send()?;
        ensure!(child.wait(LIMIT)?.success(), "`{line}` failed: {:?}", Vec::from_iter(notices));
        let output = read_to_string(child.0.stdout.take().context("no pipe")?)?;
        eprintln!("$ scalwsctl {line}\n{notice}\n{output}");
        is_in_the_guide(line, &output, wanted)
    }
}

/// Fails unless both `output` and the guide's example have, for each of `wanted`, a line with all of its texts.
fn is_in_the_guide(line: &str, output: &str, wanted: &[&[&str]]) -> Result<()> {
    let prompt = format!("$ scalwsctl {line}\n");
    let blocks = markdown::blocks(GUIDE);
    let example = blocks.iter().find_map(|(_, text)| text.strip_prefix(&prompt));
    let example = example.with_context(|| format!("the guide does not have `{line}`"))?;
    for shown in [output, example] {
        for texts in wanted {
            let is_shown = shown.lines().any(|line| texts.iter().all(|text| line.contains(text)));
            ensure!(is_shown, "no line of `{line}` has {texts:?}:\n{shown}");
        }
    }
    Ok(())
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

fn a_pod_resets_connections(store: &Store) -> Result<()> {
    let heads = store.requests(4, "web", "/cart?card=1234", &["--data", "item=1"])?;
    let failed = heads.iter().find(|head| head.starts_with("HTTP/2 502")).context("no request failed")?;
    ensure!(header(failed, "proxy-status").is_some() && header(failed, "x-request-id").is_some(), "{failed}");

    let why = store.follow("why ingress/web", &[&["502", "upstream_error", "web-2"], &["reset", "path /cart"]])?;
    ensure!(!why.contains("web-1") && !why.contains("1234"), "{why}");
    Ok(())
}

fn a_pod_is_slow(store: &Store) -> Result<()> {
    let send = || store.requests(2, "search", "/", &[]);
    store.watch(
        "top ingress/search --window 10s",
        &[&["search-1", "store/search"], &["search-2", "store/search"]],
        send,
    )?;
    store.follow("why ingress/search", &[&["200", "slow", "search-2"]]).map(drop)
}

fn a_service_has_the_wrong_port(store: &Store) -> Result<()> {
    let send = || store.requests(1, "cart", "/", &[]);
    store.watch("tail ingress/cart --status 5xx --limit 2", &[&["502", "api-1", ":8000", "refused"]], send)?;
    store.follow("why ingress/cart", &[&["502", "upstream_connect", "api-1", ":8000"], &["refused"]]).map(drop)
}

fn a_rate_limit_is_hit(store: &Store) -> Result<()> {
    store.requests(4, "api", "/", &[])?;
    store.follow("why ingress/api", &[&["503", "rate"]]).map(drop)
}

fn a_grpc_method_fails(store: &Store) -> Result<()> {
    let call = ["--header", "content-type: application/grpc", "--header", "te: trailers", "--data", ""];
    store.requests(2, "orders", "/store.Orders/Get", &call)?;
    store.follow("why ingress/orders", &[&["INTERNAL", "orders-1"], &["/store.Orders/Get"]]).map(drop)
}

fn the_client_secret_is_wrong(store: &Store) -> Result<()> {
    let browser = ["--cookie", "jar", "--cookie-jar", "jar", "--header", "accept: text/html"];
    let redirect = store.request(store.proxies[0], "office", "/", &browser)?;
    let location = header(&redirect, "location").with_context(|| redirect.clone())?;
    let state = location.split(['?', '&']).find(|pair| pair.starts_with("state=")).context("no state")?;
    let callback = format!("/.scalws/oidc/store/sso/callback?code=1234&{state}");
    store.request(store.proxies[1], "office", &callback, &browser)?;

    store.follow("why ingress/office", &[&["oidc_error", "RoutePolicy/store/sso"], &["invalid_client"]]).map(drop)
}

pub(super) fn one_command_names_the_cause_of_each_fault(fixture: &Fixture) -> Result<()> {
    let store = Store::deploy(fixture)?;
    a_pod_resets_connections(&store)?;
    a_pod_is_slow(&store)?;
    a_service_has_the_wrong_port(&store)?;
    a_rate_limit_is_hit(&store)?;
    a_grpc_method_fails(&store)?;
    the_client_secret_is_wrong(&store)?;

    store.team.cli.run("why namespace/store", 0, &["Ingress/store/web", "Ingress/store/orders", "invalid_client"])?;
    let of_neighbor = fixture.shop.cli.run("why namespace/shop", 0, &[])?;
    ensure!(!of_neighbor.contains("store"), "{of_neighbor}");
    Ok(())
}
