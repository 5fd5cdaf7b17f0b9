//! Listeners: opened and closed as the configuration says, each with its accept loop.

mod client_hello;
mod connection;
mod handshake;
mod passthrough;
mod proxy_protocol;

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener as StdListener;
use std::sync::Arc;
use std::time::Duration;

use config::{ListenerName, Transport};
use process::sockets::KeeperError;
use proxy_api::admin::codes;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::handler::Proxy;
use crate::resource::{Fault, Faults};
use crate::snapshot::{Protocol, Snapshot};
use connection::Accepted;

/// Where sockets come from.
#[derive(Debug)]
pub enum Sockets {
    /// From the keeper.
    Keeper(process::sockets::Client),
    /// Opened here.
    Own,
}

/// All open listeners. One task owns it.
#[derive(Debug)]
pub struct Listeners {
    proxy: Arc<Proxy>,
    sockets: Sockets,
    running: BTreeMap<ListenerName, Running>,
    faults: BTreeMap<ListenerName, Fault>,
}

#[derive(Debug)]
struct Running {
    stop: watch::Sender<bool>,
    accepting: JoinHandle<()>,
}

impl Listeners {
    /// None yet.
    pub fn new(proxy: Arc<Proxy>, sockets: Sockets) -> Listeners {
        Listeners { proxy, sockets, running: BTreeMap::new(), faults: BTreeMap::new() }
    }

    /// Closes the listeners that a snapshot does not have. Their connections end in order.
    pub async fn close_missing(&mut self, snapshot: &Snapshot) {
        self.faults.retain(|name, _| snapshot.listeners.contains_key(name));
        let gone: Vec<ListenerName> =
            self.running.keys().filter(|name| !snapshot.listeners.contains_key(name)).copied().collect();
        for name in gone {
            self.close(name).await;
        }
    }

    /// Opens the listeners of a snapshot that are not open. What cannot be opened is a fault of the environment.
    pub async fn open_missing(&mut self, snapshot: &Snapshot) {
        for name in snapshot.listeners.keys() {
            if self.running.contains_key(name) {
                continue;
            }
            match self.open(*name).await {
                Ok(running) => {
                    tracing::info!(listener = %name, "listening");
                    self.faults.remove(name);
                    self.running.insert(*name, running);
                }
                Err(error) => {
                    tracing::warn!(listener = %name, %error, repeats = true, "failed to open the listener; retrying");
                    // Whatever keeps a port from being opened, no object is to blame.
                    self.faults.insert(*name, Fault { code: codes::PORT_TAKEN, message: error.message });
                }
            }
        }
    }

    async fn open(&mut self, name: ListenerName) -> Result<Running, KeeperError> {
        let transport = match name.transport {
            Transport::Tcp => process::sockets::Transport::Tcp,
            Transport::Udp => process::sockets::Transport::Udp,
        };
        let bind_error = |error: io::Error| KeeperError::from_bind(transport, name.port, &error);
        let socket = match &mut self.sockets {
            Sockets::Keeper(keeper) => keeper.listen(transport, name.port).await?,
            Sockets::Own => process::sockets::bind(transport, name.port).map_err(bind_error)?,
        };
        let listener = TcpListener::from_std(StdListener::from(socket)).map_err(bind_error)?;
        let (stop, stopping) = watch::channel(false);
        let accepting = tokio::spawn(accept(Arc::clone(&self.proxy), name, listener, stopping));
        Ok(Running { stop, accepting })
    }

    async fn close(&mut self, name: ListenerName) {
        let Some(running) = self.running.remove(&name) else { return };
        running.stop.send_replace(true);
        // It ends at once: it waits for nothing but this and new connections.
        if let Err(error) = running.accepting.await {
            tracing::error!(listener = %name, %error, "accept loop failed");
        }
        tracing::info!(listener = %name, "listener closed");
        if let Sockets::Keeper(keeper) = &mut self.sockets {
            let transport = process::sockets::Transport::Tcp;
            if let Err(error) = keeper.release(transport, name.port).await {
                tracing::warn!(listener = %name, %error, "failed to release the port to the socket keeper");
            }
        }
    }

