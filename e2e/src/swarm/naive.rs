//! This baseline for the benchmarks encodes a full snapshot for every agent after every change.
//!
//! It uses the real listeners, certificates and messages, but no deltas, shared encoding or content addressing. It does
//! not translate changes; the benchmark names the endpoint that moved.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use arc_swap::ArcSwap;
use controller::fleets::convert;
use futures_util::{Stream, StreamExt};
use manifests::Directory;
use parking_lot::Mutex;
use pki::join_token::JoinKey;
use pki::{AgentIdentity, Ca};
use prost::Message;
use proto::v1::controller_message::Message as ToAgent;
use proto::v1::push_server::{Push, PushServer};
use proto::v1::{
    AgentMessage, Applied, Begin, Change, Chunk, Commit, ControllerMessage, Members, MembersBatch, MembersFull, Put,
    agent_message, change, members,
};
use push::fleet::FleetChange;
use push::grpc::accept::Limits;
use push::grpc::client::Link;
use push::grpc::{enroll, tls};
use push::limits;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_rustls::TlsAcceptor;
use tonic::{Request, Response, Status, Streaming};
use translate::{Engine, Settings};
use zeroize::Zeroizing;

type State = Arc<Mutex<FleetChange>>;

/// Runs the server until its input ends. It listens on `addresses` (enrollment, push) and reads lines `NUMBER SERIAL`.
///
/// # Errors
/// When the folder cannot be read or no listener opened.
pub fn serve(manifests: &Path, ca_dir: &Path, addresses: [SocketAddr; 2]) -> Result<()> {
    let ca = pki::ca_dir::read(ca_dir)?;
    let state: State = Arc::new(Mutex::new(translated(manifests)?));
    let changed = watch::Sender::new(0);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let serving = Naive { state: Arc::clone(&state), changed: changed.clone() };
    runtime.spawn(async move {
        if let Err(error) = listen(ca, addresses, serving).await {
            eprintln!("naive: {error:#}");
        }
    });
    for line in std::io::stdin().lines() {
        let line = line?;
        let Some((number, serial)) = line.split_once(' ') else { continue };
        let (number, serial): (usize, u64) = (number.parse()?, serial.parse()?);
        move_endpoint(&mut state.lock(), number, serial);
        changed.send_modify(|count| *count += 1);
    }
    Ok(())
}

fn translated(manifests: &Path) -> Result<FleetChange> {
    let batch = Directory::open(manifests)?.rescan(Instant::now());
    let listing = batch.listed.context("nothing was listed")?;
    let mut engine = Engine::new(Settings::local(8080, 8443));
    let mut delta = engine.apply(listing.changes);
    let (_, fleet) = delta.fleets.pop_first().context("no fleet")?;
    Ok(convert::change(fleet))
}

fn move_endpoint(state: &mut FleetChange, number: usize, serial: u64) {
    let count = state.members.len().max(1);
    if let Some((_, Some(members))) = state.members.get_mut(number % count) {
        let moved: Arc<str> = super::manifest_set::member_of(serial).into();
        let first = members.first().cloned();
        *members = first.into_iter().chain([moved]).collect();
    }
}

async fn listen(ca: Ca, addresses: [SocketAddr; 2], serving: Naive) -> Result<()> {
    let own = ca.server_identity(tls::CONTROLLER_NAME, SystemTime::now(), Duration::from_secs(24 * 3600))?;
    let (enrollment, push) = (tls::slot(tls::enrollment_server(&own)?), Arc::new(tls::push_server(&own, ca.bundle())?));
    let enrolling = TcpListener::bind(addresses[0]).await?;
    let pushing = TcpListener::bind(addresses[1]).await?;
    let tokens = JoinTokens(JoinKey::of(&ca));
    let ca = Arc::new(ArcSwap::from_pointee(ca));
    let enrolled = enroll::serve(enrolling, enrollment, Limits::default(), ca, tokens, std::future::pending());
    let (ready, connections) = mpsc::channel(64);
    let accepting = async move {
        let acceptor = TlsAcceptor::from(push);
        while let Ok((tcp, _)) = pushing.accept().await {
            let (acceptor, ready) = (acceptor.clone(), ready.clone());
            tokio::spawn(async move {
                let _ = tcp.set_nodelay(true);
                if let Ok(connection) = acceptor.accept(tcp).await {
                    let _ = ready.send(Ok::<_, Infallible>(connection)).await;
                }
            });
        }
    };
    let connections = futures_util::stream::unfold(connections, |mut connections| async move {
        let next = connections.recv().await?;
        Some((next, connections))
    });
    let service = PushServer::new(serving).max_encoding_message_size(limits::MESSAGE);
    let server = tonic::transport::Server::builder().add_service(service).serve_with_incoming(connections);
    tokio::select! {
        end = enrolled => Ok(end?),
        end = server => Ok(end?),
        () = accepting => Ok(()),
    }
}

