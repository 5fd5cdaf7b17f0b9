//! An exchange is one request line of a story, in the form `REQUEST => EXPECTATION`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use http::Version;
use testkit::until;

use crate::ingress::fixture::client::{Reply, Request};
use crate::ingress::fixture::{Fields, IngressFixture};

/// The clients of one story. Each repetition (turn) of a request is a separate client.
pub(super) struct Clients<'a> {
    fixture: &'a IngressFixture,
    patience: Duration,
    /// Cookies by turn, oldest first.
    cookies: BTreeMap<usize, Vec<String>>,
    /// The outcomes of the request before.
    before: Vec<String>,
    /// Whether to send every request over HTTP/3 that can be sent that way.
    pub(super) prefers_http3: bool,
    pub(super) requests: usize,
    pub(super) http3_requests: usize,
}

impl<'a> Clients<'a> {
    pub(super) fn new(fixture: &'a IngressFixture, patience: Duration) -> Clients<'a> {
        Clients {
            fixture,
            patience,
            cookies: BTreeMap::new(),
            before: Vec::new(),
            prefers_http3: false,
            requests: 0,
            http3_requests: 0,
        }
    }

    pub(super) fn exchange(&mut self, line: &str) -> Result<()> {
        let (sent, expected) = line.split_once(" => ").with_context(|| format!("`{line}` has no =>"))?;
        let (sent, expected): (Vec<_>, Vec<_>) = (sent.split(" | ").collect(), expected.split(" | ").collect());
        for url in sent[0].split(' ') {
            self.send(url, &sent[1..], &expected).with_context(|| [&[url], &sent[1..]].concat().join(" | "))?;
        }
        Ok(())
    }

    fn send(&mut self, url: &str, options: &[&str], expected: &[&str]) -> Result<()> {
        let turns = options.iter().find_map(|option| option.strip_suffix(" times")).map_or(Ok(1), str::parse)?;
        let (mut outcomes, mut details) = (Vec::new(), Ok(()));
        for turn in 0..turns {
            let request = self.request(url, options, turn)?;
            self.requests += 1;
            self.http3_requests += usize::from(request.version == Version::HTTP_3);
            if let Some(pod) = expected[0].strip_prefix("waits at ") {
                self.fixture.send_detached(request);
                return until(self.patience, expected[0], || Ok(!self.fixture.pods.got(pod).is_empty()));
            }
            let reply = match self.fixture.send(&request) {
                Err(_) if expected == ["no response"] => return Ok(()),
                reply => reply?,
            };
            outcomes.push(self.outcome(&reply));
            details = details.and_then(|()| expected[1..].iter().try_for_each(|detail| self.judge(detail, &reply)));
            let cookie = reply.fields.get("set-cookie").and_then(|all| all.split(';').next().map(str::to_owned));
            self.cookies.entry(turn).or_default().extend(cookie);
        }
        let before = std::mem::replace(&mut self.before, outcomes);
        ensure!(
            matches_outcomes(expected[0], &self.before, &before),
            "expected {}, not {}",
            expected[0],
            runs(&self.before)
        );
        details
    }

    fn request(&self, url: &str, options: &[&str], turn: usize) -> Result<Request> {
        let url = if url.starts_with('/') { format!("h.test{url}") } else { url.to_owned() };
        let build = |url: &str, version| -> Result<Request> {
            let mut request = Request { version, patience: self.patience, ..Request::get(url) };
            for option in options {
                self.apply(&option.replace("<n>", &turn.to_string()), turn, &mut request)?;
            }
            Ok(request)
        };

        if self.prefers_http3 && !url.starts_with("http://") {
            let request = build(&format!("https://{}", url.trim_start_matches("https://")), Version::HTTP_3)?;
            if !needs_http1(&request) {
                return Ok(request);
            }
        }
        build(&url, Version::HTTP_11)
    }

    fn apply(&self, option: &str, turn: usize, request: &mut Request) -> Result<()> {
        let cookies = self.cookies.get(&turn).map_or(&[][..], Vec::as_slice);
        match option.split_once(' ').unwrap_or((option, "")) {
            ("Host:", host) => request.host = host.to_owned(),
            ("Content-Length:", bytes) => {
                request.header("Content-Length", bytes);
                request.is_unfinished = true;
            }
            (name, value) if name.ends_with(':') => request.header(name.trim_end_matches(':'), value),
            (_, "times") => {}
            ("from", address) => request.from = address.parse()?,
            ("sni", name) => request.sni = Some(name.to_owned()),
            ("no", "sni") => request.sni = Some("10.0.0.1".to_owned()),
            ("as", name) => request.certificate = Some(name.to_owned()),
            ("h2", "") if request.version == Version::HTTP_3 => {}
            ("h2", "") => request.version = Version::HTTP_2,
            ("target", target) => request.target = target.to_owned(),
            ("PROXY", _) => request.preface = format!("{option}\r\n"),
            ("user", pair) => request.header("Authorization", format!("Basic {}", BASE64_STANDARD.encode(pair))),
            ("last", "cookie") => request.header("Cookie", cookies.last().context("no cookie was set")?),
            ("all", "cookies") => request.header("Cookie", cookies.join("; ")),
            ("body", bytes) => {
                request.header("Content-Length", bytes);
                request.body = vec![b'x'; bytes.parse()?].into();
            }
            (how @ ("chunked" | "unfinished"), bytes) if request.version == Version::HTTP_3 => {
                request.body = vec![b'x'; bytes.parse()?].into();
                request.is_unfinished = how == "unfinished";
            }
            (how @ ("chunked" | "unfinished"), bytes) => {
                let (bytes, end) = (bytes.parse()?, if how == "chunked" { "0\r\n\r\n" } else { "" });
                request.header("Transfer-Encoding", "chunked");
                request.body = format!("{bytes:x}\r\n{}\r\n{end}", "x".repeat(bytes)).into();
            }
            (method, "") if method.bytes().all(|byte| byte.is_ascii_uppercase()) => request.method = method.to_owned(),
            _ => bail!("`{option}` is no part of a request"),
        }
        Ok(())
    }

    /// Returns `POD`, `STATUS by POD`, the proxy's `STATUS`, or `STATUS after POD` if a backend was tried first.
    fn outcome(&self, reply: &Reply) -> String {
        match (reply.status, reply.fields.get("x-pod"), self.backends().first()) {
            (200, Some(pod), _) => pod,
            (status, Some(pod), _) => format!("{status} by {pod}"),
            (status, None, Some(pod)) => format!("{status} after {pod}"),
            (status, None, None) => status.to_string(),
        }
    }

    /// Returns the backends that received the request, without auxiliary pods.
    fn backends(&self) -> Vec<String> {
        let mut reached = self.fixture.pods.reached();
        reached.retain(|pod| !["auth", "mirror", "collector"].contains(&pod.as_str()));
        reached
    }

    fn judge(&self, detail: &str, reply: &Reply) -> Result<()> {
        let pods = &self.fixture.pods;
        let got = |pod, wanted| pods.got(pod).iter().any(|request| has(request, wanted));
        let logged = |text| Ok(std::fs::read_to_string(self.fixture.path("access.log"))?.contains(text));
        match detail.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["log", "gets", text] => until(self.patience, detail, || logged(text))?,
            ["log", "lacks", text] => ensure!(!logged(text)?, "the access log has {text}"),
            [count, "asked"] => {
                ensure!(
                    self.backends().len() == count.parse::<usize>()?,
                    "expected {detail}, not {:?}",
                    self.backends()
                )
            }
            [pod, "got", "nothing"] => ensure!(pods.got(pod).is_empty(), "{pod} got {:?}", pods.got(pod)),
            [pod, "got", wanted] => ensure!(got(pod, wanted), "expected {detail}, not {:?}", pods.got(pod)),
            [pod, "gets", wanted] => until(self.patience, detail, || Ok(got(pod, wanted)))?,
            _ => ensure!(has(&reply.fields, detail), "expected {detail}, not {:?}", reply.fields),
        }
        Ok(())
    }
}

