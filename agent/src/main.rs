//! Starts the `scalws-agent` binary.

fn main() -> std::process::ExitCode {
    agent::cli::main()
}
