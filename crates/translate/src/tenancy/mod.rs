//! Tenancy keeps namespaces apart: each host has one owner, and a budget limits what a namespace can use.
//!
//! `claims` and `port_claims` index the claims of Ingresses and of the Gateway API. `owner` gives a host to one of the
//! namespaces that `domains` allows. `port_owner` then applies that owner's `host_grants` on each port.
//! `required_policies` finds the RoutePolicies that the fleet demands, and `shared_hosts` the hosts that are unsafe for
//! authentication.
//! `cost` estimates the memory of an object, `namespace_budget` applies the budget of a namespace, and `fleet_budget`
//! the total. `refusal` decides what an object beyond them keeps.

pub(crate) mod claims;
pub(crate) mod cost;
pub(crate) mod domains;
pub(crate) mod fleet_budget;
pub(crate) mod host_grants;
pub(crate) mod namespace_budget;
pub(crate) mod owner;
pub(crate) mod port_claims;
pub(crate) mod port_owner;
pub(crate) mod refusal;
pub(crate) mod required_policies;
pub(crate) mod shared_hosts;
