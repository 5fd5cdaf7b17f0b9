//! Implements stateless session affinity: a cookie or header holds a key on a hash ring that all proxies share.
//!
//! A random key can move to a new member. A persistent session uses one of its member's own points, which never moves.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use config::{PoolName, SameSite};
use http::header::SET_COOKIE;
use http::{HeaderName, HeaderValue};
use router::RequestInfo;

use crate::upstream::member_sets::MemberList;
use crate::upstream::ring;

/// A [`config::Affinity`] for one Service.
#[derive(Debug)]
pub(super) struct Affinity {
    cookie: config::Affinity,
    /// Distinguishes this Service's cookie from a canary's or another route's cookie of the same name.
    prefix: String,
    /// Obscures the key from clients that do not know the Service name.
    mask: u64,
}

/// The content of the cookie or header.
#[derive(Clone, Copy)]
pub(super) struct Token {
    pub(super) key: u64,
    /// The Unix time in milliseconds at which the session began, if it has an absolute timeout.
    began_ms: Option<u64>,
}

/// The session of one request.
pub(super) struct Session<'a> {
    affinity: &'a Affinity,
    pub(super) token: Token,
    /// The client sent no valid token.
    new: bool,
    https: bool,
}

impl Affinity {
    /// `repeat` is the number of earlier shares of the route with the same Service and port.
    pub(super) fn new(cookie: &config::Affinity, pool: &PoolName, repeat: usize) -> Affinity {
        // The variant is excluded, so that sessions survive a protocol or TLS change.
        let derived = |what: &str| ring::key_of(&format!("{what} {}/{}:{}", pool.namespace, pool.service, pool.port));
        let mark = derived("mark").wrapping_add(repeat as u64);
        Affinity { cookie: cookie.clone(), prefix: format!("{mark:016x}"), mask: derived("mask") }
    }

    /// Returns the request's unexpired tokens for this Service.
    pub(super) fn tokens(&self, info: &RequestInfo<'_>) -> impl Iterator<Item = Token> {
        let config::Affinity { name, in_header, .. } = &self.cookie;
        let headers = in_header.then(|| info.headers.get_all(name).iter().filter_map(|value| value.to_str().ok()));
        let cookies = (!in_header).then(|| info.cookies(name));
        headers.into_iter().flatten().chain(cookies.into_iter().flatten()).filter_map(|value| self.decode(value))
    }

    fn decode(&self, value: &str) -> Option<Token> {
        let (key, began_ms) = value.strip_prefix(&self.prefix)?.split_at_checked(16)?;
        let key = u64::from_str_radix(key, 16).ok()? ^ self.mask;
        let Some(seconds) = self.cookie.absolute_timeout else { return Some(Token { key, began_ms: None }) };
        let began_ms = u64::from_str_radix(began_ms, 16).ok()?;
        // The clock of the proxy that began the session may be ahead.
        (unix_ms().abs_diff(began_ms) < u64::from(seconds) * 1000).then_some(Token { key, began_ms: Some(began_ms) })
    }

    fn encode(&self, token: Token) -> String {
        let began_ms = token.began_ms.map(|ms| format!("{ms:x}")).unwrap_or_default();
        format!("{}{:016x}{began_ms}", self.prefix, token.key ^ self.mask)
    }

    /// Returns the request's token, unless it is bound to a member that is gone.
    pub(super) fn resume(&self, info: &RequestInfo<'_>, members: &MemberList) -> Option<Token> {
        self.tokens(info).find(|token| !self.cookie.persistent || members.ring().has_point(token.key))
    }

    pub(super) fn session(&self, info: &RequestInfo<'_>, members: &MemberList) -> Session<'_> {
        let token = self.resume(info, members);
        let begin = || Token { key: new_key(members), began_ms: self.cookie.absolute_timeout.map(|_| unix_ms()) };
        Session { affinity: self, token: token.unwrap_or_else(begin), new: token.is_none(), https: info.https }
    }

    /// Returns the `Set-Cookie` value (RFC 6265 section 4.1.1).
    fn line(&self, value: &str, https: bool) -> String {
        let cookie = &self.cookie;
        let date = |seconds: u32| httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(seconds.into()));
        let site = |site| match site {
            SameSite::None => "None",
            SameSite::Lax => "Lax",
            SameSite::Strict => "Strict",
        };
        let mut line = format!("{}={value}", cookie.name);
        line.extend(cookie.expires.map(|seconds| format!("; Expires={}", date(seconds))));
        line.extend(cookie.max_age.map(|seconds| format!("; Max-Age={seconds}")));
        line.extend(cookie.domain.as_ref().map(|domain| format!("; Domain={domain}")));
        line.extend(["; Path=", &cookie.path, if https || cookie.secure { "; Secure" } else { "" }, "; HttpOnly"]);
        line.extend(cookie.same_site.map(|same| format!("; SameSite={}", site(same))));
        line
    }
}

impl Session<'_> {
    /// Returns the response header that binds the client to `responder`, if a new one is needed.
    pub(super) fn header(&self, responder: SocketAddr, members: &MemberList) -> Option<(HeaderName, HeaderValue)> {
        let cookie = &self.affinity.cookie;
        let failed_over = || members.by_key(self.token.key, |_| true).is_none_or(|member| member.address != responder);
        if !(self.new || cookie.change_on_failure && failed_over()) {
            return None;
        }
        let key = if cookie.persistent || failed_over() {
            // A random point spreads the member's sessions over the others if it fails.
            ring::points_of(responder).nth(rand::random_range(0..ring::POINTS))?
        } else {
            self.token.key
        };
        let value = self.affinity.encode(Token { key, ..self.token });
        if cookie.in_header {
            return Some((cookie.name.parse().ok()?, value.try_into().ok()?));
        }
        Some((SET_COOKIE, self.affinity.line(&value, self.https).try_into().ok()?))
    }
}

/// Returns a random key, if possible of a member that is not ejected or is due for a probe.
fn new_key(members: &MemberList) -> u64 {
    let is_served = |key: &u64| members.by_key(*key, |_| true).is_none_or(|member| !member.is_skipped());
    std::iter::repeat_with(rand::random).take(32).find(is_served).unwrap_or_else(rand::random)
}

fn unix_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}
