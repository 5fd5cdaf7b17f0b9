//! `scalwsctl explain` loads resources from a directory or controller and shows how a request is handled.

mod render;

use std::path::Path;

use anyhow::{Context as _, Result};
use config::Transport;
use http::{HeaderMap, Method, StatusCode};
use manifests::display_path;
use serde::Serialize;
use status::{AgentLiveness, Excerpts, ObjectStatus, Why, hostnames_admit};
use translate::{Object, Served, Settings};

use super::{lint, run_with_target, suggestion};
use crate::cli::{ACME_NAMESPACE, ExplainArguments};
use crate::client::{Controller, Target};
use crate::exit_code::{FAILED, SUCCESS, UNKNOWN, USAGE};
use crate::explain::{Explanation, Request, Resources, Stage, explain};
use crate::output::health::{Health, StatusExt as _};
use crate::output::{print_error, sanitize, show};
use crate::state::UpFile;

/// The command's output.
#[derive(Debug, Serialize)]
struct Report {
    fleet: String,
    #[serde(flatten)]
    explanation: Explanation,
    /// Warnings on the matched route's object or, without a match, on the host's objects and refused routes.
    warnings: Vec<Warning>,
    /// Those of the same objects that are refused.
    refused: Vec<String>,
    /// Whether each proxy has the configuration that is explained, which may refuse objects; `None` with `--dir`.
    #[serde(skip_serializing_if = "Option::is_none")]
    agents: Option<Vec<AgentLiveness>>,
    /// Why the input may be stale or incomplete.
    #[serde(skip_serializing_if = "Option::is_none")]
    stale_reason: Option<String>,
    /// Set if the routes and policies of all other namespaces were left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
}

#[derive(Debug, Serialize)]
struct Warning {
    object: String,
    reason: String,
    message: String,
}

pub(super) fn run(arguments: &ExplainArguments) -> u8 {
    match &arguments.dir {
        None => run_with_target(&arguments.target, UNKNOWN, async |at| from_controller(at, arguments).await),
        Some(directory) => from_directory(directory, arguments).unwrap_or_else(|error| {
            print_error(&sanitize(&format!("{error:#}")));
            UNKNOWN
        }),
    }
}

fn from_directory(path: &Path, arguments: &ExplainArguments) -> Result<u8> {
    let mut directory =
        manifests::read(path).with_context(|| format!("failed to read the manifest directory {}", path.display()))?;
    let settings = Settings {
        allow_loopback_endpoints: arguments.echo,
        cross_namespace_paths: arguments.cross_namespace_paths,
        acme_namespace: arguments.acme.then(|| ACME_NAMESPACE.to_owned()),
        ..Settings::local(80, 443)
    };
    let translation = translate::translate(&lint::cluster_state(&directory, settings));
    let fleets = translation.fleets.iter().map(|(name, fleet)| Ok((name.to_string(), Resources::of_fleet(fleet)?)));
    let Some(mut report) = Report::new(fleets.collect::<Result<_>>()?, arguments)? else { return Ok(USAGE) };
    let host = host(arguments)?;
    let refused = directory.objects().filter(|object| admits(object, &host)).map(|object| object.id());
    let refused = refused.filter(|id| translation.drafts.get(id).is_some_and(|draft| draft.served == Served::Refused));
    let related_objects = report.related_objects(refused.map(|id| id.to_string()).collect());
    for (object, draft) in translation.drafts.iter().filter(|(object, _)| related_objects.contains(&object.to_string()))
    {
        report.add_warnings(lint::status_of(&object.reference(), draft));
    }
    let unread = directory.take_findings().into_iter().find(|(_, findings)| !findings.is_empty());
    report.stale_reason =
        unread.map(|(file, _)| format!("{} has errors; run `scalwsctl lint` for details", display_path(&file)));
    report.show(arguments)
}

/// Returns whether an object is a route whose hostnames admit `host`.
fn admits(object: &Object, host: &str) -> bool {
    let Object::Gateway(object) = object else { return false };
    object.hostnames().is_some_and(|hostnames| hostnames_admit(hostnames, host))
}

