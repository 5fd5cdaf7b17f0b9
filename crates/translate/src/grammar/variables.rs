//! Values with nginx variables are parsed into typed templates; only a fixed list of variables is accepted.

use config::{CertificateField, Piece, Replace, Template, UrlTemplate, text};

use super::classes::{Class, Grammar, Invalid, Read, classes, host_name, line, only};
use crate::references::pool::{self, Server};

/// Leaves room for the pieces that later stages add.
const PIECES_MAX: usize = config::limits::PIECES_MAX / 2;

/// Keeps a Host template within the limit of a header value after the longest names are substituted.
const HOST_BYTES_MAX: usize = 300;

/// The list of variables for the reference page.
pub(crate) const VARIABLES: &str = "`$1` to `$9`, `$scheme`, `$pass_access_scheme`, `$host`, `$http_host`, \
     `$best_http_host`, \
    `$server_name` (as `$host`), `$request_method`, `$request_uri`, `$escaped_request_uri`, `$uri`, `$is_args`, `$args`, `$query_string`, `$remote_addr`, \
    `$binary_remote_addr`, `$http_NAME`, `$cookie_NAME`, `$arg_NAME`, and the \
    [`$ssl_client_*` variables](route-policy.md#client-certificates)";

classes! {
    Url("URL", "an http(s) URL or a path, with variables", "https://example.com/new$request_uri") -> UrlTemplate = url;
    ServiceUrl("SERVICE", "an http(s) URL whose host is a name or $host, with variables after it", "http://auth.sso.svc.cluster.local/check")
        -> (Option<Server>, Template) = service_url;
    Target("TARGET", "a path, with or without query, or an http(s) URL, with variables", "/$2") -> Rewrite = rewrite;
    Path("CAP", "a path, with variables", "/app") -> Template = path;
    Key("VAR", "text without spaces, with variables", "$request_uri") -> Template = |text| template(line(text)?);
    CacheKey("KEY", "text with variables, including $remote_user", "$remote_user$http_authorization") -> Template = cache_key;
    Authority("AUTHORITY", "host[:port], with $host, $http_host, $service_name, $service_port, $namespace, \
         $ingress_name", "app.internal")
        -> HostTemplate = HostTemplate::read;
    Prefix("PREFIX", "off, default, or a URL prefix without variables", "http://backend/") -> Option<String> = prefix;
    Replacement("TO", "text without spaces, with variables other than $1 to $9", "https://$host/") -> Template = replacement;
    Pair("PAIR", "off, or a value and its replacement separated by a space, without ~regexes", "/ /app") -> Option<Replace> = pair;
}

/// The values of the variables that are constant for a route.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RouteVariables<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) ingress: &'a str,
    pub(crate) service: &'a str,
    pub(crate) port: u16,
}

/// A validated template for the upstream Host header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostTemplate(String);

impl HostTemplate {
    fn read(text: &str) -> Read<HostTemplate> {
        let host = HostTemplate(only(text.len() <= HOST_BYTES_MAX, line(text)?)?.to_owned());
        let sample = host.fill(RouteVariables { namespace: "a", ingress: "a", service: "a", port: 1 })?;
        check_authority(&sample).map(|()| host)
    }

    /// Returns the Host header of one route.
    pub(crate) fn template(&self, names: RouteVariables<'_>) -> Template {
        // Expansion succeeded during parsing, and does not depend on the values.
        self.fill(names).unwrap_or_default()
    }

    fn fill(&self, names: RouteVariables<'_>) -> Read<Template> {
        pieces(&self.0, |name| {
            Some(vec![Piece::Text(match name {
                "namespace" => names.namespace.to_owned(),
                "ingress_name" => names.ingress.to_owned(),
                "service_name" => names.service.to_owned(),
                "service_port" => names.port.to_string(),
                _ => return variable(name),
            })])
        })
    }
}

