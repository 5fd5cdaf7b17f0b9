//! Reads, writes and rotates the contents of the CA Secret.
//!
//! `ca.crt` is the bundle with the signing CA first, and `ca.key` is that CA's key. While a new CA is announced, it is
//! last in the bundle and `next.key` is its key. Errors never contain key material.

use std::time::{Duration, SystemTime};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use pki::ca_dir::{CERTIFICATE, KEY};
use pki::{Ca, CaError, bundle_from_pem, bundle_to_pem, validity_of};
use zeroize::{Zeroize as _, Zeroizing};

use super::rotation::{Lifetimes, RotationState, Step};

const NEXT_KEY: &str = "next.key";
/// The annotation with the time of the last promotion (RFC 3339).
const SIGNS_SINCE: &str = "scalws.io/signs-since";
/// The common name of generated CAs.
const NAME: &str = "ScalWS controller";

#[derive(Debug, thiserror::Error)]
pub(super) enum ContentsError {
    #[error("{0} is missing, empty or not UTF-8")]
    Missing(&'static str),
    #[error("{0} cannot be used: {1}")]
    Unusable(&'static str, CaError),
}

/// A CA and its rotation state.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Contents {
    certificates: String,
    key: Zeroizing<String>,
    next_key: Option<Zeroizing<String>>,
    signs_since: Option<SystemTime>,
}

impl std::fmt::Debug for Contents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Contents").field("certificates", &self.certificates).finish_non_exhaustive()
    }
}

impl Contents {
    pub(super) fn generate(now: SystemTime, lifetime: Duration) -> Result<Contents, CaError> {
        let generated = Ca::generate(NAME, now, lifetime)?;
        Ok(Contents {
            certificates: generated.certificate_pem,
            key: generated.key_pem,
            next_key: None,
            signs_since: None,
        })
    }

    /// Parses a Secret and removes the private keys from it.
    pub(super) fn read(secret: &mut Secret) -> Result<Contents, ContentsError> {
        let mut data = secret.data.take().unwrap_or_default();
        let mut text = |name| {
            let ByteString(bytes) = data.remove(name)?;
            match String::from_utf8(bytes) {
                Ok(text) => Some(Zeroizing::new(text)).filter(|text| !text.trim().is_empty()),
                Err(error) => {
                    error.into_bytes().zeroize();
                    None
                }
            }
        };
        let certificates = text(CERTIFICATE).ok_or(ContentsError::Missing(CERTIFICATE))?.to_string();
        let key = text(KEY).ok_or(ContentsError::Missing(KEY))?;
        let next_key = text(NEXT_KEY);
        // Preserve unknown entries for the next write.
        secret.data = Some(data);
        let since = secret.metadata.annotations.as_ref().and_then(|all| all.get(SIGNS_SINCE));
        let signs_since = since.and_then(|text| text.parse::<Timestamp>().ok()).map(SystemTime::from);
        let contents = Contents { certificates, key, next_key, signs_since };
        contents.ca()?;
        if let Some(next) = &contents.next_key {
            let announced = contents.bundle()?.pop().map(|last| bundle_to_pem(&[last])).unwrap_or_default();
            Ca::from_pem(&announced, next).map_err(|error| ContentsError::Unusable(NEXT_KEY, error))?;
        }
        Ok(contents)
    }

    /// Writes the CA into `secret`, preserving other entries.
    pub(super) fn write(&self, secret: &mut Secret) {
        let keep = |text: &str| ByteString(text.as_bytes().to_vec());
        let data = secret.data.get_or_insert_default();
        data.insert(CERTIFICATE.to_owned(), keep(&self.certificates));
        data.insert(KEY.to_owned(), keep(&self.key));
        match &self.next_key {
            Some(next) => drop(data.insert(NEXT_KEY.to_owned(), keep(next))),
            None => drop(data.remove(NEXT_KEY)),
        }
        if let Some(since) = self.signs_since.and_then(|since| Timestamp::try_from(since).ok()) {
            let annotations = secret.metadata.annotations.get_or_insert_default();
            annotations.insert(SIGNS_SINCE.to_owned(), since.to_string());
        }
    }

    /// Returns a new Secret with these contents.
    pub(super) fn secret(&self, namespace: &str, name: &str) -> Secret {
        let metadata =
            ObjectMeta { namespace: Some(namespace.to_owned()), name: Some(name.to_owned()), ..ObjectMeta::default() };
        let mut secret = Secret { metadata, type_: Some("Opaque".to_owned()), ..Secret::default() };
        self.write(&mut secret);
        secret
    }

    pub(super) fn ca(&self) -> Result<Ca, ContentsError> {
        Ca::from_pem(&self.certificates, &self.key).map_err(|error| ContentsError::Unusable(KEY, error))
    }

    pub(super) fn bundle_pem(&self) -> &str {
        &self.certificates
    }

