//! Dispatches the command line to one module per command.

mod agents;
mod ca;
mod check;
mod confirm;
mod crds;
mod diff;
mod dump;
mod explain;
mod foreign_policies;
mod history;
mod hosts;
mod join_token;
mod lint;
mod promote;
mod routes;
mod status;
mod tail;
mod top;
mod wait;
mod watch;
mod why;

use std::process::ExitCode;

use clap::CommandFactory as _;

use crate::cli::{Arguments, CaCommand, Command, MigrateSubcommand, RolloutCommand, TargetArguments};
use crate::client::{ClientError, Target};
use crate::exit_code::{FAILED, SUCCESS, UNKNOWN, USAGE};
use crate::output::{print_error, print_note, print_out, sanitize};

/// Runs one command and returns its exit code.
pub fn run(arguments: Arguments) -> ExitCode {
    let code = match &arguments.command {
        Command::Up(arguments) => crate::up::run(arguments),
        Command::Status(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| status::run(at, arguments).await)
        }
        Command::Wait(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| wait::run(at, arguments).await)
        }
        Command::Why(arguments) => {
            run_with_target(&arguments.target, UNKNOWN, async |at| why::run(at, arguments).await)
        }
        Command::Explain(arguments) => explain::run(arguments),
        Command::Agents(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| agents::run(at, arguments).await)
        }
        Command::Hosts(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| hosts::run(at, arguments).await)
        }
        Command::Routes(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| routes::run(at, arguments).await)
        }
        Command::History(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| history::run(at, arguments).await)
        }
        Command::Diff(arguments) => {
            run_with_target(&arguments.target, UNKNOWN, async |at| diff::run(at, arguments).await)
        }
        Command::Rollout(RolloutCommand::Promote(arguments)) => {
            run_with_target(&arguments.target, FAILED, async |at| promote::run(at, arguments).await)
        }
        Command::Tail(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| tail::run(at, arguments).await)
        }
        Command::Top(arguments) => run_with_target(&arguments.target, FAILED, async |at| top::run(at, arguments).await),
        Command::Check(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| check::run(at, arguments.output).await)
        }
        Command::Dump(arguments) => {
            run_with_target(&arguments.target, FAILED, async |at| dump::run(at, arguments).await)
        }
        Command::Confirm(at) => run_with_target(at, FAILED, confirm::run),
        Command::Lint(arguments) => lint::run(arguments),
        Command::Migrate(command) => match &command.subcommand {
            Some(MigrateSubcommand::Verify(arguments)) => crate::migrate::verify::run(arguments),
            None => crate::migrate::run(&command.arguments),
        },
        Command::Ca(CaCommand::Init(arguments)) => ca::run(arguments),
        Command::JoinToken(arguments) => join_token::run(arguments),
        Command::Crds => crds::run(),
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(*shell, &mut Arguments::command(), "scalwsctl", &mut script);
            print_out(String::from_utf8_lossy(&script).trim_end());
            SUCCESS
        }
        Command::Version => {
            print_out(&format!("scalwsctl {}", env!("CARGO_PKG_VERSION")));
            SUCCESS
        }
    };
    ExitCode::from(code)
}

/// Resolves the target and runs `command` on this thread. Returns `error_code` if the command fails.
fn run_with_target(
    at: &TargetArguments,
    error_code: u8,
    command: impl AsyncFnOnce(&Target) -> anyhow::Result<u8>,
) -> u8 {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            print_error(&format!("failed to start the async runtime: {error}"));
            return error_code;
        }
    };
    let target = match runtime.block_on(Target::choose(at)) {
        Ok(target) => target,
        Err(error) => {
            print_error(&sanitize(&error.to_string()));
            return USAGE;
        }
    };
    let ended = runtime.block_on(command(&target));
    // Do not wait for a hung DNS lookup.
    runtime.shutdown_background();
    ended.unwrap_or_else(|error| {
        print_error(&sanitize(&format!("{error:#}")));
        match (error.downcast_ref(), &target) {
            (Some(ClientError::Forbidden(_)), _) => print_note(
                "An administrator can bind you to the chart's Role (scalws-operator). Without it, wait, why, tail, \
                 top OBJECT, explain, history and routes work for one namespace in which you have the role `edit`. \
                 Pass --controller-namespace unless it is scalws-system.",
            ),
            (Some(ClientError::Transient(_)), Target::Cluster(_)) => {
                print_note(&format!("To diagnose: {}", suggestion("check", &target)));
            }
            _ => {}
        }
        error_code
    })
}

/// Returns a command line for the same target.
fn suggestion(command: &str, target: &Target) -> String {
    sanitize(format!("scalwsctl {command} {}", target.flags()).trim_end())
}

/// Returns why updates are paused, and the `confirm` command for this target.
fn paused_message(why: &str, target: &Target) -> String {
    format!("{}; to approve the deletion: {}", sanitize(why), suggestion("confirm", target))
}
