//! Defines the status of a gRPC call (gRPC, `doc/statuscodes.md`).

use http::{HeaderMap, HeaderValue, StatusCode};

use crate::protocol::headers::GRPC_STATUS;

/// One of the 17 status codes of gRPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct GrpcStatus(u8);

impl GrpcStatus {
    /// The call has succeeded.
    pub const OK: GrpcStatus = GrpcStatus(0);
    /// The client has ended the call.
    pub const CANCELLED: GrpcStatus = GrpcStatus(1);
    pub(crate) const UNKNOWN: GrpcStatus = GrpcStatus(2);
    pub(crate) const DEADLINE_EXCEEDED: GrpcStatus = GrpcStatus(4);
    const PERMISSION_DENIED: GrpcStatus = GrpcStatus(7);
    const RESOURCE_EXHAUSTED: GrpcStatus = GrpcStatus(8);
    const UNIMPLEMENTED: GrpcStatus = GrpcStatus(12);
    pub(crate) const INTERNAL: GrpcStatus = GrpcStatus(13);
    const UNAVAILABLE: GrpcStatus = GrpcStatus(14);
    const DATA_LOSS: GrpcStatus = GrpcStatus(15);
    const UNAUTHENTICATED: GrpcStatus = GrpcStatus(16);

    /// The names, in the order of the codes.
    pub(super) const NAMES: [&str; 17] = [
        "OK",
        "CANCELLED",
        "UNKNOWN",
        "INVALID_ARGUMENT",
        "DEADLINE_EXCEEDED",
        "NOT_FOUND",
        "ALREADY_EXISTS",
        "PERMISSION_DENIED",
        "RESOURCE_EXHAUSTED",
        "FAILED_PRECONDITION",
        "ABORTED",
        "OUT_OF_RANGE",
        "UNIMPLEMENTED",
        "INTERNAL",
        "UNAVAILABLE",
        "DATA_LOSS",
        "UNAUTHENTICATED",
    ];

    /// Returns the status in headers or trailers. A value that is not a known code is `UNKNOWN`.
    pub(crate) fn of(fields: &HeaderMap) -> Option<GrpcStatus> {
        let code = fields.get(GRPC_STATUS)?.to_str().ok().and_then(|text| text.parse::<u8>().ok());
        let known = code.filter(|code| usize::from(*code) < GrpcStatus::NAMES.len());
        Some(known.map_or(GrpcStatus::UNKNOWN, GrpcStatus))
    }

    /// Returns the status that stands for an HTTP response without one.
    pub(crate) fn for_http(status: StatusCode) -> GrpcStatus {
        match status.as_u16() {
            408 | 504 => GrpcStatus::DEADLINE_EXCEEDED,
            403 => GrpcStatus::PERMISSION_DENIED,
            413 => GrpcStatus::RESOURCE_EXHAUSTED,
            404 => GrpcStatus::UNIMPLEMENTED,
            400 => GrpcStatus::INTERNAL,
            421 | 429 | 500.. => GrpcStatus::UNAVAILABLE,
            401 => GrpcStatus::UNAUTHENTICATED,
            _ => GrpcStatus::UNKNOWN,
        }
    }

    /// Returns the code, from 0 to 16.
    pub fn code(self) -> u8 {
        self.0
    }

    /// Returns the name, such as `INTERNAL`.
    pub fn name(self) -> &'static str {
        GrpcStatus::NAMES[usize::from(self.0)]
    }

    /// Returns whether the status blames the server, as in the semantic conventions of OpenTelemetry.
    pub fn is_server_error(self) -> bool {
        matches!(
            self,
            GrpcStatus::UNKNOWN
                | GrpcStatus::DEADLINE_EXCEEDED
                | GrpcStatus::UNIMPLEMENTED
                | GrpcStatus::INTERNAL
                | GrpcStatus::UNAVAILABLE
                | GrpcStatus::DATA_LOSS
        )
    }
}

impl From<GrpcStatus> for HeaderValue {
    fn from(status: GrpcStatus) -> HeaderValue {
        u16::from(status.0).into()
    }
}
