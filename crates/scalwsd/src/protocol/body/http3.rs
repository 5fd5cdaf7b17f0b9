//! Reads an HTTP/3 request from its QUIC stream: first the head, and then the body as far as it is consumed.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method};
use hyper::body::Frame;

use super::{BodyError, Polled};
use crate::budget::{Charge, Reservation};
use crate::protocol::headers::{account_for_trailers, request_memory};
use crate::protocol::http3::{Code, Error, Event, RequestDecoder};
use crate::protocol::quic::RecvStream;

/// The data of small frames and packets is merged up to about this size.
const MERGED_BYTES: usize = 64 << 10;
/// Other tasks get a turn after this many packets or frames, because a client can send empty frames without end.
const EVENTS_PER_POLL: usize = 512;

/// The receiving side of a request stream.
#[derive(Debug)]
pub(crate) struct Http3Request {
    /// `None` once the stream has ended cleanly.
    stream: Option<RecvStream>,
    decoder: RequestDecoder,
    /// What has been read and not yet decoded.
    input: Bytes,
    head: Option<Box<Parts>>,
    data: Vec<u8>,
    trailers: Option<HeaderMap>,
    /// Returned again, so that a body that has failed can never seem complete.
    error: Option<Error>,
    memory: Reservation,
}

impl Http3Request {
    pub(crate) fn new(stream: RecvStream, head_limit: u32, charge: &Charge) -> Http3Request {
        Http3Request {
            stream: Some(stream),
            decoder: RequestDecoder::new(head_limit),
            input: Bytes::new(),
            head: None,
            data: Vec::new(),
            trailers: None,
            error: None,
            memory: charge.reserve(0),
        }
    }

    /// Returns the head. Call this until it is ready, and before anything else.
    pub(crate) fn poll_head(&mut self, cx: &Context<'_>) -> Poll<Result<Parts, Error>> {
        self.read_available(cx)?;

        // A HEADERS frame does not say whether a body follows, and the end of the stream may be in a later packet.
        // Without waiting for it, a GET would be forwarded with an empty body of unknown length.
        let is_undecided = self.stream.is_some() && self.data.is_empty();
        let length = self.decoder.remaining();
        let Some(head) = self.head.take_if(|head| !is_undecided || expects_body(&head.method, length)) else {
            return Poll::Pending;
        };
        self.update_memory();
        Poll::Ready(Ok(*head))
    }

    pub(super) fn poll_frame(&mut self, cx: &Context<'_>) -> Polled {
        self.read_available(cx).map_err(BodyError::http)?;

        // The last bytes would complete the request for a backend, although the stream may still turn out to be invalid.
        let awaits_end = self.stream.is_some() && self.decoder.remaining() == Some(0);
        if !self.data.is_empty() && !awaits_end {
            let data = std::mem::take(&mut self.data);
            return Poll::Ready(Some(Ok(Frame::data(self.memory.move_to(data)))));
        }
        if self.stream.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(self.trailers.take().map(|trailers| Ok(Frame::trailers(trailers))))
    }

    /// Returns whether the client has sent all of the request.
    pub(super) fn is_received(&self) -> bool {
        self.stream.is_none()
    }

    pub(super) fn is_end_stream(&self) -> bool {
        self.is_received() && self.data.is_empty() && self.trailers.is_none()
    }

    /// Returns the part of the `Content-Length` that has not been returned yet.
    pub(super) fn remaining(&self) -> Option<u64> {
        Some(self.decoder.remaining()?.saturating_add(self.data.len() as u64))
    }

    /// Decodes what has arrived, until there is enough data to return.
    fn read_available(&mut self, cx: &Context<'_>) -> Result<(), Error> {
        let mut events = 0;
        while self.error.is_none() && self.stream.is_some() {
            events += 1;
            if events > EVENTS_PER_POLL {
                cx.waker().wake_by_ref();
                break;
            }
            if self.data.len() >= MERGED_BYTES && self.decoder.remaining() != Some(0) {
                break;
            }
            match self.poll_event(cx) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) => self.fail(error),
                Poll::Pending => break,
            }
        }

        self.update_memory();
        self.error.map_or(Ok(()), Err)
    }

    /// Decodes the input up to its next event, or reads further input.
    fn poll_event(&mut self, cx: &Context<'_>) -> Poll<Result<(), Error>> {
        if let Some(stream) = &mut self.stream
            && self.input.is_empty()
        {
            let cancelled = Error::Stream(Code::RequestIncomplete, "the client cancelled the request");
            let Some(bytes) = ready!(stream.poll_read(cx)).map_err(|_| cancelled)? else {
                self.decoder.finish()?;
                self.stream = None;
                return Poll::Ready(Ok(()));
            };
            self.input = bytes;
        }

        let mut rest = &self.input[..];
        match self.decoder.next(&mut rest)? {
            Some(Event::Head(head)) => self.head = Some(head),
            Some(Event::Data(data)) => self.data.extend_from_slice(data),
            Some(Event::Trailers(mut trailers)) => {
                account_for_trailers(&mut trailers, &mut self.memory);
                self.trailers = Some(trailers);
            }
            None => {}
        }
        // Unlike `advance`, this frees quinn's buffer when nothing is left.
        self.input = self.input.slice_ref(rest);
        Poll::Ready(Ok(()))
    }

    fn fail(&mut self, error: Error) {
        self.error = Some(error);
        let Some(stream) = &mut self.stream else { return };
        match error {
            Error::Connection(code, reason) => stream.connection().close(code, reason),
            Error::Stream(code, _) => stream.stop_code = code,
            Error::HeadTooLarge => {}
        }
    }

    fn update_memory(&mut self) {
        let head = self.head.as_ref().map_or(0, |head| request_memory(&head.uri, &head.headers));
        self.memory.resize(head + (self.input.len() + self.decoder.buffered() + self.data.capacity()) as u64);
    }
}

fn expects_body(method: &Method, content_length: Option<u64>) -> bool {
    match content_length {
        Some(length) => length > 0,
        None => !method.is_safe() && method != Method::DELETE,
    }
}
