//! Tests the public API of `config`.

mod docs;
mod golden;
mod load;
mod names;
mod standalone;
