//! Gives the pipeline one interface to both kinds of source.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Instant;

use manifests::{Directory, Update};
use translate::{Change, Engine, ObjectId};

use super::batch::Batch;
use super::cluster::Cluster;
use super::retention::Retention;

/// A source of objects.
#[derive(Debug)]
pub enum Source {
    /// A manifest directory and its latest ticket. Syncs complete immediately.
    Directory(Box<Directory>, u64, Box<Retention>),
    /// An API server.
    Cluster(Cluster),
}

impl From<Directory> for Source {
    fn from(directory: Directory) -> Source {
        Source::Directory(Box::new(directory), 0, Box::default())
    }
}

impl From<Cluster> for Source {
    fn from(cluster: Cluster) -> Source {
        Source::Cluster(cluster)
    }
}

impl Source {
    /// Returns the possible values of [`Batch::part`].
    pub fn parts(&self) -> Vec<&'static str> {
        match self {
            Source::Directory(..) => vec![""],
            Source::Cluster(cluster) => cluster.parts(),
        }
    }

    /// Returns a descriptor that is readable when [`Source::step`] has work.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Source::Directory(directory, ..) => directory.fd(),
            Source::Cluster(cluster) => Some(cluster.fd()),
        }
    }

    /// Returns when [`Source::step`] is due even without input.
    pub fn wake_at(&self) -> Option<Instant> {
        match self {
            Source::Directory(directory, ..) => directory.wake_at(),
            Source::Cluster(cluster) => cluster.wake_at(),
        }
    }

    /// Returns whether deletions are being debounced, so that a sync should wait.
    pub fn is_settling(&self) -> bool {
        match self {
            Source::Directory(directory, ..) => directory.is_settling(),
            Source::Cluster(_) => false,
        }
    }

    /// Performs the initial scan of a directory. Cluster watches are already running.
    pub fn begin(&mut self, now: Instant) -> Option<Batch> {
        match self {
            Source::Directory(directory, _, retention) => Some(filtered(directory, retention, |it| it.rescan(now))),
            Source::Cluster(_) => None,
        }
    }

    /// Takes the pending updates.
    pub fn step(&mut self, now: Instant) -> Vec<Batch> {
        match self {
            Source::Directory(directory, _, retention) => vec![filtered(directory, retention, |it| it.step(now))],
            Source::Cluster(cluster) => cluster.step(),
        }
    }

    /// Requests that one part, or all parts, catch up. Returns any immediate result and an increasing ticket.
    pub fn request_sync(&mut self, now: Instant, part: Option<&str>) -> (Option<Batch>, u64) {
        match self {
            Source::Directory(directory, ticket, retention) => {
                *ticket += 1;
                (Some(filtered(directory, retention, |it| it.rescan(now))), *ticket)
            }
            Source::Cluster(cluster) => (None, cluster.request_sync(part)),
        }
    }

    /// Loads the data that translation has begun to use, and drops what it no longer uses. Returns any immediate result.
    ///
    /// See [`Engine::take_changed_references`] for `references`.
    pub fn review_data(
        &mut self,
        engine: &Engine,
        changed: &[ObjectId],
        references: BTreeSet<ObjectId>,
    ) -> Option<Batch> {
        match self {
            Source::Directory(directory, _, retention) => {
                let ids = retention.review(engine, changed, references);
                (!ids.is_empty()).then(|| filtered(directory, retention, |it| it.reload(&ids, Instant::now())))
            }
            Source::Cluster(cluster) => {
                cluster.retention.review(engine, changed, references).iter().for_each(|id| cluster.reload(id));
                None
            }
        }
    }

    /// Returns the latest ticket that all parts have completed.
    pub fn synced_ticket(&self) -> u64 {
        match self {
            Source::Directory(_, ticket, _) => *ticket,
            Source::Cluster(cluster) if cluster.retention.is_loading() => 0,
            Source::Cluster(cluster) => cluster.synced_ticket(),
        }
    }

    /// Returns the namespaces that lists omit because the controller may not read them.
    pub fn excluded(&self) -> BTreeSet<Arc<str>> {
        match self {
            Source::Directory(..) => BTreeSet::new(),
            Source::Cluster(cluster) => cluster.excluded(),
        }
    }

    /// Returns the unsupported kinds in a directory, with their files.
    pub fn ignored(&self) -> BTreeMap<String, BTreeSet<String>> {
        match self {
            Source::Directory(directory, ..) => directory.ignored(),
            Source::Cluster(_) => BTreeMap::new(),
        }
    }
}

/// Reads from a directory, and drops the data that has no room.
fn filtered(directory: &mut Directory, retention: &Retention, read: impl FnOnce(&mut Directory) -> Update) -> Batch {
    let mut batch = Batch::from(read(directory));
    for change in batch.observed.iter_mut().chain(batch.listed.iter_mut().flat_map(|listing| &mut listing.changes)) {
        let Change::Put(object) = change else { continue };
        let retained = retention.filter(Arc::clone(object));
        if !Arc::ptr_eq(object, &retained) {
            directory.replace(object, Arc::clone(&retained));
            *object = retained;
        }
    }
    batch
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use translate::Settings;

    use super::*;

    #[test]
    fn a_directory_drops_unused_data_and_reads_it_again_for_a_reference() {
        let dir = tempfile::tempdir().unwrap();
        let map = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"ca.crt": "x".repeat(5 << 20)},
        });
        std::fs::write(dir.path().join("map.json"), map.to_string()).unwrap();
        let mut source = Source::from(Directory::open(dir.path()).unwrap());
        let mut engine = Engine::new(Settings::local(80, 443));
        engine.apply(source.begin(Instant::now()).unwrap().listed.unwrap().changes);
        let is_dropped = |engine: &Engine| engine.cluster().iter().any(|object| object.is_data_dropped());
        assert!(is_dropped(&engine));

        let ingress = translate::Object::from_value(json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"name": "i", "annotations": {"nginx.ingress.kubernetes.io/custom-headers": "c"}},
            "spec": {"ingressClassName": "nginx", "rules": [{"host": "a.io"}]},
        }));
        let ingress = Arc::new(ingress.unwrap());
        for (change, is_used) in
            [(Change::Put(Arc::clone(&ingress)), true), (Change::Delete(ingress.reference()), false)]
        {
            engine.apply(vec![change]);
            let references = engine.take_changed_references();
            let reloaded = source.review_data(&engine, &[ingress.id()], references).unwrap();
            engine.apply(reloaded.observed);
            assert_eq!(is_dropped(&engine), !is_used);
        }
    }
}
