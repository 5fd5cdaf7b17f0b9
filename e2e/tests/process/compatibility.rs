//! This build must read the messages, volumes and owner tables that earlier releases recorded in `e2e/fixtures`, and
//! still have their CRD fields, chart values and metrics. See `docs/reference/compatibility.md`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use e2e::http_client::Connection;
use e2e::process::{ChildGuard, Options, TIMEOUT, program};
use e2e::shop::{Shop, ingress};
use e2e::swarm::volume::MemoryVolume;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use proto::v1::{AgentMessage, ControllerMessage};
use proxy_api::digest::leaf;
use proxy_api::packed::Digests;
use proxy_api::{Digest, Key};
use push::agent_session::{self, AgentSession, Effect, HelloFacts, LocalState, Transfer};
use push::fleet::{Fleet, FleetChange, Item};
use push::server_session::{self, Agent, Event, Role, ServerSession};
use push::{Secret, Version};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use testkit::until;
use translate::{Change, Engine, Object, OwnerTable, Settings};

const WHAT_TO_DO: &str = "The format changed in a way that breaks a release which is out. Keep reading what it wrote: make the new form an \
    addition (a new field number, a new kind of record, a higher schema version only where the new thing is used). When the old form is \
    read again, freeze the new one beside it: RECORD_RELEASE=<version> cargo xtask test compatibility::";
/// Set this variable to a version to record its fixture.
const RECORD: &str = "RECORD_RELEASE";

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

/// The contents of `state.json`.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct FinalState {
    version: String,
    root: String,
    member_root: String,
    secrets: Vec<String>,
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures")
}

fn releases() -> Result<Vec<PathBuf>> {
    let mut all = fs::read_dir(fixtures())?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    all.sort();
    ensure!(!all.is_empty(), "there is no fixture");
    Ok(all)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(hex: &str) -> Result<Vec<u8>> {
    let digits = hex.as_bytes().chunks(2);
    digits.map(|pair| Ok(u8::from_str_radix(std::str::from_utf8(pair)?, 16)?)).collect()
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

/// An in-memory volume that also tracks secrets.
#[derive(Default)]
struct Volume {
    stored: MemoryVolume,
    secrets: BTreeSet<Digest>,
    named: BTreeMap<Key, Vec<Digest>>,

    applied: Option<Version>,
}

impl LocalState for Volume {
    fn tree(&self) -> &dyn Digests<Key> {
        &self.stored.tree
    }

    fn members(&self) -> &dyn Digests<Arc<str>> {
        &self.stored.members
    }

    fn has_secret(&self, digest: &Digest) -> bool {
        self.secrets.contains(digest)
    }

    fn body(&self, key: &Key) -> Option<Bytes> {
        self.stored.bodies.get(key).cloned()
    }
}

impl Volume {
    fn apply(&mut self, transfer: &Transfer) -> Result<()> {
        self.secrets.extend(transfer.blobs.iter().map(|(digest, _)| *digest));
        for key in &transfer.removes {
            self.stored.tree.remove(key);
            self.named.remove(key);
            self.stored.bodies.remove(key);
        }
        for put in transfer.puts.iter() {
            self.stored.tree.insert(put.key.clone(), leaf(&put.key, &put.body));
            self.named.insert(put.key.clone(), put.secrets.clone());
            self.stored.bodies.insert(put.key.clone(), put.body.clone());
        }
        ensure!(self.stored.tree.root() == transfer.root, "a transfer leads to another root than the one it names");
        self.applied = Some(transfer.version);
        let named: BTreeSet<Digest> = self.named.values().flatten().copied().collect();
        self.secrets.retain(|secret| named.contains(secret));
        Ok(())
    }

    fn final_state(&mut self) -> FinalState {
        FinalState {
            version: self.applied.map(|version| version.to_string()).unwrap_or_default(),
            root: self.stored.tree.root().to_string(),
            member_root: self.stored.members.root().to_string(),
            secrets: self.secrets.iter().map(ToString::to_string).collect(),
        }
    }

    fn facts() -> HelloFacts {
        HelloFacts {
            boot_id: "boot".to_owned(),
            schema_version: 1,
            scalwsd_version: "0.0.0".to_owned(),
            scalwsd_state: "ready".to_owned(),
            ..HelloFacts::default()
        }
    }
}

struct TestAgent {
    session: AgentSession,
    volume: Volume,
}

impl TestAgent {
    fn new() -> TestAgent {
        TestAgent { session: AgentSession::new(64 << 20), volume: Volume::default() }
    }

    /// Processes an input and returns the messages that the agent sends.
    fn step(&mut self, now: u64, input: agent_session::Input) -> Result<Vec<AgentMessage>> {
        use agent_session::Input;
        let mut printed = Vec::new();
        let mut effects = VecDeque::from(self.session.step(now, input, &self.volume));
        while let Some(effect) = effects.pop_front() {
            let follows = match effect {
                Effect::Send(message) => {
                    printed.push(message);
                    None
                }
                Effect::Apply(transfer) => {
                    self.volume.apply(&transfer)?;
                    Some((transfer.version, transfer.root))
                }
                Effect::Adopt { version, root } => {
                    self.volume.applied = Some(version);
                    Some((version, root))
                }
                Effect::Members { seq, set, change, digest } => {
                    ensure!(self.volume.stored.change(&set, &change, digest), "{set}: wrong base or digest");
                    let root = self.volume.stored.members.root();
                    effects.extend(self.session.step(now, Input::MembersApplied { seq, root }, &self.volume));
                    None
                }
                Effect::Close(close) => bail!("the agent closes the stream: {close:?}"),
                Effect::RecordEpoch(_) | Effect::Welcomed { .. } | Effect::LeaderUnsure | Effect::SampleTraffic => None,
            };
            if let Some((version, root)) = follows {
                let applied = Input::Applied { version, root, timings: Default::default(), not_live: Vec::new() };
                effects.extend(self.session.step(now, applied, &self.volume));
            }
        }
        Ok(printed)
    }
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
    fs::create_dir_all(into)?;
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

/// The contents of `volume.json`: what that release's `scalwsd` and agent reported.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct VolumeState {
    version: String,
    root: String,
    member_root: String,
    sets: BTreeMap<String, Vec<String>>,
    /// `kind/name: code` of each resource that is not live, except for environment errors.
    not_live: Vec<String>,
}

/// The recorded listener ports. A port conflict is an environment error, which is ignored.
const PORTS: (u16, u16) = (28_080, 28_443);

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.join("keys"))?;
    for file in ["config.jsonl", "members.jsonl"] {
        fs::copy(from.join(file), to.join(file))?;
    }
    for key in fs::read_dir(from.join("keys"))? {
        let key = key?;
        fs::copy(key.path(), to.join("keys").join(key.file_name()))?;
    }
    Ok(())
}

