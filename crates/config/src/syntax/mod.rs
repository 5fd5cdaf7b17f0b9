//! Parses and validates individual values.

pub(crate) mod domain;
mod lookahead;
pub(crate) mod network;
pub(crate) mod path;
pub(crate) mod pattern;
pub mod text;
