//! The last stage of a route builds its fragments and its status for each parent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Claims, Domain, FragmentName, Kind, ListenerName, Resource, ResourceId};

use super::backend::{Backends, ClientCertificate, Traffic};
use super::fragment::{self, Content, Extent};
use super::matches::RouteMatches;
use super::policies::{Inherited, ListenerPolicies, PolicyContext, PolicyView};
use super::rule::{self, Rules};
use super::spec::RouteSpec;
use super::{Attachment, Route, Site, stream, unknown_parents};
use crate::cluster::FleetName;
use crate::collections::SmallSet;
use crate::gateway::backend_tls::TlsPolicyView;
use crate::gateway::class::GatewayClassView;
use crate::gateway::parent::listener::hostname;
use crate::model::{
    BackendRef, Condition, ConditionReason, Draft, DraftParts, Finding, GatewayStatus, HostKey, ParentDraft, Reason,
    Severity, SharedResources, condition,
};
use crate::objects::{NamespacedName, ObjectId, ObjectKind};
use crate::references::route_policy::{redirect_uri_note, route_policy_resource};
use crate::tenancy::owner::Conflict;
use crate::tenancy::port_claims::{ListenerMode, Section};
use crate::tenancy::port_owner::{Decision, PortOwner};
use crate::tenancy::required_policies;

/// Read access to the results of all earlier stages.
pub(crate) trait RouteView: TlsPolicyView + PolicyView + GatewayClassView {
    fn client_certificate(&self, gateway: &NamespacedName) -> ClientCertificate;
}

/// The translation of one route, without the bodies of its fragments.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RouteOutput {
    pub(crate) fragments: SmallSet<(FleetName, ResourceId)>,
    /// The resources that the fragments refer to.
    pub(crate) shared: Box<[(FleetName, SharedResources)]>,
    /// All resolved Service ports, served or not.
    pub(crate) backends: SmallSet<BackendRef>,
    /// The listeners whose `attachedRoutes` count the route, by parent and position.
    pub(crate) attached: SmallSet<(ObjectId, Section)>,
    /// BackendTLSPolicies, each with a Gateway through which the route uses one of its Services.
    pub(crate) ancestors: Box<[(NamespacedName, NamespacedName)]>,
    pub(crate) draft: Arc<Draft>,
}

/// The fragments of a route, each with its fleet.
pub(crate) type Fragments = Vec<(FleetName, Resource)>;

/// The rules and references of a route for the listeners that agree on fleet, client certificate, passthrough and
/// policies.
struct Variant<'a> {
    key: (Option<&'a FleetName>, ClientCertificate, bool, Inherited<'a>),
    rules: Rules,
    backends: Backends<'a>,
}

/// A slot, why it is closed, and the state of its port.
type DecidedSlot<'a> = (Slot<'a>, Option<String>, &'a PortOwner);

/// Identifies what one fragment may hold: the fleet, the hostname of the listener, the hostname served, and the port.
type Slot<'a> = (&'a FleetName, &'a Domain, &'a Domain, ListenerName);

/// How a route is served in a slot.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Placement {
    /// Why requests get 503. A served placement sorts first.
    closed: Option<String>,
    variant: usize,
    precedence: u32,
    is_exclusive: bool,
    /// See [`Claims::trusted`].
    trusted: BTreeSet<String>,
    is_shared: bool,
}

struct Builder<'a> {
    view: &'a dyn RouteView,
    route: &'a Route,
    spec: RouteSpec<'a>,
    policies: ListenerPolicies<'a>,
    variants: Vec<Variant<'a>>,
    /// By whether the route is admitted, so that regexes are parsed once.
    matches: BTreeMap<bool, RouteMatches>,
    placements: BTreeMap<Slot<'a>, Placement>,
    findings: Vec<Finding>,
}

