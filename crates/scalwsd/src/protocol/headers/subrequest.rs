//! Marks the subrequests of this proxy, so that a proxy that receives one knows its client and detects loops.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::LazyLock;

use aws_lc_rs::digest;
use http::{HeaderMap, HeaderValue};
use router::subrequest::{CDN_LOOP, entries};
pub use router::subrequest::{Purpose, Subrequest};

/// The ALPN protocol (RFC 7301) of a subrequest whose server a tenant has chosen.
const RESTRICTED: &[u8] = b"scalws-subrequest";
/// The ALPN protocol of a subrequest whose server the fleet's owner has named or listed.
const TRUSTED: &[u8] = b"scalws-trusted-subrequest";
/// Starts the ALPN protocol that names the sender.
const SENDER_PREFIX: &[u8] = b"scalws-from-";

/// Stands for a namespace in a ClientHello, which is not encrypted.
type NamespaceDigest = [u8; 16];

/// Marks the TLS connections of subrequests, because a stream route cannot see [`CDN_LOOP`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsMark {
    /// Whether a tenant has chosen the server.
    pub is_restricted: bool,
    /// A proxy of the previous release names no sender.
    sender: Option<NamespaceDigest>,
}

impl TlsMark {
    /// Returns the ALPN protocols that a pool of `namespace` offers last.
    pub fn protocols(namespace: &str, is_restricted: bool) -> [Vec<u8>; 2] {
        let kind = if is_restricted { RESTRICTED } else { TRUSTED };
        [kind.to_vec(), [SENDER_PREFIX, &digest_of(namespace)].concat()]
    }

    /// Returns the mark among the offered ALPN protocols, if they have one.
    pub fn parse<'a>(mut protocols: impl Iterator<Item = &'a [u8]>) -> Option<TlsMark> {
        let kind = protocols.find(|protocol| [RESTRICTED, TRUSTED].contains(protocol))?;
        let sender = protocols.find_map(|protocol| protocol.strip_prefix(SENDER_PREFIX)?.try_into().ok());
        Some(TlsMark { is_restricted: kind == RESTRICTED, sender })
    }

    /// Returns whether the mark names a sender other than `namespace`.
    pub fn is_from_other_than(self, namespace: &str) -> bool {
        self.sender.is_some_and(|sender| sender != digest_of(namespace))
    }
}

/// Uses hexadecimal digits, because some servers log or compare ALPN protocols as text.
fn digest_of(namespace: &str) -> NamespaceDigest {
    let digest = digest::digest(&digest::SHA256, namespace.as_bytes());
    let digit = |at: usize| b"0123456789abcdef"[usize::from(digest.as_ref()[at] & 0xf)];
    std::array::from_fn(digit)
}

/// A secret of this process.
static PROCESS: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Returns the mark of a request for authentication or keys that `namespace` sends.
pub fn for_authentication(client: IpAddr, namespace: &str) -> Subrequest {
    let purpose = Purpose::Authentication;
    Subrequest { process: PROCESS.hash_one(()), client, purpose, sender: Some(namespace.to_owned()) }
}

/// Returns the mark of a copy for a pool of `namespace`. A request with this mark is not copied again, so it differs
/// between namespaces. Otherwise a tenant could learn it from its own mirror, and evade those of the others.
pub fn for_mirror(client: IpAddr, namespace: &str) -> Subrequest {
    Subrequest { process: PROCESS.hash_one(namespace), client, purpose: Purpose::Mirror, sender: None }
}

/// Marks a subrequest of a request that had the entries `chain`. Call it after all other header changes.
pub fn mark(headers: &mut HeaderMap, chain: &[Subrequest], own: &Subrequest) {
    let of_others = entries(headers).filter(|entry| Subrequest::parse(entry).is_none());
    let mut all: Vec<Vec<u8>> = of_others.map(<[u8]>::to_vec).collect();
    for subrequest in chain.iter().chain([own]) {
        all.push(subrequest.to_string().into_bytes());
    }
    // Parts of valid header values are valid.
    if let Ok(line) = HeaderValue::try_from(all.join(&b", "[..])) {
        headers.insert(CDN_LOOP, line);
    }
}
