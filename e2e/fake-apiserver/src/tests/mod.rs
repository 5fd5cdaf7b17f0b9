//! Tests the server through its public API.

mod faults;
mod fixture;
mod list_watch;
mod script;
mod watches;
