//! Resolves the DNS names of pools in the background and filters out local and cloud metadata addresses.
//!
//! The system resolver blocks a thread and cannot be cancelled, so each namespace has a small share of the threads.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use config::address;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

use super::member_sets::Targets;

/// A fixed interval, because the system resolver does not expose TTLs.
const REFRESH: Duration = Duration::from_secs(10);
/// The delay after a failed lookup.
const RETRY: Duration = Duration::from_secs(2);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum addresses used per name.
const ADDRESSES_MAX: usize = 64;
/// The maximum concurrent lookups of one namespace. Its other names wait.
const LOOKUPS_PER_NAMESPACE: usize = 2;
/// Limits the concurrent lookups of all namespaces.
static THREADS: Semaphore = Semaphore::const_new(256);

/// Keeps DNS names resolved while a pool uses them.
#[derive(Debug)]
pub struct Resolver {
    rules: AddressRules,
    namespaces: Mutex<BTreeMap<String, Namespace>>,
    /// Blocks until it has the addresses of a host and port.
    lookup: fn(&str, u16) -> io::Result<Vec<SocketAddr>>,
}

#[derive(Debug)]
struct Namespace {
    names: BTreeMap<(String, u16), Weak<Targets>>,
    lookups: Arc<Semaphore>,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver::new(AddressRules::default())
    }
}

/// Restricts the addresses that a name may resolve to, to prevent server-side request forgery.
#[derive(Clone, Debug, Default)]
pub struct AddressRules {
    /// Allows addresses of this machine. For local testing only.
    pub allow_loopback: bool,
    /// Addresses of this machine.
    pub own: Vec<IpAddr>,
}

impl AddressRules {
    /// Creates rules from the addresses of the local interfaces.
    pub fn for_this_host(allow_loopback: bool) -> AddressRules {
        AddressRules { allow_loopback, own: own_addresses() }
    }

    /// Returns whether `address` may be used as an upstream.
    pub fn allow(&self, address: IpAddr) -> bool {
        let is_own = self.own.contains(&address::canonical(address));
        address::forbidden(address, self.allow_loopback).is_none() && (self.allow_loopback || !is_own)
    }
}

/// Returns the local interface addresses listed in `/proc`.
fn own_addresses() -> Vec<IpAddr> {
    let mut own = Vec::new();
    // Each local address precedes a `/32 host LOCAL` line.
    let text = std::fs::read_to_string("/proc/net/fib_trie").unwrap_or_default();
    let mut last = None;
    for line in text.lines() {
        let line = line.trim();
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse::<IpAddr>().ok();
        } else if line == "/32 host LOCAL" {
            own.extend(last);
        }
    }
    let text = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
    for line in text.lines() {
        let digits = line.split_whitespace().next().unwrap_or_default();
        if let Ok(bits) = u128::from_str_radix(digits, 16) {
            own.push(IpAddr::V6(bits.into()));
        }
    }
    own.sort_unstable();
    own.dedup();
    own
}

impl Resolver {
    /// Creates a resolver.
    pub fn new(rules: AddressRules) -> Resolver {
        let lookup = |host: &str, port| Ok((host, port).to_socket_addrs()?.take(ADDRESSES_MAX).collect());
        Resolver { rules, namespaces: Mutex::default(), lookup }
    }

    /// Returns the addresses of `host`, refreshed while they are referenced. They are empty until the first lookup
    /// completes, and always empty without a Tokio runtime (`scalwsd check`).
    ///
    /// Namespaces share no members, so the timeouts and requests of one cannot eject those of another.
    pub fn targets(self: &Arc<Self>, namespace: &str, host: &str, port: u16) -> Arc<Targets> {
        let mut namespaces = self.namespaces.lock();
        let Namespace { names, lookups } = namespaces.entry(namespace.to_owned()).or_insert_with(|| Namespace {
            names: BTreeMap::new(),
            lookups: Arc::new(Semaphore::new(LOOKUPS_PER_NAMESPACE)),
        });
        let key = (host.to_owned(), port);
        if let Some(known) = names.get(&key).and_then(Weak::upgrade) {
            return known;
        }
        let targets = Targets::for_dns_name(format!("{host}:{port}"));
        names.insert(key.clone(), Arc::downgrade(&targets));
        if let Ok(runtime) = Handle::try_current() {
            let resolver = Arc::clone(self);
            let namespace = namespace.to_owned();
            let lookups = Arc::clone(lookups);
            let targets = Arc::downgrade(&targets);
            runtime.spawn(async move {
                resolver.refresh_loop(&key.0, port, &lookups, &targets).await;
                resolver.forget(&namespace, &key, &targets);
            });
        }
        targets
    }

    /// Removes a name that no pool uses any more, unless it has been added again.
    fn forget(&self, namespace: &str, key: &(String, u16), targets: &Weak<Targets>) {
        let mut namespaces = self.namespaces.lock();
        let Some(Namespace { names, lookups }) = namespaces.get_mut(namespace) else { return };
        if names.get(key).is_some_and(|known| known.ptr_eq(targets)) {
            names.remove(key);
        }
        // The caller has the second reference. A running lookup has another, and must keep counting.
        if names.is_empty() && Arc::strong_count(lookups) <= 2 {
            namespaces.remove(namespace);
        }
    }

