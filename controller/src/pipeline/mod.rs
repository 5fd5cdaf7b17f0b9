//! From changes to publications: the engine, and the one thread that feeds it.

mod translator;
mod worker;

pub use translator::{Outcome, Translator, subject};
pub use worker::{Command, Debug, Scan, Stopped, Target, Worker, WorkerHandle};
