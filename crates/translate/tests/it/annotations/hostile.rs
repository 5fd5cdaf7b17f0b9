//! A tenant sets annotations, paths and hosts to random valid, nearly valid and hostile values.
//!
//! `SCALWS_HOSTILE_CASES` sets the number of cases and `SCALWS_HOSTILE_FIRST_SEED` the first of their seeds.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use config::{Envelope, State};
use serde_json::{Value, json};
use translate::annotations::{Entry, entries, entry};
use translate::{Change, Object, Served};

use crate::scene::{Annotations, HOST, OTHER_HOST, Outcome, Scene, headers, ingress, loaded};
use crate::values::{HOSTILE, almost, context, good};

struct Rng(blake3::OutputReader);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        let mut bytes = [0; 4];
        self.0.fill(&mut bytes);
        u32::from_le_bytes(bytes) as usize % bound
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }

    /// Inserts hostile fragments into `text` one time in `odds`.
    fn spoil(&mut self, text: &str, odds: usize) -> String {
        let mut text = text.to_owned();
        if self.below(odds) == 0 {
            for _ in 0..=self.below(2) {
                let at = text.floor_char_boundary(self.below(text.len() + 1));
                text.insert_str(at, self.pick(&HOSTILE));
            }
            match self.below(400) {
                0 => text = text.repeat((1 << 20) / text.len() + 1),
                1 | 2 => text = text.repeat(4_000 / text.len()),
                _ => {}
            }
        }
        text
    }

    fn value(&mut self, entry: &Entry, odds: usize) -> String {
        match self.below(3 * odds) {
            0 if !almost(entry).is_empty() => self.pick(almost(entry)).to_owned(),
            1 => self.pick(&["", OTHER_HOST, "*.example.net", "victim/example", "victim"]).to_owned(),
            _ => self.spoil(good(entry), odds),
        }
    }
}

/// The input that the tenant controls.
struct World {
    annotations: Annotations,
    host: String,
    path: String,
    secret: String,
    header: String,
    default_backend: bool,
}

impl World {
    fn new(number: usize, table: &[&Entry]) -> World {
        let mut rng = Rng(blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof());
        let chosen: Vec<&Entry> = match rng.below(100) {
            0 => table.to_vec(),
            1 | 2 => table.iter().copied().filter(|entry| entry.class.is_some() && rng.below(2) == 0).collect(),
            _ => (0..=rng.below(6)).map(|_| rng.pick(table)).collect(),
        };
        let mut annotations: Annotations = chosen.iter().flat_map(|entry| context(entry)).collect();
        // Often only one or two values are invalid; otherwise nearly every Ingress would be rejected.
        let odds = rng.pick(&[1, chosen.len()]);
        annotations.extend(chosen.iter().map(|entry| (rng.spoil(entry.name, 100), rng.value(entry, odds))));
        let host = rng.pick(&[HOST, HOST, HOST, OTHER_HOST, "www.victim.example.net", "*.example.net", ""]);
        let path = rng.pick(&["/", "/neighbour", "/app(/|$)(.*)", "/.well-known/acme-challenge/x"]);
        let (host, path, secret) = (rng.spoil(host, 50), rng.spoil(path, 8), rng.spoil("example", 50));
        World { annotations, host, path, secret, header: rng.spoil("blue", 3), default_backend: rng.below(8) == 0 }
    }

    /// Returns `None` if the API server would reject the objects.
    fn outcome(&self, scene: &mut Scene) -> Option<Outcome> {
        let mut subject = ingress("tenant", "subject", &self.host, &self.path, &self.annotations);
        subject["spec"]["tls"][0]["secretName"] = json!(self.secret);
        if self.default_backend {
            subject["spec"]["defaultBackend"] = json!({"service": {"name": "errors", "port": {"number": 80}}});
        }
        let put = |value| Some(Change::Put(Arc::new(Object::from_value(value).ok()?)));
        Some(scene.after(vec![put(subject)?, put(headers(&self.header))?]))
    }

