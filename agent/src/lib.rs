//! The agent beside each proxy: takes pushes, applies them to scalwsd and says whether they took.
//!
//! [`core`] decides, without sockets, files or a clock; [`driver`] does what it says; [`connection`] keeps a stream to a
//! controller.

pub mod cli;
pub mod connection;
pub mod core;
pub mod crash_check;
pub mod driver;
mod proxy_client;
pub mod state_machine;
pub mod status;
pub mod volume;
