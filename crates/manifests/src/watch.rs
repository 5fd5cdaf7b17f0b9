//! Watches a manifest directory and reports object changes.
//!
//! Renames and closed writes apply immediately. Deletions are debounced, to distinguish a deleted file from a directory
//! that is being removed file by file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant, SystemTime};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use translate::{Change, Object, ObjectId, ObjectKind};

use crate::index::{Content, FileFinding, Filter, Index, UNREADABLE};
use crate::inotify::{Event, Watcher};
use crate::path::{FilePath, display_path};
use crate::rules::is_manifest;
use crate::scan::{self, Parsed, Signature, parse_file};

/// Deletions apply after this long without another deletion.
const SETTLE: Duration = Duration::from_millis(10);
/// The maximum delay of a deletion.
const SETTLE_MAX: Duration = Duration::from_millis(500);
/// The poll interval while the root is missing.
const MISSING_ROOT_POLL: Duration = Duration::from_millis(200);
/// The poll interval when inotify is unavailable.
const FALLBACK_POLL: Duration = Duration::from_secs(1);

/// The changes since the previous update.
#[derive(Debug, Default)]
pub struct Update {
    /// Changes reported by file events. Apply them before `listed`.
    pub observed: Vec<Change>,
    /// Changes found by a rescan or implied by a removed directory.
    pub listed: Option<Listing>,
    /// Files whose findings changed. An empty list means that the file is now valid or deleted.
    pub findings: Vec<(PathBuf, Vec<FileFinding>)>,
}

/// The difference between the directory and its previously known contents.
#[derive(Debug)]
pub struct Listing {
    /// One change per object.
    pub changes: Vec<Change>,
    /// The number of objects after the changes.
    pub objects: usize,
    /// Whether the root directory is missing.
    pub missing: bool,
}

#[derive(Clone, Copy, Debug)]
struct Settling {
    first: Instant,
    last: Instant,
}

impl Settling {
    fn deadline(self) -> Instant {
        (self.last + SETTLE).min(self.first + SETTLE_MAX)
    }
}

/// A watched manifest directory.
#[derive(Debug)]
pub struct Directory {
    root: PathBuf,
    watcher: Option<Watcher>,
    index: Index,
    kind: Option<ObjectKind>,
    settling: Option<Settling>,
    missing: bool,
    next_rescan: Option<Instant>,
}

impl Directory {
    /// Opens a directory. Nothing is read until the first [`Directory::rescan`].
    ///
    /// # Errors
    /// Fails if `root` is not a directory.
    pub fn open(root: &Path) -> io::Result<Directory> {
        if !std::fs::metadata(root)?.is_dir() {
            return Err(io::Error::new(io::ErrorKind::NotADirectory, "not a directory"));
        }
        let watcher = match Watcher::new(root) {
            Ok(watcher) => Some(watcher),
            Err(error) => {
                tracing::warn!(
                    %error,
                    "failed to initialize inotify (see fs.inotify.max_user_instances); polling every second"
                );
                None
            }
        };
        Ok(Directory {
            root: root.to_owned(),
            watcher,
            index: Index::default(),
            kind: None,
            settling: None,
            missing: false,
            next_rescan: None,
        })
    }

    /// Discards objects of other kinds as soon as they are parsed.
    pub fn only(self, kind: ObjectKind) -> Directory {
        Directory { kind: Some(kind), ..self }
    }

    /// Stores and reports what `filter` returns for each object, as soon as its file is parsed.
    pub fn filtered(mut self, filter: impl Fn(Arc<Object>) -> Arc<Object> + Send + Sync + 'static) -> Directory {
        self.index.filter = Some(Filter(Box::new(filter)));
        self
    }

    /// Returns the current objects, or `None` while the root directory is missing.
    pub fn index(&self) -> Option<&Index> {
        (!self.missing).then_some(&self.index)
    }

