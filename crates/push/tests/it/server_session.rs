//! Tests the controller's session message by message.

use std::sync::Arc;

use bytes::Bytes;
use proto::v1::agent_message::Message as Up;
use proto::v1::controller_message::Message as Down;
use proto::v1::{
    AgentMessage, Applied, BlobRequest, ControllerMessage, Hello, MemberBuckets, Members, MembersAck, MembersRefused,
    MembersResync, Refused, Resync, members,
};
use proxy_api::{Digest, Key, MemberTree, Tree};
use push::fleet::{Fleet, FleetChange, FullSyncLimit, Item};
use push::limits::Sizes;
use push::server_session::{Agent, Close, Event, Input, Role, ServerSession};
use push::{Secret, Version, limits};

/// Room for about 150 empty member sets.
const WINDOW: usize = 4_096;

/// One agent, one fleet, one clock.
struct Fixture {
    now: u64,
    fleet: Fleet,
    session: ServerSession,
    events: Vec<Event>,
}

fn raw(digest: Digest) -> Bytes {
    Bytes::copy_from_slice(&digest.0)
}

fn hello() -> Hello {
    Hello {
        protocol_min: 2,
        protocol_max: 2,
        schema_version: 1,
        member_root: raw(MemberTree::default().root()),
        ..Hello::default()
    }
}

fn put(name: &str, body: &str) -> FleetChange {
    let item = Item { key: Key::new("fragment", name), body: Bytes::from(body.to_owned()), secrets: Vec::new() };
    FleetChange { puts: vec![item], ..FleetChange::default() }
}

fn set(name: &str, all: &[&str]) -> FleetChange {
    let all: Vec<Arc<str>> = all.iter().map(|member| Arc::from(*member)).collect();
    FleetChange { members: vec![(name.into(), Some(all.into()))], ..FleetChange::default() }
}

fn gone(name: &str) -> FleetChange {
    FleetChange { members: vec![(name.into(), None)], ..FleetChange::default() }
}

impl Fixture {
    fn new(change: FleetChange) -> Fixture {
        // One update per batch makes their order visible. `batching` tests larger ones.
        let mut fleet = Fleet::new(5).with_sizes(Sizes { member_batch: 1, member_window: WINDOW, ..Sizes::default() });
        fleet.publish(change);
        Fixture::with(fleet)
    }

    fn with(fleet: Fleet) -> Fixture {
        let agent = Agent { uid: "uid".into(), name: "replica-0".to_owned() };
        Fixture { now: 1_000, fleet, session: ServerSession::new(agent, Role::Leading, 1_000), events: Vec::new() }
    }

    fn input(&mut self, input: Input) {
        let events = self.session.step(self.now, input, &mut self.fleet);
        self.events.extend(events);
    }

    fn receive(&mut self, message: Up) {
        self.input(Input::Received(AgentMessage { message: Some(message), ..Default::default() }));
    }

    /// Returns all pending messages.
    fn poll_all(&mut self) -> Vec<Down> {
        let mut messages = Vec::new();
        while let Some(message) = self.session.poll(self.now, &mut self.fleet) {
            messages.push(message.message.unwrap());
            assert!(messages.len() < 10_000, "it never stops");
        }
        self.events.extend(self.session.take_events());
        messages
    }

    fn names(&mut self) -> Vec<&'static str> {
        self.poll_all().iter().map(name).collect()
    }

    fn later(&mut self, ms: u64) {
        self.now += ms;
        self.input(Input::Tick);
    }

    fn applied(&mut self) {
        let (version, root) = (self.fleet.version(), self.fleet.root());
        self.applied_as(version, root);
    }

    fn applied_as(&mut self, version: Version, root: Digest) {
        let version = Some(version.to_wire());
        self.receive(Up::Applied(Applied { version, root: raw(root), ..Applied::default() }));
    }

    fn refuse(&mut self, code: &str, transient: bool, leaves: &[Digest]) {
        self.receive(Up::Refused(Refused {
            version: Some(self.fleet.version().to_wire()),
            root: raw(self.fleet.root()),
            code: code.to_owned(),
            transient,
            leaves: leaves.iter().map(|leaf| raw(*leaf)).collect(),
            ..Refused::default()
        }));
    }

    fn closed(&self) -> Option<&Close> {
        self.session.closed()
    }

    fn ack(&mut self, seq: u64) {
        self.receive(Up::MembersAck(MembersAck { seq }));
    }
}

/// Returns the member updates among messages.
fn updates<'a>(messages: impl IntoIterator<Item = &'a Down>) -> Vec<Members> {
    let mut all = Vec::new();
    for message in messages {
        let Down::MembersBatch(batch) = message else { continue };
        let mut bytes = &batch.updates[..];
        while !bytes.is_empty() {
            all.push(prost::Message::decode_length_delimited(&mut bytes).unwrap());
        }
    }
    all
}

fn is_drop(update: &Members) -> bool {
    matches!(update.content, Some(members::Content::Drop(_)))
}

fn name(message: &Down) -> &'static str {
    match message {
        Down::Welcome(_) => "Welcome",
        Down::Standby(_) => "Standby",
        Down::NotLeader(_) => "NotLeader",
        Down::Superseded(_) => "Superseded",
        Down::Unsupported(_) => "Unsupported",
        Down::RetryAfter(_) => "RetryAfter",
        Down::Unsure(_) => "Unsure",
        Down::Begin(_) => "Begin",
        Down::Chunk(_) => "Chunk",
        Down::Commit(_) => "Commit",
        Down::Abort(_) => "Abort",
        Down::MembersBatch(_) if updates([message]).iter().any(is_drop) => "Drop",
        Down::MembersBatch(_) => "Members",
        Down::ViewQuery(_) => "ViewQuery",
        Down::Heartbeat(_) => "Heartbeat",
        Down::SendBuckets(_) => "SendBuckets",
        Down::SendMemberBuckets(_) => "SendMemberBuckets",
        Down::SendMemberSets(_) => "SendMemberSets",
    }
}

#[test]
fn an_empty_agent_is_welcomed_and_gets_everything() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    let messages = fixture.poll_all();
    assert_eq!(messages.iter().map(name).collect::<Vec<_>>(), ["Welcome", "Begin"]);
    let Down::Welcome(welcome) = &messages[0] else { panic!() };
    assert_eq!((welcome.epoch, welcome.protocol, welcome.heartbeat_ms, &*welcome.agent), (5, 2, 5_000, "replica-0"));
    let Down::Begin(begin) = &messages[1] else { panic!() };
    assert_eq!(begin.base_root, raw(Tree::default().root()).slice(..16));
    assert_eq!(begin.root, raw(fixture.fleet.root()));
    fixture.applied();
    assert!(
        fixture
            .events
            .iter()
            .any(|event| matches!(event, Event::Applied { version, .. } if *version == Version::new(5, 1)))
    );
    assert_eq!(fixture.names(), Vec::<&str>::new());
}

#[test]
fn an_agent_at_the_root_gets_no_configuration_message() {
    let mut fixture = Fixture::new(put("a", "1"));
    let applied = Some(Version::new(4, 17).to_wire());
    fixture.receive(Up::Hello(Hello { applied, applied_root: raw(fixture.fleet.root()), highest_epoch: 4, ..hello() }));
    assert_eq!(fixture.names(), ["Welcome"]);
    fixture.applied();
    assert_eq!(fixture.names(), Vec::<&str>::new());
}

#[test]
fn sent_and_applied_state_are_tracked_separately() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    // Newer targets wait while one is in flight, and only the newest is sent then.
    fixture.fleet.publish(put("a", "2"));
    fixture.fleet.publish(put("a", "3"));
    assert_eq!(fixture.names(), Vec::<&str>::new(), "one generation in flight");
    let one = Version::new(5, 1);
    let mut old = Fleet::new(5);
    let root = old.publish(put("a", "1")).root;
    fixture.applied_as(one, root);
    let messages = fixture.poll_all();
    let Down::Begin(begin) = &messages[0] else { panic!("{messages:?}") };
    assert_eq!(begin.version.unwrap(), Version::new(5, 3).to_wire());
    assert_eq!(begin.base_root, raw(root).slice(..16), "the base is what was applied");
}

