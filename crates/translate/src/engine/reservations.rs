//! This index finds the hosts to decide again when a reservation ends, or when its namespace changes.

use std::collections::{BTreeMap, BTreeSet};

use compact_str::CompactString;

use crate::collections::{SmallMap, SmallSet};
use crate::model::HostKey;
use crate::tenancy::reservation::Reservation;

/// The reservations that the decision for each host depends on.
#[derive(Clone, Debug, Default)]
pub(super) struct Reservations {
    by_host: BTreeMap<HostKey, Vec<Reservation>>,
    by_end: BTreeSet<(u32, HostKey)>,
    by_namespace: SmallMap<CompactString, SmallSet<HostKey>>,
}

impl Reservations {
    pub(super) fn set(&mut self, host: &HostKey, new: Vec<Reservation>) {
        for old in self.by_host.remove(host).unwrap_or_default() {
            self.by_end.remove(&(old.until, host.clone()));
            self.by_namespace.remove_nested(&old.namespace, host);
        }

        for reservation in &new {
            self.by_end.insert((reservation.until, host.clone()));
            self.by_namespace.or_default(reservation.namespace.clone()).insert(host.clone(), ());
        }
        if !new.is_empty() {
            self.by_host.insert(host.clone(), new);
        }
    }

    pub(super) fn next_end(&self) -> Option<u32> {
        self.by_end.first().map(|(until, _)| *until)
    }

    pub(super) fn ended(&self, now: u32) -> impl Iterator<Item = &HostKey> {
        self.by_end.iter().take_while(move |(until, _)| *until <= now).map(|(_, host)| host)
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &HostKey> {
        self.by_host.keys()
    }

    pub(super) fn of_namespace<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = &'a HostKey> {
        self.by_namespace.get(namespace).into_iter().flat_map(SmallSet::keys)
    }
}
