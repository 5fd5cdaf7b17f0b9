//! Defines the sample of a proxy's traffic with which a staged rollout compares proxies (ADR 0008).

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The outcomes of the requests in one interval. It is the response to `POST /v1/traffic`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficSample {
    /// By configured host, such as `*.example.com`; at most [`TrafficSample::HOSTS_MAX`].
    pub hosts: BTreeMap<String, Clients>,
    /// The number of requests by status.
    pub statuses: BTreeMap<u16, u64>,
}

/// The clients of a host. Each address maps to one bit, so a busy client counts no more than a quiet one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clients {
    /// The namespace of the first route that matched, or empty if none did.
    pub namespace: String,
    /// The clients that sent a request.
    pub seen: u64,
    /// Those whose latest request failed.
    pub failed: u64,
}

impl TrafficSample {
    /// The maximum number of hosts. Requests to further ones are not counted.
    pub const HOSTS_MAX: usize = 2_048;
    /// The status that stands for a failed TLS handshake, as in the logs of several CDNs.
    pub const HANDSHAKE_FAILED: u16 = 525;

    /// The status that stands for a connection whose first bytes are invalid, so that it names no host.
    pub const UNREADABLE: u16 = 999;

    /// Returns whether a status counts as a failure.
    pub fn is_failure(status: u16) -> bool {
        status >= 400
    }

    /// Counts a request.
    pub fn record(&mut self, host: &str, namespace: &str, client: IpAddr, status: u16) {
        if self.hosts.len() < TrafficSample::HOSTS_MAX && !self.hosts.contains_key(host) {
            self.hosts.insert(host.to_owned(), Clients::default());
        }
        let Some(clients) = self.hosts.get_mut(host) else { return };
        if clients.namespace.is_empty() {
            namespace.clone_into(&mut clients.namespace);
        }
        let bit = 1 << bit_of(client);
        clients.seen |= bit;
        clients.failed = if TrafficSample::is_failure(status) { clients.failed | bit } else { clients.failed & !bit };
        *self.statuses.entry(status).or_default() += 1;
    }
}

/// Adjacent addresses get different bits. An IPv6 client can use any address of its /64 (RFC 8981).
fn bit_of(client: IpAddr) -> u64 {
    let number = match client.to_canonical() {
        IpAddr::V4(address) => u128::from(address.to_bits()),
        IpAddr::V6(address) => address.to_bits() >> 64,
    };
    // The modulus is prime, so that every part of the address matters.
    (number % 61) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_counts_once_with_its_latest_request_and_hosts_are_bounded() {
        let mut sample = TrafficSample::default();
        for (client, status) in
            [("2001:db8::1", 200), ("2001:db8::2", 403), ("10.0.0.2", 502), ("::ffff:10.0.0.2", 200)]
        {
            sample.record("a", "shop", client.parse().unwrap(), status);
        }
        let clients = &sample.hosts["a"];
        assert_eq!((clients.seen.count_ones(), clients.failed.count_ones()), (2, 1));
        (0..5_000).for_each(|host| sample.record(&host.to_string(), "", [10, 0, 0, 1].into(), 200));
        assert_eq!(sample.hosts.len(), TrafficSample::HOSTS_MAX);
    }
}
