//! Counts the messages and encodings that a burst of changes costs, with real sessions on both sides.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use proto::v1::agent_message::Message as Up;
use proto::v1::controller_message::Message as Down;
use proto::v1::{AgentMessage, ControllerMessage};
use proxy_api::Key;
use push::agent_session::{self, AgentSession, Effect};
use push::fleet::{Fleet, FleetChange, Item};
use push::limits;
use push::server_session::{Agent, Event, Input, Interest, Role, ServerSession};

use crate::model::Volume;

const SETS: u64 = 100;

/// Both ends of a stream. The agent's messages wait in `replies` until they are delivered.
struct Pair {
    now: u64,
    server: ServerSession,
    agent: AgentSession,
    volume: Volume,
    replies: Vec<AgentMessage>,
    events: Vec<Event>,
    has_listed_sets: bool,
}

impl Pair {
    /// Connects an agent and brings it up to date.
    fn connect(fleet: &mut Fleet, volume: Volume) -> Pair {
        Pair::connect_at(0, fleet, volume)
    }

    fn connect_at(now: u64, fleet: &mut Fleet, volume: Volume) -> Pair {
        let mut pair = Pair::open(now, volume);
        pair.settle(fleet);
        pair
    }

    /// Returns a pair whose Hello is not yet delivered.
    fn open(now: u64, volume: Volume) -> Pair {
        static NEXT_UID: AtomicU64 = AtomicU64::new(0);
        let uid = NEXT_UID.fetch_add(1, Ordering::Relaxed).to_string().into();
        let server = ServerSession::new(Agent { uid, name: "agent".to_owned() }, Role::Leading, now);
        let agent = AgentSession::new(limits::STAGING);
        let mut pair =
            Pair { now, server, agent, volume, replies: Vec::new(), events: Vec::new(), has_listed_sets: false };
        let facts = pair.volume.facts(1);
        pair.step_agent(agent_session::Input::Connected(facts));
        pair
    }

    fn new(fleet: &mut Fleet) -> Pair {
        Pair::connect(fleet, Volume::default())
    }

    fn step_agent(&mut self, input: agent_session::Input) {
        let mut effects = VecDeque::from(self.agent.step(self.now, input, &self.volume));
        while let Some(effect) = effects.pop_front() {
            let applied = |version, root| agent_session::Input::Applied {
                version,
                root,
                timings: Default::default(),
                not_live: Vec::new(),
            };
            let input = match effect {
                Effect::Apply(transfer) => {
                    self.volume.apply(&transfer);
                    applied(transfer.version, transfer.root)
                }
                Effect::Adopt { version, root } => applied(version, root),
                Effect::Members { seq, set, change, digest } => {
                    self.volume.change_members(&set, &change, digest).expect("the update applies");
                    agent_session::Input::MembersApplied { seq, root: self.volume.member_tree.root() }
                }
                Effect::Send(message) => {
                    assert!(prost::Message::encoded_len(&message) <= limits::AGENT_MESSAGE);
                    self.has_listed_sets |= matches!(message.message, Some(Up::MemberSets(_)));
                    self.replies.push(message);
                    continue;
                }
                Effect::Close(close) => panic!("the agent closed the stream: {close:?}"),
                Effect::RecordEpoch(_)
                | Effect::Welcomed { .. }
                | Effect::SampleTraffic
                | Effect::Query(_)
                | Effect::LeaderUnsure => {
                    continue;
                }
            };
            effects.extend(self.agent.step(self.now, input, &self.volume));
        }
    }

    /// Passes every ready message to the agent and returns them.
    fn send(&mut self, fleet: &mut Fleet) -> Vec<Down> {
        let messages: Vec<ControllerMessage> = std::iter::from_fn(|| self.server.poll(self.now, fleet)).collect();
        for message in messages.iter() {
            self.step_agent(agent_session::Input::Received(message.clone()));
        }
        messages.into_iter().filter_map(|message| message.message).collect()
    }

