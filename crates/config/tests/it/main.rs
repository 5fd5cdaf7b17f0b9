//! Tests the public API of `config`.

mod docs;
mod gateway_api;
mod golden;
mod load;
mod names;
mod regex;
mod standalone;
