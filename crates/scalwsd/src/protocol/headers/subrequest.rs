//! Marks the subrequests of this proxy, so that a proxy that receives one knows its client and detects loops.

use std::net::IpAddr;
use std::sync::LazyLock;

use http::{HeaderMap, HeaderValue};
use router::subrequest::{CDN_LOOP, entries};
pub use router::subrequest::{Purpose, Subrequest};

/// Marks the TLS connections of subrequests, because a stream route cannot see [`CDN_LOOP`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMark {
    /// A tenant has chosen the server.
    Restricted,
    /// The fleet's owner has named or listed the server.
    Trusted,
}

impl TlsMark {
    /// Returns the ALPN protocol (RFC 7301) that the pool offers last.
    pub fn protocol(self) -> &'static [u8] {
        match self {
            TlsMark::Restricted => b"scalws-subrequest",
            TlsMark::Trusted => b"scalws-trusted-subrequest",
        }
    }

    /// Returns the mark that an ALPN protocol stands for.
    pub fn parse(protocol: &[u8]) -> Option<TlsMark> {
        [TlsMark::Restricted, TlsMark::Trusted].into_iter().find(|mark| mark.protocol() == protocol)
    }
}

/// Identifies this process. A fixed name would let any client disable mirroring.
static PROCESS: LazyLock<u64> = LazyLock::new(rand::random);

/// Returns whether this process sent a subrequest.
pub fn is_from_this_process(subrequest: &Subrequest) -> bool {
    subrequest.process == *PROCESS
}

/// Marks a subrequest for `client`, whose request had the entries `chain`. Call it after all other header changes.
pub fn mark(headers: &mut HeaderMap, chain: &[Subrequest], client: IpAddr, purpose: Purpose) {
    let of_others = entries(headers).filter(|entry| Subrequest::parse(entry).is_none());
    let mut all: Vec<Vec<u8>> = of_others.map(<[u8]>::to_vec).collect();
    for subrequest in chain.iter().chain([&Subrequest { process: *PROCESS, client, purpose }]) {
        all.push(subrequest.to_string().into_bytes());
    }
    // Parts of valid header values are valid.
    if let Ok(line) = HeaderValue::try_from(all.join(&b", "[..])) {
        headers.insert(CDN_LOOP, line);
    }
}
