//! Fakes the admin API of `scalwsd` on a Unix socket, with a real volume.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use agent::core::CallError;
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use proxy_api::admin::{
    ErrorResponse, MembersResponse, PatchMembers, PutFreshness, PutMembers, ReloadRequest, UpstreamsResponse,
};
use proxy_api::members::MemberSet;
use proxy_api::{Digest, digest};
use serde::Serialize;
use tokio::net::UnixListener;
use tokio::task::JoinSet;

use crate::model::{Scalwsd, Volume};

pub struct FakeProxy {
    directory: PathBuf,
    pub scalwsd: Arc<Mutex<Scalwsd>>,
    server: Option<tokio::task::JoinHandle<()>>,
}

impl FakeProxy {
    pub fn new(directory: &Path) -> FakeProxy {
        FakeProxy { directory: directory.to_owned(), scalwsd: Arc::default(), server: None }
    }

    pub fn socket(&self) -> PathBuf {
        self.directory.join("admin.sock")
    }

    pub fn volume(&self) -> Volume {
        read_volume(&self.directory)
    }

    /// Starts from the contents of the volume.
    pub fn start(&mut self) {
        self.scalwsd.lock().unwrap().start(&self.volume());
        self.start_as_it_is();
    }

    /// Starts with the previous in-memory state.
    pub fn start_as_it_is(&mut self) {
        let _absent = std::fs::remove_file(self.socket());
        let listener = UnixListener::bind(self.socket()).unwrap();
        let (directory, scalwsd) = (self.directory.clone(), self.scalwsd.clone());
        self.server = Some(tokio::spawn(async move {
            // Dropped with this task, and so are the connections.
            let mut connections = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let (directory, scalwsd) = (directory.clone(), scalwsd.clone());
                connections.spawn(async move {
                    let service = service_fn(move |request| {
                        let (directory, scalwsd) = (directory.clone(), scalwsd.clone());
                        async move { Ok::<_, Infallible>(response(&directory, &scalwsd, request).await) }
                    });
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service).await
                });
            }
        }));
    }

    pub fn kill(&mut self) {
        if let Some(server) = self.server.take() {
            server.abort();
        }
    }
}

fn read_volume(directory: &Path) -> Volume {
    let read = |name: &str| std::fs::read(directory.join(name)).unwrap_or_default();
    let mut keys = BTreeMap::new();
    for entry in std::fs::read_dir(directory.join("keys")).into_iter().flatten() {
        let entry = entry.unwrap();
        if let Ok(digest) = entry.file_name().to_str().unwrap().parse::<Digest>() {
            keys.insert(digest, std::fs::read(entry.path()).unwrap());
        }
    }
    Volume { config: read("config.jsonl"), compacted: None, members: read("members.jsonl"), keys, limit: None }
}

fn json(status: StatusCode, body: &impl Serialize) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(serde_json::to_vec(body).unwrap())));
    *response.status_mut() = status;
    response
}

