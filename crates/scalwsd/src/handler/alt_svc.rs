//! Advertises HTTP/3 with the `Alt-Svc` header (RFC 7838), for as long as its UDP port is open.

use std::collections::BTreeMap;

use http::HeaderValue;
use parking_lot::RwLock;

use crate::clock;

/// For this long after a port opens, clients forget it quickly, in case the network does not pass UDP after all.
const TRIAL_NS: u64 = 3_600 * 1_000_000_000;
const TRIAL_MAX_AGE: u32 = 300;
const MAX_AGE: u32 = 86_400;

/// The UDP ports that serve HTTP/3, each with the time when it was opened.
#[derive(Debug, Default)]
pub(crate) struct Http3Ports(RwLock<BTreeMap<u16, u64>>);

impl Http3Ports {
    pub(crate) fn insert(&self, port: u16) {
        self.0.write().insert(port, clock::coarse_ns());
    }

    pub(crate) fn remove(&self, port: u16) {
        self.0.write().remove(&port);
    }

    /// Returns the header for an HTTPS request to `authority` that arrived at the listener on `port`.
    pub(super) fn alt_svc(&self, port: u16, authority: &str) -> Option<HeaderValue> {
        let opened_ns = *self.0.read().get(&port)?;
        header(authority, clock::coarse_ns().saturating_sub(opened_ns))
    }
}

/// The authority has the port that the client dialed, whatever Services and load balancers have mapped it to.
fn header(authority: &str, open_ns: u64) -> Option<HeaderValue> {
    let written_port = authority.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    let port = written_port.unwrap_or(443);
    let max_age = if open_ns < TRIAL_NS { TRIAL_MAX_AGE } else { MAX_AGE };
    HeaderValue::try_from(format!("h3=\":{port}\"; ma={max_age}")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_names_the_dialed_port_and_lasts_longer_after_the_first_hour() {
        assert_eq!(header("a.example", 0).unwrap(), r#"h3=":443"; ma=300"#);
        assert_eq!(header("[2001:db8::1]", TRIAL_NS - 1).unwrap(), r#"h3=":443"; ma=300"#);
        assert_eq!(header("[2001:db8::1]:30443", TRIAL_NS).unwrap(), r#"h3=":30443"; ma=86400"#);
    }
}
