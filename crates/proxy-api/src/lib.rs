//! This crate defines the interface between the agent and `scalwsd`.
//!
//! - [`admin`] has the types and the client of the admin API.
//! - [`journal`] has the files on the shared volume.
//! - [`digest`] has the content addresses of resources and member sets.
//! - [`ticket_keys`] has the fleet's keys for TLS session tickets.
//! - [`traffic`] has the sample of requests that a staged rollout compares.
//!
//! Kinds, names and bodies are opaque here, so an older agent can relay what a newer controller sends.

pub mod admin;
pub mod digest;
pub mod journal;
pub mod ticket_keys;
pub mod traffic;

pub use admin::AdminClient;
pub use digest::{Digest, Key, MemberTree, Place, Tree};
pub use journal::*;
