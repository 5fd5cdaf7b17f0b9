//! A way between two ends over TCP that a test can cut, or let go silent.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// What becomes of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayMode {
    /// They pass.
    Open,
    /// They stay where they are, and connections stay open: a link that drops packets.
    Silent,
    /// Connections end, and new ones are closed at once.
    Cut,
}

/// How it stands: what becomes of bytes, how often the way was cut, and how often it forgot its connections. Who looks too late still
/// sees that there was one.
#[derive(Clone, Copy, Debug)]
struct State {
    mode: RelayMode,
    cuts: u64,
    blackholes: u64,
}

/// A listening end whose connections go to another address. Dropping it ends them.
#[derive(Debug)]
pub struct Relay {
    state: watch::Sender<State>,
    task: JoinHandle<()>,
}

impl Relay {
    /// Listens here and connects there, on this runtime.
    ///
    /// # Errors
    /// When the address cannot be had.
    pub fn start(runtime: &Handle, from: SocketAddr, to: SocketAddr) -> Result<Relay> {
        runtime.block_on(Relay::bind(from, to))
    }

    /// As [`Relay::start`], on the runtime of whoever calls.
    ///
    /// # Errors
    /// When the address cannot be had.
    pub async fn bind(from: SocketAddr, to: SocketAddr) -> Result<Relay> {
        let listener = TcpListener::bind(from).await.with_context(|| format!("a relay on {from}"))?;
        let state = watch::Sender::new(State { mode: RelayMode::Open, cuts: 0, blackholes: 0 });
        let task = tokio::spawn(serve(listener, to, state.subscribe()));
        Ok(Relay { state, task })
    }

    /// Changes what becomes of bytes from now on. A cut ends all connections, however soon it is over.
    pub fn set(&self, mode: RelayMode) {
        self.state.send_modify(|state| {
            state.mode = mode;
            state.cuts += u64::from(mode == RelayMode::Cut);
        });
    }

    /// Connections that are there stay open, and nothing passes on them any more; new ones are as if nothing had been: a firewall
    /// that lost its table.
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
        // An error is a relay that is gone.
        _ = cut.wait_for(|state| state.mode == RelayMode::Cut || state.cuts != cuts) => {}
    }
}

async fn wait_open(state: &mut watch::Receiver<State>) {
    // An error is a relay that is gone; the caller ends with it.
    let _ = state.wait_for(|state| state.mode == RelayMode::Open).await;
}

/// Carries bytes until either side ends. While the way is silent, they wait; once the connection is forgotten, for ever.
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
            // Not even the end is told.
            std::future::pending::<()>().await;
        }
        let Ok(length @ 1..) = read else { return };
        wait_open(&mut state).await;
        if to.write_all(&buffer[..length]).await.is_err() {
            return;
        }
    }
}