#[test]
fn an_unacknowledged_push_times_out_and_resyncs() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.later(limits::PUSH_MS - 1);
    fixture.receive(Up::HeartbeatReply(reply(&fixture)));
    assert!(!fixture.names().contains(&"Abort"));
    fixture.later(1);
    assert!(fixture.events.contains(&Event::Overdue { version: Version::new(5, 1) }));
    assert_eq!(fixture.names(), ["Abort", "SendBuckets"]);
    fixture.receive(Up::Resync(Resync { bucket_digests: Bytes::new(), transfer: 0 }));
    let messages = fixture.poll_all();
    assert_eq!(messages.iter().map(name).collect::<Vec<_>>(), ["Begin"]);
    let Down::Begin(begin) = &messages[0] else { panic!() };
    assert!(!begin.replaced_buckets.is_empty(), "whole buckets");
}

/// Simulates a connection that accepts one chunk per `ms_per_chunk`, with or without heartbeat replies.
fn slowly(bytes: usize, ms_per_chunk: u64, replies: bool) -> (Fixture, usize) {
    let mut fixture = Fixture::new(put("a", &"x".repeat(bytes)));
    fixture.receive(Up::Hello(hello()));
    let (mut chunks, mut received) = (0, fixture.now);
    while let Some(message) = fixture.session.poll(fixture.now, &mut fixture.fleet) {
        match message.message.unwrap() {
            Down::Commit(_) => break,
            Down::Chunk(_) => chunks += 1,
            _ => continue,
        }
        let next = fixture.now + ms_per_chunk;
        while fixture.now < next {
            fixture.later((next - fixture.now).min(1_000));
            if replies && fixture.now >= received + limits::HEARTBEAT_MS {
                received = fixture.now;
                fixture.receive(Up::HeartbeatReply(reply(&fixture)));
            }
        }
        if fixture.closed().is_some() || overdue(&fixture) > 0 {
            break;
        }
    }
    (fixture, chunks)
}

fn overdue(fixture: &Fixture) -> usize {
    fixture.events.iter().filter(|event| matches!(event, Event::Overdue { .. })).count()
}

/// How long a chunk takes at the lowest rate, in milliseconds.
const CHUNK_MS: u64 = limits::SENT_CHUNK as u64 * 1_000 / limits::PUSH_BYTES_PER_S;

#[test]
fn a_slow_transfer_continues_while_it_makes_progress() {
    let bytes = 3 << 20;
    // The agent sends no replies, because heartbeats queue behind the transfer.
    let (mut fixture, chunks) = slowly(bytes, CHUNK_MS * 9 / 10, false);
    assert_eq!(
        (fixture.closed(), overdue(&fixture)),
        (None, 0),
        "after {chunks} chunks and {} ms",
        fixture.now - 1_000
    );
    assert!(chunks * limits::SENT_CHUNK >= bytes, "{chunks} chunks");
    let timeout_ms = limits::push_deadline_ms(3 << 20);
    assert!(fixture.now - 1_000 > 10 * timeout_ms, "{} ms are no long time", fixture.now - 1_000);
    fixture.later(timeout_ms - 100);
    assert_eq!(overdue(&fixture), 0, "the ACK has its own timeout");
    fixture.later(100);
    assert_eq!(overdue(&fixture), 1, "the transfer stalled");
    // Data already sent may still be in flight.
    fixture.names();
    fixture.later(limits::IN_FLIGHT * 1_000 / limits::PUSH_BYTES_PER_S - timeout_ms - 1);
    assert_eq!(fixture.closed(), None);
    fixture.applied();
    assert_eq!(fixture.session.applied().map(|(version, _)| version), Some(fixture.fleet.version()));
}

#[test]
fn a_transfer_below_the_minimum_rate_times_out() {
    let timeout_ms = limits::push_deadline_ms(30 << 20);
    for (slower, replies) in [(2, true), (2, false), (10, true), (10, false), (60, true), (60, false)] {
        let (mut fixture, chunks) = slowly(30 << 20, slower * CHUNK_MS, replies);
        let (took, what) = (fixture.now - 1_000, format!("{slower} times too slow, replies: {replies}"));
        // At half the minimum rate, the transfer lasts twice its timeout. A slower one lasts less.
        assert!(took <= 2 * timeout_ms + 2 * slower * CHUNK_MS, "{what}: {took} ms, {chunks} chunks");
        if replies {
            assert_eq!((fixture.closed(), overdue(&fixture)), (None, 1), "{what}: after {took} ms");
            assert!(took >= timeout_ms, "{what}: {took} ms");
            continue;
        }
        // The wait for data in flight is bounded.
        let mut silent = 0;
        while fixture.closed().is_none() {
            silent += 1_000;
            assert!(silent <= limits::IN_FLIGHT * 1_000 / limits::PUSH_BYTES_PER_S, "{what}: {silent} ms more");
            fixture.later(1_000);
        }
        assert_eq!(fixture.closed(), Some(&Close::Silent), "{what}");
    }
}

#[test]
fn a_fast_start_does_not_extend_the_stall_timeout() {
    let bytes = 30 << 20;
    let mut fixture = Fixture::new(put("a", &"x".repeat(bytes)));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    let began = fixture.now;
    while overdue(&fixture) == 0 {
        assert!(fixture.now - began <= limits::push_deadline_ms(bytes as u64), "it earned time by being fast");
        fixture.later(1_000);
        fixture.receive(Up::HeartbeatReply(reply(&fixture)));
    }
}

#[test]
fn full_sync_permits_expire() {
    type Next = fn(&mut Fixture);
    // One agent never sends an ACK, one keeps resyncing, one reads a chunk per second and one cannot be pushed to.
    let silent: Next = |fixture| drop(fixture.poll_all());
    let again: Next = |fixture| {
        fixture.poll_all();
        fixture.receive(Up::Resync(Resync { bucket_digests: Bytes::new(), transfer: 0 }));
    };
    let slow: Next = |fixture| drop(fixture.session.poll(fixture.now, &mut fixture.fleet));
    let refused: Next = |fixture| {
        if fixture.now == 1_000 {
            let root = fixture.fleet.root();
            fixture.fleet.refusals(&"uid".into(), "").add(root, false, fixture.now);
        }
        fixture.poll_all();
    };
    let bytes = 3 << 20;
    for (number, next) in [silent, again, slow, refused].into_iter().enumerate() {
        let mut fleet = Fleet::new(5).with_full_sync_limit(Arc::new(FullSyncLimit::new(2)));
        fleet.publish(put("a", &"x".repeat(bytes)));
        let mut fixture = Fixture::with(fleet);
        fixture.receive(Up::Hello(hello()));
        next(&mut fixture);
        let other = fixture.fleet.full_sync_limit().try_acquire(true);
        assert!(
            other.is_some() && fixture.fleet.full_sync_limit().try_acquire(true).is_none(),
            "agent {number} has no permit"
        );
        let mut held_ms = 0;
        while fixture.fleet.full_sync_limit().try_acquire(true).is_none() {
            assert!(
                held_ms < limits::PUSH_MS + limits::push_deadline_ms(bytes as u64),
                "agent {number} keeps its permit"
            );
            held_ms += 1_000;
            fixture.later(1_000);
            fixture.receive(Up::HeartbeatReply(reply(&fixture)));
            next(&mut fixture);
        }
        assert_eq!(fixture.closed(), None, "agent {number} is served without it");
    }
}

#[test]
fn an_agent_that_stops_reading_a_transfer_times_out() {
    for bytes in [1, 30 << 20] {
        let mut fixture = Fixture::new(put("a", &"x".repeat(bytes)));
        fixture.receive(Up::Hello(hello()));
        for _ in 0..4 {
            // The small one is overdue long before.
            fixture.session.poll(fixture.now, &mut fixture.fleet);
        }
        for _ in 0..limits::MISSES * limits::HEARTBEAT_MS / 1_000 {
            assert_eq!(fixture.closed(), None, "{bytes} bytes");
            fixture.later(1_000);
        }
        assert_eq!(fixture.closed(), Some(&Close::Silent), "{bytes} bytes");
    }
}

#[test]
fn the_push_timeout_doubles_after_each_timeout() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    for turn in 0..4 {
        let before = overdue(&fixture);
        for _ in 0..(2_u64.pow(turn) * limits::PUSH_MS / 5_000) - 1 {
            fixture.later(5_000);
            fixture.receive(Up::HeartbeatReply(reply(&fixture)));
            fixture.poll_all();
        }
        assert_eq!(overdue(&fixture), before, "push {turn} is given up too early");
        fixture.later(5_000);
        assert_eq!(overdue(&fixture), before + 1, "push {turn} is never given up");
        fixture.poll_all();
        fixture.receive(Up::Resync(Resync { bucket_digests: Bytes::new(), transfer: 0 }));
        fixture.poll_all();
    }
}

