//! Tests IP addresses against a set of networks by binary search.

use std::net::IpAddr;

use config::Network;

/// Sorted ranges of addresses that do not overlap, for each family.
#[derive(Clone, Debug, Default)]
pub struct Networks {
    v4: Box<[(u32, u32)]>,
    v6: Box<[(u128, u128)]>,
}

impl Networks {
    /// Builds the set.
    pub fn new(networks: &[Network]) -> Networks {
        let mut v4 = Vec::new();
        let mut v6 = Vec::new();
        for network in networks {
            match network.addresses().into_inner() {
                (IpAddr::V4(first), IpAddr::V4(last)) => v4.push((first.to_bits(), last.to_bits())),
                (IpAddr::V6(first), IpAddr::V6(last)) => v6.push((first.to_bits(), last.to_bits())),
                // Both ends always have the same address family.
                _ => {}
            }
        }
        Networks { v4: merged(v4), v6: merged(v6) }
    }

    /// Returns whether `address` is in the set. IPv4-mapped addresses are treated as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        match address.to_canonical() {
            IpAddr::V4(address) => within(&self.v4, address.to_bits()),
            IpAddr::V6(address) => within(&self.v6, address.to_bits()),
        }
    }
}

fn merged<T: Ord + Copy>(mut ranges: Vec<(T, T)>) -> Box<[(T, T)]> {
    ranges.sort_unstable();
    ranges.dedup_by(|next, kept| {
        let overlaps = next.0 <= kept.1;
        if overlaps {
            kept.1 = kept.1.max(next.1);
        }
        overlaps
    });
    ranges.into()
}

fn within<T: Ord + Copy>(ranges: &[(T, T)], address: T) -> bool {
    ranges.get(ranges.partition_point(|(_, last)| *last < address)).is_some_and(|(first, _)| *first <= address)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_set_agrees_with_trying_every_network(drawn in prop::collection::vec((any::<bool>(), any::<u8>(), 0..8u8), 0..12)) {
            let address = |v4: bool, n: u8| if v4 { format!("10.0.0.{n}") } else { format!("::a00:{n:x}") };
            let network = |(v4, n, bits): (bool, u8, u8)| format!("{}/{}", address(v4, n), if v4 { 32 } else { 128 } - bits);
            let networks: Vec<Network> = drawn.into_iter().map(|one| network(one).parse().unwrap()).collect();
            let set = Networks::new(&networks);
            for text in (0..=255).flat_map(|n| [address(true, n), address(false, n)]) {
                let ip: IpAddr = text.parse().unwrap();
                prop_assert_eq!(set.contains(ip), networks.iter().any(|net| net.addresses().contains(&ip)), "{}", ip);
            }
        }
    }
}
