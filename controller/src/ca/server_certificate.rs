//! Issues and renews the serving certificate of the enrollment and push listeners.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use pki::{BACKDATED, Ca, validity_of};
use push::grpc::tls;

use super::metrics::ExpiryGauge;

/// The certificate is renewed after half of this.
pub(crate) const LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// Issues a certificate and returns the TLS configurations for enrollment and push.
pub(crate) fn slots(ca: &Ca, metrics: &ExpiryGauge) -> anyhow::Result<(tls::TlsSlot, tls::TlsSlot)> {
    let own = ca.server_identity(tls::CONTROLLER_NAME, SystemTime::now(), LIFETIME)?;
    if let Some(leaf) = own.chain.first() {
        metrics.set(validity_of(leaf)?.not_after);
    }
    Ok((tls::slot(tls::enrollment_server(&own)?), tls::slot(tls::push_server(&own, ca.bundle())?)))
}

/// Reissues the certificate when it is due or the CA changes. Returns only on failure.
pub(crate) async fn renew(
    ca: &ArcSwap<Ca>,
    enroll_tls: &tls::TlsSlot,
    push_tls: &tls::TlsSlot,
    metrics: &ExpiryGauge,
) -> anyhow::Error {
    let mut made = SystemTime::now();
    let mut by = ca.load_full();
    loop {
        // Often, because handshakes can fail between a clock jump or CA change and the next check.
        crate::tick::next().await;
        let now = SystemTime::now();
        let present = ca.load_full();
        if !is_due(made, now) && Arc::ptr_eq(&by, &present) {
            continue;
        }
        match slots(&present, metrics) {
            Ok((enroll, push)) => {
                enroll_tls.store(enroll.load_full());
                push_tls.store(push.load_full());
                made = now;
                by = present;
                tracing::info!("renewed the serving certificate");
            }
            Err(error) => return error.context("failed to renew the serving certificate"),
        }
    }
}

/// Uses the wall clock, as verifiers do. It can jump in either direction, and the machine can be suspended.
pub(crate) fn is_due(made: SystemTime, now: SystemTime) -> bool {
    match now.duration_since(made) {
        Ok(age) => age >= LIFETIME / 2,
        Err(back) => back.duration() >= BACKDATED / 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_certificate_is_renewed_after_a_clock_jump_in_either_direction() {
        let (made, hour) = (SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000), Duration::from_secs(3600));
        assert!(!is_due(made, made));
        for hours in 1..=100 {
            // The certificate is valid for a day in both directions.
            let (ahead, back) = (is_due(made, made + hour * hours), is_due(made, made - hour * hours));
            assert_eq!((ahead, back), (hours >= 12, hours >= 12), "{hours} hours");
        }
        assert!(BACKDATED > hour * 2 && LIFETIME > hour * 2, "an hour is nothing");
    }
}
