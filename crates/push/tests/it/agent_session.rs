//! Tests the agent's session message by message.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use proto::v1::agent_message::Message as Up;
use proto::v1::controller_message::Message as Down;
use proto::v1::{
    Abort, Begin, Blob, Change, Chunk, Commit, ControllerMessage, Heartbeat, Members, MembersBatch, MembersDelta,
    MembersDrop, MembersFull, NotLeader, Patch, Put, Remove, SendBuckets, SendMemberSets, Standby, Superseded, Target,
    Unsupported, Unsure, Welcome, change,
};
use proxy_api::digest::{leaf, members};
use proxy_api::members::MemberSet;
use proxy_api::{Digest, Key, MemberTree, Tree};
use push::agent_session::{AgentSession, Close, Effect, Input, MembersChange, Transfer};
use push::{Secret, Version, limits};

use crate::model::Volume;

struct Fixture {
    now: u64,
    volume: Volume,
    session: AgentSession,
    transfers: u64,
}

fn raw(digest: Digest) -> Bytes {
    Bytes::copy_from_slice(&digest.0)
}

fn digest_prefix(digest: Digest) -> Bytes {
    raw(digest).slice(..16)
}

fn put(name: &str, body: &str, secrets: &[Digest]) -> Change {
    let secrets = secrets.iter().map(|digest| raw(*digest)).collect();
    let (kind, name, body) = ("fragment".to_owned(), name.to_owned(), Bytes::from(body.to_owned()));
    Change { change: Some(change::Change::Put(Put { kind, name, body, secrets })) }
}

fn remove(name: &str) -> Change {
    Change { change: Some(change::Change::Remove(Remove { kind: "fragment".to_owned(), name: name.to_owned() })) }
}

fn blob(bytes: &[u8]) -> Change {
    let digest = raw(Digest::of(bytes));
    Change { change: Some(change::Change::Blob(Blob { digest, data: Bytes::copy_from_slice(bytes) })) }
}

fn batch(epoch: u64, seq: u64, update: &Members) -> Down {
    Down::MembersBatch(MembersBatch {
        epoch,
        seq,
        updates: update.encode_length_delimited_to_vec().into(),
        ..MembersBatch::default()
    })
}

fn drop_of(name: &str) -> Members {
    let content = Some(proto::v1::members::Content::Drop(MembersDrop {}));
    Members { set_name: name.to_owned(), content, ..Members::default() }
}

/// The root after these puts and removes.
fn after(tree: &Tree, changes: &[Change]) -> Digest {
    let mut tree = tree.clone();
    for change in changes {
        let Some(change) = &change.change else { continue };
        match change {
            change::Change::Put(put) => {
                let key = Key::new(&put.kind, &put.name);
                let leaf = leaf(&key, &put.body);
                tree.insert(key, leaf);
            }
            change::Change::Remove(remove) => {
                tree.remove(&Key::new(&remove.kind, &remove.name));
            }
            change::Change::Patch(_) | change::Change::Blob(_) => {}
        }
    }
    tree.root()
}

fn encoded(changes: &[Change]) -> Bytes {
    changes.iter().flat_map(Message::encode_length_delimited_to_vec).collect()
}

/// Returns the messages that were sent.
fn sent(effects: &[Effect]) -> Vec<&Up> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::Send(message) => message.message.as_ref(),
            _ => None,
        })
        .collect()
}

fn closed(effects: &[Effect]) -> Option<&Close> {
    effects.iter().find_map(|effect| match effect {
        Effect::Close(close) => Some(close),
        _ => None,
    })
}

impl Fixture {
    /// Starts a welcomed session at version 5.1 with `a` = 1.
    fn new() -> Fixture {
        let mut fixture = Fixture::before_welcome();
        let effects = fixture.welcome(5, 1);
        let [Effect::Welcomed { .. }, Effect::Adopt { version, root }] = effects[..] else { panic!("{effects:?}") };
        fixture.applied(version, root);
        fixture
    }

    fn before_welcome() -> Fixture {
        let mut volume = Volume { epoch: 5, applied: Some(Version::new(5, 1)), ..Volume::default() };
        let key = Key::new("fragment", "a");
        volume.tree.insert(key.clone(), leaf(&key, b"1"));
        volume.bodies.insert(key, Bytes::from_static(b"1"));
        let mut fixture = Fixture { now: 1_000, volume, session: AgentSession::new(1 << 20), transfers: 0 };
        let facts = fixture.volume.facts(1);
        let effects = fixture.input(Input::Connected(facts));
        let messages = sent(&effects);
        let [Up::Hello(hello)] = &messages[..] else { panic!("{effects:?}") };
        assert_eq!((hello.highest_epoch, &hello.applied_root), (5, &raw(fixture.volume.tree.root())));
        fixture
    }

    fn welcome(&mut self, epoch: u64, generation: u64) -> Vec<Effect> {
        let target = Some(Target { generation, root: raw(self.volume.tree.root()) });
        let member_root = raw(MemberTree::default().root());
        self.receive(Down::Welcome(Welcome {
            epoch,
            protocol: 2,
            heartbeat_ms: 5_000,
            target,
            member_root,
            ..Welcome::default()
        }))
    }

    fn input(&mut self, input: Input) -> Vec<Effect> {
        self.session.step(self.now, input, &self.volume)
    }

    fn receive(&mut self, message: Down) -> Vec<Effect> {
        self.input(Input::Received(ControllerMessage { message: Some(message), ..Default::default() }))
    }

    fn applied(&mut self, version: Version, root: Digest) -> Vec<Effect> {
        self.volume.applied = Some(version);
        self.input(Input::Applied { version, root, timings: Default::default(), not_live: Vec::new() })
    }

    fn begin(&self, generation: u64, changes: &[Change]) -> Begin {
        Begin {
            version: Some(Version::new(5, generation).to_wire()),
            base_root: digest_prefix(after(&self.volume.tree, &[])),
            root: raw(after(&self.volume.tree, changes)),
            bytes: encoded(changes).len() as u64,
            transfer: self.transfers + 1,
            ..Begin::default()
        }
    }

