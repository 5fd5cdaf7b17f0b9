//! TLS Secrets are parsed leniently, validated strictly and written in a canonical form.

use std::sync::Arc;

use config::{
    Body, CertificateBody, CertificateName, Domain, Envelope, Kind, Leaf, Resource, ResourceId, SecretDigest,
};
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroizing;

use super::pem;
use crate::objects::{DATA_DROPPED, NamespacedName, ObjectId, ObjectKind, Secret, SecretBytes};

/// The size limit of a PEM chain. Real chains have a few kilobytes, and clients accept about 64 KiB.
const CHAIN_BYTES_MAX: usize = 256 << 10;

/// A chain and its key, ready to be served.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Certificate {
    /// The chain in PEM, leaf first.
    pub(crate) chain: String,
    /// The digest of the key file.
    pub(crate) digest: SecretDigest,
    /// The key file: one PEM block.
    pub(crate) key: SecretBytes,
    pub(crate) leaf: Leaf,
}

/// The result of reading a TLS Secret.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum CertificateState {
    Missing,
    /// Why the Secret is unusable. Never contains key material.
    Invalid(String),
    Usable(Arc<Certificate>),
}

impl Certificate {
    pub(crate) fn covers(&self, domain: &Domain) -> bool {
        self.leaf.covers(domain)
    }
}

/// Reads `tls.crt` and `tls.key` of a Secret, which may be of any type.
pub(crate) fn read(secret: Option<&Secret>) -> CertificateState {
    match secret {
        None => CertificateState::Missing,
        Some(secret) => match usable(secret) {
            Ok(certificate) => CertificateState::Usable(Arc::new(certificate)),
            Err(why) => CertificateState::Invalid(why),
        },
    }
}

/// Returns the leaf of the certificate in a Secret.
///
/// # Errors
/// Fails with the reason if translation would not serve it. The reason never contains key material.
pub fn leaf_of(secret: &Secret) -> Result<Leaf, String> {
    usable(secret).map(|certificate| certificate.leaf)
}

fn usable(secret: &Secret) -> Result<Certificate, String> {
    if secret.dropped_bytes.is_some() {
        return Err(DATA_DROPPED.to_owned());
    }
    let value = |key: &str| {
        let bytes = secret.data.get(key).map(SecretBytes::as_slice).filter(|bytes| !bytes.is_empty());
        bytes.ok_or_else(|| format!("{key} is missing or empty"))
    };
    let key = private_key(value("tls.key")?)?;
    // The chain is not treated as secret, so drop everything else in tls.crt, such as a private key.
    let blocks = pem::parse(value("tls.crt")?).map_err(|why| format!("tls.crt: {why}"))?;
    let chain: Vec<Vec<u8>> = blocks
        .into_iter()
        .filter(|block| matches!(block.label.as_str(), "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE"))
        .map(|block| block.der.to_vec())
        .collect();
    if chain.is_empty() {
        return Err("tls.crt contains no certificate".to_owned());
    }
    let mut links = Vec::with_capacity(chain.len());
    for (i, der) in chain.iter().enumerate() {
        let (rest, parsed) = X509Certificate::from_der(der)
            .map_err(|_| format!("certificate {} of tls.crt is not valid X.509", i + 1))?;
        if !rest.is_empty() {
            return Err(format!("certificate {} of tls.crt has trailing data", i + 1));
        }
        links.push(Link::of(&parsed));
    }
    let leaf = links.iter().position(|link| link.public_key == key.public);
    let leaf = leaf.ok_or("tls.key does not match any certificate in tls.crt")?;
    let mut text = String::new();
    for i in order(&links, leaf) {
        text.push_str(&pem::write("CERTIFICATE", &chain[i]));
    }
    if text.len() > CHAIN_BYTES_MAX {
        return Err(format!(
            "tls.crt is longer than {CHAIN_BYTES_MAX} bytes; remove certificates that are not part of the chain"
        ));
    }
    let key = pem::write(&key.label, &key.der);
    let digest = SecretDigest(blake3::hash(key.as_bytes()).to_hex().as_str().into());
    let body = CertificateBody { chain: text, key: digest };
    // Validate the final bytes with the code that loads them in the proxy.
    body.with_key(key.as_bytes())?;
    let leaf = body.leaf()?;
    Ok(Certificate { chain: body.chain, digest: body.key, key: SecretBytes::new(key.as_bytes().to_vec()), leaf })
}

