//! Building a resource reads secret files from [`Keys`] and may fail with a [`Fault`].

mod fault;
mod keys;

pub use fault::{Fault, Faults, list};
pub use keys::Keys;
