//! The stage before all others: what a fleet is like, and what is said about the ProxyFleet that declares it.

mod listeners;
mod output;
mod unmatched;

use std::collections::BTreeSet;
use std::sync::Arc;

use config::ResourceId;

pub(crate) use output::{FleetOutput, output, referents};
pub(crate) use unmatched::Unmatched;
pub use unmatched::default_backend_fragment;

use crate::annotations::{self, Annotations, External, Refusal};
use crate::class;
use crate::objects::{
    BadSetting, FleetListener, FleetProtocol, GatewayObject, GatewayObjectSpec, IngressSettings, NamespacedName,
    Object, ProxyFleet, Texts,
};
use crate::outcome::{Condition, Draft, Finding, Served, reasons};
use crate::policy::FleetPolicies;
use crate::view::{Key, View};
use crate::world::{BUILTIN_CLASS, FleetName, FleetSettings, Settings, World};

/// The ports of a ProxyFleet that gives none.
const DEFAULT: FleetSettings = FleetSettings { http_port: 80, https_port: 443 };

/// What is known of a fleet that somebody declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FleetState {
    /// It is one.
    Usable(FleetSettings, Arc<Rules>),
    /// Its ProxyFleet is refused: it is none.
    Refused,
}

/// What holds for all Ingresses of a fleet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rules {
    pub(crate) settings: IngressSettings,
    /// The port by which clients reach the listener without TLS.
    pub(crate) http_port: u16,
    /// The port by which clients reach the listener with TLS: where redirects lead.
    pub(crate) https_port: u16,
    /// The Service for what no rule matches and for error pages, and its port if that is not the first.
    pub(crate) default_backend: Option<(NamespacedName, Option<u16>)>,
    pub(crate) policies: FleetPolicies,
    /// What of the settings is not used.
    bad: Vec<BadSetting>,
    /// Why no Ingress is served: a setting that was to keep somebody out cannot be used.
    closed: Option<Refusal>,
    /// One for all Ingresses without annotations.
    plain: Arc<Annotations>,
}

impl Rules {
    /// `public` are the ports by which clients reach the fleet, unless its settings name others.
    fn new(world: &Settings, name: &FleetName, object: Option<&ProxyFleet>, public: FleetSettings) -> Rules {
        let mut settings = object.map(|object| (*object.spec.ingress).clone()).unwrap_or_default();
        settings.tenancy.cross_namespace_paths |= world.cross_namespace_paths && world.fleets.contains_key(name);
        let mut bad = object.map(|object| object.bad_settings.to_vec()).unwrap_or_default();
        let global_auth = settings.global_auth.as_ref().map(External::global).transpose().unwrap_or_else(|why| {
            bad.insert(0, BadSetting { field: "spec.ingress.globalAuth".to_owned(), why, guards: true });
            None
        });
        let closed = bad.iter().find(|setting| setting.guards).map(|setting| Refusal {
            annotation: String::new(),
            why: format!(
                "{} of ProxyFleet {name} controls access and cannot be used; its owner must mend it",
                setting.field
            ),
        });
        let mut plain = annotations::read(&Texts::default(), "", &settings);
        plain.refusals.extend(closed.clone());
        let backend = settings.default_backend.as_ref();
        let default_backend =
            backend.map(|backend| (NamespacedName::new(&name.namespace, &backend.service), backend.port));
        plain.upstream.fall_back_on(default_backend.as_ref());
        Rules {
            http_port: settings.public_ports.http.unwrap_or(public.http_port),
            https_port: settings.public_ports.https.unwrap_or(public.https_port),
            default_backend,
            policies: FleetPolicies::new(name, &settings, global_auth.as_ref()),
            bad,
            closed,
            plain: Arc::new(plain),
            settings,
        }
    }

