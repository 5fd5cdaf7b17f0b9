//! The references of an Ingress are looked up in the engine, to warn of missing objects and lost hosts.
//!
//! A warning says no more than the Events of the Ingress would. Of a Secret or ConfigMap, a [`Lookup`] holds only
//! whether it exists, and of another namespace only whether it owns a host and what it grants to this one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::ListenerName;

use super::MESSAGES_MAX;
use crate::cluster::{FleetName, FleetSettings, Settings};
use crate::engine::Engine;
use crate::fleet::FleetState;
use crate::ingress::annotations::Rewrite;
use crate::ingress::parse::{DomainClaim, Field, Parsed, Route};
use crate::ingress::rules::{FleetView, Rules};
use crate::ingress::{class, output, resolve, tls};
use crate::model::{Finding, HostKey, Severity, reasons};
use crate::objects::{
    ConfigMap, GatewayObject, Ingress, NamespacedName, Object, ObjectId, ObjectMeta, Secret, StringMap,
};
use crate::references::ReferenceView;
use crate::references::backend::{self, ServiceInfo};
use crate::references::certificate::CertificateState;
use crate::references::files::Files;
use crate::references::grant::{self, GrantView};
use crate::references::route_policy::RoutePolicy;
use crate::stages::{Key, Stages, annotation_reads};
use crate::tenancy::port_claims::{Claim, ClaimKind};

/// The maximum number of objects, and of hosts, that are looked up for one Ingress.
const LOOKUPS_MAX: usize = 256;

/// An Ingress and the objects that it refers to.
#[derive(Debug)]
pub struct References {
    ingress: Ingress,
    parsed: Parsed,
    /// All are in the namespace of the Ingress.
    objects: Vec<ObjectId>,
}

/// What the engine has for [`References`].
#[derive(Debug)]
pub struct Lookup {
    references: References,
    settings: Settings,
    fleet: (FleetName, FleetState),
    services: Vec<Arc<Object>>,
    missing: BTreeSet<ObjectId>,
    /// The ReferenceGrants that may allow the client CA and the Services in URLs.
    grants: Vec<GatewayObject>,
    lost_hosts: Vec<(HostKey, Field)>,
}

impl References {
    pub(super) fn new(ingress: Ingress, parsed: Parsed) -> References {
        let services = parsed.routes().filter_map(|route| Some(Key::Backend(route.service.as_ref()?.0.clone())));
        let direct = services.chain(parsed.secrets().map(Key::Certificate));
        let objects = direct.chain(annotation_reads(&parsed)).filter_map(|key| match key {
            Key::Backend(name) => Some(ObjectId::new("Service", name)),
            Key::Certificate(name) | Key::Files(name) => Some(ObjectId::new("Secret", name)),
            Key::ConfigMap(name) => Some(ObjectId::new("ConfigMap", name)),
            Key::RoutePolicy(name) => Some(ObjectId::new("RoutePolicy", name)),
            _ => None,
        });
        let objects: BTreeSet<_> = objects.filter(|id| id.key().namespace == parsed.key.namespace).collect();
        References { ingress, parsed, objects: objects.into_iter().take(LOOKUPS_MAX).collect() }
    }

