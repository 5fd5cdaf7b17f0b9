//! `scalwsctl why` shows where an object is live, the reason wherever it is not, and its recent failures.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use http::{Method, StatusCode};
use serde::Serialize;
use status::{AgentLiveness, BackendStatus, EventType, Failure, ObjectStatus, Served, Why};
use traffic_views::RecentFailures;
use translate::ObjectKind;

use super::agents::{fallback_note, state_cell};
use super::history;
use crate::cli::WhyArguments;
use crate::cli::reference::Scope;
use crate::client::{ClientError, Controller, Target, with_timeout};
use crate::exit_code::{FAILED, SUCCESS, UNKNOWN, USAGE};
use crate::output::columns::{self, cell, styled};
use crate::output::health::StatusExt as _;
use crate::output::{Paint, certificates, count, failures, format_duration, print_error, sanitize, show};

/// What `-o json` prints.
#[derive(Serialize)]
struct Output<'a> {
    /// `None` for a namespace.
    #[serde(flatten)]
    why: Option<&'a Why>,
    /// `None` for an object without requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    recent_failures: Option<Recent>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Recent {
    Known(RecentFailures),
    Unknown { error: String },
}

pub(super) async fn run(target: &Target, arguments: &WhyArguments) -> Result<u8> {
    let scope = match Scope::parse(&arguments.object, arguments.namespace.as_deref(), target.default_namespace()) {
        Ok(scope) => scope,
        Err(error) => {
            print_error(&error);
            return Ok(USAGE);
        }
    };
    let mut controller =
        Controller::announced(target.clone()).or_tenant(Some(scope.namespace.as_str()).filter(|it| !it.is_empty()));

    let Some(object) = &scope.object else {
        let view = controller.with_retries(async |at| fetch_failures(at, &scope).await).await?;
        let output = Output { why: None, recent_failures: Some(Recent::Known(view)) };
        show(arguments.output, &output, |wide, paint| render_failures(&output, &scope, wide, paint))?;
        return Ok(SUCCESS);
    };

    let Some(mut why) = fetch(&mut controller, object).await? else { return Ok(FAILED) };
    let query = [("object", object.clone()), ("limit", "3".to_owned())];
    why.changes = controller.with_retries(async |at| history::fetch(at, &query).await).await?;
    let output = Output { why: Some(&why), recent_failures: recent_failures(&mut controller, &scope, &why).await };

    show(arguments.output, &output, |wide, paint| {
        render(&why, render_failures(&output, &scope, wide, paint), wide, paint)
    })?;
    Ok(match (&why.stale_reason, why.live) {
        (Some(_), _) => UNKNOWN,
        (None, true) => SUCCESS,
        (None, false) => FAILED,
    })
}

/// Returns the status of `Kind/namespace/name`. If there is none, prints the controller's error, which suggests
/// similar names.
pub(super) async fn fetch(controller: &mut Controller, object: &str) -> Result<Option<Why>> {
    let path = format!("/v1/objects/{object}");
    let reply = controller.with_retries(async |at| at.send(Method::GET, &path, Vec::new()).await).await?;
    if let (StatusCode::NOT_FOUND, Ok(Failure { error })) = (reply.status, reply.read()) {
        print_error(&sanitize(&error));
        return Ok(None);
    }
    Ok(Some(reply.success()?.read()?))
}

/// Returns `None` for an object without requests.
async fn recent_failures(controller: &mut Controller, scope: &Scope, why: &Why) -> Option<Recent> {
    if !scope.has_requests() || why.object.served == Some(Served::NotOurs) {
        return None;
    }

    // Without retries, because the rest is worth printing at once.
    match with_timeout("the controller", fetch_failures(controller, scope)).await {
        Ok(view) => Some(Recent::Known(view)),
        // Only the leader knows whether a policy has a login, and it rejects the request for one without.
        Err(ClientError::Permanent(_)) if scope.kind() == ObjectKind::RoutePolicy => None,
        Err(error) => Some(Recent::Unknown { error: error.to_string() }),
    }
}

async fn fetch_failures(controller: &mut Controller, scope: &Scope) -> Result<RecentFailures, ClientError> {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("namespace", &scope.namespace);
    if let Some(object) = &scope.object {
        query.append_pair("object", object);
    }
    controller.view(&format!("/v1/failures?{}", query.finish())).await
}

fn render_failures(output: &Output<'_>, scope: &Scope, wide: bool, paint: Paint) -> String {
    match &output.recent_failures {
        None => String::new(),
        Some(Recent::Unknown { error }) => format!("Recent failures are unknown: {}\n", sanitize(error)),
        Some(Recent::Known(view)) => failures::render(view, &scope.to_string(), SystemTime::now(), wide, paint),
    }
}

