//! The certificates of a scene, each known by a name.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Authorities, with who signed them.
const AUTHORITIES: [(&str, Option<&str>); 4] =
    [("ca", None), ("other-ca", None), ("branch", Some("ca")), ("twig", Some("branch"))];
/// Clients, with who signed them.
const CLIENTS: [(&str, Option<&str>); 6] = [
    ("admin", Some("ca")),
    ("admin-evil", Some("ca")),
    ("bob", Some("ca")),
    ("distant", Some("twig")),
    ("stranger", Some("other-ca")),
    ("self-made", None),
];

/// A certificate and its key.
pub(crate) struct Identity {
    /// PEM, without the root unless it is one.
    pub(crate) chain: String,
    pub(crate) key: KeyPair,
    params: CertificateParams,
    is_root: bool,
}

impl Identity {
    pub(super) fn der(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let chain = CertificateDer::pem_slice_iter(self.chain.as_bytes()).collect::<Result<_, _>>()?;
        Ok((chain, PrivateKeyDer::Pkcs8(self.key.serialize_der().into())))
    }
}

/// By common name and hosts.
type Issued = BTreeMap<(String, Vec<String>), Arc<Identity>>;

/// All that were issued.
pub(crate) struct Certificates(Mutex<Issued>);

impl Certificates {
    pub(super) fn new() -> Result<Certificates> {
        let certificates = Certificates(Mutex::default());
        for (name, issuer) in AUTHORITIES.into_iter().chain(CLIENTS) {
            certificates.issue(name, &[], issuer)?;
        }
        Ok(certificates)
    }

    /// One of the authorities or clients.
    pub(crate) fn named(&self, name: &str) -> Result<Arc<Identity>> {
        self.0.lock().get(&(name.to_owned(), Vec::new())).cloned().with_context(|| format!("no certificate {name}"))
    }

    /// A certificate with this common name for these hosts; the same one when it is asked for again.
    pub(crate) fn issue(&self, name: &str, hosts: &[&str], issuer: Option<&str>) -> Result<Arc<Identity>> {
        let known_as = (name.to_owned(), hosts.iter().map(ToString::to_string).collect::<Vec<_>>());
        if let Some(known) = self.0.lock().get(&known_as) {
            return Ok(Arc::clone(known));
        }
        let (key, mut params) = (KeyPair::generate()?, CertificateParams::new(known_as.1.clone())?);
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(SerialNumber::from(self.0.lock().len() as u64 + 1));
        if name == "expired" {
            params.not_after = date_time_ymd(2020, 1, 1);
        }
        if AUTHORITIES.contains(&(name, issuer)) {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let chain = match issuer.map(|name| self.named(name)).transpose()? {
            Some(by) => {
                let signed = params.signed_by(&key, &Issuer::from_params(&by.params, &by.key))?;
                signed.pem() + if by.is_root { "" } else { &by.chain }
            }
            None => params.self_signed(&key)?.pem(),
        };
        let identity = Arc::new(Identity { chain, key, params, is_root: issuer.is_none() });
        self.0.lock().insert(known_as, Arc::clone(&identity));
        Ok(identity)
    }

    /// A list (PEM) by which `ca` revokes one client.
    pub(crate) fn revocation(&self, name: &str) -> Result<String> {
        let (ca, then) = (self.named("ca")?, date_time_ymd(2020, 1, 1));
        let serial_number = self.named(name)?.params.serial_number.clone().context("no serial number")?;
        let revoked =
            RevokedCertParams { serial_number, revocation_time: then, reason_code: None, invalidity_date: None };
        let list = CertificateRevocationListParams {
            this_update: then,
            next_update: date_time_ymd(4000, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&Issuer::from_params(&ca.params, &ca.key))?.pem()?)
    }

    /// The common name of a certificate that was shown; `default` for one that the proxy made.
    pub(super) fn name_of(&self, shown: &CertificateDer<'_>) -> String {
        let is_it = |identity: &Identity| identity.der().is_ok_and(|(chain, _)| chain[0] == *shown);
        self.0.lock().iter().find(|(_, one)| is_it(one)).map_or("default", |((name, _), _)| name).to_owned()
    }
}
