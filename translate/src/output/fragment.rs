//! The fragment of an Ingress on one host: what it claims there, with or without a body.

use std::collections::BTreeSet;

use config::{
    Action, Body, Claims, Envelope, FragmentBody, FragmentName, Kind, ListenerName, Match, PathMatch, Resource,
    ResourceId, State, Withheld,
};

use super::{Work, reference, shorten};
use crate::annotations::Refusal;
use crate::claims::HostKey;
use crate::host::HostState;
use crate::outcome::{Finding, reasons};
use crate::parse::DomainClaim;
use crate::world::FleetSettings;

/// From these sizes on it is checked whether a fragment still loads; below them it always does.
const LARGE_BYTES: usize = 256 << 10;
const LARGE_ROUTES: usize = 1_000;

/// The longest path that is claimed as it is written instead of one that is too long to travel, in bytes.
const CLAIMABLE_BYTES: usize = 4 << 10;

impl Work<'_> {
    pub(super) fn fragment(&mut self, key: &HostKey, claim: &DomainClaim, host: &HostState, settings: &FleetSettings) {
        let parsed = self.parsed;
        let claimant = parsed.claimant(claim);
        let source = reference(&parsed.key);
        let mut listeners = vec![ListenerName::tcp(settings.http_port), ListenerName::tcp(settings.https_port)];
        listeners.sort();
        listeners.dedup();
        let mut matches: Vec<Match> = claim.routes.iter().map(|route| route.to_match(&claimant)).collect();
        let mut faulty = BTreeSet::new();
        for (i, one) in matches.iter_mut().enumerate() {
            let route = &claim.routes[i];
            let field = || format!("{}.path", route.field);
            if let Some(why) = &route.fault {
                let message = format!(
                    "no request can match it: {}; what is below {:?} answers 503 where no other path claims it",
                    shorten(why),
                    shorten(&route.path)
                );
                self.say(Finding::warning(reasons::PATH_INVALID, field(), message));
                faulty.insert(i);
            }
            if let Err(why) = config::check_match(one) {
                self.say(Finding::warning(
                    reasons::PATH_INVALID,
                    field(),
                    format!("{}; what is below it answers 503", shorten(&why)),
                ));
                // The nearest path above it that can be claimed, with the same key.
                one.path = PathMatch::Prefix(claimable(&route.path));
                faulty.insert(i);
            }
        }
        let frame = Claims { listeners, host: key.domain.clone(), matches: Vec::new() };
        let claims = Claims { matches, ..frame.clone() };
        let name = FragmentName { source: source.clone(), domain: key.domain.clone() };
        let id = ResourceId { kind: Kind::Fragment, name: name.to_name() };
        let resource = if let Some(Refusal { annotation, why }) = self.refusals().next() {
            self.lost = true;
            let message = format!("{annotation}: {why}");
            let reason = Withheld { code: "AnnotationRefused".to_owned(), message };
            Envelope::without_body(id.clone(), vec![source], Some(claims), reason)
        } else {
            let actions = claim.routes.iter().enumerate().map(|(i, route)| {
                // A route with a fault has no path to lose.
                self.lost |= route.fault.is_none() && !self.contest(key, claim, route);
                let mut action = self.route(route, host);
                if faulty.contains(&i) {
                    self.lost = true;
                    action.action = Action::Respond(503);
                }
                action
            });
            let actions = actions.collect();
            Envelope::with_body(id.clone(), vec![source], Some(claims), &Body::Fragment(FragmentBody { actions }))
        };
        let resource = self.within_bounds(resource, claim, frame);
        self.resources.insert(id.clone());
        self.fragments.insert(id, resource);
    }

    /// What would not load is withheld, so that the rest of the configuration does. Only very large Ingresses come here.
    fn within_bounds(&mut self, resource: Resource, claim: &DomainClaim, frame: Claims) -> Resource {
        if resource.bytes.len() < LARGE_BYTES && claim.routes.len() < LARGE_ROUTES {
            return resource;
        }
        let (why, claims) = match config::load(resource.id.clone(), &resource.bytes) {
            Ok(loaded) => match loaded.state {
                State::NotLive { message, .. } => (message, loaded.claims),
                State::Live(_) | State::Withheld(_) => return resource,
            },
            Err(error) => (error.to_string(), None),
        };
        self.lost = true;
        let message = format!(
            "too many or too long paths on this host, so all of them answer 503; use several Ingresses ({})",
            shorten(&why)
        );
        self.say(Finding::warning(reasons::TOO_LARGE, claim.field.to_string(), message.clone()));
        let claims = claims.unwrap_or_else(|| {
            let claimant = self.parsed.claimant(claim);
            let everything = claim.routes.first().map(|route| {
                let mut one = route.to_match(&claimant);
                (one.path, one.key.rank) = (PathMatch::Prefix("/".to_owned()), vec![1, 1]);
                one
            });
            Claims { matches: everything.into_iter().collect(), ..frame }
        });
        let reason = Withheld { code: "TooLarge".to_owned(), message };
        Envelope::without_body(resource.id, vec![reference(&self.parsed.key)], Some(claims), reason)
    }
}

/// The longest path above one that cannot be claimed: cut at a slash, so that it covers it.
fn claimable(path: &str) -> String {
    let mut end = path.len().min(CLAIMABLE_BYTES);
    while !path.is_char_boundary(end) {
        end -= 1;
    }
    match path[..end].rfind('/') {
        Some(slash) if slash > 0 && path.starts_with('/') => path[..slash].trim_end_matches('/').to_owned(),
        _ => "/".to_owned(),
    }
}
