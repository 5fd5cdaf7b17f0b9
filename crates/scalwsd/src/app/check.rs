//! `scalwsd check` loads a configuration without opening sockets and reports what is not live.
//!
//! For a volume, it prints each resource before loading it, so that the agent can identify the cause of a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use config::{Kind, Name, ResourceId};
use proxy_api::admin::CheckLine;
use proxy_api::{CONFIG_FILE, JournalReader, KEYS_DIR, Key};

use super::cli::Check;
use crate::protocol::body::Buffers;
use crate::reload::standalone::ConfigFile;
use crate::reload::state::{Bodies, Builder, Change, State};
use crate::reload::watchdog::{self, Watchdog};
use crate::resource::{Faults, Keys};
use crate::tls::Tls;
use crate::upstream::dns::Resolver;
use crate::upstream::member_sets::Members;

const LIVE: u8 = 0;
const NOT_LIVE: u8 = 1;
const REJECTED: u8 = 2;

/// Runs the check and returns the exit code. Fails only if `out` cannot be written.
pub(super) fn check(options: &Check, out: &mut impl Write) -> std::io::Result<u8> {
    let result = match (&options.file, &options.volume) {
        (Some(file), _) => check_file(file),
        (None, Some(volume)) => check_volume(volume, options, out)?,
        (None, None) => Err(vec!["specify a file or --volume".to_owned()]),
    };
    let quiet = options.file.is_none();
    let (code, lines) = match result {
        Err(errors) => (REJECTED, errors),
        Ok(faults) if faults.is_empty() => (LIVE, vec!["everything is live".to_owned()]),
        Ok(faults) => (
            NOT_LIVE,
            faults.iter().map(|(name, fault)| format!("{name}: {}: {}", fault.code, fault.message)).collect(),
        ),
    };
    for line in lines {
        // The agent parses standard output, so results go to the log.
        if quiet {
            tracing::info!(result = %line, "configuration checked");
        } else {
            writeln!(out, "{line}")?;
        }
    }
    Ok(code)
}

fn builder(keys: Keys) -> Result<Builder, Vec<String>> {
    let tls = Tls::new().map_err(|e| vec![e.to_string()])?;
    Ok(Builder {
        tls: Arc::new(tls),
        members: Arc::new(Members::default()),
        resolver: Arc::new(Resolver::default()),
        keys,
        buffers: Buffers::none(),
        outliers: Arc::default(),
        rate_limit_store: Arc::default(),
    })
}

fn check_file(path: &Path) -> Result<Faults, Vec<String>> {
    let read = ConfigFile::new(path).read()?;
    let builder = builder(Keys::Memory(read.keys.clone()))?;
    let mut state = State::default();
    state.apply(read.changes(), &builder, &read)?;
    Ok(state.faults().clone())
}

fn check_volume(volume: &Path, options: &Check, out: &mut impl Write) -> std::io::Result<Result<Faults, Vec<String>>> {
    let journal = volume.join(CONFIG_FILE);
    let resources = match resources(&journal, options) {
        Ok(resources) => resources,
        Err(error) => return Ok(Err(vec![error])),
    };
    let builder = match builder(Keys::Directory(volume.join(KEYS_DIR))) {
        Ok(builder) => builder,
        Err(errors) => return Ok(Err(errors)),
    };
    let skipped: BTreeSet<&str> = options.skip.iter().map(String::as_str).collect();
    let mut state = State::default();
    let mut errors = Vec::new();
    let mut loaded = 0;
    let watchdog = Watchdog::default();
    // `Kind::ALL` is in dependency order.
    for kind in Kind::ALL {
        for (key, body) in resources.iter().filter(|(key, _)| *key.kind == *kind.as_str()) {
            if skipped.contains(key.to_string().as_str()) {
                continue;
            }
            print(out, &CheckLine::Put { kind: key.kind.to_string(), name: key.name.to_string() })?;
            let id = ResourceId { kind, name: Name::from_wire(&*key.name) };
            // A panic needs no guard here: it exits the process before more is printed.
            let _armed = watchdog.arm(watchdog::CHECK_TIMEOUT);
            match state.apply(vec![Change { id, bytes: Some(body.clone()) }], &builder, &InMemory(&resources)) {
                Ok(()) => loaded += 1,
                Err(more) => errors.extend(more),
            }
        }
    }
    print(out, &CheckLine::Done { loaded })?;
    Ok(if errors.is_empty() { Ok(state.faults().clone()) } else { Err(errors) })
}

struct InMemory<'a>(&'a BTreeMap<Key, Bytes>);

impl Bodies for InMemory<'_> {
    fn body(&self, id: &ResourceId) -> std::io::Result<Option<Bytes>> {
        Ok(self.0.get(&Key::new(id.kind.as_str(), id.name.as_str())).cloned())
    }
}

/// Returns the resources of the requested commit, or of the last accepted one.
fn resources(journal: &Path, options: &Check) -> Result<BTreeMap<Key, Bytes>, String> {
    let (mut reader, accepted) = JournalReader::open(journal).map_err(|e| format!("{}: {e}", journal.display()))?;
    let mut resources = BTreeMap::new();
    for key in accepted.map(|_| reader.keys()).into_iter().flatten() {
        let body = reader.body(key).map_err(|e| format!("{}: {e}", journal.display()))?;
        resources.extend(body.map(|body| (key.clone(), body)));
    }
    if let (Some(id), Some(commit)) = (&options.journal, options.commit) {
        let changes = reader.read_to(id, commit).and_then(|staged| reader.changes(&staged));
        for change in changes.map_err(|e| e.to_string())? {
            match change.body {
                Some(body) => resources.insert(change.key, body),
                None => resources.remove(&change.key),
            };
        }
    }
    Ok(resources)
}

/// Flushes each line, because the next load may crash.
fn print(out: &mut impl Write, line: &CheckLine) -> std::io::Result<()> {
    serde_json::to_writer(&mut *out, line)?;
    out.write_all(b"\n")?;
    out.flush()
}
