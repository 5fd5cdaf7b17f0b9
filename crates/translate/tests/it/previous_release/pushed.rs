//! What this release pushes for the stories and examples of the previous one must be valid under that one's schema.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use config::{Addition, Kind, Resource};
use serde_json::Value;
use translate::{Change, ClusterState, Object, ObjectKind, translate};

use super::additions::{added_paths, version_of};
use super::schema_of;
use crate::{stories, support};

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Returns the objects of our kinds in the files below `path`.
fn objects(path: &Path) -> Vec<Object> {
    if path.is_dir() {
        return entries(path).iter().flat_map(|entry| objects(entry)).collect();
    }

    let documents = serde_saphyr::from_multiple::<Value>(&fs::read_to_string(path).unwrap()).unwrap();
    let is_ours = |document: &Value| ObjectKind::ALL.iter().any(|kind| document["kind"] == kind.as_str());
    let decode = |document| Object::from_value(document).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    documents.into_iter().filter(is_ours).map(decode).collect()
}

/// Returns each resource that is pushed for the inputs of a release, with the name of its story or example.
fn pushed(release: &Path) -> Vec<(String, Resource)> {
    let mut inputs = Vec::new();
    for (name, story) in entries(&release.join("inputs/stories")).iter().flat_map(|file| stories::stories(file)) {
        let (settings, objects) = stories::inputs(&name, &story);
        inputs.push((name, settings, objects));
    }
    let steps = fs::read_to_string(release.join("inputs/ingress-stories.jsonl")).unwrap();
    for (line, number) in steps.lines().zip(1..) {
        let objects = serde_json::from_str::<Vec<Value>>(line).unwrap().into_iter();
        let objects = objects.map(|object| Object::from_value(object).unwrap()).collect();
        inputs.push((format!("ingress-stories.jsonl:{number}"), support::settings(false, true), objects));
    }
    for example in entries(&release.join("inputs/examples")) {
        let name = format!("examples/{}", example.file_name().unwrap().display());
        inputs.push((name, support::settings(false, true), objects(&example)));
    }

    let mut pushed = Vec::new();
    for (name, settings, objects) in inputs {
        let mut cluster = ClusterState::new(settings);
        for object in objects {
            cluster.apply(&Change::Put(object.into()));
        }
        for fleet in translate(&cluster).fleets.values() {
            pushed.extend(fleet.resources.values().map(|resource| (name.clone(), resource.clone())));
        }
    }
    pushed
}

/// Validates resources as the proxy of one release would.
struct Validator {
    schemas: boon::Schemas,
    /// The schema of the envelope, and that of the body of each kind.
    parts: BTreeMap<String, boon::SchemaIndex>,
    version: u32,
}

impl Validator {
    fn of(release: &Path) -> Validator {
        let schema = schema_of(release);
        let mut compiler = boon::Compiler::new();
        compiler.add_resource("urn:release", schema.clone()).unwrap();
        let mut schemas = boon::Schemas::new();
        let mut parts = BTreeMap::new();
        for (part, reference) in schema["x-kinds"].as_object().unwrap() {
            let location = format!("urn:release{}", reference["$ref"].as_str().unwrap());
            parts.insert(part.clone(), compiler.compile(&location, &mut schemas).unwrap());
        }
        Validator { schemas, parts, version: version_of(&schema) }
    }

    fn check_part(&self, part: &str, value: &Value) -> Result<(), String> {
        let index = self.parts.get(part).ok_or("the kind is unknown")?;
        self.schemas.validate(value, *index).map_err(|error| format!("{error:#}"))
    }

    fn check(&self, resource: &Resource) -> Result<(), String> {
        let envelope: Value = serde_json::from_slice(&resource.bytes).unwrap();
        self.check_part("envelope", &envelope)?;
        if envelope["v"].as_u64().is_some_and(|version| version > u64::from(self.version)) {
            return Err(format!("it has the schema version {}", envelope["v"]));
        }
        envelope.get("body").map_or(Ok(()), |body| self.check_part(resource.id.kind.as_str(), body))
    }
}

fn rejected_by(release: &Path, pushed: &[(String, Resource)]) -> Vec<String> {
    let validator = Validator::of(release);
    let rejection = |(name, resource): &(String, Resource)| {
        validator.check(resource).err().map(|why| format!("{name}: {}: {why}", resource.id))
    };
    pushed.iter().filter_map(rejection).collect()
}

#[test]
fn the_previous_proxy_understands_all_that_is_pushed_for_its_stories_and_examples() {
    let release = testkit::previous_release();
    let pushed = pushed(&release);
    let kinds: BTreeSet<_> = pushed.iter().map(|(_, resource)| resource.id.kind).collect();
    // A challenge exists only during an ACME order.
    assert!(Kind::ALL.iter().all(|kind| kinds.contains(kind) || *kind == Kind::Challenge), "{kinds:?}");
    assert!(pushed.iter().any(|(name, resource)| name == "examples/shop" && resource.id.kind == Kind::Fragment));

    let rejected = rejected_by(&release, &pushed);
    assert!(rejected.is_empty(), "send a new field only for an object that uses it:\n{}", rejected.join("\n"));
}

#[test]
fn the_check_finds_the_fields_that_the_proxy_of_the_first_release_rejects() {
    let rejected = rejected_by(&testkit::release("0.1.0"), &pushed(&testkit::release("0.2.0")));
    for field in ["blocked", "sharedHost", "subrequests", "authExemptions"] {
        assert!(rejected.iter().any(|why| why.contains(&format!("'{field}'"))), "{field} was not found");
    }
}

#[test]
fn listed_additions_raise_the_version_of_exactly_the_bodies_that_an_older_proxy_rejects() {
    let [first, second] = ["0.1.0", "0.2.0"].map(testkit::release);
    let paths = added_paths(&schema_of(&first), &schema_of(&second));
    let additions: Vec<_> = paths.into_iter().map(|path| Addition { version: 2, path: path.leak() }).collect();
    let validator = Validator::of(&first);

    for (name, Resource { id, bytes, .. }) in pushed(&second) {
        let envelope: Value = serde_json::from_slice(&bytes).unwrap();
        let Some(body) = envelope.get("body") else { continue };
        let is_raised = config::schema_version(id.kind, &body.to_string(), &additions) == 2;
        let checked = validator.check_part(id.kind.as_str(), body);
        assert_eq!(is_raised, checked.is_err(), "{name}: {id}: {checked:?}");
    }
}

#[test]
fn with_http3_only_the_https_listener_is_too_new_for_the_proxy_of_0_2_0() {
    let mut fleet = support::shared_hosts::fleet(&serde_json::json!({}));
    fleet["spec"]["settings"]["tls"] = serde_json::json!({"http3": true});
    let mut cluster = ClusterState::new(support::settings(false, true));
    cluster.apply(&Change::Put(support::object(fleet)));
    let translation = translate(&cluster);
    let resources = translation.fleets.values().flat_map(|fleet| fleet.resources.values());
    let pushed: Vec<_> = resources.map(|resource| ("http3".to_owned(), resource.clone())).collect();

    let rejected = rejected_by(&testkit::release("0.2.0"), &pushed);
    assert!(matches!(&rejected[..], [one] if one.ends_with("tcp/443: it has the schema version 2")), "{rejected:?}");
}
