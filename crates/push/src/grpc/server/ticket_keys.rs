//! Rotates the session ticket keys of each fleet, and hands them to its agents (ADR 0029).

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use pki::FleetId;
use proto::v1::controller_message::Message;
use proto::v1::{AgentMessage, ControllerMessage};
use proxy_api::ticket_keys::TicketKeys;

use crate::ticket_keys::{encode, take};

/// The keys of all fleets.
#[derive(Default)]
pub(super) struct FleetKeys(Mutex<HashMap<FleetId, Arc<Mutex<Versioned>>>>);

#[derive(Default)]
struct Versioned {
    keys: TicketKeys,
    /// Increases when a key is added.
    revision: u64,
}

impl FleetKeys {
    /// Returns the state for a new stream of an agent whose certificate names `fleet`.
    pub(super) fn subscribe(&self, fleet: &FleetId) -> KeySubscription {
        let fleet = Arc::clone(self.0.lock().entry(fleet.clone()).or_default());
        KeySubscription { fleet, reported: None, sent: None }
    }

    /// Destroys the expired keys, including those of fleets that have no agents here.
    pub(super) fn expire(&self, now: u64) {
        self.0.lock().retain(|_, fleet| {
            let keys = &mut fleet.lock().keys;
            keys.expire(now);
            !keys.is_empty() || Arc::strong_count(fleet) > 1
        });
    }
}

/// What one stream has reported and received.
pub(super) struct KeySubscription {
    fleet: Arc<Mutex<Versioned>>,
    /// The keys in Hello, from then until Welcome.
    reported: Option<TicketKeys>,
    /// The revision that was sent last; `None` before Welcome.
    sent: Option<u64>,
}

impl KeySubscription {
    /// Takes the keys out of a received message. Only those of the first one count.
    pub(super) fn receive(&mut self, message: &mut AgentMessage, now: u64) {
        let keys = take(&mut message.ticket_keys);
        if self.sent.is_none() {
            self.reported.get_or_insert_with(|| TicketKeys::new(&keys, now));
        }
    }

    /// Adds the fleet's keys to Welcome, and to a leader's heartbeat if they have changed.
    pub(super) fn attach(&mut self, message: &mut ControllerMessage, now: u64) {
        match &message.message {
            Some(Message::Welcome(_)) => self.sent = None,
            Some(Message::Heartbeat(heartbeat)) if heartbeat.target.is_some() => {}
            _ => return,
        }
        let mut fleet = self.fleet.lock();
        let has_learned = fleet.keys.extend(&self.reported.take().unwrap_or_default().export(now), now);
        let has_rotated = fleet.keys.rotate(now, generate);
        fleet.revision += u64::from(has_learned || has_rotated);
        if self.sent != Some(fleet.revision) {
            self.sent = Some(fleet.revision);
            message.ticket_keys = encode(&fleet.keys, now);
        }
    }
}

fn generate() -> Option<[u8; 32]> {
    let mut secret = [0; 32];
    aws_lc_rs::rand::fill(&mut secret).ok()?;
    Some(secret)
}

#[cfg(test)]
mod tests {
    use proto::v1::{Heartbeat, Standby, Target, Welcome};
    use proxy_api::ticket_keys::{ROTATION_MS, TicketKey};

    use super::*;
    use crate::wire;

    fn sent(stream: &mut KeySubscription, message: Message, now: u64) -> Vec<[u8; 32]> {
        let mut message = wire::to_agent(message);
        stream.attach(&mut message, now);
        take(&mut message.ticket_keys).iter().map(|key| key.secret).collect()
    }

    fn welcome(stream: &mut KeySubscription) -> Vec<[u8; 32]> {
        sent(stream, Message::Welcome(Welcome::default()), 0)
    }

    fn heartbeat(stream: &mut KeySubscription, now: u64) -> Vec<[u8; 32]> {
        sent(stream, Message::Heartbeat(Heartbeat { target: Some(Target::default()), ..Heartbeat::default() }), now)
    }

    fn report(stream: &mut KeySubscription, secret: u8) {
        let keys = TicketKeys::new(&[TicketKey { secret: [secret; 32], valid_ms: 2 * ROTATION_MS }], 0);
        stream.receive(&mut AgentMessage { ticket_keys: encode(&keys, 0), ..AgentMessage::default() }, 0);
    }

    #[test]
    fn keys_reach_the_welcomed_agents_of_their_fleet_and_no_others() {
        let all = FleetKeys::default();
        let [mut new, mut old, mut other] = ["a", "a", "b"].map(|name| all.subscribe(&FleetId::new("scalws", name)));
        let first = welcome(&mut new);
        report(&mut old, 7);
        for parked in [Message::Standby(Standby::default()), Message::Heartbeat(Heartbeat::default())] {
            assert!(sent(&mut old, parked, 0).is_empty());
        }
        assert!(heartbeat(&mut new, 0).is_empty(), "a parked agent's keys were learned");
        assert_eq!(welcome(&mut old), [[7; 32], first[0]]);
        assert_eq!(heartbeat(&mut new, 0), [[7; 32], first[0]]);
        report(&mut old, 8);
        assert!(heartbeat(&mut old, 0).is_empty(), "keys were learned after Welcome");
        assert!(matches!(welcome(&mut other)[..], [own] if own != first[0] && own != [7; 32]));
        assert_eq!(heartbeat(&mut new, ROTATION_MS), heartbeat(&mut old, ROTATION_MS));
    }

    #[test]
    fn keys_outlive_the_agents_of_a_fleet_but_not_their_lifetime() {
        let all = FleetKeys::default();
        let keys = || welcome(&mut all.subscribe(&FleetId::new("scalws", "a")));
        let first = keys();
        all.expire(ROTATION_MS);
        assert_eq!(keys(), first);
        all.expire(3 * ROTATION_MS);
        assert!(all.0.lock().is_empty());
    }
}
