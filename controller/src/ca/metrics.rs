//! Exports when the CA and the controller's serving certificate expire.

use std::time::SystemTime;

use prometheus_client::metrics::gauge::Gauge;

use crate::telemetry::metrics::Registry;

/// A certificate's `notAfter` as a Unix timestamp.
#[derive(Clone, Debug)]
pub(crate) struct ExpiryGauge(Gauge);

impl ExpiryGauge {
    pub(crate) fn for_ca(registry: &mut Registry) -> ExpiryGauge {
        let help = "Unix time at which the signing CA expires; 0 unless the CA is in a Secret";
        ExpiryGauge(registry.add("ca_expiration_timestamp_seconds", &[], help, Gauge::default()))
    }

    pub(crate) fn for_server(registry: &mut Registry) -> ExpiryGauge {
        let help = "Unix time at which the controller's serving certificate expires; it is renewed 12 h earlier";
        ExpiryGauge(registry.add("certificate_expiration_timestamp_seconds", &[], help, Gauge::default()))
    }

    pub(crate) fn set(&self, not_after: SystemTime) {
        let seconds = not_after.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs());
        self.0.set(i64::try_from(seconds).unwrap_or(i64::MAX));
    }
}
