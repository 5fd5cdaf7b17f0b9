//! Records the objects of the stories among the fixtures of a release, as inputs for the checks of later releases.

use std::fs::File;
use std::io::Write;

use anyhow::Result;
use serde_json::Value;

/// A larger step repeats one object or value many times, and adds no field to the configuration.
const BYTES_MAX: usize = 16 << 10;

/// Appends the objects of one step as a line of JSON, if `RECORD_RELEASE` names a version.
pub(super) fn record(objects: &[Value]) -> Result<()> {
    let Ok(version) = std::env::var("RECORD_RELEASE") else { return Ok(()) };
    let line = serde_json::to_string(objects)? + "\n";
    if line.len() > BYTES_MAX {
        return Ok(());
    }

    let path = testkit::release(&version).join("inputs/ingress-stories.jsonl");
    Ok(File::options().create(true).append(true).open(path)?.write_all(line.as_bytes())?)
}
