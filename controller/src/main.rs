//! Parses the command line and runs the controller.

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    controller::run(&controller::args::Args::parse())
}
