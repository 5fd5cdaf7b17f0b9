//! Tracks which file owns each object, the object's last valid version, and the findings per file.
//!
//! As with an API server, an invalid edit leaves the previous object in place, and a second definition is rejected
//! until the first is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use config::ObjectRef;
use translate::collections::{SmallMap, SmallSet, Table};
use translate::{Change, Object, ObjectId};

use crate::documents::{Document, Outcome};
use crate::path::{FilePath, display_path};
use crate::rules::Unreadable;

/// The maximum findings reported per file. The rest are only counted.
const MAX_FINDINGS: usize = 1_000;

/// The finding reason for an unreadable file or directory.
pub const UNREADABLE: &str = "ManifestUnreadable";
/// The finding reason for a document that an API server would reject.
pub const INVALID: &str = "ManifestInvalid";
/// The finding reason for an object defined twice.
pub const DUPLICATE: &str = "ManifestDuplicate";
/// The finding reason for an unsupported Gateway API kind.
const NOT_BUILT: &str = "NotBuilt";

/// A problem with a manifest file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileFinding {
    /// The 1-based document number, or 0 for the whole file.
    pub document: usize,
    /// The line where the document starts, or 0 for the whole file.
    pub line: usize,
    /// The affected object, if known.
    pub object: Option<ObjectRef>,
    /// `ManifestInvalid`, `ManifestDuplicate`, `ManifestUnreadable` or `NotBuilt`.
    pub reason: &'static str,
    /// The cause and fix.
    pub message: String,
}

impl FileFinding {
    fn whole(reason: &'static str, message: String) -> FileFinding {
        FileFinding { document: 0, line: 0, object: None, reason, message }
    }
}

/// The result of reading a file.
#[derive(Clone, Debug)]
pub enum Content {
    /// The decoded documents.
    Documents(Vec<Document>),
    /// The file exists but could not be read.
    Unreadable(Unreadable),
}

#[derive(Clone, Debug, Default)]
struct FileState {
    /// The objects that this file owns.
    owns: SmallSet<ObjectId>,
    /// See [`Index::signature`].
    signature: Option<NonZeroU64>,
    /// Boxed, because most files have none.
    problems: Option<Box<Problems>>,
}

#[derive(Clone, Debug, Default)]
struct Problems {
    /// Not empty.
    findings: Vec<FileFinding>,
    /// The objects that this file defines but another file owns.
    contends: SmallSet<ObjectId>,
    /// The content of the file, which is evaluated again when one of `contends` changes owner.
    documents: Vec<Document>,
}

#[derive(Clone, Debug)]
struct Owned {
    file: FilePath,
    object: Arc<Object>,
}

/// The result of evaluating one file's documents.
#[derive(Debug, Default)]
struct Claims {
    findings: Vec<FileFinding>,
    /// The document in which each object was first seen.
    seen: SmallMap<ObjectId, usize>,
    /// The objects that the file will own, with their document index.
    wins: SmallMap<ObjectId, usize>,
    /// The objects that another file owns. Each has a finding.
    contends: SmallSet<ObjectId>,
    /// Objects that keep their last valid version, if this file owned one.
    kept: BTreeSet<ObjectId>,
    /// Set if an invalid document is unidentified, since it could be any object that the file owned.
    keep_all: bool,
}

/// Returns what to store of an object.
pub(crate) struct Filter(pub(crate) Box<dyn Fn(Arc<Object>) -> Arc<Object> + Send + Sync>);

impl fmt::Debug for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Filter")
    }
}

/// The objects and findings of a manifest directory.
///
/// An object defined in several files belongs to the file that was indexed first. Callers add new files in path order,
/// so that the owner is deterministic.
#[derive(Debug, Default)]
pub struct Index {
    files: Table<FilePath, FileState>,
    /// The keys of `files`.
    paths: BTreeSet<FilePath>,
    /// Deleted files. Their objects remain until [`Index::sweep`], or until another file defines them.
    gone: BTreeSet<FilePath>,
    objects: Table<ObjectId, Owned>,
    /// The files that define an object owned by another file.
    contenders: BTreeMap<ObjectId, BTreeSet<FilePath>>,
    /// Objects changed since [`Index::take_changes`], with their previous versions.
    touched: Table<ObjectId, Option<Arc<Object>>>,
    /// Paths whose findings may have changed.
    dirty_findings: BTreeSet<FilePath>,
    /// The unsupported kinds in each file that has any.
    ignored: BTreeMap<FilePath, BTreeSet<String>>,
    /// Directories that could not be listed.
    unreadable: BTreeMap<PathBuf, Unreadable>,
    /// Files to reevaluate because an object they define changed owner.
    waiting: BTreeSet<FilePath>,
    pub(crate) filter: Option<Filter>,
}

