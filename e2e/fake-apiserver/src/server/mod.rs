//! Implements the API server as a state machine without I/O.

mod discovery;
mod read;
mod seed;
pub(crate) mod watch;
mod write;

use crate::api::accept::Form;
use crate::api::query::Options;
use crate::api::request::{Method, Request, Response, Verb};
use crate::api::status::Failure;
use crate::api::target::{Resource, Route, Target, route};
use crate::counts::Counts;
pub use crate::faults::FaultDecision;
use crate::faults::{Faults, Triggered};
use crate::kinds::Kinds;
use crate::store::Store;
use watch::{WatchId, Watches};

/// The server's limits and intervals.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The number of changes retained. Older watches and continue tokens get 410.
    pub history: usize,
    /// The queue limit of a watch. A watch that exceeds it is closed.
    pub watch_queue: usize,
    /// The bookmark interval in milliseconds.
    pub bookmarks: u64,
    /// The default watch timeout in milliseconds.
    pub watch_timeout: u64,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings { history: 100_000, watch_queue: 100_000, bookmarks: 60_000, watch_timeout: 30 * 60_000 }
    }
}

/// A Kubernetes API server in memory.
#[derive(Debug)]
pub struct Server {
    /// The injected faults.
    pub faults: Faults,
    /// The request counts.
    pub counts: Counts,
    pub(crate) settings: Settings,
    pub(crate) kinds: Kinds,
    pub(crate) store: Store,
    pub(crate) watches: Watches,
    /// The counter for UIDs and generated names.
    pub(crate) names: u64,
}

/// A received request that has not been executed.
#[derive(Clone, Debug)]
pub struct Call {
    request: Request,
    route: Route,
    triggered: Triggered,
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A response.
    Response(Response),
    /// An open watch. Poll it with [`Server::next`] and end it with [`Server::close`].
    Watch(WatchId),
    /// The connection closes without a response.
    Dropped,
}

impl Call {
    /// Returns the resource, or an empty string for a non-resource URL.
    pub fn resource(&self) -> String {
        match &self.route.target {
            Target::Resource(at) => at.kind.resource(),
            _ => String::new(),
        }
    }

    /// Returns the API verb.
    pub fn verb(&self) -> Verb {
        self.route.verb
    }
}

impl Default for Server {
    fn default() -> Server {
        Server::new(Settings::default())
    }
}

impl Server {
    /// Creates a server that contains only the default namespaces.
    pub fn new(settings: Settings) -> Server {
        let store = Store::new(settings.history);
        let mut server = Server {
            faults: Faults::default(),
            counts: Counts::default(),
            settings,
            kinds: Kinds::built_in(),
            store,
            watches: Watches::default(),
            names: 0,
        };
        server.make_first_namespaces();
        server
    }

    /// Routes and counts a request.
    pub fn receive(&mut self, request: Request) -> Call {
        let route = route(&request, &self.kinds);
        let call = Call { request, route, triggered: Triggered::default() };
        self.counts.add(call.verb(), &call.resource());
        call
    }

    /// Applies faults and returns whether the request may be executed.
    pub fn admit(&mut self, call: &mut Call) -> FaultDecision {
        // Taken from the path, because authorization also applies to kinds that are not served.
        let scoped = call.request.target.split_once("/namespaces/").and_then(|(_, rest)| rest.split_once('/'));
        let namespace = scoped.map_or("", |(namespace, _)| namespace);
        self.faults.admit(call.route.verb, &call.resource(), namespace, &mut call.triggered)
    }

    /// Executes a request. `now` is in Unix milliseconds.
    pub fn respond(&mut self, now: u64, call: Call) -> Reply {
        let Call { request, route, triggered } = call;
        let reply = match triggered.rejection {
            Some(failure) => Err(failure),
            None => self.perform(now, &request, route, triggered.empty),
        };
        let reply = reply.unwrap_or_else(|failure| Reply::Response(failure.response()));
        if triggered.dropped { Reply::Dropped } else { reply }
    }

    /// Receives, admits and executes a request, ignoring delays and hangs.
    pub fn request(&mut self, now: u64, request: Request) -> Reply {
        let mut call = self.receive(request);
        self.admit(&mut call);
        self.respond(now, call)
    }

    fn perform(&mut self, now: u64, request: &Request, route: Route, empty: bool) -> Result<Reply, Failure> {
        let at = match route.target {
            Target::Resource(at) => *at,
            Target::NoResource => return Err(Failure::no_resource()),
            Target::Path(path) if request.method == Method::Get => {
                return Ok(Reply::Response(discovery::respond(&path, &self.kinds)));
            }
            Target::Path(_) => return Ok(Reply::Response(Response::text(404, "404 page not found\n"))),
        };
        let form = Form::read(&request.accept)?;
        let response = match route.verb {
            Verb::Watch => {
                let options = Options::read(&route.query, &at.kind)?;
                return self.open_watch(now, at, options, form).map(Reply::Watch);
            }
            Verb::List => self.list(&at, &Options::read(&route.query, &at.kind)?, form, empty)?,
            Verb::Get => self.get(&at, &Options::read(&route.query, &at.kind)?, form)?,
            Verb::Create => self.create(now, &at, &request.body, form)?,
            Verb::Replace => self.replace(now, &at, &request.body, form)?,
            Verb::Patch => self.patch(&at, request, form)?,
            Verb::Delete => self.delete(now, &at, &request.body)?,
            Verb::Other => return Err(Failure::no_resource()),
        };
        Ok(Reply::Response(response))
    }

    pub(crate) fn fresh_uid(&mut self) -> String {
        self.names += 1;
        format!("fa4e0000-0000-4000-8000-{:012x}", self.names)
    }

    /// Writes or deletes an object and notifies watches.
    pub(crate) fn commit(&mut self, at: &Resource, after: Option<serde_json::Value>) {
        let resource = at.kind.resource();
        let change = self.store.write(&resource, &at.key(), after);
        self.watches.notify(&change, self.settings.watch_queue);
        if resource == crate::crd::CRD_RESOURCE {
            self.sync_crd(&change);
        }
    }
}
