//! Encodes the redirect with which a follower responds to a ClientHello, in place of a TLS handshake.
//!
//! This redirect is not authenticated. It only changes the order in which an agent tries its configured addresses.

use prost::Message as _;
use proto::v1::NotLeader;

use crate::{limits, wire};

/// The ALPN protocol ID that an agent offers if it can read the redirect. No controller selects it.
///
/// The redirect also begins with it. Its first byte is no TLS content type, so it fails the handshake.
pub(super) const PROTOCOL_ID: &[u8] = b"scalws-redirect";

#[cfg(feature = "server")]
pub(super) fn encode(redirect: &NotLeader) -> Vec<u8> {
    [PROTOCOL_ID, &redirect.encode_length_delimited_to_vec()].concat()
}

/// Returns `None` unless the first bytes of a connection are a whole redirect.
pub(super) fn decode(bytes: &[u8]) -> Option<NotLeader> {
    let NotLeader { leader_address, retry_ms } =
        NotLeader::decode_length_delimited(bytes.strip_prefix(PROTOCOL_ID)?).ok()?;
    Some(NotLeader { leader_address: wire::truncate(leader_address, limits::LEADER_ADDRESS), retry_ms })
}

#[cfg(all(test, feature = "server"))]
mod tests {
    use super::*;

    #[test]
    fn the_format_of_a_redirect_is_stable_and_a_truncated_one_is_not_followed() {
        let redirect = NotLeader { leader_address: "10.0.0.1".to_owned(), retry_ms: 50 };
        let bytes = b"scalws-redirect\x0c\x0a\x0810.0.0.1\x10\x32";
        assert_eq!(encode(&redirect), bytes);
        assert_eq!(decode(bytes), Some(redirect));
        for len in 0..bytes.len() {
            assert_eq!(decode(&bytes[..len]), None, "{len} bytes");
        }
    }

    #[test]
    fn the_address_in_a_redirect_is_bounded() {
        let redirect = NotLeader { leader_address: "é".repeat(1_000), retry_ms: 0 };
        assert_eq!(decode(&encode(&redirect)).unwrap().leader_address.len(), limits::LEADER_ADDRESS);
    }
}
