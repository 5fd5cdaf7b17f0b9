//! Determines the client from the forwarding headers of trusted proxies.

use std::net::{IpAddr, SocketAddr};

use config::Forwarded;
use http::{HeaderMap, HeaderName};

use crate::{Networks, authority};

/// One connection between the client and this proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hop {
    /// The source address.
    pub address: IpAddr,
    /// Whether it has TLS.
    pub https: bool,
    /// The destination port.
    pub port: u16,
}

/// The peers whose forwarding headers are trusted. The default trusts none.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies {
    proxies: Networks,
    hops: usize,
    header: Option<HeaderName>,
    address_only: bool,
}

impl TrustedProxies {
    /// Builds the set from a listener's options.
    pub fn new(forwarded: Option<&Forwarded>) -> TrustedProxies {
        forwarded.map_or_else(TrustedProxies::default, |forwarded| TrustedProxies {
            proxies: Networks::new(&forwarded.trusted),
            hops: forwarded.hops.into(),
            header: forwarded.header.as_deref().unwrap_or("x-forwarded-for").parse().ok(),
            address_only: forwarded.address_only,
        })
    }

    /// Returns the header that lists client addresses, if any peer is trusted.
    pub fn header(&self) -> Option<&HeaderName> {
        self.header.as_ref()
    }

    /// Returns the header that lists client addresses, if `peer` is trusted.
    pub fn address_header(&self, peer: IpAddr) -> Option<&HeaderName> {
        if self.proxies.contains(peer) { self.header.as_ref() } else { None }
    }

    /// Returns whether `peer` is also trusted for the scheme, host and port.
    pub fn trusts_all_headers(&self, peer: IpAddr) -> bool {
        !self.address_only && self.proxies.contains(peer)
    }

    /// Returns the client's connection. Missing or invalid headers fall back to the peer's values.
    pub fn client(&self, peer: Hop, headers: &HeaderMap) -> Hop {
        let address = self.address(peer.address, headers).to_canonical();
        if !self.trusts_all_headers(peer.address) {
            return Hop { address, ..peer };
        }

        let https = match entries_reversed(headers, "x-forwarded-proto").next() {
            Some(scheme) if scheme.eq_ignore_ascii_case("https") => true,
            Some(scheme) if scheme.eq_ignore_ascii_case("http") => false,
            _ => peer.https,
        };

        let reported = entries_reversed(headers, "x-forwarded-port").next().and_then(|port| port.parse().ok());
        let port = match reported {
            Some(port @ 1..) => port,
            _ if https == peer.https => peer.port,
            // The peer's port belongs to the other scheme.
            _ if https => 443,
            _ => 80,
        };
        Hop { address, https, port }
    }

    /// Returns `X-Forwarded-Host` if it is valid and `peer` is trusted. It is never used for routing.
    pub fn authority<'h>(&self, peer: IpAddr, headers: &'h HeaderMap) -> Option<&'h str> {
        if !self.trusts_all_headers(peer) {
            return None;
        }
        entries_reversed(headers, "x-forwarded-host").next().filter(|reported| authority(reported).is_ok())
    }

    /// Stops at the first untrusted or invalid entry, because all entries before it can be forged.
    fn address(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let Some(header) = self.address_header(peer) else { return peer };
        let mut client = peer;
        for (before, address) in entries_reversed(headers, header.as_str()).map_while(read_address).enumerate() {
            client = address;
            let is_proxy = if self.hops == 0 { self.proxies.contains(address) } else { before + 1 < self.hops };
            if !is_proxy {
                break;
            }
        }
        client
    }
}

/// Iterates over a list header (RFC 9110 section 5.6.1) in reverse, starting with the entry that the peer added.
fn entries_reversed<'h>(headers: &'h HeaderMap, name: &str) -> impl Iterator<Item = &'h str> + use<'h> {
    let entries = headers.get_all(name).into_iter().rev().flat_map(|line| line.as_bytes().rsplit(|b| *b == b','));
    entries.map(|entry| str::from_utf8(entry.trim_ascii()).unwrap_or(""))
}

