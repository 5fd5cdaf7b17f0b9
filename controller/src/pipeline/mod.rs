//! Turns source changes into the fleets' desired state: `worker` reads, `translator` translates and `publisher`
//! publishes.

mod publisher;
mod translator;
mod worker;

pub use publisher::Publisher;
pub use translator::{Outcome, Translator};
pub use worker::{DebugView, Scan, Stopped, Worker, WorkerHandle};
