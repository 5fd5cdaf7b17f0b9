//! Implements stateless session affinity: a cookie or header holds a key on a hash ring that all proxies share.
//!
//! A random key can move to a new member. A persistent session uses one of its member's own points, which never moves.
//! If the backend sets the header too, the client gets that value wrapped with the token, and the backend gets it back.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use config::{PoolName, SameSite};
use http::header::SET_COOKIE;
use http::{HeaderMap, HeaderName, HeaderValue};
use router::RequestInfo;

use super::session_token::{self, Token, TokenCodec};
use crate::upstream::member_sets::MemberList;
use crate::upstream::ring;

/// A [`config::Affinity`] for one Service.
#[derive(Debug)]
pub(super) struct Affinity {
    cookie: config::Affinity,
    /// The header that carries the token, unless a cookie does.
    header: Option<HeaderName>,
    codec: TokenCodec,
}

/// The session of one request.
pub(super) struct Session<'a> {
    affinity: &'a Affinity,
    pub(super) token: Token,
    /// The client sent no valid token.
    new: bool,
    https: bool,
    /// The request's values of the header, without the tokens.
    backend_values: Box<[HeaderValue]>,
}

impl Affinity {
    /// `repeat` is the number of earlier shares of the route with the same Service and port.
    pub(super) fn new(cookie: &config::Affinity, pool: &PoolName, repeat: usize) -> Affinity {
        let header = if cookie.in_header { cookie.name.parse().ok() } else { None };
        Affinity { cookie: cookie.clone(), header, codec: TokenCodec::new(pool, repeat) }
    }

    /// Returns the request's unexpired tokens for this Service.
    pub(super) fn tokens(&self, info: &RequestInfo<'_>) -> impl Iterator<Item = Token> {
        let cookies = self.header.is_none().then(|| info.cookies(&self.cookie.name));
        let cookies = cookies.into_iter().flatten().map(str::as_bytes);
        self.header_values(info.headers).chain(cookies).filter_map(|value| self.unexpired(self.codec.decode(value)?))
    }

    fn header_values<'h>(&self, headers: &'h HeaderMap) -> impl Iterator<Item = &'h [u8]> {
        self.header.iter().flat_map(|name| headers.get_all(name)).map(HeaderValue::as_bytes)
    }

    fn unexpired(&self, token: Token) -> Option<Token> {
        let Some(seconds) = self.cookie.absolute_timeout else { return Some(Token { began_ms: None, ..token }) };
        // The clock of the proxy that began the session may be ahead.
        (unix_ms().abs_diff(token.began_ms?) < u64::from(seconds) * 1000).then_some(token)
    }

    /// Returns the request's token, unless it is bound to a member that is gone.
    pub(super) fn resume(&self, info: &RequestInfo<'_>, members: &MemberList) -> Option<Token> {
        self.tokens(info).find(|token| !self.cookie.persistent || members.ring().has_point(token.key))
    }

    /// `of_route` are the affinities of all shares, any of which may have issued a token of the request.
    pub(super) fn session(
        &self,
        info: &RequestInfo<'_>,
        members: &MemberList,
        of_route: &[Option<Affinity>],
    ) -> Session<'_> {
        let resumed = self.resume(info, members);
        let begin = || Token { key: new_key(members), began_ms: self.cookie.absolute_timeout.map(|_| unix_ms()) };
        let token = resumed.unwrap_or_else(begin);

        let backend_values = self.header_values(info.headers).filter_map(|value| backend_value(value, of_route));
        Session {
            affinity: self,
            token,
            new: resumed.is_none(),
            https: info.https,
            backend_values: backend_values.collect(),
        }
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
    /// Removes the tokens from the session header of a request.
    pub(super) fn unwrap_request(&self, headers: &mut HeaderMap) {
        if let Some(name) = &self.affinity.header {
            replace(headers, name, self.backend_values.iter().cloned());
        }
    }

    /// Adds the token to a response if the client needs it. `responder` is `None` if the member is unknown.
    pub(super) fn bind_response(&self, headers: &mut HeaderMap, responder: Option<SocketAddr>, members: &MemberList) {
        let changed = responder.and_then(|responder| self.changed_token(responder, members));
        if let Some(name) = &self.affinity.header {
            return self.set_header(headers, name, changed);
        }

        let line = changed.map(|token| self.affinity.line(&self.affinity.codec.encode(token), self.https));
        if let Some(Ok(line)) = line.map(HeaderValue::try_from) {
            headers.append(SET_COOKIE, line);
        }
    }

    fn set_header(&self, headers: &mut HeaderMap, name: &HeaderName, changed: Option<Token>) {
        let of_response: Vec<_> = headers.get_all(name).iter().cloned().collect();
        if !of_response.is_empty() {
            // Without a member to bind a new session to, the value stays as it is.
            let resumed = if self.new { None } else { Some(self.token) };
            if let Some(token) = changed.or(resumed) {
                replace(headers, name, self.wrapped(token, &of_response));
            }
            return;
        }

        let Some(token) = changed else { return };
        if self.backend_values.is_empty() {
            replace(headers, name, self.affinity.codec.encode(token).try_into().ok());
        } else if self.new {
            // A token alone would make the client forget the backend's value. A resumed session does not follow a retry,
            // because its state is in the member that set the value.
            replace(headers, name, self.wrapped(token, &self.backend_values));
        }
    }

    fn wrapped(&self, token: Token, values: &[HeaderValue]) -> impl Iterator<Item = HeaderValue> {
        values.iter().filter_map(move |value| self.affinity.codec.wrap(token, value.as_bytes()).try_into().ok())
    }

    /// Returns the token that binds the client to `responder`, if a new one is needed.
    fn changed_token(&self, responder: SocketAddr, members: &MemberList) -> Option<Token> {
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
        Some(Token { key, ..self.token })
    }
}

/// Returns what the backend gets for a client's value of the session header.
fn backend_value(value: &[u8], of_route: &[Option<Affinity>]) -> Option<HeaderValue> {
    if let Some((_, inner)) = session_token::split(value) {
        return HeaderValue::from_bytes(inner).ok();
    }
    // A backend would take a token for an unknown session of its own, and might refuse to begin one.
    if of_route.iter().flatten().any(|affinity| affinity.codec.decode(value).is_some()) {
        return None;
    }
    HeaderValue::from_bytes(value).ok()
}

fn replace(headers: &mut HeaderMap, name: &HeaderName, values: impl IntoIterator<Item = HeaderValue>) {
    headers.remove(name);
    for value in values {
        headers.append(name, value);
    }
}

/// Returns a random key, if possible of a member that takes new sessions.
fn new_key(members: &MemberList) -> u64 {
    let is_served = |key: &u64| members.by_key(*key, |_| true).is_none_or(|member| members.takes_sessions(member));
    std::iter::repeat_with(rand::random).take(32).find(is_served).unwrap_or_else(rand::random)
}

fn unix_ms() -> u64 {
    jiff::Timestamp::now().as_millisecond().unsigned_abs()
}
