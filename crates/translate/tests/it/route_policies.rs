//! RoutePolicies are validated and bounded, keep credentials out of messages, and cost nothing where they are unused.

use config::limits::POLICIES_MAX;
use gateway_types::GROUP;
use serde_json::{Value, json};
use translate::annotations::{POLICY, REPLACES_SNIPPETS, snippet_digest};
use translate::{Change, Draft, Engine, NamespacedName, ObjectId, ObjectKind, Served, Settings};

use crate::support::gateway_api::manifest;
use crate::support::{self, object};

fn policy(name: &str, created: usize, spec: Value) -> Change {
    Change::Put(object(manifest("RoutePolicy", "a", name, created, spec)))
}

fn ingress(name: &str, annotations: &Value) -> Change {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
    let rules = json!([{"host": format!("{name}.x.io"), "http": {"paths": paths}}]);
    let mut ingress = manifest("Ingress", "a", name, 0, json!({"ingressClassName": "nginx", "rules": rules}));
    ingress["apiVersion"] = json!("networking.k8s.io/v1");
    ingress["metadata"]["annotations"] = support::prefixed(annotations);
    Change::Put(object(ingress))
}

fn engine(changes: impl IntoIterator<Item = Change>) -> Engine {
    let mut engine = Engine::new(Settings::local(80, 443));
    engine.apply(changes.into_iter().collect());
    engine
}

fn draft(engine: &Engine, kind: ObjectKind, name: &str) -> Draft {
    (*engine.translation().drafts[&ObjectId::new(kind, NamespacedName::new("a", name))]).clone()
}

fn accepted(engine: &Engine, name: &str) -> &'static str {
    draft(engine, ObjectKind::RoutePolicy, name).conditions[0].reason
}

fn login() -> Value {
    json!({"oidc": {"issuer": "https://id.x.io/realm", "clientID": "shop", "clientSecretName": "sso"}})
}

fn login_secret(data: &Value) -> Change {
    let metadata = json!({"namespace": "a", "name": "sso"});
    Change::Put(object(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data})))
}

#[test]
fn a_login_is_closed_until_its_secret_is_valid() {
    let key = "hunter2".repeat(5);
    let mut engine = engine([policy("p", 0, login()), ingress("i", &json!({POLICY: "p"}))]);
    for (data, expected) in [
        (json!({"cookie-key": key}), "the key client-secret is missing"),
        (json!({"client-secret": "hunter2"}), "the key cookie-key is missing"),
        (json!({"client-secret": "hunter2", "cookie-key": &key[..31]}), "cookie-key must have 32 to 4096 random bytes"),
        (
            json!({"client-secret": "hunter2", "cookie-key": key, "ca.crt": "hunter2"}),
            "Secret a/sso is invalid: ca.crt",
        ),
    ] {
        engine.apply(vec![login_secret(&data)]);
        let draft = draft(&engine, ObjectKind::Ingress, "i");
        assert!(
            draft.served == Served::Refused && draft.findings[0].message.to_string().contains(expected),
            "{draft:?}"
        );
        assert!(!format!("{draft:?}").contains("hunter2"));
    }

    engine.apply(vec![login_secret(&json!({"client-secret": "hunter2\n", "cookie-key": key}))]);
    let translation = engine.translation();
    support::assert_consistent(&translation);
    assert!(!format!("{engine:?} {translation:?}").contains("hunter2"));
    let fleet = translation.fleets.values().next().unwrap();
    let mut files: Vec<_> = fleet.secrets.values().map(translate::SecretBytes::as_slice).collect();
    files.sort_unstable();
    assert_eq!(files, [b"hunter2", key.as_bytes()]);
}

