//! The certificates and CAs of a Gateway or ListenerSet are resolved, and its listeners claim their hosts.

use config::{CertificateName, ClientAuth, ClientVerify, ListenerName};
use gateway_types::{FrontendValidation, ObjectReference};

use super::listener::{self, Listener, http3_conflict, protocol_conflict};
use super::{Parent, acme};
use crate::cluster::FleetName;
use crate::gateway::ca_bundle::{self, CaSource};
use crate::gateway::fleet::PortRequest;
use crate::gateway::grant::{self, GrantView};
use crate::model::{CertificateRequest, ConditionReason, Finding, HostKey, Reason, SecretFile};
use crate::objects::{FleetProtocol, NamespacedName, ObjectId, ObjectKind};
use crate::references::certificate::{self, CertificateState};
use crate::tenancy::port_claims::{ClaimedBy, ListenerClaim, ListenerMode, PortEntry};

/// The Gateway API sets no limit on the length of a client's chain.
const INTERMEDIATES_MAX: u8 = 6;

/// Read access to the ports that are opened on request.
pub(crate) trait PortView: GrantView {
    /// Returns the request that decides the protocol of a port. For a UDP port with HTTP/3, it is that of the TCP port.
    fn port_request(&self, fleet: &FleetName, port: ListenerName) -> Option<PortRequest>;
}

/// What the references of a parent resolve to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Resolved {
    /// In the order of [`Parent::listeners`].
    pub(super) listeners: Vec<ResolvedListener>,
    /// The certificate that a Gateway presents to backends.
    pub(crate) client_certificate: Option<Result<CertificateName, Finding<ConditionReason>>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ResolvedListener {
    /// Why the listener is not accepted.
    pub(super) problem: Option<Finding<ConditionReason>>,
    pub(super) unresolved: Vec<Finding<ConditionReason>>,
    /// Whether it can serve requests if it gets its host.
    pub(super) is_valid: bool,
    pub(super) entry: Option<PortEntry>,
    /// The certificate to order if the listener gets its host.
    pub(super) request: Option<CertificateRequest>,
    pub(super) findings: Vec<Finding>,
}

impl Resolved {
    /// Returns the claims of the listeners.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &PortEntry> {
        self.listeners.iter().filter_map(|listener| listener.entry.as_ref())
    }
}

impl Parent {
    /// Returns the Secrets with certificates.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = NamespacedName> {
        let listeners = self.listeners.iter().flat_map(|listener| &listener.certificates);
        listeners.chain(self.own_client_certificate()).filter_map(|reference| grant::secret(self.id(), reference))
    }

    /// Returns the objects with client CAs. The references are those of the Gateway.
    pub(crate) fn ca_sources(&self) -> impl Iterator<Item = CaSource> {
        let validations = self.listeners.iter().filter_map(|listener| listener.validation.as_ref());
        let references = validations.flat_map(|(validation, _)| &validation.ca_certificate_refs);
        references.filter_map(|reference| CaSource::of(&self.gateway_id(), reference))
    }

    fn own_client_certificate(&self) -> Option<&ObjectReference> {
        if self.id().kind() == ObjectKind::Gateway { self.client_certificate.as_ref() } else { None }
    }
}

pub(crate) fn resolve(view: &dyn PortView, parent: &Parent) -> Resolved {
    let client_certificate = parent.own_client_certificate().map(|reference| {
        let field = "spec.tls.backend.clientCertificateRef";
        let found = read_certificate(view, parent.id(), reference, field, ConditionReason::InvalidClientCertificateRef);
        found.map_err(|problem| problem.so("requests to backends with a BackendTLSPolicy fail"))
    });
    let listeners =
        parent.listeners.iter().enumerate().map(|(index, listener)| listener_of(view, parent, index, listener));
    Resolved { listeners: listeners.collect(), client_certificate }
}

