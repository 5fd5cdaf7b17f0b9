//! Opens and closes listeners to match the configuration, and runs their accept loops and UDP relays.

mod boxed_future;
mod client_hello;
mod client_stream;
mod connection;
mod handshake;
mod http1;
mod http2;
mod multiplexing;
mod proxy_protocol;
mod quic;
mod quic_ports;
mod shutdown;
mod sockets;
mod stream;
mod tls_lookup;
mod udp;
mod upload_window;

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::sync::Arc;
use std::time::Duration;

use config::{ListenerName, Transport};
use process::sockets::KeeperError;
use proxy_api::admin::codes;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::budget::MeteredStream;
use crate::handler::Proxy;
use crate::protocol::socket;
use crate::resource::{Fault, Faults};
use crate::snapshot::{Protocol, Snapshot};
use connection::Accepted;
use quic_ports::QuicPorts;
pub use sockets::Sockets;
use udp::{FlowBudget, Relay};

/// The open listeners.
#[derive(Debug)]
pub struct Listeners {
    proxy: Arc<Proxy>,
    sockets: Sockets,
    running: BTreeMap<ListenerName, Running>,
    quic: QuicPorts,
    faults: BTreeMap<ListenerName, Fault>,
    flow_budget: Arc<FlowBudget>,
}

#[derive(Debug)]
struct Running {
    stop: watch::Sender<bool>,
    accepting: JoinHandle<()>,
}

impl Listeners {
    /// Creates an empty set.
    pub fn new(proxy: Arc<Proxy>, sockets: Sockets) -> Listeners {
        let flow_budget = FlowBudget::new(proxy.budget.limits().flows);
        let quic = QuicPorts::new(Arc::clone(&proxy));
        Listeners { proxy, sockets, running: BTreeMap::new(), quic, faults: BTreeMap::new(), flow_budget }
    }

    /// Closes the listeners that are not in `snapshot` and drains their connections.
    pub async fn close_missing(&mut self, snapshot: &Snapshot) {
        self.faults.retain(|name, _| snapshot.listeners.contains_key(name));
        let gone: Vec<ListenerName> =
            self.running.keys().filter(|name| !snapshot.listeners.contains_key(name)).copied().collect();
        for name in gone {
            self.close(name).await;
        }
        self.quic.close_missing(snapshot, &mut self.sockets).await;
    }

    /// Opens the new listeners in `snapshot`. Failures are reported by [`Listeners::faults`].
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
                    // Any bind failure is an environment fault, not the fault of an object.
                    self.faults.insert(*name, Fault { code: codes::PORT_TAKEN, message: error.message });
                }
            }
        }
        self.update_quic_ports().await;
    }

    /// Releases the HTTP/3 ports that have drained, and opens those that are missing.
    pub async fn update_quic_ports(&mut self) {
        let snapshot = self.proxy.snapshot.load_full();
        let running: Vec<ListenerName> = self.running.keys().copied().collect();
        self.quic.close_missing(&snapshot, &mut self.sockets).await;
        self.quic.open_missing(&snapshot, &running, &mut self.sockets).await;
    }

    async fn open(&mut self, name: ListenerName) -> Result<Running, KeeperError> {
        let socket = self.sockets.bind(name).await?;
        let bind_error = |error: io::Error| sockets::bind_error(name, &error);

        let proxy = Arc::clone(&self.proxy);
        let (stop, stopping) = watch::channel(false);
        let accepting = match name.transport {
            Transport::Tcp => {
                let listener = TcpListener::from_std(StdListener::from(socket)).map_err(bind_error)?;
                tokio::spawn(accept(proxy, name, listener, stopping))
            }
            Transport::Udp => {
                let relay = Relay::new(proxy, name, socket, Arc::clone(&self.flow_budget)).map_err(bind_error)?;
                tokio::spawn(relay.run(stopping))
            }
        };
        Ok(Running { stop, accepting })
    }

    async fn close(&mut self, name: ListenerName) {
        let Some(running) = self.running.remove(&name) else { return };
        running.stop.send_replace(true);
        // A UDP relay would delay the reload by waiting for outstanding replies.
        running.accepting.abort();
        if let Err(error) = running.accepting.await
            && error.is_panic()
        {
            tracing::error!(listener = %name, %error, "accept loop failed");
        }
        self.sockets.release(name).await;
    }

    /// Stops all accept loops and shuts connections down gracefully.
    pub async fn drain(&mut self) {
        self.quic.stop(|_| true);
        for running in self.running.values() {
            running.stop.send_replace(true);
        }
        for (_, running) in std::mem::take(&mut self.running) {
            // An error only means that the loop panicked earlier.
            let _ended = running.accepting.await;
        }
    }

    /// Returns the listeners that failed to open, by `kind/name`.
    pub fn faults(&self) -> Faults {
        self.faults.iter().map(|(name, fault)| (format!("listener/{name}"), fault.clone())).collect()
    }

    /// Returns the names of the listeners that accept connections, such as `tcp/443`.
    pub fn listening(&self) -> Vec<String> {
        let accepting = self.running.iter().filter(|(_, r)| !r.accepting.is_finished()).map(|(name, _)| *name);
        accepting.chain(self.quic.listening()).map(|name| name.to_string()).collect()
    }
}

