//! Injects crashes for tests, in debug builds with the `faults` feature only.
//!
//! `SCALWS_FAULT=kill@N` aborts the process before its Nth effect. `kill-by@PATH` waits for that file to appear and
//! counts down from the number in it. The process that aborts removes the file, so it triggers only once.

use std::path::PathBuf;

pub(super) struct Faults {
    effects: u64,
    kill_at: Option<u64>,
    trigger: Option<PathBuf>,
}

impl Faults {
    pub(super) fn from_environment() -> Faults {
        let text = std::env::var("SCALWS_FAULT").unwrap_or_default();
        let kill_at = text.strip_prefix("kill@").and_then(|n| n.parse().ok());
        Faults { effects: 0, kill_at, trigger: text.strip_prefix("kill-by@").map(PathBuf::from) }
    }

    pub(super) fn before_effect(&mut self) {
        if let (None, Some(trigger)) = (self.kill_at, &self.trigger) {
            let steps = std::fs::read_to_string(trigger).ok().and_then(|text| text.trim().parse::<u64>().ok());
            self.kill_at = steps.map(|steps| self.effects + steps);
        }
        self.effects += 1;
        if Some(self.effects) == self.kill_at {
            // Removal fails if another agent has already consumed the trigger.
            if self.trigger.as_ref().is_none_or(|trigger| std::fs::remove_file(trigger).is_ok()) {
                std::process::abort();
            }
            self.kill_at = None;
        }
    }
}