fn reply(fixture: &Fixture) -> proto::v1::HeartbeatReply {
    let root = fixture.session.applied().map_or(Tree::default().root(), |(_, root)| root);
    proto::v1::HeartbeatReply { root: raw(root), member_root: raw(Digest::of(b"")), ..Default::default() }
}

#[test]
fn an_agent_that_is_applying_a_push_is_resynced_only_after_two_minutes() {
    for (applying, expected_s) in [(false, 10), (true, 120)] {
        let mut fixture = Fixture::new(put("a", "1"));
        fixture.receive(Up::Hello(hello()));
        fixture.poll_all();
        let resynced_after = (1..200).find(|_| {
            fixture.receive(Up::HeartbeatReply(proto::v1::HeartbeatReply { applying, ..reply(&fixture) }));
            fixture.later(1_000);
            fixture.names().contains(&"Abort")
        });
        assert_eq!(resynced_after, Some(expected_s));
    }
}

#[test]
fn the_deadline_grows_with_the_size() {
    assert_eq!(limits::push_deadline_ms(0), 10_000);
    assert_eq!(limits::push_deadline_ms(30 << 20), 40_000);
}

#[test]
fn a_refused_root_is_sent_once_and_the_next_one_is_sent() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.refuse("invalid", false, &[]);
    for _ in 0..20 {
        fixture.later(4_000);
        fixture.receive(Up::HeartbeatReply(reply(&fixture)));
        assert!(fixture.names().iter().all(|name| *name == "Heartbeat"), "never again");
    }
    fixture.fleet.publish(put("a", "2"));
    assert!(fixture.names().contains(&"Begin"));
    fixture.applied();
    // Back to the bytes that were refused.
    fixture.fleet.publish(put("a", "1"));
    assert_eq!(fixture.names(), Vec::<&str>::new());
    // The rejection persists across streams of the same agent.
    let agent = Agent { uid: "uid".into(), name: "replica-0".to_owned() };
    fixture.session = ServerSession::new(agent, Role::Leading, fixture.now);
    fixture.receive(Up::Hello(hello()));
    assert_eq!(fixture.names(), ["Welcome"]);
}

#[test]
fn a_transient_rejection_is_retried_on_a_timer() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    let mut tries = 0;
    for _ in 0..4 {
        fixture.refuse("volume", true, &[]);
        assert_eq!(fixture.names(), Vec::<&str>::new(), "not at once");
        let mut timers = 0;
        while !fixture.names().contains(&"Begin") {
            timers += 1;
            assert!(timers < 20, "it is never tried again");
            fixture.now = fixture.session.deadline().unwrap();
            fixture.input(Input::Tick);
            fixture.receive(Up::HeartbeatReply(reply(&fixture)));
        }
        tries += 1;
    }
    assert_eq!(tries, 4);
    assert!(fixture.now < 1_000 + 250 + 500 + 1_000 + 2_000 + 100, "{}", fixture.now);
}

#[test]
fn a_leaf_that_crashed_scalwsd_is_not_pushed_again() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    let leaf = fixture.fleet.tree().get(&Key::new("fragment", "a")).unwrap();
    fixture.refuse("crashed", true, &[leaf]);
    let quarantined = Event::Quarantined { leaves: vec![leaf], keys: vec![Key::new("fragment", "a")] };
    assert!(fixture.events.contains(&quarantined));
    assert!(
        fixture.events.iter().any(|event| matches!(event, Event::Refused { transient: false, .. })),
        "never transient"
    );
    // A new root with the same rejected leaf is not sent either.
    fixture.fleet.publish(put("b", "1"));
    assert_eq!(fixture.names(), Vec::<&str>::new());
    fixture.fleet.publish(put("a", "claims only"));
    assert!(fixture.names().contains(&"Begin"));
}

/// A crash of only one `scalwsd` has a local cause.
#[test]
fn a_leaf_live_elsewhere_is_retried_instead_of_quarantined() {
    for in_hello in [false, true] {
        let mut fixture = Fixture::new(put("a", "1"));
        let leaf = fixture.fleet.tree().get(&Key::new("fragment", "a")).unwrap();
        let root = fixture.fleet.root();
        fixture.fleet.agent_runs(&"other".into(), &root, std::iter::empty());
        if in_hello {
            fixture.receive(Up::Hello(Hello { quarantined: vec![raw(leaf)], ..hello() }));
        } else {
            fixture.receive(Up::Hello(hello()));
        }
        fixture.poll_all();
        fixture.refuse("crashed", false, &[leaf]);
        assert!(!fixture.events.iter().any(|event| matches!(event, Event::Quarantined { .. })), "{:?}", fixture.events);
        assert!(fixture.fleet.may_push() && !fixture.fleet.is_quarantined(&leaf));
        let again = |event: &Event| matches!(event, Event::Refused { transient: true, message, .. } if message.contains("other proxies"));
        assert!(fixture.events.iter().any(again), "{:?}", fixture.events);
        let mut timers = 0;
        while !fixture.names().contains(&"Begin") {
            timers += 1;
            assert!(timers < 20, "it is never tried again");
            fixture.now = fixture.session.deadline().unwrap();
            fixture.input(Input::Tick);
            fixture.receive(Up::HeartbeatReply(reply(&fixture)));
        }
    }
}

#[test]
fn a_leaf_live_nowhere_else_is_quarantined() {
    let name = "fragment/a".to_owned();
    type Before = fn(&mut Fixture, String);
    let cases: [(&str, Before); 4] = [
        ("no other agent runs it", |_, _| {}),
        ("the other one lists it as not live", |fixture, name| {
            let root = fixture.fleet.root();
            fixture.fleet.agent_runs(&"other".into(), &root, std::iter::once(name));
        }),
        ("the other one left", |fixture, _| {
            let root = fixture.fleet.root();
            fixture.fleet.agent_runs(&"other".into(), &root, std::iter::empty());
            fixture.fleet.agent_left("other");
        }),
        ("the other one runs earlier bytes", |fixture, _| {
            let root = fixture.fleet.root();
            fixture.fleet.agent_runs(&"other".into(), &root, std::iter::empty());
            fixture.fleet.publish(put("a", "2"));
        }),
    ];
    for (what, before) in cases {
        let mut fixture = Fixture::new(put("a", "1"));
        before(&mut fixture, name.clone());
        let leaf = fixture.fleet.tree().get(&Key::new("fragment", "a")).unwrap();
        fixture.receive(Up::Hello(hello()));
        fixture.poll_all();
        fixture.refuse("crashed", false, &[leaf]);
        assert!(fixture.fleet.is_quarantined(&leaf), "{what}");
    }
}

#[test]
fn hello_quarantines_for_the_whole_fleet() {
    let mut fixture = Fixture::new(put("a", "1"));
    let leaf = fixture.fleet.tree().get(&Key::new("fragment", "a")).unwrap();
    fixture.receive(Up::Hello(Hello { quarantined: vec![raw(leaf)], ..hello() }));
    assert_eq!(fixture.names(), ["Welcome"]);
    assert!(fixture.events.iter().any(|event| matches!(event, Event::Quarantined { .. })));
    fixture.fleet.publish(put("a", "claims only"));
    assert!(fixture.names().contains(&"Begin"));
}

#[test]
fn only_secrets_of_the_transfer_in_flight_are_given_and_only_after_commit() {
    let secret = Secret::new(b"private key".to_vec());
    let body = Bytes::from_static(b"1");
    let item = Item { key: Key::new("certificate", "c"), body, secrets: vec![secret.digest()] };
    let change =
        FleetChange { puts: vec![item], secrets: vec![(secret.digest(), secret.clone())], ..FleetChange::default() };
    let mut fixture = Fixture::new(change);
    fixture.receive(Up::Hello(hello()));
    assert_eq!(fixture.names(), ["Welcome", "Begin"]);
    let ask = |digest: Digest| Up::BlobRequest(BlobRequest { transfer: 1, digests: vec![raw(digest)] });
    fixture.receive(ask(secret.digest()));
    let messages = fixture.poll_all();
    assert_eq!(messages.iter().map(name).collect::<Vec<_>>(), ["Chunk", "Commit"]);
    let Down::Chunk(chunk) = &messages[0] else { panic!() };
    assert!(chunk.data.windows(11).any(|part| part == b"private key"));
    fixture.receive(ask(secret.digest()));
    assert_eq!(fixture.closed(), Some(&Close::Protocol("duplicate BlobRequest, or BlobRequest before Commit")));

    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.receive(ask(secret.digest()));
    assert_eq!(fixture.names(), ["Abort"], "an unreferenced secret is never sent");
}

