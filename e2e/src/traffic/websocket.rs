//! This client sends one WebSocket message and expects its echo (RFC 6455).

use http::header::{CONNECTION, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::FailureKind;

/// The masked and unmasked "Hello" frames of section 5.7.
const HELLO: &[u8] = &[0x81, 0x85, 0x37, 0xfa, 0x21, 0x3d, 0x7f, 0x9f, 0x4d, 0x51, 0x58];
const RESPONSE: &[u8] = b"\x81\x05Hello";
const CLOSE: &[u8] = &[0x88, 0x80, 0, 0, 0, 0];

/// Adds the handshake headers (section 4.1).
pub(super) fn request(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
    headers.insert(SEC_WEBSOCKET_KEY, HeaderValue::from_static("dGhlIHNhbXBsZSBub25jZQ=="));
}

/// Upgrades the connection, sends the message and reads until the server closes.
pub(super) async fn echo(response: Response<Incoming>) -> Result<(), FailureKind> {
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(FailureKind::Status(response.status().as_u16()));
    }
    let stream = hyper::upgrade::on(response).await.map_err(|error| FailureKind::Reset(error.to_string()))?;
    let mut stream = TokioIo::new(stream);
    let came = async {
        stream.write_all(HELLO).await?;
        stream.write_all(CLOSE).await?;
        let mut came = Vec::new();
        stream.read_to_end(&mut came).await?;
        Ok::<_, std::io::Error>(came)
    };
    let came = came.await.map_err(|error| FailureKind::Reset(error.to_string()))?;
    if came.starts_with(RESPONSE) { Ok(()) } else { Err(FailureKind::Reset(format!("unexpected echo {came:?}"))) }
}
