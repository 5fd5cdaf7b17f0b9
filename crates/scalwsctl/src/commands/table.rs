//! Renders objects as a table, unhealthy ones first.

use status::ObjectStatus;

use super::columns::{self, Tone, cell, toned};
use super::verdict::{Judged as _, Verdict};
use crate::output::Paint;

/// Renders one row per reason, or a single row for a healthy object.
pub(super) fn objects(objects: &[ObjectStatus], wide: bool, paint: Paint) -> String {
    if objects.is_empty() {
        return "no objects\n".to_owned();
    }
    let mut sorted: Vec<&ObjectStatus> = objects.iter().collect();
    sorted.sort_by_cached_key(|&object| (object.verdict(), !lags(object), object.is_not_ours(), &object.reference));
    let rest = columns::shorten(&mut sorted, wide, |object| object.verdict() == Verdict::Accepted && !lags(object));
    let mut rows = Vec::new();
    for object in sorted {
        let tone: Tone = match object.verdict() {
            Verdict::Accepted if object.is_not_ours() => Paint::faint,
            Verdict::Accepted => Paint::good,
            Verdict::Refused => Paint::bad,
            Verdict::Degraded | Verdict::Unsettled => Paint::fair,
        };
        let live = object.liveness.as_ref().map(|on| format!("{}/{}", on.live, on.of)).unwrap_or_default();
        let mut reasons = object.reasons().into_iter().map(|(reason, message)| format!("{reason}: {message}"));
        rows.push([
            cell(&object.reference),
            toned(object.word(), tone),
            if lags(object) { toned(&live, Paint::fair) } else { cell(&live) },
            cell(&if wide { object.addresses.join(",") } else { String::new() }),
            cell(&reasons.next().unwrap_or_default()),
        ]);
        rows.extend(reasons.map(|reason| ["", "", "", "", &reason].map(cell)));
    }
    columns::render(["OBJECT", "VERDICT", "LIVE", "ADDRESS", "REASON"], &rows, paint) + &rest
}

fn lags(object: &ObjectStatus) -> bool {
    object.liveness.as_ref().is_some_and(|on| on.live < on.of.max(1))
}
