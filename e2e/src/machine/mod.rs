//! These modules control the environment of a process: its network, clock and resource limits.

pub mod clock;
pub mod descriptors;
pub mod link;
pub mod native;
pub mod network;
pub mod programs;
pub mod trace;
