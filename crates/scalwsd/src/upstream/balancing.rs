//! Selects the member for an attempt.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use config::BalancingSettings;
use rand::seq::IndexedRandom;

use super::Pool;
use super::health::Availability;
use super::member::{FULL_WEIGHT, Load, Member};
use super::member_sets::{Group, MemberList};
use crate::clock;

/// How many unusable members of a node or zone are skipped before the next wider group is used.
const LOCAL_SKIPS_MAX: usize = 16;
/// How many members in slow start may pass on one request. This bounds the work if all of them are new.
const SLOW_START_SKIPS_MAX: usize = 16;

/// How many members are looked at to find one with less load than a member with cancelled requests.
const COMPARED_MAX: usize = 3;

/// The load balancing strategy for one request.
#[derive(Clone, Copy, Debug)]
pub enum Strategy<'a> {
    /// The next member in turn, unless one of two random others has fewer requests in flight.
    LeastLoaded,
    /// Like `LeastLoaded`, for TCP streams and UDP flows. They ignore ejections, which only HTTP responses can end.
    LeastConnections,
    /// The next member according to this counter.
    RoundRobin(&'a AtomicUsize),
    /// Consistent hashing of this key. It ignores topology hints, because all proxies must select the same member.
    Key(u64),
}

impl Pool {
    /// Selects a member. Members that were tried, are backing off or are ejected are used only if there is no other.
    pub(super) fn choose(
        &self,
        strategy: Strategy<'_>,
        settings: BalancingSettings,
        tried: &[SocketAddr],
    ) -> Option<Load> {
        let selection = Selection { strategy, settings, tried, now_ms: clock::now_ms() };
        selection.choose(&self.targets.load()).map(Member::start_request)
    }
}

struct Selection<'a> {
    strategy: Strategy<'a>,
    settings: BalancingSettings,
    tried: &'a [SocketAddr],
    now_ms: u64,
}

