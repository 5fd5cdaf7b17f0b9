//! Elects a leader by compare-and-swap on a Lease.

mod api;
mod driver;
mod elector;
mod lease;
mod liveness;
mod probe;
mod settings;
mod term;
mod types;

pub use api::Lease;
pub use driver::{Signals, run};
pub use elector::Elector;
pub use lease::{Observed, Record};
pub use probe::Prober;
pub use settings::{Settings, SettingsError};
pub use term::Term;
pub use types::{Effect, ElectionState, Evidence, Failed, Input, Moment, WriteFailed};
