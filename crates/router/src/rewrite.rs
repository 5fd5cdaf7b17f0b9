//! Builds the `Host`, path and query of the upstream request.

use std::borrow::Cow;

use config::{PathError, PathRewrite, Template, normalize};

use crate::{AuthorityError, RequestInfo, authority};

/// Returns the upstream `Host`, or `None` to keep the client's. That of the share comes first, then the route's
/// template unless it expands to nothing, and then the route's fixed value.
///
/// # Errors
/// Fails if the template does not expand to a valid host.
pub fn upstream_host<'a>(
    of_share: Option<&'a str>,
    template: Option<&Template>,
    of_route: Option<&'a str>,
    request: &RequestInfo<'_>,
) -> Result<Option<Cow<'a, str>>, AuthorityError> {
    if let Some(host) = of_share {
        return Ok(Some(host.into()));
    }
    let computed = template.map(|template| request.text(template)).unwrap_or_default();
    if computed.is_empty() {
        return Ok(of_route.map(Cow::from));
    }
    authority(&computed)?;
    Ok(Some(computed.into()))
}

/// Returns the upstream path and query, or `None` if they are unchanged. Dot segments are resolved so that the backend
/// serves the path that was matched. `covered` is the length of the matched prefix in bytes.
///
/// # Errors
/// Fails if the result is ambiguous or traverses out of the rewrite target.
pub fn upstream_target(
    path: Option<&PathRewrite>,
    query: Option<&Template>,
    request: &RequestInfo<'_>,
    covered: usize,
) -> Result<Option<String>, PathError> {
    let (written, written_query) = request.target.split_at(request.target.find('?').unwrap_or(request.target.len()));
    let mut target = match path {
        Some(rewrite) => normalize(&rewritten(rewrite, request, covered)?)?.into_owned(),
        None if has_dot_segment(written) => request.path.to_owned(),
        None if query.is_none() => return Ok(None),
        None => written.to_owned(),
    };
    match query.map(|query| request.filled_query(query)) {
        None => target.push_str(written_query),
        Some(query) if query.is_empty() => {}
        Some(query) => target.extend(["?", &query]),
    }
    Ok(Some(target))
}

fn rewritten(rewrite: &PathRewrite, request: &RequestInfo<'_>, covered: usize) -> Result<String, PathError> {
    match rewrite {
        PathRewrite::Full(path) => Ok(path.clone()),
        // Stripping `/a` from `/a//b/c` must not produce `//b/c`, which a URL parser takes for `/c` on the host `b`.
        PathRewrite::Prefix(replacement) => {
            let replaced = replace_prefix(request.path, covered, replacement);
            let rest = replaced.trim_start_matches('/');
            // A backend may decode these first. Where they already led the path, routing has considered that.
            let is_hidden = covered > 0 && (rest.starts_with("%2F") || rest.starts_with("%5C"));
            if is_hidden { Err(PathError::Illegal) } else { Ok(format!("/{rest}")) }
        }
        // Rewriting `/a(.*)` to `/public/$1` must not turn `/a../admin` into `/admin`.
        PathRewrite::Template(template) => {
            Some(request.target(template)).filter(|path| !has_dot_segment(path)).ok_or(PathError::AmbiguousDots)
        }
    }
}

/// Puts `replacement` in place of the first `covered` bytes of a path (Gateway API, HTTPPathModifier).
pub(crate) fn replace_prefix(path: &str, covered: usize, replacement: &str) -> String {
    let rest = path.get(covered..).unwrap_or_default();
    if rest.is_empty() {
        return if replacement.is_empty() { "/".to_owned() } else { replacement.to_owned() };
    }
    let front = replacement.strip_suffix('/').unwrap_or(replacement);
    if rest.starts_with('/') { format!("{front}{rest}") } else { format!("{front}/{rest}") }
}

/// Returns whether a path has a `.` or `..` segment (RFC 3986 section 5.2.4), percent-encoded or not.
fn has_dot_segment(path: &str) -> bool {
    let dots = |segment: &str| {
        let mut rest = segment;
        let mut count = 0;
        while !rest.is_empty() {
            let shorter =
                rest.strip_prefix('.').or_else(|| rest.strip_prefix("%2e")).or_else(|| rest.strip_prefix("%2E"));
            let Some(shorter) = shorter else { return false };
            rest = shorter;
            count += 1;
        }
        count == 1 || count == 2
    };
    path.split('/').any(dots)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dot_segments_are_seen_in_every_spelling() {
        for path in ["/.", "/..", "/a/../b", "/a/%2e/b", "/%2E%2e/", "/.%2e"] {
            assert!(has_dot_segment(path), "{path}");
        }
        for path in ["/", "/...", "/a.b/..c", "/%2e%2e%2e", "//", "/.well-known/x"] {
            assert!(!has_dot_segment(path), "{path}");
        }
    }

    #[test]
    fn prefix_replacement_conforms_to_gateway_api() {
        for (path, prefix, replacement, wanted) in [
            ("/foo/bar", "/foo", "/xyz", "/xyz/bar"),
            ("/foo/bar", "/foo", "/xyz/", "/xyz/bar"),
            ("/foo", "/foo", "/xyz", "/xyz"),
            ("/foo/", "/foo", "/xyz", "/xyz/"),
            ("/foo/bar", "/foo", "", "/bar"),
            ("/foo/", "/foo", "", "/"),
            ("/foo", "/foo", "", "/"),
            ("/foo/", "/foo", "/", "/"),
            ("/foo", "/foo", "/", "/"),
            ("/a/b", "", "/x", "/x/a/b"),
            ("/", "", "/x", "/x/"),
        ] {
            assert_eq!(replace_prefix(path, prefix.len(), replacement), wanted, "{path} {prefix} {replacement}");
        }
    }
}
