//! Parses and verifies htpasswd password hashes.

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::password::{BCRYPT_COST, HASH_BYTES_MAX, SHA_CRYPT_ROUNDS};
use md5::{Digest, Md5};
use sha_crypt::{PasswordHashRef, PasswordVerifier, ShaCrypt};
use subtle::ConstantTimeEq;

/// The base64 alphabet of crypt(3).
const DIGITS: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// A supported hash whose cost is within the limits.
pub(super) enum Hash {
    /// `$2a$`, `$2b$` or `$2y$`.
    Bcrypt(Box<str>),
    /// `$5$` or `$6$`.
    ShaCrypt(Box<str>),
    /// `$1$` or `$apr1$`, which differ in that prefix alone.
    Md5Crypt { prefix: &'static str, salt: Box<str>, digest: Box<str> },
    /// `{SHA}`, or `{SSHA}` with a salt.
    Sha1 { digest: [u8; SHA1_OUTPUT_LEN], salt: Box<[u8]> },
}

impl Hash {
    pub(super) fn read(text: &str) -> Option<Hash> {
        if text.len() > HASH_BYTES_MAX {
            return None;
        }

        if let Some(encoded) = text.strip_prefix("{SHA}").or_else(|| text.strip_prefix("{SSHA}")) {
            let bytes = STANDARD.decode(encoded).ok()?;
            let (digest, salt) = bytes.split_first_chunk()?;
            return Some(Hash::Sha1 { digest: *digest, salt: salt.into() });
        }

        let sha_crypt = || PasswordHashRef::new(text).ok().map(|_| Hash::ShaCrypt(text.into()));
        match text.strip_prefix('$')?.split('$').collect::<Vec<_>>()[..] {
            ["2a" | "2b" | "2y", ..] => {
                let cost = text.parse::<bcrypt::HashParts>().ok()?.get_cost();
                if BCRYPT_COST.contains(&cost) { Some(Hash::Bcrypt(text.into())) } else { None }
            }
            ["5" | "6", salt, _] if !salt.starts_with("rounds=") => sha_crypt(),
            ["5" | "6", rounds, _, _] => {
                let rounds = rounds.strip_prefix("rounds=")?.parse().ok()?;
                if SHA_CRYPT_ROUNDS.contains(&rounds) { sha_crypt() } else { None }
            }
            ["1", salt, digest] => Some(Hash::Md5Crypt { prefix: "$1$", salt: salt.into(), digest: digest.into() }),
            ["apr1", salt, digest] => {
                Some(Hash::Md5Crypt { prefix: "$apr1$", salt: salt.into(), digest: digest.into() })
            }
            _ => None,
        }
    }

    /// Returns whether `password` matches. This is slow by design, and compares in constant time.
    pub(super) fn verify(&self, password: &[u8]) -> bool {
        match self {
            Hash::Bcrypt(text) => bcrypt::verify(password, text).unwrap_or(false),
            Hash::ShaCrypt(text) => ShaCrypt::default().verify_password(password, &**text).is_ok(),
            Hash::Md5Crypt { prefix, salt, digest } => {
                md5_digits(md5_crypt(password, prefix, salt.as_bytes())).ct_eq(digest.as_bytes()).into()
            }
            Hash::Sha1 { digest, salt } => {
                let mut sha1 = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
                sha1.update(password);
                sha1.update(salt);
                sha1.finish().as_ref().ct_eq(digest).into()
            }
        }
    }
}

/// Computes md5-crypt as defined by crypt(3).
fn md5_crypt(password: &[u8], prefix: &str, salt: &[u8]) -> [u8; 16] {
    let md5 = |parts: &[&[u8]]| -> [u8; 16] { parts.iter().fold(Md5::new(), Md5::chain_update).finalize().into() };

    let filler: Vec<u8> = md5(&[password, salt, password]).into_iter().cycle().take(password.len()).collect();
    let halves =
        std::iter::successors(Some(password.len()), |length| Some(length / 2)).take_while(|length| *length > 0);
    let bits: Vec<u8> = halves.map(|length| if length % 2 == 1 { 0 } else { password[0] }).collect();
    let mut digest = md5(&[password, prefix.as_bytes(), salt, &filler, &bits]);

    for round in 0..1000 {
        let first = if round % 2 == 1 { password } else { &digest[..] };
        let second = if round % 3 == 0 { &[] } else { salt };
        let third = if round % 7 == 0 { &[] } else { password };
        let last = if round % 2 == 1 { &digest[..] } else { password };
        digest = md5(&[first, second, third, last]);
    }
    digest
}

/// Encodes an md5-crypt digest: permuted bytes as 22 digits, least significant first.
fn md5_digits(digest: [u8; 16]) -> [u8; 22] {
    let number = u128::from_le_bytes([12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11].map(|at| digest[at]));
    std::array::from_fn(|place| DIGITS[(number >> (6 * place)) as usize % 64])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expensive_hashes_are_rejected() {
        let bcrypt = |cost| Hash::read(&format!("$2b${cost}$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy"));
        assert_eq!([14, 15, 31].map(|cost| bcrypt(cost).is_some()), [true, false, false]);
        let sha = |rounds| Hash::read(&format!("$5$rounds={rounds}$fn6nUx.sE0fgz/VX03yrwL05pkenQ/0yTOmQ37f3fd4"));
        assert_eq!(["1000000$s", "1000001$s", "999999999"].map(|rounds| sha(rounds).is_some()), [true, false, false]);
    }
}
