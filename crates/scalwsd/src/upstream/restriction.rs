//! Keeps the subrequests of a namespace away from private addresses and from the endpoints of other namespaces.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use config::{MemberSetName, address};
use parking_lot::RwLock;
use router::Networks;

/// Stands for every port of an address.
const ALL_PORTS: u16 = 0;

/// The addresses and ports in all member sets, each with the name of its set, which starts with the namespace.
#[derive(Debug, Default)]
pub(crate) struct KnownAddresses(RwLock<BTreeSet<(Ipv6Addr, u16, Arc<str>)>>);

/// Whose Services have an address, from the point of view of one namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    /// Only Services of this namespace.
    ThisNamespace,
    /// A Service of another namespace, even if this namespace lists the address too.
    OtherNamespace,
    /// No member set has the address.
    Unknown,
}

fn key(address: IpAddr) -> Ipv6Addr {
    match address::canonical(address) {
        IpAddr::V4(v4) => v4.to_ipv6_mapped(),
        IpAddr::V6(v6) => v6,
    }
}

impl KnownAddresses {
    /// Replaces the `old` addresses of a set.
    pub(super) fn replace(&self, set: &Arc<str>, old: &[SocketAddr], new: &[SocketAddr]) {
        // Services of several namespaces, and the fleet itself, may share the address of a load balancer or node.
        let by_port =
            set.parse().is_ok_and(|set: MemberSetName| set == MemberSetName::public_addresses(&set.namespace));
        let entry = |address: &SocketAddr| (key(address.ip()), if by_port { address.port() } else { ALL_PORTS });
        let old: BTreeSet<_> = old.iter().map(entry).collect();
        let new: BTreeSet<_> = new.iter().map(entry).collect();

        let mut known = self.0.write();
        for (address, port) in old.difference(&new) {
            known.remove(&(*address, *port, Arc::clone(set)));
        }
        known.extend(new.difference(&old).map(|(address, port)| (*address, *port, Arc::clone(set))));
    }

    /// Returns the owner of an address and port for the namespace whose member sets have names that start with `prefix`.
    fn owner(&self, address: IpAddr, port: u16, prefix: &str) -> Owner {
        let key = key(address);
        let known = self.0.read();

        let mut owner = Owner::Unknown;
        for port in [ALL_PORTS, port] {
            // Names are ASCII, so this range has every set with the address and port.
            let entries = known.range((key, port, Arc::default())..(key, port, "\u{80}".into()));
            let mut sets = entries.map(|(_, _, set)| set);
            let Some(first) = sets.next() else { continue };

            // The names are sorted, so those between the first and the last have their common prefix.
            let last = sets.next_back().unwrap_or(first);
            if !first.starts_with(prefix) || !last.starts_with(prefix) {
                return Owner::OtherNamespace;
            }
            owner = Owner::ThisNamespace;
        }
        owner
    }
}

/// The runtime form of [`config::Restriction`].
#[derive(Clone, Debug)]
pub struct Restriction {
    /// The start of the names of the namespace's member sets.
    prefix: String,
    allow: Networks,
    tcp_ports: Vec<u16>,
    known: Arc<KnownAddresses>,
}

impl Restriction {
    pub(crate) fn new(config: &config::Restriction, known: Arc<KnownAddresses>) -> Restriction {
        let prefix = format!("{}/", config.namespace);
        Restriction { prefix, allow: Networks::new(&config.allow), tcp_ports: config.tcp_ports.clone(), known }
    }

