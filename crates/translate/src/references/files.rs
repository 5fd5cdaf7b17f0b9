//! Password files, CA bundles, key sets and OIDC credentials are extracted from a Secret without any of its other contents.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::limits::JWKS_BYTES_MAX;
use config::{CaBundleError, Leaf, Oidc, ParsedCaBundle};
use serde::Deserialize;
use serde::de::IgnoredAny;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::pem;
use crate::model::SecretFile;
use crate::objects::{DATA_DROPPED, Secret, SecretBytes};

/// The API server's size limit for a Secret, which a manifest directory does not enforce.
const FILE_BYTES_MAX: usize = 1 << 20;

/// The files in a Secret, parsed once for all Ingresses. Errors never contain a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Files {
    /// From the key `auth`.
    pub(crate) htpasswd: Result<Users, UsersError>,
    /// From all keys, each as a user name.
    pub(crate) user_map: Result<Users, UsersError>,
    /// From `ca.crt` and `ca.crl`; `None` without `ca.crt`.
    pub(crate) ca_bundle: Option<Result<SecretFile, String>>,
    /// The names in `ca.crt` if it holds only server certificates, which a backend must then present itself.
    pub(crate) pinned: Option<Arc<[Leaf]>>,
    pub(crate) has_private_key: bool,
    /// From [`JWKS`]; `None` without that key.
    pub(crate) key_set: Option<Result<SecretFile, String>>,
    /// From [`Secret::CLIENT_SECRET`] and [`Secret::COOKIE_KEY`]; `None` without the former.
    pub(crate) oidc: Option<Result<Box<OidcCredentials>, String>>,
}

/// The secrets of an OIDC login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OidcCredentials {
    pub(crate) client_secret: SecretFile,
    pub(crate) cookie_key: SecretFile,
}

/// A non-empty password file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Users {
    /// Lines of `user:hash`.
    pub(crate) file: SecretFile,
    /// The number of users that were dropped for an invalid name or hash.
    pub(crate) excluded: usize,
}

/// Why a Secret has no usable password file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum UsersError {
    /// There is no htpasswd file, so the Secret may have one key per user instead.
    NoAuthKey,
    Invalid(String),
}

impl UsersError {
    /// `select_map` tells how the referring object selects the format with one key per user.
    pub(crate) fn describe(&self, select_map: &str) -> String {
        match self {
            UsersError::NoAuthKey => {
                format!("the key auth is missing or empty; store an htpasswd file there, or {select_map}")
            }
            UsersError::Invalid(why) => why.clone(),
        }
    }
}

/// The key of a JSON Web Key Set in a Secret or ConfigMap.
pub(crate) const JWKS: &str = "jwks.json";

/// Describes the supported hashes in messages.
pub(crate) const HASHES: &str = "a supported hash: bcrypt (cost up to 14), apr1, md5-crypt, SHA or sha-crypt (up to \
    a million rounds); create one with `htpasswd -B`";

impl Files {
    pub(crate) fn read(secret: &Secret) -> Arc<Files> {
        if secret.dropped_bytes.is_some() {
            let why = || DATA_DROPPED.to_owned();
            return Arc::new(Files {
                htpasswd: Err(UsersError::Invalid(why())),
                user_map: Err(UsersError::Invalid(why())),
                ca_bundle: Some(Err(why())),
                pinned: None,
                has_private_key: false,
                key_set: Some(Err(why())),
                oidc: Some(Err(why())),
            });
        }
        let value = |key| secret.data.get(key).map(SecretBytes::as_slice).filter(|bytes| !bytes.is_empty());

        let by_key = secret.data.iter().map(|(user, hash)| (user.as_bytes(), hash.as_slice().trim_ascii()));
        Arc::new(Files {
            htpasswd: value("auth")
                .ok_or(UsersError::NoAuthKey)
                .and_then(|bytes| htpasswd(bytes).map_err(UsersError::Invalid)),
            user_map: users(by_key, secret.other_values).map_err(UsersError::Invalid),
            ca_bundle: value("ca.crt").map(|bytes| ca_bundle(bytes, value("ca.crl"))),
            pinned: value("ca.crt").and_then(server_certificates),
            has_private_key: value("tls.key").is_some(),
            key_set: value(JWKS).map(key_set),
            oidc: value(Secret::CLIENT_SECRET).map(|secret| oidc_credentials(secret, value(Secret::COOKIE_KEY))),
        })
    }
}