#[test]
fn an_object_with_a_login_names_the_url_to_register() {
    let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP", "hostname": "r.x.io"}]);
    let gateway = manifest("Gateway", "a", "g", 0, json!({"gatewayClassName": "scalws", "listeners": listeners}));
    let route = manifest("HTTPRoute", "a", "r", 0, json!({"parentRefs": [{"name": "g"}]}));
    let mut spec = login();
    spec["targetRefs"] = json!([{"group": GROUP, "kind": "Gateway", "name": "g"}]);
    let secret = login_secret(&json!({"client-secret": "a", "cookie-key": "a".repeat(32)}));
    let others = [gateway, route].map(|value| Change::Put(object(value)));
    let engine = engine([policy("p", 0, spec), secret, ingress("i", &json!({POLICY: "p"}))].into_iter().chain(others));

    for (kind, name, host) in [
        (ObjectKind::Ingress, "i", "i.x.io"),
        (ObjectKind::HttpRoute, "r", "r.x.io"),
        (ObjectKind::RoutePolicy, "p", "HOST"),
    ] {
        let findings = draft(&engine, kind, name).findings;
        let url = format!("https://{host}/.scalws/oidc/a/p/callback");
        assert!(
            findings.iter().any(|it| it.reason.as_str() == "RedirectURI" && it.message.to_string().ends_with(&url)),
            "{findings:?}"
        );
    }
}

/// Returns the text of the resources of the fleet whose names contain `part`.
fn resources(engine: &Engine, part: &str) -> String {
    let translation = engine.translation();
    support::assert_consistent(&translation);
    let all = translation.fleets.values().flat_map(|fleet| &fleet.resources);
    let chosen = all.filter(|(id, _)| id.to_string().contains(part));
    Vec::from_iter(chosen.map(|(_, resource)| String::from_utf8_lossy(&resource.bytes))).concat()
}

fn with_login(fields: &Value, others: Vec<Change>) -> Engine {
    let mut spec = login();
    spec["oidc"].as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let secret = login_secret(&json!({"client-secret": "a", "cookie-key": "a".repeat(32)}));
    let mut engine = engine([policy("p", 0, spec), secret, ingress("i", &json!({POLICY: "p"}))]);
    engine.apply(others);
    engine
}

