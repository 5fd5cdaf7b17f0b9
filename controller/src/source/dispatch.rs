//! Gives the pipeline one interface to both kinds of source.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Instant;

use manifests::Directory;
use translate::{Engine, ObjectId};

use super::batch::Batch;
use super::cluster::Cluster;
use super::retention::Retention;

/// A source of objects.
#[derive(Debug)]
pub enum Source {
    /// A manifest directory and its latest ticket. Syncs complete immediately.
    Directory(Box<Directory>, u64, Arc<Retention>),
    /// An API server.
    Cluster(Cluster),
}

impl From<Directory> for Source {
    fn from(directory: Directory) -> Source {
        let retention = Arc::<Retention>::default();
        let shared = Arc::clone(&retention);
        Source::Directory(Box::new(directory.filtered(move |object| shared.filter(object))), 0, retention)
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
            Source::Directory(..) => vec![Batch::WHOLE_DIRECTORY],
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
            Source::Directory(directory, ..) => Some(directory.rescan(now).into()),
            Source::Cluster(_) => None,
        }
    }

    /// Takes the pending updates.
    pub fn step(&mut self, now: Instant) -> Vec<Batch> {
        match self {
            Source::Directory(directory, ..) => vec![directory.step(now).into()],
            Source::Cluster(cluster) => cluster.step(),
        }
    }

    /// Requests that one part, or all parts, catch up. Returns any immediate result and an increasing ticket.
    pub fn request_sync(&mut self, now: Instant, part: Option<&str>) -> (Option<Batch>, u64) {
        match self {
            Source::Directory(directory, ticket, _) => {
                *ticket += 1;
                (Some(directory.rescan(now).into()), *ticket)
            }
            Source::Cluster(cluster) => (None, cluster.request_sync(part)),
        }
    }

    /// Loads the data that translation has begun to use, and drops what it no longer uses. Returns any immediate
    /// result.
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
                if ids.is_empty() {
                    return None;
                }
                Some(directory.reload(&ids, Instant::now()).into())
            }
            Source::Cluster(cluster) => {
                for id in &cluster.retention.review(engine, changed, references) {
                    cluster.reload(id);
                }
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

#[cfg(test)]
mod tests {
    use serde_json::json;
    use translate::{Change, Settings};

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
