//! Rewrites backend addresses in `Location`, `Refresh` and `Set-Cookie` response headers.

use std::cell::Cell;

use config::Replace;
use http::header::{Entry, LOCATION, REFRESH, SET_COOKIE};
use http::{HeaderMap, HeaderName};
use router::RequestInfo;

use super::action::Options;

/// How much the replacements may add to one response. Further values stay as they are.
const ADDED_BYTES_MAX: usize = 64 << 10;

/// The text to find and its replacement.
type Pair<'a> = Option<(&'a str, String)>;

/// A route's replacements, expanded for one request.
pub(super) struct Replacements<'a> {
    location: Pair<'a>,
    domain: Pair<'a>,
    path: Pair<'a>,
}

impl<'a> Replacements<'a> {
    /// Returns `None` if the route has no replacements.
    pub(super) fn of(options: &'a Options, info: &RequestInfo<'_>) -> Option<Box<Replacements<'a>>> {
        let all = [&options.location, &options.cookie_domain, &options.cookie_path].map(Option::as_deref);
        all.iter().any(Option::is_some).then(|| {
            let fill = |replace: &'a Replace| (replace.from.as_str(), info.text(&replace.to));
            let [location, domain, path] = all.map(|replace| replace.map(fill));
            Box::new(Replacements { location, domain, path })
        })
    }

    pub(super) fn apply(&self, headers: &mut HeaderMap) {
        let left = Cell::new(ADDED_BYTES_MAX);
        change(headers, LOCATION, |url| self.url(url, &left));
        change(headers, REFRESH, |refresh| {
            let (front, url) = refresh.split_at(refresh.to_ascii_lowercase().find("url=")? + "url=".len());
            Some(format!("{front}{}", self.url(url, &left)?))
        });
        change(headers, SET_COOKIE, |line| {
            let (cookie, attributes) = line.split_once(';')?;
            let attributes =
                attributes.split(';').map(|old| self.attribute(old, &left).unwrap_or_else(|| old.to_owned()));
            Some(attributes.fold(cookie.to_owned(), |line, attribute| line + ";" + &attribute))
        });
    }

    fn url(&self, url: &str, left: &Cell<usize>) -> Option<String> {
        let (from, to) = self.location.as_ref()?;
        let rest = url.strip_prefix(from)?;
        left.set(left.get().checked_sub(to.len())?);
        let new = format!("{to}{rest}");
        // Prevent an open redirect: `//name` refers to another host (RFC 3986 section 4.2).
        let path = new.starts_with('/') && !from.starts_with("//");
        Some(if path { format!("/{}", new.trim_start_matches(['/', '\\'])) } else { new })
    }

    /// Returns the rewritten cookie attribute (RFC 6265 section 5.2), or `None` if unchanged.
    fn attribute(&self, attribute: &str, left: &Cell<usize>) -> Option<String> {
        let (name, value) = attribute.split_once('=')?;
        let (dot, to, rest) = match (name.trim().to_ascii_lowercase().as_str(), &self.domain, &self.path) {
            ("domain", Some((from, to)), _) => {
                let same = value.trim().trim_start_matches('.').eq_ignore_ascii_case(from.trim_start_matches('.'));
                // As in nginx, the backend's leading dot is preserved.
                (if value.trim().starts_with('.') { "." } else { "" }, to.trim_start_matches('.'), same.then_some("")?)
            }
            ("path", _, Some((from, to))) => ("", to.as_str(), value.trim().strip_prefix(from)?),
            _ => return None,
        };
        left.set(left.get().checked_sub(to.len())?);
        // Client-influenced text must not inject an attribute.
        Some(format!("{name}={dot}{}{rest}", to.replace(';', "%3B")))
    }
}

fn change(headers: &mut HeaderMap, name: HeaderName, new: impl Fn(&str) -> Option<String>) {
    let Entry::Occupied(mut entry) = headers.entry(name) else { return };
    for value in entry.iter_mut() {
        if let Some(Ok(new)) = str::from_utf8(value.as_bytes()).ok().and_then(&new).map(TryInto::try_into) {
            *value = new;
        }
    }
}
