//! Reads the status of all objects in chunks, releasing the report lock in between so that publishing is not blocked.

use std::collections::VecDeque;
use std::sync::Arc;

use config::Transport;
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};
use status::{BackendStatus, Document, ObjectStatus, Overview};
use translate::{BackendRef, NamespacedName, ObjectId, ObjectKind};

use crate::fleets::Fleets;
use crate::report::{Report, SharedReport};

/// The maximum number of objects read per lock acquisition.
const CHUNK: usize = 64;
/// The maximum number of object-agent pairs evaluated per lock acquisition.
const MAX_PAIRS: usize = 2_048;

/// Compares the report with the fleets' desired state.
#[derive(Clone, Debug)]
pub struct StatusView {
    pub(crate) report: Arc<SharedReport>,
    pub(crate) fleets: Arc<Fleets>,
}

impl StatusView {
    /// Maps every object that has a status, in order. The result is not a consistent snapshot.
    pub(crate) fn objects<T>(&self, map: impl FnMut(&Report, &ObjectId) -> T) -> impl Iterator<Item = T> {
        self.objects_in(None, map)
    }

    /// Like [`StatusView::objects`]. With a namespace, the cost does not depend on the size of the others.
    pub(crate) fn objects_in<T>(
        &self,
        namespace: Option<&str>,
        mut map: impl FnMut(&Report, &ObjectId) -> T,
    ) -> impl Iterator<Item = T> {
        // Objects are sorted by kind first, so a namespace has one range for each kind.
        let mut starts: VecDeque<Option<ObjectId>> = match namespace {
            Some(namespace) => {
                ObjectKind::ALL.map(|kind| Some(ObjectId::new(kind, NamespacedName::new(namespace, "")))).into()
            }
            None => [None].into(),
        };
        let is_limited = namespace.is_some();
        let parts = std::iter::from_fn(move || {
            let after = starts.pop_front()?;
            self.report.read(|report| {
                let agents: usize = report.proxies().fleets().values().map(|fleet| fleet.agents.len()).sum();
                let mut part = report.objects_after(after.as_ref(), (MAX_PAIRS / agents.max(1)).clamp(1, CHUNK));
                if is_limited && let Some(after) = &after {
                    part.retain(|object| {
                        object.kind() == after.kind() && object.key().namespace == after.key().namespace
                    });
                }
                if let Some(last) = part.last() {
                    starts.push_front(Some(last.clone()));
                }
                Some(part.iter().map(|object| map(report, object)).collect::<Vec<_>>())
            })
        });
        parts.flatten()
    }

    fn object_statuses(&self, namespace: Option<&str>) -> impl Iterator<Item = ObjectStatus> {
        let files = if namespace.is_none() { self.report.read(Report::file_objects) } else { Vec::new() };
        self.objects_in(namespace, |report, object| report.object_status(object, &self.fleets, self.report.now_us()))
            .chain(files)
    }

    fn backend_statuses(&self, namespace: Option<&str>) -> impl Iterator<Item = BackendStatus> {
        let service = namespace.map(|namespace| NamespacedName::new(namespace, ""));
        let mut after = service.map(|service| BackendRef { service, port: 0, transport: Transport::Tcp });
        let parts = std::iter::from_fn(move || {
            let part = self.report.read(|report| report.backends_after(after.as_ref(), CHUNK));
            after = Some(part.last()?.0.clone());
            Some(part)
        });
        let is_selected = move |backend: &BackendRef| namespace.is_none_or(|own| backend.service.namespace == own);
        parts.flatten().map_while(move |(backend, status)| is_selected(&backend).then_some(status))
    }

    /// Returns the fleets, their agents and the first objects with a warning.
    pub(crate) fn overview(&self) -> Overview {
        let (mut overview, first) = self.report.read(|report| report.overview(self.report.now_us()));
        overview.troubles.extend(
            first.iter().map(|object| {
                self.report.read(|report| report.object_status(object, &self.fleets, self.report.now_us()))
            }),
        );
        overview
    }

    /// Returns the complete status document.
    pub fn document(&self) -> Document {
        let head = self.report.read(|report| report.document(self.report.now_us()));
        let objects = self.object_statuses(None).collect();
        Document { objects, backends: self.backend_statuses(None).collect(), ..head }
    }

    /// Returns the status document for serialization, with the objects and backends of one namespace or of all.
    pub(crate) fn lazy_document<'a>(&'a self, namespace: Option<&'a str>) -> impl Serialize {
        LazyDocument { view: self, namespace }
    }
}

/// Serializes as a [`Document`] without building it in memory.
struct LazyDocument<'a> {
    view: &'a StatusView,
    namespace: Option<&'a str>,
}

/// A sequence that is produced during serialization.
struct Lazy<F>(F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for Lazy<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0())
    }
}

impl Serialize for LazyDocument<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let LazyDocument { view, namespace } = *self;
        let head = view.report.read(|report| report.document(view.report.now_us()));
        let mut document = serializer.serialize_struct("Document", 6)?;
        document.serialize_field("fleets", &head.fleets)?;
        document.serialize_field("objects", &Lazy(|| view.object_statuses(namespace)))?;
        document.serialize_field("backends", &Lazy(|| view.backend_statuses(namespace)))?;
        match &head.paused {
            Some(paused) => document.serialize_field("paused", paused)?,
            None => document.skip_field("paused")?,
        }
        match &head.unconfirmed {
            Some(unconfirmed) => document.serialize_field("unconfirmed", unconfirmed)?,
            None => document.skip_field("unconfirmed")?,
        }
        document.serialize_field("files", &head.files)?;
        document.end()
    }
}