    /// Passes the agent's messages to the controller and returns their number.
    fn reply(&mut self, fleet: &mut Fleet) -> usize {
        let count = self.replies.len();
        for reply in self.replies.drain(..) {
            self.events.extend(self.server.step(self.now, Input::Received(reply), fleet));
        }
        count
    }

    /// Exchanges messages until the agent is current. Returns the number sent by the controller and by the agent.
    fn settle(&mut self, fleet: &mut Fleet) -> (usize, usize) {
        let (mut down, mut up) = (self.send(fleet).len(), 0);
        while !self.replies.is_empty() {
            assert!(up < 10_000, "the exchange never ends");
            up += self.reply(fleet);
            down += self.send(fleet).len();
        }
        assert_eq!((self.volume.tree.root(), self.volume.member_tree.root()), (fleet.root(), fleet.members().root()));
        (down, up)
    }
}

fn endpoint(set: u64, serial: u64) -> FleetChange {
    let members: Vec<Arc<str>> =
        vec!["10.0.0.17:8080".into(), format!("11.0.{}.{}:8080", serial / 250, serial % 250).into()];
    FleetChange {
        members: vec![(format!("shop/app-{set}:80/tcp").into(), Some(members.into()))],
        ..FleetChange::default()
    }
}

fn endpoints(sets: std::ops::Range<u64>, serial: u64) -> FleetChange {
    FleetChange { members: sets.flat_map(|set| endpoint(set, serial).members).collect(), ..FleetChange::default() }
}

fn route(number: u64) -> FleetChange {
    let item = Item { key: Key::new("fragment", &number.to_string()), body: "1".into(), secrets: Vec::new() };
    FleetChange { puts: vec![item], ..FleetChange::default() }
}

fn fleet() -> Fleet {
    let mut fleet = Fleet::new(1);
    fleet.publish(FleetChange { members: (0..SETS).flat_map(|set| endpoint(set, 0).members).collect(), ..route(0) });
    fleet
}

#[test]
fn the_first_change_of_a_burst_is_sent_at_once_and_all_others_in_one_message() {
    for change in [|n| endpoint(n % SETS, n), route] as [fn(u64) -> FleetChange; 2] {
        let mut fleet = fleet();
        let mut pair = Pair::new(&mut fleet);
        for n in 1..=200 {
            fleet.publish(change(n));
            assert_eq!(pair.send(&mut fleet).len(), usize::from(n == 1), "change {n}");
        }
        assert_eq!(pair.settle(&mut fleet), (1, 2), "one more message, and one ACK for each of the two");
    }
}

#[test]
fn a_session_that_awaits_an_ack_has_no_interest_in_that_lane() {
    let mut fleet = fleet();
    let mut pair = Pair::new(&mut fleet);
    for (change, configuration, members) in [(endpoint(0, 1), true, false), (route(1), false, true)] {
        assert_eq!(pair.server.interest(), Interest { configuration: true, members: true });
        fleet.publish(change);
        pair.send(&mut fleet);
        assert_eq!(pair.server.interest(), Interest { configuration, members });
        pair.settle(&mut fleet);
    }
}

#[test]
fn a_session_that_is_not_served_has_no_interest_in_member_changes() {
    for role in [Role::Standby, Role::Unsure] {
        let mut fleet = fleet();
        let mut pair = Pair::open(0, Volume::default());
        pair.server.step(0, Input::Role(role), &mut fleet);
        assert!(!pair.server.interest().members, "before Hello");

        pair.reply(&mut fleet);
        pair.send(&mut fleet);
        assert_eq!(pair.server.interest(), Interest { configuration: true, members: false });
    }
}

