//! Opens, drains and closes the UDP ports of the listeners that have HTTP/3.
//!
//! A port that cannot be opened is not a fault of its listener, because clients then use TCP.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{ListenerName, Transport};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::quic::QuicListener;
use super::sockets::{Sockets, bind_error};
use crate::handler::Proxy;
use crate::snapshot::Snapshot;

/// The UDP ports that serve HTTP/3 or still drain.
#[derive(Debug)]
pub(super) struct QuicPorts {
    proxy: Arc<Proxy>,
    open: BTreeMap<u16, OpenPort>,
}

#[derive(Debug)]
struct OpenPort {
    /// `true` while the port drains. It can serve again for as long as its task runs.
    is_stopped: watch::Sender<bool>,
    task: JoinHandle<()>,
}

fn udp(port: u16) -> ListenerName {
    ListenerName { transport: Transport::Udp, port }
}

fn has_http3(snapshot: &Snapshot, port: u16) -> bool {
    snapshot.listeners.get(&ListenerName { transport: Transport::Tcp, port }).is_some_and(|tcp| tcp.options.http3)
}

impl QuicPorts {
    pub(super) fn new(proxy: Arc<Proxy>) -> QuicPorts {
        QuicPorts { proxy, open: BTreeMap::new() }
    }

    /// Drains the ports that have no HTTP/3 in `snapshot`, and releases those that have drained.
    pub(super) async fn close_missing(&mut self, snapshot: &Snapshot, sockets: &mut Sockets) {
        // A UDP listener that takes over a port does not wait for its drain.
        let is_over =
            |port: &u16, open: &mut OpenPort| open.task.is_finished() || snapshot.listeners.contains_key(&udp(*port));
        let closed: Vec<(u16, OpenPort)> = self.open.extract_if(.., is_over).collect();
        for (port, open) in closed {
            self.proxy.http3_ports.remove(port);
            open.task.abort();
            let _aborted = open.task.await;
            sockets.release(udp(port)).await;
        }

        self.stop(|port| !has_http3(snapshot, port));
    }

    /// Drains the selected ports.
    pub(super) fn stop(&self, is_selected: impl Fn(u16) -> bool) {
        for (port, open) in &self.open {
            if is_selected(*port) && !*open.is_stopped.borrow() {
                self.proxy.http3_ports.remove(*port);
                open.is_stopped.send_replace(true);
            }
        }
    }

    /// Serves HTTP/3 for those of the open `listeners` that have it in `snapshot`.
    pub(super) async fn open_missing(
        &mut self,
        snapshot: &Snapshot,
        listeners: &[ListenerName],
        sockets: &mut Sockets,
    ) {
        let mut unbound = 0;
        for name in listeners {
            if name.transport != Transport::Tcp || !has_http3(snapshot, name.port) {
                continue;
            }
            if let Err(error) = self.serve(snapshot, *name, sockets).await {
                unbound += 1;
                tracing::warn!(listener = %name, %error, repeats = true, "failed to open the UDP port for HTTP/3; retrying");
            }
        }
        self.proxy.metrics().quic_ports_unbound.set(unbound);
    }

    async fn serve(&mut self, snapshot: &Snapshot, tcp: ListenerName, sockets: &mut Sockets) -> anyhow::Result<()> {
        let name = udp(tcp.port);
        anyhow::ensure!(
            !snapshot.listeners.contains_key(&name),
            "the listener {name} has the port; remove one of them"
        );

        match self.open.get(&name.port) {
            Some(open) if !*open.is_stopped.borrow() => return Ok(()),
            Some(open) => open.is_stopped.send_modify(|is_stopped| *is_stopped = false),
            None => {
                let socket = sockets.bind(name).await?;
                let listener = QuicListener::new(Arc::clone(&self.proxy), tcp, socket);
                let listener = listener.map_err(|error| bind_error(name, &error))?;
                let (is_stopped, stop) = watch::channel(false);
                self.open.insert(name.port, OpenPort { is_stopped, task: tokio::spawn(listener.run(stop)) });
            }
        }

        tracing::info!(listener = %name, "listening");
        self.proxy.http3_ports.insert(name.port);
        Ok(())
    }

    /// Returns the ports that accept connections.
    pub(super) fn listening(&self) -> impl Iterator<Item = ListenerName> {
        self.open.iter().filter(|(_, open)| !*open.is_stopped.borrow()).map(|(port, _)| udp(*port))
    }
}
