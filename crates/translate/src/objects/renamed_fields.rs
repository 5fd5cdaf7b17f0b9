//! Lists the fields of a fleet's spec that were renamed before the first release, so that each is rejected by name.

use serde_json::{Value, json};

/// The old path below `spec`, its type, and its new name or path.
const RENAMED: [(&str, &str, &str); 30] = [
    ("ingress", "object", "settings"),
    ("settings.annotationsPrefix", "string", "spec.settings.ingress.annotationsPrefix"),
    ("settings.redirectCode", "integer", "spec.settings.ingress.redirectStatusCode"),
    ("settings.noRedirectPaths", "array", "spec.settings.ingress.noRedirectPaths"),
    ("settings.limitStatus", "integer", "spec.settings.ingress.limitStatusCode"),
    ("settings.defaults", "object", "spec.settings.ingress.defaults"),
    ("settings.blockedSources", "array", "blockedSourceRanges"),
    ("settings.proxyProtocol", "array", "proxyProtocolSourceRanges"),
    ("settings.accessLog", "string", "accessLogFormat"),
    ("settings.globalAuth.signin", "string", "signinURL"),
    ("settings.defaultBackend.service", "string", "serviceName"),
    ("settings.hsts.maxAge", "integer", "maxAgeSeconds"),
    ("settings.clients.keepAliveTimeout", "integer", "keepAliveTimeoutSeconds"),
    ("settings.clients.headerTimeout", "integer", "headerTimeoutSeconds"),
    ("settings.clients.bodyTimeout", "integer", "bodyTimeoutSeconds"),
    ("settings.clients.sendTimeout", "integer", "sendTimeoutSeconds"),
    ("settings.clients.streamIdleTimeout", "integer", "streamIdleTimeoutSeconds"),
    ("settings.clients.udpIdleTimeout", "integer", "udpIdleTimeoutSeconds"),
    ("settings.ingress.defaults.proxyBodySize", "integer", "proxyBodySizeBytes"),
    ("settings.ingress.defaults.proxyBufferSize", "integer", "proxyBufferSizeBytes"),
    ("settings.ingress.defaults.proxyConnectTimeout", "integer", "proxyConnectTimeoutSeconds"),
    ("settings.ingress.defaults.proxySendTimeout", "integer", "proxySendTimeoutSeconds"),
    ("settings.ingress.defaults.proxyReadTimeout", "integer", "proxyReadTimeoutSeconds"),
    ("settings.ingress.defaults.proxyNextUpstreamTimeout", "integer", "proxyNextUpstreamTimeoutSeconds"),
    ("settings.ingress.defaults.forceSslRedirect", "boolean", "forceSSLRedirect"),
    ("settings.ingress.defaults.customHttpErrors", "array", "customHTTPErrors"),
    ("settings.ingress.defaults.allowlistSourceRange", "array", "spec.settings.defaultAllowSourceRanges"),
    ("settings.ingress.defaults.denylistSourceRange", "array", "spec.settings.defaultDenySourceRanges"),
    ("settings.ingress.defaults.enableOpentelemetry", "boolean", "spec.settings.tracing.enabled"),
    ("settings.ingress.defaults.opentelemetryTrustIncomingSpan", "boolean", "spec.settings.tracing.trustIncomingSpan"),
];

/// Returns the error message for a field, given its path from `spec`, if it was renamed.
pub(super) fn message(field: &str) -> Option<String> {
    let path = field.strip_prefix("spec.")?;
    let (.., new) = RENAMED.iter().find(|(old, ..)| *old == path)?;
    Some(format!("was renamed to {new}"))
}

/// Makes the schema of a spec reject the old names. The API server would otherwise drop them silently.
pub(super) fn reject_in(spec: &mut Value) {
    for (old, kind, _) in RENAMED {
        let message = message(&format!("spec.{old}"));
        let schema = old.split('.').fold(&mut *spec, |schema, name| &mut schema["properties"][name]);
        let rules = json!([{ "rule": "false", "message": message }]);
        *schema = json!({ "type": kind, "description": "Not valid any more.", "x-kubernetes-validations": rules });
        match kind {
            "array" => schema["items"] = json!({ "x-kubernetes-int-or-string": true }),
            "object" => schema["x-kubernetes-preserve-unknown-fields"] = true.into(),
            _ => {}
        }
    }
}
