//! A relay forwards TCP connections, and lets a test close or stall them.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// How a relay treats connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayMode {
    /// Forwards data.
    Open,
    /// Keeps connections open but forwards nothing, like a link that drops packets.
    Silent,
    /// Closes existing and new connections.
    Cut,
}

/// The counters let a connection notice a fault that ended before it was polled.
#[derive(Clone, Copy, Debug)]
struct State {
    mode: RelayMode,
    cuts: u64,
    blackholes: u64,
}

/// A TCP forwarder. Dropping it closes its connections.
#[derive(Debug)]
pub struct Relay {
    state: watch::Sender<State>,
    task: JoinHandle<()>,
}

impl Relay {
    /// Listens on `from` and forwards to `to`.
    pub fn start(runtime: &Handle, from: SocketAddr, to: SocketAddr) -> Result<Relay> {
        runtime.block_on(Relay::bind(from, to))
    }

    /// Like [`Relay::start`], on the current runtime.
    pub async fn bind(from: SocketAddr, to: SocketAddr) -> Result<Relay> {
        let listener = TcpListener::bind(from).await.with_context(|| format!("a relay on {from}"))?;
        let state = watch::Sender::new(State { mode: RelayMode::Open, cuts: 0, blackholes: 0 });
        let task = tokio::spawn(serve(listener, to, state.subscribe()));
        Ok(Relay { state, task })
    }

    /// Sets the mode. Even a momentary [`RelayMode::Cut`] closes all connections.
    pub fn set(&self, mode: RelayMode) {
        self.state.send_modify(|state| {
            state.mode = mode;
            state.cuts += u64::from(mode == RelayMode::Cut);
        });
    }

    /// Stalls existing connections forever while new ones work, like a firewall that lost its connection table.
    pub fn blackhole_existing(&self) {
        self.state.send_modify(|state| state.blackholes += 1);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(listener: TcpListener, to: SocketAddr, state: watch::Receiver<State>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        connections.spawn(forward(stream, to, state.clone()));
    }
}

async fn forward(near: TcpStream, to: SocketAddr, state: watch::Receiver<State>) {
    let State { cuts, blackholes, .. } = *state.borrow();
    let mut cut = state.clone();
    let both = async {
        wait_open(&mut state.clone()).await;
        let Ok(far) = TcpStream::connect(to).await else { return };
        let _ = (near.set_nodelay(true), far.set_nodelay(true));
        let ((near_read, near_write), (far_read, far_write)) = (near.into_split(), far.into_split());

        tokio::select! {
            () = copy(near_read, far_write, &state, blackholes) => {}
            () = copy(far_read, near_write, &state, blackholes) => {}
        }
    };
    tokio::select! {
        () = both => {}
        _ = cut.wait_for(|state| state.mode == RelayMode::Cut || state.cuts != cuts) => {}
    }
}

async fn wait_open(state: &mut watch::Receiver<State>) {
    let _ = state.wait_for(|state| state.mode == RelayMode::Open).await;
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    state: &watch::Receiver<State>,
    blackholes: u64,
) {
    let mut state = state.clone();
    let mut buffer = vec![0; 16 * 1024];
    loop {
        let read = from.read(&mut buffer).await;
        if state.borrow().blackholes != blackholes {
            // Not even EOF is forwarded.
            std::future::pending::<()>().await;
        }
        let Ok(length @ 1..) = read else { return };
        wait_open(&mut state).await;
        if to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}
