//! Checks over random combinations that a body is equal at both ends, or that its receiver sees an error.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use config::UpstreamProtocol;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, Request, Response, Version};
use parking_lot::Mutex;
use testkit::Rng;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Notify;

use crate::backend::scripted;
use crate::client::{connect, until, within};
use crate::fixture::{Fixture, pool};

const MIB: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Framing {
    Length,
    Chunked,
    Trailers,
    /// Chunked, with a wrong `Content-Length`. Only for HTTP/1 responses.
    Both,
}

#[derive(Clone, Copy, Debug)]
struct Message {
    framing: Framing,
    size: usize,
    /// The sender stops halfway: it closes the connection, or resets the stream with NO_ERROR.
    truncated: bool,
    buffered: bool,
}

#[derive(Debug)]
struct Case {
    method: &'static str,
    client: Version,
    backend: UpstreamProtocol,
    request: Message,
    response: Message,
    /// The complete request bodies that the backend received, and whether each had a `Content-Length`.
    received: Mutex<Vec<(usize, bool)>>,
    client_has_head: Notify,
}

impl Message {
    fn random(rng: &mut Rng, framings: &[Framing]) -> Message {
        let size = *rng.pick(&[0, 2, 200_000, MIB, MIB + 1, 2 * MIB + 7]);
        Message {
            framing: *rng.pick(framings),
            size,
            truncated: size > 0 && rng.below(5) == 0,
            buffered: rng.below(2) == 0,
        }
    }

    /// The period is prime, so that reordered or repeated blocks are noticed.
    fn body(self) -> Bytes {
        let period: Vec<u8> = (0..251).collect();
        Bytes::from(period.repeat(self.size / 251 + 1)).slice(..self.size)
    }

    fn sent(self) -> Bytes {
        self.body().slice(..if self.truncated { self.size / 2 } else { self.size })
    }

    /// Returns the framing headers, the end of the head and the body.
    fn http1(self) -> Vec<u8> {
        let (head, end) = match self.framing {
            Framing::Length => {
                return [format!("Content-Length: {}\r\n\r\n", self.size).as_bytes(), &self.sent()].concat();
            }
            Framing::Chunked => ("", "0\r\n\r\n"),
            Framing::Trailers => ("Trailer: x-sum\r\n", "0\r\nx-sum: 1\r\n\r\n"),
            Framing::Both => ("Content-Length: 1\r\n", "0\r\n\r\n"),
        };
        let mut wire = format!("{head}Transfer-Encoding: chunked\r\n\r\n").into_bytes();
        for chunk in self.sent().chunks(50_000) {
            wire.extend_from_slice(&[format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
        }
        wire.extend_from_slice(if self.truncated { b"" } else { end.as_bytes() });
        wire
    }

    fn http2_headers(self) -> HeaderMap {
        (self.framing == Framing::Length)
            .then(|| (http::header::CONTENT_LENGTH, self.size.into()))
            .into_iter()
            .collect()
    }

    /// A reset discards unsent frames, so it waits until the head has `arrived`.
    async fn send_http2(self, mut stream: SendStream<Bytes>, arrived: impl Future) -> Result<(), h2::Error> {
        stream.send_data(self.sent(), !self.truncated && self.framing != Framing::Trailers)?;
        if self.truncated {
            arrived.await;
            stream.send_reset(Reason::NO_ERROR);
        } else if self.framing == Framing::Trailers {
            stream.send_trailers([("x-sum".parse().unwrap(), 1.into())].into_iter().collect())?;
        }
        Ok(())
    }
}

impl Case {
    fn record(&self, body: &[u8], has_length: bool) {
        let size = if body == self.request.body() { body.len() } else { usize::MAX };
        self.received.lock().push((size, has_length));
    }
}

/// Reads lowercase lines up to an empty one.
async fn read_fields(stream: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut fields = String::new();
    while fields != "\r\n" && !fields.ends_with("\r\n\r\n") {
        if stream.read_line(&mut fields).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(fields.to_lowercase())
}

async fn read_http1(stream: &mut BufReader<TcpStream>, head: &str) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    if let Some(length) = head.lines().find_map(|line| line.strip_prefix("content-length: ")) {
        body.resize(length.parse().unwrap(), 0);
        stream.read_exact(&mut body).await?;
    } else if head.contains("transfer-encoding: chunked") {
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).await?;
            let size @ 1.. = usize::from_str_radix(line.trim(), 16).map_err(io::Error::other)? else { break };
            let mut chunk = vec![0; size + 2];
            stream.read_exact(&mut chunk).await?;
            body.extend_from_slice(&chunk[..size]);
        }
        read_fields(stream).await?;
    } else if head.starts_with("http/") {
        stream.read_to_end(&mut body).await?;
    }
    Ok(body)
}

async fn read_http2(mut stream: RecvStream) -> Result<Vec<u8>, h2::Error> {
    let mut body = Vec::new();
    while let Some(data) = stream.data().await.transpose()? {
        stream.flow_control().release_capacity(data.len())?;
        body.extend_from_slice(&data);
    }
    stream.trailers().await.map(|_| body)
}

async fn serve_http1(case: &Case, stream: TcpStream) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let head = read_fields(&mut stream).await?;
    case.record(&read_http1(&mut stream, &head).await?, head.contains("content-length"));
    stream.write_all(&[b"HTTP/1.1 200 OK\r\nConnection: close\r\n", &case.response.http1()[..]].concat()).await
}

