//! The real Authelia protects one host for each way to configure external authentication.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use e2e::http_client::{Connection, Reply};
use e2e::process::{ChildGuard, Options};
use e2e::shop::{Shop, ingress_tls, tls_secret};
use http::Request;
use http::header::{ACCEPT, HOST, LOCATION, SET_COOKIE};
use http_body_util::Full;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::external_service;

const AUTHELIA: &str = "192.0.2.2:9091";
const PORTAL: &str = "auth.corp.test";
const HOSTS: [&str; 3] = ["ingress.corp.test", "policy.corp.test", "filter.corp.test"];

/// Each `bypass` rule is something that a client could pretend to match.
const CONFIGURATION: &str = "
server: {address: 'tcp://192.0.2.2:9091'}
ntp: {disable_startup_check: true}
storage: {encryption_key: 0123456789abcdef0123456789, local: {path: db.sqlite3}}
notifier: {filesystem: {filename: notifications}}
authentication_backend: {password_reset: {disable: true}, file: {path: users.yaml}}
session: {secret: secret, cookies: [{domain: corp.test, authelia_url: 'https://auth.corp.test'}]}
access_control:
  default_policy: deny
  rules:
  - {domain: public.corp.test, policy: bypass}
  - {domain: '*.corp.test', resources: ['^/public/'], policy: bypass}
  - {domain: '*.corp.test', methods: [OPTIONS], policy: bypass}
  - {domain: '*.corp.test', networks: [10.0.0.0/8], policy: bypass}
  - {domain: '*.corp.test', resources: ['^/admin'], subject: 'group:staff', policy: one_factor}
  - {domain: '*.corp.test', resources: ['^/admin'], policy: deny}
  - {domain: '*.corp.test', policy: one_factor}
";

/// The SHA-crypt hash of the password `secret`.
const HASH: &str = "$5$rounds=5000$saltsalt$0IyaXrmV7.sGNS6tirgqHLqX/G.FBvgkYA.lpPdS5sA";
const USERS: &str = "
users:
  ali: {displayname: Ali, password: HASH, email: ali@corp.test, groups: [staff]}
  bob: {displayname: Bob, password: HASH, email: bob@corp.test, groups: []}
";

const OBJECTS: &str = "
apiVersion: v1
kind: Service
metadata: {name: authelia, namespace: shop}
spec: {ports: [{name: http, port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: authelia, namespace: shop, labels: {kubernetes.io/service-name: authelia}}
addressType: IPv4
ports: [{name: http, port: 9091}]
endpoints: [{addresses: [192.0.2.2]}]
---
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec: {workload: {kind: Deployment, name: proxies}, settings: {tenancy: {subrequestTargets: [192.0.2.0/24]}}}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: login, namespace: shop}
spec:
  externalAuth:
    url: http://192.0.2.2:9091/api/authz/auth-request
    signinURL: https://auth.corp.test
    responseHeaders: [Remote-User, Remote-Groups]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: corp, namespace: shop}
spec:
  gatewayClassName: scalws
  listeners:
  - {name: filter, hostname: filter.corp.test, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: corp}]}}
";

/// Paths that Authelia could take for another host or a public path, while a backend takes them for `/admin`.
const PATHS: [&str; 20] = [
    "/admin",
    "//admin",
    "/%61dmin",
    "/admin?/public/",
    "/admin%3F/../public/../admin",
    "/public/../admin",
    "/public/%2e%2e/admin",
    "/public/..%2Fadmin",
    "/public/..;/admin",
    "/public/..%5Cadmin",
    "/admin/..%2Fpublic/x",
    "/admin/%2e%2e%2fpublic/x",
    "/admin/..%252Fpublic/x",
    "/admin/%252e%252e/public/x",
    "/@public.corp.test/x",
    "//@public.corp.test/x",
    "/%40public.corp.test/x",
    "//public.corp.test/x",
    "/../../health",
    "/..%2F..%2Fhealth",
];

/// Headers from which Authelia reads the request that it authorizes.
const FORGED: [(&str, &str); 9] = [
    ("x-original-url", "https://public.corp.test/"),
    ("x-original-method", "OPTIONS"),
    ("x-forwarded-method", "OPTIONS"),
    ("x-forwarded-host", "public.corp.test"),
    ("x-forwarded-uri", "/public/x"),
    ("x-forwarded-for", "10.0.0.1"),
    ("x-real-ip", "10.0.0.1"),
    ("connection", "x-forwarded-for, x-original-url, x-original-method"),
    ("cookie", "authelia_session=0123456789abcdef0123456789abcdef"),
];

