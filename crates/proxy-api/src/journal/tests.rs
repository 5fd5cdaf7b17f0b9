//! Tests replay, incremental reading and compaction, including truncated and corrupt journals.

use std::collections::BTreeMap;

use super::record::{check_body, encode_transaction};
use crate::{
    Digest, JournalError, JournalFile, JournalReader, Key, Lines, Record, Replay, RestoredConfig, Tree, digest,
};
use bytes::Bytes;
use proptest::prelude::*;

/// A state that transactions are written against.
#[derive(Clone, Default)]
struct State {
    bodies: BTreeMap<Key, Bytes>,
    tree: Tree,
}

type Step = Vec<(u8, Option<u16>)>;

impl State {
    fn apply(&mut self, step: &Step) -> Vec<Record> {
        let mut records = Vec::new();
        for (name, value) in step {
            let key = Key::new("pool", &format!("ns/\"svc\"-{name}"));
            match value {
                Some(value) => {
                    let body = Bytes::from(format!("{{\"v\":\"\\\"}} {value}\"}}"));
                    self.tree.insert(key.clone(), digest::leaf(&key, &body));
                    self.bodies.insert(key.clone(), body.clone());
                    records.push(Record::Put { key, secrets: vec![Digest::of(&[*name])].into(), body });
                }
                None => {
                    self.tree.remove(&key);
                    self.bodies.remove(&key);
                    records.push(Record::Remove { key });
                }
            }
        }
        records
    }
}

fn line(record: Record) -> Vec<u8> {
    let mut out = Vec::new();
    record.encode_into(&mut out);
    out
}

/// Returns the accepted state of `text` as a new journal.
fn compacted(text: &[u8], id: &str) -> Lines {
    let old = RestoredConfig::read(&text).unwrap();
    Lines::config_journal(id, old.highest_epoch, Vec::new(), old.head, vec![old.resources.into()])
}

/// Replays a journal, and checks that the agent restores the same from it.
fn replay_both(text: &[u8]) -> Replay {
    let (replay, restored) = (Replay::of(text), RestoredConfig::read(&text).unwrap());
    let expected = replay.clone().unless_corrupt();
    assert_eq!(
        (&restored.journal, restored.head, restored.settled),
        (&expected.journal, expected.head, expected.settled)
    );
    assert_eq!((restored.highest_epoch, &restored.corrupt), (expected.highest_epoch, &expected.corrupt));
    assert_eq!(restored.open.map(|open| open.commit), expected.open.as_ref().map(|open| open.commit));
    assert_eq!(restored.resources.iter().map(|one| (one.key, one.body)).collect::<BTreeMap<_, _>>(), bodies(&expected));
    replay
}

fn head() -> Vec<u8> {
    line(Record::Journal { id: "one".to_owned() })
}

