//! What people type: `up` and `lint` for a folder, and the commands that ask a controller, here or in a cluster.
//!
//! `scalwsctl up DIR` is also the supervisor of everything that runs without a cluster: it starts the controller and the
//! proxies, holds their listening sockets, the local certificate authority and the controller's addresses in memory,
//! starts again what dies, and ends everything with itself.

pub mod cli;
pub mod client;
pub mod commands;
pub mod explain;
pub mod output;
pub mod state;
pub mod up;

use clap::Parser as _;
use std::process::ExitCode;

/// Runs the command that the arguments of this process name, and gives its exit code.
///
/// The codes are the constants of [`commands`].
pub fn main() -> ExitCode {
    let arguments = match cli::Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            // Help and version are "errors" of clap with the exit code 0.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    commands::run(arguments)
}
