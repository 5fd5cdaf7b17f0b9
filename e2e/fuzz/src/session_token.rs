//! Checks that session tokens and wrapped header values decode to what was encoded.

use config::PoolName;
use scalwsd::forward::session_token::{Token, TokenCodec, split};

/// The input is a client's value of the session header, and then also a backend's.
pub(crate) fn run(data: &[u8]) {
    let pool = PoolName { namespace: "shop".into(), service: "cart".into(), port: 80, variant: String::new() };
    let codec = TokenCodec::new(&pool, 0);

    if let Some((token, value)) = split(data) {
        assert_eq!([token, b"~", value].concat(), data);
        assert_eq!(codec.decode(data), codec.decode(token), "the backend's value has changed the token");
    }

    let token = codec.decode(data).unwrap_or(Token { key: 0, began_ms: None });
    let encoded = codec.encode(token);
    assert_eq!(codec.decode(encoded.as_bytes()), Some(token));

    let wrapped = codec.wrap(token, data);
    assert_eq!(split(&wrapped), Some((encoded.as_bytes(), data)));
    assert_eq!(codec.decode(&wrapped), Some(token));
}