fn bodies(replay: &Replay) -> BTreeMap<Key, Bytes> {
    replay.resources.iter().map(|(k, s)| (k.clone(), s.body.clone())).collect()
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let change = (0u8..12, proptest::option::weighted(0.8, 0u16..50));
    proptest::collection::vec(proptest::collection::vec(change, 0..6), 1..5)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(testkit::scaled(8, 48)))]

    #[test]
    fn a_truncated_transaction_replays_to_the_previous_state(steps in steps()) {
        let (mut text, mut state) = (head(), State::default());
        let mut before = State::default();
        let (mut last_start, mut last_end) = (0, 0);
        for (i, step) in steps.iter().enumerate() {
            let id = i as u64 + 1;
            before = state.clone();
            last_start = text.len();
            let records = state.apply(step);
            encode_transaction(records, id, (1, id), state.tree.root(), &mut text);
            text.extend(line(Record::Try { commit: id, start: "s".to_owned() }));
            text.extend(line(Record::Accepted { id }));
            last_end = text.len();
        }
        for cut in last_start..=last_end {
            let replay = replay_both(&text[..cut]);
            let want = if cut == last_end { &state } else { &before };
            prop_assert_eq!(&bodies(&replay), &want.bodies);
            prop_assert_eq!(replay.tree.clone().root(), want.tree.clone().root());
            prop_assert_eq!(replay.settled as usize, if cut == last_end { last_end } else { last_start });
            prop_assert!(replay.corrupt.is_none());
        }
    }

    #[test]
    fn a_flipped_byte_never_gives_a_state_that_was_not_accepted(steps in steps(), at in any::<prop::sample::Index>(), bit in 0u8..8) {
        let (mut text, mut state) = (head(), State::default());
        let mut states = vec![state.bodies.clone()];
        for (i, step) in steps.iter().enumerate() {
            let id = i as u64 + 1;
            let records = state.apply(step);
            encode_transaction(records, id, (1, id), state.tree.root(), &mut text);
            text.extend(line(Record::Accepted { id }));
            states.push(state.bodies.clone());
        }
        let at = at.index(text.len());
        text[at] ^= 1 << bit;
        let replay = replay_both(&text);
        prop_assert!(states.contains(&bodies(&replay)));
    }

    #[test]
    fn arbitrary_bytes_never_panic(noise in proptest::collection::vec(any::<u8>(), 0..400), keep in 0usize..200) {
        let mut text = head();
        encode_transaction(State::default().apply(&vec![(1, Some(1))]), 1, (1, 1), Digest([0; 32]), &mut text);
        text.truncate(keep);
        text.extend(&noise);
        Replay::of(&text);
        crate::members::MembersReplay::of(&text);
        let _ = Record::decode(&noise);
        let _ = check_body(&Key::new("a", "b"), &noise);
    }

    #[test]
    fn a_record_reads_back_as_it_was_written(name in "\\PC{0,12}", start in ".{0,12}", n in any::<u64>()) {
        let key = Key::new("fragment", &name);
        let body = Bytes::from(serde_json::to_vec(&start).unwrap());
        let digest = Digest::of(&body);
        for record in [
            Record::Journal { id: start.clone() },
            Record::Epoch { highest: n },
            Record::Put { key: key.clone(), secrets: vec![digest].into(), body },
            Record::Remove { key },
            Record::Try { commit: n, start: start.clone() },
            Record::Accepted { id: n },
            Record::Quarantined { leaves: vec![digest] },
            Record::Set { name: name.as_str().into(), members: vec!["10.0.0.1:80".into()].into(), digest },
            Record::Drop { name: name.as_str().into() },
        ] {
            let mut text = line(record.clone());
            prop_assert_eq!(text.pop(), Some(b'\n'));
            prop_assert!(text.iter().all(|b| *b >= 0x20));
            prop_assert_eq!(Record::decode(&text).unwrap(), record);
        }
    }

    /// The writer accepts, truncates, abandons and compacts commits at random.
    #[test]
    fn the_reader_matches_the_writer(steps in steps(), outcomes in proptest::collection::vec(0u8..7, 5)) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.jsonl");
        let mut file = JournalFile::open(&path).unwrap();
        let mut id = "one".to_owned();
        file.append(&head()).unwrap();
        let (mut reader, accepted) = JournalReader::open(&path).unwrap();
        prop_assert!(accepted.is_none());
        let mut state = State::default();
        let mut loaded: BTreeMap<Key, Bytes> = BTreeMap::new();
        let mut commit = 0;
        for (step, outcome) in steps.iter().zip(outcomes) {
            let settled = file.len();
            let before = state.clone();
            let records = state.apply(step);
            commit += 1;
            let mut text = Vec::new();
            encode_transaction(records, commit, (1, commit), state.tree.root(), &mut text);
            file.append(&text).unwrap();
            file.append(&line(Record::Try { commit, start: "s".to_owned() })).unwrap();
            let staged = reader.read_to(&id, commit).unwrap();
            prop_assert_eq!(staged.root, state.tree.root());
            match outcome {
                // A rejected commit is either truncated or left unaccepted.
                0 => {
                    drop(staged);
                    file.truncate(settled).unwrap();
                    state = before;
                    continue;
                }
                1 => {
                    drop(staged);
                    state = before;
                    continue;
                }
                _ => {
                    for change in &reader.changes(&staged).unwrap() {
                        match &change.body {
                            Some(body) => loaded.insert(change.key.clone(), body.clone()),
                            None => loaded.remove(&change.key),
                        };
                    }
                    reader.keep(staged);
                    // The commit is loaded, but the agent rolls it back.
                    if outcome == 6 {
                        prop_assert_eq!(&loaded, &state.bodies);
                        file.truncate(settled).unwrap();
                        state = before;
                        continue;
                    }
                    file.append(&line(Record::Accepted { id: commit })).unwrap();
                }
            }
            prop_assert_eq!(&loaded, &state.bodies);
            prop_assert_eq!(reader.root(), state.tree.root());
            if outcome == 5 {
                id = format!("journal-{commit}");
                let old = Replay::of(&std::fs::read(&path).unwrap());
                let compacted = file.compaction(compacted(&std::fs::read(&path).unwrap(), &id)).run().unwrap();
                drop(file.adopt(compacted).unwrap());
                let text = std::fs::read(&path).unwrap();
                let new = Replay::of(&text);
                prop_assert_eq!((new.settled, file.len(), new.journal.as_deref()), (text.len() as u64, text.len() as u64, Some(&*id)));
                prop_assert_eq!((new.head, new.resources), (old.head, old.resources), "the same state in one transaction");
            }
        }
        let (reopened, accepted) = JournalReader::open(&path).unwrap();
        prop_assert_eq!(reopened.root(), state.tree.root());
        prop_assert_eq!(accepted.is_some(), reopened.commit() > 0);
        for reader in [&reader, &reopened].into_iter().filter(|reader| reader.commit() == reopened.commit()) {
            let read = reader.keys().map(|key| (key.clone(), reader.body(key).unwrap().unwrap()));
            prop_assert_eq!(read.collect::<BTreeMap<_, _>>(), state.bodies.clone(), "bodies are read back as they were put");
        }
    }
}

