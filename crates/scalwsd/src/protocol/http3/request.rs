//! Decodes the frames of a request stream (RFC 9114 section 4.1).

use std::mem;

use http::HeaderMap;
use http::request::Parts;

use super::error::{Code, Error};
use super::fields;
use super::frame::{self, DATA, FrameReader, HEADERS};

/// A part of a request. A request has one head, any number of pieces of data, and optional trailers.
#[derive(Debug)]
pub enum Event<'a> {
    /// The request head, with the version HTTP/3.
    Head(Box<Parts>),
    /// A piece of the body, which is never empty.
    Data(&'a [u8]),
    /// The trailers. No other event follows.
    Trailers(HeaderMap),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    BeforeHead,
    Body,
    AfterTrailers,
    Failed(Error),
}

/// Decodes one request stream. It buffers only an unfinished HEADERS frame.
#[derive(Debug)]
pub struct RequestDecoder {
    head_limit: u32,
    stage: Stage,
    frames: FrameReader,
    /// The type of the most recent frame.
    kind: u64,
    /// The received part of an unfinished HEADERS frame.
    section: Vec<u8>,
    /// The part of `Content-Length` that has not been returned as data.
    remaining: Option<u64>,
}

impl RequestDecoder {
    /// `head_limit` bounds the encoded and the decoded size of the head, and of the trailers, in bytes.
    pub fn new(head_limit: u32) -> Self {
        RequestDecoder {
            head_limit,
            stage: Stage::BeforeHead,
            frames: FrameReader::default(),
            kind: HEADERS,
            section: Vec::new(),
            remaining: None,
        }
    }

    /// Consumes input up to the end of the next event. `Ok(None)` means that all input is consumed.
    ///
    /// # Errors
    /// Fails if the stream is invalid. Every later call then fails with the same error.
    pub fn next<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<Event<'a>>, Error> {
        if let Stage::Failed(error) = self.stage {
            return Err(error);
        }

        let result = self.read_event(input);
        if let Err(error) = result {
            self.stage = Stage::Failed(error);
        }
        result
    }

    /// Checks that the request is complete when its stream has ended cleanly.
    ///
    /// # Errors
    /// Fails inside a frame, before the head, or before `Content-Length` is reached.
    pub fn finish(&self) -> Result<(), Error> {
        if let Stage::Failed(error) = self.stage {
            return Err(error);
        }
        if self.frames.is_inside_frame() {
            return Err(Error::Connection(Code::FrameError, "the stream ends inside a frame"));
        }
        if self.stage == Stage::BeforeHead {
            return Err(Error::Stream(Code::RequestIncomplete, "the stream ends before the request head"));
        }
        self.check_body_is_complete()
    }

    /// The capacity in bytes of the buffer for an unfinished HEADERS frame.
    pub fn buffered(&self) -> usize {
        self.section.capacity()
    }

    /// The bytes that are left of `Content-Length`, if the head had that field.
    pub fn remaining(&self) -> Option<u64> {
        self.remaining
    }

    fn read_event<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<Event<'a>>, Error> {
        while !input.is_empty() {
            if self.frames.payload_left() == 0 {
                let Some((kind, length)) = self.frames.header(input) else {
                    break;
                };
                self.check_frame(kind, length)?;
                self.kind = kind;
            }

            let piece = self.frames.payload(input);
            if self.kind == DATA && !piece.is_empty() {
                self.remaining = self.remaining.map(|remaining| remaining - piece.len() as u64);
                return Ok(Some(Event::Data(piece)));
            }
            if self.kind == HEADERS {
                if self.frames.payload_left() == 0 {
                    return self.finish_section(piece).map(Some);
                }
                self.buffer(piece);
            }
        }
        Ok(None)
    }

    /// Decides on a frame by its header, before any payload is buffered or returned.
    fn check_frame(&self, kind: u64, length: u64) -> Result<(), Error> {
        if !frame::is_known(kind) {
            return Ok(());
        }
        if kind != DATA && kind != HEADERS {
            return Err(Error::unexpected("the frame type is not allowed on a request stream"));
        }
        if self.stage == Stage::AfterTrailers {
            return Err(Error::unexpected("a frame follows the trailers"));
        }

        if kind == HEADERS {
            if length > u64::from(self.head_limit) {
                return Err(Error::HeadTooLarge);
            }
            return self.check_body_is_complete();
        }

        if self.stage == Stage::BeforeHead {
            return Err(Error::unexpected("DATA precedes the request head"));
        }
        if self.remaining.is_some_and(|remaining| length > remaining) {
            return Err(Error::malformed("the body is longer than Content-Length"));
        }
        Ok(())
    }

    fn check_body_is_complete(&self) -> Result<(), Error> {
        if self.remaining.is_some_and(|remaining| remaining > 0) {
            return Err(Error::malformed("the body is shorter than Content-Length"));
        }
        Ok(())
    }

    /// Appends to the buffer, whose capacity exceeds neither twice the received bytes nor the frame's length.
    fn buffer(&mut self, piece: &[u8]) {
        let spare = self.section.capacity() - self.section.len();
        if piece.len() > spare {
            let ahead = self.section.len().min(self.frames.payload_left() as usize);
            self.section.reserve_exact(piece.len() + ahead);
        }
        self.section.extend_from_slice(piece);
    }

    fn finish_section(&mut self, last_piece: &[u8]) -> Result<Event<'static>, Error> {
        // Most sections arrive in one piece, and need no copy.
        if self.section.is_empty() {
            return self.decode_section(last_piece);
        }

        self.buffer(last_piece);
        let section = mem::take(&mut self.section);
        self.decode_section(&section)
    }

    fn decode_section(&mut self, section: &[u8]) -> Result<Event<'static>, Error> {
        if self.stage == Stage::Body {
            self.stage = Stage::AfterTrailers;
            return fields::trailers(section, self.head_limit).map(Event::Trailers);
        }

        let head = fields::head(section, self.head_limit)?;
        self.remaining = fields::content_length(&head.headers)?;
        self.stage = Stage::Body;
        Ok(Event::Head(Box::new(head)))
    }
}
