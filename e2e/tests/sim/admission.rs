//! These tests check how a server session responds to reconnect storms and unsupported protocol versions.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::v1::agent_message::Message as ToController;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{AgentMessage, Applied, Hello, Version};
use proxy_api::{Digest, Key, MemberTree};
use push::fleet::{Fleet, FleetChange, Item};
use push::limits;
use push::server_session::{Agent, Input, Role, ServerSession};

/// The number of agents that reconnect at once.
const AGENTS: u64 = 300;
/// The limit on concurrent full synchronizations.
const PLACES: usize = 64;

fn fleet() -> Fleet {
    let mut fleet = Fleet::new(3);
    let body = Bytes::from_static(b"{\"n\":1}");
    let item = Item { key: Key::new("fragment", "a"), body, secrets: Vec::new() };
    fleet.publish(FleetChange { puts: vec![item], ..FleetChange::default() });
    fleet
}

fn hello() -> Hello {
    let member_root = Bytes::copy_from_slice(&MemberTree::default().root().0);
    Hello { protocol_min: 2, protocol_max: 2, schema_version: 1, member_root, ..Hello::default() }
}

/// Sends Hello and returns the immediate responses.
fn responses(session: &mut ServerSession, hello: Hello, fleet: &mut Fleet, now: u64) -> Vec<ToAgent> {
    let message = AgentMessage { message: Some(ToController::Hello(hello)), ..Default::default() };
    session.step(now, Input::Received(message), fleet);
    let mut text = Vec::new();
    while let Some(message) = session.poll(now, fleet) {
        text.extend(message.message);
    }
    text
}

fn session(number: u64, now: u64) -> ServerSession {
    let name = format!("pod-{number}");
    ServerSession::new(Agent { uid: name.as_str().into(), name }, Role::Leading, now)
}

/// The others keep their streams, ask again at different times, and are all served eventually.
#[test]
fn reconnecting_agents_are_admitted_in_batches() {
    let mut fleet = fleet();
    let mut now = 1_000;
    let mut waiting = Vec::new();
    for number in 0..AGENTS {
        let mut hello = hello();
        if number % 4 != 0 {
            // The agent runs a version that this controller does not know.
            let root = Digest::of(&number.to_le_bytes());
            hello.applied = Some(Version { epoch: 2, generation: 7 });
            hello.applied_root = Bytes::copy_from_slice(&root.0);
        }
        let mut session = session(number, now);
        let message = AgentMessage { message: Some(ToController::Hello(hello)), ..Default::default() };
        session.step(now, Input::Received(message), &mut fleet);
        waiting.push(session);
    }
    let retries: BTreeSet<_> = waiting.iter().map(ServerSession::deadline).collect();
    assert!(retries.len() > waiting.len() / 2, "only {} distinct delays", retries.len());

    while !waiting.is_empty() {
        let is_syncing = |session: &mut ServerSession| {
            session.step(now, Input::Tick, &mut fleet);
            assert_eq!(session.closed(), None);
            let mut messages = std::iter::from_fn(|| session.poll(now, &mut fleet)?.message);
            messages.any(|message| matches!(message, ToAgent::Begin(_) | ToAgent::SendBuckets(_)))
        };
        let syncing: Vec<_> = waiting.extract_if(.., is_syncing).collect();
        assert!(syncing.len() <= PLACES, "{} of {AGENTS} agents are brought up at once", syncing.len());

        // An ACK releases the permit, and opens the load gate.
        for mut session in syncing {
            let root = Bytes::copy_from_slice(&fleet.root().0);
            let ack = Applied { version: Some(fleet.version().to_wire()), root, ..Applied::default() };
            let message = AgentMessage { message: Some(ToController::Applied(ack)), ..Default::default() };
            session.step(now, Input::Received(message), &mut fleet);
        }
        now += 1_000;
    }
}

/// An agent without a common protocol version immediately gets an error and no other message.
#[test]
fn an_unsupported_protocol_is_rejected_explicitly() -> Result<(), String> {
    let (low, high) = limits::PROTOCOL;
    for min in 0..high + 4 {
        for max in min..high + 6 {
            let mut fleet = fleet();
            let mut session = session(1, 1_000);
            let hello = Hello { protocol_min: min, protocol_max: max, ..hello() };
            let text = responses(&mut session, hello, &mut fleet, 1_000);
            let overlaps = min <= high && max >= low;
            match text.first() {
                Some(ToAgent::Welcome(welcome)) if overlaps && (min..=max).contains(&welcome.protocol) => {}
                Some(ToAgent::Unsupported(_)) if !overlaps && text.len() == 1 && session.closed().is_some() => {}
                other => return Err(format!("an agent with protocols {min} to {max} received {other:?}")),
            }
        }
    }
    Ok(())
}
