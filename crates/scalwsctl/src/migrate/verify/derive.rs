//! Derives requests from the Ingresses: for each path, and for ways around its access control.

use std::collections::BTreeSet;

use config::LiteralPrefix;
use http::{HeaderName, HeaderValue};

use super::request::{MARKER, Request, forged_value};
use crate::migrate::ingress::NginxIngress;
use crate::migrate::inventory::{Inventory, named};
use crate::migrate::keys::entries;
use crate::migrate::nginx::Nginx;
use crate::migrate::sample_paths;

/// Returns the request headers that the ConfigMap overwrites or removes, so that backends may trust them.
pub(super) fn protected_headers(inventory: &Inventory, nginx: &Nginx) -> Vec<String> {
    let setting = |key: &str| nginx.key(inventory, key).unwrap_or_default();
    let headers = named(&setting("proxy-set-headers"), "").and_then(|name| inventory.data(&name)).unwrap_or_default();
    headers.into_keys().chain(entries(&setting("global-auth-response-headers")).map(str::to_owned)).collect()
}

/// Returns every host for which the Ingress has an effect. The empty host stands for all others.
pub(super) fn hosts(ingress: &NginxIngress) -> BTreeSet<String> {
    let spec = &ingress.object.spec;
    let mut hosts: BTreeSet<String> = ingress.hosts().into_iter().map(str::to_owned).collect();
    if ingress.uses("from-to-www-redirect") {
        let other = |host: &str| host.strip_prefix("www.").map_or_else(|| format!("www.{host}"), str::to_owned);
        hosts.extend(ingress.hosts().into_iter().map(other));
    }
    hosts.extend(entries(ingress.value("server-alias")).map(str::to_owned));
    if spec.default_backend.is_some() {
        hosts.insert(String::new());
    }
    hosts
}

pub(super) fn requests(ingresses: &[NginxIngress], protected_headers: &[String]) -> BTreeSet<Request> {
    let mut all = BTreeSet::new();
    for ingress in ingresses {
        all.extend(hosts(ingress).iter().flat_map(|host| Request::get(host, "/")));
        let headers = headers(ingress, protected_headers);
        for (host, path) in paths(ingress) {
            // A neighbor can put the host into regex mode, so every path is read as a regex too.
            let mut examples = sample_paths::matching(path);
            if path.starts_with('/') && !path.contains(|c| r"+*?()[]{}|^$\".contains(c)) {
                examples.insert(0, path.to_owned());
            }
            // This is all that is known of a regex that only PCRE can parse.
            examples.push(LiteralPrefix::of(path).text);
            all.extend(examples.iter().flat_map(|example| Request::get(host, example)));
            let first = &examples[0];
            for target in sample_paths::around(first).into_iter().chain(evasions(first)) {
                let has_other_case =
                    target.chars().zip(first.chars()).any(|(a, b)| a != b && a.eq_ignore_ascii_case(&b));
                let is_ambiguous = has_other_case || ["//", ";", "%2F"].iter().any(|part| target.contains(part));
                all.extend(Request::get(host, &target).into_iter().map(|it| Request { is_ambiguous, ..it }));
            }
            for header in &headers {
                let with_header = |request| Request { header: Some(header.clone()), ..request };
                all.extend(Request::get(host, first).into_iter().map(with_header));
            }
        }
    }
    all
}

/// Returns the hosts and paths of the rules, and of the `location` blocks in snippets, which often hide a path.
fn paths(ingress: &NginxIngress) -> Vec<(&str, &str)> {
    let mut paths = Vec::from_iter(ingress.locations().map(|at| (at.host, at.path)));
    for snippet in ["server-snippet", "configuration-snippet"] {
        for block in ingress.value(snippet).split("location ").skip(1) {
            let mut words = block.split_whitespace().map(|word| word.trim_matches(['"', '\'', '{', '=', '~', '*']));
            let Some(path) = words.find(|word| !["", "^"].contains(word)) else { continue };
            paths.extend(ingress.hosts().into_iter().map(|host| (host, path)));
        }
    }
    paths
}

/// Returns spellings that nginx normalizes to `path` before it selects a location.
fn evasions(path: &str) -> Vec<String> {
    match path.as_bytes() {
        [b'/', first, ..] if first.is_ascii_alphanumeric() => {
            vec![format!("/x/..{path}"), format!("/%{first:02X}{}", &path[2..])]
        }
        _ => Vec::new(),
    }
}

/// Returns headers that claim an identity, an allowed client address or an origin.
fn headers(ingress: &NginxIngress, protected_headers: &[String]) -> Vec<(String, String)> {
    let names = protected_headers.iter().map(String::as_str).chain(entries(ingress.value("auth-response-headers")));
    let mut headers = Vec::from_iter(names.map(|name| (name.to_owned(), forged_value())));
    for list in ["allowlist-source-range", "whitelist-source-range"] {
        let address = entries(ingress.value(list)).next().and_then(|range| range.split('/').next());
        headers.extend(address.map(|address| ("X-Forwarded-For".to_owned(), address.to_owned())));
    }
    if ingress.uses("enable-cors") {
        let origins = entries(ingress.value("cors-allow-origin")).filter(|origin| origin.contains("://"));
        let origins = origins.chain(["https://*.invalid"]);
        headers.extend(origins.map(|origin| ("Origin".to_owned(), origin.replace('*', MARKER))));
    }
    // These would make the request invalid, or change its meaning.
    let is_framing =
        |name: HeaderName| ["host", "connection", "content-length", "transfer-encoding"].contains(&name.as_str());
    headers.retain(|(name, value)| {
        HeaderName::try_from(name).is_ok_and(|name| !is_framing(name)) && HeaderValue::try_from(value).is_ok()
    });
    headers
}