    fn bundle(&self) -> Result<Vec<rustls_pki_types::CertificateDer<'static>>, ContentsError> {
        bundle_from_pem(&self.certificates).map_err(|error| ContentsError::Unusable(CERTIFICATE, error))
    }

    pub(super) fn rotation_state(&self) -> Result<RotationState, ContentsError> {
        let bundle = self.bundle()?;
        let validity = |at: usize| {
            let certificate = bundle.get(at).ok_or(ContentsError::Missing(CERTIFICATE))?;
            validity_of(certificate).map_err(|error| ContentsError::Unusable(CERTIFICATE, error))
        };
        let next = self.next_key.as_ref().map(|_| validity(bundle.len().saturating_sub(1))).transpose()?;
        let has_old = bundle.len() > if next.is_some() { 2 } else { 1 };
        Ok(RotationState { signer: validity(0)?, next, has_old, signs_since: self.signs_since })
    }

    /// Returns the contents after `step`, or `None` if they are unchanged.
    pub(super) fn after(
        &self,
        step: Step,
        now: SystemTime,
        lifetimes: Lifetimes,
    ) -> Result<Option<Contents>, ContentsError> {
        let mut bundle = self.bundle()?;
        match step {
            Step::Keep => Ok(None),
            Step::Announce => {
                let generated =
                    Ca::generate(NAME, now, lifetimes.ca).map_err(|error| ContentsError::Unusable(NEXT_KEY, error))?;
                let announced = bundle_from_pem(&generated.certificate_pem)
                    .map_err(|error| ContentsError::Unusable(CERTIFICATE, error))?;
                bundle.extend(announced);
                Ok(Some(Contents {
                    certificates: bundle_to_pem(&bundle),
                    next_key: Some(generated.key_pem),
                    ..self.clone()
                }))
            }
            Step::Promote => {
                let Some(key) = self.next_key.clone() else { return Ok(None) };
                bundle.rotate_right(1);
                Ok(Some(Contents { certificates: bundle_to_pem(&bundle), key, next_key: None, signs_since: Some(now) }))
            }
            Step::Drop => {
                bundle.truncate(1);
                Ok(Some(Contents { certificates: bundle_to_pem(&bundle), ..self.clone() }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIMES: Lifetimes = Lifetimes { ca: Duration::from_secs(80_000), certificate: Duration::from_secs(1_000) };

    fn read_back(contents: &Contents) -> Contents {
        Contents::read(&mut contents.secret("scalws", "ca")).unwrap()
    }

    #[test]
    fn the_secret_round_trips_after_every_rotation_step() {
        let now = SystemTime::now();
        let first = Contents::generate(now, LIFETIMES.ca).unwrap();
        assert_eq!(read_back(&first), first);
        let announced = first.after(Step::Announce, now, LIFETIMES).unwrap().unwrap();
        assert_eq!(read_back(&announced), announced);
        let (old, new) = (first.ca().unwrap(), announced.bundle().unwrap().pop().unwrap());
        let ca = announced.ca().unwrap();
        assert_eq!((ca.certificate(), ca.bundle().len()), (old.certificate(), 2), "the old one signs");
        assert_eq!(announced.rotation_state().unwrap().next.map(|next| next.signed_at <= now), Some(true));

        let promoted = announced.after(Step::Promote, now, LIFETIMES).unwrap().unwrap();
        let ca = promoted.ca().unwrap();
        assert_eq!((ca.certificate(), ca.bundle().len()), (&new, 2), "the new one signs");
        let rotation_state = read_back(&promoted).rotation_state().unwrap();
        assert!(
            rotation_state.has_old && rotation_state.next.is_none() && rotation_state.signs_since.is_some(),
            "{rotation_state:?}"
        );

        let alone = promoted.after(Step::Drop, now, LIFETIMES).unwrap().unwrap();
        assert_eq!(alone.ca().unwrap().bundle(), [new]);
        assert!(
            !alone.rotation_state().unwrap().has_old && promoted.after(Step::Keep, now, LIFETIMES).unwrap().is_none()
        );
    }

    #[test]
    fn unknown_secret_keys_are_preserved() {
        let contents = Contents::generate(SystemTime::now(), LIFETIMES.ca).unwrap();
        let mut secret = contents.secret("scalws", "ca");
        secret.data.as_mut().unwrap().insert("note".to_owned(), ByteString(b"ours".to_vec()));
        let read = Contents::read(&mut secret).unwrap();
        assert_eq!(secret.data.as_ref().unwrap().len(), 1, "no key is left in what was read");
        read.write(&mut secret);
        let names: Vec<_> = secret.data.unwrap().into_keys().collect();
        assert_eq!(names, [CERTIFICATE, KEY, "note"]);
    }

    #[test]
    fn errors_name_the_entry_without_leaking_a_key() {
        let contents = Contents::generate(SystemTime::now(), LIFETIMES.ca).unwrap();
        let with = |name: &str, value: Option<&str>| {
            let mut secret = contents.secret("scalws", "ca");
            let data = secret.data.as_mut().unwrap();
            match value {
                Some(value) => drop(data.insert(name.to_owned(), ByteString(value.as_bytes().to_vec()))),
                None => drop(data.remove(name)),
            }
            Contents::read(&mut secret).unwrap_err().to_string()
        };
        let other = Contents::generate(SystemTime::now(), LIFETIMES.ca).unwrap();
        for (name, value) in [
            (CERTIFICATE, None),
            (CERTIFICATE, Some(" ")),
            (CERTIFICATE, Some("none")),
            (KEY, None),
            (KEY, Some("CANARY-key")),
            (KEY, Some(&*other.key)),
            (NEXT_KEY, Some(&*other.key)),
        ] {
            let reported = with(name, value);
            assert!(reported.contains("ca.") || reported.contains("next.key"), "{name}: {reported}");
            assert!(!reported.contains("CANARY") && !reported.contains("PRIVATE"), "{reported}");
        }
        assert!(!format!("{contents:?}").contains("PRIVATE"));
    }
}