impl Index {
    /// Applies a full scan, given every file's content and the directories that could not be listed.
    pub fn replace_all(&mut self, files: BTreeMap<PathBuf, Content>, unreadable: BTreeMap<PathBuf, Unreadable>) {
        self.set_unreadable_directories(unreadable);
        for path in self.missing_files(|path| files.contains_key(&**path)) {
            self.mark_gone(&path);
        }
        for (path, content) in files {
            self.update(path.as_path(), content);
        }
        self.sweep(|_| true);
    }

    /// Applies the content of one file.
    pub fn update(&mut self, path: impl Into<FilePath>, content: Content) {
        self.update_with_signature(&path.into(), content, None);
    }

    /// Like [`Index::update`], and stores the digest of the metadata that the file had when it was read.
    pub(crate) fn update_with_signature(&mut self, path: &FilePath, content: Content, signature: Option<NonZeroU64>) {
        self.gone.remove(path);
        self.paths.insert(path.clone());
        self.forget_contender(path);
        let state = self.files.or_default(path);
        state.signature = signature;
        match content {
            Content::Documents(documents) => {
                let kinds = documents.iter().filter_map(|document| match &document.outcome {
                    Outcome::Ignored { kind, .. } => Some(kind.clone()),
                    _ => None,
                });
                match kinds.collect::<BTreeSet<_>>() {
                    kinds if kinds.is_empty() => self.ignored.remove(path),
                    kinds => self.ignored.insert(path.clone(), kinds),
                };
                self.evaluate(path, documents);
            }
            Content::Unreadable(cause) => {
                let findings = vec![FileFinding::whole(UNREADABLE, cause.to_string())];
                state.problems = Some(Box::new(Problems { findings, ..Problems::default() }));
                self.dirty_findings.insert(path.clone());
            }
        }
        self.evaluate_waiting();
    }

    /// Returns the signature that a file was stored with, or `None` if the file is unknown or deleted.
    pub(crate) fn signature(&self, path: &FilePath) -> Option<&Option<NonZeroU64>> {
        if !self.gone.contains(path) { self.files.get(path).map(|state| &state.signature) } else { None }
    }

    /// Replaces the set of directories that cannot be listed.
    pub(crate) fn set_unreadable_directories(&mut self, directories: BTreeMap<PathBuf, Unreadable>) {
        let affected = self.unreadable.keys().chain(directories.keys());
        self.dirty_findings.extend(affected.map(|directory| FilePath::from(directory.as_path())));
        self.unreadable = directories;
    }

    /// Returns the indexed files that no longer exist, excluding those below an unreadable directory.
    pub(crate) fn missing_files(&self, exists: impl Fn(&FilePath) -> bool) -> Vec<FilePath> {
        let hidden = |path: &Path| self.unreadable.keys().any(|directory| path.starts_with(directory));
        self.paths.iter().filter(|path| !exists(path) && !hidden(path)).cloned().collect()
    }

    /// Marks a file as deleted.
    pub fn mark_gone(&mut self, path: &FilePath) {
        if let Some(path) = self.paths.get(path) {
            self.gone.insert(path.clone());
        }
    }

    /// Returns the files that are marked as deleted but not yet swept.
    pub(crate) fn gone(&self) -> &BTreeSet<FilePath> {
        &self.gone
    }

    /// Removes the objects of the deleted files that `which` selects.
    pub fn sweep(&mut self, which: impl Fn(&Path) -> bool) {
        let (swept, kept): (BTreeSet<FilePath>, _) =
            std::mem::take(&mut self.gone).into_iter().partition(|path| which(path));
        self.gone = kept;
        for path in swept {
            self.forget_contender(&path);
            let Some(state) = self.files.remove(&path) else { continue };
            self.paths.remove(&path);
            self.ignored.remove(&path);
            if state.problems.is_some() {
                self.dirty_findings.insert(path);
            }
            for object in state.owns.keys() {
                self.release(object);
            }
        }
        self.evaluate_waiting();
    }

