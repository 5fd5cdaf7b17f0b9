//! Removes possible credentials from a resource without changing how it routes.

use config::{Action, Body, HeaderChanges, HostTls, RouteAction, SecretDigest, Template};

/// Header values and internal URLs often contain tokens, and the digest of an htpasswd file allows offline guessing.
pub(super) fn redact(body: &mut Body) {
    match body {
        Body::Listener(listener) => {
            listener.options.request_headers = HeaderChanges::default();
            listener.options.response_headers = HeaderChanges::default();
            listener.options.computed_request_headers.clear();
            listener.options.computed_response_headers.clear();
        }
        Body::Host(host) => {
            if let Some(HostTls::Terminate { client_auth: Some(auth), .. }) = &mut host.tls {
                blank(&mut auth.ca_bundle);
            }
        }
        Body::Fragment(fragment) => fragment.actions.iter_mut().for_each(route),
        Body::Pool(pool) => pool.tls.iter_mut().flat_map(|tls| &mut tls.ca_bundle).for_each(blank),
        Body::Certificate(certificate) => blank(&mut certificate.key),
        Body::Challenge(_) => {}
        Body::Policy(policy) => {
            policy.basic.iter_mut().for_each(|basic| blank(&mut basic.users));
            if let Some(external) = &mut policy.external {
                external.target = Template::text("/");
                external.request_headers.clear();
                external.ext_authz.iter_mut().for_each(|one| one.request_headers = HeaderChanges::default());
                external.secret_headers.iter_mut().for_each(blank);
            }
        }
    }
}

fn route(route: &mut RouteAction) {
    blank_values(&mut route.response_headers);
    let Action::Forward(forward) = &mut route.action else { return };
    blank_values(&mut forward.request_headers);
    forward.options.computed_headers.retain(|(name, _)| name == "host");
    for share in &mut forward.options.share_changes {
        blank_values(&mut share.request_headers);
        blank_values(&mut share.response_headers);
    }
    let targets = forward.options.mirrors.iter_mut().filter_map(|mirror| mirror.target.as_mut());
    targets.for_each(|target| *target = Template::text("/"));
    forward.options.error_pages.iter_mut().for_each(|pages| pages.headers.clear());
}

fn blank_values(changes: &mut HeaderChanges) {
    changes.set.iter_mut().chain(&mut changes.add).for_each(|(_, value)| "redacted".clone_into(value));
}

fn blank(digest: &mut SecretDigest) {
    digest.0 = "0".repeat(digest.0.len()).into();
}