/// A parsed `rewrite-target`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rewrite {
    /// Replaces the path, and the query if one is given.
    Forward { path: Template, query: Option<Template> },
    /// Redirects with 302.
    Redirect(UrlTemplate),
}

fn variable(name: &str) -> Option<Vec<Piece>> {
    Some(vec![match name {
        "scheme" | "pass_access_scheme" => Piece::Scheme,
        "host" | "server_name" => Piece::Host,
        "http_host" | "best_http_host" => return Some(vec![Piece::Host, Piece::Port]),
        "request_method" => Piece::Method,
        "request_uri" => Piece::Target,
        "escaped_request_uri" => Piece::Escaped(Template(vec![Piece::Target])),
        "uri" => Piece::Path,
        "is_args" => Piece::IfQuery("?".to_owned()),
        "args" | "query_string" => Piece::Query,
        "remote_addr" | "binary_remote_addr" => Piece::ClientAddress,
        "ssl_client_verify" => Piece::Certificate(CertificateField::Verify),
        "ssl_client_escaped_cert" => Piece::Certificate(CertificateField::Pem),
        "ssl_client_s_dn" => Piece::Certificate(CertificateField::Subject),
        "ssl_client_i_dn" => Piece::Certificate(CertificateField::Issuer),
        "ssl_client_serial" => Piece::Certificate(CertificateField::Serial),
        "ssl_client_fingerprint" => Piece::Certificate(CertificateField::Fingerprint),
        "ssl_client_san_dns" => Piece::Certificate(CertificateField::DnsNames),
        "ssl_client_san_uri" => Piece::Certificate(CertificateField::Uris),
        _ => match name.split_once('_').filter(|(_, rest)| (1..=128).contains(&rest.len())) {
            Some(("http", header)) => Piece::Header(header.to_ascii_lowercase().replace('_', "-")),
            Some(("cookie", cookie)) => Piece::Cookie(cookie.to_owned()),
            Some(("arg", parameter)) => Piece::Parameter(parameter.to_owned()),
            _ => Piece::Group(name.parse().ok().filter(|group| (1..=9).contains(group))?),
        },
    }])
}

/// Splits a string at `$name`, `${name}` and `$1`.
fn pieces(mut text: &str, variable: impl Fn(&str) -> Option<Vec<Piece>>) -> Read<Template> {
    let mut out = Template::default();
    while let Some((before, after)) = text.split_once('$') {
        out.push(Piece::Text(before.to_owned()));
        let inner = after.strip_prefix('{');
        let rest = inner.unwrap_or(after);
        let word = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
        let (name, rest) = rest.split_at(if rest.starts_with(|c: char| c.is_ascii_digit()) { 1 } else { word });
        let meant = variable(name).ok_or_else(|| Invalid::Variable(format!("${name}")))?;
        for piece in meant.into_iter() {
            out.push(piece);
        }
        text = if inner.is_some() { rest.strip_prefix('}').ok_or(Invalid::Syntax)? } else { rest };
    }
    out.push(Piece::Text(text.to_owned()));
    if out.0.len() > PIECES_MAX { Err(Invalid::Reason("too many variables".to_owned())) } else { Ok(out) }
}

/// Adds the original URL as a query parameter, unless the sign-in URL already has that parameter.
pub(crate) fn with_return_url(mut url: UrlTemplate, parameter: &str) -> UrlTemplate {
    let has = |part: &str| url.target.0.iter().any(|piece| matches!(piece, Piece::Text(text) if text.contains(part)));
    if !has(&format!("?{parameter}=")) && !has(&format!("&{parameter}=")) {
        let joint = if has("?") { '&' } else { '?' };
        url.target.push(Piece::Text(format!("{joint}{parameter}=")));
        url.target.0.extend(Template::own_origin().0);
        url.target.push(Piece::Escaped(Template(vec![Piece::Target])));
    }
    url
}

/// The user of Basic credentials stands for their whole header, which every cache key covers anyway.
fn cache_key(text: &str) -> Read<Template> {
    pieces(line(text)?, |name| variable(if name == "remote_user" { "http_authorization" } else { name }))
}