/// Records a volume of the example plus an Ingress whose Service is missing.
fn record_volume(into: &Path) -> Result<()> {
    let shop = Shop::copy()?;
    shop.write("shop/disabled.yaml", &ingress("shop", "disabled", "disabled.example.com", "nobody", 80))?;
    let options = Options { replicas: 1, http: PORTS.0, https: PORTS.1, ..Options::default() };
    let up = shop.up(&options)?;
    // A second transaction in the journals.
    shop.write("shop/more.yaml", &ingress("shop", "more", "more.example.com", "web", 80))?;
    shop.write("shop/web.yaml", &shop.read("shop/web.yaml")?.replacen("{ready: true}", "{ready: false}", 1))?;
    up.wait()?;
    copy(&up.file().runtime_dir.join("r0"), &into.join("volume"))?;
    up.stop()?;
    let state = volume_state(into)?;
    fs::write(into.join("volume.json"), serde_json::to_string_pretty(&state)? + "\n")?;
    Ok(())
}

/// Loads a release's volume with this build's `scalwsd` and agent.
fn volume_state(release: &Path) -> Result<VolumeState> {
    let dir = tempfile::tempdir_in("/dev/shm")?;
    let (volume, admin) = (dir.path().join("volume"), dir.path().join("admin.sock"));
    copy(&release.join("volume"), &volume)?;
    let mut command = Command::new(program("scalwsd")?);
    command.arg("run").arg("--volume").arg(&volume).arg("--admin").arg(&admin).arg("--allow-loopback");
    let _proxy = ChildGuard(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ask = |path: &str| -> Result<Value> {
        let reply = runtime.block_on(async { Connection::open_unix(&admin).await?.get("localhost", path).await })?;
        ensure!(reply.status.is_success(), "{path}: {reply:?}");
        Ok(serde_json::from_slice(&reply.body)?)
    };
    until(TIMEOUT, "scalwsd responds", || Ok(ask("/v1/config").is_ok()))?;
    let (config, upstreams) = (ask("/v1/config")?, ask("/v1/upstreams")?);
    let mut sets = BTreeMap::new();
    for set in upstreams["sets"].as_array().into_iter().flatten() {
        let name = set[0].as_str().context("a set without a name")?;
        let members = ask(&proxy_api::admin::upstream_path(name))?["members"].clone();
        sets.insert(name.to_owned(), serde_json::from_value(members)?);
    }
    let not_live: Vec<proxy_api::admin::NotLive> = serde_json::from_value(config["not_live"].clone())?;
    let own = not_live.iter().filter(|entry| !proxy_api::admin::codes::is_environment(&entry.code));
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

    // Both read the same files.
    let (_, image) = agent::volume::Volume::open(&volume)?;
    let (mut core, _) = agent::core::AgentCore::open(image, "boot");
    let facts = core.facts();
    let (version, root) = facts.applied.context("today's agent finds nothing that was accepted")?;
    ensure!(root == facts.root, "the agent is missing data, such as a key: accepted {root}, found {}", facts.root);
    let state = VolumeState {
        version: version.to_string(),
        root: text(&config["root"]),
        member_root: text(&upstreams["root"]),
        sets,
        not_live: own.map(|entry| format!("{}: {}", entry.resource, entry.code)).collect(),
    };
    let (agents, sets) = (facts.root.to_string(), facts.member_root.to_string());
    ensure!(agents == state.root, "today's agent finds {agents} and scalwsd runs {}", state.root);
    ensure!(sets == state.member_root, "today's agent finds the members {sets} and scalwsd has {}", state.member_root);
    Ok(state)
}

#[test]
fn volumes_of_earlier_releases_still_load() -> Result<()> {
    if let Ok(version) = std::env::var(RECORD) {
        record_volume(&fixtures().join(version))?;
    }
    for release in releases()? {
        let name = release.display();
        let wanted: VolumeState = serde_json::from_slice(&fs::read(release.join("volume.json"))?)?;
        let got = volume_state(&release).with_context(|| format!("{name}: {WHAT_TO_DO}"))?;
        ensure!(got == wanted, "{name}: the volume is {got:?}, not {wanted:?}. {WHAT_TO_DO}");
        eprintln!("{name}: {} with {} member sets runs", wanted.version, wanted.sets.len());
    }
    Ok(())
}

#[test]
fn messages_of_earlier_releases_are_still_understood() -> Result<()> {
    if let Ok(version) = std::env::var(RECORD) {
        record(&fixtures().join(version))?;
    }
    for release in releases()? {
        let name = release.display();
        let wanted = final_state(&release)?;
        let got = replay_to_agent(&release).with_context(|| format!("{name}: today's agent. {WHAT_TO_DO}"))?;
        ensure!(got == wanted, "{name}: the agent reached {got:?}, expected {wanted:?}. {WHAT_TO_DO}");
        let (got, current) =
            replay_to_controller(&release).with_context(|| format!("{name}: today's controller. {WHAT_TO_DO}"))?;
        ensure!(got == wanted, "{name}: today's controller believes {got:?}, not {wanted:?}. {WHAT_TO_DO}");
        ensure!(current, "{name}: today's controller does not take the members for current. {WHAT_TO_DO}");
        eprintln!("{name}: {} lines lead both ends to {}", conversation(&release)?.len(), wanted.version);
    }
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
    for release in releases()? {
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
    }
    eprintln!("{messages} messages with later fields, {hellos} of them Hello");
    ensure!(messages > 10 && hellos > 0, "only {messages} messages were checked");
    Ok(())
}

/// Returns the path and content of the file `name` in each release that has it, after recording it if that is asked for.
fn recorded(name: &str, current: &str) -> Result<Vec<(PathBuf, String)>> {
    if let Ok(version) = std::env::var(RECORD) {
        fs::create_dir_all(fixtures().join(&version))?;
        fs::write(fixtures().join(version).join(name), current)?;
    }
    let paths = releases()?.into_iter().map(|release| release.join(name)).filter(|path| path.exists());
    let files = paths.map(|path| Ok((path.clone(), fs::read_to_string(path)?))).collect::<Result<Vec<_>>>()?;
    ensure!(!files.is_empty(), "no release has {name}");
    Ok(files)
}

/// Returns an engine that starts with `table`, and then sees one Ingress for the same host in each of `namespaces`. The
/// first is the oldest.
fn claims(table: &OwnerTable, namespaces: &[&str]) -> Result<Engine> {
    let mut engine = Engine::new(Settings::local(80, 443));
    engine.restore_owner_table(table);
    let mut changes = Vec::new();
    for (namespace, year) in namespaces.iter().zip(2020..) {
        let mut object: Value = serde_saphyr::from_str(&ingress(namespace, "web", "shop.example.com", "web", 80))?;
        object["metadata"]["creationTimestamp"] = json!(format!("{year}-01-01T00:00:00Z"));
        changes.push(Change::Put(Object::from_value(object)?.into()));
    }
    engine.apply(changes);
    Ok(engine)
}

#[test]
fn the_owner_table_of_an_earlier_release_still_keeps_a_host_from_an_older_claim() -> Result<()> {
    let owner = |table: &OwnerTable| anyhow::Ok(claims(table, &["other", "shop"])?.hosts().remove(0).owner);
    ensure!(owner(&OwnerTable::default())?.as_deref() == Ok("other"), "without a table, the oldest claim must win");
    let (table, _) = claims(&OwnerTable::default(), &["shop"])?.cluster().owner_table().encode(usize::MAX);
    for (path, text) in recorded("owner-table.hex", &(hex(&table) + "\n"))? {
        let owner = owner(&OwnerTable::decode(&bytes(text.trim())?))?;
        ensure!(owner.as_deref() == Ok("shop"), "{}: the owner is {owner:?}. {WHAT_TO_DO}", path.display());
    }
    Ok(())
}

/// Adds a line with the type of each field of a JSON Schema, and one for each value of an enumeration.
fn add_fields(root: &Value, schema: &Value, path: &str, lines: &mut BTreeSet<String>) {
    let reference = schema["$ref"].as_str().and_then(|reference| root.pointer(reference.strip_prefix('#')?));
    let alternatives = ["allOf", "anyOf", "oneOf"].iter().filter_map(|key| schema[key].as_array()).flatten();
    for other in alternatives.chain(reference) {
        add_fields(root, other, path, lines);
    }
    let types = schema["type"].as_array().map_or(std::slice::from_ref(&schema["type"]), Vec::as_slice);
    let leaves = types.iter().filter_map(Value::as_str).filter(|name| !["object", "array"].contains(name));
    lines.extend(leaves.map(|name| format!("{path} {name}")));
    lines.extend(schema["enum"].as_array().into_iter().flatten().map(|value| format!("{path} = {value}")));
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        // A field that only rejects an old name.
        if field["x-kubernetes-validations"][0]["rule"] == "false" {
            continue;
        }
        let before = lines.len();
        add_fields(root, field, &format!("{path}.{name}"), lines);
        if lines.len() == before {
            lines.insert(format!("{path}.{name} any"));
        }
    }
    for (key, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
        if schema[key].is_object() {
            add_fields(root, &schema[key], &format!("{path}{suffix}"), lines);
        }
    }
}

