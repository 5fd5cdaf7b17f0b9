//! Parses the command line and runs the controller.

use std::process::ExitCode;

use clap::Parser;

// The allocator of glibc keeps what a thread has freed, such as the memory of a large `scalwsctl diff`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ! {
    let code = controller::run(&controller::args::Args::parse());

    // AWS-LC aborts the process if another thread starts a TLS handshake after its destructor has run. This is
    // _exit(2), which runs no destructors.
    signal_hook::low_level::exit(i32::from(code != ExitCode::SUCCESS))
}
