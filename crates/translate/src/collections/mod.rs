//! These maps iterate only in key order, so output never depends on insertion order.

pub mod small;
mod table;

pub use small::{Map, Set};
pub(crate) use table::Table;