    /// Blocks until [`Directory::step`] has work or `deadline` passes. May return early.
    pub fn wait(&self, deadline: Instant) {
        let until = self.wake_at().map_or(deadline, |at| at.min(deadline));
        let timeout = Timespec::try_from(until.saturating_duration_since(Instant::now())).ok();
        let mut fd = self.fd().map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN));
        let _ = poll(fd.as_mut_slice(), timeout.as_ref());
    }

    /// Returns a descriptor that is readable when [`Directory::step`] has work.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.watcher.as_ref().map(Watcher::fd)
    }

    /// Returns when [`Directory::step`] must run even without an event.
    pub fn wake_at(&self) -> Option<Instant> {
        let settle = self.settling.map(Settling::deadline);
        [settle, self.next_rescan].into_iter().flatten().min()
    }

    /// Returns whether deletions are being debounced.
    pub fn is_settling(&self) -> bool {
        self.settling.is_some()
    }

    /// Returns the ignored kinds and the files that contain them.
    pub fn ignored(&self) -> BTreeMap<String, BTreeSet<String>> {
        self.index.ignored()
    }

    /// Processes pending events and expired timers without waiting.
    pub fn step(&mut self, now: Instant) -> Update {
        let events = match self.watcher.as_mut().map(Watcher::drain) {
            Some(Ok(events)) => events,
            Some(Err(error)) => {
                tracing::warn!(%error, "failed to read inotify events; polling every second");
                self.watcher = None;
                vec![Event::Rescan]
            }
            None => Vec::new(),
        };
        let mut files = BTreeSet::new();
        let mut rescan = self.next_rescan.is_some_and(|at| at <= now);
        for event in events {
            match event {
                Event::File(path) => {
                    if is_manifest(&path) {
                        files.insert(FilePath::from(path.as_path()));
                    }
                }
                Event::FileRemoved(path) => {
                    let path = FilePath::from(path.as_path());
                    files.remove(&path);
                    self.gone(&path, now);
                }
                Event::Directory(path) => {
                    let walk = self.walk(&path);
                    files.extend(walk.files);
                }
                Event::DirectoryRemoved(path) => {
                    if let Some(watcher) = self.watcher.as_mut() {
                        watcher.unwatch(&path);
                    }
                    files.retain(|file| !file.starts_with(&path));
                    for file in self.index.files_below(&path) {
                        self.gone(&file, now);
                    }
                }
                Event::Rescan => rescan = true,
            }
        }
        self.read(files.into_iter().collect(), now);
        let mut update = Update { observed: self.index.take_changes(), ..Update::default() };
        if rescan {
            self.list(now, &mut update);
        } else if self.settling.is_some_and(|settling| now >= settling.deadline()) {
            self.settle(now, &mut update);
        }
        update.findings.extend(self.take_findings());
        update
    }

    /// Reads the files of some objects again, and reports these objects even if they are unchanged.
    pub fn reload(&mut self, ids: &[ObjectId], now: Instant) -> Update {
        let files: BTreeSet<_> = ids.iter().filter_map(|id| self.index.report_again(id)).collect();
        self.read(files.into_iter().collect(), now);
        Update { observed: self.index.take_changes(), listed: None, findings: self.take_findings() }
    }

    /// Merges a rescan into `update`.
    fn list(&mut self, now: Instant, update: &mut Update) {
        let Update { observed, listed, findings } = self.rescan(now);
        update.observed.extend(observed);
        update.listed = listed;
        update.findings.extend(findings);
    }

    /// Applies pending deletions. Those whose directory is also gone are reported as a [`Listing`], which subjects them
    /// to the controller's mass-deletion guard.
    fn settle(&mut self, now: Instant, update: &mut Update) {
        if !self.root.is_dir() {
            self.list(now, update);
            return;
        }
        self.settling = None;
        let parents: BTreeSet<PathBuf> =
            self.index.gone().iter().filter_map(|path| path.parent()).map(Path::to_owned).collect();
        let present: BTreeSet<&PathBuf> = parents.iter().filter(|parent| self.root.join(parent).is_dir()).collect();
        self.index.sweep(|path| path.parent().is_some_and(|parent| present.contains(&parent.to_owned())));
        update.observed.append(&mut self.index.take_changes());
        if !self.index.gone().is_empty() {
            self.index.sweep(|_| true);
            let changes = self.index.take_changes();
            update.listed = Some(Listing { changes, objects: self.index.len(), missing: false });
        }
    }

    /// Walks the whole directory and reads every file that may have changed.
    pub fn rescan(&mut self, now: Instant) -> Update {
        let walk = self.walk(Path::new(""));
        if walk.missing != self.missing {
            if walk.missing {
                tracing::warn!(
                    directory = %display_path(&self.root),
                    "manifest directory is missing; keeping the current objects"
                )
            } else {
                tracing::info!(directory = %display_path(&self.root), "manifest directory is available again")
            }
        }
        self.missing = walk.missing;
        if let Some(watcher) = self.watcher.as_mut() {
            watcher.retain(&walk.directories);
        }
        self.next_rescan = match (self.missing, &self.watcher) {
            (true, _) => Some(now + MISSING_ROOT_POLL),
            (false, None) => Some(now + FALLBACK_POLL),
            (false, Some(_)) => None,
        };
        let mut stale = Vec::new();
        for path in &walk.files {
            let known = self.index.signature(path);
            let signature = known.and_then(|_| Signature::read(&self.root.join(&**path)));
            if signature.is_some_and(|signature| signature.is_being_written(SystemTime::now())) {
                // The close event will trigger the read.
                continue;
            }
            let digest = signature.and_then(|signature| signature.digest());
            if digest.is_none() || known != Some(&digest) {
                stale.push(path.clone());
            }
        }
        self.index.set_unreadable_directories(walk.unreadable);
        let missing_files = self.index.missing_files(|path| walk.files.binary_search(path).is_ok());
        self.read(stale, now);
        for path in missing_files {
            self.gone(&path, now);
        }
        self.settling = None;
        self.index.sweep(|_| true);
        let changes = self.index.take_changes();
        let listed = Some(Listing { changes, objects: self.index.len(), missing: self.missing });
        Update { listed, findings: self.take_findings(), ..Update::default() }
    }

    /// Returns the changed findings, noting that unreadable files keep their objects.
    fn take_findings(&mut self) -> Vec<(PathBuf, Vec<FileFinding>)> {
        let mut findings = self.index.take_findings();
        for (path, findings) in &mut findings {
            for finding in findings.iter_mut().filter(|finding| finding.reason == UNREADABLE) {
                if self.index.has_objects_below(path) {
                    finding.message.push_str("; keeping its previous objects");
                }
            }
        }
        findings
    }

    fn walk(&mut self, start: &Path) -> scan::Walk {
        let watcher = &mut self.watcher;
        let mut failed = None;
        let walk = scan::walk(&self.root, start, |directory| {
            if let Some(watcher) = watcher.as_mut()
                && let Err(error) = watcher.watch(directory)
                && !matches!(error, rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR | rustix::io::Errno::ACCESS)
            {
                failed = Some(error);
            }
        });
        if let Some(error) = failed {
            tracing::warn!(
                %error,
                "failed to watch a directory (see fs.inotify.max_user_watches); polling every second"
            );
            self.watcher = None;
            self.next_rescan = Some(Instant::now() + FALLBACK_POLL);
        }
        walk
    }

    /// Reads files and indexes them in the given order.
    fn read(&mut self, paths: Vec<FilePath>, now: Instant) {
        read_all(&self.root.clone(), &paths, |path, found| match found {
            Some((mut content, signature)) => {
                if let (Some(kind), Content::Documents(documents)) = (self.kind, &mut content) {
                    documents.retain(|document| document.may_be(kind));
                }
                self.index.update_with_signature(path, content, signature);
            }
            None => self.gone(path, now),
        });
    }

    fn gone(&mut self, path: &FilePath, now: Instant) {
        self.index.mark_gone(path);
        if !self.index.gone().is_empty() {
            let first = self.settling.map_or(now, |s| s.first);
            self.settling = Some(Settling { first, last: now });
        }
    }
}

