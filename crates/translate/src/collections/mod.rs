//! These maps iterate only in key order, so output never depends on insertion order.

mod small;
mod table;

pub use small::{SmallMap, SmallSet};
pub use table::Table;
