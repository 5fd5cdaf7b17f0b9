//! Reads single objects again, for a watch whose cache had no room for them or their data.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until};
use translate::NamespacedName;

use super::cache::Item;
use super::parse::Decode;
use super::requests::Scope;
use super::stream::{InFlight, Received};
use super::types::Request;
use crate::source::api_server::Connections;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Reads one object at a time, taking turns between namespaces so that none delays another.
pub(super) struct Reloader<T> {
    /// Drained into `queue`, which has each object once.
    requests: UnboundedReceiver<NamespacedName>,
    pub(super) sender: UnboundedSender<NamespacedName>,
    queue: BTreeSet<NamespacedName>,
    last_namespace: String,
    in_flight: Option<(NamespacedName, InFlight<T>)>,
    not_before: Instant,
}

impl<T: Decode> Reloader<T> {
    pub(super) fn new() -> Reloader<T> {
        let (sender, requests) = unbounded_channel();
        Reloader {
            requests,
            sender,
            queue: BTreeSet::new(),
            last_namespace: String::new(),
            in_flight: None,
            not_before: Instant::now(),
        }
    }

    pub(super) fn request(&mut self, keys: Vec<NamespacedName>) {
        self.queue.extend(keys);
    }

    /// Returns the current version of the next requested object that still exists. Cancel safe.
    pub(super) async fn next(&mut self, connections: &Connections, scope: &Scope, api_version: String) -> Item<T> {
        loop {
            while let Ok(key) = self.requests.try_recv() {
                self.queue.insert(key);
            }
            let Some((key, in_flight)) = &mut self.in_flight else {
                self.send(connections, scope, &api_version).await;
                continue;
            };
            let received = in_flight.next().await;
            let key = key.clone();
            self.in_flight = None;
            match received {
                Received::Items(mut page) => {
                    let Some(item) = page.objects.pop() else { continue };
                    return item;
                }
                Received::Failed(error) => {
                    tracing::warn!(
                        kind = scope.kind.name,
                        object = %key,
                        %error,
                        repeats = true,
                        "failed to read an object again; retrying"
                    );
                    self.queue.insert(key);
                    self.not_before = Instant::now() + RETRY_DELAY;
                }
                _ => {}
            }
        }
    }

    /// Sends the next request, or waits for one to be queued.
    async fn send(&mut self, connections: &Connections, scope: &Scope, api_version: &str) {
        if self.not_before > Instant::now() {
            sleep_until(self.not_before).await;
        }
        let next_namespace = NamespacedName::new(format!("{}\0", self.last_namespace), "");
        let Some(key) = self.queue.range(next_namespace..).next().or(self.queue.first()).cloned() else {
            self.queue.extend(self.requests.recv().await);
            return;
        };
        self.queue.remove(&key);
        self.last_namespace = key.namespace.to_string();
        // A list of one name needs no permission beyond those of the watch.
        let field_selector = Some(format!("metadata.name={}", key.name).into());
        let scope = Scope { namespace: Some(key.namespace.as_str().into()), field_selector, ..scope.clone() };
        let request = Request::Page { limit: 1, continue_token: None };
        self.in_flight =
            Some((key, InFlight::request(connections.client().clone(), &scope, api_version.to_owned(), &request)));
    }
}
