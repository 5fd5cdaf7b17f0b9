//! Turns source changes into the fleets' desired state: `worker` reads and takes commands from `handle`, `fair_queue`
//! orders, `translator` translates and `publisher` publishes. `claim_store` or `owner_file` keeps the owners of hosts
//! across restarts. `quarantine` replaces the objects that crash translation, which `step_file` and `watchdog` help to
//! find, and `shared_quarantine` tells the other replicas. `safeguards` stages settings and keeps deleted classes, and
//! `state_store` persists what it needs.

mod claim_store;
mod fair_queue;
mod handle;
mod owner_file;
mod publisher;
mod quarantine;
mod safeguards;
mod shared_quarantine;
mod state_store;
mod step_file;
mod translator;
mod watchdog;
mod worker;

pub use claim_store::ClaimStore;
pub use handle::{DebugView, Scan, Stopped, WorkerHandle};
pub use publisher::Publisher;
pub(crate) use quarantine::Quarantine;
pub use safeguards::{Safeguards, SharedState, StoredState};
pub(crate) use state_store::StateFile;
pub use translator::{Outcome, Translator};
pub use worker::Worker;
