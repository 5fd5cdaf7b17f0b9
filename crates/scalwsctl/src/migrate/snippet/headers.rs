//! Converts the directives that change request and response headers.

use super::conversion::{Context, Conversion, Operation, RequestHeaders, ResponseHeader, Scope};
use super::parse::{Converted, Directive};
use super::switches::seconds;
use super::variables::{Variables, expand};

const HOSTS: &[&str] = &["$host", "$http_host", "$best_http_host", "$server_name"];
const CLIENTS: &[&str] = &["$remote_addr", "$the_real_ip", "$proxy_add_x_forwarded_for", "$proxy_protocol_addr"];
const SCHEMES: &[&str] = &["$scheme", "$pass_access_scheme"];

/// The headers that both ingress-nginx and the proxy send to backends, with the values that only repeat them.
const BUILT_IN: &[(&str, &[&str])] = &[
    ("host", HOSTS),
    ("upgrade", &["$http_upgrade"]),
    ("connection", &["upgrade", "$connection_upgrade", "$http_connection", "keep-alive", ""]),
    ("proxy", &[""]),
    ("x-forwarded-for", CLIENTS),
    ("x-forwarded-host", HOSTS),
    ("x-forwarded-port", &["$server_port", "$pass_port"]),
    ("x-forwarded-proto", SCHEMES),
    ("x-forwarded-scheme", SCHEMES),
    ("x-real-ip", CLIENTS),
    ("x-request-id", &["$req_id", "$request_id"]),
    ("x-scheme", SCHEMES),
];

/// The same for the `auth-url` service.
const BUILT_IN_FOR_AUTH: &[(&str, &[&str])] = &[
    ("connection", &[""]),
    ("content-length", &[""]),
    ("x-auth-request-redirect", &["$request_uri"]),
    ("x-forwarded-for", CLIENTS),
    ("x-original-method", &["$request_method"]),
    ("x-original-url", &["$scheme://$http_host$request_uri"]),
    ("x-real-ip", CLIENTS),
    ("x-request-id", &["$req_id", "$request_id"]),
];

/// Converts a directive that changes response headers. Returns `None` for other directives.
pub(super) fn response(
    directive: &Directive,
    variables: &Variables,
    scope: Scope<'_>,
) -> Converted<Option<Vec<ResponseHeader>>> {
    let header = |operation, name: &str, text: &str| {
        check_name(directive, name)?;
        Ok(ResponseHeader { operation, name: name.to_owned(), value: value(directive, text, variables, scope)? })
    };
    let mut headers: Vec<ResponseHeader> = match (directive.name.as_str(), &directive.words()[..]) {
        ("expires", ["off"]) => Vec::new(),
        ("add_header", [name, text]) => vec![header(Operation::Add { always: false }, name, text)?],
        ("add_header", [name, text, "always"]) => vec![header(Operation::Add { always: true }, name, text)?],
        ("proxy_hide_header", [name]) => vec![header(Operation::Hide, name, "")?],
        ("more_set_headers" | "more_clear_headers", [_, ..]) => {
            let pairs = pairs(directive)?.into_iter();
            pairs.map(|(name, text)| header(Operation::Set, name, text)).collect::<Converted<_>>()?
        }
        ("expires", [time]) => {
            let text = match *time {
                "epoch" => "no-cache".to_owned(),
                "max" => "max-age=315360000".to_owned(),
                _ if time.strip_prefix('-').and_then(seconds).is_some() => "no-cache".to_owned(),
                _ => format!("max-age={}", seconds(time).ok_or_else(|| directive.invalid())?),
            };
            vec![header(Operation::SetOnSuccess, "Cache-Control", &text)?]
        }
        ("add_header" | "proxy_hide_header" | "expires", _) => return Err(directive.invalid()),
        _ => return Ok(None),
    };
    headers.retain(|header| !(header.value.is_empty() && matches!(header.operation, Operation::Add { .. })));
    Ok(Some(headers))
}

