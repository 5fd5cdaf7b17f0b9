//! The references of an Ingress are looked up in the engine, to warn of missing objects and lost hosts.
//!
//! A warning says no more than the Events of the Ingress would. Of a Secret or ConfigMap, a [`IngressLookup`] holds only
//! whether it exists, and of another namespace only whether it owns a host and what it grants to this one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Domain, Network};

use super::{MESSAGES_MAX, served};
use crate::cluster::{FleetName, FleetSettings, Settings};
use crate::engine::Engine;
use crate::fleet::FleetState;
use crate::fleet_rules::{FleetView, Rules};
use crate::grammar::variables::Rewrite;
use crate::ingress::parse::{Field, Parsed, Route};
use crate::ingress::{class, output, tls};
use crate::model::{Cause, ConditionReason, Finding, HostKey, Reason, Severity};
use crate::objects::{
    ConfigMap, GatewayObject, Ingress, NamespacedName, Object, ObjectId, ObjectKind, ObjectMeta, Secret, StringMap,
};
use crate::references::ReferenceView;
use crate::references::backend::{self, ServiceInfo};
use crate::references::certificate::CertificateState;
use crate::references::files::Files;
use crate::references::grant::GrantView;
use crate::references::route_policy::RoutePolicy;
use crate::stages::{Key, Stages, annotation_reads};
use crate::tenancy::domains::Assignment;

/// The maximum number of objects, and of hosts, that are looked up for one Ingress.
const LOOKUPS_MAX: usize = 256;

/// An Ingress and the objects that it refers to.
#[derive(Debug)]
pub(super) struct IngressReferences {
    ingress: Ingress,
    parsed: Parsed,
    /// All are in the namespace of the Ingress.
    objects: Vec<ObjectId>,
    /// The hosts before an update. An Ingress that has them can still be edited.
    previous_hosts: BTreeSet<Domain>,
    /// The Ingress before an update, if it had one of our classes.
    previous: Option<Ingress>,
}

/// What the engine has for [`IngressReferences`].
#[derive(Debug)]
pub(super) struct IngressLookup {
    references: IngressReferences,
    settings: Settings,
    fleet: (FleetName, FleetState),
    services: Vec<Arc<Object>>,
    missing: BTreeSet<ObjectId>,
    /// The ReferenceGrants that may allow the client CA and the Services in URLs.
    grants: Vec<GatewayObject>,
    lost_hosts: Vec<(HostKey, Field)>,
    forbidden_hosts: Vec<(HostKey, Field)>,
}

impl IngressReferences {
    pub(super) fn new(ingress: Ingress, parsed: Parsed, previous: Option<(Ingress, Parsed)>) -> IngressReferences {
        let previous_hosts = previous.iter().flat_map(|(_, parsed)| parsed.domains.keys().cloned()).collect();
        let previous = previous.map(|(ingress, _)| ingress);
        let services = parsed.routes().filter_map(|route| Some(Key::Backend(route.service.as_ref()?.0.clone())));
        let direct = services.chain(parsed.secrets().map(Key::Certificate));
        let objects = direct.chain(annotation_reads(&parsed)).filter_map(Key::into_referenced_object);
        let objects: BTreeSet<_> = objects.filter(|id| id.key().namespace == parsed.key.namespace).collect();
        IngressReferences {
            ingress,
            parsed,
            objects: objects.into_iter().take(LOOKUPS_MAX).collect(),
            previous_hosts,
            previous,
        }
    }

    /// Does a bounded number of hash table lookups. Returns `None` if the engine does not have the fleet of the
    /// Ingress, as before the initial sync.
    pub(super) fn look_up(self, engine: &Engine) -> Option<IngressLookup> {
        let cluster = engine.cluster();
        let stages = engine.stages();
        let name = class::fleet_name(cluster, &self.ingress)?;
        let state = stages.fleets.get(&name)?;
        let mut services = Vec::new();
        let mut missing = BTreeSet::new();
        for id in &self.objects {
            match cluster.object(id) {
                Some(service) if id.kind() == ObjectKind::Service => services.push(Arc::clone(service)),
                Some(_) => {}
                None => drop(missing.insert(id.clone())),
            }
        }
        let rules = state.rules()?;
        let namespace = &self.parsed.key.namespace;
        let labels = |name: &str| cluster.namespace(name).map(|namespace| namespace.metadata.labels.clone());
        let mut lost_hosts = Vec::new();
        let mut forbidden_hosts = Vec::new();
        for (domain, claim) in self.parsed.domains.iter().filter(|(_, claim)| !claim.weak).take(LOOKUPS_MAX) {
            let key = HostKey { fleet: name.clone(), domain: domain.clone() };
            let assignment = rules.domains.find(domain);
            if !assignment.allows(namespace, labels) {
                // The labels of a Namespace that the same `kubectl apply` has written may not be in the cache yet.
                let is_certain = !assignment.reads_labels() || labels(namespace).is_some();
                let is_denied = is_certain && !self.previous_hosts.contains(domain);
                if is_denied { &mut forbidden_hosts } else { &mut lost_hosts }.push((key, claim.field));
            } else if self.parsed.answers_only_tokens(domain, claim) {
                // A solver may share the host of another namespace. If it is refused, its Event says where to put it.
                continue;
            } else if claim.field != Field::Alias && loses(stages, rules, &key, namespace) {
                lost_hosts.push((key, claim.field));
            }
        }
        let settings = cluster.settings().clone();
        let namespaces = annotation_reads(&self.parsed).filter_map(|key| match key {
            Key::Files(name) | Key::Backend(name) => Some(name.namespace.clone()),
            _ => None,
        });
        let grants = namespaces.flat_map(|to| cluster.grants(&self.parsed.key.namespace, &to));
        let grants = grants.take(LOOKUPS_MAX).cloned().collect();
        Some(IngressLookup {
            references: self,
            settings,
            fleet: (name, state.clone()),
            services,
            missing,
            grants,
            lost_hosts,
            forbidden_hosts,
        })
    }
}

