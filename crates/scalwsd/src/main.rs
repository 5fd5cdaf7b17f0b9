//! This is the entry point of `scalwsd`.

use std::process::ExitCode;

/// A request makes about 30 small allocations, which took a tenth of its CPU time with the allocator of glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match scalwsd::app::run() {
        Ok(code) => code,
        Err(error) => {
            tracing::error!(error = %format_args!("{error:#}"), "fatal error; exiting");
            ExitCode::FAILURE
        }
    }
}
