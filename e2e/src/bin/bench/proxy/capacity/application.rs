//! The backend of `bench capacity`, which keeps WebSockets, event streams, downloads and uploads open.

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::clients::{Load, ethernet_socket, read_head};

const SERVICE: &str = r#"{"service": "apps/web"}"#;
static FILE_PART: [u8; 64 << 10] = [b'x'; 64 << 10];

/// Serves on the current runtime, and returns the port.
pub(super) fn start() -> io::Result<u16> {
    let socket = ethernet_socket()?;
    // Keeps the machine below `net.ipv4.tcp_mem`, above which the proxy's buffers would shrink too.
    socket.set_send_buffer_size(64 << 10)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    let listener = socket.listen(4_096)?;
    let port = listener.local_addr()?.port();

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    Ok(port)
}

async fn serve(mut stream: TcpStream) -> io::Result<()> {
    let load = loop {
        let head = read_head(&mut stream).await?;
        if let Some(load) = Load::of_request(&head) {
            break load;
        }
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{SERVICE}", SERVICE.len());
        stream.write_all(response.as_bytes()).await?;
    };

    match load {
        Load::Websockets => {
            stream.write_all(b"HTTP/1.1 101 OK\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\n").await?;
            stream.read_u8().await.map(drop)
        }
        Load::EventStreams => {
            let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n";
            stream.write_all(head.as_bytes()).await?;
            let mut events = tokio::time::interval(Duration::from_secs(2));
            loop {
                events.tick().await;
                stream.write_all(b"c\r\ndata: tick\n\n\r\n").await?;
            }
        }
        Load::Downloads => {
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n").await?;
            loop {
                stream.write_all(&FILE_PART).await?;
            }
        }
        Load::Uploads => tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop),
    }
}
