//! Keeps secret bytes out of logs and zeroizes them on drop.

use std::fmt;
use std::sync::Arc;

use zeroize::Zeroizing;

/// The bytes of a secret file (a private key, a CA bundle, an htpasswd file). Clones share them.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<Zeroizing<Vec<u8>>>);

impl Secret {
    /// Takes ownership of the bytes.
    pub fn new(bytes: Vec<u8>) -> Secret {
        Secret(Arc::new(Zeroizing::new(bytes)))
    }

    /// Returns the bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the BLAKE3 digest that identifies the secret in bodies and on the volume.
    pub fn digest(&self) -> proxy_api::Digest {
        proxy_api::Digest::of(&self.0)
    }
}

impl From<Arc<Zeroizing<Vec<u8>>>> for Secret {
    fn from(bytes: Arc<Zeroizing<Vec<u8>>>) -> Secret {
        Secret(bytes)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret({} bytes)", self.0.len())
    }
}
