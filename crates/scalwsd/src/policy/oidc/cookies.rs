//! Names, reads and writes the cookies of logins, and hides them from everything else.

use std::fmt;

use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderValue};
use proxy_api::Digest;

use crate::protocol::headers::value_memory;

/// Browsers accept a cookie whose name starts with `__Host-` only from its own host, so a sibling domain cannot set one.
const NAME_PREFIX: &str = "__Host-scalws-";
/// `Lax` and not `Strict`, because the provider redirects to the callback from another site.
const ATTRIBUTES: &str = "Path=/; Secure; HttpOnly; SameSite=Lax";
/// Browsers drop a cookie whose name and value exceed 4096 bytes.
const PART_BYTES: usize = 4000;
const PARTS_MAX: usize = 5;
/// The maximum size of an encrypted session.
pub(super) const SESSION_BYTES_MAX: usize = PART_BYTES * PARTS_MAX;

/// The `Cookie` lines of a request that have a cookie of any login.
#[derive(Clone)]
pub struct LoginCookies(Vec<HeaderValue>);

impl fmt::Debug for LoginCookies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginCookies").finish_non_exhaustive()
    }
}

impl LoginCookies {
    /// Removes the cookies of all logins from a request, or returns `None` if it has none.
    ///
    /// This does not depend on the route, because the browser also sends them to the open paths of the host, and while
    /// the policy is not live.
    pub(crate) fn take(headers: &mut HeaderMap) -> Option<LoginCookies> {
        let has_login_cookie = |line: &&HeaderValue| pairs(line).any(is_login_cookie);
        let taken: Vec<_> = headers.get_all(COOKIE).iter().filter(has_login_cookie).cloned().collect();
        if taken.is_empty() {
            return None;
        }

        let all = headers.get_all(COOKIE).iter().flat_map(pairs);
        let others: Vec<_> = all.filter(|pair| !pair.is_empty() && !is_login_cookie(pair)).collect();
        match HeaderValue::from_bytes(&others.join(&b"; "[..])) {
            Ok(line) if !line.is_empty() => headers.insert(COOKIE, line),
            _ => headers.remove(COOKIE),
        };
        Some(LoginCookies(taken))
    }

    /// Replaces the login cookies that a response sets with `own`, so that no backend or filter can plant a session.
    pub(crate) fn set(headers: &mut HeaderMap, own: Vec<HeaderValue>) {
        // Not only at the start, because some browsers have taken `=NAME=VALUE` for `NAME=VALUE`.
        let is_forged = |line: &HeaderValue| memchr::memmem::find(line.as_bytes(), NAME_PREFIX.as_bytes()).is_some();
        let mut lines = own;
        if headers.get_all(SET_COOKIE).iter().any(is_forged) {
            lines.extend(headers.get_all(SET_COOKIE).iter().filter(|line| !is_forged(line)).cloned());
            headers.remove(SET_COOKIE);
        }

        for line in lines {
            headers.append(SET_COOKIE, line);
        }
    }

    /// Returns the memory of the lines, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.0.iter().map(value_memory).sum()
    }

    fn get(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().flat_map(pairs).find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
    }
}

fn pairs(line: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    let bytes = line.as_bytes();
    let mut start = 0;
    // Every request with cookies comes here, and `memchr` is several times as fast as `split`.
    memchr::memchr_iter(b';', bytes).chain([bytes.len()]).map(move |end| {
        let pair = &bytes[start..end];
        start = end + 1;
        pair.trim_ascii()
    })
}

fn is_login_cookie(pair: &[u8]) -> bool {
    pair.starts_with(NAME_PREFIX.as_bytes())
}

/// The names of the cookies of one policy.
#[derive(Debug)]
pub(super) struct CookieNames {
    /// The session is split over these.
    session: [String; PARTS_MAX],
    browser_id: String,
}

impl CookieNames {
    pub(super) fn new(namespace: &str, policy: &str) -> CookieNames {
        let digest = Digest::of(format!("{namespace}/{policy}").as_bytes()).to_string();
        let stem = format!("{NAME_PREFIX}{}", &digest[..16]);
        CookieNames { session: std::array::from_fn(|part| format!("{stem}-{part}")), browser_id: format!("{stem}-id") }
    }

    /// Returns the encrypted session, which is empty if the request has none.
    pub(super) fn session(&self, cookies: &LoginCookies) -> Vec<u8> {
        let mut session = Vec::new();
        for name in &self.session {
            let Some(part) = cookies.get(name) else { break };
            session.extend_from_slice(part);
            if part.len() < PART_BYTES {
                break;
            }
        }
        session
    }

    /// Returns the `Set-Cookie` values that store a session of at most [`SESSION_BYTES_MAX`] for this long, and delete
    /// the parts that it does not need. An empty session deletes all.
    pub(super) fn set_session(&self, session: &str, seconds: u64) -> Vec<HeaderValue> {
        let mut rest = session;
        let mut values = Vec::new();
        for name in &self.session {
            let part;
            (part, rest) = rest.split_at(rest.len().min(PART_BYTES));
            let max_age = if part.is_empty() { 0 } else { seconds };
            values.extend(HeaderValue::try_from(format!("{name}={part}; Max-Age={max_age}; {ATTRIBUTES}")));
        }
        values
    }

    pub(super) fn browser_id<'c>(&self, cookies: &'c LoginCookies) -> Option<&'c str> {
        str::from_utf8(cookies.get(&self.browser_id)?).ok()
    }

    /// Returns the `Set-Cookie` value that stores the ID until the browser is closed.
    pub(super) fn set_browser_id(&self, id: &str) -> Option<HeaderValue> {
        HeaderValue::try_from(format!("{}={id}; {ATTRIBUTES}", self.browser_id)).ok()
    }
}
