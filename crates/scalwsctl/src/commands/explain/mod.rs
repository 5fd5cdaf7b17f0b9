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

use super::{lint, run_with_target};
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
    let mut controller = Controller::announced(target.clone());
    // Send only the host, because the path and headers may contain credentials.
    let path = format!("/v1/hosts/{}", host(arguments)?);
    let Excerpts { fleets, stale_reason } = controller.with_retries(async |at| at.get(&path).await).await?.read()?;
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
        let (host, all) =
            (host(arguments)?, fleets.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", "));
        let problem = if let Some((namespace, name)) = &arguments.fleet {
            fleets.retain(|(fleet, _)| *fleet == format!("{namespace}/{name}"));
            format!("there is no fleet {namespace}/{name}")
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
        let port = arguments.url.port_u16().filter(|_| request.raw.is_none());
        if let Some(port) = port.filter(|port| resources.has_other_scheme(*port, request.tls)) {
            let scheme = if request.tls { "http" } else { "https" };
            print_error(&format!("port {port} serves {scheme}; use {scheme}:// or another port"));
            return Ok(None);
        }
        let explanation = explain(&resources, &request);
        let (warnings, refused) = (Vec::new(), Vec::new());
        Ok(Some(Report { fleet, explanation, warnings, refused, agents: None, stale_reason: None }))
    }

    /// Returns the objects whose warnings may explain the outcome.
    fn related_objects(&self, refused_routes: Vec<String>) -> Vec<String> {
        let last = self.explanation.steps.iter().rfind(|step| matches!(step.stage, Stage::Host | Stage::Route));
        let mut objects = last.map(|step| step.from.clone()).unwrap_or_default();
        let is_routed = last.is_some_and(|step| step.stage == Stage::Route);
        if !is_routed && self.explanation.outcomes.iter().any(|branch| branch.outcome.is_error()) {
            objects.extend(refused_routes);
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