#[test]
fn a_deletion_shares_a_batch_and_goes_only_to_agents_that_have_the_set() {
    let mut fleet = fleet();
    let (mut has_it, mut lacks_it) = (Pair::new(&mut fleet), Pair::new(&mut fleet));
    fleet.publish(endpoint(SETS, 1));
    has_it.settle(&mut fleet);
    fleet.publish(FleetChange {
        members: vec![(format!("shop/app-{SETS}:80/tcp").into(), None)],
        ..FleetChange::default()
    });
    fleet.publish(endpoint(0, 1));
    assert_eq!(lacks_it.settle(&mut fleet).0, 1);
    assert_eq!(has_it.settle(&mut fleet).0, 1);
    assert_eq!([lacks_it, has_it].map(|pair| pair.server.member_updates_sent()), [SETS + 1, SETS + 3]);
}

#[test]
fn an_agent_that_does_not_acknowledge_delays_no_other() {
    let mut fleet = fleet();
    let (mut slow, mut fast, mut sent) = (Pair::new(&mut fleet), Pair::new(&mut fleet), 0);
    for n in 1..=300 {
        fleet.publish(endpoint(n % SETS, n));
        sent += slow.send(&mut fleet).len();
        assert_eq!(fast.settle(&mut fleet), (1, 1));
    }
    assert_eq!((sent, slow.settle(&mut fleet).0), (1, 1));
}

#[test]
fn a_route_and_its_new_set_do_not_wait_for_a_member_ack() {
    let mut fleet = fleet();
    let mut pair = Pair::new(&mut fleet);
    fleet.publish(endpoint(0, 1));
    pair.send(&mut fleet);
    fleet.publish(FleetChange { members: endpoint(SETS, 1).members, ..route(1) });
    let messages = pair.send(&mut fleet);
    assert!(matches!(messages[..], [Down::MembersBatch(_), Down::Begin(_)]), "{messages:?}");
}

#[test]
fn a_heartbeat_waits_for_the_next_batch_but_only_for_a_fifth_of_its_interval() {
    for acknowledges in [true, false] {
        let mut fleet = fleet();
        let mut pair = Pair::new(&mut fleet);
        fleet.publish(endpoint(0, 1));
        pair.send(&mut fleet);
        fleet.publish(endpoint(1, 2));
        pair.now = limits::HEARTBEAT_MS;
        assert_eq!(pair.send(&mut fleet), []);
        assert_eq!(pair.server.deadline(), Some(limits::HEARTBEAT_MS * 6 / 5));
        if acknowledges {
            pair.reply(&mut fleet);
        } else {
            pair.replies.clear();
            pair.now = limits::HEARTBEAT_MS * 6 / 5;
        }
        let Some(Down::Heartbeat(heartbeat)) = pair.send(&mut fleet).pop() else { panic!("no heartbeat") };
        assert_eq!(heartbeat.member_root.is_empty(), !acknowledges);
        // The reply to the heartbeat replaces a lost ACK.
        pair.settle(&mut fleet);
    }
}

#[test]
fn a_batch_is_limited_by_the_window_and_by_its_size() {
    let mut fleet = fleet();
    let mut pair = Pair::new(&mut fleet);
    let large: Arc<[Arc<str>]> = (0..limits::MEMBER_BATCH / 16).map(|n| format!("member-{n:06}:80").into()).collect();
    let members = (0..20).map(|name| (name.to_string().into(), Some(Arc::clone(&large)))).collect();
    fleet.publish(FleetChange { members, ..FleetChange::default() });
    assert_eq!(pair.send(&mut fleet).len(), 15, "sets of 36 KiB, without waiting for an ACK");
    assert_eq!(pair.settle(&mut fleet), (5, 20));
}

#[test]
fn an_endpoint_change_takes_at_most_90_bytes() {
    let mut fleet = fleet();
    let mut pair = Pair::new(&mut fleet);
    fleet.publish(endpoint(1, 201 * 250));
    let message = pair.server.poll(0, &mut fleet).expect("a batch");
    // gRPC, HTTP/2 and a TLS record add 36 bytes.
    let bytes = prost::Message::encoded_len(&message) + 36;
    assert!(bytes <= 90, "{bytes} bytes");
}

