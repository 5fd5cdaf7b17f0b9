//! Hashes passwords on a bounded number of blocking threads, shared fairly among namespaces, their files and clients.

use std::collections::HashMap;
use std::convert::Infallible;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use config::SecretDigest;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::Credentials;
use super::users::Users;
use crate::budget::client_key;
use crate::clock;
use crate::resource::Keys;

/// The resource budget limits the number of waiting requests.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// One verifier per namespace and file, shared between policies and across rebuilds.
#[derive(Debug)]
pub(in crate::policy) struct Verifiers {
    threads: Arc<Semaphore>,
    namespaces: HashMap<String, Weak<Semaphore>>,
    files: HashMap<(String, SecretDigest), Weak<Verifier>>,
}

/// Verifies logins against one file. The semaphores are FIFO, so a flood occupies only one position in each of
/// the queues of the file, the namespace and the threads.
#[derive(Debug)]
pub(super) struct Verifier {
    users: Users,
    client_queues: Mutex<HashMap<IpAddr, Weak<Semaphore>>>,
    file_queue: Arc<Semaphore>,
    namespace_queue: Arc<Semaphore>,
    threads: Arc<Semaphore>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Valid,
    /// Includes the reason for the access log.
    Invalid(&'static str),
    /// The wait timed out.
    Busy,
}

impl Default for Verifiers {
    fn default() -> Verifiers {
        // Leave half of the cores for requests.
        let threads = std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1));
        Verifiers { threads: Arc::new(Semaphore::new(threads)), namespaces: HashMap::new(), files: HashMap::new() }
    }
}

impl Verifiers {
    /// Returns the verifier for a file, reading the file if necessary.
    pub(super) fn of(&mut self, namespace: &str, file: &SecretDigest, keys: &Keys) -> Result<Arc<Verifier>, String> {
        let Ok(namespace_queue) =
            shared(&mut self.namespaces, namespace.to_owned(), || Ok::<_, Infallible>(Semaphore::new(1)));
        shared(&mut self.files, (namespace.to_owned(), file.clone()), || {
            Ok(Verifier {
                users: Users::read(&keys.read(file)?),
                client_queues: Mutex::default(),
                file_queue: Arc::new(Semaphore::new(1)),
                namespace_queue,
                threads: Arc::clone(&self.threads),
            })
        })
    }
}

/// Returns the value for `key` if it is still referenced, or creates it.
fn shared<K: Eq + Hash, V, E>(
    all: &mut HashMap<K, Weak<V>>,
    key: K,
    make: impl FnOnce() -> Result<V, E>,
) -> Result<Arc<V>, E> {
    if let Some(value) = all.get(&key).and_then(Weak::upgrade) {
        return Ok(value);
    }

    if all.len() == all.capacity() {
        all.retain(|_, value| value.strong_count() > 0);
        // Amortizes the cost of the sweep.
        all.reserve(all.len());
    }

    let value = Arc::new(make()?);
    all.insert(key, Arc::downgrade(&value));
    Ok(value)
}

impl Verifier {
    /// Verifies credentials. Cached logins skip the queue.
    pub(super) async fn check(self: &Arc<Self>, credentials: Credentials, client: IpAddr) -> Outcome {
        if self.users.is_cached(&credentials, clock::now_ms()) {
            return Outcome::Valid;
        }

        let hashing = Arc::clone(self).hash_when_scheduled(credentials, client_key(client));
        Box::pin(tokio::time::timeout(WAIT_TIMEOUT, hashing)).await.ok().flatten().unwrap_or(Outcome::Busy)
    }

    async fn hash_when_scheduled(self: Arc<Self>, credentials: Credentials, client: IpAddr) -> Option<Outcome> {
        let Ok(client_queue) =
            shared(&mut self.client_queues.lock(), client, || Ok::<_, Infallible>(Semaphore::new(1)));
        let client = client_queue.acquire_owned().await.ok()?;
        let file = Arc::clone(&self.file_queue).acquire_owned().await.ok()?;

        // An identical login may have succeeded while this one was queued.
        if self.users.is_cached(&credentials, clock::now_ms()) {
            return Some(Outcome::Valid);
        }

        let namespace = Arc::clone(&self.namespace_queue).acquire_owned().await.ok()?;
        let thread = Arc::clone(&self.threads).acquire_owned().await.ok()?;

        let hashed = tokio::task::spawn_blocking(move || {
            // The task owns the permits, because hashing continues if the client disconnects.
            let _permits = (thread, namespace, file, client);
            self.users.verify(&credentials, clock::now_ms())
        });
        Some(hashed.await.ok()?.map_or_else(Outcome::Invalid, |()| Outcome::Valid))
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use futures_util::FutureExt;

    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// Nothing is hashed until the test adds a thread.
    fn without_threads() -> Verifiers {
        Verifiers { threads: Arc::new(Semaphore::new(0)), ..Verifiers::default() }
    }

    fn verifier(verifiers: &mut Verifiers, namespace: &str, comment: &str) -> Arc<Verifier> {
        let file = format!("ali:{{SHA}}W8r/fyL/UzygmbNAjq2HbA67qac=:{comment}").into_bytes();
        let digest = SecretDigest(proxy_api::Digest::of(&file).to_string().into());
        verifiers.of(namespace, &digest, &Keys::Memory([(digest.clone(), file.into())].into())).unwrap()
    }

    fn login(password: &str) -> Credentials {
        Credentials::new(format!("ali:{password}").into()).unwrap()
    }

    /// Returns a queued login that makes progress only when awaited.
    fn waiting<'a>(verifier: &'a Arc<Verifier>, password: &str) -> Pin<Box<dyn Future<Output = Outcome> + 'a>> {
        let mut check = Box::pin(tokio::task::unconstrained(verifier.check(login(password), CLIENT)));
        assert_eq!(check.as_mut().now_or_never(), None, "it does not wait");
        check
    }

    #[tokio::test]
    async fn a_login_flood_does_not_starve_others() {
        let mut all = without_threads();
        let [flooded, sibling, other] =
            [("a", "1"), ("a", "2"), ("b", "1")].map(|(ns, file)| verifier(&mut all, ns, file));
        flooded.users.verify(&login("open sesame"), clock::now_ms()).unwrap();
        let mut flood: Vec<_> = (0..300).map(|_| waiting(&flooded, "guess")).collect();
        let rebuilt = verifier(&mut all, "a", "1");
        assert_eq!(rebuilt.check(login("open sesame"), CLIENT).now_or_never(), Some(Outcome::Valid));
        let (sibling, other) = (waiting(&sibling, "open sesame"), waiting(&other, "open sesame"));
        all.threads.add_permits(1);
        assert_eq!(flood.remove(0).await, Outcome::Invalid("the password is wrong"));
        assert_eq!(other.await, Outcome::Valid, "another namespace is not next");
        assert_eq!(sibling.await, Outcome::Valid, "another file waits for the whole flood");
    }

    #[tokio::test]
    async fn concurrent_identical_logins_are_hashed_once() {
        let mut all = without_threads();
        let verifier = verifier(&mut all, "a", "");
        let (first, second) = (waiting(&verifier, "open sesame"), waiting(&verifier, "open sesame"));
        all.threads.add_permits(1);
        assert_eq!(first.await, Outcome::Valid);
        assert_eq!(all.threads.forget_permits(1), 1);
        assert_eq!(second.await, Outcome::Valid, "it waited for a thread");
    }
}
