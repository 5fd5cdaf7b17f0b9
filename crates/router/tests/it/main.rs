//! Tests the public API of `router`.

mod against_naive;
mod path_encoding;
mod stories;
