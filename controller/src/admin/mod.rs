//! The API for people and their tools: wait, confirm, status, health, metrics, and read-only views, on a unix socket and on TCP.

mod page;
mod reach;
mod wait;

use std::convert::Infallible;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::{Value, json};
use status::{Excerpts, Failure, Held, Overview, WaitAnswer, WaitRequest};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::Semaphore;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::{TcpListenerStream, UnixListenerStream};
use translate::ObjectId;
use translate::objects::NamespacedName;

use crate::hub::Hub;
use crate::pipeline::{Debug, Scan, Stopped, WorkerHandle};
use crate::report::{Report, Stream};

use reach::Reach;
use wait::Unanswered;

/// Connections at a time; more wait.
const CONNECTIONS: usize = 256;
/// The longest body of a request, in bytes.
const LONGEST_BODY: usize = 64 * 1024;
/// How long a request's head may take.
const HEAD: Duration = Duration::from_secs(10);
/// Below it is the configuration of each host.
const HOSTS: &str = "/v1/hosts/";
/// The longest name of a host, in bytes (RFC 1035 section 2.3.4).
const LONGEST_HOST: usize = 255;

/// What the API speaks for.
#[derive(Clone, Debug)]
pub struct Api {
    /// The fleets and what is known of them.
    pub hub: Arc<Hub>,
    /// The thread that reads the source.
    pub worker: WorkerHandle,
    /// How to confirm a held world, for people.
    pub confirm_with: String,
    /// Whether the status page is served.
    pub page: bool,
}