#[test]
fn members_precede_the_configuration_that_references_them() {
    let mut fixture = Fixture::new(put("a", "1"));
    for n in 0..5 {
        fixture.fleet.publish(set(&format!("s{n}"), &["10.0.0.1:80"]));
    }
    fixture.fleet.publish(FleetChange { members: set("late", &[]).members, ..put("b", "late") });
    fixture.receive(Up::Hello(hello()));
    let messages = fixture.poll_all();
    let begin = messages.iter().position(|message| name(message) == "Begin").unwrap();
    assert_eq!(messages[..begin].iter().filter(|message| name(message) == "Members").count(), 6);
    let Down::Begin(begin) = &messages[begin] else { panic!() };
    assert_eq!(begin.member_seq, 6);
    let empty = updates(&messages).into_iter().find(|update| update.set_name == "late").unwrap().content;
    assert_eq!(
        empty,
        Some(members::Content::Full(proto::v1::MembersFull { members: Vec::new() })),
        "an empty set is normal"
    );
}

#[test]
fn the_first_configuration_waits_for_all_its_sets_and_for_no_later_churn() {
    let mut fixture = Fixture::new(put("a", "0"));
    for n in 0..1_000 {
        fixture.fleet.publish(set(&format!("old-{n}"), &[]));
    }
    fixture.receive(Up::Hello(hello()));

    let mut messages = Vec::new();
    let mut round = 0;
    while !messages.iter().any(|message| name(message) == "Begin") {
        round += 1;
        assert!(round < 20, "the wait does not end");
        // Each round changes and adds more sets than the window holds.
        for n in 0..300 {
            fixture.fleet.publish(set(&format!("old-{}", 999 - n), &[&format!("{round}")]));
            fixture.fleet.publish(set(&format!("new-{round}-{n}"), &[]));
        }
        fixture.fleet.publish(put("a", &round.to_string()));
        fixture.later(2 * limits::MEMBER_WAIT_MS);
        fixture.ack(fixture.session.member_updates_sent());
        messages.extend(fixture.poll_all());
    }
    let before = updates(messages.iter().take_while(|message| name(message) != "Begin"));
    assert_eq!(before.iter().filter(|update| update.set_name.starts_with("old-")).count(), 1_000);

    // Even sets that are deleted now reach the agent before the sequence number that it waits for.
    let Some(Down::Begin(begin)) = messages.iter().find(|it| name(it) == "Begin").cloned() else { panic!() };
    let names: Vec<_> = fixture.fleet.members().iter().map(|(name, _)| name.to_string()).collect();
    let members = names.iter().flat_map(|name| gone(name).members).collect();
    fixture.fleet.publish(FleetChange { members, ..put("a", "none") });
    while fixture.session.member_updates_sent() < begin.member_seq {
        fixture.ack(fixture.session.member_updates_sent());
        let more = fixture.poll_all();
        assert!(!more.is_empty());
        messages.extend(more);
    }
    let mut sent: Vec<_> = updates(&messages).into_iter().map(|update| update.set_name).collect();
    sent.truncate(begin.member_seq as usize);
    sent.retain(|name| !name.is_empty());
    sent.sort();
    assert_eq!(sent, names);
}

#[test]
fn the_controllers_own_delay_postpones_the_heartbeat_timeout() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.applied();
    fixture.now += limits::MISSES * limits::HEARTBEAT_MS;
    fixture.session.discount_delay(fixture.now, 7_000);
    fixture.later(6_999);
    assert_eq!(fixture.closed(), None);
    fixture.later(1);
    assert_eq!(fixture.closed(), Some(&Close::Silent));
}

