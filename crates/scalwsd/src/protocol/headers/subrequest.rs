//! Marks the subrequests of this proxy, so that a proxy that receives one knows its client and detects loops.

use std::net::IpAddr;
use std::sync::LazyLock;

use http::{HeaderMap, HeaderValue};
pub use router::subrequest::Subrequest;
use router::subrequest::{CDN_LOOP, entries};

/// An ALPN protocol (RFC 7301) that a restricted pool offers last, because a TLS stream route cannot see [`CDN_LOOP`].
pub const ALPN_MARK: &[u8] = b"scalws-subrequest";

/// Identifies this process. A fixed name would let any client disable mirroring.
static PROCESS: LazyLock<u64> = LazyLock::new(rand::random);

/// Returns whether this process sent a subrequest.
pub fn is_from_this_process(subrequest: &Subrequest) -> bool {
    subrequest.process == *PROCESS
}

/// Marks a subrequest for `client`, whose request had the entries `chain`. Call it after all other header changes.
pub fn mark(headers: &mut HeaderMap, chain: &[Subrequest], client: IpAddr) {
    let of_others = entries(headers).filter(|entry| Subrequest::parse(entry).is_none());
    let mut all: Vec<Vec<u8>> = of_others.map(<[u8]>::to_vec).collect();
    for subrequest in chain.iter().chain([&Subrequest { process: *PROCESS, client }]) {
        all.push(subrequest.to_string().into_bytes());
    }
    // Parts of valid header values are valid.
    if let Ok(line) = HeaderValue::try_from(all.join(&b", "[..])) {
        headers.insert(CDN_LOOP, line);
    }
}
