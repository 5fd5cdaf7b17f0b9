//! Compacts the configuration journal in the background.

use std::io;

use proxy_api::{Compacted, Lines};

use super::Driver;
use crate::core::{File, Input};

impl Driver {
    /// Writes the new journal, synchronously at startup and on a blocking thread afterward.
    pub(super) fn compact(&mut self, content: Lines) {
        let work = self.volume.compaction(content);
        if !self.started {
            return self.compacted(work.run());
        }
        let done = self.compacted.sender.clone();
        tokio::spawn(async move {
            let work = tokio::task::spawn_blocking(move || work.run());
            // Report even a panic, because the configuration lane waits for the result.
            let result = work.await.unwrap_or_else(|e| Err(io::Error::other(e)));
            let _gone = done.send(result).await;
        });
    }

    /// Renames the new journal into place. This runs on the driver's task so that a leftover thread cannot recreate the
    /// journal after the driver has stopped.
    pub(super) fn compacted(&mut self, result: io::Result<Compacted>) {
        #[cfg(all(feature = "faults", debug_assertions))]
        self.faults.before_effect();
        let adopted = result.and_then(|compacted| {
            let len = compacted.len();
            self.volume.adopt(compacted).map(|old| (len, old))
        });
        let len = match adopted {
            Ok((len, old)) => {
                // Closing the old file frees its memory, which can be slow.
                drop(tokio::task::spawn_blocking(move || drop(old)));
                Some(len)
            }
            Err(e) => {
                tracing::error!(error = %e, repeats = true, "failed to compact the configuration journal");
                None
            }
        };
        self.complete(Input::Replaced { file: File::Config, len });
    }
}