#[test]
fn a_stuck_member_lane_delays_a_later_configuration_by_at_most_a_second() {
    let mut fixture = Fixture::new(put("a", "0"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.applied();
    for n in 0..300 {
        fixture.fleet.publish(set(&format!("s{n}"), &[]));
    }
    fixture.fleet.publish(put("a", "1"));
    let names = fixture.names();
    assert!(!names.contains(&"Begin"));
    assert!(fixture.session.deadline().unwrap() <= fixture.now + limits::MEMBER_WAIT_MS);
    fixture.later(limits::MEMBER_WAIT_MS);
    assert!(fixture.names().contains(&"Begin"));
}

#[test]
fn a_second_message_for_a_set_is_short_and_only_the_newest_state_is_sent() {
    let mut fixture = Fixture::new(put("a", "1"));
    let all: Vec<String> = (0..1_000).map(|n| format!("10.0.{}.{}:8080", n / 250, n % 250)).collect();
    let all: Vec<&str> = all.iter().map(|member| &**member).collect();
    fixture.fleet.publish(set("namespace/service:8080/tcp", &all));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.ack(1);
    fixture.fleet.publish(set("namespace/service:8080/tcp", &all[1..]));
    let messages = fixture.poll_all();
    let [message] = &updates(&messages)[..] else { panic!("{messages:?}") };
    assert!(message.set_name.is_empty());
    let Some(members::Content::Delta(delta)) = &message.content else { panic!() };
    assert_eq!((delta.add.len(), delta.remove.len()), (0, 1));
    let length = prost::Message::encoded_len(message);
    assert!(length <= 32, "{length} bytes for one endpoint that goes");
    fixture.ack(2);
    for n in 2..20 {
        fixture.fleet.publish(set("namespace/service:8080/tcp", &all[n..]));
    }
    assert_eq!(fixture.names(), ["Members"], "eighteen changes, one message");
}

/// What gRPC, HTTP/2 and a TLS record add to a message.
const FRAMES: usize = 5 + 9 + 22;

#[test]
fn update_size_is_independent_of_fleet_size() {
    let path = |n: u32| format!("{{\"claims\":[\"/\",\"/v{n}\"],\"rest\":\"{}\"}}", "x".repeat(600));
    let mut first = put("namespace/service/app-17.example.com", &path(0));
    for n in 0..3_000 {
        first.puts.push(Item {
            key: Key::new("fragment", &format!("other-{n}")),
            body: Bytes::from_static(b"1"),
            secrets: vec![],
        });
    }
    let mut fixture = Fixture::new(first);
    fixture.fleet.publish(set("namespace/service:8080/tcp", &["10.0.0.17:8080", "11.0.0.1:8080"]));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.ack(1);
    fixture.applied();
    fixture.poll_all();
    fixture.fleet.publish(set("namespace/service:8080/tcp", &["10.0.0.17:8080", "11.0.201.1:8080"]));
    let messages = fixture.poll_all();
    let [Down::MembersBatch(_)] = &messages[..] else { panic!("{messages:?}") };
    let bytes =
        prost::Message::encoded_len(&ControllerMessage { message: Some(messages[0].clone()), ..Default::default() })
            + FRAMES;
    assert!(bytes <= 90, "{bytes} bytes for an endpoint");
    fixture.ack(2);
    fixture.fleet.publish(put("namespace/service/app-17.example.com", &path(200)));
    let messages = fixture.poll_all();
    let [Down::Begin(_)] = &messages[..] else { panic!("{messages:?}") };
    let bytes =
        prost::Message::encoded_len(&ControllerMessage { message: Some(messages[0].clone()), ..Default::default() })
            + FRAMES;
    assert!(bytes <= 200, "{bytes} bytes for a route");
}

/// The base of a delta is the state that was sent, not a later one.
#[test]
fn a_member_delta_is_based_on_the_last_sent_state() {
    let all: Vec<String> = (0..50).map(|n| format!("10.0.0.{n}:80")).collect();
    let all: Vec<&str> = all.iter().map(|member| &**member).collect();
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.fleet.publish(set("one", &all));
    fixture.fleet.publish(set("other", &all));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.ack(2);
    fixture.fleet.publish(set("one", &all[1..]));
    fixture.fleet.publish(set("other", &all[1..]));
    fixture.fleet.publish(set("one", &all[2..]));
    let removed = |messages: &[Members]| -> Vec<usize> {
        let of = |message: &Members| match message {
            Members { content: Some(members::Content::Delta(delta)), .. } => delta.remove.len(),
            other => panic!("{other:?}"),
        };
        messages.iter().map(of).collect()
    };
    assert_eq!(removed(&updates(&fixture.poll_all())), [1, 2], "the other one, then both steps of the one");
    // The same while the stream is never up to date: a change comes between any two messages.
    fixture.ack(4);
    let mut messages = Vec::new();
    for step in 3..6 {
        fixture.fleet.publish(set("one", &all[step..]));
        fixture.fleet.publish(set("other", &all[step - 1..]));
        messages.extend(fixture.session.poll(fixture.now, &mut fixture.fleet).and_then(|message| message.message));
    }
    messages.extend(fixture.poll_all());
    let mut one = updates(&messages);
    one.retain(|update| update.set_id == 0);
    assert_eq!(removed(&one).iter().sum::<usize>(), 3, "every member goes once: {one:?}");
}

#[test]
fn an_ack_reopens_a_full_window() {
    let mut fixture = Fixture::new(FleetChange::default());
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    for n in 0..1_000 {
        fixture.fleet.publish(set(&format!("t{n}"), &[]));
    }
    let bytes: usize = updates(&fixture.poll_all()).iter().map(|it| prost::Message::encoded_len(it) + 1).sum();
    assert!((WINDOW..WINDOW + 32).contains(&bytes), "{bytes} bytes");
    assert!(!fixture.session.interest().members);
    fixture.ack(10);
    assert!((8..=10).contains(&updates(&fixture.poll_all()).len()));
}

#[test]
fn a_set_is_dropped_only_after_a_configuration_without_it_is_applied() {
    let mut fixture =
        Fixture::new(FleetChange { members: set("s", &["10.0.0.1:80"]).members, ..put("pool", "names s") });
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.ack(1);
    fixture.applied();
    let removes = vec![Key::new("fragment", "pool")];
    fixture.fleet.publish(FleetChange { members: gone("s").members, removes, ..FleetChange::default() });
    assert_eq!(fixture.names(), ["Begin"]);
    fixture.applied();
    assert_eq!(fixture.names(), ["Drop"]);
    fixture.ack(2);
    let version = fixture.fleet.members().version();
    assert!(fixture.events.contains(&Event::MembersCurrent { member_version: version }));
    // A set that comes back before it was dropped is a set like any other.
    fixture.fleet.publish(FleetChange { members: set("t", &["10.0.0.1:80"]).members, ..put("pool", "names t") });
    fixture.poll_all();
    fixture.ack(3);
    fixture.applied();
    let removes = vec![Key::new("fragment", "pool")];
    fixture.fleet.publish(FleetChange { members: gone("t").members, removes, ..FleetChange::default() });
    fixture.poll_all();
    fixture.fleet.publish(set("t", &["10.0.0.2:80"]));
    assert_eq!(fixture.names(), ["Members"]);
    fixture.applied();
    assert_eq!(fixture.names(), Vec::<&str>::new());
}

#[test]
fn a_recreated_set_is_not_dropped_when_an_old_root_recurs() {
    let with_pool = || {
        let mut change = put("pool", "1");
        change.members = set("s", &["10.0.0.1:80"]).members;
        change
    };
    let mut fixture = Fixture::new(with_pool());
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.ack(1);
    fixture.applied();
    // The pool and its members are deleted and recreated before the ACK.
    let mut without = gone("s");
    without.removes.push(Key::new("fragment", "pool"));
    fixture.fleet.publish(without);
    assert!(!fixture.names().contains(&"Drop"), "what the agent runs names the set");
    fixture.fleet.publish(with_pool());
    let messages = fixture.names();
    assert!(!messages.contains(&"Drop"), "the agent runs a pool over this set: {messages:?}");
    assert!(messages.contains(&"Members"), "its members are sent whole: {messages:?}");
}

#[test]
fn a_set_that_is_deleted_again_waits_for_its_latest_deletion() {
    let with_pool = || FleetChange { members: set("s", &["10.0.0.1:80"]).members, ..put("pool", "1") };
    let without = || FleetChange { removes: vec![Key::new("fragment", "pool")], ..gone("s") };
    let mut fixture = Fixture::new(with_pool());
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.ack(1);
    fixture.applied();
    fixture.fleet.publish(without());
    fixture.poll_all();
    // The agent's root recurs, which gives it a serial after the first deletion.
    fixture.fleet.publish(with_pool());
    fixture.fleet.publish(without());
    assert!(!fixture.names().contains(&"Drop"), "the agent still runs a pool over this set");
}

#[test]
fn a_set_is_not_dropped_while_a_configuration_that_names_it_may_be_loading() {
    let mut fixture = Fixture::new(put("other", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.applied();
    let mut with_pool = put("pool", "1");
    with_pool.members = set("s", &["10.0.0.1:80"]).members;
    let loading = fixture.fleet.publish(with_pool);
    assert!(fixture.names().contains(&"Begin"));
    fixture.ack(1);
    // It is deleted again before the ACK, so the applied root is the desired one.
    let mut without = gone("s");
    without.removes.push(Key::new("fragment", "pool"));
    fixture.fleet.publish(without);
    assert!(!fixture.names().contains(&"Drop"), "the agent may load a pool over this set at any moment");
    fixture.applied_as(loading.version, loading.root);
    assert!(!fixture.names().contains(&"Drop"), "the agent runs a pool over this set");
    fixture.applied();
    assert_eq!(fixture.names(), ["Drop"]);
}

#[test]
fn a_set_that_changes_while_its_pool_waits_to_be_sent_still_comes_before_it() {
    let mut fixture = Fixture::new(put("other", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.applied();
    let mut pools = put("pools", "over a, b and c");
    pools.members = ["a", "b", "c"].iter().flat_map(|name| set(name, &["10.0.0.1:80"]).members).collect();
    fixture.fleet.publish(pools);
    let first = fixture.session.poll(fixture.now, &mut fixture.fleet).and_then(|message| message.message).unwrap();
    assert_eq!(name(&first), "Members", "a");
    // The one that is next changes, and changes again.
    fixture.fleet.publish(set("b", &["10.0.0.2:80"]));
    fixture.fleet.publish(set("b", &["10.0.0.3:80"]));
    let messages = fixture.poll_all();
    let names: Vec<_> = messages.iter().map(name).collect();
    let before: Vec<_> = names.iter().take_while(|name| **name != "Begin").collect();
    assert_eq!(before.len(), 2, "b and c come before the pools over them: {names:?}");
    let b = updates(&messages).into_iter().filter(|update| update.set_name == "b");
    assert_eq!(b.count(), 1, "b comes once: {names:?}");
    // A set that was deleted before its turn is not sent.
    fixture.applied();
    let mut pools = put("more", "over d and e");
    pools.members = ["d", "e"].iter().flat_map(|name| set(name, &["10.0.0.1:80"]).members).collect();
    fixture.fleet.publish(pools);
    fixture.fleet.publish(set("e", &["10.0.0.2:80"]));
    fixture.fleet.publish(FleetChange { removes: vec![Key::new("fragment", "more")], ..gone("e") });
    let messages = fixture.poll_all();
    assert!(updates(&messages).iter().all(|update| update.set_name != "e"), "{messages:?}");
}

#[test]
fn sets_that_differ_after_a_reconnect_are_found_bucket_by_bucket() {
    let mut fixture = Fixture::new(put("a", "1"));
    let mut tree = MemberTree::default();
    for n in 0..50 {
        let (name, member) = (format!("s{n}"), format!("10.0.0.{n}:80"));
        fixture.fleet.publish(set(&name, &[&member]));
        tree.insert(name.as_str().into(), proxy_api::digest::members(&name, [&*member]));
    }
    tree.insert("s7".into(), Digest::of(b"older"));
    tree.insert("stray".into(), Digest::of(b"stray"));
    tree.remove(&"s9".into());
    let applied = Some(Version::new(4, 1).to_wire());
    let applied_root = raw(fixture.fleet.root());
    fixture.receive(Up::Hello(Hello { member_root: raw(tree.root()), applied, applied_root, ..hello() }));
    assert_eq!(fixture.names(), ["Welcome", "SendMemberBuckets"]);
    let bucket_digests = tree.bucket_digests().iter().flat_map(|digest| digest.0).collect();
    // A change is sent immediately, even during a resync.
    fixture.fleet.publish(set("s1", &["10.9.9.9:80"]));
    assert_eq!(fixture.names(), ["Members"]);
    fixture.ack(1);
    fixture.receive(Up::MemberBuckets(MemberBuckets { bucket_digests }));
    let mut messages = fixture.poll_all();
    let Down::SendMemberSets(question) = messages.remove(0) else { panic!("{messages:?}") };
    assert_eq!(question.buckets.len(), 2, "only the buckets of s7 and stray never had these digests");
    let sets = question.buckets.iter().flat_map(|number| tree.bucket(*number)).collect::<Vec<_>>();
    let sets =
        sets.into_iter().map(|(name, digest)| proto::v1::MemberSet { name: name.to_string(), digest: raw(*digest) });
    fixture.ack(fixture.session.member_updates_sent());
    fixture.receive(Up::MemberSets(proto::v1::MemberSets { sets: sets.collect(), last: true }));
    messages.extend(fixture.poll_all());
    let mut sent: Vec<_> = updates(&messages).into_iter().map(|update| update.set_name).collect();
    sent.sort_unstable();
    // s1 again: its bucket was looked at before its change arrived, or its name is known already.
    sent.retain(|name| !name.is_empty() && *name != "s1");
    assert_eq!(
        sent,
        ["s7", "s9", "stray"],
        "the stray one goes: the agent is at the present root, which does not name it"
    );
}

#[test]
fn an_agent_whose_member_root_this_leader_never_published_gets_only_what_changed() {
    let mut fixture = Fixture::new(put("a", "1"));
    let mut tree = MemberTree::default();
    let mut agent_has = |name: &str, member| tree.insert(name.into(), proxy_api::digest::members(name, [member]));
    for name in (0..2_000).map(|n| format!("s{n}")) {
        fixture.fleet.publish(set(&name, &["10.0.0.1:80"]));
        agent_has(&name, "10.0.0.1:80");
    }
    // The previous leader sent only the first of two changes that this one publishes together.
    agent_has("s1", "10.0.0.2:80");
    let members = ["s1", "s2"].iter().flat_map(|name| set(name, &["10.0.0.2:80"]).members).collect();
    for change in [FleetChange { members, ..FleetChange::default() }, set("new", &[]), gone("s3"), set("s4", &[])] {
        fixture.fleet.publish(change);
    }
    let applied = Some(Version::new(4, 1).to_wire());
    let applied_root = raw(fixture.fleet.root());
    fixture.receive(Up::Hello(Hello { member_root: raw(tree.root()), applied, applied_root, ..hello() }));
    assert_eq!(fixture.names(), ["Welcome", "SendMemberBuckets"]);
    let bucket_digests = tree.bucket_digests().iter().flat_map(|digest| digest.0).collect();
    fixture.receive(Up::MemberBuckets(MemberBuckets { bucket_digests }));
    let sent = updates(&fixture.poll_all());
    let sent: Vec<_> = sent.iter().map(|update| (&*update.set_name, is_drop(update))).collect();
    assert_eq!(sent, [("s3", true), ("new", false), ("s4", false), ("s2", false)]);
}

#[test]
fn a_missing_base_resends_the_full_set_unless_it_was_rejected() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.fleet.publish(set("s", &["10.0.0.1:80"]));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.applied();
    fixture.receive(Up::MembersResync(MembersResync { set_name: "s".to_owned() }));
    let messages = fixture.poll_all();
    let [members] = &updates(&messages)[..] else { panic!("{messages:?}") };
    assert!(matches!(members.content, Some(members::Content::Full(_))));
    let refused =
        MembersRefused { seq: 2, set_name: "s".to_owned(), code: "crashed".to_owned(), message: String::new() };
    fixture.receive(Up::MembersRefused(refused));
    fixture.ack(2);
    fixture.receive(Up::MembersResync(MembersResync { set_name: "s".to_owned() }));
    assert_eq!(fixture.names(), Vec::<&str>::new());
    fixture.fleet.publish(set("s", &["10.0.0.2:80"]));
    assert_eq!(fixture.names(), ["Members"]);
}

#[test]
fn heartbeats_carry_target_and_member_root_and_three_misses_close() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.fleet.publish(set("s", &["10.0.0.1:80"]));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.applied();
    fixture.later(5_000);
    let messages = fixture.poll_all();
    let [Down::Heartbeat(heartbeat)] = &messages[..] else { panic!("{messages:?}") };
    assert_eq!(heartbeat.epoch, 5);
    assert_eq!(heartbeat.target.as_ref().unwrap().root, raw(fixture.fleet.root()));
    assert_eq!((heartbeat.member_seq, &heartbeat.member_root), (1, &raw(fixture.fleet.members().root())));
    fixture.later(9_999);
    assert_eq!(fixture.closed(), None);
    fixture.later(1);
    assert_eq!(fixture.closed(), Some(&Close::Silent));
    assert_eq!(fixture.events.last(), Some(&Event::Closed(Close::Silent)));
}

#[test]
fn a_heartbeat_reply_reveals_a_diverged_agent() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.applied();
    fixture.poll_all();
    let mut reply = reply(&fixture);
    reply.root = raw(Digest::of(b"something else"));
    fixture.receive(Up::HeartbeatReply(reply));
    assert_eq!(fixture.names(), ["SendBuckets"]);
}

#[test]
fn the_epoch_is_raised_before_welcome() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(Hello { highest_epoch: 9, ..hello() }));
    assert!(fixture.events.contains(&Event::EpochReported(9)));
    assert_eq!(fixture.names(), Vec::<&str>::new());
    fixture.fleet.raise_epoch(10);
    let messages = fixture.poll_all();
    let Down::Welcome(welcome) = &messages[0] else { panic!("{messages:?}") };
    assert_eq!((welcome.epoch, welcome.target.as_ref().unwrap().generation), (10, 1));
}

#[test]
fn a_version_beyond_ours_in_our_own_epoch_raises_the_epoch_too() {
    for (generation, same_root) in [(2, true), (1, false)] {
        let mut fixture = Fixture::new(put("a", "1"));
        let root = if same_root { fixture.fleet.root() } else { Digest::of(b"other") };
        let applied = Some(Version::new(5, generation).to_wire());
        fixture.receive(Up::Hello(Hello { highest_epoch: 5, applied, applied_root: raw(root), ..hello() }));
        assert!(fixture.events.contains(&Event::EpochReported(5)), "{generation}");
        assert_eq!(fixture.names(), Vec::<&str>::new());
        fixture.fleet.raise_epoch(6);
        assert_eq!(fixture.names()[0], "Welcome");
    }
}

#[test]
fn waiting_for_a_higher_epoch_times_out() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(Hello { highest_epoch: 9, ..hello() }));
    fixture.later(limits::EPOCH_MS);
    assert_eq!(fixture.names(), ["RetryAfter"]);
    assert_eq!(fixture.closed(), Some(&Close::GoAway("retry_after")));
}

