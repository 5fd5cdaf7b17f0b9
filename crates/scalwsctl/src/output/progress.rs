//! Shows the current step of a long command on one line of standard error, if that is a terminal.

use std::io::{IsTerminal as _, Write as _, stderr};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns to the start of the line and erases it.
const ERASE: &str = "\r\x1b[K";

static IS_ENABLED: LazyLock<bool> =
    LazyLock::new(|| stderr().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb"));
static IS_SHOWN: AtomicBool = AtomicBool::new(false);

/// Replaces the line. `step` must be short, because a line that wraps cannot be erased.
pub(crate) fn show(step: &str) {
    if *IS_ENABLED {
        IS_SHOWN.store(true, Ordering::Relaxed);
        let _ = stderr().write_all(format!("{ERASE}{step}...").as_bytes());
    }
}

/// Shows `step` with the share of `items` that has been taken.
pub(crate) fn track<I: ExactSizeIterator>(step: &'static str, items: I) -> impl Iterator<Item = I::Item> {
    let total = items.len();
    items.enumerate().map(move |(done, item)| {
        if done.is_multiple_of(total.div_ceil(100)) {
            show(&format!("{step} ({}%)", done * 100 / total));
        }
        item
    })
}

/// Erases the line before other output.
pub(super) fn clear() {
    let was_shown = IS_SHOWN.swap(false, Ordering::Relaxed);
    if was_shown {
        let _ = stderr().write_all(ERASE.as_bytes());
    }
}
