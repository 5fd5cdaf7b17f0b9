//! Validates resource bodies: ranges, syntax, and consistency with the resource's name and claims.

use super::options::{
    at_most, check_client_auth, check_forwarding, check_headers, check_listening, check_template, check_url, digest,
    redirect_status, response_status,
};
use super::policy::check_policy;
use crate::limits::{
    CERTIFICATES_MAX, POLICIES_MAX, RETRIES_MAX, SHARES_MAX, SUBJECT_ALT_NAMES_MAX, TIMEOUT_MS_MAX, WEIGHT_MAX,
};
use crate::text::{location_host, sent_authority, sent_path, server_name};
use crate::{
    Action, Body, CertificateBody, Claims, ForwardAction, FragmentBody, HeaderChanges, HostBody, HostTls, ListenerBody,
    ListenerProtocol, MemberSource, PathMatch, PathRewrite, PoolBody, Redirect, RedirectPath, RouteAction, Share,
    SubjectAltName, Timeouts, TlsVersions, Transport, TypedName, UnknownName,
};

/// Validates a body. The error names the field, the value and the rule.
pub(crate) fn check_body(name: &TypedName, claims: Option<&Claims>, body: &Body) -> Result<(), String> {
    match (name, body) {
        (TypedName::Listener(name), Body::Listener(body)) => check_listener(name.transport, body),
        (TypedName::Host(_), Body::Host(body)) => check_host(body),
        (TypedName::Fragment(_), Body::Fragment(body)) => check_fragment(claims, body),
        (TypedName::Pool(_), Body::Pool(body)) => check_pool(body),
        (TypedName::Certificate(_), Body::Certificate(body)) => check_certificate(body),
        (TypedName::Policy(_), Body::Policy(body)) => check_policy(body),
        (TypedName::Challenge(name), Body::Challenge(body)) => body.check(&name.token),
        _ => Err("the kinds of the body and the name do not match".to_owned()),
    }
}

fn check_listener(transport: Transport, body: &ListenerBody) -> Result<(), String> {
    if transport == Transport::Udp && body.protocol != ListenerProtocol::Raw {
        return Err("protocol: a udp listener can only be raw".to_owned());
    }
    let has_tls_fields = body.unknown_name != UnknownName::Default || body.default_certificate.is_some();
    if body.protocol != ListenerProtocol::Tls && has_tls_fields {
        return Err("unknownName, defaultCertificate: only a tls listener may have them".to_owned());
    }
    if body.protocol != ListenerProtocol::Http && body.options.tls_offloaded {
        return Err("options.tlsOffloaded: only an http listener may have it".to_owned());
    }
    if body.options.http3 {
        check_http3(body).map_err(|why| format!("options.http3: {why}"))?;
    }
    check_listening(&body.options).map_err(|why| format!("options.{why}"))
}

fn check_http3(body: &ListenerBody) -> Result<(), &'static str> {
    if body.protocol != ListenerProtocol::Tls {
        return Err("only a tls listener may have it");
    }
    if body.options.tls_versions == TlsVersions::Tls12 {
        return Err("QUIC needs TLS 1.3; allow it in tlsVersions");
    }
    if !body.options.proxy_protocol.is_empty() {
        return Err("QUIC has no PROXY protocol header; remove either this or proxyProtocol");
    }
    Ok(())
}

fn check_host(body: &HostBody) -> Result<(), String> {
    if body.owner.len() > 253 || body.owner.chars().any(char::is_control) {
        return Err(format!("owner: {:?} is not a namespace", body.owner));
    }
    match &body.tls {
        Some(HostTls::Terminate { certificates, client_auth, .. }) => {
            at_most("tls.terminate.certificates", certificates.len(), CERTIFICATES_MAX)?;
            client_auth
                .as_ref()
                .map_or(Ok(()), check_client_auth)
                .map_err(|why| format!("tls.terminate.clientAuth.{why}"))
        }
        Some(HostTls::Stream { terminate }) => {
            at_most("tls.stream.terminate", terminate.as_ref().map_or(0, Vec::len), CERTIFICATES_MAX)
        }
        Some(HostTls::Passthrough { policies, .. }) => {
            at_most("tls.passthrough.policies", policies.len(), POLICIES_MAX)
        }
        None => Ok(()),
    }
}