/// Parses a header value with variables.
pub(crate) fn header_template(text: &str) -> Read<Template> {
    pieces(line(text)?, variable)
}

/// Parses a header value with variables, in which `$$` is a dollar sign. It may be empty.
pub(crate) fn escaped_header_template(text: &str) -> Read<Template> {
    let mut out = Template::default();
    let text = if text.trim().is_empty() { "" } else { line(text)? };
    for (at, part) in text.split("$$").enumerate() {
        out.push(Piece::Text(if at == 0 { "" } else { "$" }.to_owned()));
        pieces(part, variable)?.0.into_iter().for_each(|piece| out.push(piece));
    }
    if out.0.len() > PIECES_MAX { Err(Invalid::Reason("too many variables".to_owned())) } else { Ok(out) }
}

/// Parses variables and URL characters (RFC 3986 section 2), except `;` and `'`, as in ingress-nginx.
fn template(text: &str) -> Read<Template> {
    let template = pieces(text, variable)?;
    for piece in &template.0 {
        let Piece::Text(text) = piece else { continue };
        if let Some(c) = text.chars().find(|c| !c.is_ascii_alphanumeric() && !"-._~:/?#[]@!&()*+,=%|^".contains(*c)) {
            return Err(Invalid::Reason(format!("{c:?} must be percent-encoded")));
        }
        if !text.split('%').skip(1).all(|rest| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2) {
            return Err(Invalid::Reason("a '%' is not followed by two hexadecimal digits".to_owned()));
        }
    }
    Ok(template)
}

/// Splits a template before the first character in `at` or the first piece for which `ends` is true.
fn split_template(template: Template, at: &[char], ends: fn(&Piece) -> bool) -> (Template, Template) {
    let mut front = Template::default();
    let mut back = Template::default();
    for piece in template.0 {
        match piece {
            piece if !back.0.is_empty() || ends(&piece) => back.push(piece),
            Piece::Text(mut text) => {
                back.push(Piece::Text(text.split_off(text.find(at).unwrap_or(text.len()))));
                front.push(Piece::Text(text));
            }
            piece => front.push(piece),
        }
    }
    (front, back)
}

/// Checks that the template yields a valid URL authority for every request.
fn check_authority(authority: &Template) -> Read<()> {
    let sample = authority.0.iter().map(|piece| match piece {
        Piece::Text(text) => Ok(text.as_str()),
        Piece::Host => Ok("a"),
        Piece::Port => Ok(":1"),
        _ => Err(Invalid::Reason("the host must not be client-controlled".to_owned())),
    });
    let sample = sample.collect::<Read<String>>()?.to_ascii_lowercase();
    text::sent_authority(&sample).map_err(|_| Invalid::Reason("invalid host or port".to_owned()))
}

/// Splits an HTTP or HTTPS URL into scheme, authority and target. Returns `None` for other input.
fn absolute(text: &str) -> Read<Option<(Piece, Template, Template)>> {
    let (scheme, rest) = match text.split_once("://") {
        Some((scheme @ ("http" | "https"), rest)) => (Piece::Text(scheme.to_owned()), rest),
        Some(("$scheme" | "${scheme}" | "$pass_access_scheme", rest)) => (Piece::Scheme, rest),
        _ => return Ok(None),
    };
    let begins_target =
        |piece: &Piece| matches!(piece, Piece::Target | Piece::Path | Piece::Group(_) | Piece::IfQuery(_));
    let (authority, target) = split_template(template(rest)?, &['/', '?', '#'], begins_target);
    Ok(Some((scheme, authority, target)))
}

fn url(text: &str) -> Read<UrlTemplate> {
    let text = line(text)?;
    let Some((scheme, authority, target)) = absolute(text)? else {
        return Ok(UrlTemplate { origin: Template::default(), target: path(text)? });
    };
    check_authority(&authority)?;
    let mut origin = Template::default();
    [scheme, Piece::Text("://".to_owned())].into_iter().chain(authority.0).for_each(|piece| origin.push(piece));
    Ok(UrlTemplate { origin, target })
}

