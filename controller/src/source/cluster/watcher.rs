//! Performs the I/O for one [`KindWatch`]: sends its requests and feeds it the responses.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use tokio::sync::mpsc::UnboundedSender;
use translate::NamespacedName;

use super::failure::{Failure, FailureKind};
use super::kind_watch::KindWatch;
use super::parse::Decode;
use super::reload::Reloader;
use super::requests::Scope;
use super::stream::{InFlight, Received};
use super::types::{Moment, Request, RequestId, State, Timing};
use crate::source::api_server::Connections;
use crate::source::retention::Retention;

/// Which of the two requests in flight a response belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ResponseTo {
    ListOrWatch,
    Verification,
}

/// A running list and watch of one kind. Dropping it cancels its requests.
pub(crate) struct Watcher<T: Decode> {
    pub(crate) kind: KindWatch<T>,
    pub(crate) connections: Connections,
    /// When the API server last sent data.
    pub(super) last_activity: Instant,
    /// When the latest events arrived.
    pub(super) events_at: Option<Instant>,
    pub(super) scope: Scope,
    /// The size of the next page, which shrinks while the objects are large.
    page_size: u32,
    page_size_max: u32,
    started: Instant,
    request: Option<(RequestId, InFlight<T>)>,
    verification: Option<(RequestId, InFlight<T>)>,
    reloader: Reloader<T>,
    logged: Option<(State, Option<FailureKind>)>,
}

impl<T: Decode> Watcher<T> {
    pub(crate) fn new(connections: Connections, scope: Scope, timing: Timing) -> Self {
        let started = Instant::now();
        Watcher {
            kind: KindWatch::new(scope.kind, timing, Moment { now_ms: 0, jitter: rand::random() }),
            connections,
            last_activity: started,
            events_at: None,
            scope,
            page_size: timing.page,
            page_size_max: timing.page,
            started,
            request: None,
            verification: None,
            reloader: Reloader::new(),
            logged: None,
        }
    }

    /// Passes all objects through `retention`. Returns where to send the names of those to read again.
    pub(super) fn retain_with(&mut self, retention: &Arc<Retention>) -> UnboundedSender<NamespacedName> {
        self.kind.cache.retention = Some(Arc::clone(retention));
        self.reloader.sender.clone()
    }

    pub(super) fn moment(&self) -> Moment {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Moment { now_ms, jitter: rand::random() }
    }

    /// Returns a time at or just before the request of the latest list.
    pub(crate) fn list_started(&self) -> Instant {
        self.started + Duration::from_millis(self.kind.list_started_ms)
    }

    /// Waits for the next response or timer and applies it. Cancel safe.
    pub(crate) async fn step(&mut self) {
        self.log();
        self.send();

        let wake_at = self.kind.wake_at().map(|ms| self.started + Duration::from_millis(ms));
        let timer = OptionFuture::from(wake_at.map(|at| tokio::time::sleep_until(at.into())));
        let request = OptionFuture::from(self.request.as_mut().map(|(_, in_flight)| in_flight.next()));
        let verification = OptionFuture::from(self.verification.as_mut().map(|(_, in_flight)| in_flight.next()));

        if let Some(allowance) = &mut self.kind.cache.allowance {
            self.reloader.request(allowance.take_reloads());
        }
        let reloaded = self.reloader.next(&self.connections, &self.scope, self.kind.api_version());

        tokio::select! {
            item = reloaded => {
                self.kind.cache.reload(item);
                self.kind.flush();
            }
            Some(response) = request => self.handle_response(response, ResponseTo::ListOrWatch),
            Some(response) = verification => self.handle_response(response, ResponseTo::Verification),
            Some(()) = timer => self.kind.tick(self.moment()),
        }
    }

    fn handle_response(&mut self, response: Received<T>, to: ResponseTo) {
        self.track_connection(&response);

        // The page size recovers gradually after a page was too large.
        if matches!(response, Received::Items(_) | Received::Versions(_)) {
            self.page_size = (self.page_size + self.page_size.div_ceil(4)).min(self.page_size_max);
        }

        // Only a watch has more than one response.
        match to {
            ResponseTo::Verification => self.verification = None,
            ResponseTo::ListOrWatch if matches!(response, Received::Opened | Received::Events(..)) => {}
            ResponseTo::ListOrWatch => self.request = None,
        }

        let moment = self.moment();
        let kind = &mut self.kind;
        match response {
            Received::Opened => kind.opened(),
            Received::Events(events, _) => kind.events(moment, events),
            Received::Items(page) => kind.page(moment, page.objects, page.version, page.continue_token),
            Received::Versions(page) => kind.verification_page(moment, page.objects, page.version, page.continue_token),
            Received::Ended => kind.ended(moment),
            // The next step sends the request again.
            Received::PageTooLarge => self.page_size = (self.page_size / 4).max(1),
            Received::Failed(failure) if to == ResponseTo::Verification => kind.verification_failed(moment, &failure),
            Received::Failed(failure) => kind.failed(moment, failure),
        }
    }

    /// Records when the API server last sent data, and reconnects after a timeout.
    fn track_connection(&mut self, response: &Received<T>) {
        match response {
            Received::Failed(failure) if failure.class == FailureKind::TimedOut => self.connections.reconnect(),
            Received::Failed(_) | Received::Versions(_) => {}
            Received::Events(_, at) => {
                self.last_activity = *at;
                self.events_at = Some(*at);
            }
            _ => self.last_activity = Instant::now(),
        }
    }

    /// Cancels the requests that are no longer needed and sends the new ones.
    fn send(&mut self) {
        let kind = &self.kind;
        let client = self.connections.client();

        self.request = kind.request().map(|(id, request)| {
            if let Some(in_flight) = self.request.take_if(|(sent, _)| *sent == id) {
                return in_flight;
            }
            let mut request = request.clone();
            if let Request::Page { limit, .. } = &mut request {
                *limit = self.page_size;
            }
            (id, InFlight::request(client.clone(), &self.scope, kind.api_version(), &request))
        });

        self.verification = kind.verification_request().map(|(id, continue_token)| {
            if let Some(in_flight) = self.verification.take_if(|(sent, _)| *sent == id) {
                return in_flight;
            }
            let limit = self.page_size.saturating_mul(2);
            (id, InFlight::list_versions(client.clone(), &self.scope, &kind.api_version(), limit, continue_token))
        });
    }

    /// Logs changes of state, but not every retry.
    fn log(&mut self) {
        let state = self.kind.state();
        let last_error = self.kind.last_error();
        let current = Some((state, last_error.map(|failure| failure.class)));
        let kind = self.scope.kind.name;
        let namespace = self.scope.namespace.as_deref().unwrap_or("all");

        match state {
            State::Listing => return,
            State::Watching if last_error.is_some() => return,
            _ if self.logged == current => return,
            State::Watching => {
                tracing::info!(kind, namespace, objects = self.kind.objects(), "watch established")
            }
            State::Absent => {
                tracing::info!(kind, namespace, "the API server does not serve this kind; will check again")
            }
            State::Waiting => {
                let error = last_error.map(Failure::to_string);
                let listed = self.kind.has_listed();
                tracing::warn!(kind, namespace, error, listed, "watch failed; keeping the cached objects");
            }
        }
        self.logged = current;
    }
}
