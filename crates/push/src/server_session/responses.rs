//! Handles an agent's ACKs, NACKs and heartbeat replies.

use std::collections::BTreeSet;

use proto::v1::{Applied, HeartbeatReply, MembersRefused, Refused};
use proxy_api::Digest;

use super::config_lane::AckResult;
use super::{Event, Phase, ServerSession};
use crate::fleet::Fleet;
use crate::rejection::{CRASH_LOOP, CRASHED};
use crate::wire::{self, ProtocolError};
use crate::{Version, limits};

impl ServerSession {
    pub(super) fn applied_message(&mut self, applied: Applied, fleet: &mut Fleet) -> Result<(), ProtocolError> {
        let Some(lanes) = &mut self.lanes else { return Ok(()) };
        let version = Version::from(applied.version.ok_or(ProtocolError("ACK or NACK without a version"))?);
        let root = wire::digest(&applied.root)?;
        let not_live = wire::not_live(applied.not_live)?;
        if lanes.config.agent_applied(version, root, fleet)? == AckResult::Report {
            self.permit = None;
            // The fleet and the handler keep three copies of each name.
            self.not_live_bytes = not_live
                .iter()
                .map(|entry| 3 * (limits::ENTRY_OVERHEAD + entry.resource.len()) + entry.message.len())
                .sum();
            fleet.agent_runs(&self.agent.uid, &root, not_live.iter().map(|entry| entry.resource.clone()));
            let timings = applied.timings.unwrap_or_default();
            self.events.push(Event::Applied { version, root, timings, not_live });
        }
        Ok(())
    }

    pub(super) fn refused_message(
        &mut self,
        now: u64,
        refused: Refused,
        fleet: &mut Fleet,
    ) -> Result<(), ProtocolError> {
        let Some(lanes) = &mut self.lanes else { return Ok(()) };
        let version = Version::from(refused.version.ok_or(ProtocolError("ACK or NACK without a version"))?);
        let root = wire::digest(&refused.root)?;
        let leaves = wire::digests(&refused.leaves, limits::QUARANTINED)?;
        let code = wire::truncate(refused.code, 64);
        let mut message = wire::truncate(refused.message, limits::TEXT);
        let mut transient = refused.transient && code != CRASHED;
        let live_elsewhere =
            if code == CRASHED { fleet.live_elsewhere(&self.agent.uid, &leaves) } else { BTreeSet::new() };
        let blamed: Vec<Digest> = leaves.iter().copied().filter(|leaf| !live_elsewhere.contains(leaf)).collect();
        if !live_elsewhere.is_empty() && blamed.is_empty() {
            // Nothing is quarantined, so the root will not change. Only a retry can recover this agent.
            transient = true;
            message = format!("{message}; retrying without quarantine because it is live on other proxies");
        }
        lanes.config.agent_refused(version, root, transient, now, fleet)?;
        self.permit = None;
        let has_crashed = code == CRASHED || code == CRASH_LOOP;
        fleet
            .with_gate(|gate| if has_crashed { gate.crashed(&self.agent.uid) } else { gate.declined(&self.agent.uid) });
        if code == CRASHED {
            self.quarantine(&blamed, fleet);
        }
        self.events.push(Event::Refused { version, root, code, message, leaves, transient });
        Ok(())
    }

    pub(super) fn members_refused(&mut self, refused: MembersRefused, fleet: &Fleet) -> Result<(), ProtocolError> {
        let Some(lanes) = &mut self.lanes else { return Ok(()) };
        lanes.members.refuse(&refused.set_name, fleet)?;

        let set = wire::truncate(refused.set_name, limits::SET_NAME);
        let code = wire::truncate(refused.code, 64);
        let message = wire::truncate(refused.message, limits::TEXT);
        self.rejection_bytes += 2 * limits::ENTRY_OVERHEAD + set.len() + message.len();
        self.events.push(Event::MembersRefused { set, code, message });
        Ok(())
    }

    /// Quarantines the leaves that are not live on any other agent.
    pub(super) fn quarantine(&mut self, leaves: &[Digest], fleet: &mut Fleet) {
        let live_elsewhere = fleet.live_elsewhere(&self.agent.uid, leaves);
        let leaves: Vec<Digest> = leaves.iter().copied().filter(|leaf| !live_elsewhere.contains(leaf)).collect();
        if leaves.is_empty() {
            return;
        }
        let keys = fleet.quarantine(&leaves);
        if !keys.is_empty() {
            self.events.push(Event::Quarantined { leaves, keys });
        }
    }

    pub(super) fn reply(&mut self, now: u64, reply: HeartbeatReply, fleet: &Fleet) -> Result<(), ProtocolError> {
        let root = wire::digest(&reply.root)?;
        wire::digest(&reply.member_root)?;
        self.events.push(Event::HeartbeatReply { proxy_down: reply.proxy_down });
        if let Some(traffic) = reply.traffic
            && fleet.is_sampled(&self.agent.uid)
        {
            let applied = reply.applied.map(Version::from).unwrap_or_default();
            self.events.push(Event::Traffic { applied, sample: wire::traffic_sample(traffic)? });
        }
        if let Some(lanes) = &mut self.lanes {
            lanes.config.is_proxy_down = reply.proxy_down;
        }
        if let (Phase::Live, Some(lanes)) = (&self.phase, &mut self.lanes) {
            lanes.config.compare(root);
            if reply.applying {
                lanes.config.agent_applies(now);
            }
            // The reply repeats the latest ACK, so that the lane cannot wait for one forever.
            if lanes.members.awaits_ack() {
                lanes.members.acknowledge(reply.member_seq).map(|done| self.report_members(done))?;
            }
        }
        Ok(())
    }
}
