//! Handles Hello: negotiates the protocol, checks the epoch, asks for a permit, then sends Welcome.

use proto::v1::controller_message::Message as ToAgent;
use proto::v1::{Hello, Unsupported, Welcome};
use proxy_api::Digest;

use super::config_lane::ConfigLane;
use super::member_lane::MemberLane;
use super::{Event, HelloFacts, Lanes, OTHER_PROTOCOL, Permit, Phase, Role, ServerSession, target};
use crate::Version;
use crate::fleet::Fleet;
use crate::limits;
use crate::wire::{self, ProtocolError};

/// Maximum length of a version or state, in bytes.
const MAX_FIELD_LEN: usize = 128;

impl ServerSession {
    pub(super) fn hello(&mut self, now: u64, hello: Hello, fleet: &mut Fleet) -> Result<(), ProtocolError> {
        if !matches!(self.phase, Phase::Hello(_)) {
            return Err(ProtocolError("a second Hello"));
        }
        let range = (hello.protocol_min, hello.protocol_max);
        let ours = limits::protocol();
        let facts = facts(hello)?;
        // Discard the state reported on an earlier stream.
        fleet.agent_left(&self.agent.uid);
        self.next_heartbeat = now.saturating_add(self.heartbeat_ms);
        self.events.push(Event::Hello(Box::new(facts.clone())));
        self.hello = Some(facts);
        self.protocol = range.1.min(ours.1);
        let other = self.protocol < range.0.max(ours.0);
        if other {
            self.go_away(ToAgent::Unsupported(Unsupported { what: "protocol".to_owned() }), OTHER_PROTOCOL);
            return Ok(());
        }
        if let Some(redirect) = self.role.redirect() {
            self.go_away(ToAgent::NotLeader(redirect), "not_leader");
        } else if self.role == Role::Leading && fleet.is_published() {
            self.try_welcome(now, fleet);
        } else {
            self.make_lanes(fleet);
            self.phase = Phase::Parked { notified: false };
        }
        Ok(())
    }

    fn make_lanes(&mut self, fleet: &Fleet) {
        let Some(facts) = &self.hello else { return };
        let base = facts.applied.map_or(fleet.empty_root(), |(_, root)| root);
        let mut config = ConfigLane::new(self.agent.uid.clone(), facts.scalwsd_version.clone(), facts.applied, base);
        config.is_proxy_down = facts.scalwsd_state == "down";
        let is_cold = facts.applied.is_none();
        let members = MemberLane::new(facts.member_root, fleet);
        self.lanes = Some(Lanes { config, members, is_cold, reported: None, changes_due: 0, deferred_until: None });
    }

    /// Welcomes the agent if its epoch is acceptable.
    pub(super) fn try_welcome(&mut self, now: u64, fleet: &mut Fleet) {
        let Some(facts) = self.hello.clone() else { return };
        // A later ACK on this stream supersedes Hello.
        let applied = self.applied().or(facts.applied);
        let reported = facts.highest_epoch.max(applied.map_or(0, |(version, _)| version.epoch));
        let ours = fleet.version();
        let beyond = applied.is_some_and(|(version, root)| version > ours || version == ours && root != fleet.root());
        if reported > ours.epoch.saturating_add(limits::EPOCH_JUMP) {
            self.events.push(Event::EpochRejected(reported));
            return self.go_away(ToAgent::Unsupported(Unsupported { what: "epoch".to_owned() }), "unsupported");
        }
        if reported > ours.epoch || beyond {
            if !matches!(self.phase, Phase::Epoch { .. }) {
                self.events.push(Event::EpochReported(reported));
                self.phase = Phase::Epoch { reported, until: now.saturating_add(limits::EPOCH_MS) };
                self.next_heartbeat = self.next_heartbeat.min(now.saturating_add(limits::FIRST_RESPONSE_MS));
            }
            if self.lanes.is_none() {
                self.make_lanes(fleet);
            }
            return;
        }
        // Start the lanes from the current desired state, unless the stream was served before.
        if !self.welcomed {
            self.make_lanes(fleet);
            self.quarantine(&facts.quarantined, fleet);

            if self.lanes.as_ref().is_some_and(|lanes| lanes.is_cold || !lanes.config.base_is_known(fleet)) {
                self.request_permit(now, fleet);
            }
        }
        self.phase = Phase::Welcome;
    }

    /// Takes the permit for a full sync, or schedules the next request. The stream stays open meanwhile.
    pub(super) fn request_permit(&mut self, now: u64, fleet: &Fleet) {
        let is_cold = self.lanes.as_ref().is_some_and(|lanes| lanes.is_cold);
        if let Some(permit) = fleet.full_sync_limit().try_acquire(is_cold) {
            let until = now.saturating_add(limits::PUSH_MS);
            self.permit = Some(Permit { _guard: permit, until, used: false });
            self.permit_retry = None;
            return;
        }

        if self.permit_retry.is_none() {
            self.events.push(Event::AwaitsPermit);
        }
        self.permit_retry = Some(now.saturating_add(self.retry_delay_ms(now)));
    }

    /// Returns a pseudorandom delay of 100 to 1,000 ms, derived from the agent and the time.
    fn retry_delay_ms(&self, now: u64) -> u64 {
        let mut seed = self.agent.uid.as_bytes().to_vec();
        seed.extend_from_slice(&now.to_le_bytes());
        let Digest(bytes) = Digest::of(&seed);
        100 + u64::from(u16::from_le_bytes([bytes[0], bytes[1]])) % 900
    }

    pub(super) fn welcome(&mut self, now: u64, fleet: &mut Fleet) -> ToAgent {
        self.phase = Phase::Live;
        if !self.welcomed && self.applied().is_some() {
            fleet.reconnects.record(now);
        }
        self.welcomed = true;
        self.next_heartbeat = now.saturating_add(self.heartbeat_ms);
        self.events.push(Event::Welcomed);
        let desired = self.lanes.as_ref().map_or(fleet.newest(), |lanes| lanes.config.target(fleet));
        if let Some(lanes) = &mut self.lanes
            && lanes.config.base() == Some(desired.root)
        {
            lanes.config.adopting(desired.version, now);
        }
        ToAgent::Welcome(Welcome {
            epoch: fleet.epoch(),
            protocol: self.protocol,
            heartbeat_ms: self.heartbeat_on_the_wire(),
            target: Some(target(&desired)),
            member_root: wire::raw(&fleet.members().root()),
            agent: self.agent.name.clone(),
        })
    }
}

fn facts(hello: Hello) -> Result<HelloFacts, ProtocolError> {
    let applied = match hello.applied {
        Some(version) => Some((Version::from(version), wire::digest(&hello.applied_root)?)),
        None => None,
    };
    let served = hello.served.iter().take(limits::SERVED_ROOTS);
    Ok(HelloFacts {
        highest_epoch: hello.highest_epoch,
        applied,
        member_root: wire::digest(&hello.member_root)?,
        quarantined: wire::digests(&hello.quarantined, limits::QUARANTINED)?,
        scalwsd_version: wire::truncate(hello.scalwsd_version, MAX_FIELD_LEN),
        scalwsd_state: wire::truncate(hello.scalwsd_state, MAX_FIELD_LEN),
        served: served.map_while(|served| Some((wire::prefix(&served.root).ok()?, served.age_ms))).collect(),
        lacks_rate_limit_store: hello.lacks_rate_limit_store,
    })
}
