//! Truncates digests to keep small messages small.

use proxy_api::Digest;

/// The first 16 bytes of a digest.
///
/// 128 bits are enough to detect bugs and dropped messages. A deliberate collision gains nothing: the content arrives
/// over an authenticated connection, and transfers and heartbeats verify full roots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Prefix(pub(crate) [u8; 16]);

impl Prefix {
    /// The length in bytes.
    pub const LEN: usize = 16;

    /// Returns the prefix of a digest.
    pub fn of(digest: &Digest) -> Prefix {
        let mut prefix = [0; Prefix::LEN];
        prefix.copy_from_slice(&digest.0[..Prefix::LEN]);
        Prefix(prefix)
    }

    /// Returns whether `digest` starts with this prefix.
    pub fn fits(&self, digest: &Digest) -> bool {
        Prefix::of(digest) == *self
    }

    /// Returns the bytes.
    pub fn bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    #[test]
    fn a_prefix_has_sixteen_bytes_and_matches_only_its_digest() {
        let (one, other) = (Digest::of(b"one"), Digest::of(b"other"));
        let prefix = Prefix::of(&one);
        assert!(prefix.fits(&one) && !prefix.fits(&other));
        assert_eq!(wire::prefix(&one.0[..16]), Ok(prefix));
        for length in [0, 15, 17, 32] {
            assert!(wire::prefix(&one.0[..length]).is_err(), "{length} bytes are taken");
        }
    }
}
