//! Host resources combine the results of several units: owner, aliases, passthrough and default backend.

use config::{HostTls, Resource, UnknownName};

use super::Stages;
use crate::ingress::object_ref;
use crate::model::HostKey;

/// Returns the resources of a host, on the ports of Ingresses and on those of listeners.
pub(crate) fn host(stages: &Stages, key: &HostKey) -> Vec<Resource> {
    let mut resources = of_ingresses(stages, key);
    resources.extend(stages.gateway.hosts.get(key).into_iter().flat_map(|hosts| hosts.resources.iter().cloned()));
    resources
}

/// As in ingress-nginx, a host without TLS serves HTTPS with the default certificate.
fn of_ingresses(stages: &Stages, key: &HostKey) -> Vec<Resource> {
    let unmatched = stages.unmatched(&key.fleet);
    let Some(state) = stages.served(key) else {
        return unmatched.map(|unmatched| unmatched.unclaimed(key)).unwrap_or_default();
    };
    let fallback = match unmatched {
        Some(unmatched) if key.domain.is_any() => unmatched.handshake,
        _ => UnknownName::Default,
    };
    let modes = state.modes();
    let (asking, client_auth) = modes.client_auth.as_ref().map(|(source, auth, _)| (source, auth.clone())).unzip();
    let certifying = state.tls.as_ref().and_then(|tls| tls.source.as_ref());
    let sources = [state.first.as_ref(), certifying, asking, modes.passthrough.as_ref()];
    let mut origin: Vec<_> = sources.into_iter().flatten().map(object_ref).collect();
    origin.sort();
    origin.dedup();
    let passing = modes.passthrough.as_ref().and_then(|ingress| stages.ingresses.get(ingress)?.output.as_ref());
    let tls = passing
        .and_then(|output| output.passthrough_hosts.get(&key.domain).cloned())
        .unwrap_or_else(|| HostTls::Terminate { certificates: state.certificates().to_vec(), fallback, client_auth });
    let mut resources = state.ports.resources(key, &state.owner.source.namespace, &origin, tls);
    resources.extend(unmatched.and_then(|unmatched| unmatched.fragment(key, state.ports)));
    resources
}
