//! Tenancy keeps namespaces apart: each host has one owner, and a budget limits what a namespace can use.
//!
//! `claims` and `port_claims` index the claims of Ingresses and of the Gateway API. `owner` gives a host to one of the
//! namespaces that `domains` allows, unless another has a `reservation`. `port_owner` then applies that owner's
//! `host_grants` on each port, and `solvers` finds the listener on which an Ingress answers ACME challenges.
//! `required_policies` finds the RoutePolicies that the fleet demands, and `login_hosts` the hosts that need an
//! assignment for authentication.
//! `cost` estimates the memory of an object, `namespace_budget` applies the budget of a namespace, and `fleet_budget`
//! the total, both through `limits`. `shared_data` tracks the data that objects use in other namespaces. `refusal`
//! decides what an object beyond a budget keeps.

pub(crate) mod claims;
pub(crate) mod cost;
pub(crate) mod domains;
pub(crate) mod fleet_budget;
pub(crate) mod host_grants;
mod limits;
pub(crate) mod login_hosts;
pub(crate) mod namespace_budget;
pub(crate) mod owner;
pub(crate) mod port_claims;
pub(crate) mod port_owner;
pub(crate) mod refusal;
pub(crate) mod required_policies;
pub(crate) mod reservation;
mod shared_data;
pub(crate) mod solvers;