/// `findings` are added to those of the route.
pub(crate) fn output(view: &dyn RouteView, route: &Route, findings: Vec<Finding>) -> Option<(RouteOutput, Fragments)> {
    let spec = route.spec()?;
    let policies = ListenerPolicies::new(view, route);
    let mut builder = Builder {
        view,
        route,
        spec,
        policies,
        variants: Vec::new(),
        matches: BTreeMap::new(),
        placements: BTreeMap::new(),
        findings,
    };
    builder.report_spec();
    for policy in route.required_policies(|fleet| view.gateway_fleet(fleet)) {
        builder.findings.push(Finding::note(Reason::PolicyRequired, "spec", required_policies::applied(&policy)));
    }
    let placed = route.attachments.iter().map(|attachment| {
        let sites = attachment.sites.iter().flatten().map(Some).chain(attachment.sites.is_err().then_some(None));
        let variants: BTreeSet<_> = sites.map(|site| builder.variant(attachment, site)).collect();
        (attachment, variants, builder.place(attachment))
    });
    let placed: Vec<_> = placed.collect();
    let (extent, too_large) = builder.limit_size();
    let mut parents = Vec::new();
    let mut attached = BTreeSet::new();
    let mut ancestors = BTreeSet::new();
    for (attachment, variants, outcome) in placed {
        let outcome = outcome.and_then(|placed| too_large.clone().map_or(Ok(placed), Err));
        let variants = || variants.iter().map(|at| &builder.variants[*at]);
        if let Ok(placed) = &outcome {
            attached
                .extend(placed.sites.iter().map(|site| (site.listener.parent.clone(), site.listener.section.clone())));
            let policies = variants().flat_map(|variant| &variant.backends.policies);
            ancestors.extend(policies.map(|policy| (policy.clone(), attachment.gateway.clone())));
        }
        let dropped = if outcome.is_ok() { variants().find_map(|variant| variant.rules.dropped.first()) } else { None };
        let dropped = dropped.map(|problem| {
            let condition = problem.condition("PartiallyInvalid");
            Condition { status: true, message: format!("Dropped Rule: {}", condition.message).into(), ..condition }
        });
        let unresolved = variants().find_map(|variant| variant.backends.unresolved.first());
        let always = [condition("Accepted", outcome.as_ref().err()), condition("ResolvedRefs", unresolved)];
        let policies = variants().flat_map(|variant| &variant.backends.route_policies);
        let affected = if outcome.is_ok() { Condition::affected(&route.id.key().namespace, policies) } else { None };
        let conditions = always.into_iter().chain(dropped).chain(affected).collect();
        parents.push((attachment, ParentDraft::share(conditions), outcome));
    }

    let (fragments, ids) = builder.fragments(extent);
    let reason =
        if parents.iter().all(|(.., outcome)| outcome.is_err()) { Reason::Rejected } else { Reason::NotAttached };
    let mut drafts = Vec::with_capacity(parents.len());
    for (attachment, conditions, outcome) in parents {
        builder.findings.extend(outcome.as_ref().err().map(|problem| problem.for_event(reason)));
        let slots = outcome.map(|placed| placed.slots).unwrap_or_default();
        let served = slots.iter().map(|slot| &builder.placements[slot]).filter(|one| one.closed.is_none());
        let served: BTreeSet<_> = served.map(|one| one.variant).collect();
        let mut resources: BTreeSet<_> = served.iter().flat_map(|at| builder.variants[*at].resources()).collect();
        for slot @ (fleet, host, _, port) in slots {
            let listener = ResourceId { kind: Kind::Listener, name: port.to_name() };
            let host = HostKey { fleet: fleet.clone(), domain: host.clone() }.resource_id(port);
            resources.extend([listener, host, ids[&slot].clone()]);
        }
        let reference = spec.0.parents()?[attachment.index].clone();
        let fleet = attachment.fleet.clone();
        drafts.push(ParentDraft { reference, conditions, fleet, resources: resources.into_iter().collect() });
    }
    let Builder { variants, placements, mut findings, .. } = builder;
    let served: BTreeSet<_> = placements.values().filter(|one| one.closed.is_none()).map(|one| one.variant).collect();
    let shared =
        served.iter().filter_map(|at| Some((variants[*at].key.0?.clone(), variants[*at].rules.shared.clone())));
    for variant in variants.iter() {
        findings.extend(variant.findings());
    }
    for login in served.iter().flat_map(|at| &variants[*at].backends.logins) {
        findings.push(redirect_uri_note(login, placements.keys().map(|(_, _, host, _)| host.as_str())));
    }
    let parts = DraftParts {
        generation: spec.0.metadata.generation,
        findings,
        conditions: Vec::new(),
        is_refused: served.is_empty(),
        fleets: drafts.iter().filter_map(|parent| parent.fleet.clone()).collect(),
        status: GatewayStatus::Route(drafts),
    };
    let output = RouteOutput {
        fragments: fragments.iter().map(|(fleet, resource)| ((fleet.clone(), resource.id.clone()), ())).collect(),
        shared: shared.collect(),
        backends: variants.iter().flat_map(|variant| &variant.backends.ports).map(|port| (port.clone(), ())).collect(),
        attached: attached.into_iter().map(|listener| (listener, ())).collect(),
        ancestors: ancestors.into_iter().collect(),
        draft: parts.finish(),
    };
    Some((output, fragments))
}

