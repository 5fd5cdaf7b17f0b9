//! Tenancy keeps namespaces apart: each host has one owner, and caps limit what a namespace can use.
//!
//! `claims` and `owner` decide among Ingresses. `port_claims` and `port_owner` then decide across both inputs.

pub(crate) mod caps;
pub(crate) mod claims;
pub(crate) mod owner;
pub(crate) mod port_claims;
pub(crate) mod port_owner;
