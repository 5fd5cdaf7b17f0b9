//! Prints the banner of `up`: the served paths, example requests and next steps.

use std::path::Path;

use status::{Document, Excerpts, ObjectStatus, Served};
use translate::{Object, ObjectKind};

use super::plan::Plan;
use super::rows::{Row, rows_of, rows_of_route};
use crate::client::Controller;
use crate::explain::{Request, Resources, Stage, explain};
use crate::output::health::{Health, StatusExt as _};
use crate::output::sanitize;

/// The maximum number of paths listed.
const MAX_ROWS: usize = 20;
/// Larger directories are not read again just for the banner.
const MAX_FILES: usize = 1000;
/// How many requests are suggested.
const REQUESTS: usize = 3;

/// Prints the banner to stdout.
pub async fn print(plan: &Plan, controller: &mut Controller) {
    let directory = plan.manifests.clone();
    let mut rows = tokio::task::spawn_blocking(move || rows(&directory)).await.ok().flatten();
    let status = controller.get("/v1/status").await.and_then(|response| response.read::<Document>());
    let Document { objects, fleets, .. } = status.unwrap_or_default();
    let failures: Vec<_> = fleets.iter().flat_map(|fleet| &fleet.agents).flat_map(|agent| &agent.refused).collect();
    for row in rows.iter_mut().flatten().take(MAX_ROWS) {
        let transport = if row.kind == ObjectKind::UdpRoute { "udp" } else { "tcp" };
        let reference = format!("{}/{}", row.kind, row.object);
        let listener = format!("listener/{transport}/{}", port(plan, row));
        let object = objects.iter().find(|object| object.reference == reference);
        if let Some(object) = object.filter(|object| object.health() == Health::Refused || object.is_not_ours()) {
            object.word().clone_into(&mut row.backend);
        } else if failures.iter().any(|failure| failure.resource == listener) {
            "port not open".clone_into(&mut row.backend);
        } else if row.conditions.is_empty() && matches!(row.kind, ObjectKind::Ingress | ObjectKind::HttpRoute) {
            row.works = works(plan, row, &reference, controller).await.unwrap_or(false);
        }
    }
    plan.log.print(banner(plan, rows.as_deref(), &warnings(&objects)));
}

/// Counts the objects with findings, and names those with a class of another controller or a port that is not open.
fn warnings(objects: &[ObjectStatus]) -> Vec<String> {
    let count = |health| objects.iter().filter(|object| object.health() == health).count();
    let refused = count(Health::Refused);
    let degraded = count(Health::Degraded);
    let counts =
        (refused + degraded > 0).then(|| format!("{refused} refused, {degraded} degraded; see `scalwsctl status`."));
    let named = objects.iter().filter_map(|object| {
        let why = match (object.reference.split_once('/')?.0, object.served?) {
            ("Ingress" | "Gateway", Served::NotOurs) => object.reasons().pop()?.1,
            ("Gateway" | "ListenerSet", Served::Full | Served::Partly) => object.liveness.as_ref()?.why.clone()?,
            _ => return None,
        };
        Some(format!("{}: {why}", object.reference))
    });
    counts.into_iter().chain(named.take(MAX_ROWS)).collect()
}

/// Returns whether the row's example request matches a route of `object` and is not rejected.
async fn works(plan: &Plan, row: &Row, object: &str, controller: &mut Controller) -> anyhow::Result<bool> {
    let host = example_host(row);
    let excerpts: Excerpts = controller.get(&format!("/v1/hosts/{host}")).await?.read()?;
    let Some(fleet) = excerpts.fleets.iter().find(|fleet| !fleet.agents.is_empty()) else { return Ok(false) };
    let request = Request {
        peer: [127, 0, 0, 1].into(),
        tls: row.tls,
        raw: None,
        method: "GET".to_owned(),
        authority: format!("{host}:{}", port(plan, row)),
        target: row.path.clone(),
        headers: http::HeaderMap::new(),
    };
    let explanation = explain(&Resources::of_excerpt(fleet)?, &request);
    Ok(explanation.steps.iter().any(|step| step.stage == Stage::Route && step.from == [object])
        && !explanation.outcomes.iter().any(|branch| branch.outcome.is_error()))
}

/// Returns the paths of every Ingress and route, or `None` if there are too many files.
fn rows(directory: &Path) -> Option<Vec<Row>> {
    if manifests::count_files(directory) > MAX_FILES {
        return None;
    }
    let directory = manifests::read(directory).unwrap_or_default();
    let gateway_api =
        || directory.objects().filter_map(|object| if let Object::Gateway(it) = &**object { Some(it) } else { None });
    let parents: Vec<_> = gateway_api().filter(|object| object.parents().is_none()).collect();
    let ingresses = directory.objects().filter_map(|object| match &**object {
        Object::Ingress(ingress) => Some(ingress),
        _ => None,
    });
    Some(ingresses.flat_map(rows_of).chain(gateway_api().flat_map(|route| rows_of_route(route, &parents))).collect())
}