    /// Does a bounded number of hash table lookups. Returns `None` if the engine does not have the fleet of the
    /// Ingress, as before the initial sync.
    pub fn look_up(self, engine: &Engine) -> Option<Lookup> {
        let (cluster, stages) = (engine.cluster(), engine.stages());
        let name = class::fleet_name(cluster, &self.ingress)?;
        let state = stages.fleets.get(&name)?;
        let (mut services, mut missing) = (Vec::new(), BTreeSet::new());
        for id in &self.objects {
            match cluster.object(id) {
                Some(service) if id.kind() == "Service" => services.push(Arc::clone(service)),
                Some(_) => {}
                None => drop(missing.insert(id.clone())),
            }
        }
        let (rules, ports) = (state.rules()?, state.settings()?);
        let claims = self.parsed.domains.iter().take(LOOKUPS_MAX);
        let lost_hosts =
            claims.filter(|(_, claim)| !claim.weak && claim.field != Field::Alias).filter_map(|(domain, claim)| {
                let key = HostKey { fleet: name.clone(), domain: domain.clone() };
                let is_lost = self.loses_to_ingress(stages, rules, &key, claim)
                    || self.loses_to_gateway(stages, ports, &key, claim);
                is_lost.then_some((key, claim.field))
            });
        let (lost_hosts, settings) = (lost_hosts.collect(), cluster.settings().clone());
        let namespaces = annotation_reads(&self.parsed).filter_map(|key| match key {
            Key::Files(name) | Key::Backend(name) => Some(name.namespace.clone()),
            _ => None,
        });
        let grants = namespaces.flat_map(|to| cluster.grants(&self.parsed.key.namespace, &to));
        let grants = grants.take(LOOKUPS_MAX).cloned().collect();
        Some(Lookup { references: self, settings, fleet: (name, state.clone()), services, missing, grants, lost_hosts })
    }

    /// Returns whether an older Ingress of another namespace keeps the host, or the wildcard that covers it.
    fn loses_to_ingress(&self, stages: &Stages, rules: &Rules, key: &HostKey, claim: &DomainClaim) -> bool {
        let served = |key: &HostKey| stages.hosts.get(key).filter(|host| !host.ports.is_empty());
        let (host, wildcard, own) =
            (served(key), key.parent().and_then(|key| served(&key)), self.parsed.claimant(claim));
        let winner = host.into_iter().chain(wildcard).find(|state| state.owner <= own);
        winner.is_some_and(|winner| winner.namespace() != &*own.source.namespace)
            && !host.is_some_and(|host| host.admits_non_owners(rules))
    }

    /// Returns whether an older listener or route of another namespace has exactly this host on a port of Ingresses.
    fn loses_to_gateway(&self, stages: &Stages, ports: &FleetSettings, key: &HostKey, claim: &DomainClaim) -> bool {
        let Some(owners) = stages.gateway.owners.get(key) else { return false };
        let own = Claim::of_ingress(&self.parsed.claimant(claim));
        [ports.http_port, ports.https_port].into_iter().filter_map(|port| owners.get(&ListenerName::tcp(port))).any(
            |owner| {
                let is_foreign = owner.claim.kind != ClaimKind::Ingress && owner.claim.namespace() != own.namespace();
                is_foreign && owner.covered_by.is_none() && owner.claim < own
            },
        )
    }
}

impl Lookup {
    /// Runs the stages of translation that resolve references, and keeps the findings about what is missing.
    pub(super) fn findings(self) -> Vec<Finding> {
        let Lookup { references, settings, fleet: (name, fleet), services, missing, grants, lost_hosts } = self;
        let References { ingress, mut parsed, .. } = references;
        let Some(rules) = fleet.rules() else { return Vec::new() };
        parsed.fleet = Some(name);
        parsed.acme = parsed.acme_hosts(&settings, rules, &ingress.metadata.annotations).map(Box::new);
        let view = View { grants, ..View::new(&fleet, &services, missing) };

        // The Event names the owner, but a dry run must not reveal it.
        let hosts = lost_hosts.iter().map(|(key, field)| {
            let message = format!("{} belongs to another namespace; use another host", key.describe());
            Finding::warning(reasons::HOST_CONFLICT, field.to_string(), message)
        });
        let choices = tls::choose(&view, &parsed);
        let is_missing = |why: &str| why.ends_with(resolve::MISSING) || why.starts_with(grant::NOT_GRANTED);
        let annotations = choices.resolved().rejections.iter().filter(|one| is_missing(&one.why));
        let annotations = annotations.map(|one| {
            Finding::warning(reasons::REJECTED, format!("metadata.annotations[{}]", one.annotation), &one.why)
        });
        let secrets = choices.findings.iter().filter(|finding| finding.reason == reasons::SECRET_MISSING);
        let secrets = secrets.filter(|finding| finding.severity == Severity::Warning).cloned();
        hosts.chain(annotations).chain(view.backend_findings(&parsed)).chain(secrets).take(MESSAGES_MAX).collect()
    }
}

