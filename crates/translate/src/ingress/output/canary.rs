//! A main Ingress decides on the canaries of its routes, and each canary reports those decisions.

use std::collections::BTreeSet;

use config::{Balancing, Canary, FragmentName, Kind, ResourceId, Template};

use super::Work;
use super::site::Site;
use crate::collections::Map;
use crate::ingress::canary::{Answer, Bid};
use crate::ingress::object_ref;
use crate::ingress::parse::Route;
use crate::ingress::path_claims::PathKind;
use crate::model::{Finding, host_ids, reasons, shorten};
use crate::objects::NamespacedName;
use crate::references::backend::Target;

impl Work<'_> {
    /// Decides on every candidate for a route whose backend is `main` and whose upstream Host is `host`.
    pub(super) fn canary(
        &mut self,
        site: Site<'_>,
        route: &Route,
        main: Option<&Target>,
        host: Option<&Template>,
    ) -> Option<Box<Canary>> {
        let mut taken: Option<(&NamespacedName, Canary)> = None;
        for bid in self.view.bids(site.key, route, &self.parsed.key.namespace) {
            let answer = if !self.parsed.annotations.access.includes(&bid.canary.annotations.access) {
                Answer::Unguarded
            } else if main == Some(&bid.target) {
                Answer::SameService
            } else if let Some((first, _)) = taken {
                Answer::Second(first.clone())
            } else {
                let (_, canary) = taken.insert((&bid.canary.key, self.take(bid, route, host)?));
                self.canaries.insert(object_ref(&bid.canary.key));
                let fragment = FragmentName { source: object_ref(&self.parsed.key), domain: site.name.clone() };
                let own = [(Kind::Fragment, fragment.to_name()), (Kind::Pool, canary.pool.to_name())];
                let hosts = host_ids(&site.key.with(site.name), &site.host.listeners);
                Answer::Taken([hosts, own.map(|(kind, name)| ResourceId { kind, name })].concat())
            };
            self.answers.or_default(bid.canary.key.clone()).insert((bid.at, site.name.clone()), answer);
        }
        taken.map(|(_, canary)| Box::new(canary))
    }

    fn take(&mut self, bid: &Bid, route: &Route, host: Option<&Template>) -> Option<Canary> {
        let rule = bid.canary.annotations.routing.canary.clone()?;
        let [own, main] = [&*bid.canary, self.parsed].map(|parsed| &parsed.annotations.upstream.options.balancing);
        // Without a cookie, a session that starts on the canary would be reassigned on every request.
        let inherits = matches!(main, Balancing::Cookie(_)) && !matches!(own, Balancing::Cookie(_));
        let mut balancing = if inherits && !rule.ignore_affinity { main } else { own }.clone();
        super::forward::cookie_path(route, &mut balancing);
        Some(Canary { pool: self.pool(&bid.target, host), balancing, rule })
    }

    /// Reports the result of each route of a canary.
    pub(super) fn shadows(&mut self) {
        let parsed = self.parsed;
        if parsed.shadows.is_empty() {
            self.unused("spec.rules".to_owned(), "it has no paths; add those of the main Ingress");
        }
        let (mut answered, mut unguarded) = (BTreeSet::new(), BTreeSet::new());
        for (main, answers) in self.view.answers(&parsed.key).into_iter().flat_map(Map::iter) {
            for ((at, _), answer) in answers {
                let Some((_, route)) = parsed.shadows.get(*at) else { continue };
                let field = route.field.to_string();
                answered.insert(*at);
                match answer {
                    Answer::Taken(resources) => self.resources.extend(resources.iter().cloned()),
                    Answer::Second(first) => {
                        self.unused(field, &format!("the path already has the canary {first}; remove one"))
                    }
                    Answer::SameService => self
                        .unused(field, &format!("Ingress {main} has the same Service and port; use another backend")),
                    Answer::Unguarded => drop(unguarded.insert((field, main))),
                }
            }
        }
        unguarded.into_iter().for_each(|(field, main)| self.unguarded(field, main));
        for (at, (domain, route)) in parsed.shadows.iter().enumerate() {
            if self.backend(route).is_some() && !answered.contains(&at) {
                let what = match route.kind {
                    PathKind::Default => "to a default backend".to_owned(),
                    _ => format!("{:?} with that path type", shorten(route.written())),
                };
                let namespace = &parsed.key.namespace;
                let why = format!(
                    "no Ingress in namespace {namespace} forwards {what} on host {domain}; create or fix the main Ingress"
                );
                self.unused(route.field.to_string(), &why);
            }
        }
    }

    fn unused(&mut self, field: String, why: &str) {
        self.lost = true;
        self.say(Finding::warning(reasons::CANARY_UNUSED, field, format!("the canary receives no requests: {why}")));
    }

    fn unguarded(&mut self, field: String, main: &NamespacedName) {
        let why = format!("only the access control of Ingress {main} is enforced; use the same annotations on both");
        if self.resources.is_empty() {
            self.barred = true;
            self.say(Finding::warning(reasons::REJECTED, field, format!("the canary is not served: {why}")));
        } else {
            self.unused(field, &why);
        }
    }
}
