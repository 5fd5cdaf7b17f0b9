//! Explains backend selection: weights, canaries, mirrors and error pages.

use config::{
    Balancing, Body, Canary, CanaryHeader, ErrorPages, ForwardAction, Kind, MemberSource, ObjectRef, PoolBody,
    PoolName, Share, ShareChanges, SubjectAltName, UpstreamProtocol,
};
use router::{CanaryDecision, CanaryRule, Reason, RequestInfo};

use super::{Branch, Explainer, Outcome, Resources, Stage, StepResult};
use crate::output::count;

/// A pool with its resolved endpoints.
pub(super) struct Pool<'a> {
    /// The display name.
    pub(super) name: String,
    /// Empty if the pool is not live.
    pub(super) endpoints: Vec<String>,
    origin: &'a [ObjectRef],
    body: Result<&'a PoolBody, &'a str>,
}

/// A pool that may get the request, or the response that replaces it.
struct Candidate<'a> {
    /// From 0 to 1.
    share: f64,
    pool: StepResult<Pool<'a>>,
    /// The filters of this backend.
    changes: Option<&'a ShareChanges>,
}

impl Candidate<'_> {
    fn response(reason: Reason, status: u16, why: impl ToString) -> Vec<Self> {
        vec![Candidate { share: 1.0, pool: Err(Outcome::response(reason, status, why)), changes: None }]
    }
}

impl Resources {
    pub(super) fn pool(&self, name: &PoolName) -> Pool<'_> {
        let (origin, body) = self.get(Kind::Pool, name);
        let body = body.and_then(|body| if let Body::Pool(body) = body { Ok(body) } else { Err("not a pool") });
        let endpoints = body.map(|body| self.endpoints(&body.members)).unwrap_or_default();
        // A pool without an origin comes from a URL rather than a Service.
        let namespace = if origin.is_empty() { String::new() } else { format!("{}/", name.namespace) };
        Pool { name: format!("{namespace}{}:{}", name.service, name.port), endpoints, origin, body }
    }
}

impl Pool<'_> {
    /// Returns why the pool has no endpoints.
    pub(super) fn unavailable_reason(&self) -> String {
        match self.body {
            Ok(_) => format!("{} has no ready endpoint", self.name),
            Err(why) => format!("{} is not live: {why}", self.name),
        }
    }

    fn detail(&self) -> String {
        let Ok(body) = self.body else { return "not live".to_owned() };
        let members = match &body.members {
            MemberSource::Set(_) => count(self.endpoints.len(), "endpoint"),
            MemberSource::Dns { host, .. } if host.starts_with(status::OTHER_NAMESPACE) => {
                "the endpoints of another namespace are not shown".to_owned()
            }
            MemberSource::Dns { .. } => "resolved by the proxy".to_owned(),
        };
        let tls = match &body.tls {
            None => String::new(),
            Some(tls) if tls.insecure_skip_verify => ", TLS NOT verified".to_owned(),
            Some(tls) => {
                let issuer = if tls.ca_bundle.is_some() { "the configured CA" } else { "a public CA" };
                let names = tls.subject_alt_names.iter().map(|(SubjectAltName::Dns(it) | SubjectAltName::Uri(it))| it);
                let names = names.cloned().reduce(|all, name| format!("{all} or {name}"));
                format!(
                    ", TLS: requires a certificate for {} from {issuer}",
                    names.as_ref().unwrap_or(&tls.server_name)
                )
            }
        };
        format!("{members}{}{tls}", if body.protocol == UpstreamProtocol::H2 { ", HTTP/2" } else { "" })
    }

    fn forward_outcome(&self, host: &str, target: &str, instead_of: Option<Outcome>) -> Outcome {
        let pool = self.name.clone();
        let endpoints = self.endpoints.clone();
        Outcome::Forward {
            pool,
            endpoints,
            host: host.to_owned(),
            target: target.to_owned(),
            instead_of: instead_of.map(Box::new),
        }
    }
}

