//! This is the entry point of `scalwsd`.

use std::process::ExitCode;

fn main() -> ExitCode {
    match scalwsd::app::run() {
        Ok(code) => code,
        Err(error) => {
            tracing::error!(error = %format_args!("{error:#}"), "fatal error; exiting");
            ExitCode::FAILURE
        }
    }
}
