//! The translation engine must honor the owner table of each release.

use std::fs;

use anyhow::{Result, ensure};
use e2e::shop::ingress;
use e2e::stored_formats::files::{record_if_requested, releases};
use serde_json::{Value, json};
use translate::{Change, Engine, Object, OwnerTable, Settings};

use super::hex::{bytes, hex};

const FILE: &str = "owner-table.hex";

/// Returns an engine that starts with `table`, and then sees one Ingress for the same host in each of `namespaces`. The
/// first is the oldest.
fn claims(table: &OwnerTable, namespaces: &[&str]) -> Result<Engine> {
    let mut engine = Engine::new(Settings::local(80, 443));
    engine.restore_owner_table(table);
    let mut changes = Vec::new();
    for (namespace, year) in namespaces.iter().zip(2020..) {
        let mut object: Value = serde_saphyr::from_str(&ingress(namespace, "web", "shop.example.com", "web", 80))?;
        object["metadata"]["creationTimestamp"] = json!(format!("{year}-01-01T00:00:00Z"));
        changes.push(Change::Put(Object::from_value(object)?.into()));
    }
    engine.apply(changes);
    Ok(engine)
}

#[test]
fn the_owner_table_of_each_release_still_keeps_a_host_from_an_older_claim() -> Result<()> {
    record_if_requested(|release| {
        let (table, _) = claims(&OwnerTable::default(), &["shop"])?.cluster().owner_table().encode(usize::MAX);
        Ok(fs::write(release.join(FILE), hex(&table) + "\n")?)
    })?;

    let owner = |table: &OwnerTable| anyhow::Ok(claims(table, &["other", "shop"])?.hosts().remove(0).owner);
    ensure!(owner(&OwnerTable::default())?.as_deref() == Ok("other"), "without a table, the oldest claim must win");
    for release in releases()? {
        let table = OwnerTable::decode(&bytes(fs::read_to_string(release.join(FILE))?.trim())?)?;
        let owner = owner(&table)?;
        ensure!(owner.as_deref() == Ok("shop"), "{}: the owner is {owner:?}", release.display());
    }
    Ok(())
}