    /// What the annotations of an Ingress of this namespace come to.
    pub(crate) fn annotations(&self, texts: &Texts, namespace: &str) -> Arc<Annotations> {
        if !annotations::any(texts, &self.settings) {
            return Arc::clone(&self.plain);
        }
        let mut read = annotations::read(texts, namespace, &self.settings);
        read.refusals.extend(self.closed.clone());
        read.upstream.fall_back_on(self.default_backend.as_ref());
        Arc::new(read)
    }
}

impl FleetState {
    pub(crate) fn rules(&self) -> Option<&Rules> {
        match self {
            FleetState::Usable(_, rules) => Some(rules),
            FleetState::Refused => None,
        }
    }

    pub(crate) fn settings(&self) -> Option<&FleetSettings> {
        match self {
            FleetState::Usable(settings, _) => Some(settings),
            FleetState::Refused => None,
        }
    }
}

/// What a ProxyFleet says of its listeners.
///
/// A fleet has exactly one listener for HTTP and one for HTTPS, on two ports: an Ingress is served on both. The API server
/// refuses all else, but an older definition or a folder may let it through.
pub(crate) fn settings(fleet: &ProxyFleet) -> Result<FleetSettings, Finding> {
    let Some(listeners) = &fleet.spec.listeners else { return Ok(DEFAULT) };
    let refuse = |message: String| Err(Finding::warning(reasons::REJECTED, "spec.listeners", message));
    let ports = |protocol| {
        let of = listeners.iter().filter(move |listener: &&FleetListener| listener.protocol == protocol);
        of.map(|listener| listener.port).collect::<Vec<_>>()
    };
    match (ports(FleetProtocol::Http).as_slice(), ports(FleetProtocol::Https).as_slice()) {
        ([http], [https]) if http == https => {
            refuse(format!("both listeners have port {http}; every listener must have a port of its own"))
        }
        (&[0], _) | (_, &[0]) => refuse("port 0 is none; a port is between 1 and 65535".to_owned()),
        (&[http_port], &[https_port]) => Ok(FleetSettings { http_port, https_port }),
        (http, https) => refuse(format!(
            "there must be one listener with protocol HTTP and one with protocol HTTPS, and no other; here are {} and {}; \
             leave `listeners` out for 80 and 443",
            http.len(),
            https.len()
        )),
    }
}

/// What a fleet is like, given what the command line says of it and its ProxyFleet.
pub(crate) fn state(world: &Settings, name: &FleetName, object: Option<&ProxyFleet>) -> Option<FleetState> {
    let fixed = world.fleets.get(name).copied();
    let usable = |ports, public| FleetState::Usable(ports, Arc::new(Rules::new(world, name, object, public)));
    match (object, fixed) {
        (Some(_), Some(fixed)) if world.fleets_are_fixed => Some(usable(fixed, fixed)),
        // Pods stand behind a Service: their own ports must not get into a redirect.
        (Some(object), _) => Some(settings(object).map_or(FleetState::Refused, |ports| usable(ports, DEFAULT))),
        (None, Some(fixed)) => Some(usable(fixed, fixed)),
        (None, None) => None,
    }
}

