//! Tests which changes count for which proxies, with a simulated clock.

use std::collections::BTreeSet;

use proxy_api::Digest;
use push::Version;
use push::fleet::Published;
use push::server_session::Role;
use push::server_session::measure::Position;

use super::*;
use crate::report::proxies::change_log::KEPT_CHANGES;
use crate::report::{AgentEvent, FleetReport, ProxyPod};
use crate::telemetry::metrics::Registry;
use crate::telemetry::timeline::Timeline;

const SECOND: u64 = 1_000_000;

fn digest(number: u64) -> Digest {
    Digest::of(&number.to_le_bytes())
}

/// A replica with one fleet, whose only pod is `proxy`. Roots are numbered, and both start at 0.
struct Replica {
    report: Report,
    registry: Registry,
    name: FleetName,
    published: Published,
    now_us: u64,
}

impl Replica {
    fn of(name: FleetName) -> Replica {
        let mut registry = Registry::default();
        let timeline = Timeline::new(&mut registry);
        timeline.add_fleet(&name);
        let mut report = Report::default();
        report.add_fleet(&name, Version::new(1, 0));
        report.set_timeline(&name, timeline.fleet(&name).unwrap());

        let published = Published {
            version: Version::new(1, 1),
            root: digest(0),
            member_version: 1,
            member_root: digest(0),
            missing_secrets: Vec::new(),
        };
        let mut replica = Replica { report, registry, name, published, now_us: 0 };
        replica.publish();
        replica.set_pod(Some(true));
        replica
    }

    fn started() -> Replica {
        Replica::of(FleetName::new("scalws", "default"))
    }

    fn follower() -> Replica {
        let mut replica = Replica::started();
        replica.follow();
        replica
    }

    /// Returns a leader whose proxy is current.
    fn leader() -> Replica {
        let mut replica = Replica::started();
        replica.connect(None);
        replica.acknowledge();
        replica
    }

    fn follow(&mut self) {
        self.report.set_role(Role::NotLeader { leader_address: None, retry_ms: 0 }, self.now_us);
    }

    fn begin_epoch(&mut self) {
        self.report.set_role(Role::Standby, self.now_us);
        self.published.version = Version::new(self.published.version.epoch + 1, 1);
        self.publish();
    }

    fn lead(&mut self) {
        self.report.set_role(Role::Leading, self.now_us);
    }

    fn publish(&mut self) {
        self.report.published(&self.name, &self.published, self.now_us, BTreeSet::new());
    }

    fn change(&mut self, lane: Lane, root: u64) {
        if lane == Lane::Configuration {
            self.published.version.generation += 1;
            self.published.root = digest(root);
        } else {
            self.published.member_version += 1;
            self.published.member_root = digest(root);
        }
        self.publish();
        self.report.time_change(&self.name, self.now_us);
    }

    fn pass(&mut self, seconds: u64) {
        self.report.check_health(self.now_us);
        self.now_us += seconds * SECOND;
        self.report.check_health(self.now_us);
    }

    fn set_pod(&mut self, ready: Option<bool>) {
        let pod = ready.map(|ready| ("proxy".to_owned(), ProxyPod { node: String::new(), ready }));
        self.report.set_expected_pods(&self.name, pod.into_iter().collect(), self.now_us);
    }

    fn record(&mut self, event: AgentEvent) {
        self.report.record(&self.name, "proxy", self.now_us, event);
    }

    fn connect(&mut self, roots: Option<[u64; 2]>) {
        self.record(AgentEvent::Hello { session: 1, uid: "u".to_owned(), scalwsd_version: "1".to_owned() });
        self.record(AgentEvent::Roots(roots.map(|roots| roots.map(digest))));
        self.record(AgentEvent::Welcomed { session: 1 });
    }

    /// Connects with `root` in one lane, and the initial root in the other.
    fn connect_with(&mut self, lane: Lane, root: u64) {
        self.connect(Some(Lane::ALL.map(|other| if other == lane { root } else { 0 })));
    }

    fn disconnect(&mut self) {
        self.record(AgentEvent::Disconnected { session: 1, why: String::new(), silent: true });
    }

    fn acknowledge(&mut self) {
        let Published { version, root, member_version, .. } = self.published;
        self.record(AgentEvent::Members { member_version });
        self.record(AgentEvent::Applied { version, root, not_live: Vec::new() });
    }

    fn fleet(&self) -> &FleetReport {
        &self.report.proxies.fleets[&self.name]
    }

    /// Returns the age in seconds of the oldest change that counts for the proxy.
    fn lag(&self, lane: Lane) -> Option<u64> {
        let fleet = self.fleet();
        let age_us = self.now_us - fleet.lag.oldest_missing(&fleet.agents["proxy"], lane)?.seen_us;
        assert_eq!(fleet.oldest_unacknowledged_us(lane, self.now_us), age_us);
        Some(age_us / SECOND)
    }

    fn on_time_and_late(&self) -> (u64, u64) {
        (self.fleet().lag.timeliness.on_time, self.fleet().lag.timeliness.late)
    }

    fn longest_on_the_page(&self) -> Option<u64> {
        self.report.proxies.lag_history.recent(self.now_us).into_iter().flatten().max()
    }
}

#[test]
fn a_reconnect_keeps_the_oldest_change_however_many_follow_and_whatever_hello_says() {
    for lane in Lane::ALL {
        for root_in_hello in [0, 1, u64::MAX] {
            let mut leader = Replica::leader();
            leader.change(lane, 1);
            leader.pass(5);
            leader.disconnect();
            (2..2 * KEPT_CHANGES as u64).for_each(|root| leader.change(lane, root));
            leader.pass(13);

            leader.connect_with(lane, root_in_hello);
            assert_eq!(leader.lag(lane), Some(18));
            leader.acknowledge();
            leader.pass(1);
            assert_eq!(leader.lag(lane), None);
            assert_eq!(leader.on_time_and_late(), (0, 2 * KEPT_CHANGES as u64 - 1), "each change counts once");
            assert_eq!(leader.fleet().lag.changes.clone().all_after(lane, first(lane)).count(), KEPT_CHANGES);
        }
    }
}

