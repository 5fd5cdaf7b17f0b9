//! The ScalWS proxy: listeners, forwarding, pools, TLS and the admin API.
//!
//! [`loader`] turns resources into a [`snapshot::Snapshot`], which [`service`] looks at for every request. Member sets live
//! beside it ([`members`]), so that they change without a reload.

pub mod admin;
pub mod body;
pub mod build;
pub mod check;
pub mod cli;
pub mod clock;
pub mod connection;
pub mod dns;
pub mod edge;
pub mod forward;
pub mod head_guard;
pub mod headers;
pub mod keys;
pub mod listeners;
pub mod listening;
pub mod loader;
pub mod member;
mod member_stream;
pub mod members;
pub mod metrics;
pub mod not_live;
mod pipe;
// Never in an optimised build: one of the whole workspace has the features of its tests.
pub mod os;
#[cfg(all(feature = "poison", debug_assertions))]
pub mod poison;
pub mod policy;
pub mod pool;
pub mod proxy;
pub mod proxy_protocol;
pub mod route;
pub mod run;
pub mod service;
pub mod snapshot;
pub mod standalone;
pub mod state;
pub mod tls;
pub mod trace;
pub mod tunnel;
pub mod watch;
pub mod worker;
