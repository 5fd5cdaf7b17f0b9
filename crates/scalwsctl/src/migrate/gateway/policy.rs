//! Converts the access control, limits, CORS, body size and redirects of an Ingress to the specs of RoutePolicies.

use std::collections::BTreeMap;

use config::{Cors, ExternalAuth, Piece, PolicyBody, Satisfy, Template, UrlTemplate};
use serde_json::{Value, json};
use translate::NamespacedName;

use super::input::Input;
use super::output::without_empty;
use crate::client::cluster::{list, text};
use crate::migrate::inventory::named;

/// Returns the spec for `body`, which the annotations of `ingress` were translated to. `attached` are the specs of the
/// RoutePolicies that the Ingress names.
pub(super) fn access(
    input: &Input<'_>,
    ingress: &NamespacedName,
    body: &PolicyBody,
    attached: &[&Value],
) -> Result<Value, String> {
    let annotation = |name| input.annotation(ingress, name);
    let basic = body.basic.as_ref().map(|basic| {
        without_empty(json!({
            "secretName": annotation("auth-secret").rsplit('/').next(),
            "format": annotation("auth-secret-type").eq_ignore_ascii_case("auth-map").then_some("Map"),
            "realm": basic.realm,
        }))
    });
    let limits = body.limits.as_ref().map(|limits| {
        without_empty(json!({
            "rates": Vec::from_iter(limits.rates.iter().map(|rate| {
                json!({ "requests": rate.requests, "periodSeconds": rate.seconds, "burst": rate.burst })
            })),
            "concurrent": limits.concurrent,
            "exemptSourceRanges": limits.exempt,
            "statusCode": limits.status,
        }))
    });
    let mut spec = without_empty(json!({
        "allowSourceRanges": body.allow,
        "denySourceRanges": body.deny,
        "satisfy": (body.satisfy == Satisfy::Any).then_some("Any"),
        "basicAuth": basic,
        "limits": limits,
        "cors": body.cors.as_ref().map(cors),
    }));
    if let Some(auth) = &body.external {
        spec["externalAuth"] = external(input, ingress, auth)?;
        spec["authRequestHeaders"] = auth_request_headers(input, ingress, attached)?;
    }
    Ok(without_empty(spec))
}

fn external(input: &Input<'_>, ingress: &NamespacedName, auth: &ExternalAuth) -> Result<Value, String> {
    if auth.pool.is_none() {
        return Err(format!(
            "the auth-url of Ingress {ingress} uses $host, which a RoutePolicy does not allow; name the Service instead"
        ));
    }
    let annotation = |name| input.annotation(ingress, name);
    Ok(without_empty(json!({
        "url": annotation("auth-url"),
        "method": annotation("auth-method").to_ascii_uppercase(),
        "signinURL": annotation("auth-signin"),
        "signinRedirectParam": auth.signin.as_ref().map(|_| annotation("auth-signin-redirect-param")),
        "responseHeaders": auth.response_headers,
        "alwaysSetCookie": auth.always_set_cookie.then_some(true),
    })))
}

/// On a route, these headers apply only to the service of their own policy, so those of `attached` are copied.
fn auth_request_headers(input: &Input<'_>, ingress: &NamespacedName, attached: &[&Value]) -> Result<Value, String> {
    let mut headers = BTreeMap::new();
    let mut set = |name: &str, value: &str| headers.insert(name.to_ascii_lowercase(), value.to_owned());
    let redirect = input.annotation(ingress, "auth-request-redirect");
    if !redirect.is_empty() {
        set("x-auth-request-redirect", redirect);
    }
    if let Some(name) = named(input.annotation(ingress, "auth-proxy-set-headers"), &ingress.namespace) {
        let unavailable = || format!("ConfigMap {name} of auth-proxy-set-headers is unavailable");
        for (name, value) in input.inventory.data(&name).ok_or_else(unavailable)? {
            set(&name, &value);
        }
    }
    for changes in attached.iter().rev().map(|spec| &spec["authRequestHeaders"]) {
        for name in list(&changes["remove"]) {
            set(text(name), "");
        }
        for header in list(&changes["set"]) {
            set(text(&header["name"]), text(&header["value"]));
        }
    }
    let (removed, kept): (Vec<_>, Vec<_>) = headers.into_iter().partition(|(_, value)| value.is_empty());
    Ok(without_empty(json!({
        "set": Vec::from_iter(kept.iter().map(|(name, value)| json!({ "name": name, "value": value }))),
        "remove": Vec::from_iter(removed.iter().map(|(name, _)| name)),
    })))
}

fn cors(cors: &Cors) -> Value {
    let names =
        |list: &str| Vec::from_iter(list.split(',').map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()));
    // Browsers ignore credentials with the origin `*`, but a policy would reflect the origin and so allow them.
    let credentials = cors.credentials && cors.origins.iter().all(|origin| origin != "*");
    without_empty(json!({
        "allowOrigins": cors.origins,
        "allowMethods": names(&cors.methods),
        "allowHeaders": names(&cors.headers),
        "exposeHeaders": cors.expose.as_deref().map(names),
        "allowCredentials": credentials,
        "maxAge": cors.max_age,
    }))
}

/// Returns the spec of a policy that redirects every request, or `None` if no variable stands for a part of the URL.
/// The `RequestRedirect` filter would always keep the query.
pub(super) fn redirect(status: u16, url: &UrlTemplate) -> Option<Value> {
    let pieces = [&url.origin.0[..], &url.target.0[..]].concat();
    let mut rest = &pieces[..];
    let mut url = String::new();
    while !rest.is_empty() {
        let (name, length) = match rest {
            [Piece::Text(text), after @ ..] => {
                url.push_str(text);
                rest = after;
                continue;
            }
            [Piece::Host, Piece::Port, ..] => ("http_host".to_owned(), 2),
            // The port of the client cannot follow another host, and is omitted.
            [Piece::Port, after @ ..] => {
                rest = after;
                continue;
            }
            _ => (variable(rest.first()?)?, 1),
        };
        rest = &rest[length..];
        let needs_braces = matches!(rest.first(), Some(Piece::Text(text)) if !text.starts_with([':', '/', '?', '&']));
        url.push_str(&if needs_braces { format!("${{{name}}}") } else { format!("${name}") });
    }
    Some(json!({ "rules": [{ "redirect": { "statusCode": status, "url": url } }] }))
}

fn variable(piece: &Piece) -> Option<String> {
    let name = match piece {
        Piece::Scheme => "scheme",
        Piece::Host => "host",
        Piece::Method => "request_method",
        Piece::Path => "uri",
        Piece::Query => "args",
        Piece::Target => "request_uri",
        Piece::ClientAddress => "remote_addr",
        Piece::IfQuery(text) if text == "?" => "is_args",
        Piece::Escaped(Template(inner)) if *inner == [Piece::Target] => "escaped_request_uri",
        Piece::Header(name) => return Some(format!("http_{}", name.replace('-', "_"))),
        Piece::Cookie(name) => return Some(format!("cookie_{name}")),
        Piece::Parameter(name) => return Some(format!("arg_{name}")),
        _ => return None,
    };
    Some(name.to_owned())
}
