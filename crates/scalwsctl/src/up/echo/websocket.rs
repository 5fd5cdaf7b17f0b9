//! Echoes WebSocket messages (RFC 6455).

use futures_util::{SinkExt as _, TryStreamExt as _};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Error;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

const MAX_FRAME_BYTES: usize = 1024 * 1024;

/// Echoes text and binary messages until the client closes. The library responds to control frames.
pub(super) async fn echo(stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<(), Error> {
    let config = WebSocketConfig::default().max_frame_size(Some(MAX_FRAME_BYTES));
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await;
    while let Some(message) = socket.try_next().await? {
        if message.is_text() || message.is_binary() {
            socket.send(message).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[tokio::test]
    async fn messages_and_the_close_frame_are_echoed() {
        let (mut client, server) = tokio::io::duplex(1024);
        let echoing = tokio::spawn(echo(server));
        // "Hello" masked, the example of RFC 6455, section 5.7; then close.
        client.write_all(&[0x81, 0x85, 0x37, 0xfa, 0x21, 0x3d, 0x7f, 0x9f, 0x4d, 0x51, 0x58]).await.unwrap();
        client.write_all(&[0x88, 0x80, 1, 2, 3, 4]).await.unwrap();
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"\x81\x05Hello\x88\x00");
        echoing.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn an_oversized_frame_closes_the_connection() {
        let (mut client, server) = tokio::io::duplex(1024);
        client.write_all(&[0x82, 0xff, 0, 0, 0, 0, 0xff, 0, 0, 0, 1, 2, 3, 4]).await.unwrap();
        assert!(echo(server).await.is_err());
    }
}
