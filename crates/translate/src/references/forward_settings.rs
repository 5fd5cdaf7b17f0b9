//! Combines the settings for forwarding that a route gets from its RoutePolicies and its annotations.
//!
//! A field that is added here applies to Ingresses, HTTPRoutes and GRPCRoutes alike.

use config::{BODY_BYTES_DEFAULT, ForwardAction};

use crate::objects::RoutePolicySpec;

/// The settings of one RoutePolicy or Ingress that become part of a route's action. `None` is a field that it does not
/// set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ForwardSettings {
    /// The maximum size of a request body in bytes. 0 is unlimited.
    pub(crate) body_bytes: Option<u64>,
}

impl ForwardSettings {
    pub(crate) fn of_policy(spec: &RoutePolicySpec) -> ForwardSettings {
        ForwardSettings { body_bytes: spec.max_body_bytes }
    }

    /// Applies all `levels` of a route, outermost first. A field that no level sets keeps the default of the route's
    /// API.
    pub(crate) fn apply(levels: &[&ForwardSettings], forward: &mut ForwardAction) {
        // The smallest limit wins.
        let limits = levels.iter().filter_map(|level| level.body_bytes);
        if let Some(bytes) = limits.min_by_key(|bytes| (*bytes == 0, *bytes)) {
            forward.options.body_bytes = (bytes != BODY_BYTES_DEFAULT).then_some(bytes);
        }
    }
}