#[test]
fn an_unaccepted_commit_is_discarded_by_later_records() {
    let mut state = State::default();
    let mut text = head();
    encode_transaction(state.apply(&vec![(1, Some(1))]), 1, (1, 1), state.tree.root(), &mut text);
    text.extend(line(Record::Accepted { id: 1 }));
    let accepted = state.clone();
    let settled = text.len() as u64;
    encode_transaction(state.apply(&vec![(2, Some(2))]), 2, (1, 2), state.tree.root(), &mut text);
    let open = Replay::of(&text);
    assert_eq!(open.open.as_ref().map(|t| t.commit.id), Some(2));
    assert_eq!((bodies(&open), open.settled), (accepted.bodies.clone(), settled));
    for next in [
        Record::Epoch { highest: 9 },
        Record::Quarantined { leaves: vec![Digest([1; 32])] },
        Record::Remove { key: Key::new("pool", "x") },
    ] {
        let mut text = text.clone();
        text.extend(line(next));
        text.extend(line(Record::Accepted { id: 2 }));
        let replay = replay_both(&text);
        assert!(replay.open.is_none());
        assert_eq!(bodies(&replay), accepted.bodies);
        assert!(replay.corrupt.is_some(), "an accepted record without its commit is damage");
    }
}

#[test]
fn an_epoch_and_quarantined_leaves_survive_without_a_transaction() {
    let mut text = head();
    text.extend(line(Record::Epoch { highest: 7 }));
    text.extend(line(Record::Quarantined { leaves: vec![Digest([1; 32]), Digest([2; 32])] }));
    text.extend(line(Record::Quarantined { leaves: vec![Digest([2; 32])] }));
    let replay = replay_both(&text);
    assert_eq!(replay.highest_epoch, 7);
    assert_eq!(replay.quarantined.into_iter().collect::<Vec<_>>(), vec![Digest([2; 32])]);
    assert_eq!(replay.settled as usize, text.len());
}

#[test]
fn the_reader_skips_compacted_state_that_is_already_loaded() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.jsonl");
    let mut state = State::default();
    let mut text = head();
    encode_transaction(state.apply(&vec![(1, Some(1)), (2, Some(2))]), 1, (1, 1), state.tree.root(), &mut text);
    text.extend(line(Record::Accepted { id: 1 }));
    std::fs::write(&path, &text).unwrap();
    let (mut reader, _) = JournalReader::open(&path).unwrap();
    // Compact while the reader has loaded commit 2 but has not seen its `accepted` record.
    encode_transaction(state.apply(&vec![(2, Some(3))]), 2, (1, 2), state.tree.root(), &mut text);
    std::fs::write(&path, &text).unwrap();
    let staged = reader.read_to("one", 2).unwrap();
    reader.keep(staged);
    let root = state.tree.root();
    let compacted = |good: bool| {
        let mut text = line(Record::Journal { id: "two".to_owned() });
        text.extend(line(Record::Epoch { highest: 1 }));
        let puts = state.bodies.iter().map(|(key, body)| {
            let body = body.clone();
            Record::Put { key: key.clone(), secrets: Vec::new().into(), body }
        });
        encode_transaction(puts, 2, (1, 2), root, &mut text);
        if !good {
            // Corrupt a body to break the checksum.
            let at = text.windows(3).position(|w| w == b"} 1").unwrap();
            text[at + 2] = b'9';
        }
        text.extend(line(Record::Accepted { id: 2 }));
        text
    };
    let rename = |text: &[u8]| {
        std::fs::write(dir.path().join("new"), text).unwrap();
        std::fs::rename(dir.path().join("new"), &path).unwrap();
    };
    rename(&compacted(false));
    assert!(matches!(reader.read_to("two", 2), Err(JournalError::NoCommit { .. })));
    let mut text = compacted(true);
    rename(&text);
    let staged = reader.read_to("two", 2).unwrap();
    assert!(reader.changes(&staged).unwrap().is_empty());
    encode_transaction(
        state.clone().apply(&vec![(1, None)]),
        3,
        (1, 3),
        {
            let mut after = state.clone();
            after.apply(&vec![(1, None)]);
            after.tree.root()
        },
        &mut text,
    );
    rename(&text);
    let staged = reader.read_to("two", 3).unwrap();
    assert_eq!(reader.changes(&staged).unwrap().len(), 1);
    reader.keep(staged);
    assert_eq!((reader.journal(), reader.commit()), (Some("two"), 3));
    let staged = reader.read_to("two", 2).unwrap();
    assert_eq!((reader.changes(&staged).unwrap().len(), staged.root), (1, root), "back to the accepted state");
}

