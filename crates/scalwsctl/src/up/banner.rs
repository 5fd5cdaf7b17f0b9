//! Prints the banner of `up`: the served paths, example requests and next steps.

use std::path::Path;

use status::{Document, Excerpts};
use translate::Object;
use translate::objects::{Backend, GatewayObject, GatewayObjectSpec, Ingress};

use super::plan::Plan;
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

/// One path of one Ingress or HTTPRoute.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Row {
    kind: &'static str,
    /// `namespace/name`.
    object: String,
    tls: bool,
    /// The port of a Gateway's listener, unless it stands for `--http` or `--https`.
    port: Option<u16>,
    host: String,
    path: String,
    backend: String,
    /// Whether a request for this path is known to succeed.
    works: bool,
}

/// Prints the banner to stdout.
pub async fn print(plan: &Plan, controller: &mut Controller) {
    let directory = plan.manifests.clone();
    let mut rows = tokio::task::spawn_blocking(move || rows(&directory)).await.ok().flatten();
    let status = controller.get("/v1/status").await.and_then(|response| response.read::<Document>());
    let objects = status.map(|document| document.objects).unwrap_or_default();
    let with = |health| objects.iter().filter(move |object| object.health() == health);
    for row in rows.iter_mut().flatten().take(MAX_ROWS) {
        let reference = format!("{}/{}", row.kind, row.object);
        if with(Health::Refused).any(|object| object.reference == reference) {
            row.backend = "refused".to_owned();
        } else {
            row.works = works(row, &reference, controller).await.unwrap_or(false);
        }
    }
    let (refused, degraded) = (with(Health::Refused).count(), with(Health::Degraded).count());
    let problems = (refused + degraded > 0).then(|| format!("{refused} refused, {degraded} degraded"));
    plan.log.print(banner(plan, rows.as_deref(), problems.as_deref()));
}

/// Returns whether the row's example request matches a route of `object` and is not rejected.
async fn works(row: &Row, object: &str, controller: &mut Controller) -> anyhow::Result<bool> {
    let host = example_host(row);
    let excerpts: Excerpts = controller.get(&format!("/v1/hosts/{host}")).await?.read()?;
    let Some(fleet) = excerpts.fleets.iter().find(|fleet| !fleet.agents.is_empty()) else { return Ok(false) };
    let request = Request {
        peer: [127, 0, 0, 1].into(),
        tls: row.tls,
        method: "GET".to_owned(),
        authority: row.port.map_or(host.clone(), |port| format!("{host}:{port}")),
        target: row.path.clone(),
        headers: http::HeaderMap::new(),
    };
    let explanation = explain(&Resources::of_excerpt(fleet)?, &request);
    Ok(explanation.steps.iter().any(|step| step.stage == Stage::Route && step.from == [object])
        && !explanation.outcomes.iter().any(|branch| branch.outcome.is_error()))
}

/// Returns the paths of every Ingress and HTTPRoute, or `None` if there are too many files.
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