#[test]
fn the_exceptions_of_a_login_change_nothing_that_the_previous_proxy_reads() {
    let plain = with_login(&json!({}), Vec::new());
    let engine = with_login(&json!({"allowUnverifiedEmail": true, "allowedOrigins": ["https://A.io"]}), Vec::new());
    assert_eq!(resources(&engine, "RoutePolicy"), resources(&plain, "RoutePolicy"));
    assert!(resources(&plain, "RoutePolicy").contains("clientId"));

    let exceptions = resources(&engine, "login-exceptions");
    assert!(!exceptions.contains(r#""v":"#) && exceptions.contains("https://a.io"), "{exceptions}");
}

#[test]
fn a_provider_behind_a_service_needs_only_that_service() {
    let fields = json!({"issuer": "https://10.0.0.1", "backendRef": {"name": "id", "port": 80}});
    let mut engine = with_login(&fields, Vec::new());
    let findings = draft(&engine, ObjectKind::Ingress, "i").findings;
    assert!(
        findings[0].message.to_string().contains("spec.oidc.backendRef: Service a/id does not exist"),
        "{findings:?}"
    );

    let metadata = json!({"namespace": "a", "name": "id"});
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}});
    engine.apply(vec![Change::Put(object(service))]);
    assert!(resources(&engine, "RoutePolicy").contains(r#""issuer":"https://10.0.0.1","pool":"a/id/80/""#));
    assert!(draft(&engine, ObjectKind::RoutePolicy, "p").findings.iter().any(|it| it.reason.as_str() == "RedirectURI"));
}

#[test]
fn the_cas_of_the_fleet_count_for_every_url_of_a_login() {
    let ca = rcgen::generate_simple_self_signed(["ca.io".to_owned()]).unwrap();
    let fleet = |pem: &str| {
        let mut fleet = support::shared_hosts::fleet(&json!({"subrequestCAs": pem}));
        fleet["spec"]["settings"]["globalAuth"] = json!({"url": "https://global.io/"});
        Change::Put(object(fleet))
    };
    let annotated = ingress("j", &support::prefixed(&json!({"auth-url": "https://auth.io/"})));
    let mut engine =
        with_login(&json!({}), vec![fleet(&format!("\u{feff}{}", ca.cert.pem().replace('\n', "\r\n  "))), annotated]);
    for server in ["id.x.io", "global.io", "auth.io"] {
        assert!(resources(&engine, server).contains(r#""withSystemCas":true"#), "{server}");
    }

    for (pem, expected) in
        [("text".to_owned(), "CA certificates in PEM"), (ca.signing_key.serialize_pem(), "private key")]
    {
        engine.apply(vec![fleet(&pem)]);
        assert!(format!("{:?}", engine.translation().drafts).contains(expected), "{expected}");
    }
}

#[test]
fn the_issuer_of_a_login_needs_permission() {
    for issuer in ["https://10.0.0.1", "https://keycloak.other.svc:8443/realms/a"] {
        let mut spec = login();
        spec["oidc"]["issuer"] = json!(issuer);
        let secret = login_secret(&json!({"client-secret": "a", "cookie-key": "a".repeat(32)}));
        let engine = engine([policy("p", 0, spec), secret, ingress("i", &json!({POLICY: "p"}))]);
        let draft = draft(&engine, ObjectKind::Ingress, "i");
        let message = draft.findings[0].message.to_string();
        assert_eq!(draft.served, Served::Refused);
        assert!(message.contains("spec.oidc.issuer") && message.contains("subrequestTargets"), "{message}");
    }
}

#[test]
fn an_invalid_field_is_named_and_rejects_the_ingress() {
    let jwt = |jwks: Value| json!({"issuer": "i", "audiences": ["a"], "jwks": jwks});
    let with_jwt = |field: &str, value: Value| {
        let mut spec = json!({"jwt": jwt(json!({"url": "https://a.io"}))});
        spec["jwt"][field] = value;
        spec
    };
    let with_oidc = |field: &str, value: Value| {
        let mut spec = login();
        spec["oidc"][field] = value;
        spec
    };
    let when = |condition: Value| json!({"rules": [{"when": [condition], "respond": {"statusCode": 403}}]});
    let with_service = |mut fields: Value| {
        fields["backendRef"] = json!({"name": "waf", "port": 80});
        json!({"externalAuth": fields})
    };
    let set = |name: &str, value: &str| json!({"requestHeaders": {"set": [{"name": name, "value": value}]}});
    for (spec, expected) in [
        (Value::Null, "spec: not set: the field is required"),
        (json!({"satisfy": "any"}), "spec.satisfy: \"any\": expected `All` or `Any`"),
        (json!({"maxBodyBytes": "10M"}), "spec.maxBodyBytes: \"10M\": expected a number of bytes, without quotes"),
        (json!({"timeouts": {"idleSeconds": "30s"}}), "idleSeconds: \"30s\": expected a number of seconds"),
        (json!({"externalAuth": "https://ops:hunter2@a.io"}), "spec.externalAuth: expected a mapping"),
        (json!({"targetRefs": [{"group": "", "kind": "Ingress", "name": "i"}]}), "spec.targetRefs[0]: expected the"),
        (json!({"targetRefs": [{"group": "x.io", "kind": "Gateway", "name": "g"}]}), "spec.targetRefs[0]: expected"),
        (json!({"targetRefs": [{"group": GROUP, "kind": "Service", "name": "s"}]}), "spec.targetRefs[0]: expected"),
        (json!({"allowSourceRanges": []}), "spec.allowSourceRanges: the list is empty"),
        (json!({"denySourceRanges": ["10.0.0.0/33"]}), r#"spec.denySourceRanges[0]: "10.0.0.0/33" is not a CIDR"#),
        (json!({"externalAuth": {"url": "http://169.254.169.254/"}}), "spec.externalAuth.url: the server"),
        (json!({"externalAuth": {"url": "http://$host/auth"}}), "spec.externalAuth.url: $host is not allowed"),
        (json!({"externalAuth": {"url": "http://a.io/$1"}}), "spec.externalAuth.url: $1 to $9"),
        (json!({"externalAuth": {"url": "http://a.io", "method": "PUT"}}), "spec.externalAuth.method"),
        (json!({"externalAuth": {"url": "http://a.io", "responseHeaders": ["Host"]}}), "responseHeaders[0]"),
        (json!({"externalAuth": {}}), "spec.externalAuth: set exactly one of url and backendRef"),
        (with_service(json!({"url": "http://a.io"})), "spec.externalAuth: set exactly one of url and backendRef"),
        (
            json!({"externalAuth": {"url": "http://a.io", "forwardBody": {"maxBytes": 1}}}),
            "forwardBody: applies only with backendRef",
        ),
        (json!({"externalAuth": {"url": "http://a.io", "timeoutMilliseconds": 0}}), "timeoutMilliseconds: 0 is not"),
        (with_service(json!({"timeoutMilliseconds": 60_001})), "timeoutMilliseconds: 60001 is not"),
        (with_service(json!({"signinURL": "/in"})), "spec.externalAuth.signinURL: applies only with url"),
        (with_service(json!({"protocol": "GRPC", "path": "/a"})), "spec.externalAuth.path: applies only"),
        (with_service(json!({"path": "/a b"})), "spec.externalAuth.path"),
        (with_service(json!({"forwardBody": {"maxBytes": 0}})), "forwardBody.maxBytes: 0 is not"),
        (with_service(json!({"forwardBody": {"maxBytes": 1_048_577}})), "forwardBody.maxBytes: 1048577 is not"),
        (with_service(json!({"allowedHeaders": ["a b"]})), "spec.externalAuth.allowedHeaders[0]"),
        (with_service(json!({"responseHeaders": ["Proxy-Authorization"]})), "responseHeaders[0]: the header"),
        (with_service(json!({"failOpen": true})), "spec.externalAuth.failOpen: unknown field"),
        (
            json!({"satisfy": "Any", "externalAuth": {"backendRef": {"name": "waf", "port": 80}}}),
            "spec.satisfy: with Any",
        ),
        (json!({"jwt": jwt(json!({"url": "https://localhost/keys"}))}), "spec.jwt.jwks.url: the server localhost"),
        (json!({"jwt": jwt(json!({"url": "https://a.io/$host"}))}), "spec.jwt.jwks.url: variables"),
        (json!({"jwt": jwt(json!({"url": "https://a.io", "secretName": "s"}))}), "spec.jwt.jwks: set exactly one"),
        (json!({"jwt": {"issuer": "i", "audiences": [], "jwks": {"secretName": "s"}}}), "spec.jwt.audiences"),
        (json!({"jwt": jwt(json!({"secretName": "s"})), "basicAuth": {"secretName": "s"}}), "spec.satisfy"),
        (json!({"limits": {"statusCode": 429}}), "spec.limits: set rates"),
        (json!({"limits": {"rates": [{"requests": 1, "periodSeconds": 0}]}}), "spec.limits.rates[0]"),
        (json!({"cors": {"allowOrigins": ["example.com"]}}), "spec.cors.allowOrigins"),
        (set("Host", "a"), "spec.requestHeaders.set[0].name"),
        (set("a", "hunter2\r\nb: c"), "spec.requestHeaders.set[0].value: the value is invalid"),
        (set("a", "$hunter2"), "spec.requestHeaders.set[0].value: the value has an unknown variable"),
        (json!({"requestHeaders": {"set": "hunter2"}}), "spec.requestHeaders.set: expected a list"),
        (json!({"rules": vec![json!({}); 100]}), "spec.rules: "),
        (json!({"rules": [{}]}), "spec.rules[0]: set exactly one of respond and redirect"),
        (json!({"rules": [{"respond": {"statusCode": 204, "body": "a"}}]}), "spec.rules[0]: body"),
        (json!({"rules": [{"redirect": {"url": "https://$http_x/"}}]}), "spec.rules[0].redirect.url"),
        (json!({"rules": [{"redirect": {"url": "/", "statusCode": 200}}]}), "spec.rules[0]: status"),
        (when(json!({})), "spec.rules[0].when[0]: set exactly one"),
        (when(json!({"path": {}})), "spec.rules[0].when[0]: at least one value"),
        (when(json!({"path": {"prefix": ["admin"]}})), "does not start with '/'"),
        (when(json!({"path": {"regex": ["("]}})), "spec.rules[0].when[0]"),
        (
            when(json!({"path": {"prefix": ["/a"], "regexp": ["b"]}})),
            "spec.rules[0].when[0].path.regexp: unknown field",
        ),
        (when(json!({"methods": ["post"]})), "methods must be in upper case"),
        (when(json!({"scheme": "HTTPS"})), "spec.rules[0].when[0].scheme"),
        (when(json!({"scheme": "https", "methods": ["GET"]})), "spec.rules[0].when[0]: set exactly one"),
        (json!({"timeouts": {"connectSeconds": 0}}), "spec.timeouts.connectSeconds: 0 is not"),
        (json!({"timeouts": {"request": "5s"}}), "spec.timeouts.request: unknown field"),
        (json!({"retry": {"attempts": 11}}), "spec.retry.attempts: 11 exceeds"),
        (json!({"retry": {"attempts": 1, "statusCodes": [200]}}), "spec.retry.statusCodes[0]"),
        (json!({"loadBalancing": {"algorithm": "RoundRobin", "header": "a"}}), "spec.loadBalancing: set at most"),
        (json!({"loadBalancing": {"algorithm": "ConsistentHash", "cookie": "a b"}}), "spec.loadBalancing.cookie"),
        (json!({"compression": {"encodings": ["gzip"], "types": ["html"]}}), "spec.compression: types"),
        (json!({"limits": {"concurrent": 1, "allClients": true, "byHeader": "a"}}), "spec.limits.allClients"),
        (json!({"jwt": {"issuer": "i", "jwks": {"secretName": "s"}}}), "spec.jwt.audiences: at least one"),
        (with_jwt("skipAudienceCheck", json!(true)), "spec.jwt.skipAudienceCheck"),
        (json!({"ejectAfterErrors": 256}), "spec.ejectAfterErrors"),
        (json!({"backendAddress": "Service"}), "spec.backendAddress: \"Service\": expected `Endpoints` or `ClusterIP`"),
        (json!({"errorPages": {"statusCodes": [302]}}), "spec.errorPages.statusCodes[0]: 302 is not"),
        (json!({"errorPages": {"statusCodes": [503]}}), "spec.errorPages.backendRef: not set"),
        (json!({"slowStartSeconds": 3601}), "spec.slowStartSeconds: 3601 exceeds"),
        (json!({"limits": {"concurrent": 1, "fleetWide": true}}), "spec.limits.fleetWide"),
        (json!({"limits": {"concurrent": 1, "byClaim": "sub"}}), "spec.limits.byClaim"),
        (json!({"limits": {"concurrent": 1, "byHeader": "a b"}}), "spec.limits.byHeader"),
        (with_jwt("requiredClaims", json!([{"claim": "a", "values": []}])), "spec.jwt.requiredClaims[0].values"),
        (with_jwt("claimsToHeaders", json!([{"claim": ".".repeat(9), "header": "a"}])), "claimsToHeaders[0].claim"),
        (with_jwt("requiredClaims", json!([{"claim": "a".repeat(257), "values": ["a"]}])), "requiredClaims[0].claim"),
        (with_oidc("allowedOrigins", json!(["*"])), "spec.oidc.allowedOrigins[0]: \"*\" would let every site"),
        (with_oidc("allowedOrigins", json!(["a.io"])), "spec.oidc.allowedOrigins[0]"),
        (
            with_oidc("additionalHosts", json!(["https://a.io"])),
            "spec.oidc.additionalHosts[0]: \"https://a.io\" is not",
        ),
        (with_oidc("additionalHosts", json!(["*.a.io"])), "spec.oidc.additionalHosts[0]"),
        (with_oidc("additionalHosts", json!(["a", "b", "c", "d", "e"])), "spec.oidc.additionalHosts"),
        (with_oidc("logoutURL", json!("http://a.io")), "spec.oidc.logoutURL: \"http://a.io\" must be an HTTPS URL"),
        (with_oidc("forwardToken", json!("idToken")), "forwardToken: \"idToken\": expected `AccessToken` or `IDToken`"),
        (with_oidc("issuer", json!("http://id.x.io")), "spec.oidc.issuer: \"http://id.x.io\" must start with https://"),
        (with_oidc("issuer", json!("https://id.x.io/?a=1")), "spec.oidc.issuer"),
        (with_oidc("issuer", json!("https://id.x.io/$host")), "spec.oidc.issuer"),
        (with_oidc("issuer", json!("https://id.x.io/.well-known/openid-configuration")), "remove /.well-known/"),
        (with_oidc("issuer", json!("https://169.254.169.254")), "spec.oidc.issuer: the server"),
        (with_oidc("clientID", json!("")), "spec.oidc.clientID"),
        (with_oidc("scopes", json!(["email groups"])), "spec.oidc.scopes[0]"),
        (with_oidc("sessionLifetimeSeconds", json!(0)), "spec.oidc.sessionLifetimeSeconds"),
        (with_oidc("claimsToHeaders", json!([{"claim": "a", "header": "Host"}])), "spec.oidc.claimsToHeaders[0]"),
        (login(), "spec.oidc.clientSecretName: Secret a/sso does not exist"),
        (with_jwt("cookieName", json!("a=b")), "spec.jwt.cookieName"),
        (with_jwt("additionalIssuers", json!([jwt(json!({"url": "https://b.io"}))])), "additionalIssuers[0].issuer"),
    ] {
        let engine = engine([policy("p", 0, spec.clone()), ingress("i", &json!({POLICY: "p"}))]);
        assert_eq!(accepted(&engine, "p"), "Invalid", "{spec}");
        for draft in [draft(&engine, ObjectKind::RoutePolicy, "p"), draft(&engine, ObjectKind::Ingress, "i")] {
            let message = draft.findings[0].to_string();
            assert!(draft.served == Served::Refused && message.contains(expected), "{spec}: {message}");
            assert!(!format!("{draft:?}").contains("hunter2"), "{message}");
        }
    }
}

#[test]
fn request_header_values_are_only_in_secret_files() {
    let headers = json!({"set": [{"name": "X-Token", "value": "hunter2 $$ $host"}]});
    let spec =
        json!({"requestHeaders": headers, "authRequestHeaders": headers, "externalAuth": {"url": "http://sso.x.io/"}});
    let engine = engine([policy("p", 0, spec), ingress("i", &json!({POLICY: "p"}))]);
    let translation = engine.translation();
    support::assert_consistent(&translation);
    assert!(!format!("{engine:?} {translation:?}").contains("hunter2"));
    let fleet = translation.fleets.values().next().unwrap();
    assert!(fleet.resources.values().all(|it| !String::from_utf8_lossy(&it.bytes).contains("hunter2")));
    let file = config::read_secret_headers(fleet.secrets.values().next().unwrap().as_slice()).unwrap();
    let value = config::Template(vec![config::Piece::Text("hunter2 $ ".to_owned()), config::Piece::Host]);
    assert_eq!(file, [("x-token".to_owned(), value)]);
}

#[test]
fn the_newest_policies_above_a_size_limit_are_too_large_and_keep_their_targets() {
    let sized = |kilobytes: usize| json!({"rules": vec![json!({"respond": {"statusCode": 200, "body": "a".repeat(4_000)}}); kilobytes / 4]});
    let mut oversized = sized(140);
    oversized["targetRefs"] = json!([{"group": GROUP, "kind": "HTTPRoute", "name": "r"}]);
    let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP"}]);
    let gateway = manifest("Gateway", "a", "g", 0, json!({"gatewayClassName": "scalws", "listeners": listeners}));
    let route = manifest("HTTPRoute", "a", "r", 0, json!({"parentRefs": [{"name": "g"}]}));
    let policies = (1..=9).map(|age| policy(&format!("p{age}"), age, sized(120)));
    let others = [gateway, route].map(|value| Change::Put(object(value)));
    let mut engine = engine(policies.chain([policy("oversized", 0, oversized)]).chain(others));
    let reasons = |engine: &Engine| ["oversized", "p8", "p9"].map(|name| accepted(engine, name));
    assert_eq!(reasons(&engine), ["TooLarge", "Accepted", "TooLarge"]);
    assert!(
        draft(&engine, ObjectKind::HttpRoute, "r").findings[0]
            .message
            .to_string()
            .contains("exceed the limit of 128 KiB")
    );
    engine.apply(vec![policy("p1", 1, json!({}))]);
    assert_eq!(reasons(&engine), ["TooLarge", "Accepted", "Accepted"]);
}

#[test]
fn editing_a_policy_resends_only_the_policy_and_reruns_no_user_of_another() {
    let allow = |range: &str| json!({"allowSourceRanges": [range]});
    let costs = [2, 50].map(|count| {
        let others = (0..count).map(|number| ingress(&format!("i{number}"), &json!({POLICY: "other"})));
        let policies = [policy("other", 0, allow("10.0.0.0/8")), policy("p", 1, allow("10.1.0.0/16"))];
        let mut engine = engine(others.chain(policies).chain([ingress("user", &json!({POLICY: "p"}))]));
        let delta = engine.apply(vec![policy("p", 1, allow("10.2.0.0/16"))]);
        let sent: Vec<_> = delta.fleets.values().flat_map(|fleet| &fleet.puts).map(|put| put.id.to_string()).collect();
        assert_eq!(sent, ["policy/a/p/RoutePolicy"]);
        engine.units_run()
    });
    assert_eq!(costs[0], costs[1]);
}

#[test]
fn a_snippet_is_accepted_only_while_its_digest_is_listed() {
    let (snippet, digest) = ("deny all;\n", snippet_digest("  deny all;"));
    for (name, listed, text, expected) in [
        ("server-snippet", "server-snippet", snippet, None),
        ("server-snippet", "server-snippet", "allow all;", Some("has changed since it was converted")),
        ("server-snippet", "auth-snippet", snippet, Some("snippets are not supported")),
        ("modsecurity-snippet", "modsecurity-snippet", snippet, Some("ModSecurity is not supported")),
    ] {
        let replaced = format!("configuration-snippet=0, {listed}={digest}");
        let draft =
            draft(&engine([ingress("i", &json!({name: text, REPLACES_SNIPPETS: replaced}))]), ObjectKind::Ingress, "i");
        assert_eq!(draft.served == Served::Refused, expected.is_some(), "{draft:?}");
        assert!(expected.is_none_or(|expected| draft.findings[0].message.to_string().contains(expected)), "{draft:?}");
    }
}

fn gateway_and_route() -> [Change; 2] {
    let listeners = json!([{"name": "l", "port": 80, "protocol": "HTTP"}]);
    let gateway = manifest("Gateway", "a", "g", 0, json!({"gatewayClassName": "scalws", "listeners": listeners}));
    let rules = json!([{"filters": [{"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}]}]);
    let route = manifest("HTTPRoute", "a", "r", 0, json!({"parentRefs": [{"name": "g"}], "rules": rules}));
    [gateway, route].map(|value| Change::Put(object(value)))
}

fn denying(kind: &str, name: &str) -> Value {
    json!({"denySourceRanges": ["10.0.0.0/8"], "targetRefs": [{"group": GROUP, "kind": kind, "name": name}]})
}

fn route_findings(engine: &Engine) -> String {
    draft(engine, ObjectKind::HttpRoute, "r").findings.iter().map(ToString::to_string).collect()
}

#[test]
fn too_many_policies_close_a_route_instead_of_being_dropped() {
    for (kind, name) in [("Gateway", "g"), ("HTTPRoute", "r")] {
        let policies = (0..POLICIES_MAX).map(|number| policy(&format!("p{number}"), 0, denying(kind, name)));
        let mut engine = engine(policies.chain(gateway_and_route()));
        assert_eq!(route_findings(&engine), "", "{kind}");
        engine.apply(vec![policy("last", 1, denying(kind, name))]);
        assert!(route_findings(&engine).contains("policies apply; remove some"), "{kind}");
    }
}

#[test]
fn a_quarantined_policy_closes_its_targets() {
    let policy = object(manifest("RoutePolicy", "a", "p", 0, denying("Gateway", "g")));
    let engine = engine(gateway_and_route().into_iter().chain([Change::Put(policy.stand_in().unwrap().into())]));
    assert!(route_findings(&engine).contains("RoutePolicy a/p"), "{}", route_findings(&engine));
}

#[test]
fn a_changed_secret_replaces_the_users_of_a_policy() {
    let users = |name: &str| {
        Change::Put(object(json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "a", "name": "users"},
            "stringData": {"auth": format!("{name}:{{SHA}}piGucRdTwGb7+i3S1svNik60+fw=")},
        })))
    };
    let basic = policy("p", 0, json!({"basicAuth": {"secretName": "users"}}));
    let mut engine = engine([users("ann"), basic, ingress("i", &json!({POLICY: "p"}))]);
    engine.apply(vec![users("bob")]);
    let translation = engine.translation();
    let files: Vec<_> = translation.fleets.values().flat_map(|fleet| fleet.secrets.values()).collect();
    assert!(matches!(files[..], [file] if file.as_slice().starts_with(b"bob:")));
}

#[test]
fn a_rule_is_closed_if_its_policies_would_multiply_its_size() {
    for (name_bytes, is_served) in [(20, true), (250, false)] {
        let target = json!({"group": GROUP, "kind": "HTTPRoute", "name": "r"});
        let spec = json!({"denySourceRanges": ["10.0.0.0/8"], "targetRefs": [target]});
        let policies = (0..20).map(|n| policy(&format!("{}{n}", "p".repeat(name_bytes)), n, spec.clone()));
        let listeners = json!([{"name": "http", "port": 80, "protocol": "HTTP"}]);
        let redirect = json!({"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}});
        let objects = [
            manifest("Gateway", "a", "g", 0, json!({"gatewayClassName": "scalws", "listeners": listeners})),
            manifest(
                "HTTPRoute",
                "a",
                "r",
                0,
                json!({"parentRefs": [{"name": "g"}], "rules": [{"filters": [redirect]}]}),
            ),
        ];
        let engine = engine(policies.chain(objects.map(|one| Change::Put(object(one)))));
        let findings = draft(&engine, ObjectKind::HttpRoute, "r").findings;
        assert_eq!(
            findings.iter().all(|finding| !finding.message.to_string().contains("3 KiB")),
            is_served,
            "{findings:?}"
        );
    }
}

#[test]
fn error_pages_follow_their_service_and_its_backend_tls_policy() {
    let service = |name: &str| {
        let metadata = json!({"namespace": "a", "name": name});
        let spec = json!({"ports": [{"port": 80}]});
        Change::Put(object(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})))
    };
    let pools = |engine: &Engine| {
        let resources = draft(engine, ObjectKind::Ingress, "i").resources;
        Vec::from_iter(resources.iter().map(|(_, id)| id.to_string()).filter(|id| id.starts_with("pool/a/pages/")))
    };
    let pages = json!({"errorPages": {"statusCodes": [503], "backendRef": {"name": "pages", "port": 80}}});
    let mut engine = engine([service("web"), policy("p", 0, pages), ingress("i", &json!({POLICY: "p"}))]);
    assert_eq!((accepted(&engine, "p"), pools(&engine).len()), ("Accepted", 0));

    engine.apply([service("pages")].into_iter().collect());
    assert_eq!(pools(&engine), ["pool/a/pages/80/"]);

    let validation = json!({"hostname": "pages.x.io", "wellKnownCACertificates": "System"});
    let tls = json!({"targetRefs": [{"group": "", "kind": "Service", "name": "pages"}], "validation": validation});
    engine.apply([Change::Put(object(manifest("BackendTLSPolicy", "a", "tls", 0, tls)))].into_iter().collect());
    assert!(matches!(&pools(&engine)[..], [pool] if pool.starts_with("pool/a/pages/80/tls-")), "{:?}", pools(&engine));
    support::assert_consistent(&engine.translation());
}