/// Accepts connections until `stop` becomes `true`.
async fn accept(proxy: Arc<Proxy>, name: ListenerName, listener: TcpListener, stop: watch::Receiver<bool>) {
    let mut backoff = BACKOFF_MIN;
    loop {
        proxy.budget.pace().await;
        let result = tokio::select! {
            biased;
            () = shutdown::stopped(&stop) => return,
            result = listener.accept() => result,
        };

        match result {
            Ok((stream, client)) => {
                backoff = BACKOFF_MIN;
                start_connection(&proxy, name, stream, client, &stop);
            }
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                // Out of file descriptors or memory. New connections wait in the backlog.
                tracing::warn!(listener = %name, %error, repeats = true, "failed to accept connections; backing off");
                proxy.metrics().accept_pauses.inc();
                tokio::time::sleep(backoff).await;
                backoff = (backoff * 2).min(BACKOFF_MAX);
            }
        }
    }
}

/// Charges a new connection to the budget and spawns its task.
fn start_connection(
    proxy: &Arc<Proxy>,
    listener: ListenerName,
    stream: TcpStream,
    client: SocketAddr,
    stop: &watch::Receiver<bool>,
) {
    if socket::configure(&stream).is_err() {
        // The client has already disconnected.
        return;
    }
    // A reload may have removed the listener before its accept loop stops.
    let Some(accepted_by) = proxy.snapshot.load().listeners.get(&listener).cloned() else { return };

    proxy.metrics().connections.inc();
    let open = proxy.connections.track();
    let accepted = Box::new(Accepted {
        client,
        listener,
        accepted_by,
        proxy_protocol_port: None,
        client_auth: None,
        server_name: Box::default(),
        local: stream.local_addr().ok(),
        open,
        charge: proxy.budget.accept(client.ip()),
        stop: stop.clone(),
    });
    let stream = MeteredStream::new(stream, &accepted.charge);

    if accepted.accepted_by.options.proxy_protocol.contains(client.ip()) {
        accepted.charge.spawner().spawn(serve_proxy_protocol(Arc::clone(proxy), stream, accepted));
    } else {
        serve(Arc::clone(proxy), stream, accepted);
    }
}

/// Spawns the task that serves a connection with the protocol of its listener.
fn serve(proxy: Arc<Proxy>, stream: MeteredStream, accepted: Box<Accepted>) {
    let spawner = accepted.charge.spawner();
    match accepted.accepted_by.protocol {
        Protocol::Http => spawner.spawn(connection::serve_plain(proxy, stream, accepted)),
        Protocol::Tls(..) => spawner.spawn(handshake::serve(proxy, stream, accepted)),
        Protocol::Raw => spawner.spawn(async move { stream::serve_raw(&proxy, stream, accepted).await }),
    };
}

/// Serves a connection that must start with a PROXY protocol header.
async fn serve_proxy_protocol(proxy: Arc<Proxy>, mut stream: MeteredStream, mut accepted: Box<Accepted>) {
    let header = tokio::select! {
        header = proxy_protocol::read(&mut stream) => header,
        () = shutdown::stopped(&accepted.stop) => return,
        () = accepted.charge.evicted() => return,
    };

    match header {
        Ok(Some(proxy_protocol::ProxyHeader { client, port })) => {
            accepted.charge.set_client(client.ip());
            accepted.client = client;
            accepted.proxy_protocol_port = Some(port);
            serve(proxy, stream, accepted)
        }
        Ok(None) => serve(proxy, stream, accepted),
        // Health checks disconnect without sending anything.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof || is_connection_error(&error) => {}
        Err(error) => {
            proxy.telemetry.traffic.record_unreadable();
            let listener = accepted.listener;
            tracing::warn!(%listener, %error, repeats = true, "failed to read the PROXY protocol header");
        }
    }
}

const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// Returns whether an accept(2) error affects only one connection.
fn is_connection_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionRefused
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn future_size<F>(_: impl Fn(Arc<Proxy>, MeteredStream, Box<Accepted>) -> F) -> usize {
        size_of::<F>()
    }

    /// The future is the largest allocation of an idle connection. The limit is a size class of mimalloc.
    #[test]
    fn the_future_of_a_connection_takes_at_most_1280_bytes() {
        let sizes = [future_size(connection::serve_plain), future_size(handshake::serve)];
        assert!(sizes.iter().all(|size| *size <= 1280), "{sizes:?}");
    }
}