#[test]
fn an_absurd_epoch_is_not_adopted() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(Hello { highest_epoch: 5 + limits::EPOCH_JUMP + 1, ..hello() }));
    let messages = fixture.poll_all();
    let [Down::Unsupported(unsupported)] = &messages[..] else { panic!("{messages:?}") };
    assert_eq!(unsupported.what, "epoch");
    assert!(fixture.events.iter().any(|event| matches!(event, Event::EpochRejected(_))));
}

#[test]
fn a_new_epoch_in_the_middle_of_a_transfer_aborts_it() {
    let body = format!("\"{}\"", "x".repeat(600_000));
    let mut fixture = Fixture::new(put("a", &body));
    fixture.receive(Up::Hello(hello()));
    let mut before = Vec::new();
    while before.last() != Some(&"Chunk") {
        before.push(name(&fixture.session.poll(fixture.now, &mut fixture.fleet).unwrap().message.unwrap()));
    }
    fixture.fleet.raise_epoch(6);
    let messages = fixture.poll_all();
    assert_eq!(name(&messages[0]), "Abort");
    let Down::Begin(begin) = &messages[1] else { panic!("{messages:?}") };
    assert_eq!(begin.version.unwrap(), Version::new(6, 1).to_wire());
}

#[test]
fn unserved_agents_receive_an_explicit_reason() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(Hello { protocol_min: 4, protocol_max: 5, ..hello() }));
    let messages = fixture.poll_all();
    let [Down::Unsupported(unsupported)] = &messages[..] else { panic!("{messages:?}") };
    assert_eq!(unsupported.what, "protocol");
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(Hello { protocol_min: 1, protocol_max: 9, ..hello() }));
    let Some(Down::Welcome(welcome)) = fixture.poll_all().into_iter().next() else { panic!("a newer agent is served") };
    assert_eq!(welcome.protocol, 3, "the highest version that both speak");

    let mut fixture = Fixture::new(put("a", "1"));
    fixture.input(Input::Role(Role::NotLeader { leader_address: Some("10.0.0.1:1".to_owned()), retry_ms: 70 }));
    fixture.receive(Up::Hello(hello()));
    let messages = fixture.poll_all();
    let [Down::NotLeader(response)] = &messages[..] else { panic!("{messages:?}") };
    assert_eq!((&*response.leader_address, response.retry_ms), ("10.0.0.1:1", 70));
}