async fn response(directory: &Path, scalwsd: &Mutex<Scalwsd>, request: Request<Incoming>) -> Response<Full<Bytes>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    if head.method == Method::POST && head.uri.path() == "/v1/views" {
        scalwsd.lock().unwrap().queries.push(body.clone());
        return views(body).await;
    }
    let mut scalwsd = scalwsd.lock().unwrap();
    let path = head.uri.path();
    let arcs = |list: Vec<String>| list.into_iter().map(Arc::from).collect::<Vec<Arc<str>>>();
    match (&head.method, path) {
        (&Method::GET, "/v1/config") => json(StatusCode::OK, &scalwsd.config()),
        (&Method::POST, "/v1/reload") => {
            let request: ReloadRequest = serde_json::from_slice(&body).unwrap();
            let volume = read_volume(directory);
            match scalwsd.reload(&volume, &request.journal.unwrap(), request.commit.unwrap()) {
                Ok(response) => json(StatusCode::OK, &response),
                Err(CallError::Refused(why) | CallError::Journal(why)) => {
                    json(StatusCode::UNPROCESSABLE_ENTITY, &ErrorResponse { errors: vec![why] })
                }
                Err(_) => {
                    // Abort the connection without a crash.
                    scalwsd.aborted_reloads += 1;
                    drop(scalwsd);
                    panic!("this connection breaks");
                }
            }
        }
        (&Method::PUT, "/v1/freshness") => {
            let PutFreshness { valid_ms, outage_ms } = serde_json::from_slice(&body).unwrap();
            scalwsd.valid_ms = Some(valid_ms);
            scalwsd.outage_ms = outage_ms;
            Response::default()
        }
        (&Method::GET, "/v1/upstreams") if scalwsd.failing_lists > 0 => {
            scalwsd.failing_lists -= 1;
            json(StatusCode::INTERNAL_SERVER_ERROR, &ErrorResponse { errors: vec!["failed".to_owned()] })
        }
        (&Method::GET, "/v1/upstreams") => {
            let mut tree = proxy_api::MemberTree::default();
            for (name, set) in &scalwsd.sets {
                tree.insert(name.clone(), set.digest);
            }
            let sets = scalwsd.sets.iter().map(|(name, set)| (name.to_string(), set.digest)).collect();
            json(StatusCode::OK, &UpstreamsResponse { root: tree.root(), sets })
        }
        (method, path) => {
            let Some(name) = path.strip_prefix("/v1/upstreams/").map(decode) else {
                return json(StatusCode::NOT_FOUND, &ErrorResponse { errors: vec!["no such call".to_owned()] });
            };
            match *method {
                Method::PUT => {
                    let put: PutMembers = serde_json::from_slice(&body).unwrap();
                    let set = MemberSet::new(&name, arcs(put.members));
                    let digest = set.digest;
                    scalwsd.sets.insert(name.as_str().into(), set);
                    json(StatusCode::OK, &MembersResponse { digest })
                }
                Method::PATCH => {
                    let patch: PatchMembers = serde_json::from_slice(&body).unwrap();
                    let current = scalwsd.sets.get(name.as_str());
                    let digest = current.map_or(digest::members(&name, []), |current| current.digest);
                    match current.filter(|current| current.digest == patch.base) {
                        None => json(StatusCode::CONFLICT, &MembersResponse { digest }),
                        Some(current) => {
                            let set = current.changed(&name, &arcs(patch.add), &arcs(patch.remove));
                            let digest = set.digest;
                            scalwsd.sets.insert(name.as_str().into(), set);
                            json(StatusCode::OK, &MembersResponse { digest })
                        }
                    }
                }
                _ => match scalwsd.sets.remove(name.as_str()) {
                    Some(set) => json(StatusCode::OK, &MembersResponse { digest: set.digest }),
                    None => json(StatusCode::NOT_FOUND, &ErrorResponse { errors: vec!["no such set".to_owned()] }),
                },
            }
        }
    }
}

/// Echoes the query, unless it names a fault.
async fn views(query: Bytes) -> Response<Full<Bytes>> {
    match &query[..] {
        b"hang" => std::future::pending().await,
        b"fail" => json(StatusCode::BAD_REQUEST, &ErrorResponse { errors: vec!["invalid".to_owned()] }),
        b"oversized" => Response::new(vec![b'x'; push::limits::VIEW_REPORT + 1].into()),
        _ => Response::new(query.into()),
    }
}

fn decode(segment: &str) -> String {
    let mut out = Vec::new();
    let mut bytes = segment.bytes();
    while let Some(byte) = bytes.next() {
        if byte == b'%' {
            let digits: String = bytes.by_ref().take(2).map(char::from).collect();
            out.push(u8::from_str_radix(&digits, 16).unwrap());
        } else {
            out.push(byte);
        }
    }
    String::from_utf8(out).unwrap()
}
