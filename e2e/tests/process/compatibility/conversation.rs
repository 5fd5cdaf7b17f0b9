//! This build's agent and controller must understand the push messages of the previous release.

use std::collections::VecDeque;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use e2e::stored_formats::files::record_if_requested;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use proto::v1::{AgentMessage, ControllerMessage};
use proxy_api::Key;
use push::Secret;
use push::agent_session;
use push::fleet::{Fleet, FleetChange, Item};
use push::server_session::{self, Agent, Event, Role, ServerSession};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use testkit::previous_release;

use super::hex::{bytes, hex};
use super::test_agent::{FinalState, TestAgent, Volume};

const WHAT_TO_DO: &str = "Keep understanding the previous release, and negotiate the new message. Never edit a fixture";

/// One line of `conversation.jsonl`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Line {
    /// The desired state changes.
    Publish(Publication),
    /// An encoded agent message in hexadecimal.
    Agent(String),
    /// An encoded controller message in hexadecimal.
    Controller(String),
    /// Time advances by this many milliseconds.
    Later(u64),
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Publication {
    /// Kind, name, body, and the texts of the secrets that it names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    puts: Vec<(String, String, Value, Vec<String>)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    removes: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    members: Vec<(String, Option<Vec<String>>)>,
}

fn conversation(release: &Path) -> Result<Vec<Line>> {
    let text = fs::read_to_string(release.join("conversation.jsonl"))?;
    text.lines().map(|line| serde_json::from_str(line).with_context(|| line.to_owned())).collect()
}

fn final_state(release: &Path) -> Result<FinalState> {
    Ok(serde_json::from_slice(&fs::read(release.join("state.json"))?)?)
}

fn change(publication: &Publication) -> Result<FleetChange> {
    let mut change = FleetChange::default();
    for (kind, name, body, secrets) in &publication.puts {
        let secrets: Vec<Secret> = secrets.iter().map(|text| Secret::new(text.clone().into_bytes())).collect();
        let body = Bytes::from(serde_json::to_vec(body)?);
        let digests = secrets.iter().map(Secret::digest).collect();
        change.puts.push(Item { key: Key::new(kind, name), body, secrets: digests });
        change.secrets.extend(secrets.into_iter().map(|secret| (secret.digest(), secret)));
    }
    change.removes = publication.removes.iter().map(|(kind, name)| Key::new(kind, name)).collect();
    for (name, members) in &publication.members {
        let members = members.as_ref().map(|all| all.iter().map(|m| Arc::from(m.as_str())).collect::<Vec<_>>().into());
        change.members.push((name.as_str().into(), members));
    }
    Ok(change)
}

fn controller(now: u64) -> ServerSession {
    ServerSession::new(Agent { uid: "uid".into(), name: "agent".to_owned() }, Role::Leading, now)
}

/// The recorded scenario: a full push, deltas in both lanes, and removals.
fn story() -> Vec<Publication> {
    // Long enough for a delta to be smaller than the body.
    let body = |n: u32| json!({ "n": n, "text": "words ".repeat(50) });
    let put = |name: &str, n: u32| ("fragment".to_owned(), name.to_owned(), body(n), Vec::new());
    let secret = "not a secret: written down in a fixture".to_owned();
    let set =
        |name: &str, all: &[&str]| (name.to_owned(), Some(all.iter().map(|m| (*m).to_owned()).collect::<Vec<_>>()));
    vec![
        Publication {
            puts: vec![put("a", 1), put("b", 1), ("certificate".to_owned(), "c".to_owned(), body(1), vec![secret])],
            members: vec![
                set("shop/web:80/tcp", &["10.0.0.1:80", "10.0.0.2:80"]),
                set("shop/old:80/tcp", &["10.0.0.9:80"]),
            ],
            ..Publication::default()
        },
        Publication { puts: vec![put("a", 2)], ..Publication::default() },
        Publication {
            members: vec![set("shop/web:80/tcp", &["10.0.0.2:80", "10.0.0.3:80"])],
            ..Publication::default()
        },
        Publication { members: vec![set("shop/web:80/tcp", &[])], ..Publication::default() },
        Publication {
            puts: vec![put("d", 1)],
            removes: vec![("fragment".to_owned(), "b".to_owned()), ("certificate".to_owned(), "c".to_owned())],
            members: vec![("shop/old:80/tcp".to_owned(), None)],
        },
    ]
}

/// Runs the scenario between this build's sessions and records their messages.
fn record(into: &Path) -> Result<()> {
    let (mut fleet, mut agent, mut server, mut now) = (Fleet::new(7), TestAgent::new(), controller(0), 0);
    let mut lines = Vec::new();
    let mut up = VecDeque::from(agent.step(now, agent_session::Input::Connected(Volume::facts()))?);
    for publication in story() {
        fleet.publish(change(&publication)?);
        lines.push(Line::Publish(publication));
        // Long enough for a heartbeat.
        for _ in 0..2 {
            loop {
                if let Some(message) = server.poll(now, &mut fleet) {
                    lines.push(Line::Controller(hex(&message.encode_to_vec())));
                    up.extend(agent.step(now, agent_session::Input::Received(message))?);
                } else if let Some(message) = up.pop_front() {
                    lines.push(Line::Agent(hex(&message.encode_to_vec())));
                    server.step(now, server_session::Input::Received(message), &mut fleet);
                } else {
                    break;
                }
            }
            now += 5_000;
            lines.push(Line::Later(5_000));
            server.step(now, server_session::Input::Tick, &mut fleet);
        }
    }
    ensure!(agent.volume.stored.tree.root() == fleet.root(), "the scenario did not converge");
    let text = lines.iter().map(|line| Ok(serde_json::to_string(line)? + "\n")).collect::<Result<String>>()?;
    fs::write(into.join("conversation.jsonl"), text)?;
    fs::write(into.join("state.json"), serde_json::to_string_pretty(&agent.volume.final_state())? + "\n")?;
    Ok(())
}

