//! Divides the changes from a cluster into steps, so that the namespaces share the translation time (ADR 0016).
//!
//! This is start-time fair queuing: the queues that have used the least time go first, and the time of a step is
//! charged afterwards. It does no I/O and reads no clock.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use translate::{Change, ObjectId, ObjectKind};

use crate::source::Seen;

/// The limit of a step, in the unit of [`translate::estimate_work`]. It holds over a hundred ordinary objects.
const STEP_WORK_MAX: u64 = 1 << 20;
/// Queues whose used time differs by at most this share a step.
const TOLERANCE: Duration = Duration::from_millis(10);
/// The limit for the versions in a queue that have a newer one behind them. Above it, a new version takes the place of
/// the last. That changes the order between objects, which an owner may rely on to protect a route or to move a host.
const SUPERSEDED_BYTES_MAX: usize = 4 << 20;
/// What an entry takes beside [`translate::Object::size`].
const ENTRY_BYTES: usize = 1 << 10;

/// How the source learned of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FoundBy {
    Watch,
    List,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct QueueKey {
    /// Empty for cluster-scoped objects.
    namespace: String,
    /// EndpointSlices do not wait for other kinds, because the addresses of an old slice pass to the pods of other
    /// namespaces.
    is_for_slices: bool,
}

fn queue_key(id: Option<&ObjectId>) -> QueueKey {
    let Some(id) = id else { return QueueKey::default() };
    QueueKey { namespace: id.key().namespace.to_string(), is_for_slices: id.kind() == ObjectKind::EndpointSlice }
}

#[derive(Debug)]
struct Entry {
    change: Change,
    seen: Seen,
    found_by: FoundBy,
    /// What the entry adds to [`Queue::superseded_bytes`].
    superseded_bytes: usize,
}

impl Entry {
    fn size(&self) -> usize {
        match &self.change {
            Change::Put(object) => ENTRY_BYTES + object.size(),
            _ => ENTRY_BYTES,
        }
    }
}

#[derive(Debug, Default)]
struct Queue {
    /// By sequence number.
    entries: BTreeMap<u64, Entry>,
    /// The sequence number of the newest entry of each object.
    newest: HashMap<ObjectId, u64>,
    superseded_bytes: usize,
    /// The virtual time at which its next step starts.
    used: Duration,
}

impl Queue {
    /// Moves changes to `step` until that is full, and returns their work. `step_work` is the work that it already has.
    fn fill(&mut self, step: &mut Step, step_work: u64, work: impl Fn(&Change) -> u64) -> u64 {
        let mut total = step_work;
        let mut is_in_list = false;
        while let Some(next) = self.entries.first_entry() {
            // The first change of a step always fits, however large it is.
            let added = work(&next.get().change).max(1);
            let fits = total == 0 || total + added <= STEP_WORK_MAX;
            let is_listed = next.get().found_by == FoundBy::List;
            let continues_list = is_in_list && is_listed;
            if !fits && !continues_list {
                break;
            }
            total += added;
            is_in_list = is_listed;

            let (sequence, Entry { change, seen, superseded_bytes, .. }) = next.remove_entry();
            self.superseded_bytes -= superseded_bytes;
            if let Some(id) = change.object_id()
                && self.newest.get(&id) == Some(&sequence)
            {
                self.newest.remove(&id);
            }

            step.seen = Some(step.seen.map_or(seen, |oldest| oldest.with(seen)));
            step.changes.push(change);
        }
        total - step_work
    }
}

/// Changes to translate and publish together.
#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) changes: Vec<Change>,
    /// The oldest observation; `None` if the step is empty.
    pub(super) seen: Option<Seen>,
}

/// The changes that wait for translation, in the order of arrival within each namespace.
#[derive(Debug, Default)]
pub(super) struct FairQueue {
    queues: BTreeMap<QueueKey, Queue>,
    next_sequence: u64,
    /// The virtual time at which the last step started.
    now: Duration,
    /// The queues in the last step, with their estimated work.
    served: Vec<(QueueKey, u64)>,
}

impl FairQueue {
    /// Adds a change. Consecutive changes of a queue that a list found stay in one step, because a list does not
    /// tell in which order they were made.
    pub(super) fn push(&mut self, change: Change, seen: Seen, found_by: FoundBy) {
        let id = change.object_id();
        let queue = self.queues.entry(queue_key(id.as_ref())).or_default();
        // A queue gets no credit for the time in which it had nothing to do.
        queue.used = queue.used.max(self.now);

        if let Some(id) = &id
            && let Some(sequence) = queue.newest.get(id)
            && let Some(previous) = queue.entries.get_mut(sequence)
        {
            let bytes = previous.size();
            if queue.superseded_bytes + bytes > SUPERSEDED_BYTES_MAX {
                previous.change = change;
                return;
            }
            previous.superseded_bytes = bytes;
            queue.superseded_bytes += bytes;
        }

        if let Some(id) = id {
            queue.newest.insert(id, self.next_sequence);
        }
        queue.entries.insert(self.next_sequence, Entry { change, seen, found_by, superseded_bytes: 0 });
        self.next_sequence += 1;
    }

