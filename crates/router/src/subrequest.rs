//! Reads the marks of subrequests from `CDN-Loop` (RFC 8586), which name their clients and reveal loops.
//!
//! Anyone can forge an entry, so an entry only ever takes access away from a request.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use http::{HeaderMap, HeaderName};

/// Has one entry `scalws-PROCESS; for="CLIENT"` for each subrequest that led to a request. That of a
/// [`Purpose::Authentication`] ends with `; purpose=auth; from=NAMESPACE`.
pub const CDN_LOOP: HeaderName = HeaderName::from_static("cdn-loop");

/// A request with more entries is a loop. This allows a mirror to a host whose login service also has authentication.
pub const DEPTH_MAX: usize = 3;

const AUTHENTICATION: &str = "purpose=auth";
const SENDER: &str = "from=";

/// Why a subrequest is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Its response is discarded.
    Mirror,
    /// Its response decides whether requests are admitted, or has the keys for that.
    Authentication,
}

/// One subrequest that led to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subrequest {
    /// Lets the process that sent it recognize it.
    pub process: u64,
    /// The client of the request that caused it.
    pub client: IpAddr,
    /// Why it is sent.
    pub purpose: Purpose,
    /// The namespace that asks for authentication. A proxy of the previous release names none.
    pub sender: Option<String>,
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
        let mut parts = str::from_utf8(entry.strip_prefix(b"scalws-")?).ok()?.split(';').map(str::trim_ascii);
        let process = u64::from_str_radix(parts.next()?, 16).ok()?;
        let client = parts.next()?.strip_prefix("for=")?.trim_matches('"').parse().ok()?;
        let purpose = if parts.next() == Some(AUTHENTICATION) { Purpose::Authentication } else { Purpose::Mirror };
        let sender = parts.next().and_then(|part| part.strip_prefix(SENDER)).map(str::to_owned);
        Some(Subrequest { process, client, purpose, sender })
    }
}

/// Formats the entry.
impl fmt::Display for Subrequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "scalws-{:016x}; for=\"{}\"", self.process, self.client)?;
        if self.purpose == Purpose::Mirror {
            return Ok(());
        }

        write!(f, "; {AUTHENTICATION}")?;
        match &self.sender {
            Some(namespace) => write!(f, "; {SENDER}{namespace}"),
            None => Ok(()),
        }
    }
}

/// Returns all entries of [`CDN_LOOP`].
pub fn entries(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let lines = headers.get_all(CDN_LOOP).into_iter();
    lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}
