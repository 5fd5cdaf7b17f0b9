//! These maps iterate only in key order, so output never depends on insertion order.

mod chunked;
mod small;
mod table;

pub(crate) use chunked::ChunkedMap;
pub use small::{SmallMap, SmallSet};
pub use table::Table;