async fn from_controller(target: &Target, arguments: &ExplainArguments) -> Result<u8> {
    let mut controller = Controller::announced(target.clone()).or_tenant(arguments.namespace.as_deref());
    // Send only the host, because the path and headers may contain credentials.
    let path = format!("/v1/hosts/{}", host(arguments)?);
    let Excerpts { fleets, stale_reason, namespace } =
        controller.with_retries(async |at| at.get(&path).await).await?.read()?;
    if fleets.is_empty()
        && let Some(namespace) = &namespace
    {
        let list = suggestion(&format!("routes -n {namespace}"), target);
        print_error(&sanitize(&format!(
            "nothing of namespace {namespace} is served on {}; see `{list}`",
            host(arguments)?
        )));
        return Ok(FAILED);
    }
    let up = if let Target::Up(state) = target { UpFile::read(state)? } else { None };
    let loaded = fleets.iter().map(|excerpt| {
        let mut resources = Resources::of_excerpt(excerpt)?;
        resources.default_ports = up.as_ref().map_or(resources.default_ports, |up| (up.http, up.https));
        Ok((excerpt.fleet.clone(), resources))
    });
    let Some(mut report) = Report::new(loaded.collect::<Result<_>>()?, arguments)? else { return Ok(USAGE) };
    let excerpt = fleets.into_iter().find(|excerpt| excerpt.fleet == report.fleet).unwrap_or_default();
    report.agents = Some(excerpt.agents);
    report.stale_reason = stale_reason;
    report.namespace = namespace;
    for object in report.related_objects(excerpt.refused_routes) {
        let path = format!("/v1/objects/{object}");
        let reply = controller.with_retries(async |at| at.send(Method::GET, &path, Vec::new()).await).await?;
        // The object may have been deleted in the meantime.
        if reply.status != StatusCode::NOT_FOUND {
            report.add_warnings(reply.success()?.read::<Why>()?.object);
        }
    }
    report.show(arguments)
}

fn host(arguments: &ExplainArguments) -> Result<String> {
    Ok(router::authority(arguments.url.host().unwrap_or_default())?.0.into_owned())
}

fn request(ExplainArguments { url, header, method, client_ip, .. }: &ExplainArguments) -> Result<Request> {
    let authority = url.authority().map(ToString::to_string).unwrap_or_default();
    let mut headers = HeaderMap::from_iter(header.iter().cloned());
    headers.insert(http::header::HOST, authority.parse()?);
    let target = url.query().map_or(url.path().to_owned(), |query| format!("{}?{query}", url.path()));
    let tls = matches!(url.scheme_str(), Some("https" | "tls"));
    let raw = [Transport::Tcp, Transport::Udp].into_iter().find(|it| url.scheme_str() == Some(it.as_str()));
    Ok(Request { peer: *client_ip, tls, raw, method: method.to_string(), authority, target, headers })
}

impl Report {
    /// Builds the report for the selected fleet. Prints an error and returns `None` unless exactly one matches,
    /// or if the URL has the port of the other scheme.
    fn new(mut fleets: Vec<(String, Resources)>, arguments: &ExplainArguments) -> Result<Option<Report>> {
        anyhow::ensure!(!fleets.is_empty(), "there is no fleet, so nothing is served");
        let host = host(arguments)?;
        let all = fleets.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
        let problem = if let Some(wanted) = &arguments.fleet {
            fleets.retain(|(fleet, _)| fleet == wanted);
            format!("there is no fleet {wanted}")
        } else {
            let is_alone = fleets.len() == 1;
            fleets.retain(|(_, resources)| is_alone || resources.has_host(&host));
            format!("{} the host {host}", if fleets.is_empty() { "no fleet has" } else { "several fleets have" })
        };
        let Ok([(fleet, resources)]) = <[_; 1]>::try_from(fleets) else {
            print_error(&sanitize(&format!("{problem}; pass --fleet with one of: {all}")));
            return Ok(None);
        };
        let request = request(arguments)?;
        let port = if request.raw.is_none() { arguments.url.port_u16() } else { None };
        if let Some(port) = port.filter(|port| resources.has_other_scheme(*port, request.tls)) {
            let scheme = if request.tls { "http" } else { "https" };
            print_error(&format!("port {port} serves {scheme}; use {scheme}:// or another port"));
            return Ok(None);
        }
        let explanation = explain(&resources, &request);
        let warnings = Vec::new();
        let refused = Vec::new();
        Ok(Some(Report { fleet, explanation, warnings, refused, agents: None, stale_reason: None, namespace: None }))
    }

    /// Returns the objects whose warnings may explain the outcome.
    fn related_objects(&self, refused_routes: Vec<String>) -> Vec<String> {
        let last = self.explanation.steps.iter().rfind(|step| matches!(step.stage, Stage::Host | Stage::Route));
        let mut objects = last.map(|step| step.from.clone()).unwrap_or_default();
        let is_routed = last.is_some_and(|step| step.stage == Stage::Route);
        if !is_routed && self.explanation.outcomes.iter().any(|branch| branch.outcome.is_error()) {
            objects.extend(refused_routes);
        }

        // The route has no warning if a setting of its policy has no effect.
        let settings = self.explanation.steps.iter().filter(|step| step.stage == Stage::Settings);
        for policy in settings.flat_map(|step| &step.from) {
            if !objects.contains(policy) {
                objects.push(policy.clone());
            }
        }
        objects
    }

