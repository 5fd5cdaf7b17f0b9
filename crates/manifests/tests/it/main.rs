//! Tests parsing, scanning and watching of manifests.

#![allow(clippy::unwrap_used, reason = "tests panic on failure")]

mod hostile;
mod parse;
mod watch;
