//! Keeps signatures with RSA keys of more than 4096 bits off the threads that serve requests (ADR 0113).
//!
//! Such a signature takes up to 70 ms and cannot be interrupted, and any client can ask for one.

use std::sync::{Arc, LazyLock};

use parking_lot::FairMutex;
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use rustls_pki_types::SubjectPublicKeyInfoDer;
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::budget::{self, Quota};

/// The length of the SubjectPublicKeyInfo of a 4096-bit key with the longest exponent.
const ORDINARY_BYTES_MAX: usize = 552;

/// The signatures that may wait, each on a thread. One namespace gets up to 24.
static WAITING: LazyLock<Arc<Quota>> = LazyLock::new(|| Quota::new(64));
/// Limits these signatures to one core.
static RUNNING: FairMutex<()> = FairMutex::new(());

/// A large key, or its signer, and the namespace of its certificate.
#[derive(Debug)]
struct Large<T> {
    inner: T,
    namespace: Arc<str>,
}

/// Wraps `key` if it is large.
pub(super) fn offload(key: Arc<dyn SigningKey>, namespace: &str) -> Arc<dyn SigningKey> {
    if key.public_key().is_none_or(|public| public.len() <= ORDINARY_BYTES_MAX) {
        return key;
    }
    Arc::new(Large { inner: key, namespace: namespace.into() })
}

impl SigningKey for Large<Arc<dyn SigningKey>> {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        Some(Box::new(Large { inner: self.inner.choose_scheme(offered)?, namespace: Arc::clone(&self.namespace) }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        self.inner.public_key()
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.inner.algorithm()
    }
}

impl Signer for Large<Box<dyn Signer>> {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let mut share = WAITING.share(&self.namespace);
        if !share.grow_to(1) {
            return Err(Error::General("too many handshakes wait for a signature with a large RSA key".to_owned()));
        }
        let sign = || {
            let _running = RUNNING.lock();
            self.inner.sign(message)
        };
        if !Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
            return sign();
        }
        // rustls signs synchronously, so this task keeps its thread and Tokio moves the other tasks to a new one.
        budget::end_turn();
        tokio::task::block_in_place(sign)
    }

    fn scheme(&self) -> SignatureScheme {
        self.inner.scheme()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[derive(Debug)]
    struct Empty;

    impl Signer for Empty {
        fn sign(&self, _: &[u8]) -> Result<Vec<u8>, Error> {
            Ok(Vec::new())
        }

        fn scheme(&self) -> SignatureScheme {
            SignatureScheme::RSA_PSS_SHA256
        }
    }

    #[test]
    fn waiting_signatures_block_neither_other_tasks_nor_another_namespace() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let (results, finished) = std::sync::mpsc::channel();
        let sign = |namespace: &str| {
            let signer: Large<Box<dyn Signer>> = Large { inner: Box::new(Empty), namespace: namespace.into() };
            let results = results.clone();
            runtime.spawn(async move { results.send(signer.sign(b"").is_ok()) });
        };
        let next = |_| finished.recv_timeout(Duration::from_secs(60)).unwrap();
        let running = RUNNING.lock();
        (0..30).for_each(|_| sign("flooded"));
        // These tasks ran although 24 others wait on a runtime with one worker.
        assert!(!(0..6).any(next));
        assert!(WAITING.has_room(&"other".into(), 1));
        sign("other");
        drop(running);
        assert!((0..25).all(next));
    }
}