    async fn refresh_loop(&self, host: &str, port: u16, lookups: &Arc<Semaphore>, targets: &Weak<Targets>) {
        while targets.strong_count() > 0 {
            let mut lookup = pin!(self.look_up(host, port, lookups, targets));
            let found = match tokio::time::timeout(LOOKUP_TIMEOUT, &mut lookup).await {
                Ok(found) => found,
                Err(_) => {
                    tracing::warn!(name = ?host, repeats = true, "DNS lookup timed out");
                    // Requests stop waiting, but the lookup keeps its place in the queue.
                    targets.upgrade().inspect(|targets| targets.mark_resolved());
                    lookup.await
                }
            };
            let Some(targets) = targets.upgrade() else { return };
            let pause = match found {
                Ok(found) => {
                    let (allowed, refused): (Vec<SocketAddr>, Vec<SocketAddr>) =
                        found.into_iter().partition(|address| self.rules.allow(address.ip()));
                    if !refused.is_empty() {
                        tracing::warn!(
                            name = ?host,
                            ?refused,
                            repeats = true,
                            "ignoring disallowed addresses in a DNS response"
                        );
                    }
                    targets.set(allowed);
                    REFRESH
                }
                // Keep the previous addresses during a DNS outage.
                Err(error) => {
                    tracing::warn!(name = ?host, %error, repeats = true, "DNS lookup failed");
                    RETRY
                }
            };
            targets.mark_resolved();
            targets.load().iter().for_each(|member| member.sweep());
            drop(targets);
            tokio::time::sleep(pause).await;
        }
    }

    /// Resolves a name on its own thread, so that it cannot delay the work in Tokio's blocking pool.
    async fn look_up(
        &self,
        host: &str,
        port: u16,
        lookups: &Arc<Semaphore>,
        targets: &Weak<Targets>,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }
        let of_namespace = Arc::clone(lookups).acquire_owned().await.map_err(io::Error::other)?;
        let of_process = THREADS.acquire().await.map_err(io::Error::other)?;
        if targets.strong_count() == 0 {
            return Ok(Vec::new());
        }
        let (sender, receiver) = oneshot::channel();
        let host = host.to_owned();
        let lookup = self.lookup;
        std::thread::Builder::new().name("dns".to_owned()).spawn(move || {
            let found = lookup(&host, port);
            drop((of_namespace, of_process));
            let _no_longer_awaited = sender.send(found);
        })?;
        receiver.await.map_err(io::Error::other)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_metadata_addresses_are_denied() {
        let rules = AddressRules { allow_loopback: false, own: vec!["192.0.2.1".parse().unwrap()] };
        for denied in
            ["127.0.0.1", "fd00:ec2::23", "fd20:ce::254", "192.0.2.1", "::ffff:192.0.2.1", "64:ff9b::192.0.2.1"]
        {
            assert!(!rules.allow(denied.parse().unwrap()), "{denied}");
        }
        for allowed in ["10.0.0.1", "192.0.2.2", "8.8.8.8", "2001:db8::1", "fd00::1", "100.64.0.1"] {
            assert!(rules.allow(allowed.parse().unwrap()), "{allowed}");
        }
    }

    #[test]
    fn loopback_requires_opt_in() {
        let rules = AddressRules { allow_loopback: true, own: vec!["127.0.0.1".parse().unwrap()] };
        assert!(rules.allow("127.0.0.1".parse().unwrap()));
        assert!(!rules.allow("169.254.169.254".parse().unwrap()));
    }

    #[test]
    fn interface_addresses_are_detected() {
        assert!(own_addresses().contains(&"127.0.0.1".parse().unwrap()));
    }

    #[tokio::test]
    async fn slow_names_use_few_threads_and_delay_no_other_namespace() {
        static STARTED: Semaphore = Semaphore::const_new(0);
        static RELEASED: std::sync::OnceLock<()> = std::sync::OnceLock::new();
        let lookup = |host: &str, port| {
            if host.starts_with("slow") {
                STARTED.add_permits(1);
                RELEASED.wait();
            }
            Ok(vec![SocketAddr::from(([192, 0, 2, 1], port))])
        };
        let resolver = Arc::new(Resolver { lookup, ..Resolver::default() });
        let slow: Vec<_> = (0..1000).map(|number| resolver.targets("a", &format!("slow{number}.test"), 80)).collect();
        STARTED.acquire_many(2).await.unwrap().forget();
        for (namespace, host) in [("b", "fast.test"), ("a", "192.0.2.2")] {
            let targets = resolver.targets(namespace, host, 80);
            targets.resolved().await;
            assert_eq!(targets.load().len(), 1, "{host}");
        }
        assert_eq!(STARTED.available_permits(), 0);
        RELEASED.set(()).unwrap();
        slow[2].resolved().await;
        assert_eq!(slow[2].load().len(), 1);
    }

    #[tokio::test]
    async fn lookups_are_shared_only_between_the_pools_of_a_namespace() {
        let resolver = Arc::new(Resolver::new(AddressRules { allow_loopback: true, own: Vec::new() }));
        let targets = resolver.targets("a", "localhost", 4242);
        assert!(Arc::ptr_eq(&targets, &resolver.targets("a", "localhost", 4242)));
        assert!(!Arc::ptr_eq(&targets, &resolver.targets("b", "localhost", 4242)));
        targets.resolved().await;
        assert!(!targets.load().is_empty(), "localhost was not found");
        assert!(targets.load().iter().all(|m| m.address.ip().is_loopback() && m.address.port() == 4242));
    }
}
