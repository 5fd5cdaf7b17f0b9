//! Rules for manifests: versions and features are chosen in the root, and every crate takes the shared lints.

use std::path::Path;

use toml::{Table, Value};

use super::layers::Workspace;
use super::{Problem, Text};

/// Tables of dependencies in a manifest.
const SECTIONS: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];

/// Features that inject faults. Only test crates may enable them.
const TEST_HOOKS: [&str; 3] = ["faults", "poison", "skew"];
/// The crate of tests.
const TESTS: &str = "e2e";

pub(super) fn check(workspace: &Workspace, texts: &[Text]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for file in texts {
        let is_manifest = file.path.ends_with("Cargo.toml");
        if is_manifest || file.path == Path::new(".cargo/config.toml") {
            // Syntax errors are reported below or by cargo.
            let table: Table = file.text.parse().unwrap_or_default();
            if aborts_on_panic(&table) {
                problems.push(Problem::new(&file.path, 0, UNWINDING));
            }
        }
    }
    for member in workspace.crates.values() {
        let path = member.folder.join("Cargo.toml");
        let Some(file) = texts.iter().find(|text| text.path == path) else { continue };
        match file.text.parse::<Table>() {
            Ok(manifest) => problems.extend(check_one(&path, &manifest, &|name| workspace.crates.contains_key(name))),
            Err(error) => problems.push(Problem::new(&path, 0, error.message())),
        }
    }
    problems
}

/// Why `panic = "abort"` is forbidden.
const UNWINDING: &str =
    "panics must unwind, because the controller and scalwsd recover from them (docs/decisions/0013 and 0025)";

/// Returns whether a profile or compiler flag sets `panic = "abort"`.
fn aborts_on_panic(table: &Table) -> bool {
    table.iter().any(|(name, value)| match value {
        Value::Table(inner) => aborts_on_panic(inner),
        Value::String(text) => (name == "panic" && text != "unwind") || text.contains("panic=abort"),
        Value::Array(all) => all.iter().filter_map(Value::as_str).any(|text| text.contains("panic=abort")),
        _ => false,
    })
}

/// `is_ours` identifies workspace crates, whose features their dependents may choose.
fn check_one(path: &Path, manifest: &Table, is_ours: &dyn Fn(&str) -> bool) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut problem = |rule: String| problems.push(Problem::new(path, 0, rule));
    let inherits =
        |table: Option<&Value>| table.and_then(|t| t.get("workspace")).and_then(Value::as_bool).unwrap_or_default();
    if !inherits(manifest.get("lints")) {
        problem("[lints] must be `workspace = true`".to_owned());
    }
    for section in SECTIONS {
        let Some(dependencies) = manifest.get(section).and_then(Value::as_table) else { continue };
        for (name, value) in dependencies {
            if !inherits(Some(value)) {
                problem(format!("{section}.{name}: its version belongs into the root manifest (`workspace = true`)"));
            }
            if section != "dev-dependencies"
                && !path.starts_with(TESTS)
                && texts(value.get("features")).any(is_test_hook)
            {
                problem(format!("{section}.{name}: a feature for tests, which no program may have ({TEST_HOOKS:?})"));
            }
            let chooses = ["features", "default-features"].iter().any(|key| value.get(key).is_some());
            if chooses && !is_ours(name) {
                problem(format!("{section}.{name}: its features are chosen in the root manifest"));
            }
        }
    }
    for (name, value) in manifest.get("features").and_then(Value::as_table).into_iter().flatten() {
        if !is_test_hook(name) && texts(Some(value)).any(is_test_hook) {
            problem(format!("features.{name}: brings a feature for tests along ({TEST_HOOKS:?})"));
        }
    }
    problems
}

/// Returns the strings of a TOML array.
fn texts(value: Option<&Value>) -> impl Iterator<Item = &str> {
    value.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

/// Whether this is a feature for tests, of this crate or of another one.
fn is_test_hook(feature: &str) -> bool {
    feature.rsplit('/').next().is_some_and(|name| TEST_HOOKS.contains(&name))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{aborts_on_panic, check_one};

    #[test]
    fn a_profile_or_flag_that_ends_the_process_at_a_panic_is_found() {
        for (text, found) in [
            ("[profile.release]\npanic = \"abort\"\n", true),
            ("[profile.dev.package.x]\npanic = \"abort\"\n", true),
            ("[profile.small]\ninherits = \"release\"\npanic = \"immediate-abort\"\n", true),
            ("[build]\nrustflags = [\"-C\", \"panic=abort\"]\n", true),
            ("[target.x]\nrustflags = \"-Cpanic=abort\"\n", true),
            ("[profile.release]\npanic = \"unwind\"\ndebug = 1\n", false),
            ("[dependencies]\npanic = { workspace = true }\n", false),
        ] {
            assert_eq!(aborts_on_panic(&text.parse().unwrap()), found, "{text}");
        }
    }

    fn count(manifest: &str) -> usize {
        let manifest = manifest.parse().unwrap();
        check_one(Path::new("a/Cargo.toml"), &manifest, &|name| name == "ours").len()
    }

    #[test]
    fn a_manifest_that_inherits_from_the_workspace_passes() {
        let text = "lints.workspace = true\n[dependencies]\nserde.workspace = true\n";
        assert_eq!(count(text), 0);
        assert_eq!(count(&format!("{text}ours = {{ workspace = true, features = [\"x\"] }}\n")), 0);
    }

    #[test]
    fn no_program_gets_a_feature_for_tests() {
        let chooses = |section: &str, feature: &str| {
            format!("lints.workspace = true\n[{section}]\nours = {{ workspace = true, features = [\"{feature}\"] }}\n")
        };
        assert_eq!(count(&chooses("dependencies", "skew")), 1);
        assert_eq!(count(&chooses("build-dependencies", "poison")), 1);
        assert_eq!(count(&chooses("dev-dependencies", "skew")), 0);
        assert_eq!(count("lints.workspace = true\n[features]\ndefault = [\"faults\"]\n"), 1);
        assert_eq!(count("lints.workspace = true\n[features]\nfast = [\"push/skew\"]\n"), 1);
        assert_eq!(count("lints.workspace = true\n[features]\nskew = []\n"), 0);
        let e2e = chooses("dependencies", "skew").parse().unwrap();
        assert!(check_one(Path::new("e2e/Cargo.toml"), &e2e, &|name| name == "ours").is_empty());
    }

    #[test]
    fn versions_features_and_lints_of_its_own_are_found() {
        assert_eq!(count("lints.workspace = true\n[dependencies]\nserde = \"1\"\n"), 1);
        let features = "[dev-dependencies]\nserde = { workspace = true, features = [\"rc\"] }\n";
        assert_eq!(count(&format!("lints.workspace = true\n{features}")), 1);
        assert_eq!(count("[dependencies]\n"), 1);
    }
}
