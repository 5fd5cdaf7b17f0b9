//! Performs the I/O for one [`KindWatch`]: sends its requests and feeds it the responses.

use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;

use super::failure::{Class, Failure};
use super::kind::KindWatch;
use super::parse::Decode;
use super::requests::Scope;
use super::stream::{Answer, Lane};
use super::talk::{Moment, Pace, RequestId, Standing};
use crate::source::api_server::Connections;

/// A running list and watch of one kind. Dropping it cancels its requests.
pub(crate) struct Watcher<T: Decode> {
    pub(crate) kind: KindWatch<T>,
    pub(crate) connections: Connections,
    /// When the API server last sent data.
    pub(super) last_activity: Instant,
    /// When the latest events arrived.
    pub(super) events_at: Option<Instant>,
    scope: Scope,
    page_size: u32,
    started: Instant,
    request: Option<(RequestId, Lane<T>)>,
    verification: Option<(RequestId, Lane<T>)>,
    logged: Option<(Standing, Option<Class>)>,
}

impl<T: Decode> Watcher<T> {
    pub(crate) fn new(connections: Connections, scope: Scope, pace: Pace) -> Self {
        let started = Instant::now();
        Watcher {
            kind: KindWatch::new(scope.kind, pace, Moment { now_ms: 0, chance: rand::random() }),
            connections,
            last_activity: started,
            events_at: None,
            scope,
            page_size: pace.page,
            started,
            request: None,
            verification: None,
            logged: None,
        }
    }

    pub(super) fn moment(&self) -> Moment {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Moment { now_ms, chance: rand::random() }
    }

    /// Returns a time at or just before the request of the latest list.
    pub(crate) fn list_started(&self) -> Instant {
        self.started + Duration::from_millis(self.kind.list_started_ms)
    }

    /// Waits for the next response or timer and applies it. Cancel safe.
    pub(crate) async fn step(&mut self) {
        self.log();
        self.send();
        let timer =
            self.kind.wake_at().map(|ms| tokio::time::sleep_until((self.started + Duration::from_millis(ms)).into()));
        let [request, verification] = [&mut self.request, &mut self.verification]
            .map(|sent| OptionFuture::from(sent.as_mut().map(|(_, lane)| lane.next())));
        let (answer, verifies) = tokio::select! {
            Some(answer) = request => (answer, false),
            Some(answer) = verification => (answer, true),
            Some(()) = OptionFuture::from(timer) => return self.kind.tick(self.moment()),
            else => std::future::pending().await,
        };
        match &answer {
            Answer::Failed(failure) if failure.class == Class::Silent => self.connections.leave(),
            Answer::Failed(_) | Answer::Traces(_) => {}
            Answer::Events(_, at) => (self.last_activity, self.events_at) = (*at, Some(*at)),
            _ => self.last_activity = Instant::now(),
        }
        if verifies {
            self.verification = None;
        } else if !matches!(answer, Answer::Opened | Answer::Events(..)) {
            self.request = None;
        }
        let (moment, kind) = (self.moment(), &mut self.kind);
        match answer {
            Answer::Opened => kind.opened(),
            Answer::Events(events, _) => kind.events(moment, events),
            Answer::Items(page) => kind.page(moment, page.objects, page.version, page.continues),
            Answer::Traces(page) => kind.looked(moment, page.objects, page.version, page.continues),
            Answer::Ended => kind.ended(moment),
            Answer::Failed(failure) if verifies => kind.look_failed(moment, &failure),
            Answer::Failed(failure) => kind.failed(moment, failure),
        }
    }

    /// Cancels the requests that are no longer needed and sends the new ones.
    fn send(&mut self) {
        let (kind, client) = (&self.kind, self.connections.client());
        self.request = kind.request().map(|(id, request)| {
            let sent = self.request.take_if(|(sent, _)| *sent == id);
            sent.unwrap_or_else(|| (id, Lane::request(client.clone(), &self.scope, kind.api_version(), request)))
        });
        self.verification = kind.look().map(|(id, continues)| {
            let (sent, limit) = (self.verification.take_if(|(sent, _)| *sent == id), self.page_size.saturating_mul(2));
            sent.unwrap_or_else(|| (id, Lane::look(client.clone(), &self.scope, &kind.api_version(), limit, continues)))
        });
    }

    /// Logs changes of state, but not every retry.
    fn log(&mut self) {
        let (standing, trouble) = (self.kind.standing(), self.kind.trouble());
        let current = Some((standing, trouble.map(|failure| failure.class)));
        let (kind, namespace) = (self.scope.kind.name, self.scope.namespace.as_deref().unwrap_or("all"));
        match standing {
            Standing::Listing => return,
            Standing::Watching if trouble.is_some() => return,
            _ if self.logged == current => return,
            Standing::Watching => {
                tracing::info!(kind, namespace, objects = self.kind.objects(), "the kind is followed")
            }
            Standing::Absent => {
                tracing::info!(kind, namespace, "the API server does not serve this kind; it is looked for again")
            }
            Standing::Waiting => {
                let (error, listed) = (trouble.map(Failure::to_string), self.kind.has_listed());
                tracing::warn!(
                    kind,
                    namespace,
                    error,
                    listed,
                    "the kind is not followed; what was listed stays in force"
                );
            }
        }
        self.logged = current;
    }
}
