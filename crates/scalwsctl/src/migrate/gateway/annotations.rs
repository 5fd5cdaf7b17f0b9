//! Reports the annotations of a replaced Ingress that its routes do not carry over.

use translate::annotations::{POLICY, REPLACES_SNIPPETS, Treatment, entry};

use crate::migrate::ingress::NginxIngress;
use crate::migrate::report::{Compatibility, Remark};

/// The annotations that are converted, or else keep their Ingress from being converted. All others are reported.
pub(super) const CARRIED_OVER: &str = "rewrite-target use-regex app-root server-alias ssl-passthrough upstream-vhost \
    x-forwarded-prefix ssl-redirect force-ssl-redirect permanent-redirect permanent-redirect-code temporal-redirect \
    temporal-redirect-code from-to-www-redirect relative-redirects allowlist-source-range whitelist-source-range \
    denylist-source-range satisfy auth-type auth-secret auth-secret-type auth-realm auth-url auth-signin \
    auth-signin-redirect-param auth-response-headers auth-method auth-request-redirect auth-proxy-set-headers \
    auth-always-set-cookie limit-rps limit-rpm limit-burst-multiplier limit-connections limit-allowlist limit-whitelist \
    backend-protocol proxy-body-size proxy-read-timeout custom-headers proxy-ssl-secret proxy-ssl-verify proxy-ssl-name \
    canary canary-by-header canary-by-header-value canary-by-header-pattern canary-by-cookie canary-weight \
    canary-weight-total enable-cors cors-allow-origin cors-allow-methods cors-allow-headers cors-expose-headers \
    cors-allow-credentials cors-max-age";

/// The prefixes of annotations that only describe the Ingress object.
const BOOKKEEPING: [&str; 5] =
    ["kubectl.kubernetes.io/", "kubernetes.io/ingress.class", "meta.helm.sh/", POLICY, REPLACES_SNIPPETS];

/// Returns a remark for each annotation that has no effect on the routes. `prefix` is that of ingress-nginx.
pub(super) fn not_carried_over(ingress: &NginxIngress, prefix: &str) -> Vec<Remark> {
    let all = &ingress.object.metadata.annotations;
    let replaced = all.get(REPLACES_SNIPPETS).unwrap_or_default();
    let is_carried_over = |name: &str| {
        CARRIED_OVER.split_whitespace().any(|known| known == name)
            || replaced.split(',').any(|entry| entry.trim().split('=').next() == Some(name))
    };
    let own = ingress.annotations.keys().filter(|name| !is_carried_over(name)).map(|name| {
        let is_harmless = entry(name).is_some_and(|entry| entry.treatment == Treatment::Harmless);
        let result = if is_harmless { Compatibility::Same } else { Compatibility::NeedsDecision };
        Remark::new(result, name, "not carried over to the routes")
    });
    let is_foreign = |name: &&str| !BOOKKEEPING.iter().chain([&prefix]).any(|known| name.starts_with(known));
    let foreign = all.iter().map(|(name, _)| name).filter(is_foreign).map(|name| {
        let message = if name.starts_with("cert-manager.io/") || name == "kubernetes.io/tls-acme" {
            "not carried over: the Certificate is deleted with the Ingress and no longer renewed; remove its \
             ownerReferences first"
        } else {
            "not carried over to the routes"
        };
        Remark::new(Compatibility::NeedsDecision, name, message)
    });
    own.chain(foreign).collect()
}
