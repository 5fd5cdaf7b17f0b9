//! Removes possible credentials from a resource without changing how it routes.
//!
//! The patterns have no `..`, so that a new field does not compile until it is redacted or declared harmless.

use config::{
    Action, AuthCache, BackendTls, BasicAuth, Body, CertificateBody, ClientAuth, ErrorPages, ExtAuthz, ExternalAuth,
    ForwardAction, ForwardOptions, HeaderChanges, HostTls, Jwks, Jwt, JwtIssuer, ListenerOptions, Mirror, Oidc,
    PolicyBody, RouteAction, SecretDigest, ShareChanges, Template,
};

/// Header values and internal URLs often contain tokens, and the digest of an htpasswd file allows offline guessing.
pub(super) fn redact(body: &mut Body) {
    match body {
        Body::Listener(body) => listener(&mut body.options),
        Body::Host(host) => {
            if let Some(HostTls::Terminate { client_auth: Some(auth), certificates: _, fallback: _ }) = &mut host.tls {
                let ClientAuth { ca_bundle, verify: _, depth: _, subject: _, fail_handshake: _ } = auth;
                blank(ca_bundle);
            }
        }
        Body::Fragment(fragment) => fragment.actions.iter_mut().for_each(route),
        Body::Pool(pool) => pool.tls.iter_mut().for_each(backend_tls),
        Body::Certificate(CertificateBody { key, chain: _ }) => blank(key),
        Body::Challenge(_) => {}
        Body::Policy(body) => policy(body),
    }
}

fn backend_tls(tls: &mut BackendTls) {
    let BackendTls {
        ca_bundle,
        server_name: _,
        with_system_cas: _,
        depth: _,
        insecure_skip_verify: _,
        subrequests: _,
        without_sni: _,
        client_certificate: _,
        versions: _,
        subject_alt_names: _,
    } = tls;

    ca_bundle.iter_mut().for_each(blank);
}

fn listener(options: &mut ListenerOptions) {
    let ListenerOptions {
        request_headers,
        response_headers,
        computed_request_headers,
        computed_response_headers,
        proxy_protocol: _,
        blocked: _,
        forwarded: _,
        public_port: _,
        tls_offloaded: _,
        tls_versions: _,
        http1_only: _,
        http3: _,
        clients: _,
        stream_idle_ms: _,
        backend_idle_ms: _,
        underscores_in_headers: _,
        hsts: _,
        access_log: _,
        compression: _,
    } = options;

    *request_headers = HeaderChanges::default();
    *response_headers = HeaderChanges::default();
    computed_request_headers.clear();
    computed_response_headers.clear();
}

fn policy(body: &mut PolicyBody) {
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

    if let Some(BasicAuth { users, realm: _ }) = basic {
        blank(users);
    }
    if let Some(jwt) = jwt {
        token_validation(jwt);
    }
    if let Some(oidc) = oidc {
        login(oidc);
    }
    if let Some(external) = external {
        external_auth(external);
    }

    request_headers.iter_mut().for_each(blank);
    for header in response_headers {
        header.value = Template::text("redacted");
    }
}

fn token_validation(jwt: &mut Jwt) {
    let Jwt {
        keys,
        additional_issuers,
        issuer: _,
        audiences: _,
        skip_audience_check: _,
        claim_headers: _,
        required_claims: _,
        cookie: _,
    } = jwt;

    key_set(keys);
    for JwtIssuer { keys, issuer: _, audiences: _, skip_audience_check: _ } in additional_issuers {
        key_set(keys);
    }
}

fn key_set(keys: &mut Jwks) {
    match keys {
        Jwks::File(digest) => blank(digest),
        Jwks::Remote { target, pool: _, host: _ } => "/".clone_into(target),
    }
}

fn login(oidc: &mut Oidc) {
    let Oidc {
        client_secret,
        cookie_key,
        issuer: _,
        pool: _,
        client_id: _,
        scope: _,
        session_seconds: _,
        claim_headers: _,
        required_claims: _,
        forward_token: _,
        logout_url: _,
        additional_hosts: _,
    } = oidc;

    blank(client_secret);
    blank(cookie_key);
}

fn external_auth(external: &mut ExternalAuth) {
    let ExternalAuth {
        target,
        request_headers,
        secret_headers,
        cache,
        ext_authz,
        pool: _,
        host: _,
        method: _,
        response_headers: _,
        signin: _,
        always_set_cookie: _,
        timeout_ms: _,
    } = external;

    *target = Template::text("/");
    request_headers.clear();
    if let Some(digest) = secret_headers {
        blank(digest);
    }
    if let Some(AuthCache { key, lifetimes_ms: _ }) = cache.as_deref_mut() {
        *key = Template::text("redacted");
    }
    if let Some(ExtAuthz { request_headers, grpc: _, allowed_headers: _, body_bytes: _, partial_body: _ }) = ext_authz {
        *request_headers = HeaderChanges::default();
    }
}

fn route(route: &mut RouteAction) {
    let RouteAction {
        action,
        response_headers,
        to_https: _,
        policies: _,
        auth_exemptions: _,
        tls_only: _,
        shared_host: _,
        recording: _,
        proxy_protocol: _,
        sources: _,
    } = route;

    blank_values(response_headers);
    match action {
        Action::Forward(forward) => {
            let ForwardAction { request_headers, options, shares: _, path: _, host: _, timeouts: _, retries: _ } =
                forward;
            blank_values(request_headers);
            forward_options(options);
        }
        Action::Redirect(_) | Action::RedirectTo { status: _, url: _ } | Action::Respond(_) | Action::Stream(_) => {}
    }
}

fn forward_options(options: &mut ForwardOptions) {
    let ForwardOptions {
        computed_headers,
        share_changes,
        mirrors,
        error_pages,
        query: _,
        pass_client_certificate: _,
        body_bytes: _,
        stream_request: _,
        buffer_response: _,
        response_head_bytes: _,
        retry: _,
        balancing: _,
        balancing_settings: _,
        compression: _,
        canary: _,
        location: _,
        cookie_domain: _,
        cookie_path: _,
    } = options;

    computed_headers.retain(|(name, _)| name == "host");
    for ShareChanges { request_headers, response_headers, path: _, host: _ } in share_changes {
        blank_values(request_headers);
        blank_values(response_headers);
    }
    for Mirror { target, pool: _, host: _, fraction: _, without_body: _ } in mirrors {
        if let Some(target) = target {
            *target = Template::text("/");
        }
    }
    if let Some(pages) = error_pages {
        let ErrorPages { headers, pool: _, statuses: _, only_own: _, keep_status: _, when_empty: _ } = &mut **pages;
        headers.clear();
    }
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
