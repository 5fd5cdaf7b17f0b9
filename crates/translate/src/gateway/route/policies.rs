//! A rule gets the RoutePolicies that its fleet requires, and those of its listeners and their parents, of its route,
//! and of its own filters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::limits::POLICIES_MAX;
use config::{Domain, Level, ListenerName};

use super::{Route, Site};
use crate::cluster::FleetName;
use crate::gateway::class::GatewayClassView;
use crate::gateway::fleet::GatewayFleet;
use crate::gateway::parent::status::OwnerView;
use crate::model::{ConditionReason, Finding, HostKey};
use crate::objects::{NamespacedName, ObjectId, ObjectKind, Tenancy};
use crate::references::ReferenceView;
use crate::references::forward_settings::ForwardSettings;
use crate::references::route_policy::{Compiled, RoutePolicy, TargetPolicies};
use crate::tenancy::port_claims::ListenerId;
use crate::tenancy::port_owner::Decision;
use crate::tenancy::required_policies;

/// The maximum number of different lists of policies among the listeners of a route. Each builds all rules again.
const LISTS_MAX: usize = 32;

/// Read access to RoutePolicies.
pub(crate) trait PolicyView: ReferenceView + OwnerView + GatewayClassView {
    fn policies_of(&self, target: &ObjectId) -> Option<&TargetPolicies>;
}

/// The policies of the fleet, a listener and its parents, outermost first, or why the route cannot have them.
pub(crate) type Inherited<'a> = Result<Vec<(Level, &'a RoutePolicy)>, String>;

/// Returns the policies that target an object or a section. One more than a route can have is enough to reject it.
fn attached<'a>(view: &'a dyn PolicyView, target: &ObjectId, section: Option<&str>) -> &'a [Arc<RoutePolicy>] {
    let all = view.policies_of(target).and_then(|all| all.by_section.get(&section.map(str::to_owned)));
    all.map_or(&[], |all| &all[..all.len().min(POLICIES_MAX + 1)])
}

/// See [`TargetPolicies::missing_section`].
fn missing_section<'a>(view: &'a dyn PolicyView, target: &ObjectId) -> Option<&'a String> {
    view.policies_of(target)?.missing_section.as_ref()
}

/// Returns the policies of a listener's Gateway, of its ListenerSet and of the listener itself.
fn of_listener<'a>(view: &'a dyn PolicyView, listener: &ListenerId) -> [(Level, &'a [Arc<RoutePolicy>]); 3] {
    let gateway = ObjectId::new(ObjectKind::Gateway, listener.gateway.clone());
    let parent = &listener.parent;
    [
        (Level::Gateway, attached(view, &gateway, None)),
        (Level::ListenerSet, if *parent == gateway { &[] } else { attached(view, parent, None) }),
        (Level::Listener, attached(view, parent, Some(&listener.section.name))),
    ]
}

/// Returns the policies that a route for `host` on all of `listeners` inherits from the fleet and from them.
pub(crate) fn of_listeners<'a>(
    view: &'a dyn PolicyView,
    tenancy: &Tenancy,
    host: &Domain,
    listeners: &[ListenerId],
) -> Inherited<'a> {
    let mut all = Vec::new();
    let of_gateways = listeners.iter().flat_map(|listener| required_policies::of_gateway(tenancy, &listener.gateway));
    for name in of_gateways.chain(required_policies::of_host(tenancy, host, true)) {
        let policy = view.route_policy(&name).ok_or_else(|| required_policies::missing(&name))?;
        all.push((Level::Fleet, policy));
    }

    for listener in listeners {
        if let Some(why) = missing_section(view, &listener.parent) {
            return Err(why.clone());
        }
        for (level, policies) in of_listener(view, listener) {
            all.extend(policies.iter().map(|policy| (level, &**policy)));
        }
    }
    all.sort_by_key(|(level, _)| *level);
    Ok(unique(all.into_iter()))
}

