//! Reads the marks of subrequests from `CDN-Loop` (RFC 8586), which name their clients and reveal loops.
//!
//! Anyone can forge an entry, so an entry only ever takes access away from a request.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use http::{HeaderMap, HeaderName};

/// Has one entry `scalws-PROCESS; for="CLIENT"` for each subrequest that led to a request.
pub const CDN_LOOP: HeaderName = HeaderName::from_static("cdn-loop");

/// A request with more entries is a loop. This allows a mirror to a host whose login service also has authentication.
pub const DEPTH_MAX: usize = 3;

/// One subrequest that led to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subrequest {
    /// Identifies the process that sent it.
    pub process: u64,
    /// The client of the request that caused it.
    pub client: IpAddr,
}

impl Subrequest {
    /// The client of a subrequest that belongs to no request. Only an allow list of all addresses contains it.
    pub const NO_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

    /// Returns the subrequests that led to a request, at most one more than [`DEPTH_MAX`].
    pub fn chain(headers: &HeaderMap) -> Vec<Subrequest> {
        entries(headers).filter_map(Subrequest::parse).take(DEPTH_MAX + 1).collect()
    }

    /// Parses one entry. Returns `None` for that of another product.
    pub fn parse(entry: &[u8]) -> Option<Subrequest> {
        let (process, parameter) = str::from_utf8(entry.strip_prefix(b"scalws-")?).ok()?.split_once(';')?;
        let client = parameter.trim_ascii().strip_prefix("for=")?.trim_matches('"');
        Some(Subrequest { process: u64::from_str_radix(process, 16).ok()?, client: client.parse().ok()? })
    }
}

/// Formats the entry.
impl fmt::Display for Subrequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "scalws-{:016x}; for=\"{}\"", self.process, self.client)
    }
}

/// Returns all entries of [`CDN_LOOP`].
pub fn entries(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let lines = headers.get_all(CDN_LOOP).into_iter();
    lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}
