//! Writes a support bundle as a tar.gz archive that lists its missing parts.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;

use super::redact::redact;
use crate::commands::check::snapshot::Fetched;
use crate::output::{sanitize, sanitize_json};

pub(super) struct Bundle {
    archive: tar::Builder<GzEncoder<File>>,
    /// The modification time of the entries, in Unix seconds.
    time: u64,
    missing: Vec<String>,
}

impl Bundle {
    /// Creates a new archive with mode 0600.
    pub(super) fn create(path: &Path, time: u64) -> io::Result<Bundle> {
        let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        let archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        Ok(Bundle { archive, time, missing: Vec::new() })
    }

    /// Adds a text file, or records why it is missing.
    pub(super) fn text(&mut self, name: &str, text: Fetched<String>) -> io::Result<()> {
        let text = match text {
            // The recipient may print the file. JSON escapes are harmless in the other files too.
            Ok(text) => sanitize_json(&text),
            Err(error) => {
                self.record_missing(name, &error.to_string());
                return Ok(());
            }
        };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.time);
        self.archive.append_data(&mut header, format!("scalws-dump/{name}"), text.as_bytes())
    }

    /// Adds redacted Kubernetes objects.
    pub(super) fn objects(&mut self, name: &str, objects: Fetched<impl Into<Value>>) -> io::Result<()> {
        let text = objects.map(Into::into).map(|mut objects| {
            redact(&mut objects);
            format!("{objects:#}\n")
        });
        self.text(&format!("{name}.json"), text)
    }

    pub(super) fn record_missing(&mut self, what: &str, why: &str) {
        self.missing.push(sanitize(&format!("{what}: {why}")) + "\n");
    }

    /// Finishes the archive and returns the number of missing parts.
    pub(super) fn finish(mut self) -> io::Result<usize> {
        self.text("missing.txt", Ok(self.missing.concat()))?;
        self.archive.into_inner()?.finish()?.sync_all()?;
        Ok(self.missing.len())
    }
}
