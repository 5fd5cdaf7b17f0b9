//! Resolves ExternalName hosts in the background and filters out local and cloud metadata addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::member_sets::Targets;

/// A fixed interval, because the system resolver does not expose TTLs.
const REFRESH: Duration = Duration::from_secs(10);
/// The delay after a failed lookup.
const RETRY: Duration = Duration::from_secs(2);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum addresses used per name.
const ADDRESSES_MAX: usize = 64;

/// Keeps DNS names resolved while a pool uses them.
#[derive(Debug, Default)]
pub struct Resolver {
    rules: AddressRules,
    names: Mutex<BTreeMap<(String, String, u16), Weak<Targets>>>,
}

/// Restricts the addresses that a name may resolve to, to prevent server-side request forgery.
#[derive(Clone, Debug, Default)]
pub struct AddressRules {
    /// Allows addresses of this machine. For local testing only.
    pub allow_loopback: bool,
    /// Addresses of this machine.
    pub own: Vec<IpAddr>,
}

impl AddressRules {
    /// Creates rules from the addresses of the local interfaces.
    pub fn for_this_host(allow_loopback: bool) -> AddressRules {
        AddressRules { allow_loopback, own: own_addresses() }
    }

    /// Returns whether `address` may be used as an upstream.
    pub fn allow(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        if address.is_loopback() {
            return self.allow_loopback;
        }
        if address.is_unspecified() || address.is_multicast() || METADATA.contains(&address.to_string().as_str()) {
            return false;
        }
        let special = match address {
            // 0.0.0.0/8 is "this network" (RFC 6890).
            IpAddr::V4(v4) => v4.is_link_local() || v4.is_broadcast() || v4.octets()[0] == 0,
            // ::/96 (IPv4-compatible, RFC 4291) and 64:ff9b::/96 (NAT64, RFC 6052) embed IPv4 addresses.
            IpAddr::V6(v6) => {
                v6.is_unicast_link_local()
                    || v6.segments().starts_with(&[0; 6])
                    || v6.segments().starts_with(&[0x64, 0xff9b])
            }
        };
        !special && (self.allow_loopback || !self.own.contains(&address))
    }
}

/// Metadata services that are not link-local: AWS on IPv6, Alibaba Cloud, Oracle Cloud (old), Azure's host.
const METADATA: [&str; 4] = ["fd00:ec2::254", "100.100.100.200", "192.0.0.192", "168.63.129.16"];

/// Returns the local interface addresses listed in `/proc`.
fn own_addresses() -> Vec<IpAddr> {
    let mut own = Vec::new();
    // Each local address precedes a `/32 host LOCAL` line.
    let text = std::fs::read_to_string("/proc/net/fib_trie").unwrap_or_default();
    let mut last = None;
    for line in text.lines() {
        let line = line.trim();
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse::<IpAddr>().ok();
        } else if line == "/32 host LOCAL" {
            own.extend(last);
        }
    }
    let text = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
    for line in text.lines() {
        let digits = line.split_whitespace().next().unwrap_or_default();
        if let Ok(bits) = u128::from_str_radix(digits, 16) {
            own.push(IpAddr::V6(bits.into()));
        }
    }
    own.sort_unstable();
    own.dedup();
    own
}

impl Resolver {
    /// Creates a resolver.
    pub fn new(rules: AddressRules) -> Resolver {
        Resolver { rules, names: Mutex::default() }
    }

    /// Returns the addresses of `host`, refreshed while they are referenced. They are empty until the first lookup
    /// completes, and always empty without a Tokio runtime (`scalwsd check`).
    ///
    /// Namespaces share no members, so the timeouts and requests of one cannot eject those of another.
    pub fn targets(self: &Arc<Self>, namespace: &str, host: &str, port: u16) -> Arc<Targets> {
        let mut names = self.names.lock();
        names.retain(|_, targets| targets.strong_count() > 0);
        let key = (namespace.to_owned(), host.to_owned(), port);
        if let Some(known) = names.get(&key).and_then(Weak::upgrade) {
            return known;
        }
        let targets = Targets::for_dns_name(format!("{host}:{port}"));
        names.insert(key, Arc::downgrade(&targets));
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(refresh_loop(self.rules.clone(), host.to_owned(), port, Arc::downgrade(&targets)));
        }
        targets
    }
}

