//! Fetches a key set from its server and caches it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use config::limits::JWKS_BYTES_MAX;
use config::{Name, PoolName};
use http::header::{ACCEPT, HOST, USER_AGENT};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use parking_lot::Mutex;
use router::subrequest::Purpose;
use tokio::sync::watch;

use super::key_set::KeySet;
use crate::clock;
use crate::protocol::headers::subrequest::{self, Subrequest};
use crate::upstream::{Pool, Pools};

/// Includes the response body. It is shorter than [`FETCH_INTERVAL_MS`], so fetches do not overlap.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum time between two fetches, so that clients cannot flood the server.
const FETCH_INTERVAL_MS: u64 = 10_000;
/// Older keys are refreshed in the background.
const REFRESH_AGE_MS: u64 = 5 * 60_000;
/// Requests wait for the refresh of older keys, so that an idle proxy does not accept a key that was withdrawn.
const STALE_AGE_MS: u64 = 10 * 60_000;
/// Older keys are not used even if the server is down.
const EXPIRY_AGE_MS: u64 = 24 * 60 * 60_000;

/// The caches of all key servers. A cache lives as long as a policy uses it.
#[derive(Debug, Default)]
pub(in crate::policy) struct KeyCaches(BTreeMap<(Name, String, String), Weak<Mutex<Cache>>>);

/// Times are from [`clock::now_ms`].
#[derive(Debug, Default)]
struct Cache {
    /// The last valid key set, and when it was fetched.
    keys: Option<(Arc<KeySet>, u64)>,
    /// When the last fetch began, and a channel that closes when it ends.
    fetch: Option<(u64, watch::Receiver<()>)>,
    is_failing: bool,
}

/// What a request must do about the age of the cached keys.
#[derive(Debug, PartialEq, Eq)]
enum Refresh {
    No,
    InBackground,
    Wait,
}

impl Cache {
    fn usable(&self, now: u64) -> Option<Arc<KeySet>> {
        let (keys, fetched) = self.keys.as_ref()?;
        (now.saturating_sub(*fetched) < EXPIRY_AGE_MS).then(|| Arc::clone(keys))
    }

    fn refresh(&self, now: u64) -> Refresh {
        match self.keys.as_ref().map_or(u64::MAX, |(_, fetched)| now.saturating_sub(*fetched)) {
            ..REFRESH_AGE_MS => Refresh::No,
            REFRESH_AGE_MS..STALE_AGE_MS => Refresh::InBackground,
            STALE_AGE_MS..EXPIRY_AGE_MS if self.is_failing => Refresh::InBackground,
            _ => Refresh::Wait,
        }
    }

    /// Records the result of a fetch. A failure keeps the current keys.
    fn store(&mut self, keys: Option<KeySet>, now: u64) {
        self.is_failing = keys.is_none();
        if let Some(keys) = keys {
            self.keys = Some((Arc::new(keys), now));
        }
    }
}

/// The runtime form of [`config::Jwks::Remote`].
#[derive(Clone, Debug)]
pub(super) struct RemoteKeys {
    /// `None` if the pool is not live.
    pool: Option<Arc<Pool>>,
    host: String,
    target: String,
    cache: Arc<Mutex<Cache>>,
}

impl RemoteKeys {
    pub(super) fn new(pool: &PoolName, host: &str, target: &str, pools: &Pools, caches: &mut KeyCaches) -> RemoteKeys {
        caches.0.retain(|_, cache| cache.strong_count() > 0);
        let slot = caches.0.entry((pool.to_name(), host.to_owned(), target.to_owned())).or_default();
        let cache = slot.upgrade().unwrap_or_default();
        *slot = Arc::downgrade(&cache);
        RemoteKeys {
            pool: pools.get(&pool.to_name()).cloned(),
            host: host.to_owned(),
            target: target.to_owned(),
            cache,
        }
    }

    /// Returns the keys, after fetching them if necessary.
    pub(super) async fn current(&self) -> Option<Arc<KeySet>> {
        let now = clock::now_ms();
        let (refresh, keys) = {
            let cache = self.cache.lock();
            (cache.refresh(now), cache.usable(now))
        };
        match refresh {
            Refresh::No => {}
            Refresh::InBackground => drop(self.start_fetch()),
            Refresh::Wait => return self.refetched().await,
        }
        keys
    }

    /// Returns the keys after a new fetch, or after the last one if that is recent.
    pub(super) async fn refetched(&self) -> Option<Arc<KeySet>> {
        let _closed = self.start_fetch().changed().await;
        self.cache.lock().usable(clock::now_ms())
    }

    /// Starts a fetch unless the last one is recent. Returns a channel that closes when the latest fetch ends.
    fn start_fetch(&self) -> watch::Receiver<()> {
        let mut cache = self.cache.lock();
        let now = clock::now_ms();
        if let Some((_, done)) = cache.fetch.as_ref().filter(|(began, _)| now < began + FETCH_INTERVAL_MS) {
            return done.clone();
        }
        let (running, done) = watch::channel(());
        cache.fetch = Some((now, done.clone()));
        drop(cache);
        let server = self.clone();
        // A separate task, so that a client that disconnects cannot cancel the fetch for the others.
        tokio::spawn(async move {
            let keys = server.fetch().await.inspect_err(|error| {
                tracing::warn!(host = %server.host, %error, repeats = true, "failed to fetch a JSON Web Key Set");
            });
            server.cache.lock().store(keys.ok(), clock::now_ms());
            drop(running);
        });
        done
    }

    /// Redirects are not followed, because they would bypass the restrictions on the server's address.
    async fn fetch(&self) -> Result<KeySet, String> {
        let pool = self.pool.as_ref().ok_or("the server's pool is not live")?;
        let request = Request::get(&self.target).header(HOST, &self.host).header(USER_AGENT, "scalws");
        let request = request.header(ACCEPT, "application/jwk-set+json, application/json");
        let mut request = request.body(Bytes::new()).map_err(|error| error.to_string())?;
        subrequest::mark(request.headers_mut(), &[], Subrequest::NO_CLIENT, Purpose::Authentication);
        let response = pool.send(request, TIMEOUT).await.map_err(|error| error.to_string())?;
        if response.status() != StatusCode::OK {
            return Err(format!("the server returned {}", response.status()));
        }
        let body = Limited::new(response.into_body(), JWKS_BYTES_MAX).collect().await;
        Ok(KeySet::parse(&body.map_err(|error| error.to_string())?.to_bytes())?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_refreshed_by_age_and_outlive_a_failing_server_for_a_day() {
        let mut cache = Cache::default();
        assert_eq!(cache.refresh(0), Refresh::Wait);
        cache.store(KeySet::parse(br#"{"keys": []}"#).ok(), 0);
        let at =
            |cache: &Cache, minutes: u64| (cache.refresh(minutes * 60_000), cache.usable(minutes * 60_000).is_some());
        assert_eq!(at(&cache, 4), (Refresh::No, true));
        assert_eq!(at(&cache, 5), (Refresh::InBackground, true));
        assert_eq!(at(&cache, 10), (Refresh::Wait, true));
        cache.store(None, 10 * 60_000);
        assert_eq!(at(&cache, 24 * 60 - 1), (Refresh::InBackground, true));
        assert_eq!(at(&cache, 24 * 60), (Refresh::Wait, false));
    }
}
