//! The audit log of an API server: what was really asked of it, whatever a controller counts itself.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Seek, SeekFrom};

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;
use tempfile::TempDir;

use super::Settings;

/// What controllers write, with its contents, and when Ingresses are made.
const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: None, resources: [{group: coordination.k8s.io}]}
- {level: Request, verbs: [create, update, patch, delete], users: ['system:serviceaccount:scalws:scalws-controller']}
- {level: Metadata, verbs: [create], resources: [{group: networking.k8s.io, resources: [ingresses]}]}
";

/// A request that was answered.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The name of the object; of an Event, that of the object which it is about.
    pub name: String,
    /// `ingresses`, `ingresses/status` and the like; of an Event, its reason.
    pub what: String,
    /// Whether it came from the service account of docs/reference/controller-rights.yaml.
    pub is_ours: bool,
    /// The HTTP status of the answer.
    pub code: u64,
    /// When it was answered.
    pub at: Timestamp,
}

/// The log, as far as it was read.
#[derive(Debug)]
pub struct Audit {
    folder: TempDir,
    read: u64,
    entries: Vec<Entry>,
}

impl Audit {
    /// An empty one, and the settings of a control plane that writes it.
    ///
    /// # Errors
    /// When there is no room for files.
    pub fn new() -> Result<(Audit, Settings)> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("policy"), POLICY)?;
        let at = folder.path().display();
        let api_server = vec![
            format!("--audit-policy-file={at}/policy"),
            format!("--audit-log-path={at}/log"),
            "--audit-log-maxsize=1000".to_owned(),
        ];
        Ok((Audit { folder, read: 0, entries: Vec::new() }, Settings { api_server, ..Settings::default() }))
    }

    /// Everything up to now.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub fn entries(&mut self) -> Result<&[Entry]> {
        let mut log = BufReader::new(File::open(self.folder.path().join("log"))?);
        log.seek(SeekFrom::Start(self.read))?;
        let mut line = Vec::new();
        while log.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            self.read += line.len() as u64;
            self.entries.push(entry(&serde_json::from_slice(&line)?)?);
            line.clear();
        }
        Ok(&self.entries)
    }
}

fn entry(line: &Value) -> Result<Entry> {
    let text = |path| line.pointer(path).and_then(Value::as_str).unwrap_or_default();
    let (name, what) = match (text("/objectRef/resource"), text("/objectRef/subresource")) {
        ("events", _) => (text("/requestObject/regarding/name"), text("/requestObject/reason").to_owned()),
        (resource, "") => (text("/objectRef/name"), resource.to_owned()),
        (resource, part) => (text("/objectRef/name"), format!("{resource}/{part}")),
    };
    let (is_ours, code) = (line["level"] == "Request", line["responseStatus"]["code"].as_u64().unwrap_or(0));
    Ok(Entry { name: name.to_owned(), what, is_ours, code, at: text("/stageTimestamp").parse()? })
}
