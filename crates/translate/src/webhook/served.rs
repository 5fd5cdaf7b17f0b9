//! An update must not get a served Ingress rejected for its own content, such as a snippet.
//!
//! That depends on the settings of the fleet, so it is checked only with a [`super::Lookup`].

use std::sync::Arc;

use config::Network;

use crate::cluster::{FleetName, FleetSettings};
use crate::fleet::FleetState;

use crate::fleet_rules::{FleetView, Rules};
use crate::ingress::{parse, resolve};
use crate::model::{Cause, Finding, Message};
use crate::objects::{ConfigMap, GatewayObject, Ingress, NamespacedName};
use crate::references::ReferenceView;
use crate::references::backend::{ServiceInfo, ServiceTls};
use crate::references::certificate::CertificateState;
use crate::references::files::Files;
use crate::references::grant::GrantView;
use crate::references::route_policy::RoutePolicy;

/// Returns why the fleet would reject `new`, unless it rejects `old` too. Both are judged by the fleet of `new`, so a
/// change of class alone is never the cause.
pub(super) fn faults(fleet: &(FleetName, FleetState), old: &Ingress, new: &Ingress) -> Vec<Finding> {
    let rejections = own_rejections(fleet, new);
    if rejections.is_empty() || !own_rejections(fleet, old).is_empty() {
        return Vec::new();
    }
    let with_consequence = |why: &Message| format!("the Ingress would no longer be served: {why}");
    rejections.into_iter().map(|rejection| rejection.map_message(with_consequence)).collect()
}

/// Returns the rejections that creating another object cannot fix.
fn own_rejections((name, fleet): &(FleetName, FleetState), ingress: &Ingress) -> Vec<Finding> {
    let parsed = parse::read(ingress, Some(name.clone()), fleet.rules(), None, Vec::new());
    let mut rejections = parsed.annotations.rejections.clone();
    for rejection in resolve::resolve(&OnlyFleet(fleet), &parsed).into_iter().flat_map(|found| found.rejections) {
        let is_of_required_policy = rejection.annotation().is_none();
        let is_of_reference = rejection.cause.as_deref().is_some_and(Cause::needs_another_object);
        if !is_of_required_policy && !is_of_reference {
            rejections.push(rejection);
        }
    }
    rejections
}

/// Shows a cluster that has nothing but the fleet.
struct OnlyFleet<'a>(&'a FleetState);

impl ReferenceView for OnlyFleet<'_> {
    fn backend(&self, _: &NamespacedName) -> Option<&Arc<ServiceInfo>> {
        None
    }

    fn service_tls(&self, _: &NamespacedName, _: &str) -> Result<Option<Arc<ServiceTls>>, NamespacedName> {
        Ok(None)
    }

    fn certificate(&self, _: &NamespacedName) -> &CertificateState {
        &CertificateState::Missing
    }

    fn files(&self, _: &NamespacedName) -> Option<&Files> {
        None
    }

    fn config_map(&self, _: &NamespacedName) -> Option<&ConfigMap> {
        None
    }

    fn route_policy(&self, _: &NamespacedName) -> Option<&RoutePolicy> {
        None
    }
}

impl GrantView for OnlyFleet<'_> {
    fn grants(&self, _: &str, _: &str) -> Vec<&GatewayObject> {
        Vec::new()
    }
}

impl FleetView for OnlyFleet<'_> {
    fn fleet(&self, _: &FleetName) -> Option<&FleetSettings> {
        self.0.settings()
    }

    fn rules(&self, _: &FleetName) -> Option<&Rules> {
        self.0.rules()
    }

    fn default_allow_list(&self, _: &FleetName) -> &[Network] {
        self.0.default_allow_list()
    }
}