/// The number of files from which parallel reading pays off.
const PARALLEL_THRESHOLD: usize = 64;
/// The number of parsed files that each thread may hold in advance.
const READ_AHEAD: usize = 4;

/// Reads and parses files, in parallel if there are many, and passes them to `take` in input order.
fn read_all(root: &Path, paths: &[FilePath], mut take: impl FnMut(&FilePath, Option<Parsed>)) {
    if paths.len() < PARALLEL_THRESHOLD {
        return paths.iter().for_each(|path| take(path, parse_file(root, path)));
    }
    // This reads cgroup files and costs more than one manifest, so small batches skip it.
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(8);
    std::thread::scope(|scope| {
        let mut receivers = Vec::new();
        for first in 0..threads {
            let (sender, receiver) = sync_channel(READ_AHEAD);
            let mut own = paths.iter().skip(first).step_by(threads);
            scope.spawn(move || own.try_for_each(|path| sender.send(parse_file(root, path))).is_ok());
            receivers.push(receiver);
        }
        for (path, receiver) in paths.iter().zip(receivers.iter().cycle()) {
            // If a thread has panicked, so does the scope.
            let Ok(found) = receiver.recv() else { return };
            take(path, found);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rescan_skips_files_with_an_unchanged_signature() {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("a.yaml"), "kind: [").unwrap();
        let mut directory = Directory::open(root.path()).unwrap();
        let signature = Signature::read(&root.path().join("a.yaml")).unwrap();
        let (path, content) = (Path::new("a.yaml").into(), Content::Documents(Vec::new()));
        directory.index.update_with_signature(&path, content, signature.digest());
        assert!(directory.rescan(Instant::now()).findings.is_empty());
        std::fs::write(root.path().join("a.yaml"), "kind: [[").unwrap();
        assert_eq!(directory.rescan(Instant::now()).findings.len(), 1);
    }

    #[test]
    fn reads_hidden_files_and_unfinished_writes_cause_no_event() {
        let root = tempfile::tempdir().unwrap();
        std::fs::write(root.path().join("read.yaml"), "kind: A").unwrap();
        let mut directory = Directory::open(root.path()).unwrap();
        directory.rescan(Instant::now());
        std::fs::write(root.path().join(".hidden.yaml"), "").unwrap();
        let mut file = std::fs::File::create(root.path().join("new.yaml")).unwrap();
        io::Write::write_all(&mut file, b"kind: B").unwrap();
        let mut watcher = directory.watcher.unwrap();
        assert_eq!(watcher.drain().unwrap(), []);
        drop(file);
        assert_eq!(watcher.drain().unwrap(), [Event::File("new.yaml".into())]);
    }
}
