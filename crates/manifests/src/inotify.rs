//! Which files and folders below a root changed, as the kernel tells it (inotify, recursive).
//!
//! A folder is watched before it is listed, so nothing that appears in between is missed.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, Reader, WatchFlags};
use rustix::io::Errno;

/// Something that changed. Paths are relative to the root.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    /// A file was written and closed, moved here, linked, or its mode changed.
    File(PathBuf),
    /// A file was unlinked or moved away.
    FileRemoved(PathBuf),
    /// A folder is new here.
    Directory(PathBuf),
    /// A folder was removed or moved away.
    DirectoryRemoved(PathBuf),
    /// Look at everything: events were lost, the root moved, or something that links may lead through changed.
    Rescan,
}

/// What a folder is watched for. Plain writes are not: a file counts when its writer closed it.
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
    /// The folder that the root stands in, to see the root come back.
    parent: Option<(i32, OsString)>,
}

impl Watcher {
    /// Watches nothing yet.
    ///
    /// # Errors
    /// When the kernel gives no inotify instance (`fs.inotify.max_user_instances`).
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
        // Without it the root's return is seen at the next scan.
        self.parent = inotify::add_watch(&self.fd, parent, flags).ok().map(|wd| (wd, name.to_owned()));
    }

    /// The descriptor: readable when there are signals.
    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// Watches one folder, not what is below it.
    ///
    /// # Errors
    /// When the folder is gone or the limit of watches is reached (`fs.inotify.max_user_watches`).
    pub(crate) fn watch(&mut self, directory: &Path) -> Result<(), Errno> {
        let mut flags = DIRECTORY_EVENTS;
        if !directory.as_os_str().is_empty() {
            flags |= WatchFlags::DONT_FOLLOW;
        }
        let wd = inotify::add_watch(&self.fd, self.root.join(directory), flags)?;
        if let Some(old) = self.directories.insert(wd, directory.to_owned())
            && old != directory
        {
            // The same folder under another name: it was moved.
            self.descriptors.remove(&old);
        }
        if let Some(old) = self.descriptors.insert(directory.to_owned(), wd)
            && old != wd
        {
            self.directories.remove(&old);
            // It may be gone already, and its number with it.
            let _ = inotify::remove_watch(&self.fd, old);
        }
        Ok(())
    }

    /// Forgets a folder and everything below it.
    pub(crate) fn unwatch(&mut self, directory: &Path) {
        let below: Vec<PathBuf> = self.descriptors.keys().filter(|path| path.starts_with(directory)).cloned().collect();
        for path in below {
            if let Some(wd) = self.descriptors.remove(&path) {
                self.directories.remove(&wd);
                let _ = inotify::remove_watch(&self.fd, wd);
            }
        }
    }

    /// Forgets every folder that is not among these.
    pub(crate) fn retain(&mut self, directories: &[PathBuf]) {
        let directories: BTreeSet<&PathBuf> = directories.iter().collect();
        let others: Vec<PathBuf> =
            self.descriptors.keys().filter(|path| !directories.contains(path)).cloned().collect();
        for path in others {
            self.unwatch(&path);
        }
    }

    /// Everything that was signalled since the last call, in order. Does not wait.
    ///
    /// # Errors
    /// When the descriptor cannot be read, which only a bug explains.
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
        // A number that is not known belongs to a folder that was forgotten.
        let Some(directory) = directory else { return };
        let Some(name) = name else {
            if flags.intersects(ReadFlags::DELETE_SELF | ReadFlags::MOVE_SELF | ReadFlags::UNMOUNT) {
                events.push(match directory.as_os_str().is_empty() {
                    true => Event::Rescan,
                    false => Event::DirectoryRemoved(directory.clone()),
                });
            }
            return;
        };
        let path = directory.join(name);
        let gone = flags.intersects(ReadFlags::DELETE | ReadFlags::MOVED_FROM);
        if crate::rules::is_hidden(name) {
            // Mounted Kubernetes volumes swap a hidden link that the visible ones lead through.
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
                // A new plain file is read when its writer closes it; a link has no writer.
                if created_only && !crate::scan::is_link(&self.root.join(&path)) {
                    return;
                }
                Event::File(path)
            }
        });
    }
}
