//! Explains backend selection: weights, canaries, mirrors and error pages.

use config::{
    BODY_BYTES_DEFAULT, Balancing, Body, Canary, CanaryHeader, ErrorPages, ForwardAction, Kind, MemberSource,
    ObjectRef, PoolBody, PoolName, Share, UpstreamProtocol,
};
use http::header::CONTENT_LENGTH;
use router::{CanaryDecision, CanaryRule, RequestInfo};

use super::{Branch, Onward, Outcome, Resources, Stage, Walk};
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
    pub(super) fn lack(&self) -> String {
        match self.body {
            Ok(_) => format!("{} has no ready endpoint", self.name),
            Err(why) => format!("{} is not live: {why}", self.name),
        }
    }

    fn detail(&self) -> String {
        let Ok(body) = self.body else { return "not live".to_owned() };
        let members = match &body.members {
            MemberSource::Set(_) => count(self.endpoints.len(), "endpoint"),
            MemberSource::Dns { .. } => "resolved by the proxy".to_owned(),
        };
        let tls = match &body.tls {
            None => String::new(),
            Some(tls) if tls.insecure_skip_verify => ", TLS NOT verified".to_owned(),
            Some(tls) => format!(", TLS verified as {}", tls.server_name),
        };
        format!("{members}{}{tls}", if body.protocol == UpstreamProtocol::H2 { ", HTTP/2" } else { "" })
    }

    fn gets(&self, host: &str, target: &str, instead_of: Option<Outcome>) -> Outcome {
        let (pool, endpoints) = (self.name.clone(), self.endpoints.clone());
        Outcome::Forward {
            pool,
            endpoints,
            host: host.to_owned(),
            target: target.to_owned(),
            instead_of: instead_of.map(Box::new),
        }
    }
}

impl<'a> Walk<'a> {
    /// `covered` is the length of the matched path prefix in bytes.
    pub(super) fn forward(&mut self, action: &ForwardAction, facts: &RequestInfo<'_>, covered: usize) -> Vec<Branch> {
        let legs = self.legs(action, facts);
        if let Some(mirror) = &action.options.mirror {
            self.pool(Stage::Mirror, &mirror.pool, "receives an asynchronous copy");
        }
        let pages = action.options.error_pages.as_deref().map(|it| (it, self.pool(Stage::Errors, &it.pool, &duty(it))));
        let pages = pages.filter(|(_, pool)| !pool.endpoints.is_empty());
        let (host, target) = match upstream(action, facts, covered) {
            Ok(sent) => sent,
            Err(own) => return own.always(),
        };
        let outcome = |leg: Onward<Pool<'_>>| {
            let body = body_fits(action, facts);
            let is_empty = matches!(leg, Err(Outcome::Answer { status: 503, .. }));
            if let Some((_, pool)) = pages.as_ref().filter(|(pages, _)| pages.when_empty && is_empty) {
                return body.err().unwrap_or_else(|| pool.gets(&host, &target, leg.err()));
            }
            match (body.and(leg), &pages) {
                (Ok(pool), _) => pool.gets(&host, &target, None),
                (Err(own @ Outcome::Answer { status, .. }), Some((pages, pool)))
                    if pages.statuses.contains(&status) =>
                {
                    pool.gets(facts.authority, "/", Some(own))
                }
                (Err(own), _) => own,
            }
        };
        legs.into_iter().map(|(share, leg)| Branch { share, outcome: outcome(leg) }).collect()
    }

    /// Returns each candidate pool, or the response that replaces it, with its share from 0 to 1.
    fn legs(&mut self, action: &ForwardAction, facts: &RequestInfo<'_>) -> Vec<(f64, Onward<Pool<'a>>)> {
        let mut legs = self.shares(action);
        let Some(canary) = &action.options.canary else { return legs };
        self.say(Stage::Canary, "rule", &self.canaries.clone(), rule(canary));
        let pool = self.pool(Stage::Canary, &canary.pool, &balancing(&canary.balancing));
        if pool.endpoints.is_empty() {
            return legs;
        }
        let drawn = match CanaryRule::new(&canary.rule).map(|rule| rule.decide(facts)) {
            Ok(CanaryDecision::Main) => 0.0,
            Ok(CanaryDecision::Canary) => 1.0,
            Ok(CanaryDecision::Weighted { weight, total }) => f64::from(weight) / f64::from(total),
            Err(why) => return vec![(1.0, Err(Outcome::answer(503, why)))],
        };
        legs.iter_mut().for_each(|(share, _)| *share *= 1.0 - drawn);
        legs.push((drawn, Ok(pool)));
        let in_session = [&action.options.balancing, &canary.balancing].into_iter().any(
            |balancing| matches!(balancing, Balancing::Cookie(cookie) if facts.cookies(&cookie.name).next().is_some()),
        );
        if in_session && !canary.rule.ignore_affinity {
            self.say(Stage::Canary, "session", &[], "the affinity cookie overrides the weights");
        } else {
            legs.retain(|(share, _)| *share > 0.0);
        }
        legs
    }

    fn shares(&mut self, action: &ForwardAction) -> Vec<(f64, Onward<Pool<'a>>)> {
        let weight = |(Share::Pool { weight, .. } | Share::Status { weight, .. }): &Share| f64::from(*weight);
        let total: f64 = action.shares.iter().map(weight).sum();
        if total <= 0.0 {
            return vec![(1.0, Err(Outcome::answer(500, "all backends have weight 0")))];
        }
        let mut leg = |share: &Share| match share {
            Share::Status { status, .. } => Err(Outcome::answer(*status, "the route has no usable backend")),
            Share::Pool { name, .. } => match self.pool(Stage::Pool, name, &balancing(&action.options.balancing)) {
                pool if pool.endpoints.is_empty() => Err(Outcome::answer(503, pool.lack())),
                pool => Ok(pool),
            },
        };
        action
            .shares
            .iter()
            .filter(|share| weight(share) > 0.0)
            .map(|share| (weight(share) / total, leg(share)))
            .collect()
    }

    /// Looks up a pool and records it as a step.
    pub(super) fn pool(&mut self, stage: Stage, name: &PoolName, role: &str) -> Pool<'a> {
        let pool = self.resources.pool(name);
        let between = if role.is_empty() { "" } else { "; " };
        self.say(stage, &pool.name, pool.origin, format!("{}{between}{role}", pool.detail()));
        pool
    }
}

