//! Watches a directory tree with inotify.
//!
//! Callers watch each directory before listing it, so that no new entry is missed.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use rustix::io::Errno;

/// A file system change. Paths are relative to the root.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    /// A file was written and closed, moved here, linked, or its mode changed.
    File(PathBuf),
    /// A file was unlinked or moved away.
    FileRemoved(PathBuf),
    /// A directory was created or moved in.
    Directory(PathBuf),
    /// A directory was removed or moved away.
    DirectoryRemoved(PathBuf),
    /// The event queue overflowed, the root moved, or a mounted volume was updated.
    Rescan,
}

/// The watched events. `MODIFY` is omitted so that a file is read only after its writer closes it.
const DIRECTORY_EVENTS: WatchFlags = WatchFlags::CLOSE_WRITE
    .union(WatchFlags::CREATE)
    .union(WatchFlags::DELETE)
    .union(WatchFlags::MOVE)
    .union(WatchFlags::ATTRIB)
    .union(WatchFlags::DELETE_SELF)
    .union(WatchFlags::MOVE_SELF)
    .union(WatchFlags::ONLYDIR);

/// A recursive watch.
#[derive(Debug)]
pub(crate) struct Watcher {
    fd: OwnedFd,
    root: PathBuf,
    directories: BTreeMap<i32, PathBuf>,
    descriptors: BTreeMap<PathBuf, i32>,
    /// A watch on the root's parent, and the root's name, to detect its recreation.
    parent: Option<(i32, OsString)>,
}

impl Watcher {
    /// Creates a watcher with no directories.
    ///
    /// # Errors
    /// Fails if `fs.inotify.max_user_instances` is reached.
    pub(crate) fn new(root: &Path) -> Result<Watcher, Errno> {
        let fd = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        let mut watcher = Watcher {
            fd,
            root: root.to_owned(),
            directories: BTreeMap::new(),
            descriptors: BTreeMap::new(),
            parent: None,
        };
        watcher.watch_parent();
        Ok(watcher)
    }

    fn watch_parent(&mut self) {
        let (Some(parent), Some(name)) = (self.root.parent(), self.root.file_name()) else { return };
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        let flags = WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::ONLYDIR;
        // If this fails, polling detects a recreated root.
        self.parent = inotify::add_watch(&self.fd, parent, flags).ok().map(|wd| (wd, name.to_owned()));
    }

    /// Returns a descriptor that is readable when events are pending.
    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// Watches one directory, non-recursively.
    ///
    /// # Errors
    /// Fails if the directory is missing or `fs.inotify.max_user_watches` is reached.
    pub(crate) fn watch(&mut self, directory: &Path) -> Result<(), Errno> {
        let mut flags = DIRECTORY_EVENTS;
        if !directory.as_os_str().is_empty() {
            flags |= WatchFlags::DONT_FOLLOW;
        }
        let wd = inotify::add_watch(&self.fd, self.root.join(directory), flags)?;
        if let Some(old) = self.directories.insert(wd, directory.to_owned())
            && old != directory
        {
            // The directory was renamed.
            self.descriptors.remove(&old);
        }
        if let Some(old) = self.descriptors.insert(directory.to_owned(), wd)
            && old != wd
        {
            self.directories.remove(&old);
            // The kernel may have removed the watch already.
            let _ = inotify::remove_watch(&self.fd, old);
        }
        Ok(())
    }

    /// Stops watching a directory and its descendants.
    pub(crate) fn unwatch(&mut self, directory: &Path) {
        let below: Vec<PathBuf> = self.descriptors.keys().filter(|path| path.starts_with(directory)).cloned().collect();
        for path in below {
            if let Some(wd) = self.descriptors.remove(&path) {
                self.directories.remove(&wd);
                let _ = inotify::remove_watch(&self.fd, wd);
            }
        }
    }

    /// Stops watching every directory not in the list.
    pub(crate) fn retain(&mut self, directories: &[PathBuf]) {
        let directories: BTreeSet<&PathBuf> = directories.iter().collect();
        let others: Vec<PathBuf> =
            self.descriptors.keys().filter(|path| !directories.contains(path)).cloned().collect();
        for path in others {
            self.unwatch(&path);
        }
    }

    /// Returns the pending events in order, without blocking.
    ///
    /// # Errors
    /// Fails if the descriptor cannot be read.
    pub(crate) fn drain(&mut self) -> Result<Vec<Event>, Errno> {
        let mut events = Vec::new();
        let mut buffer = [MaybeUninit::uninit(); 16 * 1024];
        let mut dead = Vec::new();
        {
            let mut reader = Reader::new(self.fd.as_fd(), &mut buffer);
            loop {
                match reader.next() {
                    Ok(event) => {
                        let name = event.file_name().map(|name| OsStr::from_bytes(name.to_bytes()));
                        let flags = event.events();
                        if flags.contains(ReadFlags::IGNORED) {
                            dead.push(event.wd());
                        } else {
                            self.decode_event(event.wd(), flags, name, &mut events);
                        }
                    }
                    Err(Errno::WOULDBLOCK) => break,
                    Err(Errno::INTR) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        for wd in dead {
            if let Some(path) = self.directories.remove(&wd)
                && self.descriptors.get(&path) == Some(&wd)
            {
                self.descriptors.remove(&path);
            }
            if self.parent.as_ref().is_some_and(|(parent, _)| *parent == wd) {
                self.parent = None;
            }
        }
        Ok(events)
    }

    fn decode_event(&self, wd: i32, flags: ReadFlags, name: Option<&OsStr>, events: &mut Vec<Event>) {
        if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
            events.push(Event::Rescan);
            return;
        }
        let directory = self.directories.get(&wd);
        if directory.is_none()
            && self.parent.as_ref().is_some_and(|(parent, root)| *parent == wd && name.is_some_and(|name| name == root))
        {
            events.push(Event::Rescan);
            return;
        }
        // Ignore late events for removed watches.
        let Some(directory) = directory else { return };
        let Some(name) = name else {
            if flags.intersects(ReadFlags::DELETE_SELF | ReadFlags::MOVE_SELF | ReadFlags::UNMOUNT) {
                events.push(if directory.as_os_str().is_empty() {
                    Event::Rescan
                } else {
                    Event::DirectoryRemoved(directory.clone())
                });
            }
            return;
        };
        let path = directory.join(name);
        let gone = flags.intersects(ReadFlags::DELETE | ReadFlags::MOVED_FROM);
        if crate::rules::is_hidden(name) {
            // The kubelet updates a mounted volume by swapping the `..data` symlink.
            if flags.intersects(ReadFlags::MOVED_TO) && name.as_bytes().starts_with(b"..") {
                events.push(Event::Rescan);
            }
            return;
        }
        events.push(match (flags.contains(ReadFlags::ISDIR), gone) {
            (true, true) => Event::DirectoryRemoved(path),
            (true, false) => Event::Directory(path),
            (false, true) => Event::FileRemoved(path),
            (false, false) => {
                let created_only = flags.contains(ReadFlags::CREATE);
                // A new regular file is read on close, but a link produces no close event.
                if created_only && !crate::scan::is_link(&self.root.join(&path)) {
                    return;
                }
                Event::File(path)
            }
        });
    }
}
