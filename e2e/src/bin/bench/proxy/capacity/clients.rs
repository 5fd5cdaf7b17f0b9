//! The clients of `bench capacity`. Each has its own address and one HTTP/1.1 connection with TLS.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{interval, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::proxy::servers::{Server, TLS_HOST};

/// A client whose request has not begun after this long counts as refused.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// What a client holds open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Load {
    /// Idle WebSockets
    Websockets,
    /// Server-sent events, one every two seconds
    EventStreams,
    /// Downloads at 32 KiB/s
    Downloads,
    /// Uploads at 4 KiB/s
    Uploads,
}

impl Load {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    pub(super) fn of_request(head: &str) -> Option<Load> {
        Load::from_str(head.split(' ').nth(1)?.strip_prefix('/')?, false).ok()
    }

    fn request(self) -> String {
        let (method, fields) = match self {
            Load::Websockets => ("GET", "Upgrade: websocket\r\nConnection: upgrade\r\n"),
            Load::EventStreams => ("GET", "Accept: text/event-stream\r\n"),
            Load::Downloads => ("GET", ""),
            // The interim response tells a refused upload from one that is ended later.
            Load::Uploads => ("POST", "Content-Length: 4000000\r\nExpect: 100-continue\r\n"),
        };
        format!("{method} /{} HTTP/1.1\r\nHost: {TLS_HOST}\r\n{fields}\r\n", self.name())
    }
}

/// Returns a socket with the segment size of Ethernet. The 64 KiB of loopback would inflate the kernel's buffers.
pub(super) fn ethernet_socket() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket2::SockRef::from(&socket).set_tcp_mss(1_460)?;
    Ok(socket)
}

/// Reads a head and possibly some of its body, which no caller needs.
pub(super) async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut head = Vec::with_capacity(1_024);
    while !head.windows(4).any(|bytes| bytes == b"\r\n\r\n") {
        if stream.read_buf(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(String::from_utf8_lossy(&head).into_owned())
}

/// How many clients are in each state.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) opening: AtomicUsize,
    /// Those that never got a successful response.
    pub(super) refused: AtomicUsize,
    /// Those that lost their connection after it.
    pub(super) ended: AtomicUsize,
}

/// The clients of one proxy, which disconnect on drop.
pub(super) struct Clients {
    load: Load,
    port: u16,
    tls: TlsConnector,
    tasks: JoinSet<()>,
    pub(super) counts: Arc<Counts>,
}

impl Clients {
    pub(super) fn new(server: &Server, load: Load) -> Result<Clients> {
        let mut roots = RootCertStore::empty();
        roots.add(server.certificate.der().clone())?;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let mut tls = builder.with_root_certificates(roots).with_no_client_auth();
        tls.resumption = rustls::client::Resumption::disabled();
        Ok(Clients {
            load,
            port: server.https,
            tls: Arc::new(tls).into(),
            tasks: JoinSet::new(),
            counts: Arc::default(),
        })
    }

    /// Returns how many were started.
    pub(super) fn len(&self) -> usize {
        self.tasks.len()
    }

    /// Starts one more.
    pub(super) fn add(&mut self) {
        let address = Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + self.len() as u32);
        let opening = timeout(OPEN_TIMEOUT, open(address, self.port, self.tls.clone(), self.load));
        let (load, counts) = (self.load, Arc::clone(&self.counts));

        counts.opening.fetch_add(1, Ordering::Relaxed);
        self.tasks.spawn(async move {
            let opened = opening.await;
            counts.opening.fetch_sub(1, Ordering::Relaxed);
            let Ok(Ok(stream)) = opened else {
                counts.refused.fetch_add(1, Ordering::Relaxed);
                return;
            };
            let _error = hold(stream, load).await;
            counts.ended.fetch_add(1, Ordering::Relaxed);
        });
    }
}

async fn open(address: Ipv4Addr, port: u16, tls: TlsConnector, load: Load) -> Result<TlsStream<TcpStream>> {
    let socket = ethernet_socket()?;
    socket.set_recv_buffer_size(32 << 10)?;
    socket.set_nodelay(true)?;
    socket.bind((address, 0).into())?;
    let stream = socket.connect((Ipv4Addr::LOCALHOST, port).into()).await?;
    let mut stream = tls.connect(TLS_HOST.try_into()?, stream).await?;

    stream.write_all(load.request().as_bytes()).await?;
    let head = read_head(&mut stream).await?;
    anyhow::ensure!(matches!(head.split(' ').nth(1), Some("100" | "101" | "200")), "{head}");
    Ok(stream)
}

/// Returns when the proxy ends the transfer.
async fn hold(mut stream: TlsStream<TcpStream>, load: Load) -> io::Result<()> {
    let mut seconds = interval(Duration::from_secs(1));
    match load {
        Load::Websockets | Load::EventStreams => while stream.read(&mut [0; 64]).await? > 0 {},
        Load::Downloads => loop {
            seconds.tick().await;
            stream.read_exact(&mut vec![0; 32 << 10]).await?;
        },
        Load::Uploads => loop {
            tokio::select! {
                _ = seconds.tick() => stream.write_all(&[0; 4 << 10]).await?,
                _response = stream.read_u8() => break,
            }
        },
    }
    Ok(())
}
