//! Matches requests to routes and decides whether they are admitted, without I/O.
//!
//! A [`Router`] has one [`HostTable`] per listener and domain, merged from the [`Fragment`]s that claim it. The match
//! with the lowest [`config::OrderKey`] wins, even if its fragment's body is invalid. Fragments with a hostname
//! are indexed separately and tried first. Callers first normalize the request with [`authority()`] and [`normalize`].
//!
//! - `authority`, `forwarded`, `networks`, `subrequest`: identify the host and the client.
//! - `cookies`: splits the `Cookie` header, for the proxy too.
//! - `handling`: the order of all checks for a request. **Start here.**
//! - `routing`: find the route.
//! - `rules`: find the rule of a policy that responds instead of the route.
//! - `template`, `rewrite`, `redirect`, `canary`, `cors`: evaluate the route's settings for the request.

mod authority;
mod canary;
pub mod cookies;
pub mod cors;
mod forwarded;
mod handling;
mod networks;
pub mod redirect;
mod rewrite;
mod routing;
mod rules;
mod shared_map;
pub mod subrequest;
mod template;

pub use authority::{AuthorityError, authority};
pub use canary::{CanaryDecision, CanaryRule};
pub use config::{Captures, MatchBudget, OverBudget, PathError, normalize};
pub use forwarded::{Hop, TrustedProxies};
pub use handling::{
    Check, CheckedRequest, EarlyResponse, Environment, HostSettings, IncomingRequest, MatchedRoute, Pending, Policy,
    Reason, Responder, RouteChecks, RuleResponse, find_route, without_headers, without_password,
};
pub use networks::Networks;
pub use rewrite::{upstream_host, upstream_target};
pub use routing::access::{Access, AccessRules, Destination};
pub use routing::ambiguity::{merged as merged_path, paths_to_authorize};
pub use routing::entry::Found;
pub use routing::fragment::{Fragment, Unbuilt};
pub use routing::matched_host::{MatchError, MatchedHost};
pub use routing::table::HostTable;
pub use routing::{Change, Router};
pub use rules::Rules;
pub use shared_map::SharedMap;
pub use template::RequestInfo;