fn check_fragment(claims: Option<&Claims>, body: &FragmentBody) -> Result<(), String> {
    let matches = claims.map_or(&[][..], |claims| &claims.matches);
    if matches.len() != body.actions.len() {
        return Err(format!("actions: {} for {} matches", body.actions.len(), matches.len()));
    }
    for (i, (one, action)) in matches.iter().zip(&body.actions).enumerate() {
        check_route(&one.path, action).map_err(|why| format!("actions[{i}].{why}"))?;
    }
    Ok(())
}

/// Validates the action of a match with this path.
///
/// # Errors
/// The error names the field, the value and the rule.
pub fn check_route(path: &PathMatch, route: &RouteAction) -> Result<(), String> {
    if let Some(to_https) = &route.to_https {
        redirect_status(to_https.status).map_err(|why| format!("toHttps.{why}"))?;
        port("toHttps.port", to_https.port)?;
    }
    at_most("policies", route.policies.len(), POLICIES_MAX)?;
    at_most("authExemptions", route.auth_exemptions.len(), POLICIES_MAX)?;
    check_headers(&route.response_headers).map_err(|why| format!("responseHeaders.{why}"))?;
    match &route.action {
        Action::Forward(forward) => check_forward(path, forward).map_err(|why| format!("action.forward.{why}")),
        Action::Redirect(redirect) => check_redirect(path, redirect).map_err(|why| format!("action.redirect.{why}")),
        Action::RedirectTo { status, url } => {
            redirect_status(*status).and_then(|()| check_url(url)).map_err(|why| format!("action.redirectTo.{why}"))
        }
        Action::Respond(status) => response_status(*status).map_err(|why| format!("action.respond: {why}")),
        Action::Stream(shares) => check_shares("action.stream", shares),
    }
}

fn check_forward(matched: &PathMatch, forward: &ForwardAction) -> Result<(), String> {
    if forward.shares.is_empty() {
        return Err("shares: at least one is required".to_owned());
    }
    check_shares("shares", &forward.shares)?;
    check_request_changes(matched, forward.path.as_ref(), forward.host.as_deref(), &forward.request_headers)?;
    let changes = &forward.options.share_changes;
    if !changes.is_empty() && changes.len() != forward.shares.len() {
        return Err(format!("options.shareChanges: {} for {} shares", changes.len(), forward.shares.len()));
    }
    for (i, share) in changes.iter().enumerate() {
        check_request_changes(matched, share.path.as_ref(), share.host.as_deref(), &share.request_headers)
            .and_then(|()| check_headers(&share.response_headers).map_err(|why| format!("responseHeaders.{why}")))
            .map_err(|why| format!("options.shareChanges[{i}].{why}"))?;
    }
    check_timeouts(&forward.timeouts).map_err(|why| format!("timeouts.{why}"))?;
    if forward.retries > RETRIES_MAX {
        return Err(format!("retries: {} exceeds the maximum of {RETRIES_MAX}", forward.retries));
    }
    check_forwarding(&forward.options).map_err(|why| format!("options.{why}"))
}

fn check_shares(field: &str, shares: &[Share]) -> Result<(), String> {
    at_most(field, shares.len(), SHARES_MAX)?;
    for (i, share) in shares.iter().enumerate() {
        let weight = match share {
            Share::Pool { weight, .. } => *weight,
            Share::Status { status, weight } => {
                response_status(*status).map_err(|why| format!("{field}[{i}].status: {why}"))?;
                *weight
            }
        };
        if weight > WEIGHT_MAX {
            return Err(format!("{field}[{i}].weight: {weight} exceeds the maximum of {WEIGHT_MAX}"));
        }
    }
    Ok(())
}

fn check_request_changes(
    matched: &PathMatch,
    path: Option<&PathRewrite>,
    host: Option<&str>,
    headers: &HeaderChanges,
) -> Result<(), String> {
    match path {
        None => {}
        Some(PathRewrite::Full(path)) => sent_path(path).map_err(|why| format!("path.full: {why}"))?,
        Some(PathRewrite::Prefix(path)) => {
            sent_path(path).map_err(|why| format!("path.prefix: {why}"))?;
            needs_prefix(matched).map_err(|why| format!("path.prefix: {why}"))?;
        }
        Some(PathRewrite::Template(template)) => {
            check_template(template).map_err(|why| format!("path.template: {why}"))?
        }
    }
    if let Some(host) = host {
        sent_authority(host).map_err(|why| format!("host: {why}"))?;
    }
    check_headers(headers).map_err(|why| format!("requestHeaders.{why}"))
}