/// Returns whether another namespace keeps a host, or the wildcard that covers it, from an Ingress.
fn loses(stages: &Stages, rules: &Rules, key: &HostKey, namespace: &str) -> bool {
    let owner_of = |key: &HostKey| stages.owners.get(key)?.owner();
    if let Some(owner) = owner_of(key) {
        let has_rule = stages.hosts.get(key).is_some_and(|host| host.has_rule);
        return owner.namespace != namespace && !(rules.settings.tenancy.cross_namespace_paths && has_rule);
    }
    let mut wider = stages.wider_hosts(key).into_iter();
    let wildcard = wider.find_map(|key| owner_of(&key).filter(|owner| owner.covers_names_below(&key.domain)));
    matches!(rules.domains.find(&key.domain), Assignment::Open)
        && wildcard.is_some_and(|owner| owner.namespace != namespace)
}

impl IngressLookup {
    /// Returns the hosts that the Ingress adds although `tenancy.domains` does not allow them.
    pub(super) fn faults(&self) -> impl Iterator<Item = Finding> {
        self.forbidden_hosts.iter().map(|(key, field)| {
            let message = format!(
                "the fleet's tenancy.domains does not assign {} to this namespace; use another host, or ask the fleet \
                 owner",
                key.describe()
            );
            Finding::warning(Reason::HostConflict, field.to_string(), message)
        })
    }

    /// Returns why the fleet would stop serving the Ingress after an update.
    pub(super) fn new_rejections(&self) -> Vec<Finding> {
        let IngressReferences { ingress, previous, .. } = &self.references;
        previous.as_ref().map(|previous| served::faults(&self.fleet, previous, ingress)).unwrap_or_default()
    }

    /// Runs the stages of translation that resolve references, and keeps the findings about what is missing.
    pub(super) fn findings(self) -> Vec<Finding> {
        let IngressLookup { references, settings, fleet: (name, fleet), services, missing, grants, lost_hosts, .. } =
            self;
        let IngressReferences { ingress, mut parsed, .. } = references;
        let Some(rules) = fleet.rules() else { return Vec::new() };
        parsed.fleet = Some(name);
        parsed.acme = parsed.acme_hosts(&settings, rules, &ingress.metadata.annotations).map(Box::new);
        let view = View { grants, ..View::new(&fleet, &services, missing) };

        // The Event names the owner, but a dry run must not reveal it.
        let hosts = lost_hosts.iter().map(|(key, field)| {
            let message = format!("{} belongs to another namespace; use another host", key.describe());
            Finding::warning(Reason::HostConflict, field.to_string(), message)
        });
        let choices = tls::choose(&view, &parsed);
        let is_of_reference = |finding: &&Finding| finding.cause.as_deref().is_some_and(Cause::needs_another_object);
        let annotations = choices.resolved().rejections.iter().filter(is_of_reference).cloned();
        let secrets = choices.findings.iter().filter(|finding| finding.reason == Reason::SecretMissing);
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
        let metadata = ObjectMeta::default();
        let headers = Ok(StringMap::default());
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
            policy: RoutePolicy {
                key: NamespacedName::default(),
                compiled: Err(Finding::new(ConditionReason::Invalid, "", "")),
                targets: Vec::new(),
            },
        }
    }

    fn is_missing(&self, kind: ObjectKind, key: &NamespacedName) -> bool {
        self.missing.contains(&ObjectId::new(kind, key.clone()))
    }

    /// Reports each missing Service or port once.
    fn backend_findings(&self, parsed: &Parsed) -> impl Iterator<Item = Finding> {
        let routing = &parsed.annotations.routing;
        let mut seen = BTreeSet::new();
        // A redirect needs no backend.
        let forwards = move |route: &&Route| {
            routing.redirect.is_none() && !matches!(routing.rewrite(route.written()), Some(Rewrite::Redirect(_)))
        };
        parsed.routes().filter(forwards).filter_map(move |route| {
            let backend @ (name, port) = route.service.as_ref()?;
            let is_looked_up = self.services.contains_key(name) || self.is_missing(ObjectKind::Service, name);
            (is_looked_up && seen.insert(backend)).then(|| output::service_port(self, route, name, port).err())?
        })
    }
}

impl ReferenceView for View<'_> {
    fn backend(&self, key: &NamespacedName) -> Option<&Arc<ServiceInfo>> {
        self.services.get(key)
    }

    fn service_tls(&self, _: &NamespacedName, _: &str) -> Result<Option<Arc<backend::ServiceTls>>, NamespacedName> {
        Ok(None)
    }

    fn certificate(&self, key: &NamespacedName) -> &CertificateState {
        if self.is_missing(ObjectKind::Secret, key) { &CertificateState::Missing } else { &self.certificate }
    }

    fn files(&self, key: &NamespacedName) -> Option<&Files> {
        (!self.is_missing(ObjectKind::Secret, key)).then_some(&self.files)
    }

    fn config_map(&self, key: &NamespacedName) -> Option<&ConfigMap> {
        (!self.is_missing(ObjectKind::ConfigMap, key)).then_some(&self.config_map)
    }

    fn route_policy(&self, key: &NamespacedName) -> Option<&RoutePolicy> {
        (!self.is_missing(ObjectKind::RoutePolicy, key)).then_some(&self.policy)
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

    fn default_allow_list(&self, _: &FleetName) -> &[Network] {
        self.fleet.default_allow_list()
    }
}
