//! Defines which htpasswd hashes are accepted.
//!
//! The cost limits keep a verification to about one second: it cannot be canceled, and tenants share its threads.

use std::ops::RangeInclusive;

/// The accepted bcrypt costs.
pub const BCRYPT_COST: RangeInclusive<u32> = 4..=14;
/// The accepted numbers of sha-crypt rounds.
pub const SHA_CRYPT_ROUNDS: RangeInclusive<u32> = 1_000..=1_000_000;
/// The maximum length of an encoded hash, in bytes.
pub const HASH_BYTES_MAX: usize = 256;

/// Returns whether `value` has the form of a supported hash within the cost limits.
pub fn is_supported_hash(value: &[u8]) -> bool {
    let fits = (26..=HASH_BYTES_MAX).contains(&value.len()) && value.iter().all(|b| b.is_ascii_graphic() && *b != b':');
    let Some(Ok(text)) = fits.then(|| std::str::from_utf8(value)) else { return false };
    let within = |number: &str, range: RangeInclusive<u32>| number.parse::<u32>().is_ok_and(|n| range.contains(&n));
    match text.split('$').collect::<Vec<_>>()[..] {
        [sha] => sha.starts_with("{SHA}") || sha.starts_with("{SSHA}"),
        ["", "2a" | "2b" | "2y", cost, rest] => within(cost, BCRYPT_COST) && rest.len() == 53,
        ["", "1" | "apr1" | "5" | "6", _, _] => true,
        ["", "5" | "6", rounds, _, _] => rounds.strip_prefix("rounds=").is_some_and(|n| within(n, SHA_CRYPT_ROUNDS)),
        _ => false,
    }
}