impl Variant<'_> {
    /// Returns its part of [`Draft::resources`], possibly with duplicates.
    fn resources(&self) -> impl Iterator<Item = ResourceId> {
        self.rules.shared.ids().chain(self.backends.route_policies.iter().map(route_policy_resource))
    }

    fn findings(&self) -> impl Iterator<Item = Finding> {
        let is_dropped = |problem: &&Finding<ConditionReason>| {
            self.rules.dropped.iter().any(|dropped| dropped.field == problem.field)
        };
        let unresolved = self.backends.unresolved.iter().filter(move |problem| !is_dropped(problem));
        let dropped = self.rules.dropped.iter().map(|problem| problem.for_event(Reason::RuleInvalid));
        dropped
            .chain(unresolved.map(|problem| problem.for_event(Reason::ReferenceInvalid)))
            .chain(self.backends.findings.iter().cloned())
    }
}

/// Where a route is attached through one `parentRef`.
#[derive(Default)]
struct Placed<'a> {
    sites: Vec<&'a Site>,
    slots: Vec<Slot<'a>>,
}

impl<'a> Builder<'a> {
    fn report_spec(&mut self) {
        for (at, text) in self.spec.0.hostnames().unwrap_or_default().iter().enumerate() {
            let problem = hostname(text).err().map(|why| Finding::unsupported(format!("spec.hostnames[{at}]"), why));
            self.findings.extend(problem.map(|problem| problem.so("it is ignored").for_event(Reason::HostInvalid)));
        }
        if self.spec.uses_default_gateways() {
            let message = "ignored: default Gateways are not supported; name the Gateway in parentRefs";
            self.findings.push(Finding::note(Reason::FieldIgnored, "spec.useDefaultGateways", message));
        }
        if self.view.controller_settings().builtin_classes {
            self.findings.extend(unknown_parents::findings(self.route, self.spec));
        }
    }

