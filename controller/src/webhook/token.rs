//! The API server authenticates itself by a token in the URL path, because by default it has no client certificate.
//!
//! Every replica derives the token from the key of the signing CA, so it changes when the CA is rotated.

use pki::Ca;
use zeroize::Zeroizing;

const CONTEXT: &str = "scalws 2026-12-26 validating webhook: token in the URL path";

/// Returns the token as 64 lowercase hex digits, because a segment of `service.path` must be a DNS subdomain.
pub(super) fn of(ca: &Ca) -> Zeroizing<String> {
    Zeroizing::new(blake3::Hash::from_bytes(*ca.derive_key(CONTEXT)).to_hex().to_string())
}

/// Returns whether `path` is `/` and the token.
pub(super) fn is_in(path: &str, ca: &Ca) -> bool {
    let given = path.strip_prefix('/').and_then(|hex| blake3::Hash::from_hex(hex).ok());
    // `blake3::Hash` compares in constant time.
    given.is_some_and(|given| given == *ca.derive_key(CONTEXT))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn only_the_token_of_the_same_ca_is_accepted() {
        let [first, second] = [(); 2].map(|()| Ca::generate("test", SystemTime::now(), pki::LIFETIME).unwrap());
        let [leader, follower, other] =
            [&first, &first, &second].map(|pem| Ca::from_pem(&pem.certificate_pem, &pem.key_pem).unwrap());
        let path = format!("/{}", *of(&leader));
        assert!(is_in(&path, &follower) && !is_in(&path, &other));
        for wrong in ["", "/", &path[1..], &path[..63], &format!("{path}00")] {
            assert!(!is_in(wrong, &leader), "{wrong}");
        }
    }
}
