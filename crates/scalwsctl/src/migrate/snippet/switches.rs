//! Converts the directives that need no policy: tuning, and those with an equivalent annotation or fleet setting.

use super::conversion::{Context, Conversion, Scope};
use super::parse::{Converted, Directive};

/// Directives that cannot change a response, with an optional `*` at the end of the name.
const TUNING: &str = "aio client_body_buffer_size client_body_temp_path client_header_buffer_size default_type \
    error_log gzip_* brotli_* http2_* keepalive_* lingering_* log_not_found log_subrequest output_buffers \
    proxy_buffers proxy_busy_buffers_size proxy_cache_* proxy_headers_hash_* proxy_max_temp_file_size proxy_no_cache \
    proxy_socket_keepalive grpc_socket_keepalive grpc_buffer_size proxy_ssl_session_reuse proxy_temp_* resolver* \
    reset_timedout_connection rewrite_log sendfile* server_tokens ssl_buffer_size ssl_prefer_server_ciphers \
    ssl_session_* tcp_nodelay tcp_nopush uninitialized_variable_warn";

/// Definitions in the `http` block. They have no effect unless another directive, which is not converted, uses them.
const DEFINITIONS: &str = "geo limit_conn_zone limit_req_zone log_format lua_shared_dict map map_hash_* upstream";

/// Directives with the arguments that match the proxy's behavior.
const BUILT_IN: &[(&str, &str)] = &[
    ("auth_basic modsecurity proxy_cache proxy_intercept_errors proxy_redirect ssl_verify_client", "off"),
    ("autoindex proxy_cookie_domain proxy_cookie_path proxy_ignore_client_abort ssl_stapling*", "off"),
    ("chunked_transfer_encoding proxy_pass_request_body proxy_pass_request_headers", "on"),
    ("proxy_http_version", "1.1"),
    ("satisfy", "all"),
    // The report rates the verification of each TLS backend separately.
    ("proxy_ssl_server_name proxy_ssl_verify grpc_ssl_server_name grpc_ssl_verify", "on"),
    ("proxy_ssl_server_name proxy_ssl_verify grpc_ssl_server_name grpc_ssl_verify", "off"),
];

/// Directives that do not affect routing or access, with what applies instead.
const FLEET_WIDE: &[(&str, &str)] = &[
    ("gzip brotli", "the fleet's setting compression applies instead"),
    ("client_body_timeout", "the fleet's setting clients.bodyTimeoutSeconds applies instead"),
    ("client_header_timeout", "the fleet's setting clients.headerTimeoutSeconds applies instead"),
    ("large_client_header_buffers", "the fleet's setting clients.maxHeaderBytes applies instead"),
    ("underscores_in_headers ignore_invalid_headers", "the fleet's setting headers.allowUnderscores applies instead"),
    ("real_ip_header real_ip_recursive", "the fleet's settings forwarded.header and trustedProxies apply instead"),
    ("proxy_pass_header", "the fleet's setting headers.hide applies instead"),
    ("send_timeout", "the proxy's own timeout applies instead"),
    ("chunked_transfer_encoding", "HTTP/1.1 responses of unknown length are always chunked"),
    ("absolute_redirect port_in_redirect server_name_in_redirect", "redirects to a path include the request's host"),
    ("ssl_stapling*", "OCSP stapling is not supported"),
];

/// Converts the arguments of a directive to the value of an annotation.
type Syntax = fn(&[&str]) -> Option<String>;

/// Directives that ingress-nginx sets in every location, with the annotation that it takes the value from.
const ANNOTATIONS: &[(&str, &str, Syntax)] = &[
    ("client_max_body_size", "proxy-body-size", size),
    ("proxy_buffer_size", "proxy-buffer-size", size),
    ("proxy_buffering", "proxy-buffering", switch),
    ("proxy_request_buffering", "proxy-request-buffering", switch),
    ("proxy_connect_timeout grpc_connect_timeout", "proxy-connect-timeout", time),
    ("proxy_read_timeout grpc_read_timeout", "proxy-read-timeout", time),
    ("proxy_send_timeout grpc_send_timeout", "proxy-send-timeout", time),
    ("proxy_next_upstream", "proxy-next-upstream", plain),
    ("proxy_next_upstream_tries", "proxy-next-upstream-tries", plain),
    ("proxy_next_upstream_timeout", "proxy-next-upstream-timeout", time),
    ("proxy_cookie_domain", "proxy-cookie-domain", plain),
    ("proxy_cookie_path", "proxy-cookie-path", plain),
];

/// What to use instead of a directive that is never converted.
const ALTERNATIVES: &[(&str, &str)] = &[
    ("sub_filter* subs_filter* add_before_body add_after_body", "response bodies are never changed"),
    ("proxy_pass grpc_pass", "add a path to the Ingress for this backend"),
    ("auth_request_set", "list the header in auth-response-headers; headers cannot be renamed"),
    ("auth_request", "use auth-url, or an Ingress without it for the paths that need no authentication"),
    ("auth_basic*", "use auth-type and auth-secret"),
    ("satisfy", "use the annotation satisfy"),
    ("error_page proxy_intercept_errors", "use custom-http-errors and default-backend"),
    ("limit_req* limit_conn*", "use limit-rps, limit-connections or the limits of a RoutePolicy"),
    ("set_real_ip_from", "use the fleet's setting forwarded.trustedProxies"),
    ("proxy_redirect", "use proxy-redirect-from and proxy-redirect-to"),
    ("proxy_cache", "responses are never cached"),
    ("proxy_ssl_*", "use the proxy-ssl-* annotations"),
    ("ssl_*", "use the auth-tls-* annotations or the fleet's tls settings"),
    ("root alias try_files index", "files are never served; use a backend"),
    ("modsecurity*", "ModSecurity is not supported; see docs/guides/firewall.md"),
];

