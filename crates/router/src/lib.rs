//! Matches requests to routes, without I/O.
//!
//! A [`Router`] has one [`HostTable`] per listener and domain, merged from the [`Fragment`]s that claim it. The match
//! with the lowest [`config::OrderKey`] wins, even if its fragment's body is invalid. Callers first normalize the
//! request with [`authority()`] and [`normalize`].
//!
//! - `authority`, `forwarded`, `networks`: identify the host and the client.
//! - `routing`: finds the route.
//! - `template`, `rewrite`, `redirect`, `canary`, `cors`: evaluate the route's settings for the request.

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
