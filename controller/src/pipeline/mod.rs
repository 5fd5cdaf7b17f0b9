//! Turns source changes into the fleets' desired state: `worker` reads and takes commands from `handle`, `fair_queue`
//! orders, `translator` translates and `publisher` publishes. `claim_store` keeps the owners of hosts across restarts.
//! `quarantine` replaces the objects that crash translation, which `step_file` and `watchdog` help to find, and
//! `shared_quarantine` tells the other replicas.

mod claim_store;
mod fair_queue;
mod handle;
mod publisher;
mod quarantine;
mod shared_quarantine;
mod step_file;
mod translator;
mod watchdog;
mod worker;

pub use claim_store::ClaimStore;
pub use handle::{DebugView, Scan, Stopped, WorkerHandle};
pub use publisher::Publisher;
pub(crate) use quarantine::Quarantine;
pub use translator::{Outcome, Translator};
pub use worker::Worker;