/// The policies that a route inherits, by fleet, port and hostname of the listener.
///
/// Merged Gateways serve the route through one fragment, which gets the policies of all of them.
pub(super) struct ListenerPolicies<'a>(BTreeMap<ListenerKey<'a>, Inherited<'a>>);

type ListenerKey<'a> = (&'a FleetName, ListenerName, &'a Domain);

impl<'a> ListenerPolicies<'a> {
    pub(super) fn new(view: &'a dyn PolicyView, route: &'a Route) -> ListenerPolicies<'a> {
        // One list for each level: fleet, Gateway, ListenerSet and listener.
        let mut levels: BTreeMap<_, [Vec<(Level, &'a RoutePolicy)>; 4]> = BTreeMap::new();
        let mut errors = BTreeMap::new();
        for attachment in &route.attachments {
            for site in attachment.sites.iter().flatten() {
                let Some((fleet, port)) = attachment.fleet.as_ref().zip(site.port) else { continue };
                let key = (fleet, port, &site.host);

                let required =
                    view.gateway_fleet(fleet).into_iter().flat_map(|fleet| route.required_on(&fleet.tenancy, site));
                for name in required {
                    if let Some(policy) = view.route_policy(&name) {
                        levels.entry(key).or_default()[0].push((Level::Fleet, policy));
                    } else {
                        errors.insert(key, Err(required_policies::missing(&name)));
                    }
                }

                if let Some(why) = missing_section(view, &site.listener.parent)
                    && may_serve(view, fleet, port, site)
                {
                    errors.insert(key, Err(why.clone()));
                }

                let own = of_listener(view, &site.listener);
                // Otherwise the route's owner could place a policy first, through a Gateway that has lost the host.
                if own.iter().any(|(_, policies)| !policies.is_empty()) && may_serve(view, fleet, port, site) {
                    for (list, (level, policies)) in levels.entry(key).or_default()[1..].iter_mut().zip(own) {
                        list.extend(policies.iter().map(|policy| (level, &**policy)));
                    }
                }
            }
        }

        let lists = levels.into_iter().map(|(key, levels)| (key, unique(levels.into_iter().flatten())));
        let lists: BTreeMap<_, _> = lists.collect();
        let names =
            lists.values().map(|list| list.iter().map(|(level, policy)| (level, &policy.key)).collect::<Vec<_>>());
        if names.collect::<BTreeSet<_>>().len() > LISTS_MAX {
            let why = format!("the route's listeners have more than {LISTS_MAX} different sets of policies; split it");
            errors.extend(lists.keys().map(|key| (*key, Err(why.clone()))));
        }

        // The errors come last, so that each replaces the list of its listener.
        ListenerPolicies(lists.into_iter().map(|(key, list)| (key, Ok(list))).chain(errors).collect())
    }

    pub(super) fn of(&self, fleet: Option<&'a FleetName>, site: Option<&'a Site>) -> Inherited<'a> {
        let key = fleet.zip(site).and_then(|(fleet, site)| Some((fleet, site.port?, &site.host)));
        key.and_then(|key| self.0.get(&key)).cloned().unwrap_or(Ok(Vec::new()))
    }
}

/// Returns whether a listener gets the requests for any hostname of the route.
fn may_serve(view: &dyn PolicyView, fleet: &FleetName, port: ListenerName, site: &Site) -> bool {
    site.hostnames.iter().any(|(domain, _)| {
        let owner = view.port_owner(&HostKey { fleet: fleet.clone(), domain: domain.clone() }, port);
        owner.and_then(|owner| owner.listeners.get(&site.listener)).is_some_and(Decision::holds_host)
    })
}