#[test]
fn thousands_of_missed_changes_and_deletions_take_one_round_trip() {
    let mut fleet = fleet();
    fleet.publish(endpoints(0..4_000, 1));
    let mut pair = Pair::new(&mut fleet);
    let mut change = endpoints(0..4_000, 2);
    change.members.iter_mut().step_by(2).for_each(|(_, members)| *members = None);
    fleet.publish(change);
    assert!(pair.send(&mut fleet).len() < 10);
    assert_eq!(pair.volume.member_tree.root(), fleet.members().root());
}

#[test]
fn an_agent_that_never_catches_up_gets_deltas_from_the_states_that_it_has() {
    // Returns how many of 200 updates are full sets. The agent panics at a delta with the wrong base.
    let full_sets = |sent_versions| {
        let sizes = limits::Sizes { member_window: 1, member_batch: 1, sent_versions, ..Default::default() };
        let mut fleet = Fleet::new(1).with_sizes(sizes);
        fleet.publish(FleetChange { members: endpoints(0..5, 0).members, ..route(0) });
        let mut pair = Pair::new(&mut fleet);

        let mut full_sets = 0;
        for step in 1..=200 {
            fleet.publish(endpoint(step % 5, 2 * step));
            fleet.publish(endpoint((step + 2) % 5, 2 * step + 1));
            let message = pair.server.poll(0, &mut fleet).expect("a batch");
            full_sets += usize::from(pair.server.push_of(&message, &fleet).expect("a push").full);
            pair.step_agent(agent_session::Input::Received(message));
            pair.reply(&mut fleet);
        }
        pair.settle(&mut fleet);
        full_sets
    };

    assert_eq!(full_sets(limits::Sizes::default().sent_versions), 0);
    assert!((1..=25).contains(&full_sets(100)), "each set is sent in full once per 100 versions");
    assert!(full_sets(1) > 100);
}

#[test]
fn a_resync_delivers_more_keys_than_one_request_holds() {
    let volume = Pair::new(&mut fleet()).volume;
    let mut change = FleetChange::default();
    for number in 0..2 * limits::BLOBS + 1 {
        let secret = push::Secret::new(number.to_string().into_bytes());
        let key = Key::new("certificate", &number.to_string());
        change.puts.push(Item { key, body: "1".into(), secrets: vec![secret.digest()] });
        change.secrets.push((secret.digest(), secret));
    }
    let mut restarted = Fleet::new(2);
    restarted.publish(change);
    assert_eq!(Pair::connect(&mut restarted, volume).volume.tree.len(), 2 * limits::BLOBS + 1);
}

#[test]
fn a_reused_id_never_updates_the_set_that_had_it() {
    // The agent misses no tombstone, or most of them.
    for missed in [1, 7] {
        let mut fleet = Fleet::new(1).with_sizes(limits::Sizes { tombstones: 2, ..Default::default() });
        fleet.publish(route(0));
        let mut pair = Pair::new(&mut fleet);
        for set in 1..50 {
            let mut change = endpoints(set - 1..set + 1, 1);
            change.members[0].1 = None;
            fleet.publish(change);
            if set % missed == 0 {
                pair.settle(&mut fleet);
            }
        }
        assert!(!Pair::new(&mut fleet).has_listed_sets, "a new agent needs no tombstones");
    }
}

#[test]
fn an_agent_becomes_current_although_a_resync_hides_that_a_deleted_set_came_back() {
    let deletion = |set: u64| (format!("shop/app-{set}:80/tcp").into(), None);
    let mut fleet = Fleet::new(1).with_sizes(limits::Sizes { tombstones: 1, ..Default::default() });
    fleet.publish(FleetChange { members: endpoints(0..3, 1).members, ..route(0) });
    let mut pair = Pair::new(&mut fleet);

    // The drop waits for the ACK of the configuration.
    fleet.publish(FleetChange { members: vec![deletion(0)], ..route(1) });
    pair.send(&mut fleet);

    // The set returns unchanged, and an evicted tombstone forces a resync.
    fleet.publish(endpoint(0, 1));
    fleet.publish(FleetChange { members: vec![deletion(1), deletion(2)], ..FleetChange::default() });
    pair.settle(&mut fleet);

    pair.events.extend(pair.server.take_events());
    assert!(pair.events.contains(&Event::MembersCurrent { member_version: fleet.members().version() }));
}

