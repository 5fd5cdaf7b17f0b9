//! Builds redirect locations (RFC 9110 section 10.2.2; Gateway API, HTTPRequestRedirectFilter).

use config::{Redirect, RedirectPath};

use crate::RequestInfo;
use crate::rewrite::replace_prefix;

/// Returns the location for a [`config::ToHttps`] redirect. Port 443 is omitted.
pub fn to_https(at: &RequestInfo<'_>, port: u16, trim_slash: bool) -> String {
    let trimmed = at.target.strip_suffix('/').filter(|rest| trim_slash && !rest.is_empty() && !rest.contains('?'));
    let host = at.host;
    let path = trimmed.unwrap_or(at.target);
    if port == 443 { format!("https://{host}{path}") } else { format!("https://{host}:{port}{path}") }
}

/// Returns the location of a redirect. Unset parts are taken from the request.
///
/// The port defaults to the well-known port of an explicit scheme, otherwise to the listener's (Gateway API,
/// HTTPRequestRedirectFilter.port).
pub fn location(change: &Redirect, at: &RequestInfo<'_>, covered: usize, listener_port: u16) -> String {
    let own = if at.https { "https" } else { "http" };
    let scheme = change.scheme.as_deref().unwrap_or(own);
    let well_known = if scheme == "https" { 443 } else { 80 };
    let port = change.port.unwrap_or(if change.scheme.is_some() { well_known } else { listener_port });
    let host = change.host.as_deref().unwrap_or(at.host);
    let path = match &change.path {
        None => at.path.to_owned(),
        Some(RedirectPath::Full(full)) => full.clone(),
        Some(RedirectPath::Prefix(replacement)) => replace_prefix(at.path, covered, replacement),
    };
    let mut out = format!("{scheme}://{host}");
    if port != well_known {
        out.push_str(&format!(":{port}"));
    }
    out.push_str(&path);
    if let Some(query) = at.query() {
        out.push('?');
        out.push_str(query);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at<'a>(target: &'a str, headers: &'a http::HeaderMap) -> RequestInfo<'a> {
        RequestInfo { host: "a.example", ..RequestInfo::example(target, headers) }
    }

    fn redirected(change: &Redirect, covered: usize) -> String {
        location(change, &at("/foo/bar?q=1", &http::HeaderMap::new()), covered, 8080)
    }

    fn plain() -> Redirect {
        Redirect { status: 302, scheme: None, host: None, port: None, path: None }
    }

    #[test]
    fn to_https_keeps_host_path_and_query_and_omits_the_usual_port() {
        let redirected = |target, port, trim| to_https(&at(target, &http::HeaderMap::new()), port, trim);
        assert_eq!(redirected("/a%2Fb?x=%20", 443, false), "https://a.example/a%2Fb?x=%20");
        assert_eq!(redirected("/a/", 8443, false), "https://a.example:8443/a/");
        for (target, trimmed) in [("/a/", "/a"), ("/", "/"), ("/a/?to=/", "/a/?to=/")] {
            assert_eq!(redirected(target, 443, true), format!("https://a.example{trimmed}"));
        }
    }

    #[test]
    fn a_redirect_changes_what_it_names_and_keeps_the_rest() {
        assert_eq!(redirected(&plain(), 0), "http://a.example:8080/foo/bar?q=1");
        let scheme = Redirect { scheme: Some("https".to_owned()), ..plain() };
        assert_eq!(redirected(&scheme, 0), "https://a.example/foo/bar?q=1");
        let port = Redirect { port: Some(80), ..plain() };
        assert_eq!(redirected(&port, 0), "http://a.example/foo/bar?q=1");
        let host = Redirect { host: Some("b.example".to_owned()), port: Some(9000), ..plain() };
        assert_eq!(redirected(&host, 0), "http://b.example:9000/foo/bar?q=1");
        let full = Redirect { path: Some(RedirectPath::Full("/new".to_owned())), ..plain() };
        assert_eq!(redirected(&full, 0), "http://a.example:8080/new?q=1");
        let prefix = Redirect { path: Some(RedirectPath::Prefix("/x".to_owned())), ..plain() };
        assert_eq!(redirected(&prefix, 4), "http://a.example:8080/x/bar?q=1");
    }
}
