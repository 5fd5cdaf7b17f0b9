//! Implements watches with bookmarks, timeouts and stream faults.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Value, json};

use super::Server;
use super::read::versioned;
use crate::api::accept::{Form, metadata_of};
use crate::api::query::Options;
use crate::api::selector::Selector;
use crate::api::status::Failure;
use crate::api::target::Resource;
use crate::object::meta;
use crate::store::Change;

/// Identifies an open watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchId(u64);

/// The result of polling a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// An event line, or half of one if it was truncated.
    Bytes(Bytes),
    /// Poll again at this Unix time in milliseconds, or after a change.
    Wait(u64),
    /// The stream ended cleanly.
    End,
    /// The connection was aborted.
    Aborted,
}

/// A queued watch event.
#[derive(Clone, Debug)]
enum Item {
    /// `ADDED`, `MODIFIED` or `DELETED`.
    Event(&'static str, Arc<Value>),
    /// The bookmark that ends the initial events.
    InitialEnd(u64),
    /// Ends the watch.
    Error(Box<Failure>),
}

#[derive(Debug)]
struct Watch {
    at: Resource,
    resource: String,
    selector: Selector,
    form: Form,
    queue: VecDeque<Item>,
    /// Only changes after this version are sent.
    from: u64,
    /// The time of the next bookmark, if they are enabled.
    bookmarks: Option<u64>,
    ends_at: u64,
    /// End once the queue is empty.
    ended: bool,
    /// Abort at the next poll.
    aborted: bool,
    /// Abort in the middle of the next event.
    truncated: bool,
}

/// The open watches.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    open: BTreeMap<WatchId, Watch>,
    next: u64,
    /// The number of upcoming events to drop, by resource.
    dropped: BTreeMap<String, u64>,
}

impl Watch {
    fn matches(&self, object: Option<&Arc<Value>>) -> bool {
        let in_scope = |object: &Value| self.at.namespace.is_empty() || meta(object, "namespace") == self.at.namespace;
        object.is_some_and(|object| in_scope(object) && self.selector.matches(object))
    }

    /// Queues the event that a change produces under this watch's selector.
    fn enqueue(&mut self, change: &Change) {
        if change.version <= self.from {
            return;
        }
        let (before, after) = (self.matches(change.before.as_ref()), self.matches(change.after.as_ref()));
        let item = match (&change.before, &change.after) {
            (_, Some(object)) if after => Item::Event(if before { "MODIFIED" } else { "ADDED" }, Arc::clone(object)),
            (Some(object), _) if before => {
                // DELETED carries the last matching state with the new resourceVersion.
                let mut gone = (**object).clone();
                gone["metadata"]["resourceVersion"] = change.version.to_string().into();
                Item::Event("DELETED", Arc::new(gone))
            }
            _ => return,
        };
        self.queue.push_back(item);
    }

    fn frame(&self, item: &Item) -> Bytes {
        let (event, object) = match item {
            Item::Event(event, object) if self.form == Form::Whole => (*event, versioned(&self.at, object)),
            Item::Event(event, object) => (*event, metadata_of(object)),
            Item::InitialEnd(version) => {
                let mut object = self.bookmark(*version);
                object["metadata"]["annotations"] = json!({"k8s.io/initial-events-end": "true"});
                ("BOOKMARK", object)
            }
            Item::Error(failure) => ("ERROR", failure.object()),
        };
        line(event, &object)
    }

    fn bookmark(&self, version: u64) -> Value {
        let metadata = json!({"metadata": {"resourceVersion": version.to_string()}});
        if self.form == Form::Whole { versioned(&self.at, &metadata) } else { metadata_of(&metadata) }
    }
}

fn line(event: &str, object: &Value) -> Bytes {
    let mut line = json!({"type": event, "object": object}).to_string();
    line.push('\n');
    line.into()
}

impl Watches {
    /// Notifies the resource's watches, closing those whose queue exceeds `longest`.
    pub(crate) fn notify(&mut self, change: &Change, longest: usize) {
        if let Some(dropped) = self.dropped.get_mut(&*change.resource).filter(|dropped| **dropped > 0) {
            *dropped -= 1;
            return;
        }
        let watches = self.open.values_mut().filter(|watch| !watch.ended);
        for watch in watches.filter(|watch| *watch.resource == *change.resource) {
            watch.enqueue(change);
            if watch.queue.len() > longest {
                watch.queue.clear();
                watch.ended = true;
            }
        }
    }

    /// Ends the watches of a resource cleanly.
    pub(crate) fn end(&mut self, resource: &str) {
        self.of(Some(resource)).for_each(|watch| watch.ended = true);
    }

    fn of(&mut self, resource: Option<&str>) -> impl Iterator<Item = &mut Watch> {
        self.open.values_mut().filter(move |watch| resource.is_none_or(|one| watch.resource == one))
    }
}