/// Comparing the sets costs time for every set in a differing bucket, which is most of them after a few hundred
/// changes.
#[test]
fn an_agent_with_a_recent_member_root_gets_what_it_missed_without_listing_its_sets() {
    for (missed, is_recent) in
        [(0, true), (1, true), (500, true), (4_093, true), (4_094, true), (8_189, true), (8_300, false)]
    {
        // The follower reached the agent's state in other steps, so the two do not agree on versions.
        let (mut leader, mut follower) = (fleet(), fleet());
        follower.publish(endpoint(0, 9_999));
        for fleet in [&mut leader, &mut follower] {
            fleet.publish(endpoint(0, 1));
        }
        let volume = Pair::new(&mut leader).volume;
        for serial in 0..missed {
            follower.publish(endpoint(serial % 50, serial + 2));
        }
        follower.publish(endpoint(SETS, 1));
        follower.publish(FleetChange { members: vec![("shop/app-99:80/tcp".into(), None)], ..FleetChange::default() });
        let pair = Pair::connect(&mut follower, volume);
        assert_eq!(pair.has_listed_sets, !is_recent, "after {missed} changes");
    }
}

#[test]
fn a_canary_moves_on_from_a_released_configuration_that_has_left_the_history() {
    let mut fleet = Fleet::new(1).with_sizes(limits::Sizes { history_steps: 1, ..Default::default() });
    fleet.publish(route(0));
    let mut canary = Pair::new(&mut fleet);
    // Without a second agent, the load gate keeps no released configuration.
    let _other = Pair::new(&mut fleet);
    for number in 1..4 {
        fleet.publish(route(number));
    }
    canary.settle(&mut fleet);
}

#[test]
fn a_huge_set_on_the_slowest_link_keeps_both_ends_alive() {
    let mut fleet = fleet();
    let mut pair = Pair::new(&mut fleet);
    let members = (0..50_000).map(|n| format!("member-{n:06}:80").into()).collect();
    fleet.publish(FleetChange { members: vec![("huge".into(), Some(members))], ..FleetChange::default() });
    while let Some(message) = pair.server.poll(pair.now, &mut fleet) {
        pair.now += prost::Message::encoded_len(&message) as u64 * 1_000 / limits::PUSH_BYTES_PER_S;
        pair.server.step(pair.now, Input::Tick, &mut fleet);
        pair.step_agent(agent_session::Input::Tick);
        pair.step_agent(agent_session::Input::Received(message));
        pair.reply(&mut fleet);
    }
    assert!(pair.now > 3 * limits::MISSES * limits::HEARTBEAT_MS);
    assert_eq!((pair.server.closed(), pair.volume.member_tree.root()), (None, fleet.members().root()));
}

#[test]
fn sessions_share_a_huge_set_while_they_send_it() {
    let mut fleet = fleet();
    let mut pairs = [(); 5].map(|()| Pair::new(&mut fleet));
    let members = (0..50_000).map(|n| format!("member-{n:06}:80").into()).collect();
    fleet.publish(FleetChange { members: vec![("huge".into(), Some(members))], ..FleetChange::default() });
    let encoded = fleet.members().get("huge").unwrap().encode_update(None, true).unwrap().bytes;
    let before = Arc::strong_count(&encoded);

    for pair in &mut pairs {
        let first_part = pair.server.poll(0, &mut fleet).unwrap();
        pair.step_agent(agent_session::Input::Received(first_part));
    }
    assert_eq!(Arc::strong_count(&encoded), before + pairs.len());

    for pair in &mut pairs {
        pair.settle(&mut fleet);
    }
    assert_eq!(Arc::strong_count(&encoded), before);
}

