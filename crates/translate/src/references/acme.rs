//! The Secrets in the ACME namespace supply issued certificates and the responses to challenges.

use config::{Body, CertificateName, ChallengeBody, Domain, Envelope, Resource};

use super::ReferenceView;
use super::certificate::{self, CertificateState};
use crate::cluster::{FleetName, Settings};
use crate::model::{AcmeChallenge, AcmeHost};
use crate::objects::{NamespacedName, ObjectId, ObjectKind, Secret, StringMap};

/// Returns whether cert-manager creates the Secrets of an object with these annotations.
pub(crate) fn uses_cert_manager(annotations: &StringMap) -> bool {
    ["cert-manager.io/issuer", "cert-manager.io/cluster-issuer"].iter().any(|key| annotations.get(key).is_some())
        // The spellings of true that Go's `strconv.ParseBool` accepts.
        || matches!(annotations.get("kubernetes.io/tls-acme"), Some("true" | "True" | "TRUE" | "t" | "T" | "1"))
}

/// Returns where a host's certificate is stored, or `None` if ACME is off or the host is a wildcard.
pub(crate) fn secret_of(settings: &Settings, host: &AcmeHost) -> Option<NamespacedName> {
    if host.host.is_wildcard() {
        return None;
    }
    let namespace = settings.acme_namespace.as_ref()?;
    Some(NamespacedName::new(namespace, host.secret_name()))
}

/// Returns the certificate in `secret` if it is usable and covers `host`.
pub(crate) fn covering(view: &dyn ReferenceView, secret: &NamespacedName, host: &Domain) -> Option<CertificateName> {
    matches!(view.certificate(secret), CertificateState::Usable(certificate) if certificate.covers(host))
        .then(|| certificate::name_of(secret))
}

/// Returns the resource for the challenge in a Secret of the ACME namespace, and its fleet.
pub(crate) fn challenge(settings: &Settings, secret: &Secret) -> Option<(FleetName, Resource)> {
    let key = &secret.metadata.key;
    let json = secret.data.get(Secret::ACME_CHALLENGE)?;
    let AcmeChallenge { host, token, key_authorization } = serde_json::from_slice(json.as_slice()).ok()?;
    let body = ChallengeBody { key_authorization };
    // No other Secret can then produce the same resource.
    if secret_of(settings, &host).as_ref() != Some(key) || body.check(&token).is_err() || host.namespace.len() > 63 {
        return None;
    }
    let origin = vec![ObjectId::new(ObjectKind::Secret, key.clone()).reference()];
    let resource = Envelope::with_body(host.challenge_id(&token), origin, None, &Body::Challenge(body));
    Some((host.fleet, resource))
}
