//! Holds the content of both journals in little memory, for the agent (ADR 0004).
//!
//! A table has the buckets and digests of a [`crate::Tree`], but stores its entries in pages of bytes.

mod digests;
mod member_sets;
mod resources;
mod table;
#[cfg(test)]
mod tests;

pub use digests::{Digests, KeyRef};
pub use member_sets::MemberSets;
pub use resources::{Changes, PackedResource, Resource, Resources};
