//! Turns source changes into the fleets' desired state: `worker` reads, `translator` translates and `publisher`
//! publishes. `claim_store` keeps the claims for hosts across restarts.

mod claim_store;
mod publisher;
mod translator;
mod worker;

pub use claim_store::ClaimStore;
pub(crate) use claim_store::warn_without_store;
pub use publisher::Publisher;
pub use translator::{Outcome, Translator};
pub use worker::{DebugView, Scan, Stopped, Worker, WorkerHandle};