    /// Returns the position of the variant for a parent and its listener, which is built on first use.
    fn variant(&mut self, attachment: &'a Attachment, site: Option<&'a Site>) -> usize {
        let view = self.view;
        let route = self.spec.0;
        let certificate = attachment.has_client_certificate.then(|| view.client_certificate(&attachment.gateway));
        let is_passthrough = site.is_some_and(|site| site.mode == ListenerMode::TlsPassthrough);
        let inherited = self.policies.of(attachment.fleet.as_ref(), site);
        let key = (attachment.fleet.as_ref(), certificate.flatten(), is_passthrough, inherited);
        self.variants.iter().position(|variant| variant.key == key).unwrap_or_else(|| {
            let fleet = key.0.and_then(|fleet| view.gateway_fleet(fleet));
            let external_names = fleet.map(|fleet| &fleet.tenancy.external_names);
            let mut backends = Backends::new(view, &self.route.id, key.1.clone(), external_names);
            let traffic = match route.kind() {
                ObjectKind::UdpRoute => Traffic::Udp,
                _ if is_passthrough => Traffic::Passthrough,
                _ => Traffic::Tcp,
            };
            let context = PolicyContext {
                view,
                route: &self.route.id,
                fleet,
                inherited: key.3.as_deref().map_err(String::as_str),
            };
            let rules = match route.stream_rules() {
                Some(specs) => stream::build(&mut backends, route, specs, traffic, context),
                None => {
                    let has_claims =
                        self.route.attachments.iter().any(|it| it.fleet == attachment.fleet && it.sites.is_ok());
                    let is_admitted = has_claims && attachment.refusal.is_none();
                    let matches =
                        self.matches.entry(is_admitted).or_insert_with(|| RouteMatches::of(self.spec, is_admitted));
                    rule::build(&mut backends, self.spec, matches, context)
                }
            };
            self.variants.push(Variant { key, rules, backends });
            self.variants.len() - 1
        })
    }