    /// Fails if no request may be sent to `member`. The error says what would allow it.
    pub(super) fn check(&self, member: SocketAddr) -> Result<(), String> {
        let address = address::canonical(member.ip());
        // A pool has a loopback member only in local tests, where all namespaces share that address.
        if address.is_loopback() || self.allow.contains(address) {
            return Ok(());
        }

        let problem = match self.known.owner(address, member.port(), &self.prefix) {
            Owner::ThisNamespace => return Ok(()),
            Owner::OtherNamespace => "belongs to a Service of another namespace",
            Owner::Unknown if !address::is_public(address) => "is not a public address",
            Owner::Unknown if self.tcp_ports.contains(&member.port()) => {
                "may lead to a TCPRoute of the fleet on this port"
            }
            Owner::Unknown => return Ok(()),
        };
        Err(format!(
            "{address} {problem}; use the name of a Service, or ask the fleet owner to add the host of the URL to \
             spec.settings.tenancy.subrequestTargets"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upstream::member_sets::Members;

    #[test]
    fn an_address_must_be_listed_or_public_or_only_in_the_own_namespace() {
        let members = Members::default();
        let put = |set: &str, addresses: &str| members.put(set, addresses.split(' ').map(Arc::from).collect()).unwrap();
        let allow = vec!["10.9.0.0/16".parse().unwrap()];
        let config = config::Restriction { namespace: "own".to_owned(), allow, tcp_ports: Vec::new() };
        let restriction = Restriction::new(&config, Arc::clone(&members.known));
        let allows = |address: &str| restriction.check(SocketAddr::new(address.parse().unwrap(), 443)).is_ok();
        put("own/web%3A80/tcp", "10.0.0.1:80 10.0.0.2:80 10.0.0.3:80");
        put("a/web%3A80/tcp", "10.0.0.2:81 10.9.0.1:80 8.8.8.8:80 8.8.8.8:81 [2a00::1]:80");
        put("own2/web%3A80/tcp", "10.0.0.3:80 10.0.0.4:80");
        for address in ["10.0.0.1", "10.9.0.1", "64:ff9b::10.9.0.2", "8.8.4.4", "2a00::2"] {
            assert!(allows(address), "{address}");
        }
        for address in "10.0.0.2 10.0.0.3 10.0.0.4 10.0.0.5 8.8.8.8 ::ffff:8.8.8.8 64:ff9b::8.8.8.8 2a00::1".split(' ')
        {
            assert!(!allows(address), "{address}");
        }
        put("a/web%3A80/tcp", "8.8.8.8:81 8.8.4.4:80");
        assert!(allows("10.0.0.2") && allows("2a00::1") && !allows("8.8.8.8") && !allows("8.8.4.4"));
        members.remove("a/web%3A80/tcp");
        assert!(allows("8.8.8.8"));
    }

    #[test]
    fn the_public_address_of_a_service_belongs_to_its_namespace_only_on_its_ports() {
        let members = Members::default();
        let put = |namespace: &str, addresses: &str| {
            let set = MemberSetName::public_addresses(namespace).to_string();
            members.put(&set, addresses.split(' ').map(Arc::from).collect()).unwrap()
        };
        let config = config::Restriction { namespace: "own".to_owned(), ..config::Restriction::default() };
        let restriction = Restriction::new(&config, Arc::clone(&members.known));
        let allows = |address: &str| restriction.check(address.parse().unwrap()).is_ok();
        put("own", "8.8.8.8:80 8.8.8.8:81");
        put("other", "8.8.8.8:81 8.8.8.8:65535 [2a00::1]:80");
        members.put("own/web%3A80/tcp", vec!["[2a00::1]:81".into()]).unwrap();
        for address in ["8.8.8.8:80", "8.8.8.8:443", "[2a00::1]:81"] {
            assert!(allows(address), "{address}");
        }
        for address in ["8.8.8.8:81", "[::ffff:8.8.8.8]:65535", "[2a00::1]:80"] {
            assert!(!allows(address), "{address}");
        }
        put("other", "8.8.8.8:80");
        assert!(allows("8.8.8.8:81") && !allows("8.8.8.8:80"));
    }

    #[test]
    fn the_port_of_a_tcp_route_is_denied_at_every_unlisted_public_address() {
        let allow = vec!["8.8.4.4".parse().unwrap()];
        let config = config::Restriction { namespace: "own".to_owned(), allow, tcp_ports: vec![9000] };
        let restriction = Restriction::new(&config, Arc::default());
        let allows = |address: &str| restriction.check(address.parse().unwrap()).is_ok();
        assert!(!allows("8.8.8.8:9000") && !allows("[2a00::1]:9000"));
        assert!(allows("8.8.8.8:443") && allows("8.8.4.4:9000"));
    }
}
