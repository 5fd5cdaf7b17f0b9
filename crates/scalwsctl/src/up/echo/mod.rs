//! Runs an echo server on each loopback endpoint of a manifest directory, on a dedicated thread.

pub mod endpoints;
pub mod server;
mod websocket;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use config::Transport;
use manifests::Directory;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use translate::{Object, ObjectKind};

use super::log::Log;
use endpoints::Endpoints;
use server::Owner;

/// How often the directory is rescanned and failed binds are retried.
const RESCAN_INTERVAL: Duration = Duration::from_secs(5);

/// A handle that stops the echo servers on drop.
pub struct Echo {
    stop: Arc<Notify>,
}

impl Echo {
    /// Starts the servers and waits up to 5 s for the initial ones to listen.
    ///
    /// # Errors
    /// Fails if the directory is missing or the thread cannot start. Bind failures are only logged.
    pub fn start(directory: PathBuf, log: Log) -> Result<Echo> {
        let watch = Watch::new(Directory::open(&directory)?);
        let stop = Arc::new(Notify::new());
        let stopped = stop.clone();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (ready, started) = std::sync::mpsc::sync_channel::<()>(1);
        std::thread::Builder::new()
            .name("echo".to_owned())
            .spawn(move || {
                runtime.block_on(async move {
                    tokio::select! {
                        () = serve(watch, log, ready) => {}
                        () = stopped.notified() => {}
                    }
                });
            })
            .context("failed to start the echo server thread")?;
        let _ = started.recv_timeout(Duration::from_secs(5));
        Ok(Echo { stop })
    }
}

impl Drop for Echo {
    fn drop(&mut self) {
        self.stop.notify_one();
    }
}

async fn serve(mut watch: Watch, log: Log, ready: std::sync::mpsc::SyncSender<()>) {
    let mut servers = Servers::default();
    while let Ok((endpoints, returned)) = tokio::task::spawn_blocking(move || (watch.poll(), watch)).await {
        watch = returned;
        if let Some(endpoints) = endpoints {
            servers.reconcile(endpoints, log).await;
        }
        let _ = ready.try_send(());
    }
    log.message("the manifest watch of the echo servers panicked; keeping the current servers");
    std::future::pending().await
}

/// A watch on the EndpointSlices of a manifest directory.
struct Watch {
    directory: Directory,
    next_rescan: Instant,
}

impl Watch {
    fn new(directory: Directory) -> Watch {
        Watch { directory: directory.only(ObjectKind::EndpointSlice), next_rescan: Instant::now() }
    }

    /// Blocks until the next file event or rescan. Returns the endpoints to serve, or `None` to keep the current ones.
    fn poll(&mut self) -> Option<Endpoints> {
        self.directory.wait(self.next_rescan);
        let now = Instant::now();
        let update = if now >= self.next_rescan {
            self.next_rescan = now + RESCAN_INTERVAL;
            self.directory.rescan(now)
        } else {
            self.directory.step(now)
        };
        if update.listed.is_none() && update.observed.is_empty() {
            return None;
        }
        let index = self.directory.index()?;
        Some(endpoints::loopback(index.objects().filter_map(|object| match &**object {
            Object::EndpointSlice(slice) => Some(slice),
            _ => None,
        })))
    }
}

/// The echo servers by address.
#[derive(Default)]
struct Servers(BTreeMap<(SocketAddr, Transport), Server>);

