//! Checks the HTTP/1 codec of `scalwsd` against hyper, for any read size.
//!
//! hyper must find the same requests in the received bytes, and in the bytes that the proxy would forward.

use std::cell::RefCell;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, Version};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use scalwsd::protocol::http1::decode::Decoder;
use scalwsd::protocol::http1::{Framing, encode, head};

/// Longer inputs add no coverage.
const INPUT_BYTES_MAX: usize = 8 << 10;
const HEAD_BYTES: u32 = 2 << 10;

/// An in-memory connection that supplies its bytes and discards writes.
struct Wire(Bytes);

impl Read for Wire {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, mut buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let length = self.0.len().min(buffer.remaining());
        buffer.put_slice(&self.0.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl Write for Wire {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// A complete request.
#[derive(Debug, PartialEq)]
struct Seen {
    method: Method,
    body: Vec<u8>,
}

/// Returns the complete requests that hyper finds.
fn hyper_requests(data: &[u8]) -> Vec<Seen> {
    let seen = Rc::new(RefCell::new(Vec::new()));
    let service = service_fn(|request: Request<Incoming>| {
        let (seen, (head, body)) = (Rc::clone(&seen), request.into_parts());
        async move {
            if let Ok(body) = body.collect().await {
                seen.borrow_mut().push(Seen { method: head.method, body: body.to_bytes().into() });
            }
            Ok::<_, Infallible>(Response::new(Empty::<Bytes>::new()))
        }
    });
    let mut builder = http1::Builder::new();
    builder.header_read_timeout(None).half_close(true).max_headers(1_000);
    // Nothing blocks, so repeated polling completes the connection.
    let mut connection = std::pin::pin!(builder.serve_connection(Wire(Bytes::copy_from_slice(data)), service));
    let mut context = Context::from_waker(std::task::Waker::noop());
    let ended = (0..16 * (data.len() + 16)).any(|_| Future::poll(connection.as_mut(), &mut context).is_ready());
    assert!(ended, "a connection whose bytes are over ends");
    seen.take()
}

/// Supplies bytes to the codec in reads of one size.
struct Reader<'a> {
    reads: std::slice::Chunks<'a, u8>,
    input: Bytes,
}

impl Reader<'_> {
    /// Reads until `step` returns a value. Returns `None` after an error or at the end of the bytes.
    fn until<T, E>(&mut self, mut step: impl FnMut(&mut Bytes) -> Result<Option<T>, E>) -> Option<T> {
        loop {
            if let Some(value) = step(&mut self.input).ok()? {
                return Some(value);
            }
            self.input = [&self.input, self.reads.next()?].concat().into();
        }
    }

    fn body(&mut self, framing: Framing) -> Body {
        let mut decoder = Decoder::new(framing);
        let mut body = Body::default();
        let end = self.until(|input| {
            while let Some(frame) = decoder.decode(input)? {
                match frame.into_data() {
                    Ok(data) => body.data.extend(data),
                    Err(frame) => body.trailers = frame.into_trailers().ok(),
                }
            }
            Ok::<_, &str>(decoder.remaining().filter(|left| *left == 0))
        });
        Body { is_complete: end.is_some(), ..body }
    }
}

/// What the decoder returns up to the end of a body or an error. Reads of one byte give it no chunks to join, so
/// comparing read sizes checks the joining.
#[derive(Debug, Default, PartialEq)]
struct Body {
    data: Vec<u8>,
    trailers: Option<HeaderMap>,
    is_complete: bool,
}

/// Returns the complete requests that the proxy accepts, and their encoding for a member.
fn our_requests(data: &[u8], read_size: usize) -> (Vec<Seen>, Vec<u8>) {
    let (mut reader, mut seen, mut out) =
        (Reader { reads: data.chunks(read_size), input: Bytes::new() }, vec![], vec![]);
    while let Some(head::RequestHead { mut request, framing: Ok(framing), keep_alive, .. }) =
        reader.until(|input| head::parse_request(input, HEAD_BYTES))
        // The proxy rejects these and closes the connection.
        && request.method() != Method::CONNECT
        && request.uri().path().starts_with('/')
        && let Body { data: body, is_complete: true, .. } = reader.body(framing)
    {
        scalwsd::protocol::headers::remove_hop_by_hop(request.headers_mut());
        encode::request(&mut out, &request, framing);
        match framing {
            Framing::Chunked if !body.is_empty() => {
                out.extend([format!("{:x}\r\n", body.len()).as_bytes(), &body, b"\r\n"].concat());
            }
            _ => out.extend(&body),
        }
        if framing == Framing::Chunked {
            encode::last_chunk(&mut out, &HeaderMap::new(), &[]);
        }
        seen.push(Seen { method: request.method().clone(), body });
        if !keep_alive {
            break;
        }
    }
    (seen, out)
}

/// Returns the first response as it would be sent to a client, and its body.
fn our_response(data: &[u8], read_size: usize) -> Option<(Vec<u8>, Body)> {
    let mut reader = Reader { reads: data.chunks(read_size), input: Bytes::new() };
    let mut head = reader.until(|input| head::parse_response(input, HEAD_BYTES, &Method::GET))?;
    let mut out = Vec::new();
    // Otherwise the output would depend on the time.
    head.response.headers_mut().insert(http::header::DATE, 0.into());
    encode::response(&mut out, &head.response, Version::HTTP_11, Some(head.framing));
    let lines = head.response.headers().len() + 3;
    assert!(out.iter().filter(|byte| matches!(byte, b'\r' | b'\n')).count() <= 2 * lines, "a field adds a line");
    Some((out, reader.body(head.framing)))
}

/// The bytes are those of one connection.
pub(crate) fn run(data: &[u8]) {
    if data.len() > INPUT_BYTES_MAX {
        return;
    }
    let whole = (our_requests(data, INPUT_BYTES_MAX), our_response(data, INPUT_BYTES_MAX));
    for size in [1, 7] {
        assert_eq!((our_requests(data, size), our_response(data, size)), whole, "reads of {size} bytes differ");
    }
    let (ours, forwarded) = whole.0;
    // Each side rejects some requests that the other accepts, but neither may find a different one.
    let theirs = hyper_requests(data);
    assert!(ours.iter().zip(&theirs).all(|(ours, theirs)| ours == theirs), "{ours:?} and {theirs:?}");
    assert_eq!(hyper_requests(&forwarded), ours, "{}", forwarded.escape_ascii());
}
