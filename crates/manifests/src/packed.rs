//! Stores a JSON value as text, for callers that keep many objects.

use std::sync::Arc;

use serde_json::Value;

use crate::node;

/// A JSON value as compact text, which takes about a tenth of the memory of a [`Value`]. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packed(Arc<str>);

impl Packed {
    /// Packs a value that came from a parser, and so is within the nesting limit of `serde_json`.
    pub fn new(value: &Value) -> Packed {
        Packed(value.to_string().into())
    }

    /// Parses the value again.
    pub fn value(&self) -> Value {
        node::from_json(&self.0)
    }
}