    /// Returns all indexed files below a directory.
    pub(crate) fn files_below(&self, directory: &Path) -> Vec<FilePath> {
        self.paths.range(FilePath::from(directory)..).take_while(|path| path.starts_with(directory)).cloned().collect()
    }

    /// Returns whether a file, or any file below a directory, owns an object.
    pub(crate) fn has_objects_below(&self, path: &Path) -> bool {
        self.files_below(path).iter().filter_map(|file| self.files.get(file)).any(|state| !state.owns.is_empty())
    }

    /// Returns the number of files, including unreadable ones.
    pub fn files(&self) -> usize {
        self.files.len()
    }

    /// Returns the number of objects.
    pub fn len(&self) -> usize {
        self.objects.len()
    }

    /// Returns whether there are no objects.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    /// Returns the active objects, sorted by ID.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.objects.sorted().into_iter().map(|(_, owned)| &owned.object)
    }

    /// Returns the ignored kinds and the files that contain them.
    pub fn ignored(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut out: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (path, kinds) in &self.ignored {
            for kind in kinds {
                out.entry(kind.clone()).or_default().insert(display_path(path));
            }
        }
        out
    }

    /// Returns one change per object modified since the last call.
    pub fn take_changes(&mut self) -> Vec<Change> {
        let touched = std::mem::take(&mut self.touched);
        let mut changes = Vec::with_capacity(touched.len());
        for (reference, before) in touched.sorted() {
            match (before, self.objects.get(reference)) {
                (Some(before), Some(owned)) if *before == owned.object => {}
                (_, Some(owned)) => changes.push(Change::Put(owned.object.clone())),
                (Some(_), None) => changes.push(Change::Delete(reference.reference())),
                (None, None) => {}
            }
        }
        changes
    }

    /// Returns the current findings of each path whose findings may have changed since the last call.
    pub fn take_findings(&mut self) -> Vec<(PathBuf, Vec<FileFinding>)> {
        std::mem::take(&mut self.dirty_findings)
            .into_iter()
            .map(|path| {
                let problems = self.files.get(&path).and_then(|state| state.problems.as_ref());
                let mut findings = problems.map(|problems| problems.findings.clone()).unwrap_or_default();
                let unlisted = self.unreadable.get(&*path);
                findings.extend(unlisted.map(|cause| FileFinding::whole(UNREADABLE, cause.to_string())));
                (path.to_path_buf(), findings)
            })
            .collect()
    }

    /// Makes [`Index::take_changes`] report an object even if it is unchanged, and returns its file.
    pub(crate) fn report_again(&mut self, id: &ObjectId) -> Option<FilePath> {
        let file = self.objects.get(id)?.file.clone();
        self.touched.insert(id.clone(), None);
        Some(file)
    }

    fn touch(&mut self, reference: &ObjectId) {
        if !self.touched.contains_key(reference) {
            let before = self.objects.get(reference).map(|owned| owned.object.clone());
            self.touched.insert(reference.clone(), before);
        }
    }

    /// Recomputes the owned objects and findings of a file that is not listed as a contender.
    fn evaluate(&mut self, path: &FilePath, documents: Vec<Document>) {
        let Some(state) = self.files.get_mut(path) else { return };
        let had_findings = state.problems.is_some();
        let before = std::mem::take(&mut state.owns);
        let mut claims = Claims::default();
        for (position, document) in documents.iter().enumerate() {
            self.claim(path, position, document, &mut claims);
        }
        if claims.findings.len() > MAX_FINDINGS {
            let more = claims.findings.len() - MAX_FINDINGS;
            claims.findings.truncate(MAX_FINDINGS);
            let message = format!("{more} more findings in this file; fix the listed ones first");
            claims.findings.push(FileFinding::whole(INVALID, message));
        }
        for (reference, position) in claims.wins.iter() {
            // A duplicate keeps its last valid version. Without one, the first definition wins.
            if claims.kept.contains(reference) && before.contains(reference) {
                continue;
            }
            if let Some(Outcome::Object(object)) = documents.get(*position).map(|document| &document.outcome) {
                self.assign(path, reference.clone(), object.clone());
            }
        }
        let mut owns: SmallSet<ObjectId> = claims.wins.keys().map(|reference| (reference.clone(), ())).collect();
        let mut released = Vec::new();
        for reference in before.keys() {
            if owns.contains(reference) {
                continue;
            }
            if claims.keep_all || claims.kept.contains(reference) {
                owns.insert(reference.clone(), ());
            } else {
                released.push(reference.clone());
            }
        }
        let has_findings = !claims.findings.is_empty();
        if had_findings || has_findings {
            self.dirty_findings.insert(path.clone());
        }
        if let Some(state) = self.files.get_mut(path) {
            state.owns = owns;
            let Claims { findings, contends, .. } = claims;
            let documents = if contends.is_empty() { Vec::new() } else { documents };
            state.problems = has_findings.then(|| Box::new(Problems { findings, contends, documents }));
        }
        for reference in released {
            self.release(&reference);
        }
    }

    /// Evaluates one document.
    fn claim(&mut self, path: &FilePath, position: usize, document: &Document, claims: &mut Claims) {
        let finding = |object: Option<ObjectRef>, reason, message| FileFinding {
            document: document.number,
            line: document.line,
            object,
            reason,
            message,
        };
        let object = match &document.outcome {
            Outcome::Ignored { expected, kind } => {
                if let Some(object) = expected {
                    let message = format!(
                        "unknown kind {kind}, so the object is not served; check the spelling and case, as in HTTPRoute"
                    );
                    claims.findings.push(finding(Some(ObjectRef::clone(object)), NOT_BUILT, message));
                }
                return;
            }
            Outcome::Refused { object, message } => {
                claims.findings.push(finding(object.as_deref().cloned(), INVALID, message.clone()));
                match object {
                    Some(object) => claims.kept.extend(ObjectId::of(object)),
                    None => claims.keep_all = true,
                }
                return;
            }
            Outcome::Object(object) => object,
        };
        let reference = object.id();
        if let Some(first) = claims.seen.get(&reference) {
            let message = format!("{reference} is already in document {first} of this file; remove one of the two");
            claims.findings.push(finding(Some(reference.reference()), DUPLICATE, message));
            claims.kept.insert(reference);
            return;
        }
        claims.seen.insert(reference.clone(), document.number);
        match self.objects.get(&reference) {
            Some(owned) if owned.file != *path && !self.gone.contains(&owned.file) => {
                let file = display_path(&owned.file);
                let message = format!("{reference} is already in the file {file}; remove one of the two");
                claims.findings.push(finding(Some(reference.reference()), DUPLICATE, message));
                self.contenders.entry(reference.clone()).or_default().insert(path.clone());
                claims.contends.insert(reference, ());
            }
            _ => {
                claims.wins.insert(reference, position);
            }
        }
    }

    fn assign(&mut self, path: &FilePath, reference: ObjectId, object: Arc<Object>) {
        self.touch(&reference);
        let object = match &self.filter {
            Some(Filter(filter)) => filter(object),
            None => object,
        };
        let owned = Owned { file: path.clone(), object };
        if let Some(old) = self.objects.insert(reference.clone(), owned)
            && old.file != *path
            && let Some(state) = self.files.get_mut(&old.file)
        {
            state.owns.remove(&reference);
            self.queue_contenders(&reference);
        }
    }

    /// Removes an object and queues the other files that define it.
    fn release(&mut self, reference: &ObjectId) {
        self.touch(reference);
        self.objects.remove(reference);
        self.queue_contenders(reference);
    }

    /// Queues the files whose duplicate findings are outdated because the owner changed.
    fn queue_contenders(&mut self, reference: &ObjectId) {
        self.waiting.extend(self.contenders.get(reference).into_iter().flatten().cloned());
    }

    /// Reevaluates the queued files, skipping deleted ones.
    fn evaluate_waiting(&mut self) {
        while let Some(path) = self.waiting.pop_first() {
            let problems = self.files.get_mut(&path).and_then(|state| state.problems.as_mut());
            if let Some(problems) = problems.filter(|problems| !problems.contends.is_empty())
                && !self.gone.contains(&path)
            {
                let documents = std::mem::take(&mut problems.documents);
                self.forget_contender(&path);
                self.evaluate(&path, documents);
            }
        }
    }

    fn forget_contender(&mut self, path: &FilePath) {
        let Some(problems) = self.files.get_mut(path).and_then(|state| state.problems.as_mut()) else { return };
        for reference in std::mem::take(&mut problems.contends).keys() {
            if let Some(paths) = self.contenders.get_mut(reference) {
                paths.remove(path);
                if paths.is_empty() {
                    self.contenders.remove(reference);
                }
            }
        }
    }
}
