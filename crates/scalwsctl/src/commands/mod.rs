//! Dispatches the command line to one module per command.

mod agents;
pub mod ca;
mod certificates;
mod check;
mod columns;
mod confirm;
pub mod crds;
mod dump;
mod explain;
pub mod join_token;
pub mod lint;
mod migrate;
mod status;
mod table;
mod top;
pub mod verdict;
mod wait;
mod why;

use std::process::ExitCode;

use clap::CommandFactory as _;

use crate::cli::{Arguments, CaCommand, Command, TargetArguments};
use crate::client::{ClientError, Target};
use crate::output::{answer, clean, note, say};

/// The command succeeded.
pub const DONE: u8 = 0;
/// The command failed, or its result is negative.
pub const FAILED: u8 = 1;
/// The arguments are invalid or the target is ambiguous.
pub const USAGE: u8 = 2;
/// Updates are paused until `scalwsctl confirm`.
pub const HELD: u8 = 3;
/// The result is inconclusive.
pub const UNKNOWN: u8 = 4;

/// Runs one command and returns its exit code.
pub fn run(arguments: Arguments) -> ExitCode {
    let code = match &arguments.command {
        Command::Up(arguments) => crate::up::run(arguments),
        Command::Status(arguments) => ask(&arguments.at, FAILED, async |at| status::run(at, arguments).await),
        Command::Wait(arguments) => ask(&arguments.at, FAILED, async |at| wait::run(at, arguments).await),
        Command::Why(arguments) => ask(&arguments.at, UNKNOWN, async |at| why::run(at, arguments).await),
        Command::Explain(arguments) => explain::run(arguments),
        Command::Agents(arguments) => ask(&arguments.at, FAILED, async |at| agents::run(at, arguments).await),
        Command::Top(at) => ask(at, FAILED, top::run),
        Command::Check(arguments) => ask(&arguments.at, FAILED, async |at| check::run(at, arguments.output).await),
        Command::Dump(arguments) => ask(&arguments.at, FAILED, async |at| dump::run(at, arguments).await),
        Command::Confirm(at) => ask(at, FAILED, confirm::run),
        Command::Lint(arguments) => lint::run(arguments),
        Command::Migrate(arguments) => migrate::run(arguments),
        Command::Ca(CaCommand::Init(arguments)) => ca::run(arguments),
        Command::JoinToken(arguments) => join_token::run(arguments),
        Command::Crds => crds::run(),
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut Arguments::command(), "scalwsctl", &mut script);
            answer(String::from_utf8_lossy(&script).trim_end());
            DONE
        }
        Command::Version => {
            answer(&format!("scalwsctl {}", env!("CARGO_PKG_VERSION")));
            DONE
        }
    };
    ExitCode::from(code)
}

/// Resolves the target and runs `command` on this thread. Returns `error_code` if the command fails.
fn ask(at: &TargetArguments, unanswered: u8, command: impl AsyncFnOnce(&Target) -> anyhow::Result<u8>) -> u8 {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            say(&format!("failed to start the async runtime: {error}"));
            return unanswered;
        }
    };
    let target = match runtime.block_on(Target::choose(at)) {
        Ok(target) => target,
        Err(error) => {
            say(&clean(&error.to_string()));
            return USAGE;
        }
    };
    let ended = runtime.block_on(command(&target));
    // Do not wait for a hung DNS lookup.
    runtime.shutdown_background();
    ended.unwrap_or_else(|error| {
        say(&clean(&format!("{error:#}")));
        match (error.downcast_ref(), &target) {
            (Some(ClientError::Forbidden(_)), _) => note(
                "An administrator can bind you to the chart's Role (scalws-operator). Pass \
                 --controller-namespace unless it is scalws-system.",
            ),
            (Some(ClientError::Passing(_)), Target::Cluster(_)) => {
                note(&format!("To diagnose: {}", suggestion("check", &target)));
            }
            _ => {}
        }
        unanswered
    })
}

/// Returns a command line for the same target.
fn suggestion(command: &str, target: &Target) -> String {
    clean(format!("scalwsctl {command} {}", target.flags()).trim_end())
}

/// Replaces the `confirm` hint in the controller's message with one that selects this target.
fn held(message: &str, target: &Target) -> String {
    const WAY_OUT: &str = "; to publish it as it is: ";
    let why = message.rsplit_once(WAY_OUT).map_or(message, |(why, _)| why);
    format!("{}{WAY_OUT}{}", clean(why), suggestion("confirm", target))
}
