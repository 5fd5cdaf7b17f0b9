//! With unchanged objects, a proxy of the previous release must understand all that this release pushes. These tests
//! use the schema, stories and examples of that release in `e2e/fixtures`, and none of its binaries.

mod additions;
mod pushed;

use std::path::Path;

use serde_json::Value;

fn schema_of(release: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(release.join("configuration.schema.json")).unwrap()).unwrap()
}