impl<'a> Explainer<'a> {
    /// `covered` is the length of the matched path prefix in bytes.
    pub(super) fn forward(&mut self, action: &'a ForwardAction, info: &RequestInfo<'_>, covered: usize) -> Vec<Branch> {
        let candidates = self.candidates(action, info);
        for mirror in &action.options.mirrors {
            let part = mirror.fraction.map(|(some, all)| format!(" of {some} in {all} requests")).unwrap_or_default();
            self.pool(Stage::Mirror, &mirror.pool, &format!("receives an asynchronous copy{part}"));
        }
        let pages = action
            .options
            .error_pages
            .as_deref()
            .map(|it| (it, self.pool(Stage::Errors, &it.pool, &describe_error_pages(it))));
        let pages = pages.filter(|(_, pool)| !pool.endpoints.is_empty());
        if let Err(own) = upstream(action, None, info, covered)
            && action.options.share_changes.is_empty()
        {
            return own.always();
        }
        let outcome = |candidate: StepResult<Pool<'_>>, changes| {
            let (host, target) = match upstream(action, changes, info, covered) {
                Ok(sent) => sent,
                Err(own) => return own,
            };
            let body = check_body_size(action, self.request.body_length());
            let is_empty = matches!(candidate, Err(Outcome::Response { status: 503, .. }));
            if let Some((_, pool)) = pages.as_ref().filter(|(pages, _)| pages.when_empty && is_empty) {
                return body.err().unwrap_or_else(|| pool.forward_outcome(&host, &target, candidate.err()));
            }
            match (body.and(candidate), &pages) {
                (Ok(pool), _) => pool.forward_outcome(&host, &target, None),
                (Err(own @ Outcome::Response { status, .. }), Some((pages, pool)))
                    if pages.statuses.contains(&status) =>
                {
                    pool.forward_outcome(info.authority, "/", Some(own))
                }
                (Err(own), _) => own,
            }
        };
        let branch = |Candidate { share, pool, changes }| Branch { share, outcome: outcome(pool, changes) };
        candidates.into_iter().map(branch).collect()
    }

    fn candidates(&mut self, action: &'a ForwardAction, info: &RequestInfo<'_>) -> Vec<Candidate<'a>> {
        let mut candidates = self.shares(action);
        let Some(canary) = &action.options.canary else { return candidates };
        self.record(Stage::Canary, "rule", &self.canaries.clone(), rule(canary));
        let pool = self.pool(Stage::Canary, &canary.pool, &balancing(&canary.balancing));
        let canary_share = match CanaryRule::new(&canary.rule).map(|rule| rule.decide(info)) {
            Ok(Ok(CanaryDecision::Main)) => 0.0,
            Ok(Ok(CanaryDecision::Canary)) => 1.0,
            Ok(Ok(CanaryDecision::Weighted { weight, total })) => f64::from(weight) / f64::from(total),
            Ok(Err(why)) => return Candidate::response(Reason::RegexBudget, 400, why.to_string()),
            Err(why) => return Candidate::response(Reason::NotLive, 503, why),
        };
        if pool.endpoints.is_empty() {
            return candidates;
        }
        for candidate in candidates.iter_mut() {
            candidate.share *= 1.0 - canary_share;
        }
        candidates.push(Candidate { share: canary_share, pool: Ok(pool), changes: None });
        let in_session = [&action.options.balancing, &canary.balancing].into_iter().any(
            |balancing| matches!(balancing, Balancing::Cookie(cookie) if info.cookies(&cookie.name).next().is_some()),
        );
        if in_session && !canary.rule.ignore_affinity {
            self.record(Stage::Canary, "session", &[], "the affinity cookie overrides the weights");
        } else {
            candidates.retain(|candidate| candidate.share > 0.0);
        }
        candidates
    }

    fn shares(&mut self, action: &'a ForwardAction) -> Vec<Candidate<'a>> {
        let weight = |(Share::Pool { weight, .. } | Share::Status { weight, .. }): &Share| f64::from(*weight);
        let total: f64 = action.shares.iter().map(weight).sum();
        if total <= 0.0 {
            return Candidate::response(Reason::NoBackend, 500, "all backends have weight 0");
        }
        let mut candidate = |share: &Share| match share {
            Share::Status { status, .. } => {
                Err(Outcome::response(Reason::NoBackend, *status, "the route has no usable backend"))
            }
            Share::Pool { name, .. } => match self.pool(Stage::Pool, name, &balancing(&action.options.balancing)) {
                pool if pool.endpoints.is_empty() => {
                    let reason = if pool.body.is_ok() { Reason::NoEndpoints } else { Reason::NoBackend };
                    Err(Outcome::response(reason, 503, pool.unavailable_reason()))
                }
                pool => Ok(pool),
            },
        };
        let shares = action.shares.iter().enumerate().filter(|(_, share)| weight(share) > 0.0);
        let changes = |at| action.options.share_changes.get(at);
        shares
            .map(|(at, it)| Candidate { share: weight(it) / total, pool: candidate(it), changes: changes(at) })
            .collect()
    }

    /// Looks up a pool and records it as a step.
    pub(super) fn pool(&mut self, stage: Stage, name: &PoolName, role: &str) -> Pool<'a> {
        let pool = self.resources.pool(name);
        let between = if role.is_empty() { "" } else { "; " };
        self.record(stage, &pool.name, pool.origin, format!("{}{between}{role}", pool.detail()));
        pool
    }
}

