//! These annotations configure path matching, rewrites, redirects, aliases, canaries and request logging.

use config::{CanaryHeader, CanaryRule, Domain, Piece, Recording, Span, Template, UrlTemplate};

use super::access::Access;
use super::reader::Given;
use super::table as a;
use super::variables::Rewrite;
use crate::objects::NamespacedName;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Routing {
    /// Whether all paths are regular expressions. See [`Routing::is_regex`].
    use_regex: bool,
    rewrite: Option<Rewrite>,
    /// `X-Forwarded-Prefix`, for the paths that are rewritten.
    pub(crate) forwarded_prefix: Option<Template>,
    /// The status and location of a redirect that replaces forwarding.
    pub(crate) redirect: Option<(u16, UrlTemplate)>,
    /// The target of a 302 redirect from `/`.
    pub(crate) app_root: Option<UrlTemplate>,
    /// Whether to redirect to HTTPS if the host has TLS.
    pub(crate) ssl_redirect: bool,
    /// Whether to redirect to HTTPS even if the host has no TLS.
    pub(crate) force_ssl_redirect: bool,
    pub(crate) preserve_trailing_slash: bool,
    pub(crate) from_to_www: bool,
    pub(crate) aliases: Vec<Domain>,
    pub(crate) passthrough: bool,
    /// Set on a canary, whose paths belong to its main Ingress.
    pub(crate) canary: Option<CanaryRule>,
    /// A ConfigMap with response headers.
    pub(crate) custom_headers: Option<NamespacedName>,
    pub(crate) recording: Recording,
}

impl Routing {
    pub(super) fn read(given: &mut Given<'_>, access: &Access) -> Routing {
        let defaults = &given.settings.defaults;
        let origin = if given.on(&a::RELATIVE_REDIRECTS) { Template::default() } else { Template::own_origin() };
        let rewrite = given.take(&a::REWRITE_TARGET);
        let passthrough = given.on(&a::SSL_PASSTHROUGH);
        if passthrough && access.asks_for_credentials() {
            given.refuse(&a::SSL_PASSTHROUGH, "the proxy cannot authenticate passthrough connections; remove this annotation or the auth-* annotations");
        }
        Routing {
            // An Ingress with an invalid target still claims what its regular expressions match.
            use_regex: use_regex(given, access) || (rewrite.is_none() && given.has(&a::REWRITE_TARGET)),
            forwarded_prefix: rewrite.as_ref().and_then(|_| given.take(&a::X_FORWARDED_PREFIX)),
            rewrite,
            redirect: redirect(given, &origin),
            app_root: app_root(given).map(|target| UrlTemplate { origin, target }),
            ssl_redirect: given.take(&a::SSL_REDIRECT).unwrap_or(defaults.ssl_redirect),
            force_ssl_redirect: given.take(&a::FORCE_SSL_REDIRECT).unwrap_or(defaults.force_ssl_redirect),
            preserve_trailing_slash: given
                .take(&a::PRESERVE_TRAILING_SLASH)
                .unwrap_or(defaults.preserve_trailing_slash),
            from_to_www: given.on(&a::FROM_TO_WWW_REDIRECT),
            // An Ingress with one invalid alias still claims the others.
            aliases: given.take(&a::SERVER_ALIAS).unwrap_or_else(|| given.good_entries(&a::SERVER_ALIAS)),
            passthrough,
            canary: canary(given),
            custom_headers: given.object(&a::CUSTOM_HEADERS),
            recording: recording(given),
        }
    }

    /// Returns the rewrite of a path, or `None` if the target equals the path.
    pub(crate) fn rewrite(&self, written: &str) -> Option<&Rewrite> {
        let same = |rewrite: &Rewrite| matches!(rewrite, Rewrite::Forward { path, query: None } if path.literal() == Some(written));
        self.rewrite.as_ref().filter(|rewrite| !same(rewrite))
    }

    /// Returns whether a path is a regular expression, which puts its host into regex mode.
    pub(crate) fn is_regex(&self, written: &str) -> bool {
        self.use_regex || self.rewrite(written).is_some()
    }
}