#[test]
fn an_agent_without_a_permit_keeps_its_stream_and_gets_endpoints_if_it_serves() {
    let applied = Some(Version::new(4, 1).to_wire());
    let serving = Hello { applied, applied_root: raw(Digest::of(b"unknown")), ..hello() };
    let cases: [(_, &[_], &[_]); 2] =
        [(hello(), &["Welcome"], &["Members", "Begin"]), (serving, &["Welcome", "Members"], &["SendBuckets"])];
    for (hello, without_permit, with_permit) in cases {
        let mut fleet = Fleet::new(5).with_full_sync_limit(Arc::new(FullSyncLimit::new(2)));
        fleet.publish(FleetChange { members: set("s", &[]).members, ..put("a", "1") });
        let permits: Vec<_> = (0..2).filter_map(|_| fleet.full_sync_limit().try_acquire(true)).collect();
        let mut fixture = Fixture::with(fleet);
        fixture.receive(Up::Hello(hello));
        fixture.later(1_000);
        assert_eq!(fixture.names(), without_permit);

        drop(permits);
        fixture.later(1_000);
        assert_eq!(fixture.names(), with_permit);
        assert_eq!(fixture.events.iter().filter(|event| **event == Event::AwaitsPermit).count(), 1);
    }
}

#[test]
fn before_the_first_publication_and_without_a_lead_a_stream_is_parked_and_kept_alive() {
    let mut fixture = Fixture::with(Fleet::new(5));
    fixture.receive(Up::Hello(hello()));
    assert_eq!(fixture.names(), ["Standby"]);
    fixture.later(5_000);
    let messages = fixture.poll_all();
    let [Down::Heartbeat(heartbeat)] = &messages[..] else { panic!("{messages:?}") };
    assert_eq!(heartbeat.target, None);
    fixture.fleet.publish(put("a", "1"));
    assert_eq!(fixture.names(), ["Welcome", "Begin"]);
    fixture.applied();
    fixture.input(Input::Role(Role::Unsure));
    fixture.fleet.publish(put("a", "2"));
    assert_eq!(fixture.names(), ["Unsure"], "nothing is pushed by a leader that is not sure");
    fixture.fleet.raise_epoch(6);
    fixture.input(Input::Role(Role::Leading));
    assert_eq!(fixture.names(), ["Welcome", "Begin"]);
}

/// Returns the names of the pending messages, with "Outage" for a heartbeat that reports one.
fn names_with_outages(fixture: &mut Fixture) -> Vec<&'static str> {
    let is_outage = |message: &Down| matches!(message, Down::Heartbeat(heartbeat) if heartbeat.api_server_unavailable);
    fixture.poll_all().iter().map(|message| if is_outage(message) { "Outage" } else { name(message) }).collect()
}

#[test]
fn a_leader_reports_an_api_server_outage_once_it_stops_serving_and_before_its_agents_leave() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.applied();
    fixture.session.set_api_server_unavailable(true);
    fixture.later(5_000);
    assert_eq!(names_with_outages(&mut fixture), ["Heartbeat"]);

    fixture.input(Input::Role(Role::Unsure));
    assert_eq!(names_with_outages(&mut fixture), ["Outage", "Unsure"]);

    fixture.session.set_api_server_unavailable(false);
    fixture.later(5_000);
    assert_eq!(names_with_outages(&mut fixture), ["Heartbeat"]);
}

#[test]
fn a_follower_reports_an_api_server_outage_at_once_and_later_makes_the_agent_try_other_replicas() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.input(Input::Role(Role::Standby));
    fixture.session.set_api_server_unavailable(true);
    fixture.receive(Up::Hello(hello()));
    assert_eq!(names_with_outages(&mut fixture), ["Standby", "Outage"]);

    fixture.later(limits::OUTAGE_SEARCH_MS - 1);
    assert_eq!(names_with_outages(&mut fixture), ["Outage"]);
    fixture.later(1);
    assert_eq!(names_with_outages(&mut fixture), ["Unsure"]);
}

fn to_not_leader(at: &str) -> Input {
    Input::Role(Role::NotLeader { leader_address: Some(at.to_owned()), retry_ms: 70 })
}

#[test]
fn a_former_leader_redirects_agents_in_every_phase() {
    let assert_redirected = |fixture: &mut Fixture, when: &str| {
        let messages = fixture.poll_all();
        let [Down::NotLeader(response)] = &messages[..] else { panic!("{when}: {messages:?}") };
        assert_eq!((&*response.leader_address, response.retry_ms), ("10.0.0.2:1", 70), "{when}");
        assert_eq!(fixture.closed(), Some(&Close::GoAway("not_leader")), "{when}");
    };
    // In the middle of a transfer.
    let mut live = Fixture::new(put("a", "1"));
    live.receive(Up::Hello(hello()));
    assert_eq!(live.names(), ["Welcome", "Begin"]);
    live.input(to_not_leader("10.0.0.2:1"));
    live.fleet.publish(put("a", "2"));
    assert_redirected(&mut live, "live");
    // Parked by a follower that then learns of the leader.
    let mut parked = Fixture::with(Fleet::new(5));
    parked.input(Input::Role(Role::Standby));
    parked.receive(Up::Hello(hello()));
    assert_eq!(parked.names(), ["Standby"]);
    parked.input(to_not_leader("10.0.0.2:1"));
    assert_redirected(&mut parked, "parked");
    // Parked while leadership was uncertain.
    let mut unsure = Fixture::new(put("a", "1"));
    unsure.receive(Up::Hello(hello()));
    unsure.poll_all();
    unsure.input(Input::Role(Role::Unsure));
    assert_eq!(unsure.names(), ["Unsure"]);
    unsure.input(to_not_leader("10.0.0.2:1"));
    assert_redirected(&mut unsure, "unsure");
    // Waiting for a higher epoch.
    let mut waiting = Fixture::new(put("a", "1"));
    waiting.receive(Up::Hello(Hello { highest_epoch: 9, ..hello() }));
    waiting.input(to_not_leader("10.0.0.2:1"));
    assert_redirected(&mut waiting, "waiting for an epoch");
    // Nothing is sent before Hello, and the role at that time applies.
    let mut early = Fixture::new(put("a", "1"));
    early.input(to_not_leader("10.0.0.9:1"));
    assert_eq!(early.names(), Vec::<&str>::new());
    early.input(to_not_leader("10.0.0.2:1"));
    early.receive(Up::Hello(hello()));
    assert_redirected(&mut early, "before Hello");
    let mut won = Fixture::new(put("a", "1"));
    won.input(to_not_leader("10.0.0.2:1"));
    won.input(Input::Role(Role::Leading));
    won.receive(Up::Hello(hello()));
    assert_eq!(won.names(), ["Welcome", "Begin"]);
    // A pending redirect is not canceled.
    let mut late = Fixture::new(put("a", "1"));
    late.receive(Up::Hello(hello()));
    late.input(to_not_leader("10.0.0.2:1"));
    late.input(Input::Role(Role::Leading));
    assert_redirected(&mut late, "leading again");
}

#[test]
fn a_custom_heartbeat_interval_is_announced() {
    for (given, taken) in [(333, 333), (1, 100), (60_000, 5_000)] {
        let mut fixture = Fixture::with(Fleet::new(5));
        let agent = Agent { uid: "uid".into(), name: "replica-0".to_owned() };
        fixture.session = ServerSession::new(agent, Role::Leading, fixture.now).with_heartbeat(given);
        fixture.receive(Up::Hello(hello()));
        let messages = fixture.poll_all();
        let [Down::Standby(standby)] = &messages[..] else { panic!("{messages:?}") };
        assert_eq!(u64::from(standby.heartbeat_ms), taken);
        fixture.later(taken);
        assert_eq!(fixture.names(), ["Heartbeat"], "parked");
        fixture.fleet.publish(put("a", "1"));
        let messages = fixture.poll_all();
        let Some(Down::Welcome(welcome)) = messages.first() else { panic!("{messages:?}") };
        assert_eq!(u64::from(welcome.heartbeat_ms), taken);
        fixture.applied();
        fixture.later(taken);
        assert_eq!(fixture.names(), ["Heartbeat"], "served");
        // The heartbeat timeout uses the same interval.
        assert!(fixture.session.deadline().is_some_and(|at| at <= fixture.now + taken));
        fixture.later(limits::MISSES * taken - 1 - taken);
        fixture.later(taken + 1);
        assert_eq!(fixture.closed(), Some(&Close::Silent));
    }
}

