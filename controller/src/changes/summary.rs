//! Summarizes the difference between two configurations of a fleet. It is pure.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use config::{Body, ClientVerify, Envelope, HostBody, HostName, HostTls, Kind, ResourceId};
use serde_json::Value;
use status::{Effect, EffectKind, namespace_of};
use translate::{FleetName, ObjectKind};

use super::fields::{changed_fields, changed_route_fields};
use super::routes::{Budget, Lookup, Protections, Route, RouteKey, Routes, read};

struct Summary<'a> {
    fleet: String,
    before: Lookup<'a>,
    after: Lookup<'a>,
    /// A set, because most effects are the same on both ports of a host.
    effects: BTreeSet<Effect>,
    budget: &'a Budget,
    /// The protections that are lost and gained, because many routes share theirs.
    compared: BTreeMap<[*const Protections; 2], [Vec<&'static str>; 2]>,
}

/// Compares the resources `ids`. A route is compared only with the other routes among them.
///
/// Returns `None` if that would process more than `bytes_max`.
pub(super) fn summarize(
    fleet: &FleetName,
    ids: &BTreeSet<ResourceId>,
    before: Lookup<'_>,
    after: Lookup<'_>,
    bytes_max: usize,
) -> Option<BTreeSet<Effect>> {
    let budget = &Budget(Some(bytes_max).into());
    let before = &|id: &ResourceId| before(id).filter(|bytes| budget.spend(bytes.len()));
    let after = &|id: &ResourceId| after(id).filter(|bytes| budget.spend(bytes.len()));
    let mut summary = Summary {
        fleet: fleet.to_string(),
        before,
        after,
        effects: BTreeSet::new(),
        budget,
        compared: BTreeMap::new(),
    };
    let of_kind = |kind| ids.iter().filter(move |id| id.kind == kind);
    let old = Routes::read(of_kind(Kind::Fragment), before, budget);
    let new = Routes::read(of_kind(Kind::Fragment), after, budget);
    for key in old.0.keys().chain(new.0.keys().filter(|key| !old.0.contains_key(key))) {
        summary.route(key, &old, &new);
    }
    summary.hosts(of_kind(Kind::Host));
    for id in ids.iter().filter(|id| matches!(id.kind, Kind::Listener | Kind::Pool | Kind::Certificate | Kind::Policy))
    {
        summary.shared(id);
    }
    budget.spend(0).then_some(summary.effects)
}