async fn serve_http2(case: &Case, stream: TcpStream) -> Result<(), h2::Error> {
    let mut connection = h2::server::handshake(stream).await?;
    let Some((request, mut respond)) = connection.accept().await.transpose()? else { return Ok(()) };
    tokio::spawn(async move { connection.accept().await.map(drop) });
    case.record(&read_http2(request.into_body()).await?, false);
    let mut response = Response::new(());
    *response.headers_mut() = case.response.http2_headers();
    case.response.send_http2(respond.send_response(response, false)?, case.client_has_head.notified()).await
}

/// Returns the status and the body, or `None` if the client sees an error.
async fn exchange(case: &Case, fixture: &Fixture) -> Option<(u16, Vec<u8>)> {
    let stream = connect(fixture.http).await;
    let started = until(|| fixture.worker.proxy.metrics().requests_active.get() > 0);
    if case.client == Version::HTTP_2 {
        let (mut sender, connection) = h2::client::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        let mut request = Request::builder().method(case.method).uri("http://a.example/").body(()).unwrap();
        *request.headers_mut() = case.request.http2_headers();
        let (mut response, body) = sender.send_request(request, false).unwrap();
        // A request that the proxy rejects can end before the gauge shows it.
        let mut early = None;
        let arrived = async {
            tokio::select! {
                () = started => {}
                result = &mut response => early = Some(result),
            }
        };
        case.request.send_http2(body, arrived).await.ok()?;
        let response = match early {
            Some(result) => result.ok()?,
            None => response.await.ok()?,
        };
        case.client_has_head.notify_one();
        return Some((response.status().as_u16(), read_http2(response.into_body()).await.ok()?));
    }
    let mut stream = BufReader::new(stream);
    let line = format!("{} / {:?}\r\nHost: a.example\r\n", case.method, case.client);
    stream.write_all(&[line.as_bytes(), &case.request.http1()].concat()).await.ok()?;
    if case.request.truncated {
        stream.shutdown().await.ok()?;
    }
    let head = read_fields(&mut stream).await.ok()?;
    case.client_has_head.notify_one();
    Some((head[9..12].parse().unwrap(), read_http1(&mut stream, &head).await.ok()?))
}

fn random_case(rng: &mut Rng) -> Case {
    use Framing::{Both, Chunked, Length, Trailers};
    let client = *rng.pick(&[Version::HTTP_10, Version::HTTP_11, Version::HTTP_11, Version::HTTP_2, Version::HTTP_2]);
    let framings: &[_] = if client == Version::HTTP_10 { &[Length] } else { &[Length, Chunked, Trailers] };
    Case {
        method: rng.pick::<&str>(&["GET", "POST", "PUT", "DELETE", "PROPFIND"]),
        client,
        backend: *rng.pick(&[UpstreamProtocol::Http1, UpstreamProtocol::Http1, UpstreamProtocol::H2]),
        request: Message::random(rng, framings),
        response: Message::random(rng, &[Length, Chunked, Trailers, Both]),
        received: Mutex::default(),
        client_has_head: Notify::new(),
    }
}

/// Runs random cases with these buffer budgets in bytes, and returns how many got 503.
async fn check(memory: u64, disk: u64) -> usize {
    let (mut fixture, mut rng) = (Fixture::with_buffers(memory, disk).await, Rng::new(memory ^ disk));
    let (mut cases, mut unavailable) = (Vec::new(), 0);
    for _ in 0..testkit::scaled(150, 5_000) {
        let case = Arc::new(random_case(&mut rng));
        let served = Arc::clone(&case);
        let (address, _) = scripted(move |_, stream| {
            let case = Arc::clone(&served);
            async move {
                match case.backend {
                    UpstreamProtocol::H2 => drop(serve_http2(&case, stream).await),
                    _ => drop(serve_http1(&case, stream).await),
                }
            }
        })
        .await;
        let Case { request, response, .. } = *case;
        let options = |f: &mut config::ForwardAction| {
            (f.options.stream_request, f.options.buffer_response) = (!request.buffered, response.buffered);
        };
        fixture.serve("a.example", &[&address], options).await;
        fixture.commit([pool("a.example", case.backend)]).await;
        let result = within(exchange(&case, &fixture)).await;
        until(|| fixture.worker.proxy.metrics().requests_active.get() == 0).await;
        let is_buffered = request.buffered && case.backend == UpstreamProtocol::Http1;
        let forwarded = match &result {
            Some((503, _)) => {
                assert!(is_buffered && request.framing != Framing::Length, "{case:?}");
                unavailable += 1;
                false
            }
            _ if request.truncated || response.truncated => {
                assert!(result.is_none_or(|(status, _)| status != 200), "a truncated body looks complete: {case:?}");
                !request.truncated
            }
            _ => {
                assert!(result == Some((200, response.body().to_vec())), "{:?}: {case:?}", result.map(|it| it.0));
                true
            }
        };
        cases.push((case, forwarded, is_buffered));
    }
    // Checked last, so that a backend has had time to mistake a truncated body for a complete one.
    for (case, forwarded, is_buffered) in cases {
        let received = case.received.lock().clone();
        assert_eq!(received.len(), usize::from(forwarded), "{case:?}");
        let needs_length = is_buffered && (case.request.size > 0 || case.method != "GET");
        let is_right =
            |(size, has_length): &(usize, bool)| *size == case.request.size && (*has_length || !needs_length);
        assert!(received.iter().all(is_right), "{case:?}");
    }
    unavailable
}

#[tokio::test]
async fn bodies_arrive_whole_or_fail_visibly() {
    assert_eq!(check(32 << 20, 1 << 30).await, 0);
}

#[tokio::test]
async fn a_lack_of_memory_changes_nothing() {
    assert_eq!(check(0, 1 << 30).await, 0);
}

#[tokio::test]
async fn a_lack_of_disk_space_fails_only_bodies_without_a_length() {
    assert_ne!(check(1 << 20, 2 << 20).await, 0);
}