struct Key {
    label: String,
    der: Zeroizing<Vec<u8>>,
    /// The DER-encoded SubjectPublicKeyInfo.
    public: Vec<u8>,
}

/// Parses a file that must contain exactly one private key.
fn private_key(bytes: &[u8]) -> Result<Key, String> {
    let blocks = pem::parse(bytes).map_err(|why| format!("tls.key: {why}"))?;
    let mut keys = blocks.into_iter().filter(|block| block.label.ends_with("PRIVATE KEY"));
    let block = keys.next().ok_or("tls.key contains no private key in PEM format")?;
    if keys.next().is_some() {
        return Err("tls.key contains several private keys".to_owned());
    }
    if block.encrypted || block.label == "ENCRYPTED PRIVATE KEY" {
        return Err("tls.key is encrypted; store it without a passphrase".to_owned());
    }
    let der = match block.label.as_str() {
        "PRIVATE KEY" => PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(block.der.as_slice())),
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(PrivatePkcs1KeyDer::from(block.der.as_slice())),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(PrivateSec1KeyDer::from(block.der.as_slice())),
        _ => return Err("tls.key has an unknown format; convert it to PKCS #8".to_owned()),
    };
    let signer = config::load_private_key(&der).map_err(|why| format!("tls.key is {why}"))?;
    let public = signer.public_key().ok_or("failed to derive the public key from tls.key")?.to_vec();
    Ok(Key { label: block.label, der: block.der, public })
}

/// The fields that are needed to order a chain.
struct Link {
    public_key: Vec<u8>,
    subject: Vec<u8>,
    issuer: Vec<u8>,
}

impl Link {
    fn of(certificate: &X509Certificate<'_>) -> Link {
        Link {
            public_key: certificate.public_key().raw.to_vec(),
            subject: certificate.subject().as_raw().to_vec(),
            issuer: certificate.issuer().as_raw().to_vec(),
        }
    }
}

/// Puts the leaf first (RFC 8446 section 4.4.2), then each issuer, then unrelated certificates. A chain that already
/// starts with the leaf is unchanged.
fn order(links: &[Link], leaf: usize) -> Vec<usize> {
    if leaf == 0 {
        return (0..links.len()).collect();
    }
    let mut out = vec![leaf];
    let mut left: Vec<usize> = (0..links.len()).filter(|i| *i != leaf).collect();
    let mut issuer = &links[leaf].issuer;
    while let Some(at) = left.iter().position(|i| links[*i].subject == *issuer) {
        let next = left.remove(at);
        issuer = &links[next].issuer;
        out.push(next);
    }
    out.extend(left);
    out
}

pub(crate) fn resource(name: &CertificateName, certificate: &Certificate) -> Resource {
    let body = CertificateBody { chain: certificate.chain.clone(), key: certificate.digest.clone() };
    let id = ResourceId { kind: Kind::Certificate, name: name.to_name() };
    Envelope::with_body(
        id,
        vec![ObjectId::new(ObjectKind::Secret, secret_of(name)).reference()],
        None,
        &Body::Certificate(body),
    )
}

pub(crate) fn name_of(secret: &NamespacedName) -> CertificateName {
    CertificateName { namespace: secret.namespace.to_string(), name: secret.name.to_string() }
}

pub(crate) fn secret_of(certificate: &CertificateName) -> NamespacedName {
    NamespacedName::new(&certificate.namespace, &certificate.name)
}

