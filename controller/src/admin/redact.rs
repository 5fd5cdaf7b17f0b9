//! Removes possible credentials from a resource without changing how it routes.

use config::{Action, Body, HeaderChanges, HostTls, Jwks, PolicyBody, RouteAction, SecretDigest, Template};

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
        Body::Policy(body) => policy(body),
    }
}

fn policy(body: &mut PolicyBody) {
    // Without `..`, so that a new field does not compile until it is redacted or declared harmless.
    let PolicyBody {
        basic,
        jwt,
        oidc,
        external,
        request_headers,
        response_headers,
        // `explain` evaluates these.
        deny: _,
        allow: _,
        satisfy: _,
        limits: _,
        cors: _,
        rules: _,
    } = body;

    if let Some(basic) = basic {
        blank(&mut basic.users);
    }
    if let Some(jwt) = jwt {
        key_set(&mut jwt.keys);
        jwt.additional_issuers.iter_mut().for_each(|issuer| key_set(&mut issuer.keys));
    }
    if let Some(oidc) = oidc {
        blank(&mut oidc.client_secret);
        blank(&mut oidc.cookie_key);
    }
    if let Some(external) = external {
        external.target = Template::text("/");
        external.request_headers.clear();
        external.cache.iter_mut().for_each(|cache| cache.key = Template::text("redacted"));
        external.ext_authz.iter_mut().for_each(|one| one.request_headers = HeaderChanges::default());
        external.secret_headers.iter_mut().for_each(blank);
    }

    request_headers.iter_mut().for_each(blank);
    for header in response_headers {
        header.value = Template::text("redacted");
    }
}

fn key_set(keys: &mut Jwks) {
    match keys {
        Jwks::File(digest) => blank(digest),
        Jwks::Remote { target, .. } => "/".clone_into(target),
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn no_url_digest_or_header_value_of_a_policy_remains() {
        let text = json!([{"text": "/CANARY"}]);
        let remote = json!({"remote": {"pool": "a/b/80/", "host": "keys.example", "target": "/?key=CANARY"}});
        let issuers = [remote.clone(), json!({"file": "CANARY"})]
            .map(|keys| json!({"issuer": "b", "audiences": [], "keys": keys}));
        let body = json!({
            "basic": {"users": "CANARY"},
            "jwt": {"issuer": "a", "audiences": [], "keys": remote, "additionalIssuers": issuers},
            "oidc": {
                "issuer": "a", "pool": "a/b/80/", "clientId": "a", "scope": "openid", "sessionSeconds": 1,
                "clientSecret": "CANARY", "cookieKey": "CANARY",
            },
            "external": {
                "target": text, "requestHeaders": [["x-a", text]], "secretHeaders": "CANARY",
                "extAuthz": {"requestHeaders": {"set": [["x-a", "CANARY"]]}},
            },
            "requestHeaders": "CANARY",
            "responseHeaders": [{"name": "x-a", "value": text}],
        });
        let mut body = serde_json::from_value(body).unwrap();

        super::policy(&mut body);
        let redacted = serde_json::to_string(&body).unwrap();
        assert!(!redacted.contains("CANARY") && redacted.contains("keys.example"), "{redacted}");
    }
}