impl Selection<'_> {
    fn choose<'m>(&self, members: &'m MemberList) -> Option<&'m Arc<Member>> {
        if members.len() <= 1 {
            return members.first();
        }
        let chosen = match self.strategy {
            Strategy::Key(key) => self.by_key(members, key),
            _ => members.groups().enumerate().find_map(|(rank, group)| {
                let skips = if group.members.len() < members.len() { LOCAL_SKIPS_MAX } else { usize::MAX };
                self.in_group(members, group, rank == 0, skips)
            }),
        };
        chosen.or_else(|| {
            // Concurrent requests may have taken the turns of all usable members.
            let around = from_random_start(members);
            let usable = around.clone().find(|member| self.is_reachable(member) && !member.is_ejected());
            usable.or_else(|| around.clone().find(|member| self.is_untried(member))).or_else(|| around.clone().next())
        })
    }

    fn is_untried(&self, member: &Member) -> bool {
        !self.tried.contains(&member.address)
    }

    fn is_reachable(&self, member: &Member) -> bool {
        self.is_untried(member) && !member.is_backing_off(self.now_ms)
    }

    fn weight(&self, member: &Member) -> u32 {
        // Without `..`, so that the proxy cannot ignore a new setting. Ejections are decided when a response arrives.
        let BalancingSettings { slow_start_seconds, eject_after_errors: _ } = self.settings;
        member.weight(slow_start_seconds, self.now_ms)
    }

    /// A member in slow start takes only some of its turns.
    fn takes_turn(&self, member: &Member) -> bool {
        let weight = self.weight(member);
        weight == FULL_WEIGHT || rand::random_ratio(weight, FULL_WEIGHT)
    }

    /// The caller must use the member if the result is [`Availability::Probe`].
    fn admit(&self, member: &Member) -> Availability {
        match self.strategy {
            _ if !self.is_reachable(member) => Availability::Ejected,
            Strategy::LeastConnections => Availability::Healthy,
            _ if self.tried.is_empty() => member.health().admit(self.now_ms),
            // A request that has already failed once is not used as a probe.
            _ if member.is_ejected() => Availability::Ejected,
            _ => Availability::Healthy,
        }
    }

    fn avoids(&self, member: &Member, all: &[Arc<Member>]) -> bool {
        // Cancelled HTTP requests say nothing about streams.
        !matches!(self.strategy, Strategy::LeastConnections) && is_behind(member, all, self.now_ms)
    }

    fn by_key<'m>(&self, members: &'m MemberList, key: u64) -> Option<&'m Arc<Member>> {
        let keeps_keys = |member: &Member| !member.health().is_confirmed_outlier();
        let owner = members.by_key(key, |member| self.is_reachable(member));
        if owner.is_some_and(|owner| self.admit(owner) != Availability::Ejected || keeps_keys(owner)) {
            return owner;
        }
        members
            .by_key(key, |member| self.is_reachable(member) && keeps_keys(member))
            .or_else(|| members.by_key(key, |member| self.is_untried(member)))
    }

    fn in_group<'m>(
        &self,
        all: &[Arc<Member>],
        group: &'m Group,
        is_preferred: bool,
        skips: usize,
    ) -> Option<&'m Arc<Member>> {
        let members = &*group.members;
        let retry_turn;
        let turn = match self.strategy {
            // One counter for several groups would skip the same members in every round.
            Strategy::RoundRobin(counter) if is_preferred => counter,
            // If retries took turns, the turn of a member that fails would come more often.
            Strategy::LeastLoaded | Strategy::LeastConnections if !self.tried.is_empty() => {
                retry_turn = AtomicUsize::new(rand::random_range(0..members.len().max(1)));
                &retry_turn
            }
            _ => &group.turn,
        };

        // A skipped member advances the counter; otherwise its successor would get a double share.
        let next_turn = || {
            (0..members.len().min(skips)).find_map(|_| {
                let index = turn.fetch_add(1, Ordering::Relaxed) % members.len();
                let member = members.get(index)?;
                let availability = self.admit(member);
                let is_skipped = match availability {
                    Availability::Healthy => self.avoids(member, all),
                    Availability::Probe => false,
                    Availability::Ejected => true,
                };
                if is_skipped { None } else { Some((index, member, availability)) }
            })
        };

        let (mut index, mut member, mut availability) = next_turn()?;
        for _ in 0..SLOW_START_SKIPS_MAX {
            if availability == Availability::Probe || self.takes_turn(member) {
                break;
            }
            (index, member, availability) = next_turn()?;
        }
        if availability == Availability::Probe || matches!(self.strategy, Strategy::RoundRobin(_)) || member.load() == 0
        {
            return Some(member);
        }

        // A member that fails fast always has the lowest load, so it gets only its own turns.
        let others =
            two_others(members, index).filter(|other| self.is_reachable(other) && !other.health().is_failing());
        // A member in slow start has a low load too, so it takes no turns from older ones.
        let others = others.filter(|other| self.weight(other) >= self.weight(member));
        // The first of equal loads wins.
        std::iter::once(member).chain(others).min_by_key(|member| member.load())
    }
}

impl MemberList {
    /// Returns whether a new session should begin on `member`.
    pub(crate) fn takes_sessions(&self, member: &Member) -> bool {
        !member.is_skipped() && !is_behind(member, self, clock::now_ms())
    }
}

/// Returns whether `member` has cancelled requests, and with them more in flight than another member that responds.
///
/// A member that hangs is thus avoided as if its clients had kept waiting, and one that is only slow gets requests as
/// soon as the others are as busy. The comparison outlasts the cancelled load, because a member that still hangs would
/// otherwise get its full share until the next client gives up.
fn is_behind(member: &Member, all: &[Arc<Member>], now_ms: u64) -> bool {
    let Some(cancelled) = member.health().cancelled_load(now_ms) else { return false };

    // The sample is random, because neighbors often share a node and hang together.
    let compared = all.sample(&mut rand::rng(), COMPARED_MAX);
    let responds = |other: &&Arc<Member>| !other.is_backing_off(now_ms) && !other.health().is_failing();
    compared.filter(responds).any(|other| other.load() < member.load() + cancelled)
}

fn from_random_start(members: &[Arc<Member>]) -> impl Iterator<Item = &Arc<Member>> + Clone {
    let (before, after) = members.split_at(rand::random_range(0..=members.len().saturating_sub(1)));
    after.iter().chain(before)
}