fn listener_of(view: &dyn PortView, parent: &Parent, index: usize, listener: &Listener) -> ResolvedListener {
    let field = format!("spec.listeners[{index}]");
    let terminates_tls = listener.mode.is_some_and(ListenerMode::terminates_tls);
    let (mut certificates, mut unresolved) =
        if terminates_tls { read_certificates(view, parent.id(), listener, &field) } else { Default::default() };
    let acme = acme::resolve(view, parent, index, &mut certificates);
    let uses_acme = acme.is_some();
    let request = acme.clone().and_then(Result::ok);
    if terminates_tls && certificates.is_empty() && listener.certificates.is_empty() {
        let message = match request {
            Some(_) => "the ACME certificate has not been issued yet",
            None => "a listener that terminates TLS needs a certificate; add a Secret",
        };
        unresolved.push(Finding::new(
            ConditionReason::InvalidCertificateRef,
            format!("{field}.tls.certificateRefs"),
            message,
        ));
    }
    let findings = [mismatch(view, listener, &certificates, &field), unvalidated(parent, listener, &field)];
    let findings = findings.into_iter().flatten().chain(acme.and_then(Result::err)).collect();

    let mut client_auth = None;
    let mut no_ca = None;
    if let Some((validation, field)) = &listener.validation {
        let field = format!("{field}.caCertificateRefs");
        let references = &validation.ca_certificate_refs;
        let (bundle, problems) =
            ca_bundle::read(view, &parent.gateway_id(), references, &field, ConditionReason::InvalidCaCertificateKind);
        no_ca = bundle.is_none().then(|| {
            let empty = Finding::unsupported(field, "at least one CA is required");
            Finding { reason: ConditionReason::NoValidCaCertificate, ..problems.first().cloned().unwrap_or(empty) }
        });
        client_auth = bundle.map(|bundle| client_auth_of(validation, bundle));
        unresolved.extend(problems);
    }
    unresolved.extend(listener.invalid_kind.clone());

    let site = parent.fleet.as_ref().zip(listener.container_port);
    let oldest =
        if listener.request.is_some() { site.and_then(|(fleet, port)| view.port_request(fleet, port)) } else { None };
    let requests = listener.request.zip(oldest);
    let conflict = requests.filter(|(own, oldest)| !own.port.protocol.is_compatible(oldest.port.protocol));
    let site = if conflict.is_none() { site.zip(listener.domain.clone()).zip(listener.mode) } else { None };
    let conflict = conflict.map(|(own, oldest)| match own.port.protocol {
        FleetProtocol::Udp => http3_conflict(&field, listener.port),
        _ => protocol_conflict(&field, listener.port, oldest.port.protocol),
    });
    // Within one object nobody wins, unless an older object has decided the protocol (GEP-1713).
    let ambiguous = requests.filter(|(own, oldest)| own.is_ambiguous && oldest.is_ambiguous).map(|_| {
        let message = format!("another listener has port {} and another protocol; change either", listener.port);
        Finding::new(ConditionReason::ProtocolConflict, format!("{field}.protocol"), message)
    });
    let problem = ambiguous.or(conflict).or(listener.problem.clone()).or(no_ca);
    let is_valid = problem.is_none() && parent.refusal.is_none() && !(terminates_tls && certificates.is_empty());
    let validation = listener.validation.as_ref().map(|(validation, _)| validation.clone());
    let entry = site.map(|(((fleet, port), domain), mode)| PortEntry {
        claim: parent.claim.clone(),
        host: HostKey { fleet: fleet.clone(), domain },
        port,
        claimed_by: ClaimedBy::Listener(
            parent.listener_id(index),
            Box::new(ListenerClaim { mode, is_valid, validation, client_auth, certificates, uses_acme }),
        ),
    });
    ResolvedListener { problem, unresolved, is_valid, entry, request, findings }
}

fn client_auth_of(validation: &FrontendValidation, bundle: SecretFile) -> (ClientAuth, SecretFile) {
    let is_required = validation.mode.as_deref() != Some("AllowInsecureFallback");
    let auth = ClientAuth {
        ca_bundle: bundle.digest.clone(),
        verify: if is_required { ClientVerify::Required } else { ClientVerify::ReportOnly },
        depth: Some(INTERMEDIATES_MAX),
        subject: None,
        fail_handshake: is_required,
    };
    (auth, bundle)
}

/// Returns the usable certificates of a listener, and the problems with the others.
fn read_certificates(
    view: &dyn GrantView,
    from: &ObjectId,
    listener: &Listener,
    field: &str,
) -> (Vec<CertificateName>, Vec<Finding<ConditionReason>>) {
    let field = format!("{field}.tls.certificateRefs");
    let reason = ConditionReason::InvalidCertificateRef;
    let mut certificates = Vec::new();
    let mut problems = Vec::new();
    for (at, reference) in listener.certificates.iter().enumerate() {
        match read_certificate(view, from, reference, &format!("{field}[{at}]"), reason) {
            Ok(name) if certificates.contains(&name) => {}
            Ok(name) => certificates.push(name),
            Err(problem) => problems.push(problem),
        }
    }
    (certificates, problems)
}

fn read_certificate(
    view: &dyn GrantView,
    from: &ObjectId,
    reference: &ObjectReference,
    field: &str,
    reason: ConditionReason,
) -> Result<CertificateName, Finding<ConditionReason>> {
    let secret = grant::secret(from, reference)
        .ok_or_else(|| Finding::new(reason, field, "must refer to a Secret of the core group"))?;
    grant::check(view, from, ObjectKind::Secret, &secret, field)?;
    let finding = match view.certificate(&secret) {
        CertificateState::Usable(_) => return Ok(certificate::name_of(&secret)),
        CertificateState::Missing => Finding::missing(ObjectKind::Secret, &secret).so("create it"),
        CertificateState::Invalid(why) => Finding::unusable(ObjectKind::Secret, &secret, why),
    };
    Err(finding.for_condition(reason, field))
}

/// Reports client certificate validation on the port of a TLS listener. The API defines it for HTTPS only.
fn unvalidated(parent: &Parent, listener: &Listener, field: &str) -> Option<Finding> {
    if listener.mode != Some(ListenerMode::TlsTerminate) {
        return None;
    }
    let tls = parent.frontend.as_ref()?;
    let (_, settings) = listener::validation(&parent.gateway.namespace, tls, listener.port)?;
    let message = format!(
        "the Gateway's {settings} applies only to HTTPS, so this listener asks for no client certificate; use \
         Passthrough and validate it in the backend"
    );
    Some(Finding::warning(Reason::FieldIgnored, field, message))
}

/// Reports an exact hostname that no certificate covers. The listener is served, as the Gateway API requires.
fn mismatch(view: &dyn GrantView, listener: &Listener, names: &[CertificateName], field: &str) -> Option<Finding> {
    let domain = listener.domain.as_ref().filter(|domain| !domain.is_wildcard() && !names.is_empty())?;
    let covers = |name| {
        matches!(
            view.certificate(&certificate::secret_of(name)),
            CertificateState::Usable(one) if one.covers(domain)
        )
    };
    let message = format!("no certificate covers {domain}, so clients will reject the connection");
    let finding = Finding::warning(Reason::CertificateMismatch, format!("{field}.tls.certificateRefs"), message);
    (!names.iter().any(covers)).then_some(finding)
}