    fn add_warnings(&mut self, status: ObjectStatus) {
        let object = status.reference.clone();
        if status.served == Some(status::Served::Refused) || status.health() == Health::Refused {
            self.refused.push(object.clone());
        }
        // The report has its own list of lagging proxies.
        let reasons = ObjectStatus { liveness: None, ..status }.reasons().into_iter();
        self.warnings.extend(reasons.map(|(reason, message)| Warning { object: object.clone(), reason, message }));
    }

    /// Prints the report and returns the exit code.
    fn show(&self, arguments: &ExplainArguments) -> Result<u8> {
        let ExplainArguments { method, url, client_ip, .. } = arguments;
        let request_line = match (url.scheme_str(), url.authority()) {
            (Some(scheme @ ("tls" | "tcp" | "udp")), Some(to)) => format!("{scheme}://{to} from {client_ip}"),
            _ => format!("{method} {url} from {client_ip}"),
        };
        show(arguments.output, self, |wide, paint| render::render(self, &request_line, wide, paint))?;
        let is_live = self.agents.as_ref().is_none_or(|all| !all.is_empty() && all.iter().all(|agent| agent.live));
        Ok(if self.stale_reason.is_some() || !is_live {
            UNKNOWN
        } else if self.explanation.outcomes.iter().any(|branch| branch.outcome.is_error()) {
            FAILED
        } else {
            SUCCESS
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use translate::{Change, ClusterState};

    use super::*;
    use crate::explain::{Outcome, Request, explain};

    #[test]
    fn a_request_over_the_matching_budget_is_explained_as_400() {
        let costly = "/.*.{0,9000}[^a]";
        let object = |version: &str, kind: &str, name: &str, annotations: Value, spec: Value| {
            let metadata = json!({"namespace": "a", "name": name, "annotations": annotations});
            json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
        };
        let ingress = |name: &str, path: &str, annotations: Value| {
            let backend = json!({"service": {"name": name, "port": {"number": 80}}});
            let paths = json!([{"path": path, "pathType": "ImplementationSpecific", "backend": backend}]);
            let spec = json!({"ingressClassName": "c", "rules": [{"host": "a.test", "http": {"paths": paths}}]});
            object("networking.k8s.io/v1", "Ingress", name, annotations, spec)
        };
        let rules = json!({"rules": [{"when": [{"path": {"regex": [costly]}}], "respond": {"statusCode": 403}}]});
        let canary = json!({
            "nginx.ingress.kubernetes.io/canary": "true",
            "nginx.ingress.kubernetes.io/canary-by-header": "x",
            "nginx.ingress.kubernetes.io/canary-by-header-pattern": costly,
        });
        for objects in [
            vec![ingress("main", costly, json!({"nginx.ingress.kubernetes.io/use-regex": "true"}))],
            vec![ingress("main", "/", json!({})), ingress("canary", "/", canary)],
            vec![
                ingress("main", "/", json!({"scalws.io/policy": "p"})),
                object("scalws.io/v1alpha1", "RoutePolicy", "p", json!({}), rules),
            ],
        ] {
            let service = |name| object("v1", "Service", name, json!({}), json!({"ports": [{"port": 80}]}));
            let mut state = ClusterState::new(Settings::local(80, 443));
            let class = json!({
                "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": "c"},
                "spec": {"controller": translate::INGRESS_CONTROLLER},
            });
            for object in [class, service("main"), service("canary")].iter().chain(&objects) {
                state.apply(&Change::Put(Object::from_value(object.clone()).unwrap().into()));
            }
            let resources = Resources::of_fleet(translate::translate(&state).fleets.values().next().unwrap()).unwrap();
            let target = format!("/{}", "a".repeat(6_000));
            let request = Request {
                peer: [203, 0, 113, 1].into(),
                tls: false,
                raw: None,
                method: "GET".to_owned(),
                authority: "a.test".to_owned(),
                headers: HeaderMap::from_iter([("x".parse().unwrap(), target.parse().unwrap())]),
                target,
            };
            let outcomes = explain(&resources, &request).outcomes;
            let expected =
                Outcome::Response { status: 400, reason: "regex_budget", why: router::OverBudget.to_string() };
            assert_eq!(Vec::from_iter(outcomes.iter().map(|one| &one.outcome)), [&expected], "{objects:?}");
        }
    }
}
