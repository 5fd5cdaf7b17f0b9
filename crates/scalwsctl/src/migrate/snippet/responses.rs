//! Converts `return` and redirecting `rewrite` directives to rules.

use serde_json::{Value, json};

use super::conditions;
use super::conversion::{Conversion, Rule, Scope};
use super::parse::{Converted, Directive};
use super::variables::{Variables, expand};

/// Regexes that match every path.
const ANY_PATH: [&str; 12] =
    ["^", "/", "^/", ".*", "^.*$", "^.*", "(.*)", "(.*)$", "^(.*)", "^(.*)$", "^/(.*)", "^/(.*)$"];

/// The content type of a fixed response.
#[derive(Clone, Copy, Default)]
pub(super) struct ContentType<'a> {
    /// From a header directive.
    pub(super) header: Option<&'a str>,
    /// From `default_type`, which applies unless the path has a known extension.
    pub(super) default: Option<&'a str>,
}

impl ContentType<'_> {
    fn of(&self, when: &[Value]) -> &str {
        let paths = when.iter().filter(|condition| condition["not"].is_null()).map(|condition| &condition["path"]);
        let mut paths = paths.filter_map(|path| path["exact"][0].as_str().or(path["prefix"][0].as_str()));
        let by_extension = paths.find_map(|path| match path.rsplit_once('.')?.1 {
            "txt" => Some("text/plain"),
            "html" => Some("text/html"),
            "json" => Some("application/json"),
            "xml" => Some("text/xml"),
            "js" => Some("application/javascript"),
            "css" => Some("text/css"),
            _ => None,
        });
        self.header.or(by_extension).or(self.default).unwrap_or("text/html")
    }
}

/// Converts a `return` directive.
pub(super) fn of_return(
    directive: &Directive,
    when: Vec<Value>,
    content_type: ContentType<'_>,
    variables: &Variables,
    scope: Scope<'_>,
    out: &mut Conversion,
) -> Converted<Rule> {
    let (status, text) = match directive.words()[..] {
        [url] if is_absolute(url) => ("302", Some(url)),
        [status] => (status, None),
        [status, text] => (status, Some(text)),
        _ => return Err(directive.invalid()),
    };
    let status = status.parse::<u16>().ok().filter(|status| (200..600).contains(status));
    let text = text.map(|text| expand(directive, text, variables, scope)).transpose()?;
    match (status.ok_or_else(|| directive.invalid())?, text) {
        (status @ (301 | 302 | 303 | 307 | 308), url) => redirect(directive, when, status, &url.unwrap_or_default()),
        (444, _) => {
            out.differences.insert(directive.describe("returns 403 instead of closing the connection"));
            Ok(Rule::status(when, 403))
        }
        (status @ (204 | 205 | 304), _) | (status @ 400.., None) => Ok(Rule::status(when, status)),
        (status, body) => {
            let body = body.unwrap_or_default();
            if body.contains('$') || body.len() > config::limits::RULE_BODY_BYTES_MAX {
                return Err(directive.unsupported("a body must be at most 4 KiB of text without variables"));
            }
            let respond = json!({ "statusCode": status, "contentType": content_type.of(&when), "body": body });
            Ok(Rule { when, action: json!({ "respond": respond }) })
        }
    }
}