    /// Removes the changes of the next step. `work` estimates one change. Call [`FairQueue::charge`] afterwards.
    pub(super) fn take(&mut self, work: impl Fn(&Change) -> u64) -> Step {
        // The least used time goes first, and then the oldest change.
        let mut waiting: Vec<_> = self.queues.iter_mut().filter(|(_, queue)| !queue.entries.is_empty()).collect();
        waiting.sort_by_cached_key(|(_, queue)| (queue.used, queue.entries.keys().next().copied()));
        let Some((_, first)) = waiting.first() else {
            // The time that a namespace has used counts only until the pipeline is idle.
            self.queues.clear();
            return Step::default();
        };
        self.now = first.used;

        let mut step = Step::default();
        let mut step_work = 0;
        for (key, queue) in waiting.into_iter().take_while(|(_, queue)| queue.used <= self.now + TOLERANCE) {
            let added = queue.fill(&mut step, step_work, &work);
            step_work += added;
            self.served.push((key.clone(), added));

            let is_step_full = !queue.entries.is_empty();
            if is_step_full {
                break;
            }
        }
        step
    }

    /// Divides the time that the last step took among its queues, by their estimated work.
    pub(super) fn charge(&mut self, time: Duration) {
        let total: u64 = self.served.iter().map(|(_, work)| work).sum();
        for (key, work) in self.served.drain(..) {
            self.queues.entry(key).or_default().used += time.mul_f64(work as f64 / total as f64);
        }

        // An empty queue is kept only to remember the time that it has used.
        self.queues.retain(|_, queue| !queue.entries.is_empty() || queue.used > self.now);
    }

    /// Returns whether [`FairQueue::take`] has nothing to do until the next change.
    pub(super) fn is_idle(&self) -> bool {
        self.queues.is_empty()
    }

    /// Returns whether a change of an object is waiting.
    pub(super) fn contains(&self, id: &ObjectId) -> bool {
        self.queues.get(&queue_key(Some(id))).is_some_and(|queue| queue.newest.contains_key(id))
    }

    /// Returns the current position, for [`FairQueue::has_passed`].
    pub(super) fn position(&self) -> u64 {
        self.next_sequence
    }