#[test]
fn the_fleet_of_a_gateway_keeps_few_changes() {
    let mut replica = Replica::of(FleetName::new("lab", "gateway_web_0123456789"));
    (1..1_000).for_each(|root| replica.change(Lane::Members, root));
    assert_eq!(replica.fleet().lag.changes.clone().all_after(Lane::Members, first(Lane::Members)).count(), 256);
}

fn first(lane: Lane) -> Position {
    if lane == Lane::Members { Position::Members(0) } else { Position::Configuration(Version::default()) }
}

#[test]
fn the_lag_of_an_agent_is_that_of_the_oldest_change_that_it_skipped() {
    let mut leader = Replica::leader();
    for root in 1..=3 {
        leader.change(Lane::Configuration, root);
        leader.pass(2);
    }
    leader.acknowledge();
    assert_eq!(leader.fleet().agents["proxy"].lag_us, Some(6 * SECOND));
}

#[test]
fn a_proxy_that_starts_after_a_change_does_not_lack_it() {
    for lane in Lane::ALL {
        let mut leader = Replica::leader();
        leader.disconnect();
        leader.set_pod(None);
        leader.change(lane, 1);
        leader.pass(60);

        leader.connect(None);
        leader.change(lane, 2);
        leader.pass(5);
        assert_eq!((leader.lag(lane), leader.on_time_and_late()), (None, (0, 0)));
    }
}

#[test]
fn a_proxy_with_a_new_volume_counts_as_starting() {
    let mut leader = Replica::leader();
    leader.disconnect();
    leader.change(Lane::Members, 1);
    leader.pass(60);
    leader.connect(None);
    assert_eq!(leader.lag(Lane::Members), None);
}

#[test]
fn only_changes_from_before_a_pod_went_out_of_service_count() {
    let mut leader = Replica::leader();
    leader.disconnect();
    leader.change(Lane::Members, 1);
    leader.pass(2);
    leader.set_pod(Some(false));
    leader.change(Lane::Configuration, 1);
    leader.pass(60);
    leader.connect(Some([0, 0]));
    assert_eq!(Lane::ALL.map(|lane| leader.lag(lane)), [None, Some(62)]);
}

#[test]
fn a_new_leader_counts_what_the_proxy_lacks_from_when_it_saw_the_change() {
    for lane in Lane::ALL {
        // An unknown root lacks at least what no other leader can have pushed.
        for (root_in_hello, lag, late) in [(0, Some(107), 3), (1, Some(7), 2), (3, None, 0), (99, Some(2), 1)] {
            let mut replica = Replica::follower();
            replica.change(lane, 1);
            replica.pass(100);
            replica.change(lane, 2);
            replica.pass(5);
            replica.begin_epoch();
            replica.change(lane, 3);
            replica.pass(2);
            replica.lead();

            for _reconnect in 0..2 {
                replica.connect_with(lane, root_in_hello);
                replica.pass(0);
                assert_eq!((replica.lag(lane), replica.on_time_and_late()), (lag, (0, late)), "{root_in_hello}");
            }
        }
    }
}

#[test]
fn a_new_epoch_is_no_change() {
    let mut replica = Replica::follower();
    replica.begin_epoch();
    replica.change(Lane::Members, 1);
    replica.pass(3);
    replica.lead();
    replica.connect(Some([0, 0]));
    assert_eq!(Lane::ALL.map(|lane| replica.lag(lane)), [None, Some(3)]);
}

#[test]
fn a_former_leader_does_not_count_what_its_successor_pushed() {
    let mut replica = Replica::leader();
    replica.follow();
    replica.disconnect();
    replica.change(Lane::Configuration, 1);
    replica.pass(600);
    replica.begin_epoch();
    replica.lead();
    replica.pass(1);
    assert_eq!(replica.lag(Lane::Configuration), None);
    replica.connect(Some([1, 0]));
    replica.pass(0);
    assert_eq!((replica.lag(Lane::Configuration), replica.on_time_and_late()), (None, (0, 0)));
}

#[test]
fn after_a_restart_of_all_controllers_only_later_changes_count() {
    let mut leader = Replica::started();
    leader.pass(4);
    leader.change(Lane::Members, 1);
    leader.pass(3);
    leader.connect(Some([99, 99]));
    assert_eq!(Lane::ALL.map(|lane| leader.lag(lane)), [None, Some(3)]);
}

#[test]
fn the_deletion_of_a_pod_ends_its_lag_and_only_a_shared_fleet_shows_on_the_page() {
    for (fleet, on_the_page) in [("default", Some(40 * SECOND)), ("gateway_web_0123456789", None)] {
        for is_deleted_first in [true, false] {
            let mut leader = Replica::of(FleetName::new("shop", fleet));
            leader.connect(Some([0, 0]));
            leader.change(Lane::Members, 1);
            leader.pass(40);

            if is_deleted_first {
                leader.set_pod(None);
            }
            leader.disconnect();
            leader.set_pod(None);
            leader.pass(1);

            let sum = format!("push_lag_seconds_sum{{fleet=\"shop/{fleet}\",lane=\"members\"}} 40.0\n");
            assert!(leader.registry.text().contains(&sum), "{}", leader.registry.text());
            assert_eq!((leader.longest_on_the_page(), leader.fleet().agents.len()), (on_the_page, 0));
        }
    }
}
