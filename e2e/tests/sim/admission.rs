//! These tests check how a server session responds to reconnect storms and unsupported protocol versions.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::v1::agent_message::Message as ToController;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{AgentMessage, Hello, Version};
use proxy_api::{Digest, Key, MemberTree};
use push::fleet::{Fleet, FleetChange, Item};
use push::limits;
use push::server_session::{Agent, Input, Role, ServerSession};

/// The number of agents that reconnect at once.
const AGENTS: u64 = 400;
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
    Hello { protocol_min: 1, protocol_max: 1, schema_version: 1, member_root, ..Hello::default() }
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

/// Agents that are turned away get jittered retry delays, and all are eventually served.
#[test]
fn reconnecting_agents_are_admitted_in_batches() -> Result<(), String> {
    let mut fleet = fleet();
    let mut waiting: Vec<u64> = (0..AGENTS).collect();
    let mut now = 1_000;
    for round in 0.. {
        if waiting.is_empty() {
            return Ok(());
        }
        if round > 20 {
            return Err(format!("{} agents are still not served after {round} rounds", waiting.len()));
        }
        let (mut served, mut away, mut waits) = (Vec::new(), Vec::new(), BTreeSet::new());
        for number in waiting {
            let mut session = session(number, now);
            let mut hello = hello();
            if number % 4 != 0 {
                // The agent runs a version that this controller does not know.
                let root = Digest::of(&number.to_le_bytes());
                hello.applied = Some(Version { epoch: 2, generation: 7 });
                hello.applied_root = Bytes::copy_from_slice(&root.0);
            }
            match responses(&mut session, hello, &mut fleet, now).first() {
                Some(ToAgent::Welcome(_)) => served.push(session),
                Some(ToAgent::RetryAfter(wait)) => {
                    away.push(number);
                    waits.insert(wait.ms);
                }
                other => return Err(format!("pod-{number} received {other:?}")),
            }
        }
        if served.len() > PLACES {
            return Err(format!("{} of {AGENTS} agents are brought up at once", served.len()));
        }
        if away.len() > 100 && waits.len() < away.len() / 2 {
            return Err(format!("{} agents received only {} distinct delays", away.len(), waits.len()));
        }
        // Ending the admitted sessions frees their slots.
        drop(served);
        waiting = away;
        now += 3_000;
    }
    Ok(())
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
