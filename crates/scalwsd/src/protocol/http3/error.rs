//! The errors of HTTP/3 and their codes.

/// An application error code (RFC 9114 section 8.1, RFC 9204 section 6). `code as u32` is the value on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// The connection or stream is closed without an error.
    NoError = 0x100,
    /// The peer violated the protocol, and no other code applies.
    GeneralProtocolError = 0x101,
    /// The proxy failed.
    InternalError = 0x102,
    /// The peer opened a stream that is not allowed.
    StreamCreationError = 0x103,
    /// A control or QPACK stream was closed or reset.
    ClosedCriticalStream = 0x104,
    /// A frame is not allowed on its stream or at its position.
    FrameUnexpected = 0x105,
    /// A frame has an invalid layout or length.
    FrameError = 0x106,
    /// The peer causes too much load.
    ExcessiveLoad = 0x107,
    /// A stream ID or push ID is invalid.
    IdError = 0x108,
    /// The payload of a SETTINGS frame is invalid.
    SettingsError = 0x109,
    /// The control stream does not start with a SETTINGS frame.
    MissingSettings = 0x10a,
    /// The request was not processed, so the client may repeat it.
    RequestRejected = 0x10b,
    /// The request or its response is abandoned.
    RequestCancelled = 0x10c,
    /// The stream ended without a whole request.
    RequestIncomplete = 0x10d,
    /// The request is malformed.
    MessageError = 0x10e,
    /// A field section cannot be decoded.
    QpackDecompressionFailed = 0x200,
    /// An instruction on the QPACK encoder stream is invalid.
    QpackEncoderStreamError = 0x201,
    /// An instruction on the QPACK decoder stream is invalid.
    QpackDecoderStreamError = 0x202,
}

/// The reason why a client's input is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The connection must be closed with the code.
    #[error("HTTP/3 connection error {0:?}: {1}")]
    Connection(Code, &'static str),
    /// The stream must be reset with the code.
    #[error("HTTP/3 stream error {0:?}: {1}")]
    Stream(Code, &'static str),
    /// The head or the trailers exceed the limit. Other streams are not affected.
    #[error("the HTTP/3 field section is too large")]
    HeadTooLarge,
}

impl Error {
    /// A malformed request (RFC 9114 section 4.1.2).
    pub(super) fn malformed(why: &'static str) -> Error {
        Error::Stream(Code::MessageError, why)
    }

    /// An invalid field section (RFC 9204 section 6).
    pub(super) const fn undecodable(why: &'static str) -> Error {
        Error::Connection(Code::QpackDecompressionFailed, why)
    }

    /// A frame that is not allowed where it was received.
    pub(super) fn unexpected(why: &'static str) -> Error {
        Error::Connection(Code::FrameUnexpected, why)
    }
}
