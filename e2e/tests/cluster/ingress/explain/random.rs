//! This module generates objects and requests from few hosts and paths, so that they collide.

use anyhow::Result;
use serde_json::{Value, json};
use testkit::Rng;

use crate::ingress::fixture::IngressFixture;
use crate::ingress::fixture::client::Request;
use crate::ingress::fixture::objects::{backend, fleet, ingress, object, rule, service, tls_secret};
use crate::ingress::fixture::pods::{POD_NETWORKS, SERVICE_PORT};

/// A marker placed wherever users put credentials.
pub(super) const TOKEN: &str = "planted-token";
/// `ann:password`.
pub(super) const CREDENTIALS: &str = "Basic YW5uOnBhc3N3b3Jk";
const USERS: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";

const HOSTS: [&str; 7] = ["a.test", "a.test", "a.test", "b.test", "*.w.test", "x.w.test", ""];
const NAMES: [&str; 17] = [
    "g.test",
    "g.test",
    "g.test",
    "g.test",
    "g.test",
    "a.test",
    "a.test",
    "a.test",
    "A.test:81",
    "b.test",
    "b.test",
    "x.w.test",
    "y.w.test",
    "z.y.w.test",
    "www.a.test",
    "alias.test",
    "other.test",
];
const PATHS: [(&str, &str); 8] = [
    ("/", "Prefix"),
    ("/", "Prefix"),
    ("/", "Prefix"),
    ("/a", "Prefix"),
    ("/a", "Exact"),
    ("/a/b/", "Prefix"),
    ("/a", "ImplementationSpecific"),
    ("/a(.*)", "ImplementationSpecific"),
];
const TARGETS: [&str; 17] = [
    "/",
    "/?q=1",
    "/a",
    "/a/",
    "/a?",
    "/A/b",
    "/ab",
    "/a/b",
    "/a/b/c?x=%20&y",
    "/c/../a",
    "/%61/b",
    "/a%2Fb",
    "/a../c",
    "/a%00",
    "//a/b",
    "/a;v=1",
    "/a%0A",
];

/// Annotations that belong together, as `name=value`. AUTH and MIRROR are the addresses of those pods.
const FEATURES: [&str; 35] = [
    "rewrite-target=/new/$1",
    "rewrite-target=/new?from=$1",
    "use-regex=true",
    "ssl-redirect=false",
    "force-ssl-redirect=true",
    "permanent-redirect=https://moved.test$request_uri",
    "temporal-redirect=https://moved.test/",
    "app-root=/a",
    "from-to-www-redirect=true",
    "server-alias=alias.test",
    "upstream-vhost=inner.test",
    "upstream-vhost=$host",
    "whitelist-source-range=192.0.2.0/28",
    "denylist-source-range=192.0.2.1",
    "auth-type=basic auth-secret=users",
    "auth-type=basic auth-secret=users whitelist-source-range=192.0.2.1 satisfy=any",
    "auth-type=basic auth-secret=users auth-url=http://AUTH/ auth-signin=https://login.test/ satisfy=any",
    "auth-url=http://AUTH/TOKEN auth-proxy-set-headers=headers",
    "auth-url=http://AUTH/ auth-signin=https://login.test/start",
    "auth-tls-secret=clients ssl-redirect=false",
    "auth-tls-secret=clients auth-tls-verify-client=optional",
    "auth-tls-secret=clients auth-tls-match-cn=CN=admin",
    "limit-rps=1000",
    "enable-cors=true",
    "enable-cors=true cors-allow-origin=https://other.test",
    "proxy-body-size=8",
    "proxy-body-size=8 enable-cors=true",
    "default-backend=errors",
    "default-backend=errors custom-http-errors=400,403,413,503 proxy-body-size=8",
    "mirror-target=http://MIRROR/TOKEN",
    "affinity=cookie",
    "service-upstream=true",
    "ssl-passthrough=true",
    "configuration-snippet=anything",
    "auth-type=basic auth-secret=missing",
];
const CANARIES: [&str; 4] = [
    "canary-weight=50 canary-by-header=x-canary",
    "canary-weight=100 canary-by-cookie=canary",
    "canary-by-header=x-canary canary-by-header-pattern=^nev",
    "canary-by-cookie=canary",
];
const HEADERS: [(&str, &str); 10] = [
    ("authorization", CREDENTIALS),
    ("tell-auth", "401"),
    ("x-canary", "always"),
    ("x-canary", "never"),
    ("cookie", "canary=always"),
    ("cookie", "a=b; canary=never"),
    ("x-forwarded-for", "192.0.2.1"),
    ("x-forwarded-proto", "https"),
    ("x-forwarded-host", "b.test"),
    ("origin", "https://other.test"),
];