fn banner(plan: &Plan, rows: Option<&[Row]>, warnings: &[String]) -> String {
    let mut out = format!(
        "\nLive: {} served by {} on port {} (HTTP) and {} (HTTPS), all addresses.\n",
        plan.manifests.display(),
        if plan.replicas == 1 { "1 proxy".to_owned() } else { format!("{} proxies", plan.replicas) },
        plan.http,
        plan.https
    );
    if let Some(port) = plan.status_page {
        out.push_str(&format!("Status page: http://127.0.0.1:{port}/\n"));
    }
    if let Some(acme) = &plan.acme {
        out.push_str(&format!("ACME keys and certificates: {}\n", acme.store.display()));
        if plan.http != 80 {
            out.push_str(&format!(
                "The CA connects to port 80: forward it to port {}, or pass --http 80.\n",
                plan.http
            ));
        }
    }
    if !warnings.is_empty() {
        out.push('\n');
        out.extend(warnings.iter().map(|warning| format!("Warning: {}\n", sanitize(warning))));
    }
    match rows {
        None => out.push_str("\n(Too many files to list.)\n"),
        Some([]) => out.push_str("\nThe directory contains no Ingress or route yet.\n"),
        Some(rows) => {
            out.push('\n');
            out.push_str(&table(plan, rows));
            let requests = requests(plan, rows);
            if !requests.is_empty() {
                out.push_str("\nTry:\n");
                for request in requests {
                    out.push_str(&format!("  {request}\n"));
                }
            }
        }
    }
    out.push_str(&format!(
        "\nStatus:  scalwsctl status --state {}\nChanges to the directory apply immediately. Stop with Ctrl-C.\n",
        shell_quote(&plan.state.display().to_string())
    ));
    out
}

fn table(plan: &Plan, rows: &[Row]) -> String {
    let url = |row: &Row| {
        let conditions =
            if row.conditions.is_empty() { String::new() } else { format!(" [{}]", row.conditions.join(", ")) };
        format!("{}{}{}", origin(plan, row, &row.host), row.path, sanitize(&conditions))
    };
    let urls: Vec<String> = rows.iter().map(url).collect();
    let shown = urls.len().min(MAX_ROWS);
    let width = urls[..shown].iter().map(|u| u.chars().count()).max().unwrap_or(0);
    let mut out = String::new();
    for (row, url) in rows.iter().zip(&urls).take(MAX_ROWS) {
        let kind = if row.kind == ObjectKind::Ingress { String::new() } else { format!("{} ", row.kind) };
        out.push_str(&format!("  {url:width$}  ->  {}  ({kind}{})\n", row.backend, row.object));
    }
    if rows.len() > MAX_ROWS {
        out.push_str(&format!("  ... and {} more\n", rows.len() - MAX_ROWS));
    }
    out
}

fn origin(plan: &Plan, row: &Row, host: &str) -> String {
    let host = if host.is_empty() { "*" } else { host };
    if let Some(scheme) = row.stream_scheme() {
        return format!("{scheme}://{host}:{}", port(plan, row));
    }
    match (row.tls, port(plan, row)) {
        (true, 443) => format!("https://{host}"),
        (true, port) => format!("https://{host}:{port}"),
        (false, 80) => format!("http://{host}"),
        (false, port) => format!("http://{host}:{port}"),
    }
}

fn port(plan: &Plan, row: &Row) -> u16 {
    row.port.unwrap_or(if row.tls { plan.https } else { plan.http })
}

/// Returns curl commands for working paths, preferring different objects.
fn requests(plan: &Plan, rows: &[Row]) -> Vec<String> {
    let mut chosen: Vec<&Row> = Vec::new();
    for row in rows.iter().filter(|row| row.works) {
        if chosen.len() < REQUESTS && !chosen.iter().any(|c| c.object == row.object) {
            chosen.push(row);
        }
    }
    for row in rows.iter().filter(|row| row.works) {
        if chosen.len() < REQUESTS && !chosen.contains(&row) {
            chosen.push(row);
        }
    }
    chosen.into_iter().map(|row| request(plan, row)).collect()
}

fn example_host(row: &Row) -> String {
    match row.host.strip_prefix("*.") {
        Some(rest) => format!("any.{rest}"),
        None if row.host.is_empty() => "localhost".to_owned(),
        None => row.host.clone(),
    }
}

fn request(plan: &Plan, row: &Row) -> String {
    let host = example_host(row);
    let port = port(plan, row);
    let url = shell_quote(&format!("{}{}", origin(plan, row, &host), row.path));
    let insecure = if row.tls { "-k " } else { "" };
    if host == "localhost" {
        return format!("curl {insecure}{url}");
    }
    format!("curl {insecure}--resolve {} {url}", shell_quote(&format!("{host}:{port}:127.0.0.1")))
}

