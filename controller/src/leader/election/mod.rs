//! Elects a leader by compare-and-swap on a Lease.

mod api;
mod driver;
mod elector;
mod lease;
mod settings;
mod term;

pub use api::Lease;
pub use driver::run;
pub use elector::{Effect, ElectionState, Elector, Failed, Input, Moment, WriteFailed};
pub use lease::{Observed, Record};
pub use settings::{Settings, SettingsError};
pub use term::Term;
