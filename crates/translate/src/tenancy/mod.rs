//! Tenancy keeps namespaces apart: each host has one owner, and a budget limits what a namespace can use.
//!
//! `claims` and `owner` decide among Ingresses. `port_claims` and `port_owner` then decide across both inputs.
//! `cost` estimates the memory of an object, `admission` applies the budget of a namespace, and `fleet_budget` the total.

pub(crate) mod admission;
pub(crate) mod claims;
pub(crate) mod cost;
pub(crate) mod fleet_budget;
pub(crate) mod owner;
pub(crate) mod port_claims;
pub(crate) mod port_owner;
