//! Implements stateless cookie affinity: the cookie holds a key on the hash ring, which is the same on every proxy.
//!
//! A random key can move to a new member. A persistent session uses one of its member's own points, which never moves.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use config::{PoolName, SameSite};
use http::HeaderValue;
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

/// The session of one request.
pub(super) struct Session<'a> {
    affinity: &'a Affinity,
    pub(super) key: u64,
    /// The client sent no valid cookie.
    new: bool,
    https: bool,
}

impl Affinity {
    pub(super) fn new(cookie: &config::Affinity, pool: &PoolName) -> Affinity {
        // The variant is excluded, so that sessions survive a protocol or TLS change.
        let derived = |what: &str| ring::key_of(&format!("{what} {}/{}:{}", pool.namespace, pool.service, pool.port));
        Affinity { cookie: cookie.clone(), prefix: format!("{:016x}", derived("mark")), mask: derived("mask") }
    }

    /// Returns the keys in the request's cookies for this Service.
    pub(super) fn keys(&self, info: &RequestInfo<'_>) -> impl Iterator<Item = u64> {
        let digits = info.cookies(&self.cookie.name).filter_map(|value| value.strip_prefix(&self.prefix));
        digits.filter_map(|digits| Some(u64::from_str_radix(digits, 16).ok()? ^ self.mask))
    }

    pub(super) fn session(&self, info: &RequestInfo<'_>, members: &MemberList) -> Session<'_> {
        let key = self.keys(info).find(|key| !self.cookie.persistent || members.ring().has_point(*key));
        Session { affinity: self, key: key.unwrap_or_else(rand::random), new: key.is_none(), https: info.https }
    }

    /// Returns the `Set-Cookie` value (RFC 6265 section 4.1.1).
    fn line(&self, key: u64, https: bool) -> String {
        let cookie = &self.cookie;
        let date = |seconds: u32| httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(seconds.into()));
        let site = |site| match site {
            SameSite::None => "None",
            SameSite::Lax => "Lax",
            SameSite::Strict => "Strict",
        };
        let mut line = format!("{}={}{:016x}", cookie.name, self.prefix, key ^ self.mask);
        line.extend(cookie.expires.map(|seconds| format!("; Expires={}", date(seconds))));
        line.extend(cookie.max_age.map(|seconds| format!("; Max-Age={seconds}")));
        line.extend(cookie.domain.as_ref().map(|domain| format!("; Domain={domain}")));
        line.extend(["; Path=", &cookie.path, if https || cookie.secure { "; Secure" } else { "" }, "; HttpOnly"]);
        line.extend(cookie.same_site.map(|same| format!("; SameSite={}", site(same))));
        line
    }
}

impl Session<'_> {
    /// Returns the cookie that binds the client to `responder`, if a new one is needed.
    pub(super) fn cookie(&self, responder: SocketAddr, members: &MemberList) -> Option<HeaderValue> {
        let cookie = &self.affinity.cookie;
        let failed_over = || members.by_key(self.key, |_| true).is_none_or(|member| member.address != responder);
        if !(self.new || cookie.change_on_failure && failed_over()) {
            return None;
        }
        let key = if cookie.persistent || failed_over() {
            // A random point spreads the member's sessions over the others if it fails.
            ring::points_of(responder).nth(rand::random_range(0..ring::POINTS))?
        } else {
            self.key
        };
        self.affinity.line(key, self.https).try_into().ok()
    }
}