fn is_listed(names: &str, directive: &Directive) -> bool {
    names.split(' ').any(|name| directive.is(name))
}

/// Returns whether a directive can be omitted in any block.
pub(super) fn has_no_effect(directive: &Directive) -> bool {
    is_listed(TUNING, directive)
        || BUILT_IN.iter().any(|(names, value)| is_listed(names, directive) && directive.arguments == [*value])
}

/// Converts a directive that no other module handles.
pub(super) fn convert(directive: &Directive, scope: Scope<'_>, out: &mut Conversion) -> Converted<()> {
    let words = directive.words();
    if has_no_effect(directive) || (scope.context == Context::Http && is_listed(DEFINITIONS, directive)) {
        return Ok(());
    }
    let is_own_location = scope.context == Context::Location && scope.ingress.is_some();
    if let Some((_, instead)) = FLEET_WIDE.iter().find(|(names, _)| is_listed(names, directive)) {
        out.differences.insert(directive.describe(instead));
    } else if let Some((_, annotation, syntax)) = ANNOTATIONS.iter().find(|(names, ..)| is_listed(names, directive)) {
        let is_overridden = matches!(scope.context, Context::Http | Context::Server);
        // The location of the Ingress already has this directive, so the annotation cannot change what nginx serves.
        if is_own_location && scope.annotation(annotation).is_empty() {
            out.annotations.insert(annotation, syntax(&words).ok_or_else(|| directive.invalid())?);
        } else if is_overridden && !directive.name.starts_with("grpc_") {
            out.notes.insert(directive.describe(&format!("had no effect, because {annotation} overrides it")));
        } else {
            out.differences.insert(directive.describe(&format!("the annotation {annotation} applies instead")));
        }
    } else if directive.name == "access_log" && words == ["off"] && is_own_location {
        out.annotations.insert("enable-access-log", "false".to_owned());
    } else if directive.name == "access_log" {
        out.differences.insert(directive.describe("the fleet's setting accessLogFormat applies instead"));
    } else if directive.name == "ssl_protocols" && words.contains(&"TLSv1.2") {
        out.differences.insert(directive.describe("the fleet's setting tls.versions applies instead"));
    } else if is_listed("proxy_ssl_name grpc_ssl_name", directive) && scope.context != Context::Auth {
        backend_name(directive, scope, out)?;
    } else {
        return Err(directive.unsupported(alternative(directive)));
    }
    Ok(())
}

/// Returns why a directive is not converted.
pub(super) fn alternative(directive: &Directive) -> &'static str {
    let found = ALTERNATIVES.iter().find(|(names, _)| is_listed(names, directive));
    found
        .map_or(if directive.name.contains("lua") { "Lua is not supported" } else { "no equivalent here" }, |row| row.1)
}

fn backend_name(directive: &Directive, scope: Scope<'_>, out: &mut Conversion) -> Converted<()> {
    let unsupported = || directive.unsupported("use the annotation proxy-ssl-name");
    let ingress = scope.ingress.ok_or_else(unsupported)?;
    if !ingress.has_tls_backends() {
        return Ok(());
    }
    let hosts = Vec::from_iter(ingress.hosts());
    let name = match (&directive.words()[..], &hosts[..]) {
        (["$host" | "$http_host"], [name]) | ([name], _) => *name,
        _ => return Err(unsupported()),
    };
    // ingress-nginx ignores the annotation without a Secret. With one, it would repeat the directive and fail.
    if ingress.uses("proxy-ssl-secret") || config::text::server_name(name).is_err() {
        return Err(unsupported());
    }
    out.annotations.insert("proxy-ssl-name", name.to_owned());
    Ok(())
}

/// Parses an nginx time such as `90`, `5m` or `1h30m`.
pub(super) fn seconds(text: &str) -> Option<u64> {
    const UNITS: [(&str, u64); 8] =
        [("", 1), ("s", 1), ("m", 60), ("h", 3600), ("d", 86_400), ("w", 604_800), ("M", 2_592_000), ("y", 31_536_000)];
    let mut parts = text.split_inclusive(char::is_alphabetic).peekable();
    parts.peek()?;
    parts.try_fold(0_u64, |total, part| {
        let digits = part.trim_end_matches(char::is_alphabetic);
        let (_, unit) = UNITS.iter().find(|(unit, _)| *unit == &part[digits.len()..])?;
        total.checked_add(digits.trim().parse::<u64>().ok()?.checked_mul(*unit)?)
    })
}

fn time(words: &[&str]) -> Option<String> {
    let [word] = words else { return None };
    seconds(word).map(|seconds| seconds.to_string())
}

fn size(words: &[&str]) -> Option<String> {
    let [word] = words else { return None };
    let word = word.to_ascii_lowercase();
    word.strip_suffix(['k', 'm', 'g']).unwrap_or(&word).parse::<u32>().is_ok().then_some(word)
}

fn switch(words: &[&str]) -> Option<String> {
    matches!(words, ["on" | "off"]).then(|| words.concat())
}

fn plain(words: &[&str]) -> Option<String> {
    let is_plain =
        |word: &&str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_alphanumeric() || b"/._-".contains(&b));
    (!words.is_empty() && words.iter().all(is_plain)).then(|| words.join(" "))
}