#[test]
fn the_reader_rolls_back_a_truncated_commit() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.jsonl");
    let mut state = State::default();
    let mut text = head();
    encode_transaction(state.apply(&vec![(1, Some(1))]), 1, (1, 1), state.tree.root(), &mut text);
    text.extend(line(Record::Accepted { id: 1 }));
    std::fs::write(&path, &text).unwrap();
    let (mut reader, _) = JournalReader::open(&path).unwrap();
    let (root, settled) = (reader.root(), text.len());
    encode_transaction(state.apply(&vec![(1, Some(2)), (2, Some(2))]), 2, (1, 2), state.tree.root(), &mut text);
    std::fs::write(&path, &text).unwrap();
    let staged = reader.read_to("one", 2).unwrap();
    reader.keep(staged);
    assert_eq!((reader.commit(), reader.root()), (2, state.tree.root()));
    std::fs::write(&path, &text[..settled]).unwrap();
    let staged = reader.read_to("one", 1).unwrap();
    assert_eq!(reader.changes(&staged).unwrap().len(), 2);
    reader.keep(staged);
    assert_eq!((reader.commit(), reader.root()), (1, root));
}

#[test]
fn the_reader_rejects_a_wrong_journal_id_or_missing_commit() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.jsonl");
    let (mut reader, _) = JournalReader::open(&path).unwrap();
    assert!(matches!(reader.read_to("one", 1), Err(JournalError::Io { .. })));
    std::fs::write(&path, head()).unwrap();
    assert!(matches!(reader.read_to("two", 1), Err(JournalError::OtherJournal { .. })));
    assert!(matches!(reader.read_to("one", 1), Err(JournalError::NoCommit { .. })));
}

#[test]
fn the_reader_rejects_a_root_mismatch() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.jsonl");
    let mut text = head();
    encode_transaction(State::default().apply(&vec![(1, Some(1))]), 1, (1, 1), Digest([3; 32]), &mut text);
    std::fs::write(&path, text).unwrap();
    let (mut reader, _) = JournalReader::open(&path).unwrap();
    assert!(matches!(reader.read_to("one", 1), Err(JournalError::Root { .. })));
}

#[test]
fn a_body_must_be_one_compact_json_value() {
    let key = Key::new("pool", "x");
    for good in ["{}", "{\"a\":\"b c\"}", "[1,\"\\\" \"]", "\"ü\"", "1"] {
        assert_eq!(check_body(&key, good.as_bytes()), Ok(()), "{good}");
    }
    for bad in ["", "{", "{} ", " {}", "{\"a\": 1}", "{}{}", "{}}},\"x\":{", "{\n}", "\"\t\""] {
        assert!(check_body(&key, bad.as_bytes()).is_err(), "{bad:?}");
    }
    assert!(check_body(&key, b"\"\xff\"").is_err());
}