/// Some load balancers write the port too.
fn read_address(entry: &str) -> Option<IpAddr> {
    entry.parse().or_else(|_| entry.parse().map(|with_port: SocketAddr| with_port.ip())).ok()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn proxies() -> Forwarded {
        Forwarded {
            trusted: vec!["10.0.0.0/8".parse().unwrap()],
            hops: 0,
            header: None,
            address_only: false,
            append: false,
        }
    }

    /// Address, https, port and authority. The names of the headers are without `x-forwarded-`.
    fn resolve(forwarded: &Forwarded, peer: &str, lines: &[(&str, &str)]) -> String {
        let line = |(name, value): &(&str, &str)| {
            (format!("x-forwarded-{name}").parse().unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap())
        };
        let headers: HeaderMap = lines.iter().map(line).collect();
        let (trust, peer) = (TrustedProxies::new(Some(forwarded)), peer.parse().unwrap());
        let Hop { address, https, port } = trust.client(Hop { address: peer, https: false, port: 81 }, &headers);
        format!("{address} {https} {port} {}", trust.authority(peer, &headers).unwrap_or("-"))
    }

    #[test]
    fn the_client_is_the_last_untrusted_address() {
        for (lines, wanted) in [
            (&["6.6.6.6, 1.1.1.1, 10.0.0.2"][..], "1.1.1.1"),
            (&["6.6.6.6", "1.1.1.1", "10.0.0.2"], "1.1.1.1"),
            (&["10.0.0.3,10.0.0.2"], "10.0.0.3"),
            (&["1.1.1.1:4711"], "1.1.1.1"),
            (&["[2001:db8::1]:4711"], "2001:db8::1"),
            (&["::ffff:1.1.1.1, ::ffff:10.0.0.2"], "1.1.1.1"),
            (&["\"ü, 1.1.1.1"], "1.1.1.1"),
            (&["6.6.6.6, unknown, 10.0.0.2"], "10.0.0.2"),
            (&["6.6.6.6,"], "10.0.0.1"),
            (&["6.6.6.6 1.1.1.1"], "10.0.0.1"),
            (&[], "10.0.0.1"),
        ] {
            let lines: Vec<_> = lines.iter().map(|line| ("for", *line)).collect();
            assert_eq!(resolve(&proxies(), "10.0.0.1", &lines), format!("{wanted} false 81 -"), "{lines:?}");
        }
    }

    #[test]
    fn with_a_number_of_hops_the_client_is_counted_from_the_end() {
        for (peer, list, wanted) in [
            ("10.0.0.1", "6.6.6.6, 1.1.1.1, 2.2.2.2", "1.1.1.1"),
            ("10.0.0.1", "6.6.6.6, 10.0.0.3, 10.0.0.2", "10.0.0.3"),
            ("10.0.0.1", "2.2.2.2", "2.2.2.2"),
            ("10.0.0.1", "6.6.6.6, unknown, 2.2.2.2", "2.2.2.2"),
            ("6.6.6.6", "1.1.1.1, 2.2.2.2", "6.6.6.6"),
        ] {
            let resolved = resolve(&Forwarded { hops: 2, ..proxies() }, peer, &[("for", list)]);
            assert_eq!(resolved, format!("{wanted} false 81 -"), "{list}");
        }
    }

    #[test]
    fn only_trusted_headers_are_used() {
        let all = [("for", "1.1.1.1"), ("by", "2.2.2.2"), ("proto", "HTTPS"), ("port", "444"), ("host", "a.test")];
        assert_eq!(resolve(&proxies(), "10.0.0.1", &all), "1.1.1.1 true 444 a.test");
        assert_eq!(resolve(&proxies(), "6.6.6.6", &all), "6.6.6.6 false 81 -");
        let narrow = Forwarded { address_only: true, header: Some("x-forwarded-by".to_owned()), ..proxies() };
        assert_eq!(resolve(&narrow, "10.0.0.1", &all), "2.2.2.2 false 81 -");
    }

    #[test]
    fn scheme_port_and_host_use_only_a_valid_last_entry() {
        for (lines, wanted) in [
            (&[("proto", "https")][..], "true 443 -"),
            (&[("proto", "https, http"), ("port", "1, 2"), ("host", "evil.test, a.test")], "false 2 a.test"),
            (&[("proto", "ftp"), ("port", "0"), ("host", "a.test/@evil.test")], "false 81 -"),
        ] {
            assert_eq!(resolve(&proxies(), "10.0.0.1", lines), format!("10.0.0.1 {wanted}"), "{lines:?}");
        }
    }

    #[test]
    fn a_client_of_a_proxy_that_connects_with_tls_may_have_used_plain_http() {
        let peer = Hop { address: "10.0.0.1".parse().unwrap(), https: true, port: 8443 };
        for (scheme, expected) in [("HTTP", (false, 80)), ("https", (true, 8443)), ("ftp", (true, 8443))] {
            let headers = HeaderMap::from_iter([("x-forwarded-proto".parse().unwrap(), scheme.parse().unwrap())]);
            let client = TrustedProxies::new(Some(&proxies())).client(peer, &headers);
            assert_eq!((client.https, client.port), expected, "{scheme}");
        }
    }
}
