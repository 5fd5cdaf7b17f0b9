//! This crate holds the scaffolding that tests of several crates share, and depends on none of them.

mod release;
mod rng;
mod tier;
mod tls;
mod wait;

pub use release::{previous_release, release};
pub use rng::Rng;
pub use tier::{nightly, not_run, scaled};
pub use tls::{TrustAll, trust_all_client};
pub use wait::{Deadline, overload, until, until_async, within};