/// Returns whether a request has a `Connection` header, or a target that the HTTP/3 client would not send verbatim.
fn needs_http1(request: &Request) -> bool {
    let Ok(head) = request.head() else { return true };
    let is_verbatim = head.uri().path_and_query().is_some_and(|target| target.as_str() == request.target);
    !is_verbatim || head.headers().contains_key("connection")
}

fn matches_outcomes(expected: &str, outcomes: &[String], before: &[String]) -> bool {
    let distinct: BTreeSet<&str> = outcomes.iter().map(String::as_str).collect();
    let by_pods = distinct.iter().all(|outcome| outcome.starts_with(char::is_alphabetic));
    match expected {
        "as before" => by_pods && outcomes == before,
        "in turn" => by_pods && outcomes.windows(2).all(|pair| pair[0] != pair[1]),
        _ if expected.contains(" x ") => runs(outcomes) == expected,
        _ if expected.contains(" or ") => distinct.is_subset(&expected.split(" or ").collect()),
        _ => distinct == expected.split(" and ").collect(),
    }
}

/// Such as `6 x a, 2 x 503`.
fn runs(outcomes: &[String]) -> String {
    outcomes.chunk_by(PartialEq::eq).map(|run| format!("{} x {}", run.len(), run[0])).collect::<Vec<_>>().join(", ")
}

/// `/target`, `name: value`, `no name` or `no name: value`.
fn has(fields: &Fields, wanted: &str) -> bool {
    let is = |name, pattern| fields.get(name).is_some_and(|value| fits(pattern, &value));
    match (wanted.strip_prefix("no "), wanted.split_once(": ")) {
        (Some(name), None) => fields.get(name).is_none(),
        (Some(unwanted), Some(_)) => !has(fields, unwanted),
        (None, Some((name, pattern))) => is(name, pattern),
        (None, None) => is("@target", wanted),
    }
}

/// Whether a text is the pattern, in which `*` is anything. A pattern that is only `*` is that character, as CORS has
/// it.
pub(super) fn fits(pattern: &str, text: &str) -> bool {
    let Some((front, rest)) = pattern.split_once('*').filter(|_| pattern != "*") else { return pattern == text };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(front).and_then(|text| text.strip_suffix(end));
    inner.and_then(|inner| middle.split('*').try_fold(inner, |left, part| Some(left.split_once(part)?.1))).is_some()
}
