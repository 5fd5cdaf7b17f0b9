//! Defines the exit codes that all commands share.

/// The command succeeded.
pub const SUCCESS: u8 = 0;
/// The command failed, or its result is negative.
pub const FAILED: u8 = 1;
/// The arguments are invalid or the target is ambiguous.
pub const USAGE: u8 = 2;
/// Updates are paused until `scalwsctl confirm`.
pub const PAUSED: u8 = 3;
/// The result is inconclusive.
pub const UNKNOWN: u8 = 4;
