//! Creates and repairs the objects that run a Gateway's own fleet, only on the leader.
//!
//! `plan` computes the objects, `observed` compares them with those on the API server, `reconciler` writes those of
//! one Gateway and `driver` runs a reconciler per Gateway. The Gateway owns the objects, so the garbage collector
//! removes them. The controller deletes only the Deployments that `abandoned` selects, and the objects in a `slot` that
//! the plan leaves empty.

mod abandoned;
mod driver;
mod metrics;
mod observed;
mod plan;
mod reconciler;
mod slot;

pub(crate) use driver::Provisioner;
pub(crate) use metrics::ProvisionMetrics;
