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
use backend::ServiceInfo;
use certificate::CertificateState;
use files::Files;
use route_policy::RoutePolicy;

/// Read access to referenced objects. `None` means that the object does not exist.
pub(crate) trait ReferenceView {
    /// Returns a Service without its endpoints, so that endpoint changes rerun no reader.
    fn backend(&self, key: &NamespacedName) -> Option<&Arc<ServiceInfo>>;
    fn certificate(&self, key: &NamespacedName) -> &CertificateState;
    fn files(&self, key: &NamespacedName) -> Option<&Files>;
    fn config_map(&self, key: &NamespacedName) -> Option<&ConfigMap>;
    fn route_policy(&self, key: &NamespacedName) -> Option<&RoutePolicy>;
}
