//! Runs TLS handshakes that may sign with an RSA key off the serving threads, and fairly (ADR 0024).
//!
//! Such a signature cannot be interrupted, takes from 1 ms (2048 bits) to 70 ms (8192 bits), and is free for the peer
//! that asks for it.

use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::task::ready;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;

use super::eviction::BackendId;
use super::fair_queues::FairQueues;

/// The proxy's role in a handshake, and the namespace for which it signs. The roles have separate queues, so that a flood
/// of new clients does not fail the requests of established ones.
#[derive(Clone, Copy)]
pub(crate) enum TlsRole {
    Server(BackendId),
    Client(BackendId),
}

/// The handshakes that wait for a thread.
#[derive(Debug)]
pub(super) struct RsaQueue {
    users: FairQueues,
    threads: Semaphore,
}

impl Default for RsaQueue {
    /// One user can keep every core busy, and the next one still does not wait for it. A client gets twice as much, so
    /// that a load balancer that waits for a flooded namespace can still reach the others.
    fn default() -> RsaQueue {
        let cores = Handle::current().metrics().num_workers();
        RsaQueue { users: FairQueues::new([cores, 2 * cores, cores]), threads: Semaphore::new(3 * cores) }
    }
}

impl RsaQueue {
    /// Awaits `handshake`. Each poll queues again, because the peer decides which one signs, and may delay the next.
    pub(super) async fn run<F: Future>(&self, client: Option<IpAddr>, role: TlsRole, handshake: F) -> F::Output {
        let namespace = match role {
            TlsRole::Server(owner) => owner.namespace,
            TlsRole::Client(owner) => !owner.namespace,
        };
        let mut handshake = pin!(handshake);
        let mut waiting = None;
        let acquire = || async { (self.users.acquire(client, namespace, 1).await, self.threads.acquire().await) };
        poll_fn(|cx| {
            let _permits = ready!(waiting.get_or_insert_with(|| Box::pin(acquire())).as_mut().poll(cx));
            waiting = None;
            if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
                return handshake.as_mut().poll(cx);
            }
            // rustls signs synchronously, so this task keeps its thread and Tokio moves the other tasks to a new one.
            tokio::task::block_in_place(|| handshake.as_mut().poll(cx))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::{Arc, mpsc};
    use std::time::Duration;

    use parking_lot::RwLock;

    use crate::budget::{BackendId, Budget, Limits, TlsRole, offload_rsa};

    const LIMIT: Duration = Duration::from_secs(60);

    /// A client, and whom its handshake signs for.
    type User = (u32, TlsRole);

    fn namespace(number: u32) -> BackendId {
        BackendId::new(&number.to_string(), "")
    }

    fn server(client: u32, number: u32) -> User {
        (client, TlsRole::Server(namespace(number)))
    }

    /// Starts a connection whose handshake is `handshake`.
    fn connect(budget: &Arc<Budget>, (client, role): User, handshake: impl Future<Output = ()> + Send + 'static) {
        budget.accept(Ipv4Addr::from_bits(client).into()).spawner().spawn(offload_rsa(role, handshake));
    }

    #[test]
    fn a_flood_of_signatures_delays_only_its_own_user() {
        type Users = fn(u32) -> User;
        let cases: [(&str, Users, Users); 4] = [
            ("a client of many namespaces", |n| server(1, n + 10), |n| server(n + 2, n + 2)),
            ("a namespace with many clients", |n| server(n + 10, 1), |n| server(n + 2, n + 2)),
            ("a namespace behind a load balancer", |_| server(1, 1), |n| server(1, n + 2)),
            ("the backends of a flooded namespace", |n| server(n + 10, 1), |n| (n + 2, TlsRole::Client(namespace(1)))),
        ];
        for (name, heavy, light) in cases {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
            let _entered = runtime.enter();
            let budget = Budget::new(Limits::new(1 << 30, 10_000), Arc::default());
            let signature = Arc::new(RwLock::new(()));
            let unfinished = signature.write();
            let (sender, began) = mpsc::channel();
            for number in 0..100 {
                let signature = Arc::clone(&signature);
                let sender = sender.clone();
                connect(&budget, heavy(number), async move {
                    let _test_has_ended = sender.send("heavy");
                    drop(signature.read());
                });
            }
            assert_eq!(began.recv_timeout(LIMIT), Ok("heavy"), "{name}");
            // Several, because one may share a queue with the flood.
            for number in 0..4 {
                let sender = sender.clone();
                connect(&budget, light(number), async move { sender.send("light").unwrap_or(()) });
            }
            assert!((0..2).any(|_| began.recv_timeout(LIMIT) == Ok("light")), "{name}");
            drop(unfinished);
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_peer_that_stalls_its_handshakes_holds_no_thread() {
        let budget = Budget::new(Limits::new(1 << 30, 10_000), Arc::default());
        let (sender, mut began) = tokio::sync::mpsc::unbounded_channel();
        for _ in 0..100 {
            let sender = sender.clone();
            connect(&budget, server(1, 1), async move {
                sender.send(()).unwrap();
                std::future::pending().await
            });
        }
        for _ in 0..100 {
            tokio::time::timeout(LIMIT, began.recv()).await.unwrap();
        }
    }
}
