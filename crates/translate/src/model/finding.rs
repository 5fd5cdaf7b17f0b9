//! Findings describe problems with an object and become Kubernetes Events.

/// How loud a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Something does not work as the object says: a Warning event.
    Warning,
    /// Worth knowing, everything works: a Normal event.
    Note,
}

/// Something to tell the owner of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// How loud.
    pub severity: Severity,
    /// A stable word for programs. See [`reasons`].
    pub reason: &'static str,
    /// The path of the field, such as `spec.rules[0].host`.
    pub field: String,
    /// A sentence for people: what, why, and the way out.
    pub message: String,
}

/// Formats the field and the message as users see them. A known annotation is named without its prefix.
impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Finding { field, message, .. } = self;
        match self.annotation().and_then(|key| key.split_once('/')) {
            Some((prefix, name)) if self.reason == reasons::ANNOTATION_UNKNOWN => {
                write!(f, "annotation {prefix}/{name}: {message}")
            }
            Some((_, name)) => write!(f, "annotation {name}: {message}"),
            None if field.is_empty() => f.write_str(message),
            None => write!(f, "{field}: {message}"),
        }
    }
}

impl Finding {
    /// Returns the key of the annotation that the finding is about, including its prefix.
    pub fn annotation(&self) -> Option<&str> {
        self.field.strip_prefix("metadata.annotations[")?.strip_suffix(']')
    }

    pub(crate) fn warning(reason: &'static str, field: impl Into<String>, message: impl Into<String>) -> Finding {
        Finding { severity: Severity::Warning, reason, field: field.into(), message: message.into() }
    }

    pub(crate) fn note(reason: &'static str, field: impl Into<String>, message: impl Into<String>) -> Finding {
        Finding { severity: Severity::Note, reason, field: field.into(), message: message.into() }
    }
}

/// Declares the reasons together with their list, so that none is missing from it.
macro_rules! reasons {
    ($($(#[$meaning:meta])* $name:ident = $word:literal;)*) => {
        /// The reasons of findings.
        pub mod reasons {
            $($(#[$meaning])* pub const $name: &str = $word;)*
            /// All of them.
            pub const ALL: &[&str] = &[$($name),*];
        }
    };
}

reasons! {
    /// There are more findings than are listed.
    MORE = "MoreFindings";
    /// No class names the fleet, so it serves nothing.
    NO_CLASS = "NoClass";
    /// The command line says which ports the proxies listen on, not the ProxyFleet.
    LISTENERS_FIXED = "ListenersFixed";
    /// A setting of a ProxyFleet is unknown, or its value cannot be used.
    SETTING_INVALID = "SettingInvalid";
    /// Nothing of the object is served.
    REJECTED = "Rejected";
    /// A host belongs to another namespace.
    HOST_CONFLICT = "HostConflict";
    /// An older Ingress has the path.
    PATH_CONFLICT = "PathConflict";
    /// Another Ingress has put the host into regex mode.
    REGEX_MODE = "RegexMode";
    /// A path looks like a regular expression and is matched as text.
    PATH_LITERAL = "PathLiteral";
    /// The host does its TLS in a way with which the Ingress cannot be served.
    TLS_MODE_CONFLICT = "TlsModeConflict";
    /// Another Ingress asks for client certificates on the host.
    CLIENT_CERTIFICATES = "ClientCertificates";
    /// A path has no effect, because the TLS of its host is passed through.
    PASSTHROUGH = "Passthrough";
    /// The namespace would be above a cap of the fleet.
    CAP_EXCEEDED = "CapExceeded";
    /// A host is no DNS name.
    HOST_INVALID = "HostInvalid";
    /// A path cannot be matched as it is written.
    PATH_INVALID = "PathInvalid";
    /// A rewrite sends everything below a path to one and the same path.
    PATH_REPLACED = "PathReplaced";
    /// A path of a canary gets no requests.
    CANARY_UNUSED = "CanaryUnused";
    /// A host has more paths in one Ingress than travel in one resource.
    TOO_LARGE = "TooLarge";
    /// The Service does not exist.
    SERVICE_NOT_FOUND = "ServiceNotFound";
    /// The Service has no such port.
    PORT_NOT_FOUND = "PortNotFound";
    /// The port was found by the port of the pods, not by that of the Service.
    PORT_BY_TARGET = "PortByTarget";
    /// The name of an ExternalName Service must not be reached.
    EXTERNAL_NAME_REFUSED = "ExternalNameRefused";
    /// A backend that is no Service.
    RESOURCE_BACKEND = "ResourceBackendUnsupported";
    /// Endpoints at addresses that must not be reached are left out.
    ENDPOINT_REFUSED = "EndpointRefused";
    /// Slices of the Service have no port of that name.
    ENDPOINT_PORT_MISMATCH = "EndpointPortMismatch";
    /// The Secret of a certificate does not exist.
    SECRET_MISSING = "SecretMissing";
    /// The Secret holds no usable certificate and key.
    CERTIFICATE_INVALID = "CertificateInvalid";
    /// The certificate does not cover the host.
    CERTIFICATE_MISMATCH = "CertificateMismatch";
    /// The host is served with the certificate of an older Ingress.
    CERTIFICATE_CONFLICT = "CertificateConflict";
    /// No Secret covers the host; it is served with the default certificate.
    CERTIFICATE_DEFAULT = "CertificateDefault";
    /// Plain http is redirected although the Ingress itself has no TLS.
    REDIRECTED = "RedirectedToHttps";
    /// There is no annotation of that name.
    ANNOTATION_UNKNOWN = "AnnotationUnknown";
    /// An annotation has no effect.
    ANNOTATION_IGNORED = "AnnotationIgnored";
    /// An annotation has a value that cannot be read.
    ANNOTATION_INVALID = "AnnotationInvalid";
}

/// At most 200 characters of a text, for a message.
pub(crate) fn shorten(text: &str) -> String {
    let mut short: String = text.chars().take(200).collect();
    if short.len() < text.len() {
        short.push_str("...");
    }
    short
}