/// Converts a `rewrite` directive that redirects.
pub(super) fn of_rewrite(
    directive: &Directive,
    mut when: Vec<Value>,
    variables: &Variables,
    scope: Scope<'_>,
    out: &mut Conversion,
) -> Converted<Rule> {
    let (regex, target, status) = match directive.words()[..] {
        [regex, target, "permanent"] => (regex, target, 301),
        [regex, target, "redirect"] => (regex, target, 302),
        [regex, target] | [regex, target, "break" | "last"] if is_absolute(target) => (regex, target, 302),
        // Clients of these well-known URIs follow redirects (RFC 6415 section 2, RFC 6764 section 5, RFC 7033 section
        // 4.2).
        [regex, target] | [regex, target, "break" | "last"] if is_discovery(regex) && !target.contains('$') => {
            out.differences.insert(directive.describe("the well-known URI is now redirected with 307"));
            when.push(json!({ "path": { "regex": [conditions::regex(directive, regex, false)?] } }));
            let query = if target.contains('?') { "&$args" } else { "$is_args$args" };
            return redirect(directive, when, 307, &format!("{target}{query}"));
        }
        _ => return Err(directive.unsupported("only redirects are converted; to change the path, use rewrite-target")),
    };
    if !ANY_PATH.contains(&regex) {
        when.push(json!({ "path": { "regex": [conditions::regex(directive, regex, false)?] } }));
    }
    // A capture group can be expressed only if it is the whole path.
    let target = match regex {
        "^/(.*)" | "^/(.*)$" | "/(.*)" | "/(.*)$" => target.replace("/$1", "${captured.path}"),
        _ if captures_whole_path(regex) => target.replace("$1", "${captured.path}"),
        _ => target.to_owned(),
    };
    // nginx appends the query unless the target ends with `?`.
    let target = match target.strip_suffix('?') {
        Some(target) => target.to_owned(),
        None if target.contains(['?', '#']) => {
            return Err(directive.unsupported("the request's query cannot be appended to a query or fragment"));
        }
        None => target + "$is_args$args",
    };
    let mut variables = variables.clone();
    variables.insert("captured.path".to_owned(), Some("${uri}".to_owned()));
    redirect(directive, when, status, &expand(directive, &target, &variables, scope)?)
}

fn is_discovery(regex: &str) -> bool {
    let regex = regex.replace('\\', "");
    let name = regex.strip_prefix("^/.well-known/").unwrap_or_default();
    ["caldav", "carddav", "host-meta", "nodeinfo", "webfinger"].iter().any(|known| name.starts_with(known))
}

fn captures_whole_path(regex: &str) -> bool {
    let inner = regex.strip_prefix("^(").and_then(|rest| rest.strip_suffix(")$"));
    ["(.*)", "(.*)$", "^(.*)"].contains(&regex)
        || inner.is_some_and(|inner| !inner.starts_with('?') && !inner.contains(['(', ')']))
}

fn is_absolute(url: &str) -> bool {
    ["http://", "https://", "$scheme"].iter().any(|scheme| url.starts_with(scheme))
}

fn redirect(directive: &Directive, when: Vec<Value>, status: u16, url: &str) -> Converted<Rule> {
    let starts_path = |text: &str| ["/", "$uri", "${uri}", "$request_uri"].iter().any(|start| text.starts_with(start));
    // nginx makes a redirect to a path absolute.
    let url = if starts_path(url) { format!("$scheme://$host{url}") } else { url.to_owned() };
    let rest = ["http://", "https://", "$scheme://"].iter().find_map(|scheme| url.strip_prefix(scheme));
    let rest = rest.ok_or_else(|| directive.unsupported("the target must be a path or an HTTP URL"))?;
    let ends_authority = |at: &usize| {
        rest.get(*at..)
            .is_some_and(|rest| starts_path(rest) || rest.starts_with(['?', '#']) || rest.starts_with("$is_args"))
    };
    let authority = &rest[..(0..rest.len()).find(ends_authority).unwrap_or(rest.len())];
    let sample = authority.replace("$http_host", "a").replace("$host", "a").to_ascii_lowercase();
    if config::text::sent_authority(&sample).is_err() {
        return Err(directive.unsupported("the host of the target must be a name or $host"));
    }
    if !url.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._~:/?#[]@!&()*+,=%|^${}".contains(&b)) {
        return Err(directive.unsupported("the target has a character that must be percent-encoded"));
    }
    Ok(Rule { when, action: json!({ "redirect": { "statusCode": status, "url": url } }) })
}
