//! Holds what the servers for HTTP/2 and HTTP/3 share, which both run many requests in the task of one connection.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use http::header::{CONTENT_LENGTH, DATE};
use http::{HeaderMap, HeaderValue};
use tokio::task::coop::has_budget_remaining;

use crate::budget::{Charge, poll_turn};
use crate::peer::Peer;
use crate::protocol::headers::remove_hop_by_hop;

/// A client that resets a stream after waiting this long has hit a deadline, and is not flooding.
/// The limit on concurrent streams keeps the rate of such streams at that of a backend with this latency.
pub(super) const MIN_DEADLINE_NS: u64 = 50_000_000;

/// What a connection is doing. A new stream makes it `Serving` from any state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    /// At least one request is being handled. The idle timer does not apply.
    Serving,
    /// Every response has been passed to the connection, which may still be sending the end of one.
    Flushing,
    /// No stream is open.
    Idle,
}

impl Activity {
    /// Records that the last request has ended, and closes a connection for which the budget has no room.
    pub(super) fn begin_flushing(&mut self, peer: &Peer, keeps_alive: bool) {
        *self = Activity::Flushing;
        if !keeps_alive {
            peer.request_shutdown();
        }
    }

    /// Records that the last stream has closed, and tells the budget, which evicts connections by their state.
    pub(super) fn become_idle(&mut self, charge: &Charge, stays_open: bool) {
        *self = Activity::Idle;
        // A client may ignore the GOAWAY.
        if stays_open {
            charge.set_keep_alive();
        } else {
            charge.set_closing();
        }
    }
}

/// Removes the headers that both versions forbid (RFC 9113 section 8.2.2), and adds a missing `Date` or `Content-Length`.
pub(super) fn prepare_response_headers(headers: &mut HeaderMap, body_length: Option<u64>) {
    remove_hop_by_hop(headers);
    if !headers.contains_key(DATE)
        && let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()))
    {
        headers.insert(DATE, now);
    }
    if let Some(length @ 1..) = body_length {
        headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
}

/// Polls a stream's future. If a sibling has used up Tokio's budget or the task's turn, this queues the stream ahead of
/// that sibling.
pub(super) fn in_turn<F: Future>(future: Pin<&mut F>, cx: &mut Context<'_>) -> Poll<F::Output> {
    if !has_budget_remaining() {
        cx.waker().wake_by_ref();
        return Poll::Pending;
    }
    ready!(poll_turn(cx));
    future.poll(cx)
}
