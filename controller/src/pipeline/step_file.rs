//! Keeps the running translation step in a file, so that the next process knows what this one was doing when it died.

use std::fs::File;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::quarantine::Entry;

/// One call of the engine.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Step {
    /// What is added to the quarantine if the process does not survive the step.
    pub(super) entry: Option<Entry>,
}

/// The first line of the file is the running [`Step`], or empty. It is never synced, because it only has to outlive
/// the process. The default writes nothing.
#[derive(Debug, Default)]
pub(super) struct StepFile(Option<File>);

impl StepFile {
    /// Also returns the step that the previous process did not finish.
    pub(super) fn open(path: &Path) -> (StepFile, Option<Step>) {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        let unfinished = text.lines().next().and_then(|line| serde_json::from_str(line).ok());
        let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path);
        (StepFile(file.inspect_err(warn).ok()), unfinished)
    }

    pub(super) fn set(&self, step: Option<&Step>) {
        let Some(file) = &self.0 else { return };
        let mut line = step.and_then(|step| serde_json::to_vec(step).ok()).unwrap_or_default();
        line.push(b'\n');
        if let Err(error) = file.write_all_at(&line, 0) {
            warn(&error);
        }
    }
}

fn warn(error: &std::io::Error) {
    tracing::warn!(%error, repeats = true, "failed to record a translation step; a crash will not be quarantined");
}
