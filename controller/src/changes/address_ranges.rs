//! Compares lists of CIDRs, which can have thousands of entries.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use config::Network;

/// Sorted, disjoint ranges.
#[derive(Clone, Debug, Default)]
pub(super) struct AddressRanges(Vec<RangeInclusive<IpAddr>>);

impl AddressRanges {
    pub(super) fn new(networks: &[Network]) -> AddressRanges {
        let mut ranges: Vec<_> = networks.iter().map(Network::addresses).collect();
        ranges.sort_by_key(|range| (*range.start(), Reverse(*range.end())));
        // Two CIDRs are either disjoint or nested.
        ranges.dedup_by(|next, kept| kept.contains(next.start()));
        AddressRanges(ranges)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether each range of `other` is within one of these.
    pub(super) fn covers(&self, other: &AddressRanges) -> bool {
        other.0.iter().all(|narrow| {
            let before = &self.0[..self.0.partition_point(|wide| wide.start() <= narrow.start())];
            before.last().is_some_and(|wide| wide.contains(narrow.end()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_covers_only_what_is_within_its_entries() {
        let ranges = |list: &[&str]| {
            AddressRanges::new(&serde_json::from_value::<Vec<Network>>(serde_json::json!(list)).unwrap())
        };
        let wide = ranges(&["10.1.0.0/16", "::1/128", "10.0.0.0/8", "192.168.0.0/24"]);
        assert!(wide.covers(&ranges(&["10.2.0.0/16", "192.168.0.255/32", "::1/128"])) && wide.covers(&ranges(&[])));
        for outside in ["9.0.0.0/8", "10.0.0.0/7", "192.168.1.0/24", "::/0"] {
            assert!(!wide.covers(&ranges(&[outside])), "{outside}");
        }
    }
}
