//! Classifies the addresses that a tenant may ask the proxy to connect to.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The metadata services that are not link-local.
const METADATA: [IpAddr; 6] = [
    // Amazon's instance metadata and EKS Pod Identity agent, and Google Cloud.
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    // Alibaba Cloud, Oracle Cloud and Azure.
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(192, 0, 0, 192)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
];

/// Returns the IPv4 address that an IPv4-mapped (RFC 4291 section 2.5.5.2) or NAT64 (RFC 6052 section 2.1) address
/// reaches. Other addresses are unchanged.
pub fn canonical(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(v6) if v6.segments().starts_with(&[0x64, 0xff9b, 0, 0, 0, 0]) => {
            let [.., a, b, c, d] = v6.octets();
            IpAddr::from([a, b, c, d])
        }
        _ => address.to_canonical(),
    }
}

/// Returns why no pool may connect to an address, or `None` if it is allowed.
pub fn forbidden(address: IpAddr, allow_loopback: bool) -> Option<&'static str> {
    let address = canonical(address);
    if address.is_loopback() {
        return (!allow_loopback).then_some("a loopback address");
    }
    match address {
        _ if address.is_unspecified() => Some("the unspecified address"),
        _ if address.is_multicast() => Some("a multicast address"),
        _ if METADATA.contains(&address) => Some("the address of a metadata service"),
        IpAddr::V4(v4) if v4.is_link_local() => Some("a link-local address, used by metadata services"),
        IpAddr::V4(v4) if v4.is_broadcast() || v4.octets()[0] == 0 => Some("not a host address"),
        IpAddr::V6(v6) if v6.is_unicast_link_local() => Some("a link-local address"),
        // IPv4-compatible (RFC 4291 section 2.5.5.1), and NAT64 with a local prefix (RFC 8215).
        IpAddr::V6(v6) if matches!(v6.segments(), [0, 0, 0, 0, 0, 0, ..] | [0x64, 0xff9b, ..]) => {
            Some("an IPv6 address that embeds an IPv4 address")
        }
        _ => None,
    }
}

/// Returns whether an address is globally reachable according to IANA's special-purpose address registries (RFC 6890).
pub fn is_public(address: IpAddr) -> bool {
    let is_special = match canonical(address) {
        IpAddr::V4(v4) => {
            // Shared address space, protocol assignments, benchmarking, and the reserved class E.
            let is_listed =
                matches!(v4.octets(), [100, 64..128, ..] | [192, 0, 0, _] | [198, 18 | 19, ..] | [240..=255, ..]);
            is_listed || v4.is_private() || v4.is_documentation()
        }
        IpAddr::V6(v6) => {
            // Protocol assignments such as Teredo, documentation, and 6to4.
            let is_listed =
                matches!(v6.segments(), [0x2001, 0..0x200 | 0xdb8, ..] | [0x3fff, 0..0x1000, ..] | [0x2002, ..]);
            is_listed || !(0x2000..0x4000).contains(&v6.segments()[0])
        }
    };
    !is_special && forbidden(address, false).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns each address, and the IPv4 addresses also in their IPv6 forms.
    fn all_forms(texts: &str) -> Vec<IpAddr> {
        let forms = |text: &str| {
            if text.contains(':') {
                vec![text.to_owned()]
            } else {
                vec![text.to_owned(), format!("::ffff:{text}"), format!("64:ff9b::{text}")]
            }
        };
        texts.split_whitespace().flat_map(forms).map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn local_and_metadata_addresses_are_forbidden_in_every_form() {
        let special = "0.0.0.0 0.1.2.3 :: 169.254.169.254 fe80::1 224.0.0.1 ff02::1 255.255.255.255 100.100.100.200 \
            192.0.0.192 168.63.129.16 fd00:ec2::254 fd00:ec2::23 fd20:ce::254 ::127.0.0.1 64:ff9b:1::a00:1";
        for address in all_forms(special) {
            assert!(forbidden(address, true).is_some() && !is_public(address), "{address}");
        }
        for address in all_forms("127.0.0.1 127.8.8.8 ::1") {
            assert!(forbidden(address, false).is_some() && !is_public(address), "{address}");
            assert_eq!(forbidden(address, true), None, "{address}");
        }
    }

    #[test]
    fn only_globally_reachable_addresses_are_public() {
        let private = "10.244.0.1 172.31.0.1 192.168.0.1 100.64.0.1 100.127.0.1 198.19.0.1 198.51.100.1 240.0.0.1 \
            fd00:10:244::1 fec0::1 2001:db8::1 2001::1 2002:a00:1::1";
        for address in all_forms(private) {
            assert!(forbidden(address, false).is_none() && !is_public(address), "{address}");
        }
        for address in all_forms("8.8.8.8 100.128.0.1 172.32.0.1 2001:4860::1 2a00::1") {
            assert!(is_public(address), "{address}");
        }
    }
}