fn check_body_size(action: &ForwardAction, length: Option<u64>) -> StepResult {
    let limit = action.options.body_limit();
    if length > Some(limit) {
        return Err(Outcome::response(
            Reason::BodyTooLarge,
            413,
            format!("the body exceeds the route's limit of {limit} bytes"),
        ));
    }
    Ok(())
}

/// Returns the upstream Host header and request target.
fn upstream(
    action: &ForwardAction,
    changes: Option<&ShareChanges>,
    info: &RequestInfo<'_>,
    covered: usize,
) -> StepResult<(String, String)> {
    let options = &action.options;
    let path = changes.and_then(|it| it.path.as_ref()).or(action.path.as_ref());
    let target = router::upstream_target(path, options.query.as_ref(), info, covered)
        .map_err(|why| Outcome::response(Reason::BadRequest, 400, format!("after the rewrite: {why}")))?;
    let of_share = changes.and_then(|it| it.host.as_deref());
    let host = router::upstream_host(of_share, options.computed_host(), action.host.as_deref(), info)
        .map_err(|why| Outcome::response(Reason::BadRequest, 400, format!("invalid upstream Host: {why}")))?;
    Ok((host.as_deref().unwrap_or(info.authority).to_owned(), target.unwrap_or_else(|| info.target.to_owned())))
}

fn balancing(balancing: &Balancing) -> String {
    match balancing {
        Balancing::LeastLoaded => String::new(),
        Balancing::RoundRobin => "round robin".to_owned(),
        Balancing::Hash(_) => "consistent hashing".to_owned(),
        Balancing::Cookie(it) => format!("affinity by {} {}", if it.in_header { "header" } else { "cookie" }, it.name),
    }
}

fn rule(Canary { rule, .. }: &Canary) -> String {
    let header = rule.header.iter().map(|(name, wanted)| match wanted {
        CanaryHeader::AlwaysOrNever => format!("header {name}: always, "),
        CanaryHeader::Value(value) => format!("header {name}: {value}, "),
        CanaryHeader::Pattern(pattern) => format!("header {name} ~ {pattern}, "),
    });
    let first: String = header.chain(rule.cookie.iter().map(|name| format!("cookie {name}=always, "))).collect();
    format!("{first}weight {} of {}", rule.weight, rule.total)
}

fn describe_error_pages(pages: &ErrorPages) -> String {
    let own = if pages.only_own { " from the proxy" } else { "" };
    let statuses = pages.statuses.iter().map(|status| format!("{status}{own}"));
    let all: Vec<_> = statuses.chain(pages.when_empty.then(|| "a pool without endpoints".to_owned())).collect();
    format!("serves error pages for {}", all.join(", "))
}
