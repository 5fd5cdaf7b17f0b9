//! Tests the proxy over loopback sockets, in process and as a binary.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod backend;
mod client;
mod fixture;

mod balancing;
mod binary;
mod bodies;
mod capacity;
mod client_auth;
mod compatibility;
mod compression;
mod connections;
mod draining;
mod error_pages;
mod expansion;
mod fallback;
mod forwarding;
mod gateway_listeners;
mod gateway_routes;
mod grpc_statuses;
mod grpc_web;
mod header_sessions;
mod honest_load;
mod http3;
mod integrity;
mod isolation;
mod listener_options;
mod members;
mod mirrors;
mod nearly_full;
mod newer_listeners;
mod outliers;
mod overload;
mod passthrough;
mod policy;
mod pools;
mod proxy_protocol;
mod proxy_status;
mod reload;
mod request_memory;
mod retries;
mod reuse;
mod rewriting;
mod route_metrics;
mod routing;
mod streams;
mod telemetry;
mod tls;
mod upgrades;
mod validation;
mod views;
