//! This module injects faults into an installation of the charts with their default values, under traffic.

mod hostile;
mod installation;
mod pods;
pub mod scenarios;

pub use installation::{Installation, Leader, PROXIES, RATE, Undo};
pub use pods::{PodState, Program};
