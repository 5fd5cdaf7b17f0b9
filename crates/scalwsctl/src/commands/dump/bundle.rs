//! The file of a dump: a tar.gz of texts, with a list of what is missing from it.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;

use super::redact::redact;
use crate::commands::check::survey::Seen;
use crate::output::{clean, clean_json};

pub(super) struct Bundle {
    archive: tar::Builder<GzEncoder<File>>,
    /// The time of its files, in seconds since 1970.
    time: u64,
    missing: Vec<String>,
}

impl Bundle {
    /// A new file that only its owner reads.
    pub(super) fn create(path: &Path, time: u64) -> io::Result<Bundle> {
        let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
        let archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        Ok(Bundle { archive, time, missing: Vec::new() })
    }

    /// Adds a text, or why there is none.
    pub(super) fn text(&mut self, name: &str, text: Seen<String>) -> io::Result<()> {
        let text = match text {
            // Whoever gets it prints it. Most of it is JSON, and for the rest its escapes do as well.
            Ok(text) => clean_json(&text),
            Err(error) => {
                self.miss(name, &error.to_string());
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

    /// Adds objects of the API server, redacted.
    pub(super) fn objects(&mut self, name: &str, objects: Seen<impl Into<Value>>) -> io::Result<()> {
        let text = objects.map(Into::into).map(|mut objects| {
            redact(&mut objects);
            format!("{objects:#}\n")
        });
        self.text(&format!("{name}.json"), text)
    }

    pub(super) fn miss(&mut self, what: &str, why: &str) {
        self.missing.push(clean(&format!("{what}: {why}")) + "\n");
    }

    /// Ends the file; gives how many parts are missing.
    pub(super) fn finish(mut self) -> io::Result<usize> {
        self.text("missing.txt", Ok(self.missing.concat()))?;
        self.archive.into_inner()?.finish()?.sync_all()?;
        Ok(self.missing.len())
    }
}
