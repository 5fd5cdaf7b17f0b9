//! Services, Secrets and ConfigMaps become pools, certificates and policies that any input can use.

pub(crate) mod acme;
pub(crate) mod address;
pub(crate) mod backend;
pub(crate) mod certificate;
pub(crate) mod derived;
pub(crate) mod files;
pub(crate) mod forward_settings;
pub(crate) mod grant;
mod pem;
pub(crate) mod policy;
pub(crate) mod policy_chain;
pub(crate) mod pool;
pub(crate) mod route_policy;
pub(crate) mod subrequest;

use std::sync::Arc;

use crate::objects::{ConfigMap, NamespacedName};
use backend::{ServiceInfo, ServiceTls, Target};
use certificate::CertificateState;
use files::Files;
use route_policy::RoutePolicy;

/// Read access to referenced objects. `None` means that the object does not exist.
pub(crate) trait ReferenceView {
    /// Returns a Service without its endpoints, so that endpoint changes rerun no reader.
    fn backend(&self, key: &NamespacedName) -> Option<&Arc<ServiceInfo>>;
    /// Returns the BackendTLSPolicy for a named port of a Service, or the name of that policy if it is invalid.
    fn service_tls(&self, service: &NamespacedName, port: &str) -> Result<Option<Arc<ServiceTls>>, NamespacedName>;
    fn certificate(&self, key: &NamespacedName) -> &CertificateState;
    fn files(&self, key: &NamespacedName) -> Option<&Files>;
    fn config_map(&self, key: &NamespacedName) -> Option<&ConfigMap>;
    fn route_policy(&self, key: &NamespacedName) -> Option<&RoutePolicy>;
}

/// Returns a TCP port of a Service as a backend. Fails if its BackendTLSPolicy is invalid, which must not mean plain text.
pub(crate) fn target(
    view: &dyn ReferenceView,
    service: &NamespacedName,
    info: &Arc<ServiceInfo>,
    port: u16,
) -> Result<Target, String> {
    let declared = info.ports.iter().find(|declared| declared.is_tcp() && declared.port == port);
    let tls = view.service_tls(service, declared.map_or("", |declared| &declared.name));
    let tls = tls.map_err(|policy| format!("has the BackendTLSPolicy {policy}, which is invalid or lacks its CA"))?;
    Ok(Target { service: service.clone(), info: Arc::clone(info), port, tls })
}

/// Like [`target`], for the port of [`backend::default_port`]. The error has the reason of a finding.
pub(crate) fn default_target(
    view: &dyn ReferenceView,
    service: &NamespacedName,
    number: Option<u16>,
    refuses_external_names: bool,
) -> Result<Target, (&'static str, String)> {
    let found = backend::default_port(view.backend(service), number, refuses_external_names);
    let (info, port) = found.map_err(|(reason, why)| (reason, why.to_owned()))?;
    target(view, service, info, port).map_err(|why| (crate::model::reasons::REFERENCE_INVALID, why))
}