/// Parses the URL of a service. The server is `None` for `$host`.
fn service_url(text: &str) -> Read<(Option<Server>, Template)> {
    let text = line(text)?;
    let (scheme, authority, target) = absolute(only(!text.contains('#'), text)?)?.ok_or(Invalid::Syntax)?;
    let server = match (scheme, authority.0.as_slice()) {
        (_, [Piece::Host] | [Piece::Host, Piece::Port]) => None,
        (Piece::Text(scheme), [Piece::Text(authority)]) => {
            let https = scheme == "https";
            let (host, port) = match authority.split_once(':') {
                Some((host, port)) => (host, port.parse().ok().filter(|port| *port > 0).ok_or(Invalid::Syntax)?),
                None => (authority.as_str(), pool::usual_port(https)),
            };
            Some(Server { https, host: host_name(host)?, port })
        }
        _ => return Err(Invalid::Reason("the server must not be client-controlled".to_owned())),
    };
    Ok((server, target))
}

/// Returns the host of an `auth-url`, or `None` if the URL is invalid or uses `$host`.
pub fn url_host(text: &str) -> Option<String> {
    Some(service_url(text).ok()?.0?.host)
}

fn path(text: &str) -> Read<Template> {
    let text = line(text)?;
    template(only(text.starts_with('/') && !text.starts_with("//"), text)?)
}

/// Follows the nginx `rewrite` directive: the request's query is appended unless the target ends with `?`.
fn rewrite(text: &str) -> Read<Rewrite> {
    let written = line(text)?;
    let text = written.strip_suffix('?').unwrap_or(written);
    let keeps_query = text == written && !text.contains("request_uri") && !text.contains("$args");
    let with_query = |mut template: Template| {
        if keeps_query {
            template.0.extend([Piece::IfQuery(if text.contains('?') { "&" } else { "?" }.to_owned()), Piece::Query]);
        }
        template
    };
    if absolute(text)?.is_some() {
        let UrlTemplate { origin, target } = url(text)?;
        let (target, fragment) = split_template(target, &['#'], |_| false);
        let mut target = with_query(target);
        fragment.0.into_iter().for_each(|piece| target.push(piece));
        return Ok(Rewrite::Redirect(UrlTemplate { origin, target }));
    }
    let (path, query) = text.split_once('?').map_or((text, None), |(path, query)| (path, Some(query)));
    if text.contains('#')
        || config::normalize(&format!("/{path}")).is_err()
        || path.split('/').any(|s| s == "." || s == "..")
    {
        return Err(Invalid::Reason("fragments, dot segments and control characters are not allowed".to_owned()));
    }
    // The query is forwarded anyway, so it must not also become part of the path.
    let path = template(path.strip_suffix("$is_args$args").unwrap_or(path))?;
    let path =
        Template(path.0.into_iter().map(|piece| if piece == Piece::Target { Piece::Path } else { piece }).collect());
    let query = match query {
        Some(query) => Some(with_query(template(query)?)),
        None => (text != written).then(Template::default),
    };
    Ok(Rewrite::Forward { path, query })
}

fn prefix(text: &str) -> Read<Option<String>> {
    let text = line(text)?;
    let literal = !text.starts_with('~') && template(text)?.literal().is_some();
    only(literal, (text != "off" && text != "default").then(|| text.to_owned()))
}

fn replacement(text: &str) -> Read<Template> {
    let to = template(line(text)?)?;
    only(!to.0.iter().any(|piece| matches!(piece, Piece::Group(_))), to)
}

fn pair(text: &str) -> Read<Option<Replace>> {
    let text = line(text)?;
    let Some((from, to)) = text.split_once(' ') else { return only(text == "off", None) };
    Ok(Some(Replace { from: prefix(from)?.ok_or(Invalid::Syntax)?, to: replacement(to)? }))
}
