//! Decides who may use a backend connection after a request, and pins a connection to its client.
//!
//! A connection is shared only if the request cannot have left state in it that would affect the next client.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use http::header::{AUTHORIZATION, PROXY_AUTHORIZATION, UPGRADE};
use http::{HeaderMap, Method, Request};
use hyper::body::Body;
use parking_lot::Mutex;

use super::Pool;
use super::member::{Load, Member};
use super::proxy_protocol::ProxyHeader;
use super::sender::{ConnectionKey, Sender};

/// The schemes that authenticate a connection instead of a request (RFC 4559 section 6).
const CONNECTION_SCHEMES: [&[u8]; 3] = [b"ntlm", b"negotiate", b"kerberos"];

/// Who may use a connection after the current request.
#[derive(Debug)]
pub(super) enum Sharing {
    AnyClient,
    SameClient(Box<(Arc<Slot>, IpAddr)>),
    Nobody,
}

/// The backend connection on which a client connection has logged in. Both close together.
#[derive(Debug, Default)]
pub struct PinnedConnection(OnceLock<Arc<Slot>>);

type Slot = Mutex<Option<Pinned>>;

#[derive(Debug)]
pub(super) struct Pinned {
    member: Arc<Member>,
    key: ConnectionKey,
    sender: Sender,
    /// A trusted proxy may send the requests of several clients on one connection.
    address: IpAddr,
}

/// The client of a request.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// Its address, which a trusted proxy may have reported.
    pub address: IpAddr,
    /// The state of its connection.
    pub pinned: &'a PinnedConnection,
    /// The header with which its backend connections start.
    pub proxy_header: Option<&'a ProxyHeader>,
}

impl Client<'_> {
    /// Takes the pinned connection if it is open and leads to a current member of `pool`.
    pub(super) fn take_pinned(&self, pool: &Pool, key: ConnectionKey) -> Option<(Load, Sender)> {
        let is_usable =
            |pinned: &mut Pinned| pinned.key == key && pinned.address == self.address && pool.contains(&pinned.member);
        let pinned = self.pinned.0.get()?.lock().take_if(is_usable)?;
        if pinned.sender.is_closed() {
            return None;
        }
        Some((pinned.member.start_request(), pinned.sender))
    }
}

impl Pool {
    fn contains(&self, member: &Arc<Member>) -> bool {
        let members = self.targets.load();
        let position = members.binary_search_by_key(&member.address, |member| member.address);
        position.is_ok_and(|at| Arc::ptr_eq(&members[at], member)) || self.is_cluster_ip(member)
    }
}

impl Sharing {
    /// Decides for `request`. `client` is `None` for a request of the proxy itself.
    pub(super) fn after(request: &Request<impl Body>, client: Option<Client<'_>>, is_pinned: bool) -> Sharing {
        if is_pinned || has_connection_login(request.headers()) {
            let Some(client) = client else { return Sharing::Nobody };
            let slot = Arc::clone(client.pinned.0.get_or_init(Arc::default));
            return Sharing::SameClient(Box::new((slot, client.address)));
        }
        // Some servers ignore the body of these requests, and then parse it as the next request (RFC 9110 section
        // 9.3.1). Others stop parsing after an upgrade that they decline.
        let has_unusual_body =
            matches!(*request.method(), Method::GET | Method::HEAD) && !request.body().is_end_stream();
        let names_client = client.is_some_and(|client| client.proxy_header.is_some());
        if has_unusual_body || names_client || request.headers().contains_key(UPGRADE) {
            return Sharing::Nobody;
        }
        Sharing::AnyClient
    }

    /// Returns whether the headers ask for a login or an upgrade. No others affect [`Sharing::after`].
    pub(super) fn depends_on(headers: &HeaderMap) -> bool {
        has_connection_login(headers) || headers.contains_key(UPGRADE)
    }

    /// Stores an idle connection for its next user, or closes it.
    pub(super) fn keep(self, member: &Arc<Member>, key: ConnectionKey, sender: Sender) {
        match self {
            Sharing::AnyClient => member.connections().put(key, sender),
            Sharing::SameClient(client) => {
                let (slot, address) = *client;
                *slot.lock() = Some(Pinned { member: Arc::clone(member), key, sender, address });
            }
            Sharing::Nobody => {}
        }
    }
}

/// Matches prefixes, as the most lenient server would.
fn has_connection_login(headers: &HeaderMap) -> bool {
    let mut credentials = headers.get_all(AUTHORIZATION).iter().chain(headers.get_all(PROXY_AUTHORIZATION));
    credentials.any(|value| {
        let value = value.as_bytes().trim_ascii_start();
        let begins_with = |scheme: &&[u8]| value.get(..scheme.len()).is_some_and(|it| it.eq_ignore_ascii_case(scheme));
        CONNECTION_SCHEMES.iter().any(begins_with)
    })
}