#[test]
fn heartbeats_are_sent_while_waiting_for_an_epoch() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(Hello { highest_epoch: 9, ..hello() }));
    assert_eq!(fixture.names(), Vec::<&str>::new());
    fixture.later(limits::FIRST_RESPONSE_MS);
    assert_eq!(fixture.names(), ["Heartbeat"]);
}

#[test]
fn a_superseded_session_notifies_the_agent_and_closes() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.input(Input::Supersede);
    assert_eq!(fixture.names(), ["Superseded"]);
    assert_eq!(fixture.closed(), Some(&Close::GoAway("superseded")));
}

#[test]
fn a_stream_without_hello_times_out_silently() {
    let mut fixture = Fixture::new(put("a", "1"));
    assert_eq!(fixture.names(), Vec::<&str>::new());
    fixture.later(limits::HELLO_MS);
    assert_eq!(fixture.closed(), Some(&Close::NoHello));
}

#[test]
fn protocol_violations_close_the_stream() {
    let violations: Vec<Up> = vec![
        Up::Hello(hello()),
        Up::Applied(Applied::default()),
        Up::Applied(Applied {
            version: Some(Version::new(5, 99).to_wire()),
            root: raw(Digest::of(b"")),
            ..Applied::default()
        }),
        Up::Applied(Applied {
            version: Some(Version::new(5, 1).to_wire()),
            root: Bytes::from_static(b"x"),
            ..Applied::default()
        }),
        Up::Refused(Refused {
            version: Some(Version::new(6, 1).to_wire()),
            root: raw(Digest::of(b"")),
            ..Refused::default()
        }),
        Up::MembersAck(MembersAck { seq: 1 }),
        Up::Resync(Resync { bucket_digests: Bytes::from_static(&[0; 33]), transfer: 0 }),
        Up::MembersResync(MembersResync { set_name: "x".repeat(2_000) }),
        Up::BlobRequest(BlobRequest { transfer: 1, digests: vec![Bytes::from_static(b"short")] }),
    ];
    for violation in violations {
        let mut fixture = Fixture::new(put("a", "1"));
        fixture.receive(Up::Hello(hello()));
        fixture.poll_all();
        let what = format!("{violation:?}");
        fixture.receive(violation);
        assert!(matches!(fixture.closed(), Some(Close::Protocol(_))), "{what}");
        assert_eq!(fixture.names(), Vec::<&str>::new());
    }
}

#[test]
fn an_oversized_set_is_reported_and_blocks_nothing() {
    let mut fixture = Fixture::new(put("a", "1"));
    let huge: Vec<Arc<str>> = (0..=limits::MEMBERS).map(|n| Arc::from(format!("member-{n:06}:80"))).collect();
    fixture.fleet.publish(FleetChange { members: vec![("huge".into(), Some(huge.into()))], ..FleetChange::default() });
    fixture.fleet.publish(set("small", &["10.0.0.1:80"]));
    fixture.receive(Up::Hello(hello()));
    let messages = fixture.poll_all();
    let sets: Vec<_> = updates(&messages).into_iter().map(|update| update.set_name).collect();
    assert_eq!(sets, ["small"]);
    assert!(messages.iter().any(|message| name(message) == "Begin"));
    let reported = |event: &&Event| matches!(event, Event::MembersRefused { set, .. } if set == "huge");
    assert_eq!(fixture.events.iter().filter(reported).count(), 1);

    fixture.receive(Up::MembersAck(MembersAck { seq: 1 }));
    assert!(fixture.events.contains(&Event::MembersStillRefused(vec!["huge".into()])), "{:?}", fixture.events);
    fixture.fleet.publish(set("huge", &["10.0.0.2:80"]));
    fixture.poll_all();
    fixture.receive(Up::MembersAck(MembersAck { seq: 2 }));
    assert!(fixture.events.contains(&Event::MembersStillRefused(Vec::new())), "the set is fixed: {:?}", fixture.events);
}

#[test]
fn deleting_a_fleet_closes_its_sessions_without_removals() {
    let mut fixture = Fixture::new(put("a", "{}"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();
    fixture.fleet.end();
    let messages = fixture.poll_all();
    assert!(matches!(messages[..], [Down::RetryAfter(_)]), "an explicit response and no removal: {messages:?}");
    assert_eq!(fixture.session.closed(), Some(&Close::GoAway(push::server_session::FLEET_ENDED)));
    // A new stream gets the same response after its Hello.
    let mut late = Fixture::with(fixture.fleet);
    assert!(late.poll_all().is_empty());
    late.receive(Up::Hello(hello()));
    let messages = late.poll_all();
    assert!(matches!(messages[..], [Down::RetryAfter(_)]), "{messages:?}");
}

#[test]
fn a_recreated_fleet_continues_its_generation() {
    let mut fleet = Fleet::new(5).after_generation(7);
    assert_eq!(fleet.publish(put("a", "{}")).version, Version::new(5, 8));
    assert_eq!(fleet.generation_of(&Key::new("fragment", "a")), Some(8));
    fleet.raise_epoch(6);
    assert_eq!(fleet.version(), Version::new(6, 1));
    assert_eq!(fleet.generation_of(&Key::new("fragment", "a")), Some(1));
}

pub(crate) fn resident_mib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"));
    kib.unwrap().trim().parse::<usize>().unwrap() / 1024
}

#[test]
fn a_request_for_a_gibibyte_of_secrets_is_not_buffered() {
    let secret = Secret::new(vec![1; (1 << 30) / limits::BLOBS]);
    let digest = secret.digest();
    let mut change = FleetChange { secrets: vec![(digest, secret)], ..put("a", "1") };
    change.puts[0].secrets.push(digest);
    let mut fixture = Fixture::new(change);
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();

    let before = resident_mib();
    fixture.receive(Up::BlobRequest(BlobRequest { transfer: 1, digests: vec![raw(digest); limits::BLOBS] }));
    let response = fixture.session.poll(fixture.now, &mut fixture.fleet).unwrap();
    assert!(matches!(response.message, Some(Down::Chunk(_))), "{response:?}");
    assert!(resident_mib() < before + 256);
}

#[test]
fn the_text_of_an_event_keeps_no_memory_beyond_its_limit() {
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    let long = "x".repeat(80_000);
    // A field that occurs twice is decoded like this.
    let mut set_name = long.clone();
    set_name.truncate(1);

    fixture.receive(Up::MembersRefused(MembersRefused { seq: 0, set_name, code: long.clone(), message: long }));
    let Some(Event::MembersRefused { set, code, message }) = fixture.events.last() else { panic!("no event") };
    assert!([set, code, message].iter().all(|text| text.capacity() <= limits::TEXT));
}

#[test]
fn all_text_that_an_agent_makes_the_controller_keep_is_counted() {
    let names = || (0..100).map(|number| format!("{number:01000}"));
    let mut fixture = Fixture::new(put("a", "1"));
    fixture.receive(Up::Hello(hello()));
    fixture.poll_all();

    let not_live = names().map(|resource| proto::v1::NotLive { resource, ..Default::default() }).collect();
    let version = Some(fixture.fleet.version().to_wire());
    let ack = Applied { version, root: raw(fixture.fleet.root()), not_live, ..Applied::default() };
    let refused = |set_name| Up::MembersRefused(MembersRefused { set_name, ..Default::default() });
    let sets = names().map(|name| proto::v1::MemberSet { name, digest: raw(Digest([1; 32])) }).collect();
    let buckets = Up::MemberBuckets(MemberBuckets { bucket_digests: vec![1; 256 * 32].into() });
    let listing = vec![buckets, Up::MemberSets(proto::v1::MemberSets { sets, last: true })];

    for messages in [vec![Up::Applied(ack)], names().map(refused).collect(), listing] {
        let before = fixture.session.held_bytes();
        for message in messages {
            fixture.poll_all();
            fixture.receive(message);
        }
        assert!(fixture.session.held_bytes() >= before + 100_000);
    }
}