/// Renders the one-line summary.
fn headline(why: &Why, paint: Paint) -> String {
    let all = why.agents.len();
    let without = why.agents.iter().filter(|at| !at.live).count();
    let summary = match why.object.served {
        _ if why.stale_reason.is_some() => paint.warn("UNCERTAIN"),
        _ if why.live => paint.good(&format!("live on {all} of {all} proxies")),
        Some(Served::NotOurs) => paint.bad("NOT LIVE: it does not belong to this controller"),
        Some(Served::Refused) => paint.bad("NOT LIVE: it is refused"),
        Some(Served::Partly) => paint.bad("NOT SERVED IN FULL"),
        _ if without > 0 => paint.bad(&format!("NOT LIVE on {without} of {all} proxies")),
        _ if all == 0 => paint.bad("NOT LIVE: no proxy has it"),
        _ => paint.bad("NOT LIVE"),
    };
    let generation = if why.generation > 0 { format!(" (generation {})", why.generation) } else { String::new() };
    let is_failing = why.live && why.object.acme.iter().any(|host| host.state.is_warning());
    let acme = if is_failing { paint.warn(", but ACME cannot get a certificate") } else { String::new() };
    format!("{}{generation} is {summary}{acme}\n", sanitize(&why.object.reference))
}

fn render(why: &Why, failures: String, wide: bool, paint: Paint) -> String {
    let mut head = headline(why, paint);
    if let Some(stale_reason) = &why.stale_reason {
        head += &format!("  This may describe an earlier version: {}\n", sanitize(stale_reason));
    }
    // The tables list the lagging agents and the state of ACME orders.
    let mut object = ObjectStatus { liveness: None, ..why.object.clone() };
    let in_table: Vec<_> = object.acme.iter().map(|it| format!("host {}: {}", it.host, it.message)).collect();
    object.events.retain(|event| !in_table.contains(&event.message));
    for (reason, message) in object.reasons() {
        head += &format!("  {}: {}\n", paint.warn(&sanitize(&reason)), sanitize(&message));
    }
    for note in object.events.iter().filter(|event| event.kind == EventType::Normal) {
        head += &format!("  {}: {}\n", paint.faint(&sanitize(&note.reason)), sanitize(&note.message));
    }
    if !why.object.addresses.is_empty() {
        head += &format!("  Address: {}\n", sanitize(&why.object.addresses.join(", ")));
    }
    for (name, listener) in &why.object.listeners {
        let routes = count(usize::try_from(listener.attached_routes).unwrap_or(usize::MAX), "route");
        head += &format!("  Listener {}: {routes}\n", sanitize(name));
    }
    let backend = |backend: &BackendStatus| {
        let endpoints = match backend.endpoints.len() {
            0 => styled("none: requests get 503", Paint::bad),
            _ if wide => cell(&backend.endpoints.join(", ")),
            count => cell(&count.to_string()),
        };
        [cell(&backend.service), endpoints]
    };
    let backends: Vec<_> = why.backends.iter().map(backend).collect();
    let mut changes = history::render(&why.changes, wide, paint);
    if !changes.is_empty() {
        changes.insert_str(0, &format!("\n{}\n", paint.strong("LATEST CHANGES")));
    }
    let backends = columns::render(["BACKEND", "READY ENDPOINTS"], &backends, paint);
    let parts = [head, failures, agents(why, wide, paint), backends];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
        + &certificates::render(std::slice::from_ref(&why.object), wide, paint)
        + &changes
}

fn agents(why: &Why, wide: bool, paint: Paint) -> String {
    let with_fleets = wide || why.agents.windows(2).any(|pair| pair[0].fleet != pair[1].fleet);
    let mut agents: Vec<&AgentLiveness> = why.agents.iter().collect();
    let rest = columns::truncate(&mut agents, wide, |at| at.live);
    let row = |at: &AgentLiveness| {
        // An up-to-date agent still does not serve the refused parts of an object.
        let live = match (at.live, why.object.served) {
            (true, Some(Served::Full)) => styled("yes", Paint::good),
            (true, Some(Served::Partly)) => styled("in part", Paint::warn),
            _ => styled("no", Paint::bad),
        };
        let since = at.for_ms.map(|time| format_duration(Duration::from_millis(time))).unwrap_or_default();
        let fleet = if with_fleets { at.fleet.as_str() } else { "" };
        [cell(fleet), cell(&at.agent), cell(&at.node), state_cell(at.state), live, cell(&since), cell(&at.why)]
    };
    let rows: Vec<_> = agents.into_iter().map(row).collect();
    columns::render(["FLEET", "AGENT", "NODE", "STATE", "LIVE", "FOR", "WHY"], &rows, paint)
        + &rest
        + fallback_note(why.agents.iter().map(|at| (at.state, &at.node)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn fields_are_sanitized_and_stale_data_is_never_reported_live() {
        let x = "a\x1b[2J\u{9b}\r\u{202e}";
        let why = json!({
            "live": true, "stale_reason": x, "backends": [{ "service": x, "endpoints": [x] }],
            "agents": [{ "fleet": x, "agent": x, "node": x, "why": x }],
            "object": { "ref": x, "addresses": [x], "acme": [{ "host": x, "message": x }], "events": [
                { "type": "Warning", "reason": "RepeatsTheTable", "message": format!("host {x}: {x}") },
                { "type": "Warning", "reason": x, "message": x }, { "type": "Normal", "reason": x, "message": x },
            ] },
        });
        let text = render(&serde_json::from_value(why).unwrap(), String::new(), true, Paint::plain());
        assert_eq!(text.matches(&sanitize(x)).count(), 15, "{text:?}");
        assert!(!text.contains('\x1b') && text.contains("is UNCERTAIN\n"), "{text:?}");
    }
}