fn banner(plan: &Plan, rows: Option<&[Row]>, problems: Option<&str>) -> String {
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
    if let Some(problems) = problems {
        out.push_str(&format!("\nWarning: {problems}; see `scalwsctl status`.\n"));
    }
    match rows {
        None => out.push_str("\n(Too many files to list.)\n"),
        Some([]) => out.push_str("\nThe directory contains no Ingress or HTTPRoute yet.\n"),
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
    let urls: Vec<String> = rows.iter().map(|r| format!("{}{}", origin(plan, r, &r.host), r.path)).collect();
    let shown = urls.len().min(MAX_ROWS);
    let width = urls[..shown].iter().map(|u| u.chars().count()).max().unwrap_or(0);
    let mut out = String::new();
    for (row, url) in rows.iter().zip(&urls).take(MAX_ROWS) {
        let kind = if row.kind == "Ingress" { String::new() } else { format!("{} ", row.kind) };
        out.push_str(&format!("  {url:width$}  ->  {}  ({kind}{})\n", row.backend, row.object));
    }
    if rows.len() > MAX_ROWS {
        out.push_str(&format!("  ... and {} more\n", rows.len() - MAX_ROWS));
    }
    out
}

fn origin(plan: &Plan, row: &Row, host: &str) -> String {
    let host = if host.is_empty() { "*" } else { host };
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

fn rows_of(ingress: &Ingress) -> Vec<Row> {
    let name = ingress.metadata.key.to_string();
    let secured: Vec<&str> = ingress.spec.tls.iter().flat_map(|tls| &tls.hosts).map(String::as_str).collect();
    let row = |host: &str, path: &str, backend: &Backend| Row {
        kind: "Ingress",
        object: sanitize(&name),
        port: None,
        tls: secured.iter().any(|s| covers(s, host)),
        host: sanitize(host),
        path: sanitize(path),
        backend: sanitize(&backend_of(ingress, backend)),
        works: false,
    };
    let mut out = Vec::new();
    for rule in &ingress.spec.rules {
        for path in rule.http.iter().flat_map(|http| &http.paths) {
            let at = path.path.as_deref().filter(|at| !at.is_empty()).unwrap_or("/");
            out.push(row(rule.host.as_deref().unwrap_or_default(), at, &path.backend));
        }
    }
    out.extend(ingress.spec.default_backend.iter().map(|backend| row("", "/", backend)));
    out
}

/// Returns a row per hostname and match of an HTTPRoute, on the first listener that it may attach to, preferring HTTPS.
fn rows_of_route(route: &GatewayObject, parents: &[&GatewayObject]) -> Vec<Row> {
    let GatewayObjectSpec::HttpRoute(spec) = &route.spec else { return Vec::new() };
    let own = route.metadata.namespace();
    let mut listeners = Vec::new();
    for reference in &spec.parent_refs {
        let kind = reference.kind.as_deref().unwrap_or("Gateway");
        let key = translate::NamespacedName::new(reference.namespace.as_deref().unwrap_or(own), &reference.name);
        let parent = parents.iter().find(|it| it.kind() == kind && it.metadata.key == key);
        let all = match parent.map(|parent| &parent.spec) {
            Some(GatewayObjectSpec::Gateway(parent)) => &parent.listeners,
            Some(GatewayObjectSpec::ListenerSet(parent)) => &parent.listeners,
            _ => continue,
        };
        let named = all.iter().filter(|it| reference.section_name.as_ref().is_none_or(|name| *name == it.name));
        listeners.extend(named.filter(|it| reference.port.is_none_or(|port| port == it.port)));
    }
    listeners.sort_by_key(|listener| listener.protocol != "HTTPS");
    let of_listener = listeners.first().map(|listener| listener.hostname.clone().unwrap_or_default());
    let mut rows = Vec::new();
    for host in spec.hostnames.iter().chain(of_listener.iter().filter(|_| spec.hostnames.is_empty())) {
        let admits = |name: &String| name == host || name.strip_prefix('*').is_some_and(|rest| host.ends_with(rest));
        let Some(listener) = listeners.iter().find(|it| it.hostname.as_ref().is_none_or(admits)) else { continue };
        for rule in spec.rules.iter().flatten() {
            let backends = rule.backend_refs.iter().map(|it| {
                format!("{}/{}:{}", it.namespace.as_deref().unwrap_or(own), it.name, it.port.unwrap_or_default())
            });
            let backend = backends.reduce(|all, one| format!("{all}, {one}"));
            let paths = rule.matches.iter().map(|it| it.path.as_ref().and_then(|path| path.value.as_deref()));
            rows.extend(paths.chain(rule.matches.is_empty().then_some(None)).map(|path| Row {
                kind: route.kind(),
                object: sanitize(&route.metadata.key.to_string()),
                tls: listener.protocol == "HTTPS",
                port: Some(listener.port).filter(|port| ![80, 443].contains(port)),
                host: sanitize(host),
                path: sanitize(path.unwrap_or("/")),
                backend: sanitize(backend.as_deref().unwrap_or("(no Service)")),
                works: false,
            }));
        }
    }
    rows
}

fn covers(pattern: &str, host: &str) -> bool {
    pattern.eq_ignore_ascii_case(host)
        || pattern.strip_prefix("*.").is_some_and(|rest| {
            host.split_once('.').is_some_and(|(label, tail)| !label.is_empty() && tail.eq_ignore_ascii_case(rest))
        })
}

fn backend_of(ingress: &Ingress, backend: &Backend) -> String {
    match &backend.service {
        Some(service) => format!("{}/{}:{}", ingress.metadata.namespace(), service.name, service.port),
        None => "(no Service)".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::LogFormat;
    use crate::up::log::Log;
    use serde_json::json;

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
        assert!(!banner(&plan(), Some(&rows), None).contains("curl"), "only working paths are suggested");
        rows.iter_mut().for_each(|row| row.works = true);
        let text = banner(&plan(), Some(&rows), None);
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
        let wanted = "  https://a.example.com:8443/  ->  default/web:80  (HTTPRoute default/x)
  http://b.test:9000/          ->  default/web:80  (HTTPRoute default/x)
";
        assert_eq!(table(&plan(), &rows_of_route(&route, &[&gateway])), wanted);
    }

    #[test]
    fn manifest_text_is_shell_quoted() {
        let row = &rows_of(&ingress("/';rm -rf ~;'"))[0];
        assert!(request(&plan(), row).ends_with(r"'https://a.example.com:8443/'\'';rm -rf ~;'\'''"));
    }

    #[test]
    fn an_empty_directory_and_problems_are_reported() {
        assert!(banner(&plan(), Some(&[]), None).contains("no Ingress"));
        let problems = banner(&plan(), Some(&[]), Some("1 refused, 0 degraded"));
        assert!(problems.contains("Warning: 1 refused, 0 degraded;"), "{problems}");
    }
}