#[test]
fn a_body_is_written_last_and_verbatim() {
    let key = Key::new("pool", "x");
    let body = Bytes::from_static(b"{\"n\":1.0e2,\"n2\":1E5}");
    let text = line(Record::Put { key: key.clone(), secrets: Vec::new().into(), body: body.clone() });
    assert_eq!(text, b"{\"put\":{\"kind\":\"pool\",\"name\":\"x\",\"body\":{\"n\":1.0e2,\"n2\":1E5}}}\n");
    assert!(Record::decode(b"{\"put\":{\"body\":{},\"kind\":\"pool\",\"name\":\"x\"}}").is_err());
    assert!(Record::decode(b"{\"put\":{\"kind\":\"pool\",\"name\":\"x\",\"body\":{},\"more\":1}}").is_err());
}

/// A journal of three commits, the second of which replaces what the first put.
fn three_commits() -> Vec<u8> {
    let mut text = line(Record::Journal { id: "old".to_owned() });
    let mut tree = Tree::default();
    for commit in 1..=3u64 {
        let (key, body) =
            (Key::new("pool", if commit == 3 { "b" } else { "a" }), Bytes::from(format!("{{\"n\":{commit}}}")));
        tree.insert(key.clone(), digest::leaf(&key, &body));
        let put = Record::Put { key, secrets: vec![Digest::of(b"key")].into(), body };
        encode_transaction([put], commit, (1, commit), tree.root(), &mut text);
        text.extend(line(Record::Accepted { id: commit }));
    }
    text
}

#[test]
fn compaction_preserves_the_state() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.jsonl");
    let mut text = three_commits();
    let old = Replay::of(&text);
    text.extend_from_slice(b"leftovers of a write that was cut short");
    std::fs::write(&path, &text).unwrap();
    let mut file = JournalFile::open(&path).unwrap();
    let compacted = file.compaction(compacted(&text, "new")).run().unwrap();
    assert_eq!(std::fs::read(&path).unwrap(), text, "nothing happens to the old one before the rename");
    drop(file.adopt(compacted).unwrap());
    let new = Replay::of(&std::fs::read(&path).unwrap());
    assert_eq!((new.journal.as_deref(), new.settled, &new.corrupt), (Some("new"), file.len(), &None));
    assert_eq!((new.head, new.resources, new.highest_epoch), (old.head, old.resources, old.highest_epoch));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    file.append(&line(Record::Epoch { highest: 9 })).unwrap();
    assert_eq!(Replay::of(&std::fs::read(&path).unwrap()).highest_epoch, 9, "what follows goes to the new one");
}

#[test]
fn open_removes_a_leftover_temporary_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.jsonl");
    std::fs::write(&path, three_commits()).unwrap();
    std::fs::write(JournalFile::temp_path(&path), b"half").unwrap();
    drop(JournalFile::open(&path).unwrap());
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    assert_eq!(std::fs::read(&path).unwrap(), three_commits());
}

#[test]
fn the_reader_does_not_parse_a_loaded_commit_again() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("config.jsonl");
    let (mut state, mut text, mut reader) = (State::default(), head(), JournalReader::empty(&path));
    for commit in 1..4 {
        let start = text.len();
        encode_transaction(state.apply(&vec![(commit, Some(1))]), commit.into(), (1, 1), state.tree.root(), &mut text);
        std::fs::write(&path, &text).unwrap();
        let staged = reader.read_to("one", commit.into()).unwrap();
        assert_eq!(reader.changes(&staged).unwrap().len(), 1);
        reader.keep(staged);
        text.extend(line(Record::Try { commit: commit.into(), start: "s".to_owned() }));
        text.extend(line(Record::Accepted { id: commit.into() }));
        // Parsing this record again would fail.
        text[start] = b'!';
    }
    assert_eq!(reader.keys().filter(|key| reader.body(key).is_ok()).count(), 3);
}

#[test]
fn a_journal_larger_than_the_buffers_is_written_and_read_back() {
    let (mut state, mut text) = (State::default(), head());
    let step: Step = (0..=255).map(|name| (name, Some(1))).collect();
    let mut records = state.apply(&step);
    for name in ["a", "b", "c"] {
        let (key, body) = (Key::new("policy", name), Bytes::from(format!("\"{}\"", name.repeat(70_000))));
        state.tree.insert(key.clone(), digest::leaf(&key, &body));
        records.push(Record::Put { key, secrets: Vec::new().into(), body });
    }
    encode_transaction(records, 1, (1, 1), state.tree.root(), &mut text);
    text.extend(line(Record::Accepted { id: 1 }));
    let (old, new) = (replay_both(&text), replay_both(&compacted(&text, "new").to_vec()));
    assert_eq!((new.resources.len(), new.resources, new.corrupt), (259, old.resources, None));
}