/// Returns the names that users write down, one per line. The CRDs and the metrics reference are generated.
fn names() -> Result<BTreeSet<String>> {
    let read = |path: &str| fs::read_to_string(fixtures().join("../..").join(path));
    let mut lines = BTreeSet::new();
    let values: Value = serde_json::from_str(&read("charts/scalws/values.schema.json")?)?;
    add_fields(&values, &values, "values", &mut lines);
    for crd in serde_saphyr::from_multiple::<Value>(&read("charts/scalws-crds/templates/proxyfleets.yaml")?)? {
        for version in crd["spec"]["versions"].as_array().into_iter().flatten() {
            let path = format!("{}/{}", crd["spec"]["names"]["kind"], version["name"]).replace('"', "");
            add_fields(&crd, &version["schema"]["openAPIV3Schema"], &path, &mut lines);
        }
    }
    for row in read("docs/reference/metrics.md")?.lines().filter(|line| line.starts_with("| `scalws")) {
        let row = row.replace('`', "");
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let [_, name, kind, labels, ..] = cells[..] else { bail!("a metric has no type and labels: {row}") };
        lines.insert(format!("{name} {kind}"));
        lines.extend(labels.split(", ").filter(|label| !label.is_empty()).map(|label| format!("{name}{{{label}}}")));
    }
    Ok(lines)
}

#[test]
fn the_crd_fields_chart_values_and_metrics_of_earlier_releases_still_exist() -> Result<()> {
    let names = names()?;
    for (path, text) in recorded("names.txt", &String::from_iter(names.iter().map(|name| format!("{name}\n"))))? {
        let missing: Vec<_> = text.lines().filter(|line| !names.contains(*line)).collect();
        ensure!(
            missing.is_empty(),
            "{}: these were removed or changed: {missing:#?}\nKeep them, or follow docs/reference/compatibility.md",
            path.display()
        );
    }
    Ok(())
}
