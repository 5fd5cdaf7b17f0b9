//! These tests check Ingress behavior end to end, from manifests to what clients and backends receive.

mod certificates;
mod explain;
mod fixture;
mod nginx;
mod story;