fn oidc_credentials(client_secret: &[u8], cookie_key: Option<&[u8]>) -> Result<Box<OidcCredentials>, String> {
    // Both are limited because a proxy keeps a copy for each policy.
    const BYTES_MAX: usize = 4096;

    // A file that was made with `echo` ends with a line break.
    let client_secret = client_secret.trim_ascii();
    if !(1..=BYTES_MAX).contains(&client_secret.len()) {
        return Err(format!("{} must have 1 to {BYTES_MAX} bytes", Secret::CLIENT_SECRET));
    }

    let advice = "create them with `openssl rand -base64 32`";
    let Some(cookie_key) = cookie_key else {
        return Err(format!(
            "the key {} is missing or empty, and must have random bytes; {advice}",
            Secret::COOKIE_KEY
        ));
    };
    if !(Oidc::COOKIE_KEY_BYTES_MIN..=BYTES_MAX).contains(&cookie_key.len()) {
        return Err(format!(
            "{} must have {} to {BYTES_MAX} random bytes; {advice}",
            Secret::COOKIE_KEY,
            Oidc::COOKIE_KEY_BYTES_MIN
        ));
    }

    let client_secret = SecretFile::new(client_secret.to_vec());
    Ok(Box::new(OidcCredentials { client_secret, cookie_key: SecretFile::new(cookie_key.to_vec()) }))
}

/// Parses lines of `user:hash[:comment]`.
fn htpasswd(bytes: &[u8]) -> Result<Users, String> {
    // A byte order mark would become part of the first name. The rest stays bytes, because names have no set encoding.
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    let lines = bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let entries = lines.filter(|line| !line.is_empty() && !line.starts_with(b"#")).map(|line| {
        let mut parts = line.split(|byte| *byte == b':');
        (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
    });
    // The first line for a user wins, even if it locks the user out.
    let mut seen = BTreeSet::new();
    users(entries.filter(|(user, _)| seen.insert(*user)), 0)
}

fn users<'a>(entries: impl Iterator<Item = (&'a [u8], &'a [u8])>, mut excluded: usize) -> Result<Users, String> {
    let mut parts: Vec<&[u8]> = Vec::new();
    for (user, hash) in entries {
        // RFC 7617 section 2.
        let named = !user.is_empty() && !user.iter().any(|byte| *byte == b':' || byte.is_ascii_control());
        if named && config::password::is_supported_hash(hash) {
            parts.extend([user, b":", hash, b"\n"]);
        } else {
            excluded += 1;
        }
    }
    if parts.is_empty() {
        return Err(format!("no user has {HASHES}"));
    }
    Ok(Users { file: file(parts.concat())?, excluded })
}

pub(crate) fn ca_bundle(certificates: &[u8], revoked: Option<&[u8]>) -> Result<SecretFile, String> {
    let mut text = String::new();
    blocks("ca.crt", certificates, "CERTIFICATE", &mut text)?;
    if let Some(revoked) = revoked {
        blocks("ca.crl", revoked, "X509 CRL", &mut text)?;
    }
    match ParsedCaBundle::from_pem(text.as_bytes()) {
        Ok(_) => file(text.into_bytes()),
        Err(error @ CaBundleError::Crl) => Err(format!("ca.crl: {error}")),
        Err(error) => Err(format!("ca.crt: {error}")),
    }
}

