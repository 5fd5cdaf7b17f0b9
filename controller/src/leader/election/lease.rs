//! Defines the fields of a `coordination.k8s.io/v1` Lease that the election uses.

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