async fn refresh_loop(rules: AddressRules, host: String, port: u16, targets: Weak<Targets>) {
    while targets.strong_count() > 0 {
        let found = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host.as_str(), port))).await;
        let pause = match found {
            Ok(Ok(found)) => {
                let Some(targets) = targets.upgrade() else { return };
                let (allowed, refused): (Vec<SocketAddr>, Vec<SocketAddr>) =
                    found.take(ADDRESSES_MAX).partition(|address| rules.allow(address.ip()));
                if !refused.is_empty() {
                    tracing::warn!(name = ?host, ?refused, repeats = true, "ignoring disallowed addresses in a DNS response");
                }
                targets.set(allowed);
                REFRESH
            }
            // Keep the previous addresses during a DNS outage.
            Ok(Err(error)) => {
                tracing::warn!(name = ?host, %error, repeats = true, "DNS lookup failed");
                RETRY
            }
            Err(_) => {
                tracing::warn!(name = ?host, repeats = true, "DNS lookup timed out");
                RETRY
            }
        };
        if let Some(targets) = targets.upgrade() {
            targets.mark_resolved();
            targets.load().iter().for_each(|member| member.sweep());
        }
        tokio::time::sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_metadata_addresses_are_denied() {
        let rules = AddressRules { allow_loopback: false, own: vec!["192.0.2.1".parse().unwrap()] };
        for denied in [
            "127.0.0.1",
            "127.8.8.8",
            "::1",
            "::ffff:127.0.0.1",
            "0.0.0.0",
            "0.1.2.3",
            "::",
            "169.254.169.254",
            "::ffff:169.254.169.254",
            "169.254.1.1",
            "fe80::1",
            "224.0.0.1",
            "ff02::1",
            "255.255.255.255",
            "192.0.2.1",
            "::ffff:192.0.2.1",
            "fd00:ec2::254",
            "100.100.100.200",
            "168.63.129.16",
            "::127.0.0.1",
            "64:ff9b::7f00:1",
        ] {
            assert!(!rules.allow(denied.parse().unwrap()), "{denied}");
        }
        for allowed in ["10.0.0.1", "192.0.2.2", "8.8.8.8", "2001:db8::1", "fd00::1", "100.64.0.1"] {
            assert!(rules.allow(allowed.parse().unwrap()), "{allowed}");
        }
    }

    #[test]
    fn loopback_requires_opt_in() {
        let rules = AddressRules { allow_loopback: true, own: vec!["127.0.0.1".parse().unwrap()] };
        assert!(rules.allow("127.0.0.1".parse().unwrap()));
        assert!(!rules.allow("169.254.169.254".parse().unwrap()));
    }

    #[test]
    fn interface_addresses_are_detected() {
        assert!(own_addresses().contains(&"127.0.0.1".parse().unwrap()));
    }

    #[tokio::test]
    async fn lookups_are_shared_only_between_the_pools_of_a_namespace() {
        let resolver = Arc::new(Resolver::new(AddressRules { allow_loopback: true, own: Vec::new() }));
        let targets = resolver.targets("a", "localhost", 4242);
        assert!(Arc::ptr_eq(&targets, &resolver.targets("a", "localhost", 4242)));
        assert!(!Arc::ptr_eq(&targets, &resolver.targets("b", "localhost", 4242)));
        targets.resolved().await;
        assert!(!targets.load().is_empty(), "localhost was not found");
        assert!(targets.load().iter().all(|m| m.address.ip().is_loopback() && m.address.port() == 4242));
    }
}
