//! Delays the first publication of a manifest directory while one of its files cannot be loaded.
//!
//! After a start, such a file has no last valid version. Its objects may protect any of the others, as a ProxyFleet or
//! the Ingress of a longer path does, so publishing the others could admit requests that were denied.

use std::collections::BTreeMap;
use std::path::PathBuf;

use manifests::{FileFinding, INVALID, UNREADABLE, display_path};
use translate::{ObjectId, ObjectKind};

/// Whatever refers to a missing object of these kinds fails closed.
const SAFE_TO_OMIT: [ObjectKind; 5] = [
    ObjectKind::ConfigMap,
    ObjectKind::EndpointSlice,
    ObjectKind::ReferenceGrant,
    ObjectKind::Secret,
    ObjectKind::Service,
];

/// The files that keep the initial list from the [`super::DeletionGuard`], which therefore stays closed.
#[derive(Debug, Default)]
pub(crate) struct BrokenFiles {
    /// The first problem of each file.
    problems: BTreeMap<PathBuf, String>,
    is_confirmed: bool,
    has_delayed_list: bool,
}

impl BrokenFiles {
    /// Takes the findings that changed before the first publication.
    pub(crate) fn update(&mut self, changed: &[(PathBuf, Vec<FileFinding>)]) {
        if self.is_confirmed {
            return;
        }
        for (path, findings) in changed {
            match findings.iter().find(|finding| may_hide_protection(finding)) {
                Some(finding) => self.problems.insert(path.clone(), finding.message.clone()),
                None => self.problems.remove(path),
            };
        }
    }

    /// Returns whether a list must be delayed.
    pub(crate) fn delay_list(&mut self) -> bool {
        self.has_delayed_list = !self.problems.is_empty();
        self.has_delayed_list
    }

    /// Returns whether to list the directory again, because the delayed list has no broken file left.
    pub(crate) fn is_list_due(&self) -> bool {
        self.has_delayed_list && self.problems.is_empty()
    }

    /// Approves a start without the objects of the broken files, if there are any.
    pub(crate) fn confirm(&mut self) {
        self.is_confirmed |= self.has_delayed_list;
        self.problems.clear();
    }

    /// Returns why nothing is published, if a file is the reason.
    pub(crate) fn paused(&self) -> Option<String> {
        let (path, problem) = self.problems.first_key_value()?;
        let others = match self.problems.len() - 1 {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        Some(format!(
            "fix or remove the file {}{others} ({problem}); nothing is published until then, because that would delete \
             objects that may protect others",
            display_path(path)
        ))
    }
}

fn may_hide_protection(finding: &FileFinding) -> bool {
    let object = finding.object.as_ref().and_then(ObjectId::of);
    [INVALID, UNREADABLE].contains(&finding.reason) && object.is_none_or(|id| !SAFE_TO_OMIT.contains(&id.kind()))
}
