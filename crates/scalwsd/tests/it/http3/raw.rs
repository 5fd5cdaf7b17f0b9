//! Provides an HTTP/3 client that writes any bytes to its streams, and shows every frame and error code.

use quinn::{ConnectionError, ReadError, ReadToEndError, RecvStream, SendStream};

use super::client::Quic;
use crate::client::within;

// RFC 9114 sections 6.2 and 7.2.
const CONTROL_STREAM: u8 = 0;
pub(super) const DATA: u64 = 0;
pub(super) const HEADERS: u64 = 1;
pub(super) const SETTINGS: u64 = 4;
pub(super) const GOAWAY: u64 = 7;
pub(super) const UNKNOWN_FRAME: u64 = 0x21;

// RFC 9114 section 8.1.
pub(super) const NO_ERROR: u64 = 0x100;
pub(super) const CLOSED_CRITICAL_STREAM: u64 = 0x104;
pub(super) const FRAME_UNEXPECTED: u64 = 0x105;
pub(super) const FRAME_ERROR: u64 = 0x106;
pub(super) const EXCESSIVE_LOAD: u64 = 0x107;
pub(super) const REQUEST_REJECTED: u64 = 0x10b;
pub(super) const REQUEST_CANCELLED: u64 = 0x10c;
pub(super) const REQUEST_INCOMPLETE: u64 = 0x10d;
pub(super) const MESSAGE_ERROR: u64 = 0x10e;

/// The largest ID of a request stream (RFC 9114 section 5.2).
pub(super) const LARGEST_ID: u64 = (1 << 62) - 4;

pub(super) struct RawClient {
    pub(super) quic: Quic,
    pub(super) control: SendStream,
    proxy_control: Option<RecvStream>,
}

impl RawClient {
    pub(super) async fn over(quic: Quic) -> RawClient {
        let mut control = within(quic.connection.open_uni()).await.unwrap();
        within(control.write_all(&[vec![CONTROL_STREAM], frame(SETTINGS, &[])].concat())).await.unwrap();
        RawClient { quic, control, proxy_control: None }
    }

    /// Opens a request stream that starts with these bytes.
    pub(super) async fn open(&self, bytes: &[u8]) -> RawStream {
        let (send, receive) = within(self.quic.connection.open_bi()).await.unwrap();
        let mut stream = RawStream { send, receive };
        stream.write(bytes).await;
        stream
    }

    /// Opens a request stream that has only these bytes.
    pub(super) async fn send(&self, bytes: &[u8]) -> RawStream {
        let mut stream = self.open(bytes).await;
        stream.finish();
        stream
    }

    /// Asserts that a request succeeds. After that, the proxy has received what the client sent earlier.
    pub(super) async fn round_trip(&self) {
        assert_eq!(self.send(&get("/")).await.outcome().await, Outcome::Status(200));
    }

    /// Returns the stream ID in the proxy's next GOAWAY.
    pub(super) async fn next_goaway(&mut self) -> u64 {
        while self.proxy_control.is_none() {
            let mut stream = within(self.quic.connection.accept_uni()).await.unwrap();
            if read_varint(&mut stream).await == u64::from(CONTROL_STREAM) {
                self.proxy_control = Some(stream);
            }
        }

        let stream = self.proxy_control.as_mut().unwrap();
        loop {
            let kind = read_varint(stream).await;
            let mut payload = vec![0; read_varint(stream).await as usize];
            within(stream.read_exact(&mut payload)).await.unwrap();
            if kind == GOAWAY {
                return take_varint(&mut &payload[..]);
            }
        }
    }
}

/// How a request stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// With a complete response.
    Status(u16),
    /// With a stream error.
    Reset(u64),
    /// With a connection error.
    Closed(u64),
}

pub(super) struct RawStream {
    pub(super) send: SendStream,
    pub(super) receive: RecvStream,
}

impl RawStream {
    pub(super) fn id(&self) -> u64 {
        self.send.id().into()
    }

    /// Returns whether the proxy still accepted the bytes.
    pub(super) async fn write(&mut self, bytes: &[u8]) -> bool {
        within(self.send.write_all(bytes)).await.is_ok()
    }

    pub(super) fn finish(&mut self) {
        let _stopped = self.send.finish();
    }

    /// Cancels both directions (RFC 9114 section 4.1.1).
    pub(super) fn cancel(&mut self) {
        let code = REQUEST_CANCELLED.try_into().unwrap();
        let _closed = self.send.reset(code);
        let _closed = self.receive.stop(code);
    }

    /// Waits until the proxy stops the request, and returns the error code.
    pub(super) async fn stop_code(&self) -> Option<u64> {
        within(self.send.stopped()).await.unwrap().map(Into::into)
    }

