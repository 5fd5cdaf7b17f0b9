//! These tests check Ingress behavior end to end, from manifests to what clients and backends receive.

mod certificates;
mod explain;
pub(crate) mod fixture;
mod nginx;
mod story;