/// Returns two distinct random members other than the one at `index`, or as many as there are.
fn two_others(members: &[Arc<Member>], index: usize) -> impl Iterator<Item = &Arc<Member>> {
    let others = members.len().saturating_sub(1);
    let first = rand::random_range(0..others.max(1));
    let second = first + rand::random_range(1..others.max(2));
    let at = move |offset: usize| members.get((index + 1 + offset % others) % members.len());
    [first, second].into_iter().take(others).filter_map(at)
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::gauge::Gauge;

    use super::super::health::{FailedAttempt, Failure};
    use super::super::member::EjectedCount;
    use super::super::member_sets::Targets;
    use super::*;

    fn address(number: usize) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], number as u16))
    }

    fn members(count: usize, hints: &[&[usize]]) -> Arc<MemberList> {
        let targets = Targets::default();
        let hints: Vec<Vec<_>> = hints.iter().map(|hint| hint.iter().copied().map(address).collect()).collect();
        targets.set_with_hints((0..count).map(address).collect(), &hints);
        Arc::clone(&targets.load())
    }

    /// Returns how many of the requests each member gets, if each ends before the next.
    fn shares(members: &MemberList, strategy: Strategy<'_>, tried: &[usize], requests: usize) -> Vec<usize> {
        let tried: Vec<_> = tried.iter().copied().map(address).collect();
        let (selection, mut counts) = (
            Selection { strategy, settings: BalancingSettings::default(), tried: &tried, now_ms: 0 },
            vec![0; members.len()],
        );
        (0..requests).for_each(|_| counts[usize::from(selection.choose(members).unwrap().address.port())] += 1);
        counts
    }

    fn time_out(member: &Member) {
        member.health().record_failure(FailedAttempt {
            failure: Failure::Timeout,
            responses: 0,
            began_ms: 0,
            ended_ms: 0,
        });
    }

    fn eject(member: &Member, first_probe_ms: u64) {
        time_out(member);
        assert!(member.health().eject(first_probe_ms, || EjectedCount::new(&Gauge::default())));
    }

    #[test]
    fn equally_loaded_members_get_equal_shares() {
        for count in [1, 2, 3, 2_000] {
            let members = members(count, &[]);
            assert_eq!(shares(&members, Strategy::LeastLoaded, &[], 3 * count), vec![3; count]);
            let _loads: Vec<_> = members.iter().map(Member::start_request).collect();
            assert_eq!(shares(&members, Strategy::LeastLoaded, &[], 3 * count), vec![3; count]);
        }
        assert!(
            Selection {
                strategy: Strategy::LeastLoaded,
                settings: BalancingSettings::default(),
                tried: &[],
                now_ms: 0
            }
            .choose(&members(0, &[]))
            .is_none()
        );
    }

    #[test]
    fn a_member_gets_no_request_while_the_others_have_fewer() {
        for count in [2, 3, 4, 50] {
            let members = members(count, &[]);
            let load = members[1].start_request();
            assert_eq!(shares(&members, Strategy::LeastLoaded, &[], 20 * count)[1], 0);
            assert_eq!(shares(&members, Strategy::RoundRobin(&AtomicUsize::new(0)), &[], count)[1], 1);
            drop(load);
            assert_eq!(shares(&members, Strategy::LeastLoaded, &[], count)[1], 1);
        }
    }

    #[test]
    fn a_member_that_fails_fast_gets_only_its_own_turns() {
        let members = members(3, &[]);
        let _loads = [members[1].start_request(), members[2].start_request()];
        assert_eq!(shares(&members, Strategy::LeastLoaded, &[], 30), [30, 0, 0]);
        for _ in 0..3 {
            members[0].health().record_response(true);
        }
        let with_retry = |_: &usize| {
            let failed = shares(&members, Strategy::LeastLoaded, &[], 1)[0];
            shares(&members, Strategy::LeastLoaded, &[0], failed);
            failed == 1
        };
        assert_eq!((0..30).filter(with_retry).count(), 10);
    }

    #[test]
    fn tried_failing_and_ejected_members_are_the_last_resort() {
        let members = members(4, &[]);
        members[0].record_failure();
        eject(&members[1], u64::MAX);
        for strategy in [Strategy::LeastLoaded, Strategy::RoundRobin(&AtomicUsize::new(0))] {
            assert_eq!(shares(&members, strategy, &[], 20), [0, 0, 10, 10]);
            assert_eq!(shares(&members, strategy, &[2], 20), [0, 0, 0, 20]);
            assert_eq!(shares(&members, strategy, &[0, 2, 3], 20), [0, 20, 0, 0]);
            assert_eq!(shares(&members, strategy, &[1, 2, 3], 20), [20, 0, 0, 0]);
            assert_eq!(shares(&members, strategy, &[0, 1, 2, 3], 20).iter().sum::<usize>(), 20);
        }
    }

    #[test]
    fn one_first_attempt_probes_an_ejected_member() {
        let members = members(3, &[]);
        eject(&members[0], 0);
        let _hanging = members[0].start_request();
        assert_eq!(shares(&members, Strategy::LeastLoaded, &[1], 30), [0, 0, 30]);
        assert_eq!(shares(&members, Strategy::LeastLoaded, &[], 31), [1, 15, 15]);
    }

    fn cancel(member: &Member) {
        member.health().record_cancellation(0, 0, 1_000);
    }

    #[test]
    fn a_member_with_cancelled_requests_gets_its_turns_once_the_others_are_as_busy() {
        for strategy in [Strategy::LeastLoaded, Strategy::RoundRobin(&AtomicUsize::new(0))] {
            let members = members(2, &[]);
            cancel(&members[0]);
            cancel(&members[0]);
            let _first = members[1].start_request();
            assert_eq!(shares(&members, strategy, &[], 10), [0, 10]);
            let _second = members[1].start_request();
            assert_eq!(shares(&members, strategy, &[], 10), [5, 5]);
        }
    }

    #[test]
    fn a_member_that_still_hangs_after_its_cancelled_load_has_ended_gets_one_request() {
        let counter = AtomicUsize::new(0);
        let in_one_zone: &[&[usize]] = &[&[0]];
        for (strategy, hints) in [(Strategy::RoundRobin(&counter), &[][..]), (Strategy::LeastLoaded, in_one_zone)] {
            let members = members(3, hints);
            cancel(&members[0]);
            let selection = Selection { strategy, settings: BalancingSettings::default(), tried: &[], now_ms: 60_000 };

            let mut hanging = Vec::new();
            for _ in 0..30 {
                let chosen = selection.choose(&members).unwrap();
                if Arc::ptr_eq(chosen, &members[0]) {
                    hanging.push(chosen.start_request());
                }
            }
            assert_eq!(hanging.len(), 1, "{strategy:?}");
        }
    }

    #[test]
    fn neighbors_that_hang_together_are_avoided() {
        let members = members(30, &[]);
        members[..10].iter().for_each(|member| cancel(member));
        let shares = shares(&members, Strategy::RoundRobin(&AtomicUsize::new(0)), &[], 10_000);
        // About 150 are expected, because 3% of the samples have only members that hang.
        let hanging: usize = shares[..10].iter().sum();
        assert!(hanging < 400, "{hanging}");
    }

    #[test]
    fn cancellations_move_requests_to_another_zone_but_no_keys_or_streams() {
        let hinted = members(3, &[&[0]]);
        cancel(&hinted[0]);
        assert_eq!(shares(&hinted, Strategy::LeastLoaded, &[], 10), [0, 5, 5]);
        assert_eq!(shares(&hinted, Strategy::LeastConnections, &[], 10), [10, 0, 0]);
        let key = Strategy::Key(super::super::ring::points_of(address(0)).next().unwrap());
        assert_eq!(shares(&hinted, key, &[], 10), [10, 0, 0]);
    }

    #[test]
    fn cancellations_move_no_requests_to_members_that_fail_too() {
        let members = members(3, &[]);
        cancel(&members[0]);
        cancel(&members[1]);
        members[2].record_failure();
        assert_eq!(shares(&members, Strategy::LeastLoaded, &[], 10), [5, 5, 0]);
    }

    #[test]
    fn streams_ignore_ejections() {
        let members = members(2, &[]);
        eject(&members[0], u64::MAX);
        assert_eq!(shares(&members, Strategy::LeastConnections, &[], 10), [5, 5]);
    }

    #[test]
    fn a_key_ignores_load_and_hints_and_moves_only_from_a_confirmed_outlier() {
        let members = members(3, &[&[1]]);
        let key = Strategy::Key(super::super::ring::points_of(address(0)).next().unwrap());
        let _load = members[0].start_request();
        eject(&members[0], 0);
        assert_eq!(shares(&members, key, &[], 10), [10, 0, 0]);
        time_out(&members[0]);
        assert!(matches!(shares(&members, key, &[], 10)[..], [0, 10, 0] | [0, 0, 10]));
        let later = Selection { strategy: key, settings: BalancingSettings::default(), tried: &[], now_ms: 30_000 };
        assert_eq!([(); 2].map(|()| later.choose(&members).unwrap().address == address(0)), [true, false]);
        members[0].health().record_response(false);
        assert_eq!(shares(&members, key, &[], 10), [10, 0, 0]);
    }

    #[test]
    fn the_node_then_the_zone_then_all_members_are_used() {
        for strategy in [Strategy::LeastLoaded, Strategy::RoundRobin(&AtomicUsize::new(0))] {
            let members = members(5, &[&[0], &[0, 1, 2, 9]]);
            let _load = members[0].start_request();
            assert_eq!(shares(&members, strategy, &[], 12), [12, 0, 0, 0, 0]);
            eject(&members[0], u64::MAX);
            assert_eq!(shares(&members, strategy, &[], 12), [0, 6, 6, 0, 0]);
            members[1].record_failure();
            assert_eq!(shares(&members, strategy, &[2], 12)[..3], [0, 0, 0]);
            members[2].record_failure();
            assert_eq!(shares(&members, strategy, &[], 12), [0, 0, 0, 6, 6]);
        }
        assert_eq!(shares(&members(2, &[&[], &[9]]), Strategy::LeastLoaded, &[], 12), [6, 6]);
    }

    /// Returns how many of 10,000 requests the last member gets, `now_ms` into a slow start of 100 s. The others are busy.
    fn share_of_last(members: &[Arc<Member>], strategy: Strategy<'_>, now_ms: u64) -> usize {
        let (last, others) = members.split_last().unwrap();
        let _loads: Vec<_> = others.iter().map(Member::start_request).collect();
        let group = Group { members: members.into(), turn: AtomicUsize::new(0) };
        let settings = BalancingSettings { slow_start_seconds: 100, ..BalancingSettings::default() };
        let selection = Selection { strategy, settings, tried: &[], now_ms };
        (0..10_000)
            .filter(|_| Arc::ptr_eq(selection.in_group(members, &group, true, usize::MAX).unwrap(), last))
            .count()
    }

    #[test]
    fn the_share_of_a_new_member_grows_with_its_age_even_if_it_has_the_lowest_load() {
        let members = [Member::new(address(0)), Member::added(address(1), 0)].map(Arc::new);
        let counter = AtomicUsize::new(0);
        for strategy in [Strategy::LeastLoaded, Strategy::RoundRobin(&counter)] {
            // The weights are 10 and 55 against 100. The tolerance is about ten standard deviations.
            for (now_ms, expected) in [(0, 909), (50_000, 3_548)] {
                let share = share_of_last(&members, strategy, now_ms);
                assert!(share.abs_diff(expected) < 300, "{share} after {now_ms} ms with {strategy:?}");
            }
        }
        assert_eq!(share_of_last(&members, Strategy::RoundRobin(&counter), 100_000), 5_000);
    }

    #[test]
    fn members_of_the_same_age_are_balanced_as_without_slow_start() {
        let members = [0, 1].map(|number| Arc::new(Member::added(address(number), 0)));
        assert!(share_of_last(&members, Strategy::RoundRobin(&AtomicUsize::new(0)), 0).abs_diff(5_000) < 500);
        assert_eq!(share_of_last(&members, Strategy::LeastLoaded, 0), 10_000);
    }
}