/// Returns the Services, Secrets and ConfigMaps that all seeds share.
pub(super) fn base_objects(fixture: &IngressFixture) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    for namespace in ["shop", "blog", "scalws"] {
        let named = |name: &str| format!("{namespace}/{name}");
        for (name, pods) in [("web", 2), ("api", 1), ("next", 1), ("errors", 1), ("empty", 0)] {
            let pods: Vec<_> = (0..pods).map(|number| format!("{namespace}-{name}-{number}")).collect();
            objects.extend(service(&fixture.pods, &named(name), &pods));
        }
        objects.extend([
            tls_secret(
                &named("tls"),
                &*fixture.certificates.issue(&named("tls"), &["a.test", "*.w.test"], Some("ca"))?,
            ),
            object("v1", "Secret", &named("users"), json!({"stringData": {"auth": USERS}})),
            object(
                "v1",
                "Secret",
                &named("clients"),
                json!({"stringData": {"ca.crt": fixture.certificates.named("ca")?.chain}}),
            ),
            object("v1", "ConfigMap", &named("headers"), json!({"data": {"x-token": TOKEN}})),
        ]);
    }
    objects.extend(service(&fixture.pods, "shop/auth", &["auth"]));
    Ok(objects)
}

/// Returns the fleet, some Ingresses and a Gateway.
pub(super) fn objects(fixture: &IngressFixture, rng: &mut Rng) -> Vec<Value> {
    let settings = [
        ("forwarded", json!({"trustedProxies": ["192.0.2.99/32"]})),
        ("tls", json!({"defaultCertificate": "tls"})),
        ("tls", json!({"rejectHandshake": true})),
        ("defaultBackend", json!({"serviceName": "errors"})),
        ("publicPorts", json!({"http": 8080, "https": 8443})),
        ("tenancy", json!({"crossNamespacePaths": true})),
        ("headers", json!({"request": {"x-token": TOKEN}})),
    ];
    let mut settings = Value::from_iter(settings.into_iter().filter(|_| rng.one_in(4)));
    settings["tenancy"]["subrequestTargets"] = json!(POD_NETWORKS);
    let mut objects = vec![fleet(json!({"settings": settings}))];
    for number in 0..4 + rng.index(9) {
        objects.extend(ingresses(fixture, rng, number));
    }
    objects.extend(gateway_api(rng));
    objects
}