impl Server {
    pub(crate) fn open_watch(
        &mut self,
        now: u64,
        at: Resource,
        options: Options,
        form: Form,
    ) -> Result<WatchId, Failure> {
        let (requested, current) = (options.version_number()?, self.store.version());
        let timeout =
            options.timeout_seconds.filter(|seconds| *seconds > 0).map_or(self.settings.watch_timeout, |s| s * 1000);
        let resource = at.kind.resource();
        let mut watch = Watch {
            at,
            resource: resource.clone(),
            selector: options.selector,
            form,
            queue: VecDeque::new(),
            from: requested,
            bookmarks: options.bookmarks.then(|| now.saturating_add(self.settings.bookmarks)),
            ends_at: now.saturating_add(timeout),
            ended: false,
            aborted: false,
            truncated: false,
        };
        if options.initial_events == Some(true) {
            self.not_older_than(requested)?;
            watch.from = current;
            let objects = self.store.objects(&resource).into_iter().flatten();
            let there: Vec<_> = objects.filter(|(_, object)| watch.matches(Some(*object))).collect();
            watch.queue.extend(there.into_iter().map(|(_, object)| Item::Event("ADDED", Arc::clone(object))));
            if options.bookmarks {
                watch.queue.push_back(Item::InitialEnd(current));
            }
        } else if requested == 0 {
            watch.from = current;
        } else if let Some(changes) = self.store.since(requested) {
            changes.filter(|change| *change.resource == *resource).for_each(|change| watch.enqueue(change));
        } else {
            // Like kube-apiserver, accept the watch and send a single ERROR event.
            let message = format!("too old resource version: {requested} ({})", self.store.oldest());
            watch.queue.push_back(Item::Error(Box::new(Failure::expired(message))));
        }
        self.watches.next += 1;
        let id = WatchId(self.watches.next);
        self.watches.open.insert(id, watch);
        Ok(id)
    }

    /// Polls a watch. It is removed once it ends or is aborted.
    pub fn next(&mut self, now: u64, id: WatchId) -> Next {
        let paused = self.faults.is_paused();
        let (version, every) = (self.store.version(), self.settings.bookmarks);
        let Some(watch) = self.watches.open.get_mut(&id) else { return Next::End };
        if watch.aborted {
            self.watches.open.remove(&id);
            return Next::Aborted;
        }
        if paused {
            return Next::Wait(u64::MAX);
        }
        if let Some(item) = watch.queue.pop_front() {
            let frame = watch.frame(&item);
            watch.ended |= matches!(item, Item::Error(_));
            if watch.truncated {
                watch.aborted = true;
                return Next::Bytes(frame.slice(..frame.len() / 2));
            }
            return Next::Bytes(frame);
        }
        let bookmark_at = watch.bookmarks.unwrap_or(u64::MAX);
        let over = now >= watch.ends_at;
        if !watch.ended && watch.bookmarks.is_some() && (over || now >= bookmark_at) {
            // A final bookmark lets the next watch resume from here.
            watch.ended |= over;
            watch.bookmarks = Some(now.saturating_add(every));
            return Next::Bytes(line("BOOKMARK", &watch.bookmark(version)));
        }
        if watch.ended || over {
            self.watches.open.remove(&id);
            return Next::End;
        }
        Next::Wait(watch.ends_at.min(bookmark_at))
    }

    /// Closes a watch whose client has disconnected.
    pub fn close(&mut self, id: WatchId) {
        self.watches.open.remove(&id);
    }

    /// Returns the number of open watches for a resource, or for all.
    pub fn open_watches(&self, resource: Option<&str>) -> usize {
        let watches = self.watches.open.values();
        watches.filter(|watch| resource.is_none_or(|one| watch.resource == one)).count()
    }

    /// Aborts the watches of a resource, or all watches.
    pub fn abort_watches(&mut self, resource: Option<&str>) {
        self.watches.of(resource).for_each(|watch| watch.aborted = true);
    }

    /// Cleanly ends the watches of a resource, or all watches, as in a graceful shutdown.
    pub fn end_watches(&mut self, resource: Option<&str>) {
        self.watches.of(resource).for_each(|watch| watch.ended = true);
    }

    /// Aborts each watch of a resource in the middle of its next event.
    pub fn truncate_watches(&mut self, resource: &str) {
        self.watches.of(Some(resource)).for_each(|watch| watch.truncated = true);
    }

    /// Hides the next `changes` changes to a resource from open watches.
    pub fn drop_events(&mut self, resource: &str, changes: u64) {
        *self.watches.dropped.entry(resource.to_owned()).or_default() += changes;
    }

    /// Cancels [`Server::drop_events`].
    pub fn stop_dropping_events(&mut self, resource: &str) {
        self.watches.dropped.remove(resource);
    }

    /// Sends a bookmark at the next poll of each watch that allows them.
    pub fn send_bookmarks(&mut self) {
        for watch in self.watches.of(None) {
            watch.bookmarks = watch.bookmarks.map(|_| 0);
        }
    }

    /// Discards the history, so that older watches and lists get 410. Open watches continue unless they have queued
    /// events.
    pub fn compact(&mut self) {
        self.store.compact();
        for watch in self.watches.of(None).filter(|watch| !watch.queue.is_empty()) {
            watch.queue.clear();
            let message = "The resourceVersion for the provided watch is too old.";
            watch.queue.push_back(Item::Error(Box::new(Failure::expired(message))));
        }
    }
}