/// Quotes `word` for a POSIX shell.
fn shell_quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-._/:=@%+,".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::LogFormat;
    use crate::up::log::Log;
    use serde_json::json;
    use translate::objects::Ingress;

    fn plan() -> Plan {
        Plan {
            binaries: "/bin".into(),
            manifests: "/m".into(),
            state: "/s p".into(),
            runtime: "/r".into(),
            http: 80,
            https: 8443,
            replicas: 2,
            echo: true,
            allow_empty: false,
            cross_namespace_paths: false,
            status_page: None,
            acme: None,
            verbose: false,
            log: Log::new(LogFormat::Text),
        }
    }

    fn ingress(path: &str) -> Ingress {
        let object = Object::from_value(json!({
            "apiVersion": "networking.k8s.io/v1",
            "kind": "Ingress",
            "metadata": {"name": "web", "namespace": "shop"},
            "spec": {
                "tls": [{"hosts": ["*.example.com"]}],
                "rules": [
                    {"host": "a.example.com", "http": {"paths": [{
                        "path": path, "pathType": "Exact",
                        "backend": {"service": {"name": "web", "port": {"number": 80}}}}]}},
                    {"host": "*.example.org", "http": {"paths": [{
                        "pathType": "ImplementationSpecific",
                        "backend": {"service": {"name": "web", "port": {"name": "http"}}}}]}}
                ]
            }
        }));
        let Ok(Object::Ingress(ingress)) = object else { panic!("{object:?} is no Ingress") };
        ingress
    }

    #[test]
    fn paths_and_example_requests_are_listed() {
        let mut rows = rows_of(&ingress("/x"));
        assert!(!banner(&plan(), Some(&rows), &[]).contains("curl"), "only working paths are suggested");
        for row in rows.iter_mut() {
            row.works = true;
        }
        let text = banner(&plan(), Some(&rows), &[]);
        for wanted in [
            "https://a.example.com:8443/x  ->  shop/web:80  (shop/web)",
            "http://*.example.org/",
            "curl -k --resolve a.example.com:8443:127.0.0.1 https://a.example.com:8443/x",
            "curl --resolve any.example.org:80:127.0.0.1 http://any.example.org/",
            "scalwsctl status --state '/s p'",
            "Stop with Ctrl-C",
        ] {
            assert!(text.contains(wanted), "{wanted:?} is not in {text}");
        }
    }

    #[test]
    fn a_route_is_listed_on_the_port_of_its_listener() {
        let listeners = json!([
            { "name": "a", "port": 443, "protocol": "HTTPS", "hostname": "*.example.com" },
            { "name": "b", "port": 9000, "protocol": "HTTP" },
        ]);
        let rules = json!([{ "backendRefs": [{ "name": "web", "port": 80 }] }]);
        let route =
            json!({ "parentRefs": [{ "name": "x" }], "hostnames": ["a.example.com", "b.test"], "rules": rules });
        let gateway = json!({ "gatewayClassName": "scalws", "listeners": listeners });
        let [gateway, route] = [("Gateway", gateway), ("HTTPRoute", route)].map(|(kind, spec)| {
            let version = "gateway.networking.k8s.io/v1";
            let object = json!({ "apiVersion": version, "kind": kind, "metadata": { "name": "x" }, "spec": spec });
            let Ok(Object::Gateway(object)) = Object::from_value(object) else { panic!("invalid {kind}") };
            object
        });
        let wanted = "  http://a.example.com:9000/   ->  default/web:80  (HTTPRoute default/x)
  https://a.example.com:8443/  ->  default/web:80  (HTTPRoute default/x)
  http://b.test:9000/          ->  default/web:80  (HTTPRoute default/x)
";
        assert_eq!(table(&plan(), &rows_of_route(&route, &[&gateway])), wanted);
    }

    #[test]
    fn with_acme_the_store_and_the_need_for_port_80_are_named() {
        let acme = Some(crate::up::acme::Acme { store: "/keys".into(), flags: Vec::new() });
        let [direct, other] = [80, 8080].map(|http| banner(&Plan { http, acme: acme.clone(), ..plan() }, None, &[]));
        assert!(direct.contains("certificates: /keys\n") && !direct.contains("forward"), "{direct}");
        assert!(other.contains("port 80: forward it to port 8080"), "{other}");
    }

    #[test]
    fn manifest_text_is_shell_quoted() {
        let row = &rows_of(&ingress("/';rm -rf ~;'"))[0];
        assert!(request(&plan(), row).ends_with(r"'https://a.example.com:8443/'\'';rm -rf ~;'\'''"));
    }

    #[test]
    fn an_empty_directory_and_problems_are_reported() {
        assert!(banner(&plan(), Some(&[]), &[]).contains("no Ingress"));
        let problems = banner(&plan(), Some(&[]), &["1 refused, 0 degraded;".to_owned()]);
        assert!(problems.contains("Warning: 1 refused, 0 degraded;"), "{problems}");
    }
}