/// Returns a Gateway for `g.test`, its HTTPRoute and their RoutePolicies.
fn gateway_api(rng: &mut Rng) -> Vec<Value> {
    let of_api = |kind, name, spec| object("gateway.networking.k8s.io/v1", kind, name, json!({"spec": spec}));
    let tls = json!({"certificateRefs": [{"name": "tls"}]});
    let listeners = json!([
        {"name": "http", "port": 80, "protocol": "HTTP", "hostname": "g.test"},
        {"name": "https", "port": 443, "protocol": "HTTPS", "hostname": "g.test", "tls": tls},
    ]);
    let mut objects = vec![of_api("Gateway", "shop/g", json!({"gatewayClassName": "scalws", "listeners": listeners}))];
    let cors = json!({"allowOrigins": ["https://other.test"], "allowMethods": ["PUT"]});
    let policies = [
        json!({"allowSourceRanges": ["192.0.2.1"], "backendAddress": "ClusterIP"}),
        json!({"denySourceRanges": ["192.0.2.2"], "limits": {"rates": [{"requests": 1000, "burst": 1000}]}}),
        json!({"allowSourceRanges": ["192.0.2.1"], "satisfy": "Any", "basicAuth": {"secretName": "users"}}),
        json!({"rules": [{"when": [{"path": {"prefix": ["/a/b"]}}], "respond": {"statusCode": 410}}]}),
        json!({"rules": [{"when": [{"methods": ["POST"]}], "redirect": {"url": "https://moved.test$request_uri"}}]}),
        json!({"maxBodyBytes": 8, "cors": cors}),
        json!({"externalAuth": {
            "backendRef": {"name": "auth", "port": SERVICE_PORT},
            "allowedHeaders": ["tell-auth"],
            "responseHeaders": ["x-user"],
            "forwardBody": {"maxBytes": 8, "allowPartial": true},
        }}),
    ];
    for name in ["shop/outer", "shop/inner"] {
        let mut spec = rng.pick(&policies).clone();
        if name == "shop/outer" && rng.one_in(2) {
            spec["targetRefs"] = json!([{"group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "g"}]);
        }
        objects.push(object("scalws.io/v1alpha1", "RoutePolicy", name, json!({"spec": spec})));
    }
    let auth = |max_size: u32| {
        let http = json!({"allowedHeaders": ["tell-auth"], "allowedResponseHeaders": ["x-user"]});
        let service = json!({"name": "auth", "port": SERVICE_PORT});
        let auth =
            json!({"protocol": "HTTP", "backendRef": service, "http": http, "forwardBody": {"maxSize": max_size}});
        json!({"type": "ExternalAuth", "externalAuth": auth})
    };
    let filters = [
        json!({"type": "ExtensionRef", "extensionRef": {"group": "scalws.io", "kind": "RoutePolicy", "name": "inner"}}),
        json!({"type": "CORS", "cors": cors}),
        json!({"type": "URLRewrite", "urlRewrite": {"hostname": "inner.test"}}),
        json!({"type": "RequestRedirect", "requestRedirect": {"hostname": "moved.test"}}),
        auth(0),
        auth(8),
    ];
    let rules = ["/", "/a"].map(|path| {
        let filters: Vec<_> = (0..rng.index(3)).map(|_| rng.pick(&filters).clone()).collect();
        let backend = json!({"name": rng.pick(&["web", "api", "empty"]), "port": SERVICE_PORT});
        json!({"matches": [{"path": {"value": path}}], "filters": filters, "backendRefs": [backend]})
    });
    objects.push(of_api("HTTPRoute", "shop/r", json!({"parentRefs": [{"name": "g"}], "rules": rules})));
    objects
}

/// Returns an Ingress, sometimes with a canary.
fn ingresses(fixture: &IngressFixture, rng: &mut Rng, number: usize) -> Vec<Value> {
    let name = format!("{}/i{number}", rng.pick(&["shop", "shop", "shop", "blog"]));
    let (host, (path, path_type)) = (*rng.pick(&HOSTS), *rng.pick(&PATHS));
    let written = |name: &str, created, annotations: &str, service| {
        let pod = |name| format!("{}:8080", fixture.pods.address(name));
        let text = annotations.replace("AUTH", &pod("auth")).replace("MIRROR", &pod("mirror")).replace("TOKEN", TOKEN);
        ingress(
            name,
            created,
            text.split(' ').filter_map(|one| one.split_once('=')),
            &[rule(host, path, path_type, service)],
        )
    };
    let features: Vec<_> = (0..rng.index(4)).map(|_| *rng.pick(&FEATURES)).collect();
    let service = *rng.pick(&["web", "web", "web", "api", "api", "empty", "missing"]);
    let mut main = written(&name, rng.index(4), &features.join(" "), service);
    if !host.is_empty() && rng.one_in(3) {
        main["spec"]["tls"] = json!([{"hosts": [host], "secretName": rng.pick(&["tls", "tls", "missing"])}]);
    }
    if rng.one_in(12) {
        main["spec"]["defaultBackend"] = backend("api");
    }
    let canary = rng.one_in(3).then(|| {
        let annotations = format!("canary=true {}", rng.pick(&CANARIES));
        written(&format!("{name}-canary"), 9, &annotations, *rng.pick(&["next", "next", "empty"]))
    });
    [main].into_iter().chain(canary).collect()
}

pub(super) fn request(rng: &mut Rng) -> Request {
    let mut request =
        Request::get(&[*rng.pick(&["http://", "https://"]), *rng.pick(&NAMES), *rng.pick(&TARGETS)].concat());
    request.from = [192, 0, 2, *rng.pick(&[1, 2, 99])].into();
    request.certificate = rng.pick(&[None, Some("admin"), Some("bob"), Some("untrusted")]).map(str::to_owned);
    HEADERS.iter().filter(|_| rng.one_in(3)).for_each(|(name, value)| request.header(name, value));
    if rng.one_in(4) {
        request.method = "OPTIONS".to_owned();
        request.headers.retain(|(name, _)| name != "origin");
        request.header("origin", rng.pick(&["https://other.test", "https://third.test"]));
        request.header("access-control-request-method", "PUT");
    } else if rng.one_in(3) {
        (request.method, request.body) = ("POST".to_owned(), "more than eight bytes".into());
        request.header("content-length", request.body.len());
    }
    request
}
