//! These scenarios disrupt the load gate and a staged rollout of the second fleet, while tenants keep editing.

use status::RolloutState;

use super::manifests::{self, HARMFUL};
use super::node::Node;
use super::scenarios::AGREE_MS;
use super::{Faults, Simulation};

/// What happens during a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    /// Nothing.
    None,
    /// The leader is killed, and a follower takes over.
    Failover,
    /// All controllers are killed, and one restarts.
    Restart,
    /// A new pod starts.
    Join,
    /// A canary's pod is deleted.
    CanaryLeaves,
}

impl Simulation {
    fn blocking(&self, user_agent: &str) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].proxy.blocks(user_agent)).collect()
    }

    fn rollout(&self) -> Option<RolloutState> {
        Some(self.control.leader()?.pipeline.rollout())
    }

    fn disrupt(&mut self, disruption: Disruption, canary: usize) {
        match disruption {
            Disruption::None => {}
            Disruption::Failover => {
                if let Some(leader) = self.control.leader().map(|process| process.number) {
                    self.control.kill_for_good(leader);
                }
                self.cut_all();
            }
            Disruption::Restart => self.fail_over(),
            Disruption::Join => self.nodes.push(Node::new(1, self.nodes.len(), &mut self.readings)),
            Disruption::CanaryLeaves => {
                self.nodes[canary].cut(self.now, 0, &mut self.rng, Faults::default(), &mut self.readings);
                self.serve(canary);
                self.nodes.remove(canary);
            }
        }
    }

    /// Changes the settings, and checks that one proxy has them until the rollout ends as `expected`.
    fn roll_out(&mut self, user_agent: &str, disruption: Disruption, expected: RolloutState) -> Result<(), String> {
        manifests::block_user_agent(&mut self.objects, user_agent);
        let end = self.now + AGREE_MS;
        let mut has_begun = false;
        while !has_begun || self.rollout() != Some(expected) {
            let blocking = self.blocking(user_agent);
            if blocking.len() > 1 || self.now > end {
                return Err(format!("{disruption:?}: the pods {blocking:?} block {user_agent}: {:?}", self.rollout()));
            }
            if !has_begun && let Some(&canary) = blocking.first() {
                has_begun = true;
                let delay = self.rng.below(800);
                self.pass(delay);
                self.disrupt(disruption, canary);
            }
            if self.rng.one_in(100) {
                self.edit(false);
            }
            self.now += 10;
            self.turn();
        }
        self.settle(AGREE_MS)
    }

    /// Checks that harmful settings reach only a canary and stay rolled back, and that harmless ones reach all proxies.
    pub fn only_harmless_settings_are_rolled_out(&mut self, disruption: Disruption) -> Result<(), String> {
        self.nodes.push(Node::new(1, 100, &mut self.readings));
        self.settle(AGREE_MS)?;
        self.roll_out(HARMFUL, disruption, RolloutState::RolledBack)?;
        self.fail_over();
        self.settle(AGREE_MS)?;
        if self.blocking("old-bot").len() + 2 != self.nodes.len() || self.rollout() != Some(RolloutState::RolledBack) {
            return Err(format!("{disruption:?}: the last good settings did not survive a restart"));
        }
        self.roll_out("new-bot", disruption, RolloutState::Complete)?;
        if self.blocking("new-bot").len() + 2 != self.nodes.len() {
            return Err(format!("{disruption:?}: only the pods {:?} have the new settings", self.blocking("new-bot")));
        }
        Ok(())
    }

    /// Checks that a deadly Ingress crashes at most two proxies, and that the other changes arrive.
    pub fn a_crash_reaches_two_proxies(&mut self) -> Result<(), String> {
        self.settle(AGREE_MS)?;
        manifests::add_deadly(&mut self.objects);
        self.disrupt(Disruption::Join, 0);
        for _ in 0..20 {
            self.edit(false);
            self.pass(50);
        }
        self.settle(AGREE_MS)?;
        match self.nodes.iter().filter(|node| node.proxy.crashes > 0).count() {
            1 | 2 => Ok(()),
            crashed => Err(format!("{crashed} proxies crashed")),
        }
    }
}