    /// Stops accepting everywhere. Connections end in order.
    pub async fn drain(&mut self) {
        for (_, running) in std::mem::take(&mut self.running) {
            running.stop.send_replace(true);
            // The result only says whether the loop had panicked before.
            let _ended = running.accepting.await;
        }
    }

    /// What could not be opened, by `kind/name`.
    pub fn faults(&self) -> Faults {
        self.faults.iter().map(|(name, fault)| (format!("listener/{name}"), fault.clone())).collect()
    }

    /// Those that accept connections, such as `tcp/443`.
    pub fn listening(&self) -> Vec<String> {
        self.running.iter().filter(|(_, r)| !r.accepting.is_finished()).map(|(name, _)| name.to_string()).collect()
    }
}

async fn accept(proxy: Arc<Proxy>, name: ListenerName, listener: TcpListener, stop: watch::Receiver<bool>) {
    let mut stopping = stop.clone();
    let mut backoff = BACKOFF_MIN;
    loop {
        let result = tokio::select! {
            biased;
            () = connection::stopped(&mut stopping) => return,
            result = listener.accept() => result,
        };
        match result {
            Ok((stream, client)) => {
                backoff = BACKOFF_MIN;
                if stream.set_nodelay(true).is_err() {
                    // The client is gone already.
                    continue;
                }
                let Some(accepted_by) = proxy.snapshot.load().listeners.get(&name).cloned() else { continue };
                proxy.metrics().connections.inc();
                let (open, stop) = (proxy.connections.track(), stop.clone());
                let accepted = Accepted {
                    client,
                    listener: name,
                    accepted_by,
                    proxy_protocol_port: None,
                    client_auth: None,
                    open,
                    stop,
                };
                if accepted.accepted_by.options.proxy_protocol.contains(client.ip()) {
                    tokio::spawn(serve_proxy_protocol(Arc::clone(&proxy), stream, accepted));
                } else {
                    serve(Arc::clone(&proxy), stream, accepted);
                }
            }
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                // Descriptors or memory ran out: what is open goes on, and others wait in the queue.
                tracing::warn!(listener = %name, %error, repeats = true, "failed to accept connections; backing off");
                proxy.metrics().accept_pauses.inc();
                tokio::time::sleep(backoff).await;
                backoff = (backoff * 2).min(BACKOFF_MAX);
            }
        }
    }
}

fn serve(proxy: Arc<Proxy>, stream: TcpStream, accepted: Accepted) {
    match accepted.accepted_by.protocol {
        Protocol::Http => tokio::spawn(connection::serve_plain(proxy, stream, accepted)),
        Protocol::Tls(..) => tokio::spawn(handshake::serve(proxy, stream, accepted)),
    };
}

/// Serves a connection that must begin with a header of the PROXY protocol.
async fn serve_proxy_protocol(proxy: Arc<Proxy>, mut stream: TcpStream, mut accepted: Accepted) {
    let header = tokio::select! {
        header = proxy_protocol::read(&mut stream) => header,
        () = connection::stopped(&mut accepted.stop) => return,
    };
    match header {
        Ok(Some(proxy_protocol::ProxyHeader { client, port })) => {
            serve(proxy, stream, Accepted { client, proxy_protocol_port: Some(port), ..accepted })
        }
        Ok(None) => serve(proxy, stream, accepted),
        // Health checks connect and leave.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof || is_connection_error(&error) => {}
        Err(error) => {
            let listener = accepted.listener;
            tracing::warn!(%listener, %error, repeats = true, "failed to read the PROXY protocol header");
        }
    }
}

const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Errors that concern the one connection which would have been accepted (accept(2)).
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionRefused
    )
}