    /// Places the route on the listeners of one parent. Fails if the parent does not accept it.
    fn place(&mut self, attachment: &'a Attachment) -> Result<Placed<'a>, Finding<ConditionReason>> {
        let field = format!("spec.parentRefs[{}]", attachment.index);
        let rejection = self.rejection(attachment, &field);
        let mut placed = Placed::default();
        let mut conflicts = Vec::new();
        let first = self.findings.len();
        for site in attachment.sites.as_ref().map_err(|problem| Finding::clone(problem))? {
            let before = conflicts.len();
            let variant = self.variant(attachment, Some(site));
            for (domain, precedence) in &site.hostnames {
                match self.decide(attachment.fleet.as_ref(), site, domain, &field) {
                    Ok(Some((slot, closed, owner))) => {
                        let is_exclusive = owner.is_exclusive && *domain != site.host;
                        let trusted =
                            if is_exclusive { self.route.fallthrough_namespaces(site, owner) } else { BTreeSet::new() };
                        let closed = rejection.as_ref().map(|problem| problem.message.to_string()).or(closed);
                        let new = Placement {
                            closed,
                            variant,
                            precedence: *precedence,
                            is_exclusive,
                            trusted,
                            is_shared: owner.is_shared,
                        };
                        // Merged Gateways may both admit the route.
                        let placement = self.placements.entry(slot).or_insert_with(|| new.clone());
                        *placement = new.min(placement.clone());
                        placed.slots.push(slot);
                    }
                    Ok(None) => {}
                    Err(conflict) => conflicts.push(conflict),
                }
            }
            if conflicts.len() - before < site.hostnames.len() {
                placed.sites.push(site);
            }
        }
        let refusal =
            if placed.sites.is_empty() && !conflicts.is_empty() { Some(conflicts.remove(0)) } else { rejection };
        if refusal.is_none()
            && placed.slots.is_empty()
            && conflicts.is_empty()
            && self.findings[first..].iter().all(|one| one.severity == Severity::Note)
        {
            let message =
                "the route gets no traffic, because more specific listeners take all its hostnames; attach it to them";
            self.findings.push(Finding::warning(Reason::HostConflict, &field, message));
        }
        self.findings.extend(conflicts.iter().map(|conflict| conflict.for_event(Reason::HostConflict)));
        refusal.map_or(Ok(placed), Err)
    }

    /// Returns why the fleet rejects the whole route. It keeps its claims.
    fn rejection(&self, attachment: &Attachment, field: &str) -> Option<Finding<ConditionReason>> {
        let refusal = attachment.refusal.as_ref().map(|problem| (problem.reason, problem.message.to_string()));
        let over_budget = refusal.as_ref().map(|(reason, why)| (*reason, why.as_str()));
        let fleet = self.view.gateway_fleet(attachment.fleet.as_ref()?)?;
        let invalid = fleet.closed.as_deref().map(|why| (ConditionReason::FleetInvalid, why));
        let is_exempt = || fleet.tenancy.global_auth_opt_out.contains(&self.route.id.key().namespace);
        let unauthenticated = (self.spec.is_stream() && fleet.policies.has_auth() && !is_exempt()).then_some((
            ConditionReason::AuthenticationRequired,
            "the fleet's globalAuth cannot be enforced without HTTP; ask the fleet owner to add the namespace to \
             spec.settings.tenancy.globalAuthOptOut",
        ));
        let (reason, why) = over_budget.or(invalid).or(unauthenticated)?;
        Some(Finding::new(reason, field, why).so(&format!("the route {} until this is fixed", self.spec.refusal())))
    }

    /// Decides one hostname on one listener. Returns `None` if the route is accepted but gets no requests there.
    fn decide(
        &mut self,
        fleet: Option<&'a FleetName>,
        site: &'a Site,
        domain: &'a Domain,
        field: &str,
    ) -> Result<Option<DecidedSlot<'a>>, Finding<ConditionReason>> {
        let parent = &site.listener.parent;
        let listener = format_args!("listener {:?} of {} {}", site.listener.section.name, parent.kind(), parent.key());
        let not_served = || format!("{listener} is not served; see its status");
        let decided = fleet.zip(site.port).and_then(|(fleet, port)| {
            let key = HostKey { fleet: fleet.clone(), domain: domain.clone() };
            let owner = self.view.port_owner(&key, port)?;
            Some(((fleet, &site.host, domain, port), key, owner, owner.listeners.get(&site.listener)?))
        });
        let Some((slot, key, owner, decision)) = decided else {
            self.findings.push(Finding::warning(Reason::ListenerInvalid, field, not_served()));
            return Ok(None);
        };
        let (subject, other) = if site.mode.has_hostname() {
            (format!("{} on {listener}", key.describe()), "another hostname")
        } else {
            (format!("the port of {listener}"), "another port")
        };
        let taken =
            |why: String| Finding::new(ConditionReason::HostnameConflict, field, format!("{subject} is taken: {why}"));
        let refused = |conflict: &Conflict| match conflict.solver_fix() {
            Some(fix) if self.route.is_solver() => taken(format!("{conflict}; {fix}")),
            _ => taken(format!("{conflict}; use {other}")),
        };
        let own = &self.route.id;
        let namespace = &*own.key().namespace;
        match decision {
            Decision::Lost(Conflict::Older(winner)) if winner == parent => {
                self.findings.push(Finding::warning(Reason::ListenerInvalid, field, not_served()));
                Ok(None)
            }
            Decision::Lost(conflict @ Conflict::Older(winner))
                if winner.kind() == ObjectKind::Ingress
                    && winner.key().namespace == namespace
                    && !self.route.is_solver() =>
            {
                Err(taken(format!("{conflict}; remove the host from the Ingress to move it to this route")))
            }
            Decision::Lost(conflict) => Err(refused(conflict)),
            Decision::Isolated(by) => {
                if let Some(winner) = owner.listener()
                    && ![namespace, site.listener.namespace()].contains(&winner.claim.namespace())
                {
                    return Err(refused(&Conflict::Older(winner.claim.source.clone())));
                }
                let other = HostKey { domain: by.clone(), ..key.clone() }.describe();
                let message = format!("{listener} gets no traffic for {}, because another has {other}", key.describe());
                self.findings.push(Finding::note(Reason::HostConflict, field, message));
                Ok(None)
            }
            _ if !self.view.serves_routes(&key, slot.3, namespace) => Err(refused(&owner.refusal)),
            // The route is accepted and counted, but only one gets traffic (GEP-2644, GEP-2645).
            _ if owner.stream_route.as_ref().is_some_and(|winner| winner != own) => {
                let winner = owner.stream_route.as_ref().unwrap_or(own);
                let message = format!(
                    "{} {} takes precedence for {subject}, so this route gets no traffic there; use {other}",
                    winner.kind(),
                    winner.key()
                );
                self.findings.push(Finding::warning(Reason::HostConflict, field, message));
                Ok(None)
            }
            _ => {
                let closed = (*decision != Decision::Serves).then(not_served);
                self.findings.extend(closed.iter().map(|why| Finding::warning(Reason::ListenerInvalid, field, why)));
                Ok(Some((slot, closed, owner)))
            }
        }
    }