/// Opens the socket, for its owner only. A socket file that was left behind is replaced.
///
/// # Errors
/// When the path cannot be bound (at most 107 bytes long).
pub fn bind(path: &Path) -> io::Result<UnixListener> {
    match std::fs::symlink_metadata(path) {
        Ok(metadata) if std::os::unix::fs::FileTypeExt::is_socket(&metadata.file_type()) => std::fs::remove_file(path)?,
        Ok(_) => return Err(io::Error::new(io::ErrorKind::AlreadyExists, "there is a file that is no socket")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Serves everything, for ever.
pub async fn serve(listener: UnixListener, api: Api) {
    accept_all(UnixListenerStream::new(listener), Reach::Owner, api).await;
}

/// Serves the status, for ever; on loopback everything, unless the machine is `shared` with other users.
pub async fn serve_status(listener: TcpListener, shared: bool, api: Api) {
    let is_local = listener.local_addr().is_ok_and(|address| address.ip().is_loopback());
    let reach = match (is_local, shared) {
        (true, false) => Reach::Loopback,
        (true, true) => Reach::SharedLoopback,
        (false, _) => Reach::Network,
    };
    accept_all(TcpListenerStream::new(listener), reach, api).await;
}

/// Serves health and metrics, for ever.
pub async fn serve_probes(listener: TcpListener, api: Api) {
    accept_all(TcpListenerStream::new(listener), Reach::Probes, api).await;
}

async fn accept_all<S>(mut accepted: impl tokio_stream::Stream<Item = io::Result<S>> + Unpin, reach: Reach, api: Api)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let api = Arc::new(api);
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        match accepted.next().await {
            None => return,
            Some(Ok(stream)) => {
                let api = Arc::clone(&api);
                tokio::spawn(async move {
                    connection(stream, reach, api).await;
                    drop(place);
                });
            }
            Some(Err(error)) => {
                tracing::warn!(%error, ?reach, repeats = true, "a connection could not be accepted");
                // Out of descriptors, most likely: give others a moment to end.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

async fn connection<S: AsyncRead + AsyncWrite + Unpin>(stream: S, reach: Reach, api: Arc<Api>) {
    let service = service_fn(move |request: Request<Incoming>| {
        let api = Arc::clone(&api);
        async move { Ok::<_, Infallible>(api.answer(reach, request).await) }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEAD);
    if let Err(error) = builder.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "a connection ended");
    }
}

type Answer = Response<Full<Bytes>>;

fn text(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Answer {
    let mut answer = Response::new(Full::new(body.into()));
    *answer.status_mut() = status;
    answer.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
    answer
}

fn plain(status: StatusCode, body: &'static str) -> Answer {
    text(status, "text/plain; charset=utf-8", body)
}

fn json<T: serde::Serialize>(status: StatusCode, value: &T) -> Answer {
    match serde_json::to_vec(value) {
        Ok(bytes) => text(status, "application/json", bytes),
        Err(error) => {
            tracing::error!(%error, "an answer cannot be written");
            plain(StatusCode::INTERNAL_SERVER_ERROR, "the answer cannot be written\n")
        }
    }
}

fn failure(status: StatusCode, error: impl Into<String>) -> Answer {
    json(status, &Failure { error: error.into() })
}

fn not_leading() -> Answer {
    failure(
        StatusCode::MISDIRECTED_REQUEST,
        "this controller does not lead, so it hears no agent; ask the holder of the Lease",
    )
}

fn stopping(_: Stopped) -> Answer {
    plain(StatusCode::SERVICE_UNAVAILABLE, "the controller is stopping\n")
}

impl Api {
    /// What anybody may ask.
    fn probe(&self, method: &Method, path: &str) -> Option<Answer> {
        match path {
            _ if method != Method::GET => None,
            "/healthz" => Some(plain(StatusCode::OK, "ok\n")),
            "/readyz" => Some(self.ready()),
            "/metrics" => {
                let text_of = self.hub.metrics().text(&self.hub);
                Some(text(StatusCode::OK, "application/openmetrics-text; version=1.0.0; charset=utf-8", text_of))
            }
            _ => None,
        }
    }

    async fn answer(&self, reach: Reach, request: Request<Incoming>) -> Answer {
        let (head, body) = request.into_parts();
        if let Some(answer) = self.probe(&head.method, head.uri.path()) {
            return answer;
        }
        if let Some(why) = reach.refuses(&head) {
            return failure(if reach == Reach::Probes { StatusCode::NOT_FOUND } else { StatusCode::FORBIDDEN }, why);
        }
        let get = head.method == Method::GET;
        let post = head.method == Method::POST;
        if get
            && self.page
            && let Some(file) = page::file(head.uri.path())
        {
            return file;
        }
        if let Some(object) = head.uri.path().strip_prefix("/v1/objects/").filter(|_| get) {
            return self.why(object);
        }
        if let Some(name) = head.uri.path().strip_prefix(HOSTS).filter(|_| get) {
            return self.host(name.to_ascii_lowercase()).await;
        }
        match head.uri.path() {
            "/v1/overview" if get => {
                let doubt = self.doubt();
                self.aside(move |hub| json(StatusCode::OK, &Overview { doubt, ..hub.overview() })).await
            }
            "/v1/status" if get => self.aside(|hub| json(StatusCode::OK, &Stream(hub))).await,
            "/v1/wait" if post => match Limited::new(body, LONGEST_BODY).collect().await {
                Ok(body) => self.wait(&body.to_bytes()).await,
                Err(_) => plain(StatusCode::PAYLOAD_TOO_LARGE, "the body is too long or broke off\n"),
            },
            "/v1/confirm" if post => match self.worker.confirm().await {
                Ok(Scan::Published(_)) => json(StatusCode::OK, &json!({ "confirmed": true })),
                Ok(Scan::Held(message)) => self.held(&message),
                Err(error) => stopping(error),
            },
            "/debug/world" if get => self.debug(Debug::World).await,
            "/debug/config" if get => self.debug(Debug::Config).await,
            "/debug/agents" if get => json(StatusCode::OK, &self.hub.read(agents)),
            "/healthz" | "/readyz" | "/metrics" | "/v1/status" | "/v1/wait" | "/v1/confirm" | "/debug/world"
            | "/v1/overview" | "/debug/config" | "/debug/agents" => {
                plain(StatusCode::METHOD_NOT_ALLOWED, "not this method\n")
            }
            "/" if get => plain(StatusCode::NOT_FOUND, "the status page is off; --status-page turns it on\n"),
            _ => plain(StatusCode::NOT_FOUND, "there is nothing here\n"),
        }
    }

    /// Ready once the first world is published: from then on what is in force stays, whatever becomes of the source. What is
    /// wrong with it is told either way.
    fn ready(&self) -> Answer {
        let (status, first) = match self.hub.is_published() {
            true => (StatusCode::OK, "ready\n"),
            false => (StatusCode::SERVICE_UNAVAILABLE, "the first world was not published yet\n"),
        };
        let held = self.hub.read(|report| report.held().map(|why| format!("held: {why}\n")));
        let troubles = self.hub.metrics().watch_states().troubles();
        text(status, "text/plain; charset=utf-8", format!("{first}{}{troubles}", held.unwrap_or_default()))
    }

    async fn debug(&self, view: Debug) -> Answer {
        match self.worker.debug(view).await {
            Ok(value) => json(StatusCode::OK, &value),
            Err(error) => stopping(error),
        }
    }

    /// Makes a long answer where no session waits for it.
    async fn aside(&self, make: impl FnOnce(&Hub) -> Answer + Send + 'static) -> Answer {
        let hub = Arc::clone(&self.hub);
        let made = tokio::task::spawn_blocking(move || make(&hub)).await;
        made.unwrap_or_else(|_| plain(StatusCode::INTERNAL_SERVER_ERROR, "the status cannot be made\n"))
    }

    /// The first kind that is not followed, and why.
    fn doubt(&self) -> Option<String> {
        self.hub.metrics().watch_states().troubles().lines().next().map(str::to_owned)
    }

    /// Of `KIND/NAMESPACE/NAME`.
    fn why(&self, reference: &str) -> Answer {
        let [kind, namespace, name] = reference.splitn(3, '/').collect::<Vec<_>>()[..] else {
            return failure(
                StatusCode::BAD_REQUEST,
                "an object is named KIND/NAMESPACE/NAME, such as Ingress/shop/web",
            );
        };
        let doubt = self.doubt();
        let object = ObjectId::new(kind, NamespacedName::new(namespace, name));
        match self.hub.read(|report| report.leads().then(|| report.why(&object, doubt, &*self.hub, self.hub.now_us())))
        {
            None => not_leading(),
            Some(None) => failure(
                StatusCode::NOT_FOUND,
                format!(
                    "the controller has no status of {object}: it is not there, is in a namespace that is not read, or is of a kind \
                     that is not served by itself; `scalwsctl status -o wide` lists all that have one"
                ),
            ),
            Some(Some(why)) => json(StatusCode::OK, &why),
        }
    }

    async fn host(&self, name: String) -> Answer {
        if name.len() > LONGEST_HOST {
            return failure(StatusCode::BAD_REQUEST, format!("the name of a host has at most {LONGEST_HOST} bytes"));
        }
        if !self.hub.leads() {
            return not_leading();
        }
        let doubt = self.hub.read(|report| report.held().map(str::to_owned)).or_else(|| self.doubt());
        self.aside(move |hub| match hub.is_published().then(|| hub.excerpts(&name)) {
            Some(Some(fleets)) => json(StatusCode::OK, &Excerpts { fleets, doubt }),
            Some(None) => failure(StatusCode::SERVICE_UNAVAILABLE, "the host changed while it was read; ask again"),
            None => failure(StatusCode::SERVICE_UNAVAILABLE, "the first world was not published yet"),
        })
        .await
    }

    async fn wait(&self, body: &[u8]) -> Answer {
        let request: WaitRequest = match serde_json::from_slice(body) {
            Ok(request) => request,
            Err(error) => return failure(StatusCode::BAD_REQUEST, error.to_string()),
        };
        match wait::wait(&self.hub, &self.worker, &request).await {
            Ok(answer) => json(if answer.live { StatusCode::OK } else { StatusCode::REQUEST_TIMEOUT }, &answer),
            Err(Unanswered::Held(message)) => self.held(&message),
            Err(Unanswered::NotLeading) => not_leading(),
            Err(Unanswered::Stopping) => stopping(Stopped),
        }
    }

    fn held(&self, message: &str) -> Answer {
        let message = format!("{message}; to publish it as it is: {}", self.confirm_with);
        json(StatusCode::CONFLICT, &WaitAnswer { held: Some(Held { message }), ..WaitAnswer::default() })
    }
}

/// Everything that is known of the agents.
fn agents(report: &Report) -> Value {
    let fleets = report.fleets().iter().map(|(name, fleet)| {
        let agents = fleet.agents.iter().map(|(name, agent)| {
            json!({
                "name": name,
                "uid": agent.uid,
                "connected": agent.connected,
                "scalwsd": agent.scalwsd_version,
                "applied": agent.applied.map(|v| v.to_string()),
                "root": agent.root.map(|root| root.to_string()),
                "memberVersion": agent.member_version,
                "notLive": agent.not_live.values().collect::<Vec<_>>(),
                "refused": agent.refused.as_ref().map(|r| json!({
                    "version": r.version.to_string(), "code": r.code, "message": r.message, "transient": r.transient,
                })),
                "refusedSets": agent.refused_sets,
                "lastSeenUs": agent.last_seen_us,
                "lagUs": agent.lag_us,
            })
        });
        json!({ "fleet": name.to_string(), "version": fleet.version.to_string(), "agents": agents.collect::<Vec<_>>() })
    });
    json!({ "fleets": fleets.collect::<Vec<_>>() })
}
