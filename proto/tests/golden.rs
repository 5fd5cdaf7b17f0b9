//! Tests that the wire format stays backward compatible.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use bytes::Bytes;
use prost::Message;
use proto::v1::*;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn the_encoding_is_stable() {
    let version = Some(Version { epoch: 3, generation: 9 });
    let begin = controller_message::Message::Begin(Begin {
        version,
        base_root: Bytes::from_static(b"base"),
        root: Bytes::from_static(b"root"),
        bytes: 5,
        member_seq: 7,
        replaced_buckets: Bytes::from_static(&[1, 255]),
        transfer: 2,
        whole: Some(Bytes::from_static(b"w")),
    });
    let members = Members {
        set_id: 5,
        set_name: "s".to_owned(),
        content: Some(members::Content::Delta(MembersDelta {
            base: Bytes::from_static(b"b"),
            add: vec!["a".to_owned()],
            remove: vec![1, 300],
        })),
        digest: Bytes::from_static(b"d"),
    };
    let drop = Members { content: Some(members::Content::Drop(MembersDrop {})), ..Members::default() };
    let batch = controller_message::Message::MembersBatch(MembersBatch {
        epoch: 3,
        seq: 4,
        updates: Bytes::from_static(b"u"),
        ..MembersBatch::default()
    });
    let put = Change {
        change: Some(change::Change::Put(Put {
            kind: "k".to_owned(),
            name: "n".to_owned(),
            body: Bytes::from_static(b"{}"),
            secrets: vec![Bytes::from_static(b"s")],
        })),
    };
    let patch = Change {
        change: Some(change::Change::Patch(Patch {
            kind: "k".to_owned(),
            name: "n".to_owned(),
            head: 3,
            tail: 4,
            middle: Bytes::from_static(b"m"),
            secrets: vec![Bytes::from_static(b"s")],
        })),
    };
    let hello = agent_message::Message::Hello(Hello {
        protocol_min: 1,
        protocol_max: 2,
        schema_version: 3,
        boot_id: "b".to_owned(),
        highest_epoch: 4,
        applied: version,
        applied_root: Bytes::from_static(b"r"),
        member_root: Bytes::from_static(b"m"),
        quarantined: vec![Bytes::from_static(b"c")],
        scalwsd_version: "v".to_owned(),
        scalwsd_state: "s".to_owned(),
        served: Vec::new(),
        lacks_rate_limit_store: false,
    });
    let applied = agent_message::Message::Applied(Applied {
        version,
        root: Bytes::from_static(b"r"),
        timings: Some(Timings { journal_us: 1, reload_us: 2, read_back_us: 3 }),
        not_live: vec![NotLive { resource: "k/n".to_owned(), code: "c".to_owned(), message: "m".to_owned() }],
    });
    let host = HostTraffic { name: "h".to_owned(), seen: 3, failed: 1, namespace: "n".to_owned() };
    let traffic = Some(Traffic { hosts: vec![host], statuses: vec![StatusCount { status: 403, requests: 2 }] });
    let query = ViewQuery { collection: 3, body: Bytes::from_static(b"q"), repeat: true };
    let report = ViewReport { collection: 3, body: Bytes::from_static(b"r") };
    let down = |message| hex(&ControllerMessage { message: Some(message), ..Default::default() }.encode_to_vec());
    let up = |message| hex(&AgentMessage { message: Some(message), ..Default::default() }.encode_to_vec());
    let seen = [
        ("Begin", down(begin)),
        ("Members", hex(&members.encode_to_vec())),
        ("MembersDrop", hex(&drop.encode_to_vec())),
        ("MembersBatch", down(batch)),
        ("Put", hex(&put.encode_to_vec())),
        ("Patch", hex(&patch.encode_to_vec())),
        ("Hello", up(hello)),
        ("Applied", up(applied)),
        ("Heartbeat", hex(&Heartbeat { sample_traffic: true, ..Default::default() }.encode_to_vec())),
        ("HeartbeatReply", hex(&HeartbeatReply { traffic, ..Default::default() }.encode_to_vec())),
        ("ViewQuery", down(controller_message::Message::ViewQuery(query))),
        ("ViewReport", up(agent_message::Message::ViewReport(report))),
    ];
    let golden = include_str!("golden.txt");
    let golden: Vec<(&str, String)> =
        golden.lines().filter_map(|line| line.split_once(' ')).map(|(name, hex)| (name, hex.to_owned())).collect();
    assert_eq!(seen.to_vec(), golden);
}

#[test]
fn unknown_fields_are_skipped() {
    let mut bytes = Commit { transfer: 3 }.encode_to_vec();
    // Field 100, a string.
    bytes.extend([0xa2, 0x06, 0x01, b'x']);
    assert_eq!(Commit::decode(&*bytes).unwrap(), Commit { transfer: 3 });
    // An unknown message decodes as empty, which closes the session.
    let unknown = [0xa2, 0x06, 0x00];
    assert_eq!(
        ControllerMessage::decode(&unknown[..]).unwrap(),
        ControllerMessage { message: None, ..Default::default() }
    );
}

#[test]
fn no_secret_is_printed() {
    let key = Bytes::from_static(b"PRIVATE");
    let chunk = ControllerMessage {
        message: Some(controller_message::Message::Chunk(Chunk { transfer: 1, data: key.clone(), offset: 0 })),
        ..Default::default()
    };
    let begin = controller_message::Message::Begin(Begin { whole: Some(key.clone()), ..Begin::default() });
    let begin = ControllerMessage { message: Some(begin), ..Default::default() };
    let ticket_key = TicketKey { secret: key.clone(), valid_ms: 1 };
    let blob = Change { change: Some(change::Change::Blob(Blob { digest: Bytes::new(), data: key })) };
    let request = EnrollRequest { csr: Bytes::new(), token: "PRIVATE".to_owned() };
    for text in [format!("{begin:?}"), format!("{chunk:?}"), format!("{blob:?}"), format!("{request:?} {ticket_key:?}")]
    {
        assert!(!text.contains("PRIVATE") && !text.contains("80, 82"), "{text}");
    }
}
