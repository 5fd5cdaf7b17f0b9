//! Secret, ConfigMap and Namespace (`v1`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use config::text;
use serde::Deserialize;
use zeroize::Zeroizing;

use super::meta::{ObjectMeta, Texts, or_default};

/// Bytes that must not be seen: shared, wiped when the last holder lets go, and never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretBytes(Arc<Zeroizing<Vec<u8>>>);

impl SecretBytes {
    /// Takes the bytes.
    pub fn new(bytes: Vec<u8>) -> SecretBytes {
        SecretBytes(Arc::new(Zeroizing::new(bytes)))
    }

    /// The bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.0
    }

    /// The bytes for another holder.
    pub fn shared(&self) -> Arc<Zeroizing<Vec<u8>>> {
        Arc::clone(&self.0)
    }
}

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({} bytes)", self.0.len())
    }
}

/// A Secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secret {
    /// Its metadata.
    pub metadata: ObjectMeta,
    /// Its type, such as `kubernetes.io/tls`.
    pub kind: String,
    /// The decoded values: those of [`Secret::VALUES`], and hashes of passwords under any key.
    pub data: BTreeMap<String, SecretBytes>,
    /// How many more it has.
    pub other_values: usize,
}

impl Secret {
    /// The values that translation reads by name. All others are let go of when they are decoded: most Secrets of a cluster have
    /// nothing to do with us, and those of Helm releases are large.
    pub const VALUES: [&str; 5] = ["auth", "ca.crl", "ca.crt", "tls.crt", "tls.key"];
}

/// A ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(from = "WrittenMap")]
pub struct ConfigMap {
    /// Its metadata.
    pub metadata: ObjectMeta,
    /// Its values, of [`ConfigMap::VALUES`] only.
    pub data: BTreeMap<String, String>,
    /// All its keys and values if they can be headers; else why not, without any value.
    pub headers: Result<Texts, Box<str>>,
    /// The bytes of all its keys and values.
    pub bytes: usize,
}

impl ConfigMap {
    /// The value that translation may read by name: the certificates that a BackendTLSPolicy trusts
    /// (`spec.validation.caCertificateRefs`).
    pub const VALUES: [&str; 1] = ["ca.crt"];
}

/// The most keys and bytes of a ConfigMap with headers. Nothing of a larger one is kept.
const HEADERS_MAX: usize = 64;
const HEADER_BYTES_MAX: usize = 16 << 10;

#[derive(Deserialize)]
struct WrittenMap {
    metadata: ObjectMeta,
    #[serde(default, deserialize_with = "or_default")]
    data: BTreeMap<String, String>,
}

impl From<WrittenMap> for ConfigMap {
    fn from(WrittenMap { metadata, data }: WrittenMap) -> ConfigMap {
        let bytes = data.iter().map(|(key, value)| key.len() + value.len()).sum();
        let headers = headers(&data, bytes).map_err(String::into_boxed_str);
        let data = data.into_iter().filter(|(key, _)| ConfigMap::VALUES.contains(&key.as_str())).collect();
        ConfigMap { metadata, data, headers, bytes }
    }
}

fn headers(data: &BTreeMap<String, String>, bytes: usize) -> Result<Texts, String> {
    if data.len() > HEADERS_MAX || bytes > HEADER_BYTES_MAX {
        return Err(format!("it has more than {HEADERS_MAX} keys or {HEADER_BYTES_MAX} bytes"));
    }
    let (mut headers, mut names) = (BTreeMap::new(), BTreeSet::new());
    for (key, value) in data {
        // A block of YAML ends with a line break.
        let (name, value) = (key.to_ascii_lowercase(), value.trim_ascii());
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
    /// Its metadata.
    pub metadata: ObjectMeta,
}
