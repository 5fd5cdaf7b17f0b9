//! Takes out of a resource what may be a credential or helps to guess one. The rest still loads, and routes the same.

use config::{Action, Body, HeaderChanges, HostTls, RouteAction, SecretDigest, Template};

/// Header values come from ConfigMaps, where people keep tokens; so do the URLs of services that only the proxy talks to.
/// The digest of an htpasswd file would let passwords be tried against it.
pub(super) fn redact(body: &mut Body) {
    match body {
        Body::Listener(listener) => {
            listener.options.request_headers = HeaderChanges::default();
            listener.options.response_headers = HeaderChanges::default();
        }
        Body::Host(host) => {
            if let Some(HostTls::Terminate { client_auth: Some(auth), .. }) = &mut host.tls {
                blank(&mut auth.ca_bundle);
            }
        }
        Body::Fragment(fragment) => fragment.actions.iter_mut().for_each(route),
        Body::Pool(pool) => pool.tls.iter_mut().flat_map(|tls| &mut tls.ca_bundle).for_each(blank),
        Body::Certificate(certificate) => blank(&mut certificate.key),
        Body::Policy(policy) => {
            policy.basic.iter_mut().for_each(|basic| blank(&mut basic.users));
            if let Some(external) = &mut policy.external {
                external.target = Template::text("/");
                external.request_headers.clear();
            }
        }
    }
}

fn route(route: &mut RouteAction) {
    route.response_headers = HeaderChanges::default();
    let Action::Forward(forward) = &mut route.action else { return };
    forward.request_headers = HeaderChanges::default();
    forward.options.computed_headers.retain(|(name, _)| name == "host");
    forward.options.mirror.iter_mut().for_each(|mirror| mirror.target = Template::text("/"));
    forward.options.error_pages.iter_mut().for_each(|pages| pages.headers.clear());
}

fn blank(digest: &mut SecretDigest) {
    digest.0 = "0".repeat(digest.0.len()).into();
}
