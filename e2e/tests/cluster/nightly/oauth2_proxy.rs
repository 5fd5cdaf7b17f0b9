//! A user logs in through the real oauth2-proxy, which a RoutePolicy calls. The OpenID provider is the test's own.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use e2e::cluster::built;
use e2e::http_client::{Connection, Reply};
use e2e::process::{Options, tail};
use e2e::shop::{Shop, ingress};
use http::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, HOST, LOCATION, SET_COOKIE};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::external_service;

const ISSUER: &str = "http://192.0.2.1:9000";
const OAUTH2_PROXY: &str = "192.0.2.2:4180";

/// An OpenID provider with the authorization code flow. It logs in the user that `X-Login` names.
struct Provider {
    key: EcdsaKeyPair,
}

impl Provider {
    async fn start() -> Result<()> {
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &SystemRandom::new()).expect("a key");
        let key = EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref()).expect("a key");
        let listener = TcpListener::bind("0.0.0.0:9000").await?;
        let shared = Arc::new(Provider { key });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let provider = Arc::clone(&shared);
                let service = service_fn(move |request| {
                    let provider = Arc::clone(&provider);
                    async move { Ok::<_, Infallible>(provider.respond(request).await.expect("a valid request")) }
                });
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Ok(())
    }

    async fn respond(&self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let point = self.key.public_key().as_ref();
        let document = match head.uri.path() {
            "/.well-known/openid-configuration" => json!({
                "issuer": ISSUER,
                "authorization_endpoint": format!("{ISSUER}/authorize"),
                "token_endpoint": format!("{ISSUER}/token"),
                "jwks_uri": format!("{ISSUER}/keys"),
                "id_token_signing_alg_values_supported": ["ES256"],
            }),
            "/keys" => {
                let [x, y] = [&point[1..33], &point[33..]].map(|coordinate| URL_SAFE_NO_PAD.encode(coordinate));
                json!({"keys": [{"kty": "EC", "crv": "P-256", "kid": "1", "x": x, "y": y}]})
            }
            "/authorize" => {
                let query = head.uri.query().unwrap_or_default();
                let user = head.headers["x-login"].to_str()?;
                let callback = percent_encoding::percent_decode_str(parameter(query, "redirect_uri")?).decode_utf8()?;
                let location = format!("{callback}?code={user}&state={}", parameter(query, "state")?);
                return Ok(Response::builder().status(302).header(LOCATION, location).body(Full::default())?);
            }
            "/token" => {
                let form = String::from_utf8(body.collect().await?.to_bytes().into())?;
                let token = self.id_token(parameter(&form, "code")?);
                json!({"access_token": "opaque", "token_type": "Bearer", "expires_in": 3600, "id_token": token})
            }
            other => bail!("unknown path {other}"),
        };
        Ok(Response::builder().header(CONTENT_TYPE, "application/json").body(document.to_string().into())?)
    }

    /// Only `ali` is in the group `staff`.
    fn id_token(&self, user: &str) -> String {
        let claims = json!({
            "iss": ISSUER, "aud": "shop", "exp": 4_102_444_800_u64, "sub": user, "preferred_username": user,
            "email": format!("{user}@example.com"), "groups": [if user == "ali" { "staff" } else { "sales" }],
        });
        let parts = [json!({"alg": "ES256", "kid": "1"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let message = parts.join(".");
        let signature = self.key.sign(&SystemRandom::new(), message.as_bytes()).expect("a signature");
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

/// Returns a form parameter without decoding it.
fn parameter<'a>(form: &'a str, name: &str) -> Result<&'a str> {
    form.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).context(name.to_owned())
}

/// Follows redirects and keeps cookies. Every request has a forged identity header.
struct Browser {
    proxy: u16,
    user: &'static str,
    cookies: BTreeMap<String, String>,
}

impl Browser {
    async fn get(&mut self, url: &str) -> Result<Reply> {
        let url: Uri = url.parse()?;
        let cookies: Vec<_> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let request = Request::get(url.path_and_query().context("no path")?.as_str())
            .header(HOST, url.authority().context("no host")?.as_str())
            .header(COOKIE, cookies.join("; "))
            .header("x-login", self.user)
            .header("x-auth-request-email", "root@example.com");
        let mut connection = Connection::open(url.port_u16().unwrap_or(self.proxy)).await?;
        let reply = connection.request(request.body(Full::default())?).await?;
        for line in reply.headers.get_all(SET_COOKIE) {
            let pair = line.to_str()?.split(';').next().and_then(|pair| pair.split_once('='));
            let (name, value) = pair.context("invalid cookie")?;
            self.cookies.insert(name.to_owned(), value.to_owned());
        }
        self.cookies.retain(|_, value| !value.is_empty());
        Ok(reply)
    }

    /// Returns the paths visited and the last response.
    async fn visit(&mut self, url: &str) -> Result<(Vec<String>, Reply)> {
        let mut url = url.to_owned();
        let mut paths = Vec::new();
        while paths.len() < 10 {
            paths.push(url.parse::<Uri>()?.path().to_owned());
            let reply = self.get(&url).await?;
            let Some(location) = reply.headers.get(LOCATION) else { return Ok((paths, reply)) };
            url = location.to_str()?.to_owned();
        }
        bail!("too many redirects: {paths:?}")
    }
}

fn manifests() -> String {
    let service = "apiVersion: v1\nkind: Service\nmetadata: {name: sso, namespace: shop}\n\
        spec: {ports: [{name: http, port: 80}]}\n---\n\
        apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\naddressType: IPv4\n\
        metadata: {name: sso, namespace: shop, labels: {kubernetes.io/service-name: sso}}\n\
        ports: [{name: http, port: 4180}]\nendpoints: [{addresses: [192.0.2.2]}]\n";
    let fleet = "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleet\nmetadata: {name: default, namespace: scalws}\n\
        spec: {workload: {kind: Deployment, name: proxies}, settings: {tenancy: {subrequestTargets: [192.0.2.0/24]}}}\n";
    let protected = |name: &str, spec: Value| {
        let annotated = format!("metadata: {{annotations: {{scalws.io/policy: {name}}}, ");
        let ingress = ingress("shop", name, &format!("{name}.test"), "web", 80).replacen("metadata: {", &annotated, 1);
        let metadata = format!("metadata: {{name: {name}, namespace: shop}}");
        format!("{ingress}---\napiVersion: scalws.io/v1alpha1\nkind: RoutePolicy\n{metadata}\nspec: {spec}\n")
    };
    let external_auth = json!({
        "url": format!("http://{OAUTH2_PROXY}/oauth2/auth?allowed_groups=staff"),
        "signinURL": "http://$host/oauth2/start",
        "responseHeaders": ["X-Auth-Request-Email", "Authorization"],
    });
    let jwt = json!({
        "issuer": ISSUER,
        "audiences": ["shop"],
        "jwks": {"url": format!("{ISSUER}/keys")},
        "claimsToHeaders": [{"claim": "email", "header": "X-Email"}],
    });
    [
        service.to_owned(),
        fleet.to_owned(),
        ingress("shop", "sso", "office.test", "sso", 80).replace("path: /\n", "path: /oauth2\n"),
        protected("office", json!({"externalAuth": external_auth})),
        protected("orders", json!({"jwt": jwt})),
    ]
    .join("---\n")
}

fn upstream_header(reply: &Reply, name: &str) -> Result<String> {
    let echo: Value = serde_json::from_slice(&reply.body).with_context(|| format!("{reply:?}"))?;
    Ok(echo["headers"][name].as_str().with_context(|| format!("no {name} in {echo}"))?.to_owned())
}

#[test]
fn a_user_logs_in_and_out_through_oauth2_proxy() -> Result<()> {
    let Some(program) = built("oauth2-proxy") else {
        testkit::not_run("a real login", "missing: oauth2-proxy; `cargo xtask nightly cluster oauth2_proxy` builds it");
        return Ok(());
    };
    let Some(_network) = external_service::enter_network("a real login")? else { return Ok(()) };
    Runtime::new()?.block_on(log_in_and_out(&program))
}

async fn log_in_and_out(program: &Path) -> Result<()> {
    const PAGE: &str = "http://office.test/reports?year=2026&team=a%26b";
    let shop = Shop::copy()?;
    let directory = tempfile::tempdir()?;
    let log = directory.path().join("log");
    Provider::start().await?;
    let arguments = format!(
        "--http-address={OAUTH2_PROXY} --provider=oidc --oidc-issuer-url={ISSUER} --client-id=shop \
         --client-secret=secret --cookie-secret=0123456789abcdef --cookie-secure=false --email-domain=* \
         --redirect-url=http://office.test/oauth2/callback --whitelist-domain=office.test --reverse-proxy \
         --upstream=static://202 --set-xauthrequest --set-authorization-header"
    );
    let mut command = Command::new(program);
    command.env_clear().args(arguments.split(' '));
    let oauth2_proxy = external_service::start(&mut command, OAUTH2_PROXY, &log)?;
    shop.write("shop/login.yaml", &manifests())?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    let browser = |user| Browser { proxy: up.file().http, user, cookies: BTreeMap::new() };

    let mut ali = browser("ali");
    let (paths, page) = ali.visit(PAGE).await?;
    let login = ["/reports", "/oauth2/start", "/authorize", "/oauth2/callback", "/reports"];
    assert_eq!(paths, login, "{page:?}\n{}\n{}", tail(&log, 40), up.logs());
    assert_eq!([page.echo("service"), page.echo("path")], ["shop/web", "/reports?year=2026&team=a%26b"]);
    assert_eq!(upstream_header(&page, "x-auth-request-email")?, "ali@example.com");
    assert_eq!(ali.get(PAGE).await?.status, StatusCode::OK, "the session must last");
    assert_eq!(browser("bob").visit(PAGE).await?.1.status, StatusCode::FORBIDDEN);

    // The application calls an API with the ID token that oauth2-proxy passed on.
    let mut connection = Connection::open(up.file().http).await?;
    assert_eq!(connection.get("orders.test", "/").await?.status, StatusCode::UNAUTHORIZED);
    let call =
        Request::get("/").header(HOST, "orders.test").header(AUTHORIZATION, upstream_header(&page, "authorization")?);
    assert_eq!(upstream_header(&connection.request(call.body(Full::default())?).await?, "x-email")?, "ali@example.com");

    let session = ali.cookies.clone();
    ali.get("http://office.test/oauth2/sign_out").await?;
    assert_eq!(ali.get(PAGE).await?.status, StatusCode::FOUND);
    ali.cookies = session;
    drop(oauth2_proxy);
    assert_eq!(ali.get(PAGE).await?.status, StatusCode::INTERNAL_SERVER_ERROR, "the route must fail closed");
    up.stop()
}
