//! The proxy over real sockets on loopback: one worker in this process, backends and clients beside it.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod backend;
mod client;
mod site;

mod balancing;
mod bodies;
mod client_auth;
mod draining;
mod edge;
mod error_pages;
mod forwarding;
mod listening;
mod loading;
mod members;
mod mirrors;
mod passthrough;
mod policy;
mod pools;
mod recording;
mod retries;
mod rewriting;
mod semantics;
mod tls;
mod websocket;
