//! Reads requests from an access log in the default format of ingress-nginx, or from JSON lines.
//!
//! Queries and path parameters are dropped, because they carry tokens and session IDs that must not be replayed or
//! printed. No error quotes a line.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, Read};

use encoding_rs_io::DecodeReaderBytes;
use serde_json::Value;

use super::report::Report;
use super::request::{Request, SAFE_METHODS};
use crate::migrate::ingress::NginxIngress;
use crate::output::count;

/// The number of distinct requests after which the rest of a log is skipped.
const REQUESTS_MAX: usize = 20_000;

#[derive(Default)]
struct Entry {
    method: String,
    target: String,
    host: String,
    /// `$proxy_upstream_name`, which is `NAMESPACE-SERVICE-PORT`.
    upstream: String,
}

/// Returns the distinct requests of the log over both schemes, and notes in `report` which lines it skipped.
pub(super) fn read(log: impl Read, ingresses: &[NginxIngress], report: &mut Report) -> io::Result<BTreeSet<Request>> {
    let upstreams = hosts_by_upstream(ingresses);
    let mut all = BTreeSet::new();
    let mut skipped = BTreeMap::new();
    // Windows PowerShell saves the output of `kubectl logs` as UTF-16.
    for line in BufReader::new(DecodeReaderBytes::new(log)).split(b'\n') {
        let line = line?;
        let line = String::from_utf8_lossy(&line);
        if line.trim().is_empty() {
            continue;
        }
        let found = if all.len() < REQUESTS_MAX {
            requests(&line, &upstreams)
        } else {
            Err("the log has too many distinct requests; split it")
        };
        match found {
            Ok(requests) => all.extend(requests),
            Err(why) => *skipped.entry(why).or_default() += 1,
        }
    }
    report.notes.extend(skipped.into_iter().map(|(why, lines)| format!("skipped {}: {why}", count(lines, "log line"))));
    Ok(all)
}

fn hosts_by_upstream(ingresses: &[NginxIngress]) -> BTreeMap<String, BTreeSet<&str>> {
    let mut hosts: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for ingress in ingresses {
        for service in ingress.services() {
            let upstream = format!("{}-{}-{}", ingress.key().namespace, service.name, service.port);
            hosts.entry(upstream).or_default().extend(ingress.hosts());
        }
    }
    hosts
}

fn requests(line: &str, upstreams: &BTreeMap<String, BTreeSet<&str>>) -> Result<Vec<Request>, &'static str> {
    let entry = from_json(line).or_else(|| from_default_format(line)).ok_or("not a request in a known format")?;
    let method = SAFE_METHODS.into_iter().find(|safe| *safe == entry.method).ok_or("not GET, HEAD or OPTIONS")?;
    let logged = BTreeSet::from([entry.host.split(':').next().unwrap_or_default()]);
    let hosts = if entry.host.is_empty() { upstreams.get(&entry.upstream) } else { Some(&logged) };
    let hosts = hosts.ok_or("no host, and no Ingress in DIR or --cluster has the upstream")?;
    let target = entry.target.split(['?', ';', '#']).next().unwrap_or_default();
    let requests = hosts.iter().flat_map(|host| Request::get(host, target));
    let requests = Vec::from_iter(requests.map(|request| Request { method, ..request }));
    if requests.is_empty() { Err("invalid host or path") } else { Ok(requests) }
}

/// Parses `ADDRESS - USER [TIME] "METHOD TARGET VERSION" STATUS BYTES "REFERER" "AGENT" LENGTH SECONDS [UPSTREAM] ...`.
/// nginx escapes the quotes within a value.
fn from_default_format(line: &str) -> Option<Entry> {
    let parts = Vec::from_iter(line.split('"'));
    let [_, request, _, _, _, _, rest] = parts[..] else { return None };
    let upstream = rest.split_once('[')?.1.split_once(']')?.0;
    Some(Entry { upstream: upstream.to_owned(), ..from_request_line(request)? })
}

fn from_request_line(line: &str) -> Option<Entry> {
    let mut words = line.split(' ').map(str::to_owned);
    Some(Entry { method: words.next()?, target: words.next()?, ..Entry::default() })
}

/// Accepts the names of the nginx variables, and the fields in the examples of ingress-nginx and in the log of ScalWS.
fn from_json(line: &str) -> Option<Entry> {
    let object: Value = serde_json::from_str(line.get(line.find('{')?..)?).ok()?;
    let field = |names: &[&str]| {
        let mut values = names.iter().filter_map(|name| object[name].as_str());
        values.find(|value| !["", "-"].contains(value)).map(str::to_owned)
    };
    let request = field(&["request"]).and_then(|line| from_request_line(&line));
    let request = request.or_else(|| {
        let target = field(&["request_uri", "target", "path", "uri"])?;
        Some(Entry { method: field(&["request_method", "method"])?, target, ..Entry::default() })
    })?;
    let host = field(&["host", "vhost", "http_host"]).unwrap_or_default();
    Some(Entry { host, upstream: field(&["proxy_upstream_name"]).unwrap_or_default(), ..request })
}
