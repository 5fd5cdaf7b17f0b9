//! Generates requests for a host, and compares how they are handled before and after the conversion.

use std::collections::BTreeSet;

use config::{Action, BackendTls, CanaryHeader, CanaryRule, LiteralPrefix, PathMatch};
use http::{HeaderMap, HeaderName, HeaderValue};

use super::configuration::{Route, ingress_of};
use super::handling::{Handling, Outcome, Request};
use crate::migrate::report::{Compatibility, Remark};
use crate::migrate::sample_paths;

/// The topic of remarks on requests that get another response or backend.
pub(super) const ROUTING: &str = "routing";
/// The topic of remarks on additional access control.
pub(super) const ACCESS: &str = "access";

/// Returns requests for the paths of `routes`, and for their neighbors and other spellings.
pub(super) fn requests<'a>(host: &str, routes: impl Iterator<Item = &'a Route<'a>>) -> Vec<Request> {
    let mut all = BTreeSet::from([("/".to_owned(), None), ("/other".to_owned(), None)]);
    for route in routes {
        let path = match route.path {
            PathMatch::Exact(path) | PathMatch::Prefix(path) => path.clone(),
            PathMatch::Regex(text) => LiteralPrefix::of(text).text,
        };
        let path = path.trim_end_matches('/');
        all.extend(sample_paths::around(path).into_iter().map(|target| (target, None)));
        if let Some(Action::Forward(forward)) = route.action.map(|route| &route.action) {
            for header in forward.options.canary.iter().flat_map(|canary| canary_headers(&canary.rule)) {
                all.insert((format!("{path}/x"), Some(header)));
            }
        }
    }
    let mut requests = Vec::new();
    for (target, header) in all {
        let header = header.and_then(|(name, value): (String, String)| {
            Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
        });
        let headers = HeaderMap::from_iter(header);
        let request =
            |https| Request { https, host: host.to_owned(), target: target.clone(), headers: headers.clone() };
        requests.extend([true, false].map(request));
    }
    // The shortest request makes the clearest example.
    requests.sort_by_key(|request| (!request.https, request.headers.len(), request.target.len()));
    requests
}

fn canary_headers(rule: &CanaryRule) -> Vec<(String, String)> {
    let mut headers = Vec::new();
    for value in ["always", "never"] {
        headers.extend(rule.header.iter().map(|(name, _)| (name.clone(), value.to_owned())));
        headers.extend(rule.cookie.iter().map(|name| ("cookie".to_owned(), format!("a=b; {name}={value}"))));
    }
    if let Some((name, CanaryHeader::Value(value) | CanaryHeader::Pattern(value))) = &rule.header {
        headers.push((name.clone(), value.clone()));
    }
    headers
}

/// Returns a remark if a request is handled differently. `is_protected` says whether its host has access control.
///
/// # Errors
/// Fails if the request would be less protected or no longer served, so that the Ingresses must be kept.
pub(super) fn difference(
    request: &Request,
    before: &Handling,
    after: &Handling,
    is_protected: bool,
) -> Result<Option<Remark>, String> {
    let reaches_backend = matches!(after.outcome, Outcome::Forward { .. } | Outcome::Passthrough(_));
    let was_denied = match before.outcome {
        // An ambiguous path can bypass only the access control of another route.
        Outcome::Status(400) => is_protected,
        Outcome::Status(_) | Outcome::Closed => true,
        _ => false,
    };
    let lacks_policy = before.access.iter().any(|policy| !after.access.contains(policy));
    let is_admitted = reaches_backend || matches!(after.outcome, Outcome::Redirect(..));
    if (reaches_backend && was_denied) || (is_admitted && lacks_policy) {
        return Err(format!("{request} would lose its access control"));
    }
    if after.source != before.source
        && let Some(other) = after.source.as_ref().and_then(ingress_of)
    {
        return Err(format!("Ingress {other} would serve {request}"));
    }
    if matches!(after.outcome, Outcome::Status(500..) | Outcome::Closed) && !was_denied {
        return Err(format!("{request} would get {}", after.outcome));
    }
    let remark = |about, message| Ok(Some(Remark::new(Compatibility::Differs, about, message)));
    if before.outcome != after.outcome
        && (&before.outcome, &after.outcome) != (&Outcome::NoRoute, &Outcome::Status(404))
    {
        return remark(ROUTING, format!("{request} gets {} instead of {}", after.outcome, before.outcome));
    }
    for ((backend, old), new) in before.connections.iter().zip(after.connections.values()) {
        if old.0 != new.0 {
            return Err(format!(
                "a route would use another HTTP version with {backend}; set the appProtocol of that port to http, or \
                 to kubernetes.io/h2c for gRPC"
            ));
        }
        if verification(old.1.as_ref()) != verification(new.1.as_ref()) {
            return Err(format!("a route would use other TLS settings with {backend}"));
        }
    }
    if is_admitted && after.access.iter().any(|policy| !before.access.contains(policy)) {
        let message = format!("{request} must also pass an address list or authentication from which it was exempt");
        return remark(ACCESS, message);
    }
    Ok(None)
}

/// Returns the settings without those whose annotations are reported as not carried over.
fn verification(tls: Option<&BackendTls>) -> Option<BackendTls> {
    tls.map(|tls| BackendTls { depth: None, without_sni: false, versions: Default::default(), ..tls.clone() })
}