struct Server {
    owner: Owner,
    /// `None` if binding failed.
    task: Option<JoinHandle<()>>,
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Servers {
    /// Starts and stops servers to match `wanted`. An address that moves to another pod keeps its connections.
    async fn reconcile(&mut self, wanted: Endpoints, log: Log) {
        let unwanted: Vec<_> = self.0.keys().filter(|a| !wanted.contains_key(a)).copied().collect();
        for address in unwanted {
            if let Some(task) = self.0.remove(&address).and_then(|mut server| server.task.take()) {
                task.abort();
                // The address is released only when the task has exited.
                let _ = task.await;
            }
        }
        for (key @ (address, transport), endpoint) in wanted {
            let known = self.0.get(&key);
            if let Some(server) = known {
                server.owner.set(endpoint.clone());
            }
            if known.is_some_and(|server| server.task.is_some()) {
                continue;
            }
            let owner = known.map_or_else(|| Owner::new(endpoint.clone()), |server| server.owner.clone());
            let opened = match transport {
                Transport::Tcp => server::open(address, owner.clone()).await,
                Transport::Udp => server::open_udp(address, owner.clone()).await,
            };
            let task = match opened {
                Ok(task) => Some(task),
                Err(error) => {
                    // Log only the first failure.
                    if known.is_none() {
                        log.message(&format!("failed to start an echo server on {address} ({endpoint}): {error}"));
                    }
                    None
                }
            };
            self.0.insert(key, Server { owner, task });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::endpoints::Endpoint;
    use super::*;
    use std::net::Ipv4Addr;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    fn endpoint(pod: &str) -> Endpoint {
        Endpoint { service: "shop/web".to_owned(), pod: pod.to_owned() }
    }

    /// Returns an unused address.
    fn free() -> SocketAddr {
        let socket = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.local_addr().unwrap()
    }

    /// Sends a request and returns the response.
    async fn get(stream: &mut TcpStream) -> String {
        stream.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
        let mut text = Vec::new();
        while !text.ends_with(b"}\n") {
            assert_ne!(stream.read_buf(&mut text).await.unwrap(), 0, "the connection was closed");
        }
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn endpoints_survive_a_broken_file_and_a_missing_directory_but_not_a_deletion() {
        let outer = tempfile::tempdir().unwrap();
        let root = outer.path().join("root");
        std::fs::create_dir(&root).unwrap();
        for n in [2, 3] {
            let text = format!(
                "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata: {{name: s{n}}}\naddressType: IPv4\n\
                 endpoints: [{{addresses: [127.0.0.{n}]}}]\nports: [{{port: 80}}]\n\
                 ---\napiVersion: v1\nkind: Secret\nmetadata: {{name: s{n}}}\n"
            );
            std::fs::write(root.join(format!("{n}.yaml")), text).unwrap();
        }
        let mut watch = Watch::new(Directory::open(&root).unwrap());
        assert_eq!(watch.poll().unwrap().len(), 2);
        assert_eq!(watch.directory.index().unwrap().len(), 2, "Secrets are not kept in memory");
        std::fs::write(root.join("2.yaml"), "kind: [").unwrap();
        std::fs::remove_file(root.join("3.yaml")).unwrap();
        let left = std::iter::repeat_with(|| watch.poll()).flatten().next().unwrap();
        assert_eq!(left.keys().map(|(address, _)| address.to_string()).collect::<Vec<_>>(), ["127.0.0.2:80"]);
        std::fs::rename(&root, outer.path().join("away")).unwrap();
        assert_eq!(watch.poll(), None);
    }

    #[tokio::test]
    async fn a_reassigned_address_keeps_connections_and_reports_the_new_pod() {
        let (address, mut servers) = (free(), Servers::default());
        servers
            .reconcile(
                BTreeMap::from([((address, Transport::Tcp), endpoint("first"))]),
                Log::new(crate::cli::LogFormat::Text),
            )
            .await;
        let mut kept = TcpStream::connect(address).await.unwrap();
        assert!(get(&mut kept).await.contains(r#""pod": "first""#));
        servers
            .reconcile(
                BTreeMap::from([((address, Transport::Tcp), endpoint("second"))]),
                Log::new(crate::cli::LogFormat::Text),
            )
            .await;
        assert!(get(&mut kept).await.contains(r#""pod": "second""#), "a kept connection names the old owner");
        let mut new = TcpStream::connect(address).await.expect("the address is closed");
        assert!(get(&mut new).await.contains(r#""pod": "second""#));
    }

    #[tokio::test]
    async fn removed_servers_stop_and_failed_binds_are_retried() {
        let (gone, taken, mut servers) = (free(), free(), Servers::default());
        let other = std::net::TcpListener::bind(taken).unwrap();
        servers
            .reconcile(
                BTreeMap::from([((gone, Transport::Tcp), endpoint("a")), ((taken, Transport::Tcp), endpoint("b"))]),
                Log::new(crate::cli::LogFormat::Text),
            )
            .await;
        let mut kept = TcpStream::connect(gone).await.unwrap();
        drop(other);
        servers
            .reconcile(
                BTreeMap::from([((taken, Transport::Tcp), endpoint("c"))]),
                Log::new(crate::cli::LogFormat::Text),
            )
            .await;
        assert_eq!(kept.read(&mut [0]).await.unwrap_or(0), 0, "a connection of a closed server stays open");
        assert!(TcpStream::connect(gone).await.is_err(), "it still listens");
        let mut opened = TcpStream::connect(taken).await.expect("it was not tried again");
        assert!(get(&mut opened).await.contains(r#""pod": "c""#));
    }

    #[tokio::test]
    async fn a_released_address_can_be_rebound_immediately() {
        let (address, mut servers) = (free(), Servers::default());
        let wanted = BTreeMap::from([((address, Transport::Tcp), endpoint("a"))]);
        servers.reconcile(wanted.clone(), Log::new(crate::cli::LogFormat::Text)).await;
        servers.reconcile(BTreeMap::new(), Log::new(crate::cli::LogFormat::Text)).await;
        servers.reconcile(wanted, Log::new(crate::cli::LogFormat::Text)).await;
        assert!(TcpStream::connect(address).await.is_ok(), "the address was not rebound");
    }
}
