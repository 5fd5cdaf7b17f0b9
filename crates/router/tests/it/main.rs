//! Tests the public API of `router`.

mod against_naive;
mod budget;
mod path_encoding;
mod stories;