    /// Sends a complete transfer and returns the effects of its Commit.
    fn transfer(&mut self, begin: Begin, changes: &[Change]) -> Vec<Effect> {
        self.transfers = begin.transfer;
        let transfer = begin.transfer;
        let mut effects = self.receive(Down::Begin(begin));
        effects.extend(self.receive(Down::Chunk(Chunk { transfer, data: encoded(changes), offset: 0 })));
        effects.extend(self.receive(Down::Commit(Commit { transfer })));
        effects
    }

    fn push(&mut self, generation: u64, changes: &[Change]) -> Vec<Effect> {
        let begin = self.begin(generation, changes);
        self.transfer(begin, changes)
    }

    fn refusal(&mut self, generation: u64, changes: &[Change]) -> String {
        let effects = self.push(generation, changes);
        let messages = sent(&effects);
        let [Up::Refused(refused)] = &messages[..] else { panic!("{effects:?}") };
        assert!(!refused.transient);
        refused.code.clone()
    }
}

fn update(effects: Vec<Effect>) -> Transfer {
    match effects.into_iter().next() {
        Some(Effect::Apply(transfer)) => *transfer,
        other => panic!("{other:?}"),
    }
}

#[test]
fn chunks_may_end_anywhere_within_a_change() {
    let changes = [put("b", &format!("\"{}\"", "x".repeat(200)), &[]), remove("a"), put("c", "1", &[])];
    let (whole, bytes) = (update(Fixture::new().push(2, &changes)), encoded(&changes));
    for size in [1, 2, 7, 100] {
        let mut fixture = Fixture::new();
        let begin = fixture.begin(2, &changes);
        let transfer = begin.transfer;
        fixture.receive(Down::Begin(begin));
        for (offset, data) in (0..).step_by(size).zip(bytes.chunks(size)) {
            fixture.receive(Down::Chunk(Chunk { transfer, data: bytes.slice_ref(data), offset }));
        }
        assert_eq!(update(fixture.receive(Down::Commit(Commit { transfer }))), whole, "chunks of {size} bytes");
    }
}

