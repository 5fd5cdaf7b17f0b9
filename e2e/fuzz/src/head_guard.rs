//! Checks that the head guard agrees with hyper on request boundaries or rejects the request, for any read size.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::{CONNECTION, HeaderValue, TRANSFER_ENCODING};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use scalwsd::protocol::head_guard::{Scanner, Violation};

/// Longer inputs add no coverage.
const INPUT_BYTES_MAX: usize = 8 << 10;

/// An in-memory connection that supplies `data` and discards writes.
struct Wire {
    data: Rc<[u8]>,
    /// The read offset.
    at: Rc<Cell<usize>>,
    /// The read size.
    step: usize,
    scanner: Rc<RefCell<Scanner>>,
}

impl Read for Wire {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, mut buffer: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let at = self.at.get();
        let end = self.data.len().min(at + self.step.min(buffer.remaining()));
        buffer.put_slice(&self.data[at..end]);
        self.scanner.borrow_mut().feed(&self.data[at..end]);
        self.at.set(end);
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

/// A request that hyper passed to the service.
#[derive(Debug, PartialEq)]
struct Seen {
    method: String,
    target: String,
    /// The body, if it was complete.
    body: Option<Bytes>,
    violation: Option<Violation>,
}

/// The byte range of a request head. It is accurate only for one-byte reads.
struct Span {
    start: usize,
    head_end: usize,
}

/// Serves the bytes with hyper and the guard as a connection of `scalwsd` does.
fn serve(data: &Rc<[u8]>, step: usize) -> Vec<(Seen, Span)> {
    let scanner = Rc::new(RefCell::new(Scanner::default()));
    let violations = scanner.borrow().violations();
    let at = Rc::new(Cell::new(0));
    let wire = Wire { data: Rc::clone(data), at: Rc::clone(&at), step, scanner };
    let seen = Rc::new(RefCell::new(Vec::new()));
    let start = Rc::new(Cell::new(0));
    let service = service_fn(|request: Request<Incoming>| {
        let (seen, at, start) = (Rc::clone(&seen), Rc::clone(&at), Rc::clone(&start));
        let number = seen.borrow().len() as u64;
        let violation = violations.violation(number);
        let place = Span { start: start.get(), head_end: at.get() };
        let (head, body) = request.into_parts();
        let (method, target) = (head.method.to_string(), head.uri.to_string());
        seen.borrow_mut().push((Seen { method, target, body: None, violation }, place));
        let coded =
            head.headers.get_all(TRANSFER_ENCODING).iter().any(|one| !one.as_bytes().eq_ignore_ascii_case(b"chunked"));
        let coded = coded || head.headers.get_all(TRANSFER_ENCODING).iter().count() > 1;
        async move {
            let mut response = Response::new(Empty::<Bytes>::new());
            if violation.is_some() || coded {
                // Reject and close, as the proxy does.
                *response.status_mut() = StatusCode::BAD_REQUEST;
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            } else if let Ok(body) = body.collect().await {
                start.set(at.get());
                if let Some((last, _)) = seen.borrow_mut().last_mut() {
                    last.body = Some(body.to_bytes());
                }
            }
            Ok::<_, Infallible>(response)
        }
    });
    let mut builder = http1::Builder::new();
    builder.header_read_timeout(None).max_buf_size(64 * 1024);
    // Nothing blocks, so repeated polling completes the connection.
    let mut connection = std::pin::pin!(builder.serve_connection(wire, service));
    let mut context = Context::from_waker(std::task::Waker::noop());
    let polls = 16 * (data.len() + 16);
    let ended = (0..polls).any(|_| Future::poll(connection.as_mut(), &mut context).is_ready());
    assert!(ended, "a connection whose bytes are over ends");
    seen.take()
}

/// Scans `data` in reads of `size` bytes. Returns the first violation and the number of heads.
fn scan(data: &[u8], size: usize) -> (Option<(u64, Violation)>, u64) {
    let mut scanner = Scanner::default();
    data.chunks(size.max(1)).for_each(|piece| drop(scanner.feed(piece)));
    let violations = scanner.violations();
    let first =
        (0..=scanner.heads()).find_map(|number| violations.violation(number).map(|violation| (number, violation)));
    (first, scanner.heads())
}

/// Independently detects smuggling in a head that hyper accepted.
fn is_smuggling(head: &[u8]) -> bool {
    let mut lines = head.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).skip_while(|line| line.is_empty());
    let hash = lines.next().is_some_and(|line| line.contains(&b'#'));
    let names: Vec<Vec<u8>> =
        lines.filter_map(|line| line.split(|byte| *byte == b':').next()).map(<[u8]>::to_ascii_lowercase).collect();
    let has = |wanted: &[u8]| names.iter().any(|name| name == wanted);
    hash || has(b"content-length") && has(b"transfer-encoding")
}

/// The bytes are those of one connection.
pub(crate) fn run(data: &[u8]) {
    if data.len() > INPUT_BYTES_MAX {
        return;
    }
    let whole = scan(data, data.len());
    for size in [1, 2, 7, 64] {
        assert_eq!(scan(data, size), whole, "reads of {size} bytes change the result");
    }
    let shared: Rc<[u8]> = Rc::from(data);
    let one_by_one = serve(&shared, 1);
    let mut scanner = Scanner::default();
    let mut heads = vec![0];
    for byte in data {
        scanner.feed(std::slice::from_ref(byte));
        heads.push(scanner.heads());
    }
    for (number, (seen, place)) in one_by_one.iter().enumerate() {
        if seen.violation.is_some() {
            break;
        }
        let number = number as u64;
        let ended = (heads[place.head_end - 1], heads[place.head_end]);
        assert_eq!(ended, (number, number + 1), "hyper ends head {number} at byte {}: {seen:?}", place.head_end);
        let head = &data[place.start..place.head_end];
        assert!(!is_smuggling(head), "request {number} is served: {}", head.escape_ascii());
    }
    let strip = |seen: Vec<(Seen, Span)>| seen.into_iter().map(|(seen, _)| seen).collect::<Vec<_>>();
    assert_eq!(strip(serve(&shared, usize::MAX / 2)), strip(one_by_one), "a single read changes the result");
}
