//! Checks certificates, CA bundles and password hashes, so that translation sends only what the proxy can load.

pub(crate) mod ca_bundle;
pub(crate) mod certificate;
pub mod password;
pub(crate) mod private_key;
