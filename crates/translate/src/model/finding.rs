//! Findings describe problems with an object and become Kubernetes Events.

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The object does not work as specified. Becomes a Warning Event.
    Warning,
    /// Informational. Becomes a Normal Event.
    Note,
}

/// A problem or note about an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Determines the type of the Event.
    pub severity: Severity,
    /// A machine-readable reason from [`reasons`].
    pub reason: &'static str,
    /// The path of the field, such as `spec.rules[0].host`.
    pub field: String,
    /// A human-readable description of the problem and its fix.
    pub message: String,
}

/// Formats the field and the message as users see them. A known annotation is named without its prefix.
impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Finding { field, message, .. } = self;
        match self.annotation().and_then(|key| key.split_once('/')) {
            Some((prefix, name)) if self.reason == reasons::ANNOTATION_UNKNOWN || prefix == "scalws.io" => {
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

/// Defines the reasons together with `ALL`, so that the list is complete.
macro_rules! reasons {
    ($($(#[$meaning:meta])* $name:ident = $word:literal;)*) => {
        /// The reasons of findings.
        pub mod reasons {
            $($(#[$meaning])* pub const $name: &str = $word;)*
            /// Every reason.
            pub const ALL: &[&str] = &[$($name),*];
        }
    };
}

reasons! {
    /// There are more findings than are listed.
    MORE = "MoreFindings";
    /// No class names the fleet, so it serves nothing.
    NO_CLASS = "NoClass";
    /// The command line overrides the listener ports of the ProxyFleet.
    LISTENERS_FIXED = "ListenersFixed";
    /// A ProxyFleet setting is unknown or invalid.
    SETTING_INVALID = "SettingInvalid";
    /// The object is not served.
    REJECTED = "Rejected";
    /// A host belongs to another namespace.
    HOST_CONFLICT = "HostConflict";
    /// The Gateway shares a listener with another.
    MERGED = "Merged";
    /// A RoutePolicy no longer covers the object.
    POLICY_DETACHED = "PolicyDetached";
    /// The fleet applies a RoutePolicy to the object.
    POLICY_REQUIRED = "PolicyRequired";
    /// The URL to register with the provider of an OIDC login.
    REDIRECT_URI = "RedirectURI";
    /// An older Ingress has the path.
    PATH_CONFLICT = "PathConflict";
    /// Another Ingress has put the host into regex mode.
    REGEX_MODE = "RegexMode";
    /// A path looks like a regular expression and is matched as text.
    PATH_LITERAL = "PathLiteral";
    /// The TLS mode of the host is incompatible with the Ingress.
    TLS_MODE_CONFLICT = "TlsModeConflict";
    /// Another Ingress requires client certificates on the host.
    CLIENT_CERTIFICATES = "ClientCertificates";
    /// A path has no effect because its host uses TLS passthrough.
    PASSTHROUGH = "Passthrough";
    /// The object would exceed the budget of its namespace or fleet.
    BUDGET_EXCEEDED = "BudgetExceeded";
    /// An authentication or key URL names a host to which other namespaces may add routes.
    AUTH_HOST_SHARED = "AuthHostShared";
    /// A host is not a valid DNS name.
    HOST_INVALID = "HostInvalid";
    /// A path cannot be matched as it is written.
    PATH_INVALID = "PathInvalid";
    /// A rewrite maps all requests below a path to a single path.
    PATH_REPLACED = "PathReplaced";
    /// A path of a canary gets no requests.
    CANARY_UNUSED = "CanaryUnused";
    /// A default backend does not serve unknown hosts.
    DEFAULT_BACKEND_NOT_SERVED = "DefaultBackendNotServed";
    /// The routes of an Ingress exceed a size limit.
    TOO_LARGE = "TooLarge";
    /// The Service does not exist.
    SERVICE_NOT_FOUND = "ServiceNotFound";
    /// The Service has no such port.
    PORT_NOT_FOUND = "PortNotFound";
    /// The port matched the Service's `targetPort` instead of its `port`.
    PORT_BY_TARGET = "PortByTarget";
    /// An ExternalName Service points to a forbidden name.
    EXTERNAL_NAME_REFUSED = "ExternalNameRefused";
    /// An upstream TLS server is verified against public CAs, but is in the cluster or has a private name.
    BACKEND_CA_MISSING = "BackendCAMissing";
    /// The server certificates in `proxy-ssl-secret` do not cover the name that is verified.
    BACKEND_NAME_MISMATCH = "BackendNameMismatch";
    /// A TLS backend has a CA bundle but no `proxy-ssl-name`, so a default name is verified.
    BACKEND_NAME_DEFAULT = "BackendNameDefault";
    /// The backend is not a Service.
    RESOURCE_BACKEND = "ResourceBackendUnsupported";
    /// Endpoints with forbidden addresses were excluded.
    ENDPOINT_REFUSED = "EndpointRefused";
    /// No EndpointSlice of the Service has a port with that name.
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
    /// HTTP is redirected although the Ingress itself has no TLS.
    REDIRECTED = "RedirectedToHttps";
    /// There is no annotation of that name.
    ANNOTATION_UNKNOWN = "AnnotationUnknown";
    /// An annotation has no effect.
    ANNOTATION_IGNORED = "AnnotationIgnored";
    /// An annotation has an invalid value.
    ANNOTATION_INVALID = "AnnotationInvalid";
    /// A listener of a Gateway or ListenerSet is not served.
    LISTENER_INVALID = "ListenerInvalid";
    /// One of several parents does not accept a route.
    NOT_ATTACHED = "NotAttached";
    /// A rule of a route is invalid or has an unknown field, so its requests fail.
    RULE_INVALID = "RuleInvalid";
    /// A rule of a route has no backend that may get requests.
    NO_BACKEND = "NoBackend";
    /// A Gateway API object or a fleet refers to something that is missing, unusable or not granted.
    REFERENCE_INVALID = "ReferenceInvalid";
    /// A field of a Gateway API object has no effect.
    FIELD_IGNORED = "FieldIgnored";
    /// The keys of a RoutePolicy are fetched without TLS.
    UNENCRYPTED = "KeysUnencrypted";
    /// An ExternalAuth filter neither copies nor removes any identity header.
    NO_IDENTITY_HEADERS = "NoIdentityHeaders";
}

/// Truncates a string to 200 characters for use in a message.
pub(crate) fn shorten(text: &str) -> String {
    let mut short: String = text.chars().take(200).collect();
    if short.len() < text.len() {
        short.push_str("...");
    }
    short
}
