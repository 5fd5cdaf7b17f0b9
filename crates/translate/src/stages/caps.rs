//! The Ingresses and routes of a namespace with caps are admitted together.

use std::sync::Arc;

use super::{Key, Stages, Unit, View};
use crate::cluster::ClusterState;
use crate::gateway::route::Route;
use crate::ingress::admission;
use crate::ingress::parse::Parsed;
use crate::ingress::rules::FleetView;
use crate::objects::ObjectId;
use crate::references::ReferenceView;
use crate::tenancy::caps::{self, Admission, Tenant};

/// The objects of a tenant that are new to admission, or whose result has changed.
#[derive(Default)]
pub(crate) struct Admitted {
    /// Those that do not fit are marked as rejected.
    pub(crate) ingresses: Vec<Arc<Parsed>>,
    /// Their results are stored in `exceeded_caps`.
    pub(crate) routes: Vec<ObjectId>,
    /// The number of objects that were checked against the caps.
    pub(crate) checked: usize,
}

impl Stages {
    /// Adds an Ingress to the admission of its namespace.
    pub(crate) fn request_admission(&mut self, tenant: &Tenant, parsed: Arc<Parsed>) {
        self.admission.or_default(tenant).insert(admission::age(&parsed), admission::usage(&parsed));
        let key = parsed.key.clone();
        self.ingresses.or_default(&key).requested = Some(parsed);
    }

    /// Adds a route to the admission of its namespace in each fleet with caps, or removes it.
    pub(crate) fn index_admission(&mut self, route: &Route, add: bool) {
        for tenant in &route.capped {
            if add {
                self.admission.or_default(tenant).insert(route.age(), route.usage(&tenant.fleet));
            } else {
                self.admission.or_default(tenant).remove(&route.age());
                self.gateway.exceeded_caps.remove_nested(&route.id, &tenant.fleet);
            }
        }
    }

    /// Runs [`Unit::Caps`].
    pub(crate) fn admit(&mut self, cluster: &ClusterState, tenant: &Tenant) -> Admitted {
        let view = View::new(cluster, self, &Unit::Caps(tenant.clone()));
        view.reads(|| Key::AdmissionQueue(tenant.clone()));
        let caps = view.rules(&tenant.fleet).map(|rules| caps::of(&rules.settings.tenancy, &tenant.namespace));
        let config_maps = self.admission.get(tenant).into_iter().flat_map(Admission::config_maps);
        let sizes = config_maps.filter_map(|name| Some((name.clone(), view.config_map(name)?.bytes))).collect();
        let Some(admission) = self.admission.get_mut(tenant) else { return Admitted::default() };
        let (results, checked) = admission.decide(caps.unwrap_or_default(), sizes);
        let mut admitted = Admitted { checked, ..Admitted::default() };
        for (id, exceeded) in results {
            if id.kind() == "Ingress" {
                let requested = self.ingresses.get(id.key()).and_then(|ingress| ingress.requested.as_ref());
                admitted.ingresses.extend(requested.map(|parsed| admission::admitted(parsed, exceeded)));
                continue;
            }
            if let Some((what, cap)) = exceeded {
                let why = format!(
                    "this route would put namespace {} above its cap ({what}: {cap}), and older Ingresses and routes \
                     take precedence; remove some, or ask the fleet owner to raise the cap in spec.ingress.tenancy",
                    tenant.namespace
                );
                self.gateway.exceeded_caps.or_default(&id).insert(tenant.fleet.clone(), why);
            } else {
                self.gateway.exceeded_caps.remove_nested(&id, &tenant.fleet);
            }
            admitted.routes.push(id);
        }
        admitted
    }
}
