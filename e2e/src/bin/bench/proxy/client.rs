//! A minimal HTTP/1.1 and HTTP/2 client that sends evenly spaced requests.
//!
//! `h2load --rps` has one timer per connection. The timers fire together from the start, or after the first pause of
//! the machine, and the resulting batches make every proxy look cheaper by a random amount.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use e2e::http2_frames::{
    ACK, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, PING, RST_STREAM, SETTINGS, WINDOW_UPDATE, frame, preface,
};
use e2e::process::TIMEOUT;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::servers::{BODY, GRPC_HOST, PLAIN_HOST, Server, TLS_HOST};
use crate::stats::Samples;

/// A gRPC message of 11 bytes, which the backend echoes.
const MESSAGE: &[u8] = b"\0\0\0\0\x0b\x0a\x09benchmark";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Plain,
    Tls,
    /// HTTP/2 with TLS.
    Http2,
    /// A unary call with TLS, forwarded over HTTP/2.
    Grpc,
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// A connection with at most one request in flight.
pub(super) struct Connection {
    protocol: Protocol,
    socket: TcpStream,
    stream: Box<dyn Stream>,
    /// The next HTTP/2 stream ID.
    next_id: u32,
    unparsed: Vec<u8>,
    body: Vec<u8>,
    sent: Instant,
}

/// Opens `count` connections, each of which has completed one request.
pub(super) fn connect(server: &Server, protocol: Protocol, count: usize) -> Result<Vec<Connection>> {
    // Offering one version, cipher suite and group makes every proxy use the same.
    let provider = CryptoProvider {
        cipher_suites: vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256],
        kx_groups: vec![aws_lc_rs::kx_group::X25519],
        ..aws_lc_rs::default_provider()
    };
    let mut roots = RootCertStore::empty();
    roots.add(server.certificate.der().clone())?;
    let builder = ClientConfig::builder_with_provider(Arc::new(provider));
    let mut tls =
        builder.with_protocol_versions(&[&rustls::version::TLS13])?.with_root_certificates(roots).with_no_client_auth();
    tls.alpn_protocols = vec![if protocol.is_http2() { b"h2".to_vec() } else { b"http/1.1".to_vec() }];
    tls.resumption = rustls::client::Resumption::disabled();
    let tls = Arc::new(tls);
    (0..count).map(|_| Connection::open(server, protocol, &tls)).collect()
}

impl Protocol {
    fn is_http2(self) -> bool {
        matches!(self, Protocol::Http2 | Protocol::Grpc)
    }

    fn host(self) -> &'static str {
        match self {
            Protocol::Plain => PLAIN_HOST,
            Protocol::Tls | Protocol::Http2 => TLS_HOST,
            Protocol::Grpc => GRPC_HOST,
        }
    }
}

impl Connection {
    fn open(server: &Server, protocol: Protocol, tls: &Arc<ClientConfig>) -> Result<Connection> {
        let port = if protocol == Protocol::Plain { server.http } else { server.https };
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let mut stream: Box<dyn Stream> = Box::new(socket.try_clone()?);
        if protocol != Protocol::Plain {
            let session = ClientConnection::new(Arc::clone(tls), protocol.host().try_into()?)?;
            stream = Box::new(StreamOwned::new(session, stream));
        }
        if protocol.is_http2() {
            let window = frame(WINDOW_UPDATE, 0, 0, &(1u32 << 30).to_be_bytes());
            stream.write_all(&[preface(&[]), window].concat())?;
        }
        let (unparsed, body) = (Vec::new(), Vec::new());
        let mut connection = Connection { protocol, socket, stream, next_id: 1, unparsed, body, sent: Instant::now() };
        connection.send()?;
        while !connection.receive()? {
            ensure!(connection.sent.elapsed() < TIMEOUT, "no response within {TIMEOUT:?}");
        }
        connection.socket.set_nonblocking(true)?;
        Ok(connection)
    }

    fn send(&mut self) -> Result<()> {
        let (host, id) = (self.protocol.host(), self.next_id);
        let request = match self.protocol {
            Protocol::Plain | Protocol::Tls => {
                format!("GET / HTTP/1.1\r\nHost: {host}\r\nUser-Agent: bench\r\nAccept: */*\r\n\r\n").into_bytes()
            }
            Protocol::Http2 => {
                let block =
                    self.header_block(0x82, &[(":authority", host), ("user-agent", "bench"), ("accept", "*/*")]);
                frame(HEADERS, END_HEADERS | END_STREAM, id, &block)
            }
            Protocol::Grpc => {
                let fields = [(":authority", host), ("content-type", "application/grpc"), ("te", "trailers")];
                let head = frame(HEADERS, END_HEADERS, id, &self.header_block(0x83, &fields));
                [head, frame(DATA, END_STREAM, id, MESSAGE)].concat()
            }
        };
        self.next_id += 2;
        self.sent = Instant::now();
        Ok(self.stream.write_all(&request)?)
    }

