//! Implements the `scalwsctl` command-line tool.
//!
//! Modules import only those listed after them:
//!
//! - [`commands`]: dispatch, and one module per command.
//! - [`up`]: runs and supervises a local controller and proxies.
//! - `migrate`: assesses a migration from ingress-nginx.
//! - `repository`: reads the files of a Git repository, for `lint` and `migrate`.
//! - [`explain`]: predicts how a proxy handles a request.
//! - [`client`]: queries the controller's status API.
//! - [`output`]: terminal output.
//! - [`cli`]: flags and help texts.
//! - [`exit_code`], [`state`]: exit codes and the state directory of `up`.

pub mod cli;
pub mod client;
pub mod commands;
pub mod exit_code;
pub mod explain;
mod migrate;
pub mod output;
mod repository;
pub mod state;
pub mod up;

use clap::Parser as _;
use std::process::ExitCode;

/// Parses the process arguments, runs the command and returns an [`exit_code`].
pub fn main() -> ExitCode {
    let mut words: Vec<_> = std::env::args_os().collect();
    if let Some(name) = words.first_mut().filter(|name| std::path::Path::new(name).ends_with("kubectl-scalws")) {
        // Usage messages then show the command that was typed.
        *name = "kubectl scalws".into();
    }
    let arguments = match cli::Arguments::try_parse_from(words) {
        Ok(arguments) => arguments,
        Err(error) => {
            // clap reports `--help` and `--version` as errors with exit code 0.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    commands::run(arguments)
}
