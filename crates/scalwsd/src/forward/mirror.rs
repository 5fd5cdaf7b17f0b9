//! Mirrors requests in the background, dropping copies when too many are in flight.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::uri::PathAndQuery;
use http::{HeaderMap, Request};
use router::RequestInfo;
use tokio::sync::Semaphore;

use crate::budget;
use crate::protocol::body::RequestBody;
use crate::protocol::headers::subrequest::{self, Subrequest};
use crate::protocol::headers::{RequestSource, as_host};
use crate::upstream::Pool;

const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum mirror requests in flight per route.
const MAX_PER_ROUTE: usize = 128;

/// The runtime form of [`config::Mirror`].
#[derive(Debug)]
pub(super) struct Mirror {
    pool: Arc<Pool>,
    config: config::Mirror,
    slots: Arc<Semaphore>,
}

/// A mirror request that has not been sent yet.
pub(super) struct MirrorRequest<'a> {
    mirror: &'a Mirror,
    target: Option<PathAndQuery>,
    /// The headers that differ from the original request.
    headers: HeaderMap,
    mark: Subrequest,
}

impl Mirror {
    pub(super) fn new(config: &config::Mirror, pool: Arc<Pool>) -> Mirror {
        Mirror { pool, config: config.clone(), slots: Arc::new(Semaphore::new(MAX_PER_ROUTE)) }
    }

    /// Returns `None` if the request is not sampled or is a looped copy, or if the mirror request would be invalid.
    pub(super) fn prepare(&self, info: &RequestInfo<'_>, source: &RequestSource<'_>) -> Option<MirrorRequest<'_>> {
        let is_sampled = self.config.fraction.is_none_or(|(part, whole)| rand::random_range(0..whole.max(1)) < part);
        let mark = subrequest::for_mirror(source.client, &self.pool.account.namespace);
        if !is_sampled || source.subrequests.iter().any(|earlier| earlier.process == mark.process) {
            return None;
        }
        let mut headers = source.client_headers(info.headers);
        if let Some(host) = &self.config.host {
            headers.insert(HOST, as_host(info.text(host))?);
        }
        let target = self.config.target.as_ref().map(|target| info.target(target).try_into()).transpose().ok()?;
        Some(MirrorRequest { mirror: self, target, headers, mark })
    }
}

impl MirrorRequest<'_> {
    /// Sends the copy once the original body has been read.
    pub(super) fn send_after(self, original: &mut Request<RequestBody>, source: &RequestSource<'_>) {
        let mut copy = Request::new(());
        *copy.method_mut() = original.method().clone();
        *copy.uri_mut() = self.target.map_or_else(|| original.uri().clone(), Into::into);
        *copy.headers_mut() = original.headers().clone();
        copy.headers_mut().extend(self.headers);
        subrequest::mark(copy.headers_mut(), source.subrequests, &self.mark);
        let pool = Arc::clone(&self.mirror.pool);
        let slots = Arc::clone(&self.mirror.slots);
        let start = move |body| drop(budget::spawn(send(pool, slots, copy.map(|()| body))));
        if self.mirror.config.without_body {
            start(Bytes::new());
        } else {
            original.body_mut().copy_to(&self.mirror.pool.account, start);
        }
    }
}

async fn send(pool: Arc<Pool>, slots: Arc<Semaphore>, copy: Request<Bytes>) {
    let Ok(_slot) = slots.try_acquire() else {
        tracing::warn!(repeats = true, "too many mirror requests in flight; dropping requests");
        return;
    };
    match pool.send(copy, TIMEOUT).await {
        Ok(response) => response.into_body().skip(Arc::clone(pool.budget())).await,
        Err(error) => tracing::warn!(%error, repeats = true, "mirror request failed"),
    }
}