struct JoinTokens(JoinKey);

impl enroll::Authenticator for JoinTokens {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        self.0.verify(&token, 0).ok()
    }
}

struct Naive {
    state: State,
    changed: watch::Sender<u64>,
}

#[tonic::async_trait]
impl Push for Naive {
    type SyncStream = Pin<Box<dyn Stream<Item = Result<ControllerMessage, Status>> + Send>>;

    async fn sync(&self, request: Request<Streaming<AgentMessage>>) -> Result<Response<Self::SyncStream>, Status> {
        let mut inbound = request.into_inner();
        tokio::spawn(async move { while let Ok(Some(_)) = inbound.message().await {} });
        let (state, mut changed) = (Arc::clone(&self.state), self.changed.subscribe());
        changed.mark_changed();
        let snapshots = futures_util::stream::unfold((state, changed), |(state, mut changed)| async move {
            changed.changed().await.ok()?;
            let transfer = *changed.borrow_and_update();
            let messages = snapshot(&state.lock(), transfer);
            Some((futures_util::stream::iter(messages.into_iter().map(Ok)), (state, changed)))
        });
        Ok(Response::new(Box::pin(snapshots.flatten())))
    }
}

/// Encodes the full state.
fn snapshot(state: &FleetChange, transfer: u64) -> Vec<ControllerMessage> {
    let mut data = Vec::new();
    for item in &state.puts {
        let put = Put {
            kind: item.key.kind.to_string(),
            name: item.key.name.to_string(),
            body: item.body.clone(),
            secrets: Vec::new(),
        };
        let change = Change { change: Some(change::Change::Put(put)) };
        let _ = change.encode_length_delimited(&mut data);
    }
    let mut messages = vec![ToAgent::Begin(Begin { bytes: data.len() as u64, transfer, ..Begin::default() })];
    let mut offset = 0;
    for part in data.chunks(limits::CHUNK) {
        let chunk = Chunk { transfer, data: bytes::Bytes::copy_from_slice(part), offset };
        offset += part.len() as u64;
        messages.push(ToAgent::Chunk(chunk));
    }
    for (name, set) in &state.members {
        let all = set.iter().flat_map(|set| set.iter()).map(ToString::to_string).collect();
        let content = Some(members::Content::Full(MembersFull { members: all }));
        let set = Members { set_name: name.to_string(), content, ..Members::default() };
        let updates = set.encode_length_delimited_to_vec().into();
        messages.push(ToAgent::MembersBatch(MembersBatch { updates, ..MembersBatch::default() }));
    }
    messages.push(ToAgent::Commit(Commit { transfer }));
    messages.into_iter().map(|message| ControllerMessage { message: Some(message), ..Default::default() }).collect()
}

/// Stores and acknowledges each snapshot, and passes its number to the callback.
pub(super) async fn follow(mut link: Link, mut on_commit: impl FnMut(u64)) {
    let (mut resources, mut sets) = (std::collections::HashMap::new(), std::collections::HashMap::new());
    let mut data = Vec::new();
    while let Ok(Some(message)) = link.receive.message().await {
        match message.message {
            Some(ToAgent::Begin(_)) => {
                data.clear();
                resources.clear();
                sets.clear();
            }
            Some(ToAgent::Chunk(chunk)) => data.extend_from_slice(&chunk.data),
            Some(ToAgent::MembersBatch(batch)) => {
                let Ok(set) = Members::decode_length_delimited(batch.updates) else { return };
                sets.insert(set.set_name, set.content);
            }
            Some(ToAgent::Commit(commit)) => {
                let mut rest = bytes::Bytes::from(std::mem::take(&mut data));
                while let Ok(change) = Change::decode_length_delimited(&mut rest) {
                    if let Some(change::Change::Put(put)) = change.change {
                        resources.insert((put.kind, put.name), put.body);
                    }
                }
                let applied = agent_message::Message::Applied(Applied::default());
                if link.send.send(AgentMessage { message: Some(applied), ..Default::default() }).await.is_err() {
                    return;
                }
                on_commit(commit.transfer);
            }
            _ => {}
        }
    }
}