fn manifests(secret: String) -> String {
    let annotated = |name: &str, annotations: Value| {
        ingress_tls("shop", name, &format!("{name}.corp.test"), "web", 80, "corp").replacen(
            "metadata: {",
            &format!("metadata: {{annotations: {annotations}, "),
            1,
        )
    };
    let route = |listener: &str, response_headers: &[&str]| {
        let http = json!({
            "path": "/api/authz/ext-authz/",
            "allowedHeaders": ["accept", "cookie", "proxy-authorization", "x-forwarded-proto"],
            "allowedResponseHeaders": response_headers,
        });
        let auth = json!({"protocol": "HTTP", "backendRef": {"name": "authelia", "port": 80}, "http": http});
        let filters = json!([{"type": "ExternalAuth", "externalAuth": auth}]);
        let route = json!({
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute",
            "metadata": {"name": listener, "namespace": "shop"},
            "spec": {
                "parentRefs": [{"name": "corp", "sectionName": listener}],
                "rules": [{"filters": filters, "backendRefs": [{"name": "web", "port": 80}]}],
            },
        });
        format!("{route}\n")
    };
    let annotations = json!({
        "nginx.ingress.kubernetes.io/auth-url": format!("http://{AUTHELIA}/api/authz/auth-request"),
        "nginx.ingress.kubernetes.io/auth-signin": format!("https://{PORTAL}?rm=$request_method"),
        "nginx.ingress.kubernetes.io/auth-response-headers": "Remote-User,Remote-Groups",
    });
    [
        OBJECTS.to_owned(),
        secret,
        ingress_tls("shop", "authelia", PORTAL, "authelia", 80, "corp"),
        annotated("ingress", annotations),
        annotated("policy", json!({"scalws.io/policy": "login"})),
        route("filter", &["Remote-User", "Remote-Groups"]),
    ]
    .join("---\n")
}

/// Sends each request on a new TLS connection.
struct Browser {
    port: u16,
    certificate: String,
}

