//! Looking at all objects without making a publication wait: the report is locked for a few of them at a time.

use config::ResourceId;
use status::{BackendStatus, Document, ObjectStatus, Overview};
use translate::{FleetName, ObjectId};

use super::Hub;
use crate::fleets::convert;
use crate::report::{Desired, Report};

/// So many objects are looked at while the report is locked.
const PART: usize = 64;
/// Fewer where that would be more pairs of an object and an agent than this.
const PAIRS: usize = 2_048;

impl Desired for Hub {
    fn generation_of(&self, fleet: &FleetName, resource: &ResourceId) -> Option<u64> {
        self.fleets.get(fleet)?.with(|fleet| fleet.generation_of(&convert::key(resource)))
    }

    fn member_version_of(&self, fleet: &FleetName, set: &str) -> Option<u64> {
        self.fleets.get(fleet)?.with(|fleet| Some(fleet.members().get(set)?.version()))
    }
}

impl Hub {
    /// What `look` makes of every object with a status, in order. Each is seen as it was when its turn came.
    pub(crate) fn objects<T>(&self, mut look: impl FnMut(&Report, &ObjectId) -> T) -> impl Iterator<Item = T> {
        let mut after = None;
        let parts = std::iter::from_fn(move || {
            self.read(|report| {
                let agents: usize = report.fleets().values().map(|fleet| fleet.agents.len()).sum();
                let part = report.objects_after(after.as_ref(), (PAIRS / agents.max(1)).clamp(1, PART));
                after = Some(part.last()?.clone());
                Some(part.iter().map(|object| look(report, object)).collect::<Vec<_>>())
            })
        });
        parts.flatten()
    }

    /// The status of every object, then of every file with a finding.
    pub(crate) fn object_statuses(&self) -> impl Iterator<Item = ObjectStatus> {
        self.objects(|report, object| report.object_status(object, self, self.now_us()))
            .chain(self.read(Report::file_objects))
    }

    /// Every Service port that something refers to.
    pub(crate) fn backend_statuses(&self) -> impl Iterator<Item = BackendStatus> {
        let mut after = None;
        let parts = std::iter::from_fn(move || {
            let part = self.read(|report| report.backends_after(after.as_ref(), PART));
            after = Some(part.last()?.0.clone());
            Some(part)
        });
        parts.flatten().map(|(_, backend)| backend)
    }

    /// Fleets, agents, and the first objects with a warning.
    pub(crate) fn overview(&self) -> Overview {
        let (mut overview, first) = self.read(|report| report.overview(self.now_us()));
        overview
            .troubles
            .extend(first.iter().map(|object| self.read(|report| report.object_status(object, self, self.now_us()))));
        overview
    }

    /// The whole status document.
    pub fn status(&self) -> Document {
        let head = self.read(|report| report.document(self.now_us()));
        Document { objects: self.object_statuses().collect(), backends: self.backend_statuses().collect(), ..head }
    }
}
