//! Looks for damage to the volume and asks the core to repair it.

use proxy_api::admin::codes;

use super::Driver;
use crate::core::{File, Input};

/// The maximum number of checks that are skipped between repairs.
const MAX_PAUSE: u32 = 30;

/// Spaces out repairs while the damage persists, for example because the volume is too full for a new journal.
#[derive(Debug, Default)]
pub(super) struct RepairBackoff {
    pause: u32,
    remaining: u32,
}

impl RepairBackoff {
    /// Returns whether to repair in this check.
    fn is_due(&mut self, is_damaged: bool) -> bool {
        if !is_damaged {
            *self = RepairBackoff::default();
            return false;
        }
        if self.remaining > 0 {
            self.remaining -= 1;
            return false;
        }
        self.remaining = self.pause;
        self.pause = (self.pause * 2).clamp(1, MAX_PAUSE);
        true
    }
}

impl Driver {
    /// Repairs the files that another process has changed, or that `scalwsd` has failed to read.
    pub(super) fn check_volume(&mut self) {
        let reports = |code: &str| self.agent.core.not_live().iter().any(|entry| entry.code == code);
        let unreadable = reports(codes::VOLUME);
        let key_missing = reports(codes::KEY_MISSING);
        let [config, members, keys] = &mut self.repairs;
        let config = config.is_due(self.volume.is_damaged(File::Config) || unreadable);
        let members = members.is_due(self.volume.is_damaged(File::Members));
        let keys = keys.is_due(self.volume.keys_changed() || key_missing);
        for (is_due, file) in [(config, File::Config), (members, File::Members)] {
            if is_due {
                tracing::warn!(?file, "journal is damaged; rewriting it from memory");
                self.complete(Input::Damaged(file));
            }
        }
        if keys {
            match self.volume.verify_keys() {
                Ok(valid) => {
                    let lost = self.agent.core.secrets().difference(&valid).count();
                    if lost > 0 {
                        tracing::warn!(lost, "key files are missing or damaged; requesting them from the controller");
                        self.complete(Input::Keys(valid));
                    }
                }
                Err(error) => tracing::error!(%error, repeats = true, "failed to verify the key files"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repairs_back_off_while_the_damage_persists() {
        let mut backoff = RepairBackoff::default();
        let due: Vec<u32> = (0..100).filter(|_| backoff.is_due(true)).collect();
        assert_eq!(due, [0, 1, 3, 6, 11, 20, 37, 68, 99]);
        assert!(!backoff.is_due(false));
        assert!(backoff.is_due(true));
    }
}
