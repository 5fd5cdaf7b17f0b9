//! This module renders the nginx configuration that ingress-nginx would, with directives instead of Lua.
//!
//! It shares no code with `translate`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::generate::{Ingress, LISTED};
use crate::ingress::fixture::pods::{POD_PORT, Pods};

/// A deliberate difference that an nginx configuration can reproduce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Amendment {
    NoSlashRedirect,
    LiteralStaysLiteral,
    ExactBesidePrefix,
    UnclaimedPath,
    AccessBeforeRedirect,
    AppRootIsARoute,
    SlashOfPathOnly,
    AuthorityInLocation,
    NoHearsay,
}
use Amendment::*;

/// Amendments accumulate in this order.
pub(super) const AMENDMENTS: [Amendment; 9] = [
    NoSlashRedirect,
    LiteralStaysLiteral,
    ExactBesidePrefix,
    UnclaimedPath,
    AccessBeforeRedirect,
    AppRootIsARoute,
    SlashOfPathOnly,
    AuthorityInLocation,
    NoHearsay,
];

const FRAME: &str = r#"
daemon off; master_process off; pid nginx.pid; events {}
http {
access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; scgi_temp_path t; uwsgi_temp_path t;
ssl_certificate tls.pem; ssl_certificate_key tls.pem; port_in_redirect off; proxy_http_version 1.1;
map $http_x_request_id $id { "" $request_id; default $http_x_request_id; }
map $scheme $public_port { http 80; https 443; }
map $scheme $hsts { https "max-age=31536000; includeSubDomains"; }
map $http_host $written_port { ~(:\d+)$ $1; }
map $request_uri $target_trimmed { ~^(.*)/$ $1; default $request_uri; }
map $request_uri $path_trimmed { ~^([^?]+)/$ $1; default $request_uri; }
add_header Strict-Transport-Security $hsts always;
add_header X-Checks $checks always;
"#;
pub(super) const HEADERS: [(&str, &str); 10] = [
    ("X-Request-ID", "$id"),
    ("X-Real-IP", "$remote_addr"),
    ("X-Forwarded-For", "$remote_addr"),
    ("X-Forwarded-Host", "$http_host"),
    ("X-Forwarded-Port", "$public_port"),
    ("X-Forwarded-Proto", "$scheme"),
    ("X-Forwarded-Scheme", "$scheme"),
    ("X-Scheme", "$scheme"),
    ("Proxy", ""),
    ("Connection", ""),
];

/// The variant that has all amendments, but none of the locations that only redirect.
pub(super) const WITHOUT_REDIRECTS: usize = AMENDMENTS.len() + 1;

/// Returns the port of a variant of the nginx servers, which is a number of amendments or [`WITHOUT_REDIRECTS`].
pub(super) fn port(public: u16, variant: usize) -> u16 {
    10_000 + public + variant as u16
}

/// All servers, once for each variant.
pub(super) fn configuration(all: &[Ingress], pods: &Pods) -> String {
    let mut out = FRAME.to_owned();
    let has_tls = |host: &str| all.iter().any(|ingress| ingress.host == host && ingress.tls);
    for variant in 0..=WITHOUT_REDIRECTS {
        let amendments = &AMENDMENTS[..variant.min(AMENDMENTS.len())];
        let listen = format!("listen {}; listen {} ssl;", port(80, variant), port(443, variant));
        out += &format!("server {{ {listen} return 404; }}\n");
        for name in all.iter().map(|ingress| ingress.host).collect::<BTreeSet<_>>() {
            let ingresses = all.iter().filter(|ingress| ingress.host == name).collect();
            let tls = has_tls(name) || name.split_once('.').is_some_and(|(_, parent)| has_tls(&format!("*.{parent}")));
            let host = Host { name, ingresses, tls, amendments, omits_redirects: variant == WITHOUT_REDIRECTS, pods };
            out.extend(
                [host.server()].into_iter().chain(host.twin()).map(|body| format!("server {{ {listen} {body} }}\n")),
            );
        }
    }
    out + "}\n"
}

struct Host<'a> {
    name: &'a str,
    /// Oldest first.
    ingresses: Vec<&'a Ingress>,
    tls: bool,
    amendments: &'a [Amendment],
    omits_redirects: bool,
    pods: &'a Pods,
}

struct Location<'a> {
    ingress: &'a Ingress,
    path: &'a str,
    exact: bool,
    /// False for the implicit `/` location.
    claimed: bool,
}

