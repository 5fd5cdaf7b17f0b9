//! The certificates that objects are served with, and those that they lack.

use serde::{Deserialize, Serialize};

/// A certificate in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateStatus {
    /// The last second in which it is valid, in UTC (RFC 3339).
    pub not_after: String,
    /// Its Secret, `namespace/name`.
    pub secret: String,
    /// How near its end is.
    pub state: Expiry,
}

/// How near the end of a certificate is. It is served in every state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Expiry {
    /// Not near.
    #[default]
    Valid,
    /// Less than 14 days are left, and less than a fifth of its lifetime: it should have been renewed.
    Expiring,
    /// It is past.
    Expired,
}

impl Expiry {
    /// Every state.
    pub const ALL: [Expiry; 3] = [Expiry::Valid, Expiry::Expiring, Expiry::Expired];

    /// The state at `now` of a certificate with these dates, all in seconds since 1970.
    pub fn at(now: i64, not_before: i64, not_after: i64) -> Expiry {
        // Issuers renew when a third is left, of six days as of ninety.
        let margin = (not_after.saturating_sub(not_before) / 5).min(14 * 86_400);
        match not_after.saturating_sub(now) {
            ..0 => Expiry::Expired,
            left if left < margin => Expiry::Expiring,
            _ => Expiry::Valid,
        }
    }

    /// As it is written.
    pub fn as_str(self) -> &'static str {
        match self {
            Expiry::Valid => "valid",
            Expiry::Expiring => "expiring",
            Expiry::Expired => "expired",
        }
    }
}

/// A host that has the default certificate because its Secret is not there.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct IssuanceCandidate {
    /// The host; it may be a wildcard.
    pub host: String,
    /// The Secret, `namespace/name`.
    pub secret: String,
}

#[cfg(test)]
mod tests {
    use super::Expiry::{self, Expired, Expiring, Valid};

    #[test]
    fn a_certificate_that_is_renewed_in_time_is_never_expiring_however_short_it_lives() {
        for (days, left, wanted) in [
            (6, 2, Valid),
            (6, 1, Expiring),
            (365, 14, Valid),
            (365, 13, Expiring),
            (90, 0, Expiring),
            (90, -1, Expired),
        ] {
            assert_eq!(Expiry::at((days - left) * 86_400, 0, days * 86_400), wanted, "{left} of {days} days are left");
        }
    }
}