/// Shows every Secret and ConfigMap as empty and every RoutePolicy as invalid, unless it is known to be missing.
struct View<'a> {
    fleet: &'a FleetState,
    services: BTreeMap<&'a NamespacedName, Arc<ServiceInfo>>,
    missing: BTreeSet<ObjectId>,
    grants: Vec<GatewayObject>,
    certificate: CertificateState,
    files: Arc<Files>,
    config_map: ConfigMap,
    policy: RoutePolicy,
}

impl<'a> View<'a> {
    fn new(fleet: &'a FleetState, services: &'a [Arc<Object>], missing: BTreeSet<ObjectId>) -> View<'a> {
        let services = services.iter().filter_map(|object| match &**object {
            Object::Service(service) => Some((object.key(), backend::read(service, std::iter::empty(), false).info?)),
            _ => None,
        });
        let (metadata, headers) = (ObjectMeta::default(), Ok(StringMap::default()));
        View {
            fleet,
            services: services.collect(),
            missing,
            grants: Vec::new(),
            certificate: CertificateState::Invalid(String::new()),
            files: Files::read(&Secret::default()),
            config_map: ConfigMap {
                metadata,
                data: BTreeMap::new(),
                headers,
                bytes: 0,
                dropped_bytes: None,
                ca_bundle: Default::default(),
            },
            policy: RoutePolicy { key: NamespacedName::default(), compiled: Err(String::new()), targets: Vec::new() },
        }
    }

    fn is_missing(&self, kind: &str, key: &NamespacedName) -> bool {
        self.missing.contains(&ObjectId::new(kind, key.clone()))
    }

    /// Reports each missing Service or port once.
    fn backend_findings(&self, parsed: &Parsed) -> impl Iterator<Item = Finding> {
        let (routing, mut seen) = (&parsed.annotations.routing, BTreeSet::new());
        // A redirect needs no backend.
        let forwards = move |route: &&Route| {
            routing.redirect.is_none() && !matches!(routing.rewrite(route.written()), Some(Rewrite::Redirect(_)))
        };
        parsed.routes().filter(forwards).filter_map(move |route| {
            let backend @ (name, port) = route.service.as_ref()?;
            let is_looked_up = self.services.contains_key(name) || self.is_missing("Service", name);
            (is_looked_up && seen.insert(backend)).then(|| output::service_port(self, route, name, port).err())?
        })
    }
}

impl ReferenceView for View<'_> {
    fn backend(&self, key: &NamespacedName) -> Option<&Arc<ServiceInfo>> {
        self.services.get(key)
    }

    fn certificate(&self, key: &NamespacedName) -> &CertificateState {
        if self.is_missing("Secret", key) { &CertificateState::Missing } else { &self.certificate }
    }

    fn files(&self, key: &NamespacedName) -> Option<&Files> {
        (!self.is_missing("Secret", key)).then_some(&self.files)
    }

    fn config_map(&self, key: &NamespacedName) -> Option<&ConfigMap> {
        (!self.is_missing("ConfigMap", key)).then_some(&self.config_map)
    }

    fn route_policy(&self, key: &NamespacedName) -> Option<&RoutePolicy> {
        (!self.is_missing("RoutePolicy", key)).then_some(&self.policy)
    }
}

impl GrantView for View<'_> {
    fn grants(&self, _: &str, to: &str) -> Vec<&GatewayObject> {
        self.grants.iter().filter(|grant| *grant.metadata.key.namespace == *to).collect()
    }
}

impl FleetView for View<'_> {
    fn fleet(&self, _: &FleetName) -> Option<&FleetSettings> {
        self.fleet.settings()
    }

    fn rules(&self, _: &FleetName) -> Option<&Rules> {
        self.fleet.rules()
    }
}
