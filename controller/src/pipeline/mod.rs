//! Turns source changes into the fleets' desired state: `worker` reads, `translator` translates and `publisher`
//! publishes.

mod translator;
mod worker;

pub use translator::{Outcome, Translator, subject};
pub use worker::{Command, Debug, Scan, Stopped, Target, Worker, WorkerHandle};