    pub(super) async fn outcome(&mut self) -> Outcome {
        self.outcome_and_body().await.0
    }

    pub(super) async fn outcome_and_body(&mut self) -> (Outcome, String) {
        let bytes = match within(self.receive.read_to_end(usize::MAX)).await {
            Ok(bytes) => bytes,
            Err(ReadToEndError::Read(ReadError::Reset(code))) => return (Outcome::Reset(code.into()), String::new()),
            Err(ReadToEndError::Read(ReadError::ConnectionLost(ConnectionError::ApplicationClosed(close)))) => {
                return (Outcome::Closed(close.error_code.into()), String::new());
            }
            Err(error) => panic!("the stream ended without an HTTP/3 error code: {error:?}"),
        };

        let mut rest = &bytes[..];
        let mut status = None;
        let mut body = Vec::new();
        while !rest.is_empty() {
            let kind = take_varint(&mut rest);
            let length = take_varint(&mut rest) as usize;
            let payload = rest.split_off(..length).unwrap();
            if kind == DATA {
                body.extend_from_slice(payload);
            } else if kind == HEADERS && status.is_none() {
                status = Some(decode_status(payload));
            }
        }
        (Outcome::Status(status.expect("the stream has no response")), String::from_utf8(body).unwrap())
    }
}

/// Returns the type and length of a frame, as varints of 8 bytes (RFC 9000 section 16).
pub(super) fn frame_header(kind: u64, length: usize) -> Vec<u8> {
    [kind, length as u64].map(|value| (value | (0b11 << 62)).to_be_bytes()).concat()
}

pub(super) fn frame(kind: u64, payload: &[u8]) -> Vec<u8> {
    [&frame_header(kind, payload.len()), payload].concat()
}

pub(super) fn get(path: &str) -> Vec<u8> {
    head("GET", path, &[])
}

/// Returns the HEADERS frame of a request for `a.example`, with further fields.
pub(super) fn head(method: &str, path: &str, fields: &[(&str, &str)]) -> Vec<u8> {
    let pseudo_headers = [(":method", method), (":scheme", "https"), (":authority", "a.example"), (":path", path)];
    headers(&[&pseudo_headers, fields].concat())
}

/// Returns a HEADERS frame whose fields have literal names and values (RFC 9204 section 4.5.6).
pub(super) fn headers(fields: &[(&str, &str)]) -> Vec<u8> {
    let mut section = vec![0, 0];
    for (name, value) in fields {
        push_string(&mut section, 0x20, 3, name);
        push_string(&mut section, 0, 7, value);
    }
    frame(HEADERS, &section)
}

/// RFC 7541 sections 5.1 and 5.2.
fn push_string(section: &mut Vec<u8>, flags: u8, prefix_bits: u32, text: &str) {
    let prefix_max = (1 << prefix_bits) - 1;
    section.push(flags | text.len().min(prefix_max) as u8);
    if let Some(mut rest) = text.len().checked_sub(prefix_max) {
        while rest >= 0x80 {
            section.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        section.push(rest as u8);
    }
    section.extend_from_slice(text.as_bytes());
}

/// Decodes the first field of a response, which refers to the static table (RFC 9204 appendix A).
fn decode_status(section: &[u8]) -> u16 {
    const FROM_INDEX_24: [u16; 5] = [103, 200, 304, 404, 503];
    const FROM_INDEX_63: [u16; 9] = [100, 204, 206, 302, 400, 403, 421, 425, 500];
    match section[2..] {
        [0xff, offset, ..] => FROM_INDEX_63[usize::from(offset)],
        [indexed @ 0xd8..=0xdc, ..] => FROM_INDEX_24[usize::from(indexed - 0xd8)],
        [0x5f, _, 3, ref digits @ ..] => str::from_utf8(&digits[..3]).unwrap().parse().unwrap(),
        _ => panic!("the status has an encoding that this client does not know: {section:x?}"),
    }
}

fn take_varint(bytes: &mut &[u8]) -> u64 {
    let encoded = bytes.split_off(..1 << (bytes[0] >> 6)).unwrap();
    encoded[1..].iter().fold(u64::from(encoded[0] & 0x3f), |value, byte| (value << 8) | u64::from(*byte))
}

async fn read_varint(stream: &mut RecvStream) -> u64 {
    let mut bytes = [0; 8];
    within(stream.read_exact(&mut bytes[..1])).await.unwrap();
    let length = 1 << (bytes[0] >> 6);
    within(stream.read_exact(&mut bytes[1..length])).await.unwrap();
    take_varint(&mut &bytes[..])
}
