//! These tests cover every row of the annotation table.

mod each;
mod fixture;
mod hostile;
pub(crate) mod values;

use translate::annotations::{TABLE, reference_markdown};

#[test]
fn the_table_lists_every_ingress_nginx_annotation_once() {
    let theirs: Vec<&str> = include_str!("names.txt").lines().filter(|line| !line.starts_with('#')).collect();
    let current = TABLE.iter().filter(|group| !group.title.starts_with("Removed"));
    let mut ours: Vec<&str> = current.flat_map(|group| group.entries).map(|entry| entry.name).collect();
    ours.sort_unstable();
    assert_eq!((ours.len(), ours), (138, theirs));
}

#[test]
fn docs_page_of_annotations_is_fresh() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/annotations.md");
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        std::fs::write(path, reference_markdown()).unwrap();
    }
    let found = std::fs::read_to_string(path).unwrap_or_default();
    assert!(found == reference_markdown(), "docs/reference/annotations.md is stale; run cargo xtask docs");
}
