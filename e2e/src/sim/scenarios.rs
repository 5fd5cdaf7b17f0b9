//! Each scenario injects one specific fault into a converged cluster, and fails or panics on a violation.

use controller::leader::election::Evidence;

use super::api::List;
use super::control::Control;
use super::manifests::{self, NAMESPACES};
use std::collections::BTreeSet;

use super::{Faults, Simulation};

/// The convergence timeout in virtual milliseconds.
pub(super) const AGREE_MS: u64 = 120_000;
/// The handover deadline, which is before the first heartbeat could repair anything.
const HANDOVER_MS: u64 = 4_500;

impl Simulation {
    pub(super) fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.now += 5;
            self.turn();
        }
    }

    pub(super) fn cut_all(&mut self) {
        let Simulation { now, rng, nodes, readings, .. } = self;
        for node in nodes {
            let wait = rng.below(300);
            node.cut(*now, wait, rng, Faults::default(), readings);
        }
    }

    /// Checks that a permanently rejected configuration is sent only once, and that the next one is applied.
    pub fn refused_bytes_stay_refused(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        let fleet = manifests::fleets()[0].clone();
        self.nodes[0].proxy.refuses = true;
        self.change(&fleet);
        self.pass(30_000);
        self.nodes[0].proxy.refuses = false;
        self.change(&fleet);
        self.settle(AGREE_MS)
    }

    /// Checks that a member update reaches a proxy within five seconds while its reload hangs.
    pub fn members_pass_a_stuck_reload(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        let (namespace, fleet) = (NAMESPACES[0][0], manifests::fleets()[0].clone());
        self.nodes[0].reload_ms = 9_000;
        self.change(&fleet);
        self.pass(1_000);
        let reload = self.now;
        manifests::move_kept(&mut self.objects, namespace, &mut self.mark);
        while self.now < reload + 5_000 {
            self.now += 5;
            self.turn();
            assert!(self.nodes[0].applied() != self.desired(&fleet), "the reload was not stuck");
            if self.nodes[0].members_changed_at >= reload {
                return Ok(());
            }
        }
        Err("a member change waited for a configuration".to_owned())
    }

    /// Checks that a configuration reaches the other agents within two seconds while one reload hangs.
    pub fn others_pass_a_stuck_reload(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        let fleet = manifests::fleets()[0].clone();
        self.nodes[0].reload_ms = 9_000;
        self.change(&fleet);
        // Make the second change once the first agent is stuck.
        self.pass(500);
        self.change(&fleet);
        self.pass(2_000);
        assert!(self.nodes[0].applied() != self.desired(&fleet), "the reload was not stuck");
        if self.nodes[1].applied() == self.desired(&fleet) {
            return Ok(());
        }
        Err("a stuck agent delays another agent of its fleet".to_owned())
    }

    /// Checks that a push that failed on a full volume is retried without another change.
    pub fn transient_failures_are_retried(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        self.nodes[0].set_full(true);
        self.change(&manifests::fleets()[0].clone());
        self.pass(3_000);
        self.nodes[0].set_full(false);
        self.settle(AGREE_MS)
    }

    /// Checks that a pool is added after its members and removed before them.
    pub fn routes_and_members_come_and_go_in_order(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        self.nodes.iter_mut().for_each(|node| node.calm = true);
        for _ in 0..40 {
            self.edit(false);
            self.pass(40);
        }
        self.settle(AGREE_MS)
    }

    /// Checks that a new leader updates every agent from its Hello, including changes made during the failover.
    pub fn a_handover_waits_for_no_heartbeat(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        self.fail_over();
        for namespaces in NAMESPACES {
            manifests::move_kept(&mut self.objects, namespaces[0], &mut self.mark);
        }
        for _ in 0..6 {
            self.edit(false);
        }
        self.until_led()?;
        self.pass(HANDOVER_MS);
        match self.difference() {
            None => Ok(()),
            Some(difference) => Err(format!("{HANDOVER_MS} ms after a handover: {difference}")),
        }
    }

    /// Kills every controller and restarts one.
    pub(super) fn fail_over(&mut self) {
        self.control.restart_only(self.now, &BTreeSet::from([0]));
        self.cut_all();
    }

    fn until_led(&mut self) -> Result<(), String> {
        let end = self.now + 2 * Control::WAIT_MS;
        while self.control.leader().is_none() {
            if self.now > end {
                return Err(format!("no leader within {} ms", 2 * Control::WAIT_MS));
            }
            self.pass(5);
        }
        Ok(())
    }

    /// Checks that a new leader deletes nothing when its Ingress list is empty. With `short_services`, its Service list
    /// is incomplete too.
    pub fn a_new_leader_does_not_believe_a_short_list(&mut self, short_services: bool) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        self.fail_over();
        self.pass(5);
        let silent = |simulation: &mut Simulation, silent| {
            let number = simulation.control.running().map(|process| process.number).next();
            let number = number.ok_or("no controller runs")?;
            let process = simulation.control.get_mut(number).ok_or("no controller runs")?;
            process.watches.silent = silent;
            Ok::<u64, String>(number)
        };
        let number = silent(self, true)?;
        // Only a list that starts after the promotion proves the cache current.
        let end = self.now + Control::WAIT_MS;
        while self.now < end && self.control.running().all(|process| process.leading_epoch().is_none()) {
            self.pass(5);
        }
        let pod = self.control.pod_of(number).ok_or("it is gone")?;
        let own_ms = self.control.own_ms(self.now, pod);
        if let Some(process) = self.control.get_mut(number) {
            process.watches.break_off(own_ms, &mut self.rng);
            process.watches.set_next("Ingress", List::Empty);
            if short_services {
                process.watches.set_next("Service", List::Part(0));
            }
        }
        silent(self, false)?;
        self.pass(500);
        // A watch event must not resume a paused kind.
        for (fleet, namespaces) in NAMESPACES.iter().enumerate() {
            manifests::touch_kept(&mut self.objects, fleet, namespaces[0], &mut self.mark);
        }
        self.pass(3_000);
        self.settle(AGREE_MS)
    }

    fn touch_all(&mut self) {
        for (fleet, namespaces) in NAMESPACES.iter().enumerate() {
            for namespace in namespaces {
                manifests::touch_kept(&mut self.objects, fleet, namespace, &mut self.mark);
                manifests::move_kept(&mut self.objects, namespace, &mut self.mark);
            }
        }
    }

    /// Checks that a follower with stalled watches pushes nothing until it has caught up.
    pub fn a_new_leader_first_learns_what_it_missed(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        let leader = self.control.leader().map(|process| process.number).ok_or("no leader")?;
        self.control.silence_others(leader);
        self.touch_all();
        self.pass(1_000);
        self.control.kill_for_good(leader);
        self.cut_all();
        self.pass(2 * Control::WAIT_MS);
        self.settle(AGREE_MS)
    }

    /// Checks that wrong evidence against a leader that cannot learn of the takeover rolls no agent back.
    pub fn a_leader_deposed_on_wrong_evidence_is_fenced(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        self.pass(200);
        let deposed = self.control.leader().map(|process| process.number).ok_or("no leader")?;
        let follower = self.control.running().map(|process| process.number).find(|number| *number != deposed);
        let pod = self.control.pod_of(deposed).ok_or("it is gone")?;
        self.control.strand(self.now, pod);
        self.control.ledger.wrong_evidence += 1;
        follower.and_then(|number| self.control.get_mut(number)).ok_or("no follower")?.suspect(Evidence::Exited);
        // Much less than a lease duration.
        self.pass(200);
        self.edit_with_two_leaders()
    }

    /// Checks that no agent rolls back when two controllers consider themselves leader.
    pub fn a_deposed_leader_is_fenced(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        let deposed = self.control.leader().map(|process| process.number).ok_or("no leader")?;
        let pod = self.control.pod_of(deposed).ok_or("it is gone")?;
        self.control.strand(self.now, pod);
        self.pass(Control::WAIT_MS);
        self.edit_with_two_leaders()
    }

    fn edit_with_two_leaders(&mut self) -> Result<(), String> {
        let leaders = self.control.running().filter(|process| process.leading_epoch().is_some()).count();
        assert!(leaders == 2, "the deposed leader does not believe that it leads: {leaders} do");
        for _ in 0..6 {
            self.edit(false);
            self.cut_all();
            self.pass(1_500);
        }
        self.settle(AGREE_MS)
    }
}
