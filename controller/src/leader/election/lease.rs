//! Defines the fields of a `coordination.k8s.io/v1` Lease that the election uses, and compares its versions.

/// The contents of a Lease. Its timestamps come from the holder's clock and never decide expiry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Record {
    /// `spec.holderIdentity`, or empty if the Lease is free.
    pub holder: String,
    /// The holder's advertised address, from the `scalws.io/address` annotation.
    pub address: String,
    /// `spec.leaseDurationSeconds`, in milliseconds.
    pub lease_ms: u64,
    /// `spec.leaseTransitions`.
    pub transitions: u32,
    /// The `scalws.io/epoch` annotation, or 0 if it is missing or invalid.
    pub epoch: u64,
    /// `spec.acquireTime`, in microseconds since 1970.
    pub acquired_us: i64,
    /// `spec.renewTime`, in microseconds since 1970. It changes with every renewal.
    pub renewed_us: i64,
}

/// A Lease as returned by the API server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Observed {
    /// `metadata.uid`, which changes when the Lease is recreated.
    pub uid: String,
    /// `metadata.resourceVersion`, the precondition for updates.
    pub version: String,
    /// The contents.
    pub record: Record,
}

/// Returns whether the Lease was not renewed between two reads. An unrelated annotation is not a renewal. A lower
/// resourceVersion or a new UID counts as one.
pub(super) fn is_unrenewed(before: Option<&Observed>, after: Option<&Observed>) -> bool {
    let (before, after) = match (before, after) {
        (None, None) => return true,
        (Some(before), Some(after)) => (before, after),
        _ => return false,
    };
    before.uid == after.uid && before.record == after.record && number(before) <= number(after)
}

/// Returns whether `after` is a later version that differs from `before` in nothing but the time of renewal.
pub(super) fn is_renewal(before: Option<&Observed>, after: Option<&Observed>) -> bool {
    let Some((before, after)) = before.zip(after) else { return false };
    let renewed = Record { renewed_us: after.record.renewed_us, ..before.record.clone() };
    let is_later = before.uid == after.uid && number(before) < number(after);
    is_later && after.record == renewed && after.record != before.record
}

fn number(lease: &Observed) -> Option<u64> {
    lease.version.parse().ok()
}