fn check_redirect(matched: &PathMatch, redirect: &Redirect) -> Result<(), String> {
    redirect_status(redirect.status)?;
    if let Some(scheme) = &redirect.scheme
        && scheme != "http"
        && scheme != "https"
    {
        return Err(format!("scheme: {scheme:?} is neither http nor https"));
    }
    if let Some(host) = &redirect.host {
        location_host(host).map_err(|why| format!("host: {why}"))?;
    }
    if let Some(number) = redirect.port {
        port("port", number)?;
    }
    match &redirect.path {
        None => Ok(()),
        Some(RedirectPath::Full(path)) => sent_path(path).map_err(|why| format!("path.full: {why}")),
        Some(RedirectPath::Prefix(path)) => {
            sent_path(path).map_err(|why| format!("path.prefix: {why}"))?;
            needs_prefix(matched).map_err(|why| format!("path.prefix: {why}"))
        }
    }
}

/// Requires a prefix match, which defines the part to replace (Gateway API, `ReplacePrefixMatch`).
fn needs_prefix(matched: &PathMatch) -> Result<(), String> {
    match matched {
        PathMatch::Prefix(_) => Ok(()),
        _ => Err("only a prefix match supports this".to_owned()),
    }
}

fn check_timeouts(timeouts: &Timeouts) -> Result<(), String> {
    let Timeouts { connect_ms, idle_ms, send_ms, request_ms, attempt_ms } = timeouts;
    for (field, time) in [
        ("connectMs", connect_ms),
        ("idleMs", idle_ms),
        ("sendMs", send_ms),
        ("requestMs", request_ms),
        ("attemptMs", attempt_ms),
    ] {
        if let Some(time) = time
            && *time > TIMEOUT_MS_MAX
        {
            return Err(format!("{field}: {time} exceeds the maximum of {TIMEOUT_MS_MAX}"));
        }
    }
    Ok(())
}

fn check_pool(body: &PoolBody) -> Result<(), String> {
    if let MemberSource::Dns { host, port: number } = &body.members {
        server_name(host.strip_suffix('.').unwrap_or(host)).map_err(|why| format!("members.dns.host: {why}"))?;
        port("members.dns.port", *number)?;
    }
    if let Some(tls) = &body.tls {
        server_name(&tls.server_name).map_err(|why| format!("tls.serverName: {why}"))?;
        if let Some(ca_bundle) = &tls.ca_bundle {
            digest("tls.caBundle", ca_bundle)?;
        }
        at_most("tls.subjectAltNames", tls.subject_alt_names.len(), SUBJECT_ALT_NAMES_MAX)?;
        if tls.insecure_skip_verify && !tls.subject_alt_names.is_empty() {
            return Err("tls.subjectAltNames: cannot be combined with insecureSkipVerify".to_owned());
        }
        for (i, name) in tls.subject_alt_names.iter().enumerate() {
            check_subject_alt_name(name).map_err(|why| format!("tls.subjectAltNames[{i}]: {why}"))?;
        }
    }
    Ok(())
}

fn check_subject_alt_name(name: &SubjectAltName) -> Result<(), String> {
    match name {
        SubjectAltName::Dns(name) => server_name(name.strip_prefix("*.").unwrap_or(name)),
        SubjectAltName::Uri(uri) if uri.contains(':') && uri.bytes().all(|byte| byte.is_ascii_graphic()) => Ok(()),
        SubjectAltName::Uri(uri) => Err(format!("{uri:?} is not an absolute URI (RFC 3986 section 4.3)")),
    }
}

fn check_certificate(body: &CertificateBody) -> Result<(), String> {
    // Chains are written to the journal, which must never contain a key.
    if body.chain.contains("PRIVATE KEY") {
        return Err("chain: must not contain a private key".to_owned());
    }
    if !body.chain.contains("-----BEGIN CERTIFICATE-----") {
        return Err("chain: no certificate in PEM format found (RFC 7468 section 5)".to_owned());
    }
    digest("key", &body.key)
}

fn port(field: &str, port: u16) -> Result<(), String> {
    if port == 0 { Err(format!("{field}: 0 is not a port (1 to 65535)")) } else { Ok(()) }
}
