//! Counts the changes of a fleet that were, or were not, live on all ready proxies within one second.

use std::collections::VecDeque;

use push::Version;

use super::change_log::Change;

/// The objective, from the moment at which the controller sees a change.
const OBJECTIVE_US: u64 = 1_000_000;

#[derive(Clone, Debug, Default)]
pub(in crate::report) struct Timeliness {
    /// At most those of one second, or of a failover.
    pending: VecDeque<Change>,
    pub(in crate::report) on_time: u64,
    pub(in crate::report) late: u64,
}

impl Timeliness {
    /// Starts to time a change, unless it has been counted.
    pub(super) fn start(&mut self, change: &mut Change) {
        if !change.is_counted {
            change.is_counted = true;
            self.pending.push_back(*change);
        }
    }

    /// Returns whether a change has not been counted yet.
    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Counts the changes that are live or overdue, given the version and member version of each ready proxy. Without
    /// any, the pending changes do not count. A change that becomes live between two calls counts at the second, so
    /// none is taken for faster than it was.
    pub(super) fn check(&mut self, applied: impl Iterator<Item = (Version, u64)>, now_us: u64) {
        if self.pending.is_empty() {
            return;
        }
        let Some((version, member_version)) = applied.reduce(|a, b| (a.0.min(b.0), a.1.min(b.1))) else {
            return self.pending.clear();
        };
        self.pending.retain(|change| {
            if now_us > change.seen_us + OBJECTIVE_US {
                self.late += 1;
            } else if change.version <= version && change.member_version <= member_version {
                self.on_time += 1;
            } else {
                return true;
            }
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use proxy_api::Digest;
    use push::fleet::Published;

    use super::*;
    use crate::report::proxies::change_log::ChangeLog;

    /// Returns the counts for a change at time 0 that each proxy applies at its time.
    fn counts(applied_us: &[u64]) -> (u64, u64) {
        let version = Version { epoch: 1, generation: 2 };
        let mut timeliness = Timeliness::default();
        let root = Digest([0; 32]);
        let mut log = ChangeLog::default();
        log.published(
            &Published { version, root, member_version: 0, member_root: root, missing_secrets: Vec::new() },
            1,
            0,
        );
        timeliness.start(log.latest_mut().unwrap());
        for now_us in [250_000, 750_000, 1_250_000, 2_000_000] {
            let applied = applied_us.iter().map(|&at| if at <= now_us { version } else { Version::default() });
            timeliness.check(applied.map(|version| (version, 0)), now_us);
        }
        (timeliness.on_time, timeliness.late)
    }

    #[test]
    fn a_change_counts_once_and_the_slowest_ready_proxy_decides() {
        assert_eq!(counts(&[0, 500_000]), (1, 0));
        assert_eq!(counts(&[0, 1_100_000]), (0, 1));
        assert_eq!(counts(&[u64::MAX, 0]), (0, 1), "a change that never arrives is late");
        assert_eq!(counts(&[]), (0, 0));
    }
}
