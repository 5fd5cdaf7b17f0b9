//! Describes what a change does to the configuration, for `scalwsctl history` and `scalwsctl diff` (ADR 0011).
//!
//! `summary` compares two configurations, with the help of `routes`. `recorder` applies it to each publication, and
//! `preview` to a copy of the engine, which `memory_guard` bounds. `store` keeps the history across restarts.

mod address_ranges;
mod fields;
pub(crate) mod memory_guard;
pub(crate) mod preview;
pub(crate) mod recorder;
pub(crate) mod route_list;
mod routes;
mod service_ports;
pub(crate) mod store;
mod summary;

pub(crate) use fields::changed_fields;
