//! Parses the command line and runs the selected mode.

mod check;
mod cli;
mod probes;
mod shutdown;
mod supervisor;
mod worker;

use std::process::ExitCode;

use clap::Parser;
use process::{hardening, logging};
use rustix::process::{Resource, Rlimit};

use cli::{Cli, Command, LogFormat};
pub use worker::Worker;

/// Runs `scalwsd` and returns its exit code.
///
/// # Errors
/// Fails if the process cannot start.
pub fn run() -> anyhow::Result<ExitCode> {
    let cli = Cli::parse();
    let common = match &cli.command {
        Some(Command::Run(options) | Command::Worker(options)) => &options.common,
        Some(Command::Check(_)) | None => &cli.common,
    };
    let json = common.log == LogFormat::Json;
    logging::start(if json { logging::Format::Json } else { logging::Format::Text }, "info");
    hardening::disable_core_dumps()?;
    let threads = || tokio::runtime::Builder::new_multi_thread().enable_all().build();
    match &cli.command {
        Some(Command::Check(options)) => {
            return Ok(ExitCode::from(check::check(options, &mut std::io::stdout().lock())?));
        }
        Some(Command::Run(options) | Command::Worker(options)) => {
            if options.supervised {
                hardening::signal_on_parent_exit(hardening::Signal::TERM)?;
            }
            raise_open_file_limit();
            if options.keeper.is_some() {
                threads()?.block_on(worker::run(options))?;
            } else {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                runtime.block_on(supervisor::run(options, std::env::args_os().skip(2)))?;
            }
        }
        None => match &cli.config {
            Some(file) => {
                raise_open_file_limit();
                threads()?.block_on(worker::run_standalone(file, common))?;
            }
            None => {
                use clap::CommandFactory;
                Cli::command().print_help()?;
                return Ok(ExitCode::from(2));
            }
        },
    }
    Ok(ExitCode::SUCCESS)
}

/// Raises the soft `RLIMIT_NOFILE` to the hard limit.
fn raise_open_file_limit() {
    let limit = rustix::process::getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if let Err(error) = rustix::process::setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
}
