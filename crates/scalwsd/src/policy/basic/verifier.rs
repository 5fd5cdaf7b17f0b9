//! Where passwords are hashed: on few threads beside those of requests, at which namespaces, and the files in each, take turns.

use std::collections::HashMap;
use std::convert::Infallible;
use std::hash::Hash;
use std::sync::{Arc, Weak};
use std::time::Duration;

use config::SecretDigest;
use tokio::sync::Semaphore;

use super::Credentials;
use super::users::Users;
use crate::clock;
use crate::resource::Keys;

/// How many logins to one file may wait. A browser opens a page with a hundred at once.
const WAITING_MAX: usize = 256;
/// How long one may wait for its result.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The verifiers in use. Policies of a namespace that name the same file share one, and so does a policy that is built anew.
#[derive(Debug)]
pub(in crate::policy) struct Verifiers {
    threads: Arc<Semaphore>,
    namespaces: HashMap<String, Weak<Semaphore>>,
    files: HashMap<(String, SecretDigest), Weak<Verifier>>,
}

/// Checks logins to one file. Semaphores serve in the order of arrival, and a flood holds one place in each of the outer two.
#[derive(Debug)]
pub(super) struct Verifier {
    users: Users,
    waiting: Semaphore,
    file_queue: Arc<Semaphore>,
    namespace_queue: Arc<Semaphore>,
    threads: Arc<Semaphore>,
}

/// What came of a login.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Valid,
    /// With a sentence for the access log.
    Invalid(&'static str),
    /// It was not checked.
    Busy,
}

impl Default for Verifiers {
    fn default() -> Verifiers {
        // The other half of the cores is always there for requests.
        let threads = std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1));
        Verifiers { threads: Arc::new(Semaphore::new(threads)), namespaces: HashMap::new(), files: HashMap::new() }
    }
}

impl Verifiers {
    /// The verifier of a file, or why that cannot be read.
    pub(super) fn of(&mut self, namespace: &str, file: &SecretDigest, keys: &Keys) -> Result<Arc<Verifier>, String> {
        let Ok(namespace_queue) =
            shared(&mut self.namespaces, namespace.to_owned(), || Ok::<_, Infallible>(Semaphore::new(1)));
        shared(&mut self.files, (namespace.to_owned(), file.clone()), || {
            Ok(Verifier {
                users: Users::read(&keys.read(file)?),
                waiting: Semaphore::new(WAITING_MAX),
                file_queue: Arc::new(Semaphore::new(1)),
                namespace_queue,
                threads: Arc::clone(&self.threads),
            })
        })
    }
}

/// The value of a key that is still in use, or a new one.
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
        // So that the next sweep is as many values away as it looks at.
        all.reserve(all.len());
    }
    make().map(Arc::new).inspect(|value| drop(all.insert(key, Arc::downgrade(value))))
}

impl Verifier {
    /// Checks a login. One that is remembered waits for nothing.
    pub(super) async fn check(self: &Arc<Self>, credentials: Credentials) -> Outcome {
        if self.users.is_cached(&credentials, clock::now_ms()) {
            return Outcome::Valid;
        }
        let Ok(_place) = self.waiting.try_acquire() else { return Outcome::Busy };
        let hashing = Box::pin(tokio::time::timeout(WAIT_TIMEOUT, Arc::clone(self).hash_when_scheduled(credentials)));
        hashing.await.ok().flatten().unwrap_or(Outcome::Busy)
    }

    async fn hash_when_scheduled(self: Arc<Self>, credentials: Credentials) -> Option<Outcome> {
        let file = Arc::clone(&self.file_queue).acquire_owned().await.ok()?;
        // Of equal logins that came together, only the first is hashed.
        if self.users.is_cached(&credentials, clock::now_ms()) {
            return Some(Outcome::Valid);
        }
        let namespace = Arc::clone(&self.namespace_queue).acquire_owned().await.ok()?;
        let thread = Arc::clone(&self.threads).acquire_owned().await.ok()?;
        let hashed = tokio::task::spawn_blocking(move || {
            // Held by the work, not by the request: a client that leaves frees no thread.
            let _permits = (thread, namespace, file);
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

    /// A login that has taken its place in line, and goes on only when it is awaited.
    fn waiting<'a>(verifier: &'a Arc<Verifier>, password: &str) -> Pin<Box<dyn Future<Output = Outcome> + 'a>> {
        let mut check = Box::pin(tokio::task::unconstrained(verifier.check(login(password))));
        assert_eq!(check.as_mut().now_or_never(), None, "it does not wait");
        check
    }

    #[tokio::test]
    async fn a_flood_is_bounded_costs_another_namespace_one_turn_and_a_remembered_user_none() {
        let mut all = without_threads();
        let [flooded, sibling, other] =
            [("a", "1"), ("a", "2"), ("b", "1")].map(|(ns, file)| verifier(&mut all, ns, file));
        flooded.users.verify(&login("open sesame"), clock::now_ms()).unwrap();
        let mut flood: Vec<_> = (0..WAITING_MAX).map(|_| waiting(&flooded, "guess")).collect();
        assert_eq!(flooded.check(login("guess")).now_or_never(), Some(Outcome::Busy));
        let rebuilt = verifier(&mut all, "a", "1");
        assert_eq!(rebuilt.check(login("open sesame")).now_or_never(), Some(Outcome::Valid));
        let (sibling, other) = (waiting(&sibling, "open sesame"), waiting(&other, "open sesame"));
        all.threads.add_permits(1);
        assert_eq!(flood.remove(0).await, Outcome::Invalid("the password is wrong"));
        assert_eq!(other.await, Outcome::Valid, "another namespace is not next");
        assert_eq!(sibling.await, Outcome::Valid, "another file waits for the whole flood");
    }

    #[tokio::test]
    async fn of_equal_logins_that_come_together_one_is_hashed() {
        let mut all = without_threads();
        let verifier = verifier(&mut all, "a", "");
        let (first, second) = (waiting(&verifier, "open sesame"), waiting(&verifier, "open sesame"));
        all.threads.add_permits(1);
        assert_eq!(first.await, Outcome::Valid);
        assert_eq!(all.threads.forget_permits(1), 1);
        assert_eq!(second.await, Outcome::Valid, "it waited for a thread");
    }
}
