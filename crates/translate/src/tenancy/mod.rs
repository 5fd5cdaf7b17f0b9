//! Tenancy keeps namespaces apart: each host has one owner, and caps limit what a namespace can use.

pub(crate) mod caps;
pub(crate) mod claims;
pub(crate) mod owner;
