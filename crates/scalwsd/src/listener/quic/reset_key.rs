//! Keeps the key of stateless resets (RFC 9000 section 10.3) in the volume, so that it outlives a crash of the worker.
//!
//! The next worker then tells the clients of lost connections at their next packet. Pods do not share the key, because
//! any of them could be made to reset the connections of another (section 21.11).

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use aws_lc_rs::hmac;
use zeroize::Zeroizing;

const SECRET_BYTES: usize = 32;

/// Returns the key of a port. Without a `file`, it lasts as long as the listener.
pub(super) fn load(file: Option<&Path>, port: u16) -> hmac::Key {
    let stored = file.and_then(|file| fs::read(file).ok()).map(Zeroizing::new);
    let secret = match stored {
        Some(secret) if secret.len() == SECRET_BYTES => secret,
        _ => generate(file),
    };

    // With one key, each port of the pod would reset the connections of the others.
    let of_port = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &secret), &port.to_be_bytes());
    hmac::Key::new(hmac::HMAC_SHA256, of_port.as_ref())
}

fn generate(file: Option<&Path>) -> Zeroizing<Vec<u8>> {
    let mut secret = Zeroizing::new(vec![0; SECRET_BYTES]);
    rand::fill(&mut secret[..]);

    if let Some(file) = file
        && let Err(error) = store(file, &secret)
    {
        tracing::warn!(%error, "failed to store the QUIC reset key; after a crash, HTTP/3 clients will time out");
    }
    secret
}

fn store(file: &Path, secret: &[u8]) -> io::Result<()> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(file)?.write_all(secret)
}