    /// Replaces invalid values and free text with constants. Returns whether there were any.
    fn tame(&mut self, outcome: &Outcome) -> bool {
        let complaints: Vec<_> = outcome
            .draft
            .findings
            .iter()
            .filter(|finding| ["; expected ", "not a valid CIDR"].iter().any(|part| finding.message.contains(part)))
            .collect();
        let mut any = false;
        // The valid entries of an invalid alias list are still claimed.
        for (name, value) in self.annotations.iter_mut().filter(|(name, _)| *name != "server-alias") {
            let is_text = entry(name).and_then(|entry| entry.class).is_some_and(|class| class.name == "TEXT");
            let is_bad = complaints.iter().any(|finding| finding.field.ends_with(&format!("/{name}]")));
            if is_bad || (is_text && !value.is_empty() && outcome.draft.served != Served::Refused) {
                *value = if is_bad { "\0" } else { "tame" }.to_owned();
                any = true;
            }
        }
        any
    }
}

/// Blanks all strings in a JSON value.
fn structure(value: Value) -> Value {
    match value {
        Value::String(_) => json!(""),
        Value::Array(items) => items.into_iter().map(structure).collect(),
        Value::Object(fields) => fields.into_iter().map(|(name, value)| (name, structure(value))).collect(),
        other => other,
    }
}

/// Checks one case and returns how much of the Ingress is served.
fn check(mut world: World, scene: &mut Scene, plain: &Outcome) -> Option<Served> {
    let outcome = world.outcome(scene)?;
    let resources = &outcome.config.resources;
    assert_eq!(outcome.of_victim, plain.of_victim, "something else is said about the other namespace");
    let theirs: BTreeSet<_> = plain.named("victim").into_iter().map(|resource| &resource.id).collect();
    assert!(
        theirs.iter().all(|id| resources.get(*id) == plain.config.resources.get(*id)),
        "the other namespace changed"
    );
    let their_secrets: Vec<_> = theirs.iter().flat_map(|id| &resources[*id].secrets).collect();
    for resource in resources.values().filter(|resource| plain.config.resources.get(&resource.id) != Some(resource)) {
        let read = loaded(resource);
        assert!(read.claims.iter().all(|claims| claims.host.as_str() != OTHER_HOST), "{} claims their host", read.id);
        let State::Live(body) = read.state else { continue };
        for named in body.references() {
            assert!(resources.contains_key(&named) && !theirs.contains(&named), "{} names {named}", read.id);
        }
        for secret in &resource.secrets {
            assert!(
                outcome.config.secrets.contains_key(secret) && !their_secrets.contains(&secret),
                "a secret of {}",
                read.id
            );
        }
        assert_eq!(
            Envelope::with_body(read.id, read.origin, read.claims, &body),
            *resource,
            "it is read as something else"
        );
    }
    for text in outcome.draft.findings.iter().flat_map(|finding| [&finding.field, &finding.message]) {
        assert!(
            text.len() < 4_096 && !text.contains(char::is_control),
            "a finding of {} bytes says {text:.300?}",
            text.len()
        );
    }
    if world.tame(&outcome) {
        let twin = world.outcome(scene).unwrap().config.resources;
        assert!(twin.keys().eq(resources.keys()), "text decides which resources there are");
        for (tame, wild) in twin.values().zip(resources.values()).filter(|(tame, wild)| tame != wild) {
            let [tame, wild] = [tame, wild].map(|resource| structure(serde_json::from_slice(&resource.bytes).unwrap()));
            assert_eq!(tame, wild, "text changes the structure");
        }
    }
    Some(outcome.draft.served)
}

#[test]
fn no_text_of_a_tenant_panics_reaches_another_namespace_or_changes_structure() {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse::<usize>().unwrap());
    let (first, worlds) = (number("SCALWS_FIRST_WORLD", 0), number("SCALWS_WORLDS", 20_000));
    let table: Vec<&Entry> = entries().collect();
    let mut scene = Scene::generous();
    let plain = scene.with(&Annotations::new());
    let (mut served, mut refused) = (0, 0);
    for number in first..first + worlds {
        match catch_unwind(AssertUnwindSafe(|| check(World::new(number, &table), &mut scene, &plain))) {
            Ok(Some(Served::Refused)) => refused += 1,
            Ok(Some(_)) => served += 1,
            Ok(None) => {}
            Err(_) => {
                let World { annotations, host, path, .. } = World::new(number, &table);
                panic!("SCALWS_FIRST_WORLD={number}: {:.2000}", format!("{host:?} {path:?} {annotations:?}"));
            }
        }
        if (number + 1) % 100_000 == 0 {
            eprintln!("{} worlds", number + 1 - first);
        }
    }
    eprintln!("{worlds} worlds: {served} served, {refused} refused, the others are no objects of Kubernetes");
    assert!(served >= worlds / 5 && refused >= worlds / 5, "the worlds are too much alike to show anything");
}
