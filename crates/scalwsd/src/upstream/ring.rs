//! Implements multi-probe consistent hashing (Appleton and O'Reilly, 2015), which balances well with a small ring.
//!
//! The results must never change: different proxy versions run side by side, and affinity cookies outlive upgrades.

use std::net::SocketAddr;

use aws_lc_rs::digest::{SHA256, digest};

/// Ring points per member.
pub(crate) const POINTS: usize = 16;
/// Probes per key.
const PROBES: usize = 16;

/// The sorted points, each with its member's index.
#[derive(Debug)]
pub(crate) struct Ring(Box<[(u64, usize)]>);

/// Hashes text to a ring key.
pub(crate) fn key_of(text: &str) -> u64 {
    digest(&SHA256, text.as_bytes()).as_ref().first_chunk().map_or(0, |first| u64::from_be_bytes(*first))
}

/// Returns a member's points. Used as a key, each maps to this member regardless of the other members.
pub(crate) fn points_of(address: SocketAddr) -> impl Iterator<Item = u64> {
    split_mix(key_of(&address.to_string())).take(POINTS)
}

fn numbered_points((number, address): (usize, SocketAddr)) -> impl Iterator<Item = (u64, usize)> {
    points_of(address).map(move |point| (point, number))
}

/// Returns the SplitMix64 sequence (Steele, Lea and Flood, 2014).
fn split_mix(mut state: u64) -> impl Iterator<Item = u64> {
    std::iter::repeat_with(move || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    })
}

impl Ring {
    pub(crate) fn new(members: impl Iterator<Item = SocketAddr>) -> Ring {
        let mut points: Box<[_]> = members.enumerate().flat_map(numbered_points).collect();
        points.sort_unstable();
        Ring(points)
    }

    /// Returns the same ring as [`Ring::new`] for `new`, but hashes only the members that are not in `old`. `self` is
    /// the ring of `old`, and both lists are sorted.
    pub(crate) fn updated(&self, old: &[SocketAddr], new: &[SocketAddr]) -> Ring {
        let mut new_numbers = vec![None; old.len()];
        let mut added = Vec::new();
        for (number, address) in new.iter().enumerate() {
            match old.binary_search(address) {
                Ok(old_number) => new_numbers[old_number] = Some(number),
                Err(_) => added.extend(numbered_points((number, *address))),
            }
        }
        added.sort_unstable();

        // The remaining members keep their order, so their points are still sorted.
        let remaining = self.0.iter().filter_map(|(point, old_number)| Some((*point, new_numbers[*old_number]?)));
        let mut added = added.into_iter().peekable();
        let mut points = Vec::with_capacity(new.len() * POINTS);
        for point in remaining {
            while let Some(earlier) = added.next_if(|added| *added < point) {
                points.push(earlier);
            }
            points.push(point);
        }
        points.extend(added);
        Ring(points.into())
    }

    /// Returns whether `key` is a member's point.
    pub(crate) fn has_point(&self, key: u64) -> bool {
        self.0.binary_search_by_key(&key, |(point, _)| *point).is_ok()
    }

    /// Returns the usable member whose point is the closest successor of any probe.
    pub(crate) fn find(&self, key: u64, usable: impl Fn(usize) -> bool) -> Option<usize> {
        let successor = |probe: u64| {
            let (before, after) = self.0.split_at(self.0.partition_point(|(point, _)| *point < probe));
            let (point, member) = after.iter().chain(before).find(|(_, member)| usable(*member))?;
            Some((point.wrapping_sub(probe), *member))
        };
        std::iter::once(key).chain(split_mix(key)).take(PROBES).map_while(successor).min().map(|(_, member)| member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(number: usize) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, number as u8], 80))
    }

    fn ring(members: usize) -> Ring {
        Ring::new((0..members).map(address))
    }

    fn keys(count: usize) -> impl Iterator<Item = u64> {
        (0..count).map(|number| key_of(&format!("/{number}")))
    }

    #[test]
    fn every_member_gets_about_its_share() {
        for members in [2, 3, 10, 40] {
            let (ring, mut counts) = (ring(members), vec![0; members]);
            keys(500 * members).for_each(|key| counts[ring.find(key, |_| true).unwrap()] += 1);
            assert!(counts.iter().all(|count| (375..600).contains(count)), "not about 500 each: {counts:?}");
        }
    }

    #[test]
    fn adding_or_skipping_a_member_moves_only_its_keys() {
        for members in [0, 1, 2, 7, 100] {
            let (before, after) = (ring(members), ring(members + 1));
            for key in keys(500) {
                let old = before.find(key, |_| true);
                assert!([old, Some(members)].contains(&after.find(key, |_| true)), "a key moved among old members");
                assert_eq!(after.find(key, |member| member != members), old);
            }
        }
    }

    #[test]
    fn the_points_of_a_member_lead_to_it_among_any_others() {
        for ring in [ring(2), ring(200)] {
            assert!(points_of(address(1)).all(|point| ring.has_point(point) && ring.find(point, |_| true) == Some(1)));
        }
    }

    #[test]
    fn every_version_chooses_the_same() {
        let chosen: Vec<_> = keys(12).filter_map(|key| ring(10).find(key, |_| true)).collect();
        assert_eq!(chosen, [0, 0, 1, 4, 9, 9, 2, 9, 6, 5, 8, 8], "an upgrade would move every session");
    }

    #[test]
    fn an_updated_ring_equals_a_new_one() {
        let subset = |bits: usize| Vec::from_iter((0..5).filter(|bit| bits & (1 << bit) != 0).map(address));
        for old in (0..32).map(subset) {
            let ring = Ring::new(old.iter().copied());
            for new in (0..32).map(subset) {
                assert_eq!(ring.updated(&old, &new).0, Ring::new(new.iter().copied()).0, "from {old:?} to {new:?}");
            }
        }
    }

    #[test]
    fn an_update_does_not_hash_a_remaining_member_again() {
        let updated = Ring(Box::new([(7, 0)])).updated(&[address(2)], &[address(1), address(2)]);
        assert_eq!(Vec::from_iter(updated.0.iter().filter(|(_, member)| *member == 1)), [&(7, 1)]);
    }
}