impl crate::cluster::ClusterState {
    /// Keeps the certificate of a Secret that is being served if `new` is invalid, and otherwise stops keeping it.
    pub(crate) fn keep_certificate(&mut self, old: &Secret, new: &Secret) {
        let key = &old.metadata.key;
        if new.metadata.uid == old.metadata.uid
            && new.dropped_bytes.is_none()
            // ACME replaces an invalid certificate.
            && !self.is_acme_secret(key)
            && let Err(why) = leaf_of(new)
            // An earlier change of this step may have replaced what is served.
            && let Ok(leaf) = leaf_of(self.kept_certificates.get(key).unwrap_or(old))
            && leaf.not_after >= i64::from(self.time())
        {
            self.kept_certificates.keep(old, leaf.not_after, why);
        } else {
            self.kept_certificates.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, PKCS_ECDSA_P384_SHA384};

    use super::*;

    struct Chain {
        leaf: String,
        intermediate: String,
        root: String,
        key: KeyPair,
    }

    fn ca(name: &str) -> CertificateParams {
        let mut params = CertificateParams::new(vec![]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params
    }

    fn chain(names: &[&str]) -> Chain {
        let root =
            CertifiedIssuer::self_signed(ca("root"), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                .unwrap();
        let intermediate = CertifiedIssuer::signed_by(
            ca("middle"),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            &root,
        )
        .unwrap();
        let key = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).unwrap();
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let leaf = CertificateParams::new(names).unwrap().signed_by(&key, &intermediate).unwrap();
        Chain { leaf: leaf.pem(), intermediate: intermediate.pem(), root: root.pem(), key }
    }

    fn secret(chain: &str, key: &str) -> Secret {
        let data = [("tls.crt", chain), ("tls.key", key)];
        let data = data.map(|(name, text)| (name.to_owned(), SecretBytes::new(text.as_bytes().to_vec())));
        Secret { data: data.into_iter().collect(), ..Secret::default() }
    }

    fn read_ok(chain: &str, key: &str) -> Arc<Certificate> {
        match read(Some(&secret(chain, key))) {
            CertificateState::Usable(certificate) => certificate,
            other => panic!("{other:?}"),
        }
    }

    fn why_not(chain: &str, key: &str) -> String {
        match read(Some(&secret(chain, key))) {
            CertificateState::Invalid(why) => why,
            other => panic!("{other:?}"),
        }
    }

    fn ders(text: &str) -> Vec<Vec<u8>> {
        pem::parse(text.as_bytes()).unwrap().into_iter().map(|block| block.der.to_vec()).collect()
    }

    #[test]
    fn a_chain_with_the_leaf_last_is_served_leaf_first() {
        let c = chain(&["h.x.io"]);
        let read = read_ok(&format!("{}{}{}", c.root, c.intermediate, c.leaf), &c.key.serialize_pem());
        assert_eq!(ders(&read.chain), ders(&format!("{}{}{}", c.leaf, c.intermediate, c.root)));
        assert_eq!(read.leaf.names, ["h.x.io".parse().unwrap()]);
    }

    #[test]
    fn a_leaf_first_chain_is_unchanged() {
        let c = chain(&["h.x.io"]);
        let text = format!("{}{}{}", c.leaf, c.root, c.intermediate);
        assert_eq!(ders(&read_ok(&text, &c.key.serialize_pem()).chain), ders(&text));
    }

    #[test]
    fn pem_formatting_does_not_change_the_output() {
        let c = chain(&["h.x.io"]);
        let key = c.key.serialize_pem();
        let text = format!("{}{}", c.leaf, c.intermediate);
        let plain = read_ok(&text, &key);
        assert_eq!(*read_ok(&format!("{}{}", c.leaf.trim_end(), c.intermediate.trim_end()), key.trim_end()), *plain);
        assert_eq!(*read_ok(&text.replace('\n', "\r\n"), &key.replace('\n', "\r\n")), *plain);
    }

    #[test]
    fn sec1_keys_are_accepted() {
        let c = chain(&["h.x.io"]);
        // PKCS #8 ends with the SEC1 key (RFC 5915) in an octet string.
        let outer = c.key.serialize_der();
        let older = (1..outer.len()).filter(|at| outer[*at] == 0x30).find_map(|at| {
            let text = pem::write("EC PRIVATE KEY", &outer[at..]);
            private_key(text.as_bytes()).ok().map(|_| text)
        });
        let older = older.expect("the older form stands in the newer");
        assert_eq!(
            read_ok(
                &c.leaf,
                &format!("-----BEGIN EC PARAMETERS-----\nBgUrgQQAIg==\n-----END EC PARAMETERS-----\n{}", *older)
            )
            .leaf
            .names,
            ["h.x.io".parse().unwrap()]
        );
    }

    #[test]
    fn an_rsa_key_in_pkcs_1_is_read() {
        // rcgen writes only PKCS #8.
        let read = read_ok(include_str!("../../tests/pairs/pkcs1.crt"), include_str!("../../tests/pairs/pkcs1.key"));
        assert!(read.key.as_slice().starts_with(b"-----BEGIN RSA PRIVATE KEY-----"));
        assert_eq!(read.leaf.not_after - read.leaf.not_before, 86_400);
    }

    #[test]
    fn p_521_and_rsa_8192_keys_are_read() {
        read_ok(include_str!("../../tests/pairs/p521.crt"), include_str!("../../tests/pairs/p521.key"));
        read_ok(include_str!("../../tests/pairs/rsa8192.crt"), include_str!("../../tests/pairs/rsa8192.key"));
    }

    #[test]
    fn rsa_keys_that_are_costly_for_their_size_or_inconsistent_are_refused() {
        for key in [
            include_str!("../../tests/pairs/unbalanced-primes.key"),
            include_str!("../../tests/pairs/oversized-exponent.key"),
            include_str!("../../tests/pairs/wrong-coefficient.key"),
        ] {
            assert!(why_not(include_str!("../../tests/pairs/pkcs1.crt"), key).contains("invalid or unsupported"));
        }
    }

    #[test]
    fn invalid_secrets_report_the_cause() {
        let (c, other) = (chain(&["h.x.io"]), chain(&["h.x.io"]));
        let key = c.key.serialize_pem();
        assert!(why_not(&c.leaf, &other.key.serialize_pem()).contains("does not match"));
        assert!(why_not(&c.leaf[..c.leaf.len() - 30], &key).contains("no END line"));
        assert!(why_not("", &key).contains("tls.crt is missing"));
        assert!(why_not(&key, &key).contains("no certificate"));
        assert!(why_not(&c.leaf, &c.leaf).contains("no private key"));
        assert!(why_not(&c.leaf, &format!("{key}{key}")).contains("several"));
        let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        assert!(why_not(&c.leaf, &encrypted).contains("encrypted"));
        let older = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\neA==\n-----END RSA PRIVATE KEY-----\n";
        assert!(why_not(&c.leaf, older).contains("encrypted"));
        assert!(why_not(&c.leaf, &pem::write("PRIVATE KEY", b"nonsense")).contains("invalid or unsupported"));
    }

    #[test]
    fn a_private_key_is_stripped_from_the_chain() {
        let c = chain(&["h.x.io"]);
        let key = c.key.serialize_pem();
        let read = read_ok(&format!("{key}{}", c.leaf), &key);
        assert!(!read.chain.contains("PRIVATE"));
        assert!(!format!("{read:?}").contains("PRIVATE"));
    }

    #[test]
    fn a_wildcard_covers_one_label() {
        let c = chain(&["*.x.io", "Upper.Y.io", "**.x.io", "*"]);
        let read = read_ok(&c.leaf, &c.key.serialize_pem());
        let covers = |name: &str| read.covers(&name.parse().unwrap());
        assert!(covers("a.x.io") && covers("*.x.io") && covers("upper.y.io"));
        assert!(!covers("x.io") && !covers("a.b.x.io") && !covers("*.a.x.io") && !covers("*"));
    }
}