/// What is to be said about a ProxyFleet; nothing about fleets that only the command line declares.
/// `findings` are those about its settings.
fn draft(
    view: &View<'_>,
    name: &FleetName,
    mut findings: Vec<Finding>,
    resources: BTreeSet<ResourceId>,
) -> Option<Arc<Draft>> {
    let object = view.proxy_fleet(name)?;
    let consented = view.is_named_by_a_class(name);
    let served = if findings.is_empty() { Served::Full } else { Served::Partly };
    let declared = settings(object);
    let usable = view.fleet(name);
    match (&declared, usable) {
        // Whoever runs the proxies here has opened their ports already.
        (Ok(declared), Some(fixed)) if declared != fixed => findings.push(Finding::note(
            reasons::LISTENERS_FIXED,
            "spec.listeners",
            format!(
                "here the proxies listen on ports {} and {}, as the command line says; those of the ProxyFleet do not count",
                fixed.http_port, fixed.https_port
            ),
        )),
        (Err(finding), _) => findings.push(finding.clone()),
        _ => {}
    }
    if usable.is_some() && !consented {
        findings.push(Finding::note(
            reasons::NO_CLASS,
            "metadata.name",
            format!(
                "no IngressClass or GatewayClass of ours names this fleet in its parameters, so it serves nothing; set \
                 spec.parameters of one to apiGroup {group}, kind ProxyFleet, scope Namespace, namespace {}, name {}",
                name.namespace,
                name.name,
                group = crate::objects::FLEET_GROUP,
            ),
        ));
    }
    let refused = declared.as_ref().err().filter(|_| usable.is_none()).map(|finding| finding.message.clone());
    let accepted = match refused {
        None => condition("Accepted", true, "Accepted", "the fleet is declared".to_owned()),
        Some(message) => condition("Accepted", false, "InvalidListeners", message),
    };
    let named = if consented {
        condition("Consented", true, "NamedByClass", "a class names the fleet".to_owned())
    } else {
        condition("Consented", false, reasons::NO_CLASS, "no class names the fleet; it serves nothing".to_owned())
    };
    Some(Arc::new(Draft {
        findings,
        conditions: vec![accepted, named],
        served: if usable.is_some() { served } else { Served::Refused },
        fleets: usable.iter().map(|_| name.clone()).collect(),
        resources: resources.into_iter().map(|id| (name.clone(), id)).collect(),
        uncertified: Box::default(),
    }))
}

fn condition(kind: &'static str, status: bool, reason: &'static str, message: String) -> Condition {
    Condition { kind, status, reason, message, parent: None }
}

/// The fleet that a class means: an IngressClass or GatewayClass of ours. Other objects mean none.
pub(crate) fn named_by(settings: &Settings, object: &Object) -> Option<FleetName> {
    match object {
        Object::IngressClass(class) if class.spec.controller == settings.ingress_controller => {
            class::fleet_of(settings, class).ok()
        }
        Object::Gateway(GatewayObject { spec: GatewayObjectSpec::GatewayClass(class), .. })
            if class.controller_name == gateway_types::GATEWAY_CONTROLLER =>
        {
            match &class.parameters_ref {
                None => Some(settings.default_fleet.clone()),
                Some(p) if p.group == crate::objects::FLEET_GROUP && p.kind == "ProxyFleet" => {
                    p.namespace.as_ref().map(|namespace| FleetName::new(namespace, &p.name))
                }
                Some(_) => None,
            }
        }
        _ => None,
    }
}

/// Every fleet that some class means. A name here makes no fleet.
pub(crate) fn named_by_classes(world: &World) -> BTreeSet<FleetName> {
    let settings = world.settings();
    let mut names: BTreeSet<FleetName> = world.classes().filter_map(|class| named_by(settings, class)).collect();
    if settings.builtin_classes && world.class(BUILTIN_CLASS).is_none() {
        names.insert(settings.default_fleet.clone());
    }
    names
}

/// How Ingresses read the classes that mean a fleet.
pub(crate) fn class_keys(world: &World, name: &FleetName) -> Vec<Key> {
    let settings = world.settings();
    let classes = world.classes().filter(|class| matches!(class, Object::IngressClass(_)));
    let named = classes.filter(|class| named_by(settings, class).as_ref() == Some(name));
    let mut keys: Vec<Key> = named.map(|class| Key::Class(class.key().name.clone())).collect();
    let default = world.default_class().map(|class| Key::Class(class.metadata.name().into()));
    if default.is_some_and(|default| keys.contains(&default)) {
        keys.push(Key::DefaultClass);
    }
    if settings.builtin_classes && *name == settings.default_fleet && world.class(BUILTIN_CLASS).is_none() {
        keys.push(Key::Class(BUILTIN_CLASS.into()));
    }
    keys
}
