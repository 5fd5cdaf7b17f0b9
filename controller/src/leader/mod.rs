//! Elects one controller replica as the leader and fences off earlier leaders with epochs.

pub mod election;
pub mod epoch;
pub mod leadership;
pub(crate) mod readiness;