#[test]
fn one_reconnect_defers_a_change_by_50_ms_and_a_new_pod_not_at_all() {
    let mut fleet = fleet();
    let mut pair = Pair::new(&mut fleet);
    let volume = Pair::new(&mut fleet).volume;
    fleet.publish(endpoint(0, 1));
    assert_eq!(pair.settle(&mut fleet), (1, 1));

    Pair::connect(&mut fleet, volume);
    fleet.publish(endpoint(0, 2));
    assert_eq!(pair.send(&mut fleet), []);
    assert_eq!((pair.server.deadline(), pair.server.interest().members), (Some(50), false));

    pair.now = 50;
    assert_eq!(pair.settle(&mut fleet), (1, 1));
    assert!(pair.server.interest().members);
}

#[test]
fn during_endless_reconnects_changes_go_with_each_heartbeat_however_late_the_timers_are() {
    for timer_delay in [0, limits::HEARTBEAT_MS / 2] {
        let mut fleet = fleet();
        let mut pair = Pair::new(&mut fleet);
        let mut volume = Pair::new(&mut fleet).volume;
        let period = limits::HEARTBEAT_MS + timer_delay;
        for now in (20..=2 * period).step_by(20) {
            fleet.publish(endpoint(now % SETS, now));
            // This agent gets what it has missed at once, or `connect_at` fails.
            volume = Pair::connect_at(now, &mut fleet, volume).volume;

            pair.now = now;
            if now % period == 0 {
                assert_eq!(pair.settle(&mut fleet), (2, 2), "a batch and a heartbeat");
            } else if now % period < limits::HEARTBEAT_MS {
                assert_eq!(pair.send(&mut fleet), [], "at {now} ms");
            }
        }

        pair.now += 500;
        fleet.publish(endpoint(0, 1));
        assert_eq!(pair.settle(&mut fleet), (1, 1), "changes are sent at once again");
    }
}

#[test]
fn a_route_and_its_new_set_do_not_wait_for_reconnects() {
    let mut fleet = fleet();
    let mut pair = Pair::new(&mut fleet);
    let volume = Pair::new(&mut fleet).volume;
    Pair::connect(&mut fleet, volume);
    fleet.publish(FleetChange { members: endpoint(SETS, 1).members, ..route(1) });
    let messages = pair.send(&mut fleet);
    assert!(matches!(messages[..], [Down::MembersBatch(_), Down::Begin(_)]), "{messages:?}");
}

#[test]
fn an_agent_lists_any_number_of_sets_with_the_longest_names() {
    let fleet_with = |epoch, member: &str| {
        let set = |number| (format!("{number:0$}", limits::SET_NAME).into(), Some([member.into()].into()));
        let mut fleet = Fleet::new(epoch);
        fleet.publish(FleetChange { members: (0..=limits::MEMBER_SETS).map(set).collect(), ..route(0) });
        fleet
    };
    let volume = Pair::new(&mut fleet_with(1, "10.0.0.1:80")).volume;
    assert!(Pair::connect(&mut fleet_with(2, "10.0.0.2:80"), volume).has_listed_sets);
}

#[test]
fn new_pods_share_the_small_changes_that_their_first_configuration_waits_for() {
    let mut fleet = Fleet::new(1).with_sizes(limits::Sizes { member_batch: 1, ..Default::default() });
    fleet.publish(route(0));
    let _opens_the_load_gate = Pair::new(&mut fleet);
    let mut pairs = [(); 2].map(|()| Pair::open(0, Volume::default()));
    for pair in &mut pairs {
        pair.reply(&mut fleet);
    }
    fleet.publish(endpoints(0..SETS, 0));
    let encoded = fleet.members().by_id().last().unwrap().encode_update(None, true).unwrap().bytes;
    let before = Arc::strong_count(&encoded);

    for pair in &mut pairs {
        while !matches!(pair.server.poll(0, &mut fleet).unwrap().message, Some(Down::Begin(_))) {}
    }
    assert_eq!(Arc::strong_count(&encoded), before + pairs.len());
}