fn body_fits(action: &ForwardAction, facts: &RequestInfo<'_>) -> Onward {
    let most = action.options.body_bytes.unwrap_or(BODY_BYTES_DEFAULT);
    let length = facts.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if most > 0 && length > Some(most) {
        return Err(Outcome::answer(413, format!("the body exceeds the route's limit of {most} bytes")));
    }
    Ok(())
}

/// Returns the upstream Host header and request target.
fn upstream(action: &ForwardAction, facts: &RequestInfo<'_>, covered: usize) -> Onward<(String, String)> {
    let options = &action.options;
    let target = router::upstream_target(action.path.as_ref(), options.query.as_ref(), facts, covered)
        .map_err(|why| Outcome::answer(400, format!("after the rewrite: {why}")))?;
    let computed = options.computed_headers.iter().rfind(|(name, _)| name == "host").map(|(_, host)| facts.text(host));
    let computed = computed.filter(|host| !host.is_empty());
    if let Some(Err(why)) = computed.as_deref().map(router::authority) {
        return Err(Outcome::answer(400, format!("invalid upstream Host: {why}")));
    }
    let host = computed.or_else(|| action.host.clone());
    Ok((host.unwrap_or_else(|| facts.authority.to_owned()), target.unwrap_or_else(|| facts.target.to_owned())))
}

fn balancing(balancing: &Balancing) -> String {
    match balancing {
        Balancing::LeastLoaded => String::new(),
        Balancing::RoundRobin => "round robin".to_owned(),
        Balancing::Hash(_) => "consistent hashing".to_owned(),
        Balancing::Cookie(cookie) => format!("affinity by cookie {}", cookie.name),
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

fn duty(pages: &ErrorPages) -> String {
    let own = if pages.only_own { " from the proxy" } else { "" };
    let statuses = pages.statuses.iter().map(|status| format!("{status}{own}"));
    let all: Vec<_> = statuses.chain(pages.when_empty.then(|| "a pool without endpoints".to_owned())).collect();
    format!("serves error pages for {}", all.join(", "))
}
