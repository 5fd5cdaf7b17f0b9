//! Renders objects as a table, unhealthy ones first.

use status::ObjectStatus;

use super::Paint;
use super::columns::{self, Style, cell, styled};
use super::health::{Health, StatusExt as _};

/// Renders one row per reason, or a single row for a healthy object.
pub(crate) fn render(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    if objects.is_empty() {
        return "no objects\n".to_owned();
    }
    let mut sorted: Vec<&ObjectStatus> = objects.iter().collect();
    sorted.sort_by_cached_key(|&object| (object.health(), !lags(object), object.is_not_ours(), &object.reference));
    let rest = columns::truncate(&mut sorted, wide, |object| object.health() == Health::Accepted && !lags(object));
    let mut rows = Vec::new();
    for object in sorted {
        let style: Style = match object.health() {
            Health::Accepted if object.is_not_ours() => Paint::faint,
            Health::Accepted => Paint::good,
            Health::Refused => Paint::bad,
            Health::Degraded | Health::Unsettled => Paint::warn,
        };
        let live = object.liveness.as_ref().map(|on| format!("{}/{}", on.live, on.of)).unwrap_or_default();
        let mut reasons = object.reasons().into_iter().map(|(reason, message)| format!("{reason}: {message}"));
        rows.push([
            cell(&object.reference),
            styled(object.word(), style),
            if lags(object) { styled(&live, Paint::warn) } else { cell(&live) },
            cell(&if wide { object.addresses.join(",") } else { String::new() }),
            cell(&reasons.next().unwrap_or_default()),
        ]);
        rows.extend(reasons.map(|reason| ["", "", "", "", &reason].map(cell)));
    }
    columns::render(["OBJECT", "RESULT", "LIVE", "ADDRESS", "REASON"], &rows, paint) + &rest
}

fn lags(object: &ObjectStatus) -> bool {
    object.liveness.as_ref().is_some_and(|on| on.live < on.of.max(1))
}
