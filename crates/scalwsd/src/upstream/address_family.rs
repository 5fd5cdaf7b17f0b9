//! Finds the addresses of a dual-stack backend that a single-stack pod cannot reach.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use rustix::io::Errno;

/// A family is unreachable if none of its first addresses has a route.
const PROBED_MAX: usize = 8;

/// Opens a connected UDP socket. This looks up the route and sends no packet.
pub(super) fn connect_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(address)?;
    Ok(socket)
}

pub(super) fn has_route(address: SocketAddr) -> bool {
    !connect_udp(address).is_err_and(|error| means_no_route(&error))
}

/// Other errors, such as a lack of file descriptors, say nothing about the route.
pub(super) fn means_no_route(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::NETUNREACH | Errno::HOSTUNREACH | Errno::ADDRNOTAVAIL | Errno::AFNOSUPPORT)
    )
}

/// Removes and returns the addresses of one family if only the other is reachable. `addresses` must be sorted.
pub(super) fn take_unreachable(addresses: &mut Vec<SocketAddr>, has_route: fn(SocketAddr) -> bool) -> Vec<SocketAddr> {
    let first_ipv6 = addresses.partition_point(SocketAddr::is_ipv4);
    let (ipv4, ipv6) = addresses.split_at(first_ipv6);
    if ipv4.is_empty() || ipv6.is_empty() {
        return Vec::new();
    }

    let is_reachable = |family: &[SocketAddr]| family.iter().take(PROBED_MAX).copied().any(has_route);
    match (is_reachable(ipv4), is_reachable(ipv6)) {
        (true, false) => addresses.split_off(first_ipv6),
        (false, true) => addresses.drain(..first_ipv6).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_is_removed_only_if_the_other_is_reachable() {
        let [ipv4, ipv6]: [SocketAddr; 2] = ["192.0.2.1:80", "[2001:db8::1]:80"].map(|text| text.parse().unwrap());
        type Routes = fn(SocketAddr) -> bool;
        let cases: [(&[SocketAddr], Routes, &[SocketAddr]); 5] = [
            (&[ipv4, ipv6], |address| address.is_ipv4(), &[ipv4]),
            (&[ipv4, ipv6], |address| address.is_ipv6(), &[ipv6]),
            (&[ipv4, ipv6], |_| true, &[ipv4, ipv6]),
            (&[ipv4, ipv6], |_| false, &[ipv4, ipv6]),
            (&[ipv6], |address| address.is_ipv4(), &[ipv6]),
        ];
        for (all, has_route, expected) in cases {
            let mut kept = all.to_vec();
            let removed = take_unreachable(&mut kept, has_route);
            assert_eq!(kept, expected);
            assert!(all.iter().all(|address| kept.contains(address) != removed.contains(address)));
        }
    }
}