/// Converts a directive that changes request headers. Returns `false` for other directives.
pub(super) fn request(
    directive: &Directive,
    variables: &Variables,
    scope: Scope<'_>,
    out: &mut Conversion,
) -> Converted<bool> {
    match (directive.name.as_str(), &directive.words()[..]) {
        ("proxy_set_header" | "grpc_set_header", [name, text]) => {
            set_header(directive, name, text, variables, scope, out)?;
        }
        ("more_set_input_headers" | "more_clear_input_headers", [_, ..]) if scope.context != Context::Auth => {
            for (name, text) in pairs(directive)? {
                check_name(directive, name)?;
                if BUILT_IN.iter().any(|(built_in, _)| built_in.eq_ignore_ascii_case(name)) {
                    return Err(directive.unsupported(&format!("the proxy sets {name} itself")));
                }
                // This changes the client's request, which the authentication service receives too.
                let header = (name.to_owned(), value(directive, text, variables, scope)?);
                out.request_headers.insert(name.to_ascii_lowercase(), header.clone());
                out.auth_request_headers.insert(name.to_ascii_lowercase(), header);
            }
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn set_header(
    directive: &Directive,
    name: &str,
    text: &str,
    variables: &Variables,
    scope: Scope<'_>,
    out: &mut Conversion,
) -> Converted<()> {
    let is_auth = scope.context == Context::Auth;
    if !is_auth && scope.context != Context::Location {
        out.notes.insert(directive.describe("had no effect, because every location sets its own headers"));
        return Ok(());
    }
    let is_grpc = !is_auth && scope.annotation("backend-protocol").to_ascii_uppercase().starts_with("GRPC");
    if is_grpc != (directive.name == "grpc_set_header") {
        return Ok(());
    }
    let lowercase = name.to_ascii_lowercase();
    let built_in = if is_auth { BUILT_IN_FOR_AUTH } else { BUILT_IN };
    if let Some((_, repeats)) = built_in.iter().find(|(name, _)| *name == lowercase) {
        // An empty value adds nothing to the header that ingress-nginx sets.
        if text.is_empty() || repeats.iter().any(|repeat| repeat.eq_ignore_ascii_case(text)) {
            return Ok(());
        }
        if lowercase == "host" {
            return Err(directive.unsupported("nginx sent two Host headers; use the annotation upstream-vhost"));
        }
        let text = format!("nginx sent {name} twice, and now only the snippet's value is sent");
        out.differences.insert(directive.describe(&text));
    }
    if !(is_auth && lowercase == "host") {
        check_name(directive, name)?;
    }
    let headers: &mut RequestHeaders = if is_auth { &mut out.auth_request_headers } else { &mut out.request_headers };
    let value = value(directive, text, variables, scope)?;
    match headers.insert(lowercase, (name.to_owned(), value.clone())) {
        Some((_, before)) if !before.is_empty() && before != value => {
            Err(directive.unsupported(&format!("{name} is set twice")))
        }
        _ => Ok(()),
    }
}

/// Returns the names and values of a directive of the headers-more module. A header to clear has an empty value.
fn pairs(directive: &Directive) -> Converted<Vec<(&str, &str)>> {
    let pairs = directive.arguments.iter().map(|argument| {
        let (name, text) = argument.split_once(':').unwrap_or((argument, ""));
        if name.starts_with('-') || name.contains('*') {
            return Err(directive.unsupported("options and wildcards are not supported"));
        }
        Ok((name.trim(), if directive.name.contains("clear") { "" } else { text }))
    });
    pairs.collect()
}

fn check_name(directive: &Directive, name: &str) -> Converted<()> {
    let lowercase = name.to_ascii_lowercase();
    if name.contains('$') || config::text::header_name(&lowercase).is_err() {
        return Err(directive.unsupported("invalid header name"));
    }
    config::text::changeable_header(&lowercase)
        .map_err(|_| directive.unsupported(&format!("the proxy sets {name} itself")))
}

fn value(directive: &Directive, text: &str, variables: &Variables, scope: Scope<'_>) -> Converted<String> {
    // A line break in a value is line folding, which is equivalent to a space (RFC 9112 section 5.2).
    let lines = text.lines().map(|line| line.trim_matches([' ', '\t'])).filter(|line| !line.is_empty());
    let value = expand(directive, &Vec::from_iter(lines).join(" "), variables, scope)?;
    if value.len() > 4 << 10 || value.contains(char::is_control) || config::text::header_value(&value).is_err() {
        return Err(directive.unsupported("invalid header value"));
    }
    Ok(value)
}