fn use_regex(given: &mut Given<'_>, access: &Access) -> bool {
    given.take(&a::USE_REGEX).unwrap_or_else(|| {
        let unclear = given.has(&a::USE_REGEX) && access.keeps_out();
        if unclear {
            given
                .refuse(&a::USE_REGEX, "cannot determine which paths the access control applies to; set true or false");
        }
        unclear
    })
}

fn app_root(given: &mut Given<'_>) -> Option<Template> {
    let target = given.take(&a::APP_ROOT)?;
    let mut path = String::new();
    for piece in &target.0 {
        match piece {
            Piece::Text(text) | Piece::IfQuery(text) => path.push_str(text),
            _ => path.push('$'),
        }
    }
    if path.split(['?', '#']).next().is_some_and(|path| config::normalize(path).as_deref() == Ok("/")) {
        given.ignore(&a::APP_ROOT, "redirecting / to itself would loop; use another path");
        return None;
    }
    Some(target)
}

fn redirect(given: &mut Given<'_>, origin: &Template) -> Option<(u16, UrlTemplate)> {
    let mut read = |url, code, usual| given.take(url).map(|url| (given.take(code).unwrap_or(usual), url));
    let temporal = read(&a::TEMPORAL_REDIRECT, &a::TEMPORAL_REDIRECT_CODE, 302);
    let permanent = read(&a::PERMANENT_REDIRECT, &a::PERMANENT_REDIRECT_CODE, 301);
    if temporal.is_some() && permanent.is_some() {
        given.ignore(&a::PERMANENT_REDIRECT, "temporal-redirect takes precedence");
    }
    let (status, mut url) = temporal.or(permanent)?;
    if url.origin.0.is_empty() {
        url.origin = origin.clone();
    }
    Some((status, url))
}

fn canary(given: &mut Given<'_>) -> Option<CanaryRule> {
    let ignore_affinity = given.take(&a::AFFINITY_CANARY_BEHAVIOR).unwrap_or(false);
    if !given.on(&a::CANARY) {
        return None;
    }
    let header = given.take(&a::CANARY_BY_HEADER).and_then(|name| {
        let wanted = if given.has(&a::CANARY_BY_HEADER_VALUE) {
            CanaryHeader::Value(given.take(&a::CANARY_BY_HEADER_VALUE)?)
        } else if given.has(&a::CANARY_BY_HEADER_PATTERN) {
            CanaryHeader::Pattern(given.take(&a::CANARY_BY_HEADER_PATTERN)?)
        } else {
            CanaryHeader::AlwaysOrNever
        };
        // nginx treats '_' in the name as '-', and drops request headers that contain '_'.
        Some((name.to_ascii_lowercase().replace('_', "-"), wanted))
    });
    let total = given.take(&a::CANARY_WEIGHT_TOTAL).unwrap_or(100);
    if total < 100 {
        given.ignore(&a::CANARY_WEIGHT_TOTAL, "a total below 100 is treated as 100, as in ingress-nginx");
    }
    let total = total.max(100);
    let weight = given.take(&a::CANARY_WEIGHT).unwrap_or(0).min(total);
    Some(CanaryRule { ignore_affinity, header, cookie: given.take(&a::CANARY_BY_COOKIE), weight, total })
}

fn recording(given: &mut Given<'_>) -> Recording {
    let defaults = &given.settings.defaults;
    let span = given.take(&a::ENABLE_OPENTELEMETRY).unwrap_or(defaults.enable_opentelemetry).then(|| Span {
        name: given.take(&a::OPENTELEMETRY_OPERATION_NAME),
        ignore_incoming: !given
            .take(&a::OPENTELEMETRY_TRUST_INCOMING_SPAN)
            .unwrap_or(defaults.opentelemetry_trust_incoming_span),
    });
    Recording { unlogged: given.take(&a::ENABLE_ACCESS_LOG) == Some(false), span }
}
