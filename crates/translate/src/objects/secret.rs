//! These types model Secret, ConfigMap and Namespace (`v1`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};

use config::{SecretDigest, Template, text};
use serde::Deserialize;
use zeroize::Zeroizing;

use super::meta::{ObjectMeta, StringMap, or_default};

/// Reference-counted secret bytes, which are zeroized on drop and hidden from `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretBytes(Arc<Zeroizing<Vec<u8>>>);

impl SecretBytes {
    /// Wraps `bytes`.
    pub fn new(bytes: Vec<u8>) -> SecretBytes {
        SecretBytes(Arc::new(Zeroizing::new(bytes)))
    }

    /// Returns the bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.0
    }

    /// Returns another reference to the bytes.
    pub fn shared(&self) -> Arc<Zeroizing<Vec<u8>>> {
        Arc::clone(&self.0)
    }
}

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} bytes)", self.0.len())
    }
}

/// A file that is sent separately from the configuration. Resources refer to it by digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SecretFile {
    pub(crate) digest: SecretDigest,
    pub(crate) bytes: SecretBytes,
}

impl SecretFile {
    /// The size limit of a CA bundle that is joined from several objects. Unlike theirs, its bytes are not shared.
    pub(crate) const JOINED_BYTES_MAX: usize = 32 << 10;

    pub(crate) fn new(bytes: Vec<u8>) -> SecretFile {
        let digest = SecretDigest(blake3::hash(&bytes).to_hex().as_str().into());
        SecretFile { digest, bytes: SecretBytes::new(bytes) }
    }

    /// Encodes request headers. The error contains no value.
    pub(crate) fn of_headers(headers: &[(String, Template)]) -> Result<SecretFile, &'static str> {
        let file = SecretFile::new(serde_json::to_vec(headers).unwrap_or_default());
        config::read_secret_headers(file.bytes.as_slice()).map(|_| file)
    }
}

/// A file that is parsed on first use. It follows from the other fields of its object, so comparisons ignore it.
#[derive(Clone, Default)]
pub(crate) struct LazyFile(pub(crate) OnceLock<Box<Option<Result<SecretFile, String>>>>);

impl PartialEq for LazyFile {
    fn eq(&self, _: &LazyFile) -> bool {
        true
    }
}

impl Eq for LazyFile {}

/// Why a Secret or ConfigMap without its data is invalid.
pub(crate) const DATA_DROPPED: &str = "its data is not loaded; if this persists, the Secrets and ConfigMaps that its \
    namespace uses exceed half of the namespace's budget, so remove or shrink some";

/// A Secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secret {
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The decoded values: those of [`Secret::VALUES`], and hashes of passwords under any key.
    pub data: BTreeMap<String, SecretBytes>,
    /// The number of values that were discarded.
    pub other_values: usize,
    /// Set if all data was dropped, to its size.
    pub dropped_bytes: Option<usize>,
}

impl Secret {
    /// The keys that are kept. Others are discarded to save memory; Helm release Secrets in particular are large.
    pub const VALUES: [&str; 10] = [
        "auth",
        "ca.crl",
        "ca.crt",
        "jwks.json",
        "tls.crt",
        "tls.key",
        Secret::CLIENT_SECRET,
        Secret::COOKIE_KEY,
        Secret::ACME_CHALLENGE,
        Secret::ACME_STATE,
    ];
    /// The key of the client secret of an OIDC login.
    pub const CLIENT_SECRET: &str = "client-secret";
    /// The key of the random bytes that protect the cookies of an OIDC login.
    pub const COOKIE_KEY: &str = "cookie-key";
    /// The key of an [`crate::AcmeChallenge`].
    pub const ACME_CHALLENGE: &str = "scalws-challenge.json";
    /// The key of the state of an ACME order, which only the controller reads.
    pub const ACME_STATE: &str = "scalws-state.json";
}

/// A ConfigMap. `Debug` omits the values, because header values are often credentials.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "RawConfigMap")]
pub struct ConfigMap {
    /// The metadata.
    pub metadata: ObjectMeta,
    /// The values of the keys in [`ConfigMap::VALUES`].
    pub data: BTreeMap<String, String>,
    /// All entries as HTTP headers, or why they are invalid. The error never contains a value.
    pub headers: Result<StringMap, Box<str>>,
    /// The total size of all keys and values.
    pub bytes: usize,
    /// Set if all data was dropped, to the size of what was usable.
    pub dropped_bytes: Option<usize>,
    /// The parsed `ca.crt`, which all listeners and BackendTLSPolicies share.
    pub(crate) ca_bundle: LazyFile,
}

impl fmt::Debug for ConfigMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConfigMap")
            .field("metadata", &self.metadata)
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}

impl ConfigMap {
    /// The keys that are kept: the CA bundle of a Gateway or BackendTLSPolicy, and the key set of a RoutePolicy.
    pub const VALUES: [&str; 2] = ["ca.crt", "jwks.json"];

    /// Parses the value of one of [`ConfigMap::VALUES`]. Returns `None` if the key is missing.
    pub(crate) fn parse<T>(
        &self,
        key: &str,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Option<Result<T, String>> {
        if self.dropped_bytes.is_some() {
            return Some(Err(DATA_DROPPED.to_owned()));
        }
        self.data.get(key).map(|text| parse(text.as_bytes()))
    }
}

/// The size limits of a ConfigMap that is used for headers.
const HEADERS_MAX: usize = 64;
const HEADER_BYTES_MAX: usize = 16 << 10;

#[derive(Deserialize)]
struct RawConfigMap {
    metadata: ObjectMeta,
    #[serde(default, deserialize_with = "or_default")]
    data: BTreeMap<String, String>,
}

impl From<RawConfigMap> for ConfigMap {
    fn from(RawConfigMap { metadata, data }: RawConfigMap) -> ConfigMap {
        let bytes = data.iter().map(|(key, value)| key.len() + value.len()).sum();
        let headers = headers(&data, bytes).map_err(String::into_boxed_str);
        let data = data.into_iter().filter(|(key, _)| ConfigMap::VALUES.contains(&key.as_str())).collect();
        ConfigMap { metadata, data, headers, bytes, dropped_bytes: None, ca_bundle: LazyFile::default() }
    }
}

fn headers(data: &BTreeMap<String, String>, bytes: usize) -> Result<StringMap, String> {
    if data.len() > HEADERS_MAX || bytes > HEADER_BYTES_MAX {
        return Err(format!("it has more than {HEADERS_MAX} keys or {HEADER_BYTES_MAX} bytes"));
    }
    let mut headers = BTreeMap::new();
    let mut names = BTreeSet::new();
    for (key, value) in data {
        // A YAML block scalar ends with a line break.
        let name = key.to_ascii_lowercase();
        let value = value.trim_ascii();
        let why = if text::header_name(&name).is_err() {
            "is not a valid header name"
        } else if text::header_value(value).is_err() {
            "has a value that contains a control character or exceeds 8 KiB"
        } else if !names.insert(name) {
            "duplicates another key that differs only in case"
        } else {
            headers.insert(key.clone(), value.to_owned());
            continue;
        };
        return Err(format!("the key {:?} {why}", text::sanitize(key, 64)));
    }
    Ok(headers.into())
}

/// A Namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Namespace {
    /// The metadata.
    pub metadata: ObjectMeta,
}