impl Location<'_> {
    fn get(&self, annotation: &str) -> Option<&'static str> {
        self.ingress.annotations.get(annotation).copied()
    }

    fn rewrite(&self) -> Option<&'static str> {
        self.get("rewrite-target").filter(|target| *target != self.path)
    }

    fn only_redirects(&self) -> bool {
        self.get("temporal-redirect").or(self.get("permanent-redirect")).is_some()
            || self.rewrite().is_some_and(|target| target.starts_with("http"))
    }

    fn is_expression(&self) -> bool {
        self.get("use-regex").or(self.rewrite()).is_some()
    }
}

impl Host<'_> {
    fn has(&self, amendment: Amendment) -> bool {
        self.amendments.contains(&amendment)
    }

    fn trimmed(&self) -> &str {
        if self.has(SlashOfPathOnly) { "$path_trimmed" } else { "$target_trimmed" }
    }

    fn twin(&self) -> Option<String> {
        let asked = self.ingresses.iter().any(|ingress| ingress.annotations.contains_key("from-to-www-redirect"));
        let port = if self.has(AuthorityInLocation) { "$written_port" } else { ":$public_port" };
        let (name, target) = (self.name, if self.has(SlashOfPathOnly) { "$request_uri" } else { self.trimmed() });
        (asked && !name.starts_with('*'))
            .then(|| format!("server_name www.{name}; return 308 $scheme://{name}{port}{target};"))
    }

    /// The longest text first.
    fn locations(&self) -> Vec<Location<'_>> {
        let mut all = Vec::new();
        for ingress in &self.ingresses {
            all.extend(ingress.paths.iter().map(|(path, kind)| Location {
                ingress,
                path,
                exact: *kind == "Exact",
                claimed: true,
            }));
        }
        if !self.has(UnclaimedPath) && all.iter().all(|location| location.path != "/") {
            all.push(Location { ingress: self.ingresses[0], path: "/", exact: false, claimed: false });
        }
        all.sort_by_key(|location| Reverse((location.path.len(), location.path)));
        all
    }

    fn server(&self) -> String {
        let wildcard = self.name.strip_prefix('*').map(|rest| format!(r"~^[\w-]+{}$", rest.replace('.', r"\.")));
        let all = self.locations();
        let mut out = format!("server_name {};\n{}", wildcard.as_deref().unwrap_or(self.name), self.app_root(&all));
        let matchers = if all.iter().any(Location::is_expression) {
            self.expressions(&all)
        } else {
            all.iter().flat_map(|one| self.literals(one, &all).into_iter().map(move |matcher| (matcher, one))).collect()
        };
        for (matcher, location) in &matchers {
            if self.omits_redirects && location.only_redirects() {
                continue;
            }
            let body = [self.guard(location), self.headers(location), self.action(location)].concat();
            out += &format!("location {matcher} {{ set $checks \"{}\"; {body} }}\n", self.checks(location));
        }
        if all.iter().all(|location| location.path != "/") {
            out += "location / { return 404; }";
        }
        out
    }

    fn app_root(&self, all: &[Location<'_>]) -> String {
        let authority = if self.has(AuthorityInLocation) { "$host$written_port" } else { "$http_host" };
        let roots = all
            .iter()
            .filter_map(|one| Some((one, format!("return 302 $scheme://{authority}{};", one.get("app-root")?))));
        if !self.has(AppRootIsARoute) {
            return roots.map(|(_, redirect)| format!("if ($uri = /) {{ {redirect} }}\n")).collect();
        }
        let oldest = roots.min_by_key(|(location, _)| &location.ingress.name);
        oldest
            .map(|(location, redirect)| {
                let (checks, guard) = (self.checks(location), self.guard(location));
                format!("location = / {{ set $checks \"{checks}\"; {guard} {redirect} }}\n")
            })
            .unwrap_or_default()
    }

    /// Every path as an expression, in the order in which they are tried.
    fn expressions<'l>(&self, all: &'l [Location<'l>]) -> Vec<(String, &'l Location<'l>)> {
        // The text, what follows it, and its place among those of the same text.
        let mut parts = Vec::new();
        for one in all {
            let is_split = !one.exact && !one.is_expression() && one.path != "/";
            let has_exact = all.iter().any(|other| other.exact && other.path == one.path);
            let has_path_type = !one.is_expression() || !one.path.contains(['(', '[']);
            match one.path.strip_suffix('/') {
                _ if one.exact && has_path_type && self.has(ExactBesidePrefix) => {
                    parts.extend([(one.path, "$", 0, one), (one.path, "", 2, one)])
                }
                Some(bare) if is_split && self.has(NoSlashRedirect) => {
                    parts.extend([(one.path, "", 1, one), (bare, "$", 1, one)])
                }
                None if is_split && has_exact && !self.has(ExactBesidePrefix) => parts.push((one.path, "/", 1, one)),
                _ => parts.push((one.path, "", 1, one)),
            }
        }
        parts.sort_by_key(|(text, _, place, _)| (Reverse((text.len(), *text)), *place));
        let matchers = parts.into_iter().map(|(text, end, _, one)| {
            let is_literal = !one.is_expression() || (one.exact && !one.path.contains(['(', '[']));
            let dot = if is_literal && self.has(LiteralStaysLiteral) { r"\." } else { "." };
            (format!("~* \"^{}{end}\"", text.replace('.', dot)), one)
        });
        matchers.collect()
    }

    fn literals(&self, location: &Location<'_>, all: &[Location<'_>]) -> Vec<String> {
        let (path, bare) = (location.path, location.path.trim_end_matches('/'));
        if location.exact {
            return vec![format!("= {path}")];
        }
        let itself = if self.has(NoSlashRedirect) { bare } else { path };
        let free = path != "/" && !all.iter().any(|other| other.exact && other.path == itself);
        [format!("{bare}/")].into_iter().chain(free.then(|| format!("= {itself}"))).collect()
    }

    fn redirects_to_https(&self, location: &Location<'_>) -> bool {
        location.get("force-ssl-redirect").is_some() || (self.tls && location.get("ssl-redirect").is_none())
    }

    /// Names what protects a location, separated by spaces. The source ranges of an Ingress are one policy.
    fn checks(&self, location: &Location<'_>) -> String {
        let lists = ["denylist-source-range", "allowlist-source-range"];
        let policy: String = lists.into_iter().filter(|name| location.get(name).is_some()).collect();
        let https = if self.redirects_to_https(location) { "https" } else { "" };
        let lookahead = if location.path.contains("(?!") { "lookahead" } else { "" };
        format!("{policy} {https} {lookahead}").trim().to_owned()
    }

    /// Renders the HTTPS redirect and the source ranges.
    fn guard(&self, location: &Location<'_>) -> String {
        let mut out = String::new();
        if self.redirects_to_https(location) {
            let target = location.get("preserve-trailing-slash").map_or(self.trimmed(), |_| "$request_uri");
            out += &format!("if ($scheme = http) {{ return 308 https://$host{target}; }}");
        }
        let lists = [
            ("denylist-source-range", "=", format!("deny {LISTED};")),
            ("allowlist-source-range", "!=", format!("allow {LISTED}; deny all;")),
        ];
        for (_, is, rules) in lists.into_iter().filter(|(name, ..)| location.get(name).is_some()) {
            out += &if self.has(AccessBeforeRedirect) {
                format!("if ($remote_addr {is} {LISTED}) {{ return 403; }}")
            } else {
                rules
            };
        }
        out
    }

    fn headers(&self, location: &Location<'_>) -> String {
        let mut set = HEADERS.to_vec();
        set.push(("Host", location.get("upstream-vhost").unwrap_or("$http_host")));
        let prefix = location.rewrite().and(location.get("x-forwarded-prefix")).or(self.has(NoHearsay).then_some(""));
        set.extend(prefix.map(|prefix| ("X-Forwarded-Prefix", prefix)));
        set.extend(if self.has(NoHearsay) {
            [("Forwarded", ""), ("Ssl-Client-Verify", "")]
        } else {
            [
                ("X-Original-Forwarded-For", "$http_x_forwarded_for"),
                ("X-Original-Forwarded-Host", "$http_x_forwarded_host"),
            ]
        });
        let set: String = set.iter().map(|(name, value)| format!("proxy_set_header {name} \"{value}\";")).collect();
        let [domain, path, from] = ["proxy-cookie-domain", "proxy-cookie-path", "proxy-redirect-from"]
            .map(|name| location.get(name).unwrap_or("off"));
        let to = location.get("proxy-redirect-to").unwrap_or_default();
        format!("{set} proxy_cookie_domain {domain}; proxy_cookie_path {path}; proxy_redirect {from} {to};")
    }

    fn action(&self, location: &Location<'_>) -> String {
        let code = location.get("permanent-redirect-code").unwrap_or("301");
        let first = match (location.get("temporal-redirect"), location.get("permanent-redirect"), location.rewrite()) {
            (Some(url), ..) => format!("return 302 {url};"),
            (_, Some(url), _) => format!("return {code} {url};"),
            (.., Some(target)) => format!("rewrite \"(?i){}\" {target} break;", location.path),
            _ => String::new(),
        };
        let pass = format!("{first} proxy_pass http://{}:{POD_PORT};", self.pods.address(&location.ingress.name));
        match (location.claimed, self.has(NoSlashRedirect)) {
            (false, _) => format!("{first} try_files /nothing =404;"),
            // nginx adds the slash only for a location that has proxy_pass itself.
            (true, true) => format!("if ($scheme) {{ {pass} }}"),
            (true, false) => pass,
        }
    }
}