/// Keeps the first position of each policy, and its most specific level.
fn unique<'a>(policies: impl Iterator<Item = (Level, &'a RoutePolicy)>) -> Vec<(Level, &'a RoutePolicy)> {
    let mut unique: Vec<(Level, &RoutePolicy)> = Vec::new();
    for (level, policy) in policies {
        match unique.iter_mut().find(|(_, earlier)| earlier.key == policy.key) {
            Some((earlier, _)) => *earlier = level,
            None => unique.push((level, policy)),
        }
        if unique.len() > POLICIES_MAX {
            break;
        }
    }
    unique
}

/// What the policies of a rule depend on, apart from the rule.
#[derive(Clone, Copy)]
pub(super) struct PolicyContext<'a> {
    pub(super) view: &'a dyn PolicyView,
    pub(super) route: &'a ObjectId,
    pub(super) fleet: Option<&'a GatewayFleet>,
    pub(super) inherited: Result<&'a [(Level, &'a RoutePolicy)], &'a str>,
}

/// A valid policy of a rule.
pub(super) struct BoundPolicy<'a> {
    pub(super) key: &'a NamespacedName,
    pub(super) compiled: Arc<Compiled>,
    /// Whether the fleet, the listener or one of its parents has it.
    pub(super) is_inherited: bool,
    /// The most specific level that has it.
    pub(super) level: Level,
}

impl BoundPolicy<'_> {
    /// Returns whether the route or the rule has it. `noAuthPaths` then does not apply.
    pub(super) fn is_own(&self) -> bool {
        self.level >= Level::Route
    }

    pub(super) fn forwarding(&self) -> (Level, &ForwardSettings) {
        (self.level, &self.compiled.forwarding)
    }
}

impl<'a> PolicyContext<'a> {
    /// Returns the policies of the rule at `field`, outermost first. `references` are its ExtensionRef filters, each
    /// with its field. Fails if any policy is missing or invalid.
    pub(super) fn bind(
        self,
        field: &str,
        rule_name: Option<&str>,
        references: &[(String, NamespacedName)],
    ) -> Result<Vec<BoundPolicy<'a>>, Finding<ConditionReason>> {
        let invalid = |field: &str, why: String| Finding::new(ConditionReason::PolicyInvalid, field, why);
        let inherited = self.inherited.map_err(|why| invalid(field, why.to_owned()))?;
        if let Some(why) = missing_section(self.view, self.route) {
            return Err(invalid(field, why.clone()));
        }

        let mut all: Vec<_> = inherited.iter().map(|(level, policy)| (field, *policy, *level)).collect();
        let of_rule = rule_name.map_or(&[][..], |name| attached(self.view, self.route, Some(name)));
        all.extend(attached(self.view, self.route, None).iter().map(|policy| (field, &**policy, Level::Route)));
        all.extend(of_rule.iter().map(|policy| (field, &**policy, Level::Rule)));
        for (field, key) in references {
            let Some(policy) = self.view.route_policy(key) else {
                let missing = Finding::missing(ObjectKind::RoutePolicy, key).so("create it");
                return Err(missing.for_condition(ConditionReason::PolicyNotFound, field));
            };
            all.push((field, policy, Level::Filter));
        }

        // A policy that applies twice keeps its first position, and takes its most specific level.
        let no_fleet = Tenancy::default();
        let mut bound: Vec<BoundPolicy<'a>> = Vec::new();
        for (field, policy, level) in all {
            if let Some(earlier) = bound.iter_mut().find(|earlier| *earlier.key == policy.key) {
                earlier.level = level;
                continue;
            }
            if bound.len() == POLICIES_MAX {
                return Err(invalid(field, format!("more than {POLICIES_MAX} policies apply; remove some")));
            }

            let tenancy = self.fleet.map_or(&no_fleet, |fleet| &fleet.tenancy);
            let compiled = policy.bind(&self.route.key().namespace, tenancy);
            let compiled = compiled.map_err(|finding| finding.for_condition(ConditionReason::PolicyInvalid, field))?;
            bound.push(BoundPolicy { key: &policy.key, compiled, is_inherited: level < Level::Route, level });
        }
        Ok(bound)
    }
}
