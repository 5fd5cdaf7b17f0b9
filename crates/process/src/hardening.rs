//! Hardens a process that holds private keys.

use std::io;

pub use rustix::process::Signal;
use rustix::process::{DumpableBehavior, Resource, Rlimit};

/// Disables core dumps, and denies other processes of the same user ptrace(2) and `/proc/<pid>/mem`. Child processes
/// inherit the core size limit.
///
/// # Errors
/// Fails if the kernel denies the call, for example in a sandbox.
pub fn disable_core_dumps() -> io::Result<()> {
    rustix::process::setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    Ok(rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?)
}

/// Makes the kernel send `signal` to this process when its parent exits.
///
/// # Errors
/// Fails if the kernel denies the call.
pub fn signal_on_parent_exit(signal: Signal) -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(signal))?)
}
