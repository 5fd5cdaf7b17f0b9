//! Compresses a response body as it streams.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use config::ContentEncoding;
use http::HeaderMap;
use hyper::body::{Body, Frame};

use super::ResponseBody;
use crate::budget::{EncoderPermit, poll_turn};
use crate::protocol::body::{BodyError, Polled};

/// The base-2 logarithm of the window for brotli and zstd. It determines the memory of an encoder.
const WINDOW_LOG: u32 = 17;

/// A streaming encoder. The levels are low because it runs on the threads that serve requests.
pub(in crate::protocol) enum Encoder {
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    Brotli(Box<brotli::CompressorWriter<Vec<u8>>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Encoder {
    /// Returns the approximate memory of an encoder in bytes.
    pub(in crate::protocol) fn memory(encoding: ContentEncoding) -> u64 {
        match encoding {
            ContentEncoding::Gzip => 400 << 10,
            ContentEncoding::Br => 3 << 20,
            ContentEncoding::Zstd => 700 << 10,
        }
    }

    pub(in crate::protocol) fn new(encoding: ContentEncoding) -> io::Result<Encoder> {
        let output = Vec::new();
        Ok(match encoding {
            ContentEncoding::Gzip => Encoder::Gzip(flate2::write::GzEncoder::new(output, flate2::Compression::new(3))),
            ContentEncoding::Br => Encoder::Brotli(brotli::CompressorWriter::new(output, 4096, 4, WINDOW_LOG).into()),
            ContentEncoding::Zstd => {
                let mut encoder = zstd::Encoder::new(output, 1)?;
                encoder.window_log(WINDOW_LOG)?;
                Encoder::Zstd(encoder)
            }
        })
    }

    fn input(&mut self) -> &mut dyn Write {
        match self {
            Encoder::Gzip(encoder) => encoder,
            Encoder::Brotli(encoder) => encoder,
            Encoder::Zstd(encoder) => encoder,
        }
    }

    fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(match self {
            Encoder::Gzip(encoder) => encoder.get_mut(),
            Encoder::Brotli(encoder) => encoder.get_mut(),
            Encoder::Zstd(encoder) => encoder.get_mut(),
        })
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Encoder::Gzip(encoder) => encoder.finish(),
            Encoder::Brotli(encoder) => encoder.finish(),
            Encoder::Zstd(encoder) => encoder.finish(),
        }
    }
}

/// A compressed body. It is flushed whenever its source has nothing to read, so no data waits for later data.
pub struct Compressed {
    source: ResponseBody,
    /// `None` once the source has ended or failed.
    encoder: Option<(Encoder, EncoderPermit)>,
    needs_flush: bool,
    trailers: Option<HeaderMap>,
}

impl ResponseBody {
    /// Compresses the body. `permit` is released together with the encoder's memory.
    pub(in crate::protocol) fn compress(self, encoder: Encoder, permit: EncoderPermit) -> ResponseBody {
        let encoder = Some((encoder, permit));
        ResponseBody::Compressed(Box::new(Compressed { source: self, encoder, needs_flush: false, trailers: None }))
    }
}

impl Compressed {
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Polled {
        loop {
            ready!(poll_turn(cx));
            // An error returns early and drops the encoder, so a truncated body never gets a valid end.
            let Some((mut encoder, permit)) = self.encoder.take() else { break };
            let frame = if self.source.is_end_stream() {
                Poll::Ready(None)
            } else {
                Pin::new(&mut self.source).poll_frame(cx)?
            };
            match frame.map(|frame| frame.map(Frame::into_data)) {
                Poll::Ready(Some(Ok(data))) => {
                    encoder.input().write_all(&data).map_err(BodyError::http)?;
                    self.needs_flush = true;
                }
                Poll::Ready(last) => {
                    self.trailers = last.and_then(|frame| frame.err()?.into_trailers().ok());
                    return data(encoder.finish().map_err(BodyError::http)?);
                }
                Poll::Pending if self.needs_flush => {
                    encoder.input().flush().map_err(BodyError::http)?;
                    self.needs_flush = false;
                }
                Poll::Pending => {
                    self.encoder = Some((encoder, permit));
                    return Poll::Pending;
                }
            }
            let output = encoder.take_output();
            self.encoder = Some((encoder, permit));
            if !output.is_empty() {
                return data(output);
            }
        }
        Poll::Ready(self.trailers.take().map(|trailers| Ok(Frame::trailers(trailers))))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.encoder.is_none() && self.trailers.is_none()
    }
}

fn data(bytes: Vec<u8>) -> Polled {
    Poll::Ready(Some(Ok(Frame::data(Bytes::from(bytes)))))
}
