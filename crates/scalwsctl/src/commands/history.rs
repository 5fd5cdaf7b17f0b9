//! `scalwsctl history` lists the latest changes with their effects.

use std::time::Duration;

use anyhow::Result;
use status::{ChangeRecord, Effect, EffectKind};

use crate::cli::{HistoryArguments, reference};
use crate::client::{ClientError, Controller, Target};
use crate::exit_code::{SUCCESS, USAGE};
use crate::output::{Paint, format_duration, print_error, sanitize, show};

/// The number of effects that a change lists, unless the output is wide.
const EFFECTS_MAX: usize = 5;

pub(super) async fn run(target: &Target, arguments: &HistoryArguments) -> Result<u8> {
    let mut query = vec![("limit", arguments.limit.to_string())];
    if arguments.object.is_empty() {
        query.extend(arguments.namespace.clone().map(|namespace| ("namespace", namespace)));
    } else {
        match reference::object(&arguments.object.join("/"), arguments.namespace.as_deref(), target.default_namespace())
        {
            Ok(object) => query.push(("object", object)),
            Err(error) => {
                print_error(&error);
                return Ok(USAGE);
            }
        }
    }
    query.extend(arguments.host.clone().map(|host| ("host", host)));
    query.extend(arguments.fleet.clone().map(|fleet| ("fleet", fleet)));
    let object = query.iter().find(|(key, _)| *key == "object").map(|(_, object)| status::namespace_of(object));
    let mut controller = Controller::announced(target.clone()).or_tenant(object.or(arguments.namespace.as_deref()));
    let changes = controller.with_retries(async |at| fetch(at, &query).await).await?;
    show(arguments.output, &changes, |wide, paint| {
        if changes.is_empty() { "The history has no such change.\n".to_owned() } else { render(&changes, wide, paint) }
    })?;
    Ok(SUCCESS)
}

pub(super) async fn fetch(
    controller: &mut Controller,
    query: &[(&str, String)],
) -> Result<Vec<ChangeRecord>, ClientError> {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
    controller.get(&format!("/v1/history?{query}")).await?.read()
}

pub(super) fn render(changes: &[ChangeRecord], wide: bool, paint: Paint) -> String {
    let mut out = String::new();
    for change in changes {
        let mut head = format!("{} {}", change.object, change.action);
        head.extend((change.generation > 0).then(|| format!(" (generation {})", change.generation)));
        head.extend((!change.manager.is_empty()).then(|| format!(" by {}", change.manager)));
        let live =
            change.live_after_ms.map(|ms| format!(", live after {}", format_duration(Duration::from_millis(ms))));
        let live = live
            .unwrap_or_else(|| if change.object.starts_with("ProxyFleet/") { "" } else { ", not live yet" }.to_owned());
        out += &format!("{}  {}{live}\n", paint.faint(&sanitize(&change.time)), paint.strong(&sanitize(&head)));
        let listed = if wide { change.effects.len() } else { change.effects.len().min(EFFECTS_MAX) };
        for effect in &change.effects[..listed] {
            out += &format!("    {}\n", render_effect(effect, &change.object, paint));
        }
        match change.omitted + change.effects.len() - listed {
            0 => {}
            more => out += &format!("    and {more} more\n"),
        }
    }
    out
}

/// Renders one line. It names the effect's object unless that is `cause`.
pub(super) fn render_effect(effect: &Effect, cause: &str, paint: Paint) -> String {
    let mut line =
        if effect.host.is_empty() { effect.message.clone() } else { format!("{} {}", effect.host, effect.message) };
    line.extend((!effect.object.is_empty() && effect.object != cause).then(|| format!(" [{}]", effect.object)));
    let line = sanitize(&line);
    match effect.kind {
        EffectKind::ProtectionLost | EffectKind::Conflict | EffectKind::Warning => paint.bad(&format!("! {line}")),
        EffectKind::HostRemoved | EffectKind::RouteRemoved => paint.warn(&format!("- {line}")),
        EffectKind::HostAdded | EffectKind::RouteAdded => paint.good(&format!("+ {line}")),
        EffectKind::RouteRedirected | EffectKind::Changed => format!("~ {line}"),
    }
}
