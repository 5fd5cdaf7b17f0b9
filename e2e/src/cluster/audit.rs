//! The API server's audit log shows which requests a controller really made.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Seek, SeekFrom};

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;
use tempfile::TempDir;

use super::Settings;

/// Logs the controller's writes with their bodies, and the creation of Ingresses.
const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: None, resources: [{group: coordination.k8s.io}]}
- {level: Request, verbs: [create, update, patch, delete], users: ['system:serviceaccount:scalws:scalws-controller']}
- {level: Metadata, verbs: [create], resources: [{group: networking.k8s.io, resources: [ingresses]}]}
";

/// A completed API request.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The object's name. For an Event, the name of the object it regards.
    pub name: String,
    /// The resource, such as `ingresses/status`. For an Event, its reason.
    pub what: String,
    /// Whether the controller's service account made the request.
    pub is_ours: bool,
    /// The response status code.
    pub code: u64,
    /// When the response was sent.
    pub at: Timestamp,
}

/// An incremental reader of the audit log.
#[derive(Debug)]
pub struct Audit {
    dir: TempDir,
    read: u64,
    entries: Vec<Entry>,
}

impl Audit {
    /// Returns a reader and the control plane settings that enable its log.
    pub fn new() -> Result<(Audit, Settings)> {
        let dir = tempfile::tempdir()?;
        fs::write(dir.path().join("policy"), POLICY)?;
        let at = dir.path().display();
        let api_server = vec![
            format!("--audit-policy-file={at}/policy"),
            format!("--audit-log-path={at}/log"),
            "--audit-log-maxsize=1000".to_owned(),
        ];
        Ok((Audit { dir, read: 0, entries: Vec::new() }, Settings { api_server, ..Settings::default() }))
    }

    /// Returns all entries written so far.
    pub fn entries(&mut self) -> Result<&[Entry]> {
        let mut log = BufReader::new(File::open(self.dir.path().join("log"))?);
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
