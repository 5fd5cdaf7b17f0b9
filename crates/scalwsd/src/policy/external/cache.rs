//! Decides which requests share a response of an authentication service, and which responses are cached.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use config::{AuthCache, Piece, PolicyName, Template};
use http::header::{AUTHORIZATION, COOKIE, PROXY_AUTHORIZATION, SET_COOKIE, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode};
use router::RequestInfo;

use super::cache_control::{stated_lifetime_ms, varies_only_by};
use super::response_store::{Entry, Key, Owner, ResponseStore};
use crate::policy::RouteId;
use crate::protocol::headers::CERTIFICATE_HEADERS;

/// The runtime form of [`AuthCache`].
pub(super) struct Cache {
    store: Arc<ResponseStore>,
    policy: PolicyName,
    /// Part of every key, so that no other policy, and no other version of this one, finds its entries.
    salt: [u8; 16],
    /// The pieces of the key, each on its own so that text cannot move from one variable to the next.
    key: Box<[Template]>,
    /// The credentials and the headers that the key names. Each of their values is part of the key.
    headers: Box<[HeaderName]>,
    lifetimes_ms: Box<[(u16, u64)]>,
}

/// The place of one subrequest in the cache.
pub(super) struct Lookup<'a> {
    cache: &'a Cache,
    key: Key,
    client: IpAddr,
}

impl Cache {
    pub(super) fn new(policy: &PolicyName, settings: &AuthCache, store: &Arc<ResponseStore>) -> Cache {
        let named = settings.key.0.iter().filter_map(|piece| match piece {
            Piece::Header(name) => name.parse().ok(),
            _ => None,
        });
        let credentials = [AUTHORIZATION, PROXY_AUTHORIZATION, COOKIE].into_iter().chain(CERTIFICATE_HEADERS);
        Cache {
            store: Arc::clone(store),
            policy: policy.clone(),
            salt: rand::random(),
            key: settings.key.0.iter().map(|piece| Template(vec![piece.clone()])).collect(),
            headers: credentials.chain(named).collect(),
            lifetimes_ms: settings.lifetimes_ms.as_slice().into(),
        }
    }

    /// Returns the place for the subrequest of the request `info`, or `None` if its key is empty.
    pub(super) fn lookup(
        &self,
        info: &RequestInfo<'_>,
        route: RouteId,
        subrequest: &Request<Bytes>,
    ) -> Option<Lookup<'_>> {
        let pieces: Vec<String> = self.key.iter().map(|piece| info.text(piece)).collect();
        if pieces.iter().all(String::is_empty) {
            return None;
        }

        let mut hasher = Context::new(&SHA256);
        hasher.update(&self.salt);
        // The paths of an Ingress share its policy, and the service may admit a user to only some of them.
        hasher.update(&route.build.to_le_bytes());
        hasher.update(&route.claim.to_le_bytes());
        // Another policy of the route may change what the service gets.
        hasher.update(&route.policy_build.to_le_bytes());
        let mut add = |bytes: &[u8]| {
            hasher.update(&bytes.len().to_le_bytes());
            hasher.update(bytes);
        };

        let origin = info.text(&Template::own_origin());
        let target = subrequest.uri().to_string();
        for text in [&origin, info.method, &target].into_iter().chain(pieces.iter().map(String::as_str)) {
            add(text.as_bytes());
        }

        // The service may get other values than the client sent: the policy replaces some, and `Connection` removes some.
        for headers in [info.headers, subrequest.headers()] {
            for name in &self.headers {
                let values = headers.get_all(name);
                add(&values.iter().count().to_le_bytes());
                for value in values {
                    add(value.as_bytes());
                }
            }
        }
        Some(Lookup { cache: self, key: hasher.finish().as_ref().try_into().ok()?, client: info.client })
    }
}

impl Lookup<'_> {
    pub(super) fn get(&self, now_ms: u64) -> Option<(StatusCode, HeaderMap)> {
        self.cache.store.get(&self.key, now_ms)
    }

    /// Stores a response if it may be reused. Of its headers, only those in `copied` and the challenge are kept.
    pub(super) fn insert(&self, status: StatusCode, headers: &HeaderMap, copied: &[HeaderName], now_ms: u64) {
        let Cache { store, policy, headers: keyed, lifetimes_ms, .. } = self.cache;
        let Some((_, configured_ms)) = lifetimes_ms.iter().find(|(listed, _)| *listed == status.as_u16()) else {
            return;
        };
        let lifetime_ms = stated_lifetime_ms(headers, SystemTime::now()).min(*configured_ms);
        if lifetime_ms == 0 || headers.contains_key(SET_COOKIE) || !varies_only_by(headers, keyed) {
            return;
        }

        let kept = headers.iter().filter(|(name, _)| *name == WWW_AUTHENTICATE || copied.contains(name));
        // A value shares the buffer of the whole response, which a clone would keep alive.
        let kept = kept.map(|(name, value)| Some((name.clone(), HeaderValue::from_bytes(value.as_bytes()).ok()?)));
        let Some(headers) = kept.collect() else { return };
        let owner = Owner::new(policy, self.client);
        store.insert(self.key, Entry { owner, status, headers, stored_ms: now_ms, lifetime_ms });
    }
}
