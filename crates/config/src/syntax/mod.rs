//! Parses and validates individual values.

pub mod address;
pub(crate) mod automaton;
pub(crate) mod domain;
mod lookahead;
pub(crate) mod network;
pub(crate) mod path;
pub(crate) mod pattern;
pub(crate) mod pattern_error;
mod regex_cost;
mod required_text;
pub mod text;
