//! Defines the order in which a request is checked. The proxy, `scalwsctl explain` and `scalwsctl migrate` all follow it.
//!
//! 1. [`find_route`] selects the route.
//! 2. [`RouteChecks`] runs the checks of that route and its policies.
//!
//! Either step may end with a [`Verdict`]. The caller supplies whatever needs state or I/O: ACME challenges, client
//! certificates, limits and credentials.

mod checks;
mod lookup;
mod policy;
mod verdict;

pub use checks::{Check, CheckedRequest, Pending, RouteChecks};
pub use lookup::{Environment, HostSettings, IncomingRequest, MatchedRoute, find_route};
pub use policy::Policy;
pub use verdict::{RuleResponse, Verdict};
