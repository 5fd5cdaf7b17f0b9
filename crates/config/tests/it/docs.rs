//! Checks that the generated JSON Schema is up to date.

#[test]
fn docs_json_schema_is_fresh() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/configuration.schema.json");
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        std::fs::write(path, config::schema_json()).unwrap();
    }
    let found = std::fs::read_to_string(path).unwrap_or_default();
    assert!(found == config::schema_json(), "docs/reference/configuration.schema.json is stale; run cargo xtask docs");
}