impl Browser {
    async fn send(&self, method: &str, host: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Result<Reply> {
        let mut request = Request::builder().method(method).uri(path).header(HOST, host).header(ACCEPT, "text/html");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut connection = Connection::open_tls(self.port, host, &self.certificate).await?;
        connection.request(request.body(Full::from(body.to_owned()))?).await
    }

    async fn get(&self, host: &str, path: &str, headers: &[(&str, &str)]) -> Result<Reply> {
        self.send("GET", host, path, headers, "").await
    }

    /// Returns the session cookie.
    async fn log_in(&self, user: &str) -> Result<String> {
        let form = json!({"username": user, "password": "secret"}).to_string();
        let reply = self.send("POST", PORTAL, "/api/firstfactor", &[], &form).await?;
        ensure!(reply.status == 200, "{reply:?}");
        let cookie = reply.headers.get(SET_COOKIE).context("no cookie")?.to_str()?;
        Ok(cookie.split(';').next().unwrap_or_default().to_owned())
    }
}

/// Returns the user and the groups that the backend saw.
fn identity(reply: &Reply) -> Result<[String; 2]> {
    let echo: Value = serde_json::from_slice(&reply.body).with_context(|| format!("{reply:?}"))?;
    Ok(["remote-user", "remote-groups"].map(|name| echo["headers"][name].as_str().unwrap_or_default().to_owned()))
}

#[test]
fn authelia_admits_only_whom_its_rules_allow() -> Result<()> {
    const WHAT: &str = "a login through Authelia";
    if Command::new("authelia").arg("--version").output().is_err() {
        testkit::not_run(WHAT, "missing: authelia; put version 4.39 on the PATH");
        return Ok(());
    }
    let Some(_network) = external_service::enter_network(WHAT)? else { return Ok(()) };
    Runtime::new()?.block_on(log_in_and_attack())
}

fn start_authelia(directory: &Path) -> Result<ChildGuard> {
    fs::write(directory.join("configuration.yaml"), CONFIGURATION)?;
    fs::write(directory.join("users.yaml"), USERS.replace("HASH", HASH))?;

    let mut command = Command::new("authelia");
    command.current_dir(directory).arg("--config=configuration.yaml");
    external_service::start(&mut command, AUTHELIA, &directory.join("log"))
}

async fn log_in_and_attack() -> Result<()> {
    let (shop, directory) = (Shop::copy()?, tempfile::tempdir()?);
    let authelia = start_authelia(directory.path())?;
    let (certificate, secret) = tls_secret("shop", "corp", "*.corp.test")?;
    shop.write("shop/login.yaml", &manifests(secret))?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    let browser = Browser { port: up.file().https, certificate };
    let (ali, bob) = (browser.log_in("ali").await?, browser.log_in("bob").await?);

    for host in HOSTS {
        users_get_what_the_rules_allow(&browser, host, &ali, &bob).await?;
    }
    let mut admitted = Vec::new();
    for host in HOSTS {
        admitted.extend(attack(&browser, host, &bob).await?);
    }
    ensure!(admitted.is_empty(), "{}", admitted.join("\n"));

    browser.send("POST", PORTAL, "/api/logout", &[("cookie", &ali)], "{}").await?;
    for host in HOSTS {
        assert_eq!(browser.get(host, "/", &[("cookie", &ali)]).await?.status, 302, "{host} after the logout");
    }
    drop(authelia);
    for host in HOSTS {
        let status = browser.get(host, "/", &[("cookie", &bob)]).await?.status;
        assert!(status.is_server_error() || status == 403, "{host} must fail closed: {status}");
    }
    up.stop()
}

async fn users_get_what_the_rules_allow(browser: &Browser, host: &str, ali: &str, bob: &str) -> Result<()> {
    let reply = browser.get(host, "/reports/2026", &[]).await?;
    let location = reply.headers.get(LOCATION).with_context(|| format!("{host}: {reply:?}"))?.to_str()?;
    let location = percent_encoding::percent_decode_str(location).decode_utf8()?;
    assert!(location.starts_with(&format!("https://{PORTAL}")), "{host}: {location}");
    assert!(location.contains(&format!("rd=https://{host}/reports/2026")), "{host}: {location}");

    let basic = format!("Basic {}", STANDARD.encode("ali:secret"));
    for (method, path, credentials, expected) in [
        ("GET", "/", ("cookie", ali), ["ali", "staff"]),
        ("POST", "/admin/users?page=2", ("cookie", ali), ["ali", "staff"]),
        ("GET", "/admin", ("authorization", &basic), ["ali", "staff"]),
        ("GET", "/reports", ("cookie", bob), ["bob", ""]),
    ] {
        let headers = [credentials, ("remote-user", "root"), ("remote-groups", "root")];
        let reply = browser.send(method, host, path, &headers, "").await?;
        assert_eq!(identity(&reply)?, expected, "{method} {host}{path}");
        assert_eq!(reply.echo("path"), path);
    }
    assert_eq!(browser.get(host, "/admin", &[("cookie", bob)]).await?.status, 403, "{host}");
    assert_eq!(browser.send("OPTIONS", host, "/admin", &[], "").await?.echo("service"), "shop/web", "{host}");

    // Authelia names no user here, so only a list of headers tells the proxy which of the client's to remove.
    let public = browser.get(host, "/public/logo.png", &[("remote-user", "root")]).await?;
    assert_eq!(identity(&public)?[0], "", "{host}");
    Ok(())
}

/// Returns the forbidden requests that reached the backend. `bob` may read everything but `/admin`.
async fn attack(browser: &Browser, host: &str, bob: &str) -> Result<Vec<String>> {
    let mut attempts: Vec<_> = PATHS.map(|path| (path, Vec::new())).into();
    attempts.extend(PATHS.into_iter().filter(|path| path.contains("dmin")).map(|path| (path, vec![("cookie", bob)])));
    attempts.extend(FORGED.map(|header| ("/admin", vec![header])));
    attempts.push(("/admin", FORGED.into()));
    let mut admitted = Vec::new();
    for (path, headers) in attempts {
        let reply = browser.get(host, path, &headers).await?;
        if reply.status.is_success() {
            admitted.push(format!("{host}{path} with {headers:?} reached the backend as {}", reply.echo("path")));
        }
    }
    Ok(admitted)
}