    /// Encodes a request for `/` with an indexed method. The first request adds `fields` to the dynamic table, and
    /// later ones refer to them (RFC 7541 section 6).
    fn header_block(&self, method: u8, fields: &[(&str, &str)]) -> Vec<u8> {
        let mut block = vec![method, 0x87, 0x84];
        for (position, (name, value)) in fields.iter().enumerate() {
            if self.next_id == 1 {
                block.extend(
                    [&[0x40, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat(),
                );
            } else {
                block.push(0x80 | (61 + fields.len() - position) as u8);
            }
        }
        block
    }

    /// Reads once and returns whether the response is complete. Anything but the backend's response is an error.
    fn receive(&mut self) -> Result<bool> {
        let mut buffer = [0; 4096];
        match self.stream.read(&mut buffer) {
            Ok(0) => bail!("the proxy closed a connection"),
            Ok(length) => self.unparsed.extend_from_slice(&buffer[..length]),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        if self.protocol.is_http2() {
            return self.parse_frames();
        }
        ensure!(self.unparsed.starts_with(b"HTTP/1.1 200"), "a request failed: {}", self.unparsed.escape_ascii());
        let complete = self.unparsed.ends_with(BODY.as_bytes());
        if complete {
            self.unparsed.clear();
        }
        Ok(complete)
    }

    fn parse_frames(&mut self) -> Result<bool> {
        let mut complete = false;
        while let [a, b, c, kind, flags, _, _, _, _, ref rest @ ..] = self.unparsed[..] {
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            let Some(payload) = rest.get(..length) else { break };
            match kind {
                DATA => self.body.extend_from_slice(payload),
                SETTINGS if flags & ACK == 0 => self.stream.write_all(&frame(SETTINGS, ACK, 0, &[]))?,
                PING if flags & ACK == 0 => self.stream.write_all(&frame(PING, ACK, 0, payload))?,
                RST_STREAM | GOAWAY => bail!("the proxy sent a frame of type {kind}: {}", payload.escape_ascii()),
                _ => {}
            }
            complete |= matches!(kind, DATA | HEADERS) && flags & END_STREAM != 0;
            self.unparsed.drain(..9 + length);
        }
        if complete {
            let expected = if self.protocol == Protocol::Grpc { MESSAGE } else { BODY.as_bytes() };
            ensure!(self.body == expected, "a request failed: {}", self.body.escape_ascii());
            self.body.clear();
        }
        Ok(complete)
    }
}

/// Sends one request per `interval` for `duration`, on the connections in turn, and returns the latencies. A request
/// that could not be sent within its interval is skipped, so that requests never arrive in a burst.
pub(super) fn pace(connections: &mut [Connection], interval: Duration, duration: Duration) -> Result<Samples> {
    let mut idle: VecDeque<_> = connections.iter_mut().collect();
    let mut busy: Vec<&mut Connection> = Vec::new();
    let (mut latencies, mut due, began) = (Samples::default(), Duration::ZERO, Instant::now());
    while due < duration || !busy.is_empty() {
        let now = began.elapsed();
        ensure!(now < duration + TIMEOUT, "no response within {TIMEOUT:?}");
        if now >= due {
            if let Some(connection) = idle.pop_front_if(|_| due < duration) {
                connection.send()?;
                busy.push(connection);
            }
            due = interval * u32::try_from(now.as_nanos() / interval.as_nanos() + 1)?;
        }
        let mut sockets: Vec<_> = busy.iter().map(|it| PollFd::new(&it.socket, PollFlags::IN)).collect();
        let timeout = Timespec::try_from(due.saturating_sub(began.elapsed()))?;
        rustix::io::retry_on_intr(|| poll(&mut sockets, Some(&timeout))).context("poll")?;
        let ready: Vec<usize> = (0..sockets.len()).rev().filter(|at| !sockets[*at].revents().is_empty()).collect();
        for at in ready {
            if busy[at].receive()? {
                latencies.add(busy[at].sent.elapsed());
                idle.push_back(busy.swap_remove(at));
            }
        }
    }
    Ok(latencies)
}