    /// Returns whether all changes that were added before `position` have been taken.
    pub(super) fn has_passed(&self, position: u64) -> bool {
        self.queues.values().all(|queue| queue.entries.range(..position).next().is_none())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Instant;

    use serde_json::json;
    use translate::{NamespacedName, Object};

    use super::*;

    const LONG: Duration = Duration::from_millis(200);
    const SHORT: Duration = Duration::from_micros(100);

    fn put(namespace: &str, name: &str, uid: &str, text: &str) -> Change {
        let metadata = json!({"namespace": namespace, "name": name, "uid": uid});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"ca.crt": text}});
        Change::Put(Arc::new(Object::from_value(map).unwrap()))
    }

    fn delete(kind: &'static str, namespace: &str, name: &str) -> Change {
        Change::Delete(
            ObjectId::new(ObjectKind::parse(kind).unwrap(), NamespacedName::new(namespace, name)).reference(),
        )
    }

    fn add(queue: &mut FairQueue, changes: impl IntoIterator<Item = Change>) {
        changes.into_iter().for_each(|change| queue.push(change, Seen::at(Instant::now()), FoundBy::Watch));
    }

    fn many(namespace: &str, count: usize) -> impl Iterator<Item = Change> {
        (0..count).map(move |number| delete("Ingress", namespace, &number.to_string()))
    }

    /// Runs a step whose changes each have `work`, and returns their names.
    fn run(queue: &mut FairQueue, work: u64, time: Duration) -> Vec<String> {
        let step = queue.take(|_| work);
        queue.charge(time);
        step.changes.iter().map(|change| change.object_id().unwrap().key().to_string()).collect()
    }

    #[test]
    fn a_change_does_not_wait_for_the_backlog_of_another_namespace() {
        let mut queue = FairQueue::default();
        add(&mut queue, many("heavy", 100));
        for number in 0..50 {
            assert_eq!(run(&mut queue, STEP_WORK_MAX, LONG), [format!("heavy/{number}")]);
            add(&mut queue, many("quiet", 1));
            assert_eq!(run(&mut queue, 1, SHORT), ["quiet/0"]);
        }
    }

    #[test]
    fn used_time_counts_while_a_queue_is_empty_but_not_after_the_pipeline_was_idle() {
        for (is_idle, expected) in [(false, &["quiet/0"][..]), (true, &["heavy/0", "quiet/0"])] {
            let mut queue = FairQueue::default();
            add(&mut queue, many("heavy", 1));
            run(&mut queue, 1, LONG);
            if is_idle {
                assert!(run(&mut queue, 1, SHORT).is_empty());
            }
            assert_eq!(queue.is_idle(), is_idle);
            add(&mut queue, many("heavy", 1).chain(many("quiet", 1)));
            assert_eq!(run(&mut queue, 1, SHORT), expected);
        }
    }

    #[test]
    fn a_new_namespace_gets_no_credit_for_the_past() {
        let mut queue = FairQueue::default();
        add(&mut queue, many("busy", 100));
        (0..50).for_each(|_| drop(run(&mut queue, STEP_WORK_MAX, LONG)));
        add(&mut queue, many("new", 100));
        let order = [(); 4].map(|()| run(&mut queue, STEP_WORK_MAX, LONG).concat());
        assert_eq!(order, ["new/0", "busy/50", "new/1", "busy/51"]);
    }

    #[test]
    fn endpoints_do_not_wait_for_the_backlog_of_their_own_namespace() {
        let mut queue = FairQueue::default();
        add(&mut queue, many("heavy", 100).chain([delete("EndpointSlice", "heavy", "slice")]));
        run(&mut queue, STEP_WORK_MAX, LONG);
        assert_eq!(run(&mut queue, 1, SHORT), ["heavy/slice"]);
    }

    #[test]
    fn ordinary_changes_are_batched_within_and_across_namespaces() {
        for (namespaces, each, steps) in [(1, 10_000, 79), (500, 1, 4), (500, 20, 79)] {
            let mut queue = FairQueue::default();
            (0..namespaces).for_each(|number| add(&mut queue, many(&format!("n{number}"), each)));
            let sizes = std::iter::repeat_with(|| run(&mut queue, 8 << 10, 5 * Duration::from_millis(1)).len());
            let sizes: Vec<_> = sizes.take_while(|size| *size > 0).collect();
            assert_eq!((sizes.len(), sizes.iter().sum()), (steps, namespaces * each));
        }
    }

    #[test]
    fn a_list_is_not_split_within_a_namespace() {
        let mut queue = FairQueue::default();
        many("a", 3).for_each(|change| queue.push(change, Seen::at(Instant::now()), FoundBy::List));
        add(&mut queue, [delete("Ingress", "a", "event")]);
        assert_eq!(run(&mut queue, STEP_WORK_MAX, LONG), ["a/0", "a/1", "a/2"]);
    }

    #[test]
    fn versions_keep_their_order_up_to_a_limit_and_the_newest_always_arrives() {
        let mut queue = FairQueue::default();
        add(&mut queue, ["x", "y", "x"].map(|name| put("a", name, "1", "")));
        assert_eq!(run(&mut queue, 1, SHORT), ["a/x", "a/y", "a/x"]);

        let large = put("a", "x", "1", &"x".repeat(1 << 20));
        for _ in 0..2 {
            add(&mut queue, vec![large.clone(); 100]);
            add(&mut queue, [delete("ConfigMap", "a", "x")]);
            let step = queue.take(|_| 1);
            assert!(matches!(&step.changes[..], [Change::Put(_), _, _, Change::Delete(_)]), "{}", step.changes.len());
        }
    }

    #[test]
    fn a_position_is_passed_with_the_changes_before_it_and_a_step_is_as_old_as_its_oldest_change() {
        let mut queue = FairQueue::default();
        let first = Instant::now();
        queue.push(delete("Ingress", "a", "x"), Seen::at(first), FoundBy::Watch);
        queue.push(delete("Ingress", "b", "x"), Seen::at(first + LONG), FoundBy::Watch);
        let position = queue.position();
        add(&mut queue, many("b", 2));
        let id = ObjectId::new(ObjectKind::Ingress, NamespacedName::new("b", "x"));
        assert!(queue.contains(&id) && !queue.has_passed(position));
        assert_eq!(queue.take(|_| STEP_WORK_MAX / 2).seen.unwrap().at, first);
        assert!(!queue.contains(&id) && queue.has_passed(position) && !queue.has_passed(queue.position()));
    }
}
