//! This module runs Pebble, the ACME test CA of Let's Encrypt, with real HTTP-01 validation.

mod dns;
mod pebble;

pub use pebble::{Counts, Pebble, PebbleOptions};