/// Checks that a JSON Web Key Set (RFC 7517 section 5) has keys, and only public ones.
pub(crate) fn key_set(bytes: &[u8]) -> Result<SecretFile, String> {
    #[derive(Deserialize)]
    struct KeySet {
        keys: Vec<PrivateParts>,
    }
    /// RFC 7518 section 6.
    #[derive(Deserialize)]
    struct PrivateParts {
        d: Option<IgnoredAny>,
        k: Option<IgnoredAny>,
    }
    if bytes.len() > JWKS_BYTES_MAX {
        return Err(format!("{JWKS} exceeds {JWKS_BYTES_MAX} bytes"));
    }
    match serde_json::from_slice::<KeySet>(bytes).map(|set| set.keys) {
        Ok(keys) if keys.iter().any(|key| key.d.is_some() || key.k.is_some()) => {
            Err(format!("{JWKS} contains a private or symmetric key; store only public keys"))
        }
        Ok(keys) if !keys.is_empty() => file(bytes.to_vec()),
        _ => Err(format!("{JWKS} must be a JSON object with a non-empty list `keys`")),
    }
}

/// Returns `None` if any certificate may be a CA. `openssl req -x509` sets `CA:TRUE` on server certificates too, so the
/// test is that it has DNS names and lacks `keyCertSign` (RFC 5280 section 4.2.1.3).
fn server_certificates(bytes: &[u8]) -> Option<Arc<[Leaf]>> {
    let blocks = pem::parse(bytes).ok()?;
    let leaves = blocks.iter().filter(|block| block.label == "CERTIFICATE").map(|block| {
        let (_, certificate) = X509Certificate::from_der(&block.der).ok()?;
        let signs = certificate.key_usage().ok()?.is_some_and(|usage| usage.value.key_cert_sign());
        Some(Leaf::of(&certificate)).filter(|leaf| !signs && !leaf.names.is_empty())
    });
    leaves.collect()
}

/// Appends the PEM blocks with `label` to `text`. Fails if there are none.
fn blocks(key: &str, bytes: &[u8], label: &str, text: &mut String) -> Result<(), String> {
    let mut blocks = pem::parse(bytes).map_err(|why| format!("{key}: {why}"))?;
    blocks.retain(|block| block.label == label);
    if blocks.is_empty() {
        return Err(format!("{key} contains no {label} in PEM format"));
    }
    for block in blocks.iter() {
        text.push_str(&pem::write(label, &block.der));
    }
    Ok(())
}

fn file(bytes: Vec<u8>) -> Result<SecretFile, String> {
    let fits = bytes.len() <= FILE_BYTES_MAX;
    fits.then_some(SecretFile::new(bytes)).ok_or_else(|| format!("the data exceeds {FILE_BYTES_MAX} bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bundle_without_a_ca_is_pinned() {
        use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, KeyUsagePurpose::KeyCertSign};
        let pem = |names: &[&str], key_usages| {
            let mut params = CertificateParams::new(Vec::from_iter(names.iter().map(|&name| name.into()))).unwrap();
            (params.is_ca, params.key_usages) = (IsCa::Ca(BasicConstraints::Unconstrained), key_usages);
            params.self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap().pem()
        };
        let (server, named_ca) = (pem(&["a.x.io"], vec![]), pem(&["kubernetes"], vec![KeyCertSign]));
        assert_eq!(server_certificates(server.as_bytes()).unwrap()[0].names, ["a.x.io".parse().unwrap()]);
        for bundle in [pem(&[], vec![]), server + &named_ca, named_ca] {
            assert_eq!(server_certificates(bundle.as_bytes()), None);
        }
    }

    #[test]
    fn a_private_key_is_stripped_from_the_ca_bundle() {
        let pair = rcgen::generate_simple_self_signed(Vec::new()).unwrap();
        let both = pair.signing_key.serialize_pem() + &pair.cert.pem();
        assert_eq!(ca_bundle(both.as_bytes(), None), Ok(SecretFile::new(pair.cert.pem().into_bytes())));
    }
}