/// Replays a release's controller messages to this build's agent.
fn replay_to_agent(release: &Path) -> Result<FinalState> {
    let (mut agent, mut now) = (TestAgent::new(), 0);
    let printed = agent.step(now, agent_session::Input::Connected(Volume::facts()))?;
    ensure!(printed.len() == 1, "an agent begins with Hello");
    for line in conversation(release)? {
        match line {
            Line::Controller(message) => {
                let message = ControllerMessage::decode(&*bytes(&message)?)?;
                agent
                    .step(now, agent_session::Input::Received(message.clone()))
                    .with_context(|| format!("{message:?}"))?;
            }
            Line::Later(ms) => now += ms,
            Line::Agent(_) | Line::Publish(_) => {}
        }
    }
    Ok(agent.volume.final_state())
}

/// Replays a release's agent messages to this build's controller.
fn replay_to_controller(release: &Path) -> Result<(FinalState, bool)> {
    let (mut fleet, mut server, mut now) = (Fleet::new(7), controller(0), 0);
    let (mut applied, mut current) = (None, 0);
    for line in conversation(release)? {
        match line {
            Line::Publish(publication) => drop(fleet.publish(change(&publication)?)),
            Line::Later(ms) => {
                now += ms;
                server.step(now, server_session::Input::Tick, &mut fleet);
            }
            Line::Agent(message) => {
                let message = AgentMessage::decode(&*bytes(&message)?)?;
                let events = server.step(now, server_session::Input::Received(message.clone()), &mut fleet);
                for event in events {
                    match event {
                        Event::Applied { version, root, .. } => applied = Some((version, root)),
                        Event::MembersCurrent { member_version } => current = member_version,
                        Event::Closed(close) => bail!("the controller closes the stream after {message:?}: {close:?}"),
                        other @ (Event::Refused { .. } | Event::MembersRefused { .. } | Event::Overdue { .. }) => {
                            bail!("{message:?} was interpreted as {other:?}")
                        }
                        _ => {}
                    }
                }
            }
            Line::Controller(_) => {}
        }
        // Discard the output; the agent's responses are recorded.
        while server.poll(now, &mut fleet).is_some() {}
    }
    let published = fleet.published();
    let (version, root) = applied.context("nothing was applied")?;
    let secrets = final_state(release)?.secrets;
    let (root, member_root) = (root.to_string(), published.member_root.to_string());
    Ok((FinalState { version: version.to_string(), root, member_root, secrets }, current == published.member_version))
}

#[test]
fn messages_of_the_previous_release_are_still_understood() -> Result<()> {
    record_if_requested(record)?;
    let release = previous_release();
    let wanted = final_state(&release)?;

    let got = replay_to_agent(&release).with_context(|| format!("this build's agent. {WHAT_TO_DO}"))?;
    ensure!(got == wanted, "the agent reached {got:?}, expected {wanted:?}. {WHAT_TO_DO}");

    let (got, current) =
        replay_to_controller(&release).with_context(|| format!("this build's controller. {WHAT_TO_DO}"))?;
    ensure!(got == wanted, "the controller reached {got:?}, expected {wanted:?}. {WHAT_TO_DO}");
    ensure!(current, "the controller does not take the members for current. {WHAT_TO_DO}");
    Ok(())
}

/// Appends an unknown field, as a later release might.
fn later_field(into: &mut Vec<u8>) {
    encode_key(15_000, WireType::Varint, into);
    encode_varint(1, into);
}

#[test]
fn fields_that_a_later_release_adds_are_skipped_in_every_message() -> Result<()> {
    let (mut messages, mut hellos) = (0, 0);
    let release = previous_release();
    for line in conversation(&release)? {
        let (Line::Agent(text) | Line::Controller(text)) = &line else { continue };
        let whole = bytes(text)?;
        // One field, which holds the message: its key, its length, its content.
        let mut rest = &whole[..];
        let (number, kind) = decode_key(&mut rest)?;
        decode_varint(&mut rest)?;
        let mut content = rest.to_vec();
        later_field(&mut content);
        let mut newer = Vec::new();
        encode_key(number, kind, &mut newer);
        encode_varint(content.len() as u64, &mut newer);
        newer.extend(content);
        later_field(&mut newer);
        let same = match &line {
            Line::Agent(_) => AgentMessage::decode(&*newer)? == AgentMessage::decode(&*whole)?,
            _ => ControllerMessage::decode(&*newer)? == ControllerMessage::decode(&*whole)?,
        };
        ensure!(same, "{}: a later field changes what {text} means. {WHAT_TO_DO}", release.display());
        messages += 1;
        hellos += usize::from(matches!(&line, Line::Agent(_)) && number == 1);
    }
    eprintln!("{messages} messages with later fields, {hellos} of them Hello");
    ensure!(messages > 10 && hellos > 0, "only {messages} messages were checked");
    Ok(())
}
