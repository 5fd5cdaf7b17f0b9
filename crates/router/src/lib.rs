//! Fragments of routes in, request to route out; pure.
//!
//! A [`Router`] holds, for every listener and domain, one [`HostTable`] merged from the [`Fragment`]s that claim it.
//! [`Router::update`] gives a new router that shares every table it did not touch, so a request keeps the router it
//! started with. Within a table the match with the least [`config::OrderKey`] that fits the request wins; the table is
//! only an index, and always agrees with trying all matches in that order.
//!
//! Fragments compete by their claims whether their bodies can be used or not; what a claim answers is the caller's part.
//! The caller also brings the two texts of a request into their one form first: [`authority`] and [`normalize`].

mod authority;
mod canary;
pub mod cors;
mod facts;
mod fragment;
mod hosts;
mod networks;
mod readings;
pub mod redirect;
mod request;
mod rewrite;
mod routing;
mod shared_map;
mod table;
mod trust;

pub use authority::{AuthorityError, authority};
pub use canary::{CanaryDecision, CanaryRule};
pub use config::{Captures, PathError, normalize};
pub use facts::RequestInfo;
pub use fragment::{Fragment, Unbuilt};
pub use networks::Networks;
pub use rewrite::upstream_target;
pub use routing::{Change, Router};
pub use table::{Ambiguous, Found, HostTable};
pub use trust::{Hop, TrustedProxies};