#[test]
fn a_delta_is_acknowledged_only_after_it_is_applied() {
    let mut fixture = Fixture::new();
    let changes = [put("b", "{\"n\":1}", &[]), remove("a")];
    let transfer = update(fixture.push(2, &changes));
    assert_eq!(transfer.version, Version::new(5, 2));
    assert_eq!((transfer.puts.len(), &transfer.removes[..]), (1, &[Key::new("fragment", "a")][..]));
    fixture.volume.apply(&transfer);
    let effects = fixture.applied(transfer.version, transfer.root);
    let messages = sent(&effects);
    let [Up::Applied(applied)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!((applied.version.unwrap(), &applied.root), (Version::new(5, 2).to_wire(), &raw(transfer.root)));
    // The ACK is repeated when the list changes without a reload.
    let not_live = vec![proxy_api::admin::NotLive {
        resource: "listener/tcp/80".to_owned(),
        code: "port_taken".to_owned(),
        message: "taken".to_owned(),
    }];
    let effects = fixture.input(Input::NotLiveChanged(not_live));
    let messages = sent(&effects);
    let [Up::Applied(again)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!((again.version, again.not_live.len()), (applied.version, 1));
}

#[test]
fn a_delta_with_the_wrong_base_causes_a_resync() {
    let mut fixture = Fixture::new();
    let changes = [put("b", "1", &[])];
    let begin = Begin { base_root: digest_prefix(Digest::of(b"other")), ..fixture.begin(2, &changes) };
    let effects = fixture.transfer(begin, &changes);
    let messages = sent(&effects);
    let [Up::Resync(resync)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!((resync.bucket_digests.len(), resync.transfer), (256 * 32, 1));
}

#[test]
fn the_base_is_checked_again_at_commit() {
    let mut fixture = Fixture::new();
    let changes = [put("b", "1", &[])];
    let begin = fixture.begin(2, &changes);
    fixture.receive(Down::Begin(begin));
    fixture.volume.tree.insert(Key::new("fragment", "x"), Digest::of(b"x"));
    fixture.receive(Down::Chunk(Chunk { transfer: 1, data: encoded(&changes), offset: 0 }));
    let effects = fixture.receive(Down::Commit(Commit { transfer: 1 }));
    assert!(matches!(sent(&effects)[..], [Up::Resync(_)]), "{effects:?}");
}

#[test]
fn a_wrong_root_is_never_applied() {
    let mut fixture = Fixture::new();
    let changes = [put("b", "1", &[])];
    let begin = Begin { root: raw(Digest::of(b"wrong")), ..fixture.begin(2, &changes) };
    let effects = fixture.transfer(begin, &changes);
    assert!(matches!(sent(&effects)[..], [Up::Resync(_)]), "a bad delta causes a resync");
    let mut begin = Begin { root: raw(Digest::of(b"wrong")), ..fixture.begin(3, &changes) };
    begin.replaced_buckets = vec![Key::new("fragment", "b").bucket()].into();
    let effects = fixture.transfer(begin, &changes);
    let messages = sent(&effects);
    let [Up::Refused(refused)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!(refused.code, "root_mismatch");
}

#[test]
fn a_replaced_bucket_removes_omitted_resources() {
    let mut fixture = Fixture::new();
    for n in 0..300 {
        let key = Key::new("fragment", &format!("old{n}"));
        fixture.volume.tree.insert(key.clone(), leaf(&key, b"1"));
        fixture.volume.bodies.insert(key, Bytes::from_static(b"1"));
    }
    fixture.volume.tree.root();
    let changes = [put("a", "1", &[]), put("new", "1", &[])];
    let mut tree = Tree::default();
    let root = {
        tree.insert(Key::new("fragment", "a"), leaf(&Key::new("fragment", "a"), b"1"));
        after(&tree, &changes)
    };
    let all: Vec<u8> = (0..=255).collect();
    let begin = Begin { root: raw(root), replaced_buckets: all.into(), ..fixture.begin(2, &changes) };
    let transfer = update(fixture.transfer(begin, &changes));
    assert_eq!(transfer.removes.len(), 300);
    assert_eq!(transfer.puts.len(), 1, "existing resources are not rewritten");
    fixture.volume.apply(&transfer);
}

#[test]
fn bodies_and_names_that_could_break_a_journal_are_refused() {
    let too_long = "x".repeat(limits::NAME + 1);
    for (what, changes, code) in [
        ("two lines", vec![put("b", "{\n}", &[])], "invalid_body"),
        ("no JSON", vec![put("b", "{", &[])], "invalid_body"),
        ("two values", vec![put("b", "1 2", &[])], "invalid_body"),
        ("a value that closes the record", vec![put("b", "1}{\"put\":1", &[])], "invalid_body"),
        ("spaces around", vec![put("b", " 1", &[])], "invalid_body"),
        ("nothing", vec![put("b", "", &[])], "invalid_body"),
        ("a delimiter in a string", vec![put("b", "\"\u{1}\"", &[])], "invalid_body"),
        ("twice", vec![put("b", "1", &[]), put("b", "1", &[])], "malformed"),
        ("put and removed", vec![put("a", "2", &[]), remove("a")], "malformed"),
        ("no name", vec![put("", "1", &[])], "malformed"),
        ("a long name", vec![put(&too_long, "1", &[])], "malformed"),
        ("no change", vec![Change::default()], "malformed"),
    ] {
        assert_eq!(Fixture::new().refusal(2, &changes), code, "{what}");
    }
}

#[test]
fn missing_secrets_are_requested_once() {
    let mut fixture = Fixture::new();
    let key = Secret::new(b"private".to_vec());
    let changes = [put("c", "1", &[key.digest()])];
    let effects = fixture.push(2, &changes);
    let messages = sent(&effects);
    let [Up::BlobRequest(request)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!((request.transfer, &request.digests[..]), (1, &[raw(key.digest())][..]));
    // A second copy of Commit changes nothing.
    assert!(fixture.receive(Down::Commit(Commit { transfer: 1 })).is_empty());
    let offset = encoded(&changes).len() as u64;
    fixture.receive(Down::Chunk(Chunk { transfer: 1, data: encoded(&[blob(b"private")]), offset }));
    let transfer = update(fixture.receive(Down::Commit(Commit { transfer: 1 })));
    assert_eq!(transfer.blobs, [(key.digest(), key.clone())]);

    let mut fixture = Fixture::new();
    fixture.push(2, &changes);
    fixture.receive(Down::Chunk(Chunk { transfer: 1, data: encoded(&[blob(b"other")]), offset }));
    let effects = fixture.receive(Down::Commit(Commit { transfer: 1 }));
    let messages = sent(&effects);
    let [Up::Refused(refused)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!(
        (&*refused.code, refused.transient),
        ("secret_missing", true),
        "a dropped secret is a transient failure"
    );

    let mut fixture = Fixture::new();
    let mut lying = blob(b"private");
    if let Some(change::Change::Blob(blob)) = &mut lying.change {
        blob.data = Bytes::from_static(b"something else");
    }
    assert_eq!(fixture.refusal(2, &[lying, put("c", "1", &[key.digest()])]), "malformed");
}

#[test]
fn an_oversized_transfer_is_rejected_before_buffering() {
    let mut fixture = Fixture::new();
    let begin = Begin { bytes: u64::MAX, ..fixture.begin(2, &[]) };
    let effects = fixture.receive(Down::Begin(begin));
    let messages = sent(&effects);
    let [Up::Refused(refused)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!(refused.code, "too_large");
    // More than Begin announced.
    let begin = Begin { bytes: 3, transfer: 2, ..fixture.begin(3, &[]) };
    fixture.receive(Down::Begin(begin));
    let effects = fixture.receive(Down::Chunk(Chunk { transfer: 2, data: Bytes::from_static(b"four"), offset: 0 }));
    assert!(matches!(closed(&effects), Some(Close::Protocol(_))));
}

#[test]
fn duplicate_chunks_are_ignored_and_gaps_are_detected() {
    let changes = [put("b", "\"a body of some length\"", &[])];
    let data = encoded(&changes);
    let parts = [data.slice(..7), data.slice(7..)];
    let chunk = |part: usize, offset| Down::Chunk(Chunk { transfer: 1, data: parts[part].clone(), offset });
    let mut fixture = Fixture::new();
    let begin = fixture.begin(2, &changes);
    fixture.receive(Down::Begin(begin.clone()));
    for message in [chunk(0, 0), chunk(0, 0), Down::Begin(begin.clone()), chunk(1, 7), chunk(1, 7)] {
        assert!(fixture.receive(message).is_empty());
    }
    fixture.receive(Down::Abort(Abort { transfer: 9, reason: String::new() }));
    update(fixture.receive(Down::Commit(Commit { transfer: 1 })));
    let mut fixture = Fixture::new();
    fixture.receive(Down::Begin(begin.clone()));
    assert!(closed(&fixture.receive(chunk(1, 7))).is_some());
    let mut fixture = Fixture::new();
    fixture.receive(Down::Begin(begin));
    fixture.receive(chunk(0, 0));
    assert!(closed(&fixture.receive(Down::Commit(Commit { transfer: 1 }))).is_some());
}

#[test]
fn a_deposed_leader_changes_nothing() {
    let fenced = |effects: &[Effect]| matches!(closed(effects), Some(Close::Fenced { .. }));
    assert!(fenced(&Fixture::before_welcome().welcome(4, 9)), "a lower epoch");
    assert!(fenced(&Fixture::before_welcome().welcome(5, 0)), "a lower generation");
    let version = Some(Version::new(4, 9).to_wire());
    let mut fixture = Fixture::new();
    let begin = Begin { version, ..fixture.begin(2, &[]) };
    assert!(fenced(&fixture.receive(Down::Begin(begin))));
    assert!(fenced(&Fixture::new().receive(batch(4, 1, &drop_of("s")))));
    let target = Some(Target { generation: 9, root: raw(Digest::of(b"")) });
    assert!(fenced(&Fixture::new().receive(Down::Heartbeat(Heartbeat { epoch: 4, target, ..Heartbeat::default() }))));
    // The same version with another root.
    let mut fixture = Fixture::new();
    let changes = [put("b", "1", &[])];
    let begin = fixture.begin(1, &changes);
    assert!(fenced(&fixture.receive(Down::Begin(begin))));
    // A transfer of a lower version.
    let mut fixture = Fixture::new();
    let transfer = update(fixture.push(7, &changes));
    fixture.volume.apply(&transfer);
    fixture.applied(transfer.version, transfer.root);
    let begin = fixture.begin(6, &[remove("b")]);
    assert!(fenced(&fixture.receive(Down::Begin(begin))));
}

#[test]
fn a_higher_epoch_is_recorded_first() {
    let mut fixture = Fixture::before_welcome();
    let effects = fixture.welcome(8, 1);
    assert!(
        matches!(effects[..], [Effect::RecordEpoch(8), Effect::Welcomed { .. }, Effect::Adopt { .. }]),
        "{effects:?}"
    );
    let mut fixture = Fixture::new();
    let message = Members {
        set_name: "s".to_owned(),
        content: Some(proto::v1::members::Content::Full(MembersFull::default())),
        digest: digest_prefix(members("s", [])),
        ..Members::default()
    };
    let effects = fixture.receive(batch(6, 1, &message));
    assert!(matches!(effects[..], [Effect::RecordEpoch(6), Effect::Members { .. }]), "{effects:?}");
}

#[test]
fn a_duplicate_push_gets_the_same_ack() {
    let mut fixture = Fixture::new();
    let changes = [put("b", "1", &[])];
    let transfer = update(fixture.push(2, &changes));
    fixture.volume.apply(&transfer);
    let effects = fixture.applied(transfer.version, transfer.root);
    let first = format!("{:?}", sent(&effects));
    // The ACK was dropped, so the controller resends from the old base.
    let begin = Begin {
        base_root: digest_prefix(transfer.base_root),
        root: raw(transfer.root),
        bytes: 0,
        transfer: 2,
        ..fixture.begin(2, &[])
    };
    let effects = fixture.receive(Down::Begin(begin));
    let [Effect::Adopt { version, root }] = effects[..] else { panic!("{effects:?}") };
    let effects = fixture.applied(version, root);
    assert_eq!(format!("{:?}", sent(&effects)), first);
}

#[test]
fn transfers_are_applied_one_at_a_time() {
    let mut fixture = Fixture::new();
    let first = update(fixture.push(2, &[put("b", "1", &[])]));
    // The controller timed out and starts the next transfer on the expected base.
    let changes = [put("c", "1", &[])];
    let mut tree = fixture.volume.tree.clone();
    let key = Key::new("fragment", "b");
    tree.insert(key.clone(), leaf(&key, b"1"));
    let root = after(&tree, &changes);
    let begin = Begin { base_root: digest_prefix(first.root), root: raw(root), ..fixture.begin(3, &changes) };
    assert!(fixture.transfer(begin, &changes).is_empty());
    assert!(fixture.receive(Down::SendBuckets(SendBuckets {})).is_empty(), "no digests are sent during an apply");
    fixture.volume.apply(&first);
    let effects = fixture.applied(first.version, first.root);
    assert!(matches!(effects[..], [Effect::Send(_), Effect::Apply(_)]), "{effects:?}");
}

#[test]
fn a_transfer_waits_up_to_a_second_for_its_members() {
    let full = |seq| {
        batch(
            5,
            seq,
            &Members {
                set_id: seq as u32,
                set_name: format!("s{seq}"),
                content: Some(proto::v1::members::Content::Full(MembersFull {
                    members: vec!["10.0.0.1:80".to_owned()],
                })),
                digest: digest_prefix(members(&format!("s{seq}"), ["10.0.0.1:80"])),
            },
        )
    };
    let changes = [put("b", "1", &[])];
    let mut fixture = Fixture::new();
    fixture.receive(full(1));
    let begin = Begin { member_seq: 1, ..fixture.begin(2, &changes) };
    assert!(fixture.transfer(begin.clone(), &changes).is_empty());
    let effects = fixture.input(Input::MembersApplied { seq: 1, root: Digest::of(b"") });
    assert!(matches!(effects[..], [Effect::Send(_), Effect::Apply(_)]), "{effects:?}");
    let mut fixture = Fixture::new();
    fixture.receive(full(1));
    assert!(fixture.transfer(begin, &changes).is_empty());
    assert_eq!(fixture.session.deadline(), Some(fixture.now + limits::MEMBER_WAIT_MS));
    fixture.now += limits::MEMBER_WAIT_MS;
    update(fixture.input(Input::Tick));
}

#[test]
fn the_first_transfer_waits_for_its_members_without_a_timeout() {
    let session = AgentSession::new(1 << 20);
    let mut fixture = Fixture { now: 0, volume: Volume::default(), session, transfers: 0 };
    let facts = fixture.volume.facts(1);
    fixture.input(Input::Connected(facts));
    let changes = [put("b", "1", &[])];
    let begin = Begin { member_seq: 1, ..fixture.begin(1, &changes) };
    let target = Some(Target { generation: 1, root: begin.root.clone() });
    let member_root = raw(Digest::of(b""));
    let welcome = Welcome { epoch: 5, protocol: 2, heartbeat_ms: 60_000, target, member_root, ..Welcome::default() };
    fixture.receive(Down::Welcome(welcome));
    fixture.receive(batch(5, 1, &drop_of("s")));
    fixture.transfer(begin, &changes);

    fixture.now += 100 * limits::MEMBER_WAIT_MS;
    let applies = |effects: Vec<Effect>| effects.iter().any(|effect| matches!(effect, Effect::Apply(_)));
    assert!(!applies(fixture.input(Input::Tick)));
    assert!(applies(fixture.input(Input::MembersApplied { seq: 1, root: Digest::of(b"") })));
}

#[test]
fn a_controller_that_ignores_the_window_or_the_batch_size_is_disconnected() {
    let update = drop_of(&"s".repeat(1_000));
    let encoded = update.encode_length_delimited_to_vec();
    let mut fixture = Fixture::new();
    let accepted = (1..10_000).take_while(|seq| closed(&fixture.receive(batch(5, *seq, &update))).is_none());
    assert_eq!(accepted.count(), limits::MEMBER_WINDOW.div_ceil(encoded.len()));

    for extra in [0, 1] {
        let updates = encoded.repeat(limits::MEMBER_BATCH.div_ceil(encoded.len()) + extra).into();
        let effects = Fixture::new().receive(Down::MembersBatch(MembersBatch {
            epoch: 5,
            seq: 1,
            updates,
            ..MembersBatch::default()
        }));
        assert_eq!(closed(&effects).is_some(), extra == 1);
    }
}

#[test]
fn member_messages_are_numbered_without_gaps_and_acknowledged_in_order() {
    let full = |seq, id, name: &str, digest| {
        let content = Some(proto::v1::members::Content::Full(MembersFull { members: vec!["m".to_owned()] }));
        batch(5, seq, &Members { set_id: id, set_name: name.to_owned(), content, digest })
    };
    let right = || digest_prefix(members("s", ["m"]));
    let mut fixture = Fixture::new();
    let effects = fixture.receive(full(1, 7, "s", right()));
    let [Effect::Members { seq: 1, set, change: MembersChange::Full(_), .. }] = &effects[..] else {
        panic!("{effects:?}")
    };
    assert_eq!(&**set, "s");
    assert!(fixture.receive(full(1, 7, "s", right())).is_empty(), "a second copy");
    let effects = fixture.receive(full(2, 7, "", right()));
    let [Effect::Members { seq: 2, set, .. }] = &effects[..] else { panic!("{effects:?}") };
    assert_eq!(&**set, "s", "later ones carry the id only");
    // An invalid message is rejected individually and acknowledged in order.
    let effects = fixture.receive(full(3, 7, "", digest_prefix(Digest::of(b"wrong"))));
    assert!(matches!(sent(&effects)[..], [Up::MembersRefused(_)]), "{effects:?}");
    let effects = fixture.input(Input::MembersApplied { seq: 2, root: Digest::of(b"") });
    let messages = sent(&effects);
    let [Up::MembersAck(ack)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!(ack.seq, 3);
    assert!(closed(&fixture.receive(full(5, 7, "", right()))).is_some(), "a gap");
    assert!(closed(&Fixture::new().receive(full(1, 7, "", right()))).is_some(), "an id that was never named");
}

#[test]
fn a_short_transfer_is_one_message_with_every_check_of_a_long_one() {
    let changes = [put("a", "2", &[])];
    let whole = Some(encoded(&changes));
    let mut fixture = Fixture::new();
    let begin = Begin { whole: whole.clone(), ..fixture.begin(2, &changes) };
    let effects = fixture.receive(Down::Begin(begin.clone()));
    let [Effect::Apply(transfer)] = &effects[..] else { panic!("{effects:?}") };
    assert_eq!((transfer.version, transfer.puts.len()), (Version::new(5, 2), 1));
    assert!(fixture.receive(Down::Begin(begin)).is_empty(), "a second copy");

    let mut fixture = Fixture::new();
    let effects = fixture.receive(Down::Begin(Begin { whole: Some(Bytes::new()), ..fixture.begin(2, &[]) }));
    assert!(matches!(effects[..], [Effect::Adopt { .. }]), "nothing changes but the version: {effects:?}");

    let mut fixture = Fixture::new();
    let base_root = digest_prefix(Digest::of(b"other"));
    let effects = fixture.receive(Down::Begin(Begin { base_root, whole: whole.clone(), ..fixture.begin(2, &changes) }));
    assert!(matches!(sent(&effects)[..], [Up::Resync(_)]), "the base at Begin: {effects:?}");

    let mut fixture = Fixture::new();
    let root = raw(Digest::of(b"wrong"));
    let effects = fixture.receive(Down::Begin(Begin { root, whole: whole.clone(), ..fixture.begin(2, &changes) }));
    assert!(matches!(sent(&effects)[..], [Up::Resync(_)]), "the root at Commit: {effects:?}");

    let mut fixture = Fixture::new();
    let effects =
        fixture.receive(Down::Begin(Begin { bytes: 100, whole: whole.clone(), ..fixture.begin(2, &changes) }));
    assert_eq!(closed(&effects), Some(&Close::Protocol("a chunk is missing")), "it is shorter than announced");

    let mut fixture = Fixture::new();
    let long = Some(Bytes::from(vec![0; limits::CHUNK + 1]));
    let effects = fixture.receive(Down::Begin(Begin { bytes: 300_000, whole: long, ..fixture.begin(2, &changes) }));
    assert_eq!(closed(&effects), Some(&Close::Protocol("a chunk is too long")));

    let mut fixture = Fixture::new();
    let mut begin = Begin { whole, ..fixture.begin(2, &changes) };
    begin.base_root = begin.base_root.slice(..8);
    assert!(closed(&fixture.receive(Down::Begin(begin))).is_some(), "half of the beginning of a digest");
}

#[test]
fn a_patch_is_applied_or_causes_a_resync() {
    let old = "{\"host\":\"a.example\",\"path\":\"/v1\"}";
    let new = "{\"host\":\"a.example\",\"path\":\"/v22\"}";
    let middle = || Bytes::from_static(b"22");
    let patch = |head, tail, middle, secrets: &[Digest]| {
        let secrets = secrets.iter().map(|digest| raw(*digest)).collect();
        let (kind, name) = ("fragment".to_owned(), "b".to_owned());
        Change { change: Some(change::Change::Patch(Patch { kind, name, head, tail, middle, secrets })) }
    };
    let holding = || {
        let mut fixture = Fixture::new();
        let key = Key::new("fragment", "b");
        fixture.volume.tree.insert(key.clone(), leaf(&key, old.as_bytes()));
        fixture.volume.tree.root();
        fixture.volume.bodies.insert(key, old.into());
        fixture
    };
    let head = old.find('1').unwrap() as u32;
    let promised = |fixture: &Fixture, changes: &[Change]| {
        let root = raw(after(&fixture.volume.tree, &[put("b", new, &[])]));
        Begin { root, whole: Some(encoded(changes)), ..fixture.begin(2, changes) }
    };
    let mut fixture = holding();
    let begin = promised(&fixture, &[patch(head, 2, middle(), &[])]);
    let effects = fixture.receive(Down::Begin(begin));
    let [Effect::Apply(transfer)] = &effects[..] else { panic!("{effects:?}") };
    assert_eq!(transfer.puts.iter().next().unwrap().body, new);
    assert_eq!(transfer.puts.iter().next().unwrap().leaf, leaf(&Key::new("fragment", "b"), new.as_bytes()));

    // A patch's secrets are requested like those of a put.
    let mut fixture = holding();
    let begin = promised(&fixture, &[patch(head, 2, middle(), &[Digest::of(b"key")])]);
    let effects = fixture.receive(Down::Begin(begin));
    assert!(matches!(sent(&effects)[..], [Up::BlobRequest(_)]), "{effects:?}");

    for (what, change) in [
        ("longer than the body", patch(u32::MAX, u32::MAX, middle(), &[])),
        ("both ends overlap", patch(head, old.len() as u32, middle(), &[])),
        ("not what was promised", patch(head, 2, Bytes::from_static(b"23"), &[])),
        ("no JSON", patch(head, 0, middle(), &[])),
    ] {
        let mut fixture = holding();
        let begin = promised(&fixture, &[change]);
        let effects = fixture.receive(Down::Begin(begin));
        assert!(matches!(sent(&effects)[..], [Up::Resync(_)]), "{what}: {effects:?}");
    }
    let mut fixture = Fixture::new();
    let begin = promised(&fixture, &[patch(head, 2, middle(), &[])]);
    let effects = fixture.receive(Down::Begin(begin));
    assert!(matches!(sent(&effects)[..], [Up::Resync(_)]), "there is no such body: {effects:?}");

    for other in [put("b", "1", &[]), remove("b"), patch(0, 0, middle(), &[])] {
        let mut fixture = holding();
        let begin = promised(&fixture, &[patch(head, 2, middle(), &[]), other]);
        let effects = fixture.receive(Down::Begin(begin));
        let messages = sent(&effects);
        let [Up::Refused(refused)] = &messages[..] else { panic!("{effects:?}") };
        assert_eq!((&*refused.code, &*refused.message), ("malformed", "duplicate resource in the transfer"));
    }
}

#[test]
fn a_member_delta_defaults_to_the_previous_message_as_base() {
    let message = |seq, name: &str, base: Bytes, remove: Vec<u32>, all: &[&str]| {
        let content = Some(proto::v1::members::Content::Delta(MembersDelta { base, add: Vec::new(), remove }));
        let digest = digest_prefix(members("s", all.iter().copied()));
        batch(5, seq, &Members { set_id: 7, set_name: name.to_owned(), content, digest })
    };
    let three = ["a", "b", "c"];
    let mut fixture = Fixture::new();
    let current = MemberSet::new("s", three.map(Arc::from).to_vec());
    let first = fixture.receive(message(1, "s", digest_prefix(current.digest), vec![1], &["a", "c"]));
    let second = fixture.receive(message(2, "", Bytes::new(), vec![0], &["c"]));
    let mut current = current;
    for (effects, left) in [(first, vec!["a", "c"]), (second, vec!["c"])] {
        let [Effect::Members { change, digest, .. }] = &effects[..] else { panic!("{effects:?}") };
        current = change.result("s", Some(&current)).expect("the base is the message before");
        assert!(digest.fits(&current.digest));
        assert_eq!(current.members.iter().map(|member| &**member).collect::<Vec<_>>(), left);
        assert_eq!(change.result("s", None), None, "the set does not exist");
    }
    let effects = fixture.receive(message(3, "", Bytes::new(), vec![1], &["c"]));
    let [Effect::Members { change, .. }] = &effects[..] else { panic!("{effects:?}") };
    assert_eq!(change.result("s", Some(&current)), None, "there is no second member");
    let effects = fixture.receive(message(4, "", Bytes::new(), vec![1, 0], &["c"]));
    assert!(matches!(sent(&effects)[..], [Up::MembersRefused(_), ..]), "not ascending: {effects:?}");
    let mut fixture = Fixture::new();
    let why = Close::Protocol("member delta without a base");
    assert_eq!(
        closed(&fixture.receive(message(1, "s", Bytes::new(), vec![0], &[]))),
        Some(&why),
        "nothing came before"
    );
}

#[test]
fn a_missing_member_base_requests_the_full_set() {
    let mut fixture = Fixture::new();
    let delta =
        MembersDelta { base: digest_prefix(Digest::of(b"base")), add: vec!["m".to_owned()], remove: Vec::new() };
    let content = Some(proto::v1::members::Content::Delta(delta));
    let digest = digest_prefix(members("s", ["m"]));
    let message = Members { set_id: 1, set_name: "s".to_owned(), content, digest };
    let effects = fixture.receive(batch(5, 1, &message));
    assert!(matches!(effects[..], [Effect::Members { change: MembersChange::Delta { .. }, .. }]));
    let effects = fixture.input(Input::MembersBaseUnknown { set: Arc::from("s") });
    let messages = sent(&effects);
    let [Up::MembersResync(resync)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!(resync.set_name, "s");
}

#[test]
fn heartbeats_detect_divergence() {
    let mut fixture = Fixture::new();
    let root = fixture.volume.tree.root();
    let beat = |generation, root, member_root: Bytes| {
        Down::Heartbeat(Heartbeat {
            epoch: 5,
            target: Some(Target { generation, root }),
            member_seq: 0,
            member_root,
            ..Heartbeat::default()
        })
    };
    let effects = fixture.receive(beat(1, raw(root), raw(MemberTree::default().root())));
    let messages = sent(&effects);
    let [Up::HeartbeatReply(reply)] = &messages[..] else { panic!("{effects:?}") };
    assert_eq!((reply.applied.unwrap(), &reply.root), (Version::new(5, 1).to_wire(), &raw(root)));
    // Member sets that differ at an equal number.
    let effects = fixture.receive(beat(1, raw(root), raw(Digest::of(b"other"))));
    assert!(matches!(sent(&effects)[..], [Up::MemberBuckets(_), Up::HeartbeatReply(_)]), "{effects:?}");
    // A configuration that differs for longer than a push may take.
    let other = raw(Digest::of(b"other"));
    for _ in 0..2 {
        let effects = fixture.receive(beat(2, other.clone(), Bytes::new()));
        assert!(matches!(sent(&effects)[..], [Up::HeartbeatReply(_)]), "{effects:?}");
        fixture.now += limits::HEARTBEAT_MS;
    }
    let effects = fixture.receive(beat(2, other, Bytes::new()));
    assert!(matches!(sent(&effects)[..], [Up::HeartbeatReply(_), Up::Resync(_)]), "{effects:?}");
}

#[test]
fn a_rejected_root_is_not_requested_again() {
    let mut fixture = Fixture::new();
    let changes = [put("b", "1", &[])];
    let transfer = update(fixture.push(2, &changes));
    let effects = fixture.input(Input::Refused {
        version: transfer.version,
        root: transfer.root,
        code: "invalid".to_owned(),
        message: String::new(),
        leaves: Vec::new(),
        transient: false,
    });
    assert!(matches!(sent(&effects)[..], [Up::Refused(_)]));
    for _ in 0..10 {
        fixture.now += limits::HEARTBEAT_MS;
        let target = Some(Target { generation: 2, root: raw(transfer.root) });
        let effects = fixture.receive(Down::Heartbeat(Heartbeat { epoch: 5, target, ..Heartbeat::default() }));
        assert!(matches!(sent(&effects)[..], [Up::HeartbeatReply(_)]), "{effects:?}");
    }
}

#[test]
fn three_missing_heartbeats_close_the_stream() {
    let mut fixture = Fixture::new();
    fixture.now += 14_999;
    assert!(fixture.input(Input::Tick).is_empty());
    fixture.now += 1;
    assert_eq!(closed(&fixture.input(Input::Tick)), Some(&Close::Silent));
    assert!(fixture.welcome(5, 1).is_empty(), "nothing follows");
}

#[test]
fn control_messages_map_to_effects() {
    let close = |message| closed(&Fixture::before_welcome().receive(message)).cloned();
    let to = NotLeader { leader_address: "10.0.0.1:1".to_owned(), retry_ms: 5 };
    let expected = Close::NotLeader { leader_address: Some("10.0.0.1:1".to_owned()), retry_ms: 5 };
    assert_eq!(close(Down::NotLeader(to)), Some(expected));
    assert_eq!(close(Down::Superseded(Superseded {})), Some(Close::Superseded));
    let unsupported = |what: &str| Down::Unsupported(Unsupported { what: what.to_owned() });
    assert_eq!(close(unsupported("epoch")), Some(Close::EpochRejected));
    assert_eq!(close(unsupported("protocol")), Some(Close::Unsupported { what: "protocol".to_owned() }));
    assert!(matches!(Fixture::new().receive(Down::Unsure(Unsure {}))[..], [Effect::LeaderUnsure]));
    // Parked, then served.
    let mut fixture = Fixture::before_welcome();
    assert!(fixture.receive(Down::Standby(Standby::default())).is_empty());
    let effects = fixture.receive(Down::Heartbeat(Heartbeat::default()));
    assert!(matches!(sent(&effects)[..], [Up::HeartbeatReply(_)]));
    assert!(matches!(fixture.welcome(5, 1)[..], [Effect::Welcomed { .. }, Effect::Adopt { .. }]));
    // A push before Welcome is a protocol error.
    assert!(closed(&Fixture::before_welcome().receive(Down::SendBuckets(SendBuckets {}))).is_some());
}

#[test]
fn the_timeout_uses_the_announced_heartbeat_interval() {
    for (heartbeat_ms, silent) in [(5_000, 15_000), (200, 600), (1, 300)] {
        let mut fixture = Fixture::before_welcome();
        fixture.receive(Down::Standby(Standby { heartbeat_ms }));
        fixture.now += silent - 1;
        assert!(closed(&fixture.input(Input::Tick)).is_none(), "parked: {heartbeat_ms} ms");
        fixture.now += 1;
        assert_eq!(closed(&fixture.input(Input::Tick)), Some(&Close::Silent), "parked: {heartbeat_ms} ms");
    }
}

#[test]
fn the_response_timeout_applies_only_to_the_first_message() {
    let limited = || {
        let mut fixture = Fixture::before_welcome();
        fixture.session = AgentSession::new(1 << 20).with_response_timeout(2_000);
        let facts = fixture.volume.facts(1);
        fixture.input(Input::Connected(facts));
        fixture
    };
    let mut fixture = limited();
    assert_eq!(fixture.session.deadline(), Some(fixture.now + 2_000));
    fixture.now += 1_999;
    assert!(closed(&fixture.input(Input::Tick)).is_none());
    fixture.now += 1;
    assert_eq!(closed(&fixture.input(Input::Tick)), Some(&Close::Silent));
    let mut fixture = limited();
    fixture.receive(Down::Heartbeat(Heartbeat::default()));
    fixture.now += 14_999;
    assert!(closed(&fixture.input(Input::Tick)).is_none(), "the first response arrived");
}

#[test]
fn corrupt_keys_are_fetched_again() {
    let mut fixture = Fixture::new();
    fixture.volume.tree.remove(&Key::new("fragment", "a"));
    let effects = fixture.input(Input::LocalStateChanged);
    assert!(matches!(sent(&effects)[..], [Up::MemberBuckets(_), Up::Resync(_)]), "{effects:?}");
}

#[test]
fn member_sets_are_listed_in_bounded_messages() {
    let mut fixture = Fixture::new();
    for n in 0..3_000 {
        fixture.volume.member_tree.insert(format!("s{n}").into(), Digest::of(b""));
    }
    let buckets = (0..=255).collect::<Vec<u8>>().into();
    let effects = fixture.receive(Down::SendMemberSets(SendMemberSets { buckets }));
    let mut sizes = Vec::new();
    for message in sent(&effects) {
        let Up::MemberSets(sets) = message else { panic!("{message:?}") };
        sizes.push((sets.sets.len(), sets.last));
    }
    assert_eq!(sizes, [(1_024, false), (1_024, false), (952, true)]);
}

/// Returns a welcomed session whose member sets differ from the leader's, unless they are `same`.
fn resyncing(same: bool) -> Fixture {
    let mut fixture = Fixture::before_welcome();
    fixture.volume.member_tree.insert("s".into(), members("s", ["10.0.0.1:80"]));
    assert_eq!(fixture.session.current_until(), None);
    let target = Some(Target { generation: 1, root: raw(fixture.volume.tree.root()) });
    let member_root = raw(if same { fixture.volume.member_tree.root() } else { MemberTree::default().root() });
    let welcome = Welcome { epoch: 5, protocol: 2, heartbeat_ms: 5_000, target, member_root, ..Welcome::default() };
    fixture.receive(Down::Welcome(welcome));
    fixture
}

fn heartbeat_at(fixture: &mut Fixture, member_seq: u64, member_root: Bytes) {
    let target = Some(Target { generation: 1, root: raw(fixture.volume.tree.root()) });
    fixture.receive(Down::Heartbeat(Heartbeat { epoch: 5, target, member_seq, member_root, ..Heartbeat::default() }));
}

#[test]
fn members_are_current_only_while_a_leader_is_heard_and_sure() {
    for message in [Down::Unsure(Unsure {}), Down::Standby(Standby::default()), Down::Superseded(Superseded {})] {
        let mut fixture = resyncing(true);
        assert_eq!(fixture.session.current_until(), Some(8_000));
        fixture.now = 6_000;
        heartbeat_at(&mut fixture, 0, Bytes::new());
        assert_eq!(fixture.session.current_until(), Some(13_000));
        fixture.receive(message);
        fixture.receive(Down::Heartbeat(Heartbeat::default()));
        assert_eq!(fixture.session.current_until(), None);
    }
}

#[test]
fn a_report_of_an_api_server_outage_lasts_until_the_next_heartbeat_is_overdue_or_has_none() {
    let outage = || Down::Heartbeat(Heartbeat { api_server_unavailable: true, ..Heartbeat::default() });
    let mut fixture = resyncing(true);
    fixture.receive(Down::Unsure(Unsure {}));
    assert_eq!(fixture.session.outage_until(), None, "a controller of the previous release reports no outage");

    fixture.now = 6_000;
    fixture.receive(outage());
    assert_eq!((fixture.session.current_until(), fixture.session.outage_until()), (None, Some(13_000)));

    fixture.receive(Down::Heartbeat(Heartbeat::default()));
    assert_eq!(fixture.session.outage_until(), None);
}

#[test]
fn members_are_stale_until_the_missed_changes_are_applied() {
    // The resync ends at the root of Welcome or, if the fleet has changed since, at that of a heartbeat.
    for has_changed in [false, true] {
        let mut fixture = resyncing(false);
        heartbeat_at(&mut fixture, 0, Bytes::new());
        fixture.receive(batch(5, 1, &drop_of("s")));
        fixture.volume.member_tree.insert("t".into(), members("t", []));
        if has_changed {
            heartbeat_at(&mut fixture, 1, raw(Digest::of(b"newer")));
        }
        assert_eq!(fixture.session.current_until(), None);
        if !has_changed {
            fixture.volume.member_tree = MemberTree::default();
        }
        let root = fixture.volume.member_tree.root();
        fixture.input(Input::MembersApplied { seq: 1, root });
        assert!(fixture.session.current_until().is_some());
    }
}

#[test]
fn a_rejected_set_does_not_keep_members_stale() {
    let mut fixture = resyncing(false);
    for _ in 0..=limits::MISSES {
        assert_eq!(fixture.session.current_until(), None);
        heartbeat_at(&mut fixture, 0, Bytes::new());
    }
    assert!(fixture.session.current_until().is_some());
}

#[test]
fn an_ack_with_any_list_of_failures_fits_into_a_message_and_shows_that_it_is_truncated() {
    for length in [1, 70, 100, 1_000, 10_000] {
        let text = "x".repeat(length);
        let entry = proxy_api::admin::NotLive { resource: text.clone(), code: text.clone(), message: text };
        let effects = Fixture::new().input(Input::NotLiveChanged(vec![entry; 2 * limits::NOT_LIVE]));
        let [message @ Up::Applied(ack)] = sent(&effects)[..] else { panic!("no ACK") };
        assert!(message.encoded_len() <= limits::AGENT_MESSAGE);

        let bytes: usize = ack.not_live.iter().map(|entry| entry.resource.len() + entry.message.len()).sum();
        assert!(ack.not_live.len() == limits::NOT_LIVE || bytes > limits::AGENT_LIST / 2, "{length}");
    }
}
