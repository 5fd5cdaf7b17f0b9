//! Converts session ticket keys to and from the field `ticket_keys` of a message.

use bytes::Bytes;
use proto::v1;
use proto::v1::agent_message::Message;
use proxy_api::ticket_keys::{TicketKey, TicketKeys};
use zeroize::Zeroizing;

/// Encodes the keys that have not expired at `now`.
pub(crate) fn encode(keys: &TicketKeys, now: u64) -> Vec<v1::TicketKey> {
    let encode = |key: &TicketKey| v1::TicketKey {
        secret: Bytes::from_owner(Zeroizing::new(key.secret)),
        valid_ms: key.valid_ms,
    };
    keys.export(now).iter().map(encode).collect()
}

/// Removes the keys from a message. Keys of the wrong length are dropped.
pub fn take(field: &mut Vec<v1::TicketKey>) -> Vec<TicketKey> {
    let mut keys = Vec::with_capacity(field.len());
    for v1::TicketKey { secret, valid_ms } in std::mem::take(field) {
        keys.extend(secret[..].try_into().ok().map(|secret| TicketKey { secret, valid_ms }));
    }
    keys
}

/// Adds the keys to a message if it is Hello.
pub fn add_to_hello(message: &mut v1::AgentMessage, keys: &TicketKeys, now: u64) {
    if matches!(message.message, Some(Message::Hello(_))) {
        message.ticket_keys = encode(keys, now);
    }
}
