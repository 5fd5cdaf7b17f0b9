//! Marks subrequests in `CDN-Loop` (RFC 8586), so that a proxy that receives one knows its client and detects loops.
//!
//! Anyone can forge an entry, so an entry only ever takes access away from a request.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::LazyLock;

use http::{HeaderMap, HeaderName, HeaderValue};

use super::tokens;

/// Has one entry `scalws-PROCESS; for="CLIENT"` for each subrequest that led to a request.
pub const CDN_LOOP: HeaderName = HeaderName::from_static("cdn-loop");

/// An ALPN protocol (RFC 7301) that a restricted pool offers last, because a TLS stream route cannot see [`CDN_LOOP`].
pub const ALPN_MARK: &[u8] = b"scalws-subrequest";

/// A request with more entries is a loop. This allows a mirror to a host whose login service also has authentication.
pub const DEPTH_MAX: usize = 3;

/// Identifies this process. A fixed name would let any client disable mirroring.
static PROCESS: LazyLock<u64> = LazyLock::new(rand::random);

/// One subrequest that led to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subrequest {
    process: u64,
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

    /// Returns whether this process sent it.
    pub fn is_from_this_process(&self) -> bool {
        self.process == *PROCESS
    }

    fn parse(entry: &[u8]) -> Option<Subrequest> {
        let (process, parameter) = str::from_utf8(entry.strip_prefix(b"scalws-")?).ok()?.split_once(';')?;
        let client = parameter.trim_ascii().strip_prefix("for=")?.trim_matches('"');
        Some(Subrequest { process: u64::from_str_radix(process, 16).ok()?, client: client.parse().ok()? })
    }
}

fn entries(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    headers.get_all(CDN_LOOP).into_iter().flat_map(|line| tokens(line.as_bytes()))
}

/// Marks a subrequest for `client`, whose request had the entries `chain`. Call it after all other header changes.
pub fn mark(headers: &mut HeaderMap, chain: &[Subrequest], client: IpAddr) {
    let of_others = entries(headers).filter(|entry| Subrequest::parse(entry).is_none());
    let mut all: Vec<Vec<u8>> = of_others.map(<[u8]>::to_vec).collect();
    for Subrequest { process, client } in chain.iter().chain([&Subrequest { process: *PROCESS, client }]) {
        all.push(format!("scalws-{process:016x}; for=\"{client}\"").into_bytes());
    }
    // Parts of valid header values are valid.
    if let Ok(line) = HeaderValue::try_from(all.join(&b", "[..])) {
        headers.insert(CDN_LOOP, line);
    }
}
