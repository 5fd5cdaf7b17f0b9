//! A released host stays reserved for its namespace for a while (ADR 0015).
//!
//! Helm and Argo CD delete an object and create it again. A claim that waits for the host must not get it meanwhile.

use compact_str::CompactString;

use super::port_claims::Claim;
use crate::cluster::ClusterState;
use crate::objects::Tenancy;
use crate::owner_table::Row;

/// The default of `tenancy.hostReservationSeconds`.
const DEFAULT_SECONDS: u32 = 3600;

/// The right of a namespace to a host for which it has no claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reservation {
    pub(crate) namespace: CompactString,
    /// When it ends, in Unix seconds.
    pub(crate) until: u32,
    /// When the namespace began to terminate, if it has.
    terminated: Option<u32>,
}

impl Reservation {
    /// Returns the reservation that a row gives if its namespace has no claim. A row that is still held is then released
    /// at the end of this step.
    pub(crate) fn of(row: &Row, tenancy: &Tenancy, cluster: &ClusterState) -> Option<Reservation> {
        let now = cluster.time();
        // A clock that is behind the previous leader's must not reserve anything if the setting is 0.
        let seconds = tenancy.host_reservation_seconds.unwrap_or(DEFAULT_SECONDS);
        let until = if row.is_released { row.since } else { now }.saturating_add(seconds);
        if seconds == 0 || until <= now {
            return None;
        }

        let terminated = match cluster.namespace(&row.namespace) {
            Some(namespace) => namespace.metadata.deletion_timestamp,
            None => cluster.owner_table().termination(&row.namespace),
        };
        Some(Reservation { namespace: row.namespace.clone(), until, terminated })
    }

    /// Returns whether a claim may make `namespace` the owner.
    pub(crate) fn admits(&self, namespace: &str, claim: &Claim) -> bool {
        self.namespace == namespace || self.terminated.is_some_and(|time| claim.created >= i64::from(time))
    }
}