    /// Returns the ports that one fragment serves, by fleet, hostname of the listener, hostname and placement.
    fn groups(&self) -> BTreeMap<(&'a FleetName, &'a Domain, &'a Domain, &Placement), Vec<ListenerName>> {
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ((fleet, host, domain, port), placement) in &self.placements {
            groups.entry((*fleet, *host, *domain, placement)).or_default().push(*port);
        }
        groups
    }

    /// Closes all placements if the fragments are too large.
    fn limit_size(&mut self) -> (Extent, Option<Finding<ConditionReason>>) {
        let mut counts: Vec<_> = self.variants.iter().map(|variant| (&variant.rules, 0)).collect();
        self.groups().keys().for_each(|(.., placement)| counts[placement.variant].1 += 1);
        counts.retain(|(_, count)| *count > 0);
        let extent = fragment::extent(&counts);
        let message = if self.spec.is_stream() {
            "the route is too large once it is copied to each hostname and listener, so it refuses all traffic; split \
             it"
        } else {
            "the rules are too large once they are copied to each hostname and listener, so their paths return \
                  503; split the route, or use fewer hostnames, filters or regular expressions"
        };
        let problem = (extent != Extent::Whole).then(|| Finding::new(ConditionReason::TooLarge, "spec.rules", message));
        if problem.is_some() {
            for placement in self.placements.values_mut() {
                placement.closed = Some("the route is too large".to_owned());
            }
        }
        (extent, problem)
    }

    /// Builds the fragments. Also returns the fragment of each slot.
    fn fragments(&self, extent: Extent) -> (Fragments, BTreeMap<Slot<'a>, ResourceId>) {
        let mut fragments = Vec::new();
        let mut ids = BTreeMap::new();
        for ((fleet, host, domain, placement), ports) in self.groups() {
            let hostname = (domain != host).then(|| domain.clone());
            let variant = format!("{}:{}", hostname.as_ref().map_or("", Domain::as_str), ports[0].port);
            let name = FragmentName { source: self.route.id.reference(), domain: host.clone(), variant };
            let id = ResourceId { kind: Kind::Fragment, name: name.to_name() };
            ids.extend(ports.iter().map(|port| ((fleet, host, domain, *port), id.clone())));
            let listeners = ports;
            let exclusive = placement.is_exclusive;
            let grpc = self.route.id.kind() == ObjectKind::GrpcRoute;
            let closes_namespace =
                self.route.attachments.iter().any(|it| it.closes_namespace && it.fleet.as_ref() == Some(fleet));
            let claims = Claims {
                listeners,
                host: host.clone(),
                hostname,
                exclusive,
                trusted: placement.trusted.iter().cloned().collect(),
                closes_namespace,
                grpc,
                matches: Vec::new(),
            };
            let rules = &self.variants[placement.variant].rules;
            let closed = placement.closed.as_deref();
            let content =
                Content { rules, extent, precedence: placement.precedence, is_shared: placement.is_shared, closed };
            fragments.push((fleet.clone(), fragment::build(id, &self.route.id, claims, &content)));
        }
        (fragments, ids)
    }
}

/// Returns the hostname that the fragment of a route serves. Its variant names one that differs from the listener's.
pub fn route_fragment_hostname(name: &FragmentName) -> &str {
    match name.variant.split_once(':') {
        Some((hostname, _)) if !hostname.is_empty() => hostname,
        _ => name.domain.as_str(),
    }
}