impl Summary<'_> {
    fn add(&mut self, kind: EffectKind, host: &str, object: &str, message: String) {
        self.effects.insert(self.effect(kind, host, object, message));
    }

    fn effect(&self, kind: EffectKind, host: &str, object: &str, message: String) -> Effect {
        Effect {
            kind,
            fleet: self.fleet.clone(),
            host: status::display_name(&host),
            object: object.to_owned(),
            message,
            spans_namespaces: kind == EffectKind::Conflict,
        }
    }

    fn route(&mut self, key: &RouteKey, old_routes: &Routes, new_routes: &Routes) {
        let old = old_routes.0.get(key);
        let new = new_routes.0.get(key);
        let Some(Route { name, object, .. }) = new.or(old).map(|route| &**route) else { return };
        // An added or removed route takes its requests from a shorter prefix, or leaves them to one.
        let [before, after] = [old_routes, new_routes].map(|routes| routes.serving(key)?.protections.as_ref());
        let [lost, gained] = before.zip(after).map(|(before, after)| self.compare(before, after)).unwrap_or_default();
        let compared = || [old_routes, new_routes].into_iter().filter_map(|routes| routes.serving(key));
        let has_other_route = compared().any(|route| namespace_of(&route.object) != namespace_of(object));
        let mut policies = compared().flat_map(|route| &route.action).flat_map(|action| &action.policies);
        let has_other_policy = policies.any(|policy| policy.namespace != namespace_of(object));
        let mut add = |kind, message: String, is_about_policies: bool| {
            let effect = self.effect(kind, &key.host, object, format!("{name}: {message}"));
            let spans_namespaces = has_other_route || is_about_policies && has_other_policy;
            self.effects.insert(Effect { spans_namespaces, ..effect });
        };
        for protection in &lost {
            add(EffectKind::ProtectionLost, format!("no longer protected by {protection}"), true);
        }
        for protection in &gained {
            add(EffectKind::Changed, format!("now protected by {protection}"), true);
        }
        let mut add = |kind, message| add(kind, message, false);
        match (old, new) {
            (None, Some(new)) => add(EffectKind::RouteAdded, format!("added, to {}", new.target)),
            (Some(old), None) => add(EffectKind::RouteRemoved, format!("removed, was {}", old.target)),
            (Some(old), Some(new)) if old.target != new.target => {
                add(EffectKind::RouteRedirected, format!("goes to {} instead of {}", new.target, old.target));
            }
            (Some(old), Some(new)) if old.action != new.action => {
                let fields = changed_route_fields(old.action.as_ref(), new.action.as_ref());
                if fields != "policies" || lost.is_empty() && gained.is_empty() {
                    add(EffectKind::Changed, format!("changed {fields}"));
                }
            }
            _ => {}
        }
    }

    fn compare(&mut self, old: &Rc<Protections>, new: &Rc<Protections>) -> [Vec<&'static str>; 2] {
        let compared = self.compared.entry([old, new].map(Rc::as_ptr)).or_insert_with(|| {
            if !self.budget.spend(8 * (old.ranges() + new.ranges())) {
                return Default::default();
            }
            [old.missing_in(new), new.missing_in(old)]
        });
        compared.clone()
    }

    fn hosts<'a>(&mut self, ids: impl Iterator<Item = &'a ResourceId>) {
        let mut ports = BTreeMap::<_, Vec<_>>::new();
        for id in ids {
            let Ok(HostName { listener, domain }) = HostName::from_name(&id.name) else { continue };
            // A name that only the fleet has is reserved or assigned, and serves nothing.
            let is_claimed = |(envelope, _): &(Envelope, Option<Body>)| {
                domain.is_any()
                    || envelope.origin.first().is_none_or(|origin| origin.kind != ObjectKind::ProxyFleet.as_str())
            };
            let [old, new] = [self.before, self.after].map(|lookup| read(lookup, id).filter(is_claimed));
            let origin = new.as_ref().or(old.as_ref()).and_then(|(envelope, _)| envelope.origin.first());
            let object = origin.map(ToString::to_string).unwrap_or_default();
            match (old, new) {
                (None, Some(_)) => {
                    ports.entry((EffectKind::HostAdded, domain, object)).or_default().push(listener.to_string())
                }
                (Some(_), None) => {
                    ports.entry((EffectKind::HostRemoved, domain, object)).or_default().push(listener.to_string())
                }
                (Some((_, Some(Body::Host(old)))), Some((_, Some(Body::Host(new))))) => {
                    self.host(domain.as_str(), &object, &old, &new)
                }
                (Some((_, Some(_))), Some((envelope, None))) => {
                    let code = envelope.disabled.map(|disabled| disabled.code).unwrap_or_default();
                    self.add(
                        EffectKind::HostRemoved,
                        domain.as_str(),
                        &object,
                        format!("host closed on {listener} ({code})"),
                    );
                }
                (Some((_, None)), Some((_, Some(_)))) => {
                    self.add(EffectKind::HostAdded, domain.as_str(), &object, format!("host reopened on {listener}"))
                }
                _ => {}
            }
        }
        for ((kind, domain, object), ports) in ports {
            let verb = if kind == EffectKind::HostAdded { "added" } else { "removed" };
            self.add(kind, domain.as_str(), &object, format!("host {verb} on {}", ports.join(", ")));
        }
    }

    fn host(&mut self, host: &str, object: &str, old: &HostBody, new: &HostBody) {
        let requires_certificate = |body: &HostBody| matches!(&body.tls, Some(HostTls::Terminate { client_auth: Some(auth), .. }) if auth.verify == ClientVerify::Required);
        if requires_certificate(old) && !requires_certificate(new) {
            self.add(EffectKind::ProtectionLost, host, object, "no longer requires client certificates".to_owned());
        }
        let passthrough = |body: &HostBody, lookup| match &body.tls {
            Some(HostTls::Passthrough { policies, .. }) => Protections::of(policies, &[], lookup),
            _ => None,
        };
        if let Some((old, new)) = passthrough(old, self.before).zip(passthrough(new, self.after)) {
            for lost in old.missing_in(&new) {
                self.add(EffectKind::ProtectionLost, host, object, format!("no longer protected by {lost}"));
            }
        }
        if old.owner != new.owner {
            let message = format!("belongs to namespace {} instead of {}", new.owner, old.owner);
            self.add(EffectKind::Conflict, host, object, message);
        } else if old != new {
            self.add(EffectKind::Changed, host, object, format!("host changed {}", changed_fields(old, new)));
        }
    }

    /// Routes and hosts show when such a resource is added or removed, so only a listener is reported then.
    fn shared(&mut self, id: &ResourceId) {
        let [old, new] = [self.before, self.after].map(|lookup| read(lookup, id).map(|(envelope, _)| envelope));
        let object = new.as_ref().or(old.as_ref()).and_then(|it| it.origin.first()).map(ToString::to_string);
        let body =
            |envelope: &Envelope| envelope.body.as_ref().and_then(|it| serde_json::from_str::<Value>(it.get()).ok());
        let what = match (&old, &new) {
            (Some(old), Some(new)) if body(old) != body(new) => {
                format!("changed {}", changed_fields(&body(old), &body(new)))
            }
            (None, Some(_)) if id.kind == Kind::Listener => "added".to_owned(),
            (Some(_), None) if id.kind == Kind::Listener => "removed".to_owned(),
            _ => return,
        };
        self.add(EffectKind::Changed, "", &object.unwrap_or_default(), format!("{} {what}", status::display_name(id)));
    }
}
