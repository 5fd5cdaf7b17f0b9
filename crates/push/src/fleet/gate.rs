//! Decides which agents may load which configuration (ADR 0008).
//!
//! A configuration is released to the agents of one `scalwsd` version once one of them, the canary, has acknowledged
//! it. The first idle agent that asks becomes the canary. During a trial of fleet settings, only the agents of the
//! trial get new configurations. Configurations are identified by their serial.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Retry;

/// How long the first canary has before a second one is asked. A session's timer can add 50 ms.
const SECOND_CANARY_MS: u64 = 200;
/// How long an agent that was slow, or whose proxy is down, leaves the place of a canary to others.
const HEAD_START_MS: u64 = 25;
/// How long a connected canary has to respond before it is replaced. A load that hangs is reported earlier.
const RESPONSE_MS: u64 = 120_000;
/// The same for an agent whose proxy was already down, and so is not loading anything.
const DOWN_RESPONSE_MS: u64 = 1_000;

/// The load gate of one fleet. It has no I/O or clock; times are milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Gate {
    agents: BTreeMap<Arc<str>, Member>,
    /// By `scalwsd` version.
    groups: BTreeMap<Arc<str>, Group>,
    trial: Option<Trial>,
    /// Lower serials are never released.
    floor: u64,
    /// Increases whenever a waiting agent may be able to proceed.
    revision: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Member {
    version: Arc<str>,
    /// Whether another canary overtook it the last time that it was one.
    is_slow: bool,
    asking_since: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Group {
    size: usize,
    /// The newest serial that an agent has acknowledged.
    loaded: Option<u64>,
    /// The newest of those that is not part of a trial.
    released: Option<u64>,
    /// At most two.
    canaries: Vec<Canary>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Canary {
    agent: Arc<str>,
    serial: u64,
    since: u64,
    expires: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Trial {
    first_serial: u64,
    agents: BTreeSet<Arc<str>>,
}

impl Gate {
    /// Adds an agent unless it is known.
    pub fn join(&mut self, agent: &Arc<str>, scalwsd_version: &str) {
        if self.agents.contains_key(agent) {
            return;
        }
        let version = Arc::<str>::from(scalwsd_version);
        self.groups.entry(Arc::clone(&version)).or_default().size += 1;
        self.agents.insert(Arc::clone(agent), Member { version, is_slow: false, asking_since: None });
    }

    /// Removes an agent whose stream has closed.
    pub fn leave(&mut self, agent: &str) {
        self.declined(agent);
        let Some(Member { version, .. }) = self.agents.remove(agent) else { return };
        let Some(group) = self.groups.get_mut(&version) else { return };
        group.size -= 1;
        if group.size == 0 {
            self.groups.remove(&version);
        }
    }

    fn group(&mut self, agent: &str) -> Option<&mut Group> {
        self.groups.get_mut(&self.agents.get(agent)?.version)
    }

    fn is_outside_trial(&self, agent: &str, serial: u64) -> bool {
        self.trial.as_ref().is_some_and(|trial| serial >= trial.first_serial && !trial.agents.contains(agent))
    }

    /// Returns the newest serial that the agent may load without being a canary.
    pub fn released(&self, agent: &str) -> Option<u64> {
        let group = self.groups.get(&self.agents.get(agent)?.version)?;
        group.loaded.filter(|serial| !self.is_outside_trial(agent, *serial)).or(group.released)
    }

    /// Returns when the agent may load `serial` as a canary. A change of the gate can alter the result.
    pub fn ask(&mut self, agent: &str, serial: u64, is_down: bool, now: u64) -> Retry {
        if self.is_outside_trial(agent, serial) {
            return Retry::Never;
        }
        let Some(member) = self.agents.get_mut(agent) else { return Retry::Never };
        let Some(group) = self.groups.get_mut(&member.version) else { return Retry::Never };
        group.canaries.retain(|canary| now < canary.expires);
        if group.size == 1 || group.canaries.iter().any(|canary| *canary.agent == *agent) {
            return Retry::Now;
        }
        let vacant_at = match &group.canaries[..] {
            [] => 0,
            [first] => first.since + SECOND_CANARY_MS,
            [first, second, ..] => first.expires.min(second.expires),
        };
        let delay = if member.is_slow || is_down { HEAD_START_MS } else { 0 };
        match vacant_at.max(*member.asking_since.get_or_insert(now)).checked_add(delay) {
            Some(at) if at <= now => Retry::Now,
            Some(at) if vacant_at < u64::MAX => Retry::At(at),
            _ => Retry::Never,
        }
    }

    /// Records that a transfer of `serial` has begun. Unless that is released, the agent is now a canary.
    pub fn sent(&mut self, agent: &Arc<str>, serial: u64, is_down: bool, now: u64) {
        if self.released(agent) >= Some(serial) {
            return;
        }
        let Some(group) = self.group(agent) else { return };
        let expires = now + if is_down { DOWN_RESPONSE_MS } else { RESPONSE_MS };
        group.canaries.retain(|canary| canary.agent != *agent);
        group.canaries.push(Canary { agent: Arc::clone(agent), serial, since: now, expires });
    }

    /// Records an ACK, which releases `serial`.
    pub fn acknowledged(&mut self, agent: &str, serial: u64) {
        let Some(member) = self.agents.get_mut(agent) else { return };
        member.asking_since = None;
        let Some(group) = self.groups.get_mut(&member.version) else { return };
        let before = (group.loaded, group.released, group.canaries.len());
        if serial >= self.floor {
            group.loaded = group.loaded.max(Some(serial));
            if self.trial.as_ref().is_none_or(|trial| serial < trial.first_serial) {
                group.released = group.released.max(Some(serial));
            }
        }
        for canary in group.canaries.extract_if(.., |canary| canary.serial <= serial) {
            if let Some(member) = self.agents.get_mut(&canary.agent) {
                member.is_slow = *canary.agent != *agent;
            }
        }
        self.revision += u64::from(before != (group.loaded, group.released, group.canaries.len()));
    }

    /// Records that a canary is not loading its configuration, so that another agent can take its place.
    pub fn declined(&mut self, agent: &str) {
        let Some(group) = self.group(agent) else { return };
        let before = group.canaries.len();
        group.canaries.retain(|canary| *canary.agent != *agent);
        self.revision += u64::from(group.canaries.len() != before);
    }

    /// Records that a canary's proxy crashed. It keeps its place, so that the crash spreads no further.
    pub fn crashed(&mut self, agent: &str) {
        let canaries = self.group(agent).into_iter().flat_map(|group| &mut group.canaries);
        for canary in canaries.filter(|canary| *canary.agent == *agent) {
            canary.expires = u64::MAX;
        }
    }

    /// Restricts `first_serial` and later ones to `agents`, until [`Gate::end_trial`].
    pub fn begin_trial(&mut self, first_serial: u64, agents: BTreeSet<Arc<str>>) {
        self.trial = Some(Trial { first_serial, agents });
    }

    /// Ends a trial, if there is one. Of its serials, only `newest` can still be released.
    pub fn end_trial(&mut self, newest: u64) {
        if self.trial.take().is_none() {
            return;
        }
        self.withdraw_before(newest);
        for group in self.groups.values_mut() {
            group.released = group.loaded;
        }
        self.revision += 1;
    }

    /// Withdraws all releases below `serial`. Agents then wait for the next ACK of a canary.
    pub fn withdraw_before(&mut self, serial: u64) {
        self.floor = self.floor.max(serial);
        for group in self.groups.values_mut() {
            group.loaded.take_if(|loaded| *loaded < serial);
            group.released.take_if(|released| *released < serial);
        }
    }

    /// Returns whether an agent may still be sent `serial` after newer ones are published.
    pub fn needs(&self, serial: u64) -> bool {
        let is_needed = |group: &Group| {
            [group.loaded, group.released].contains(&Some(serial))
                || group.canaries.iter().any(|canary| canary.serial == serial)
        };
        serial >= self.floor && self.groups.values().any(|group| group.size > 1 && is_needed(group))
    }

    /// Returns a counter that increases with each step that may let a waiting agent proceed.
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }
}
