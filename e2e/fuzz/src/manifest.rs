//! Checks that arbitrary manifests are parsed and translated consistently, without panics.

use std::path::Path;
use std::sync::Arc;

use config::load;
use manifests::{Content, Index, Outcome, PANIC_MESSAGE, documents};
use translate::{Change, Engine, Object, Settings, Translation, translate};

/// Parses a file, asserting that each document has a position and each rejection a reason.
fn objects(data: &[u8]) -> Vec<Arc<Object>> {
    let documents = documents(data);
    let lines = 1 + data.iter().filter(|byte| **byte == b'\n').count();
    for pair in documents.windows(2) {
        assert!(pair[0].number <= pair[1].number && pair[0].line <= pair[1].line, "documents are in their order");
    }
    for document in &documents {
        assert!((1..=lines).contains(&document.line), "a document begins in its file");
        if let Outcome::Refused { message, .. } = &document.outcome {
            assert!(!message.is_empty(), "what is refused has a reason");
            assert_ne!(message, PANIC_MESSAGE, "reading panicked");
        }
    }
    let mut index = Index::default();
    let (file, copy) = (Path::new("a.yaml"), Path::new("b.yaml"));
    index.update(file, Content::Documents(documents.clone()));
    let objects: Vec<Arc<Object>> = index.objects().cloned().collect();
    index.take_changes();
    index.update(copy, Content::Documents(documents.clone()));
    index.update(file, Content::Documents(documents));
    index.mark_gone(&file.into());
    index.sweep(|_| true);
    assert!(index.take_changes().is_empty(), "a copy takes over everything as it is");
    assert_eq!(index.len(), objects.len());
    objects
}

/// Asserts that a proxy can load every translated resource.
fn all_load(translation: &Translation) {
    for fleet in translation.fleets.values() {
        for (id, resource) in &fleet.resources {
            let loaded =
                load(id.clone(), &resource.bytes).unwrap_or_else(|error| panic!("{id} does not load: {error}"));
            assert_eq!(loaded.id, resource.id);
            for digest in &resource.secrets {
                assert!(fleet.secrets.contains_key(digest), "{id} names a secret that does not travel with it");
            }
        }
    }
}

pub(crate) fn run(data: &[u8]) {
    let objects = objects(data);
    if objects.is_empty() {
        return;
    }
    let settings = Settings::local(80, 443);
    let mut engine = Engine::new(settings);
    for object in &objects {
        engine.apply(vec![Change::Put(Arc::clone(object))]);
    }
    let whole = translate(engine.cluster());
    all_load(&whole);
    assert!(engine.translation() == whole, "change by change gives the same as all at once");
    for object in objects.iter().step_by(2) {
        engine.apply(vec![Change::Delete(object.reference())]);
    }
    assert!(engine.translation() == translate(engine.cluster()), "and so after deletes");
}
