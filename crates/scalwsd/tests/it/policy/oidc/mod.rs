//! Tests the OIDC login against a provider that can misbehave. The nightly tier has a real provider and a browser.

mod applications;
mod provider;
mod providers;
mod sessions;
mod views;

use std::collections::BTreeMap;
use std::time::Duration;

use aws_lc_rs::signature::Ed25519KeyPair;
use config::{Action, Body, Kind, PolicyName, RouteAction};
use scalwsd::telemetry::access_log::Destination;
use serde_json::{Value, json};
use testkit::until_async;

use self::provider::{COOKIE_KEY, Provider, parameters};
use super::{Guarded, lines};
use crate::client::{Reply, send, until};
use crate::fixture::{Fixture, act, forward_to, fragment, host, pool_name, put, raw};

const NAVIGATION: &str = "Sec-Fetch-Mode: navigate";
const CALLBACK: &str = "/.scalws/oidc/t/sso/callback";
const LOGOUT: &str = "/.scalws/oidc/t/sso/logout";

/// A proxy with the policy `t/sso` on `/app` of `a.example` and `b.example`, behind a load balancer that ends TLS.
struct Site {
    guarded: Guarded,
    /// The `oidc` field of the policy.
    oidc: Value,
}

fn login_name(namespace: &str, name: &str) -> PolicyName {
    PolicyName { namespace: namespace.into(), name: name.into(), variant: PolicyName::ROUTE_POLICY.into() }
}

fn open_route() -> RouteAction {
    act(Action::Forward(forward_to("app")))
}

impl Site {
    async fn new(provider: &Provider) -> Site {
        Site::on(Guarded::new().await, provider).await
    }

    async fn on(mut guarded: Guarded, provider: &Provider) -> Site {
        guarded.listen(json!({"forwarded": {"trusted": ["127.0.0.1"]}, "blocked": ["127.0.0.9"]})).await;
        let fixture = &mut guarded.fixture;
        fixture.commit([host(fixture.http, "b.example", None)]).await;
        let oidc = provider.register(fixture).await;
        let mut site = Site { guarded, oidc };
        site.apply(&login_name("t", "sso"), json!({})).await;
        site.protect(login_name("t", "sso")).await;
        site
    }

    /// Sets a policy with the login and these other fields.
    async fn apply(&mut self, name: &PolicyName, mut body: Value) {
        body["oidc"] = self.oidc.clone();
        let body = Body::Policy(serde_json::from_value(body).unwrap());
        assert_eq!(self.guarded.fixture.commit([put(Kind::Policy, name.to_name(), None, &body)]).await.not_live, []);
    }

    async fn set(&mut self, field: &str, value: Value) {
        self.oidc[field] = value;
        self.apply(&login_name("t", "sso"), json!({})).await;
    }

    async fn protect(&mut self, policy: PolicyName) {
        let route = RouteAction { policies: vec![policy], ..open_route() };
        let port = self.guarded.fixture.http;
        let fragments = ["a.example", "b.example"].map(|host| fragment(&[port], host, vec![("/app", route.clone())]));
        self.guarded.fixture.commit(fragments).await;
    }
}

/// Keeps cookies as a browser does.
#[derive(Clone)]
struct Browser {
    host: &'static str,
    cookies: BTreeMap<String, String>,
}

impl Browser {
    fn new() -> Browser {
        Browser { host: "a.example", cookies: BTreeMap::new() }
    }

    fn cookie_header(&self) -> String {
        let pairs: Vec<_> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        format!("Cookie: {}", pairs.join("; "))
    }

    async fn send(&mut self, site: &Site, line: &str, headers: &[&str]) -> Reply {
        let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
        let request = format!(
            "{line} HTTP/1.1\r\nHost: {}\r\nX-Forwarded-Proto: https\r\n{}\r\n{headers}\r\n",
            self.host,
            self.cookie_header()
        );
        let reply = send(&mut site.guarded.connect(1).await, &request).await;
        for line in lines(&reply, "set-cookie").into_iter().filter(|line| line.starts_with("__")) {
            let path = if line.starts_with("__Host-") { "/" } else { config::OIDC_PATH_PREFIX };
            assert!(line.ends_with(&format!("; Path={path}; Secure; HttpOnly; SameSite=Lax")), "{line}");
            let pair = line.split(';').next().unwrap();
            assert!(pair.len() <= 4096, "browsers drop this cookie: {line}");
            let (name, value) = pair.split_once('=').unwrap();
            self.cookies.insert(name.to_owned(), value.to_owned());
            if line.contains("Max-Age=0;") {
                self.cookies.remove(name);
            }
        }
        reply
    }

    async fn open(&mut self, site: &Site, target: &str) -> Reply {
        self.send(site, &format!("GET {target}"), &[NAVIGATION]).await
    }

    /// Returns the status of a script's request for the application.
    async fn call(&mut self, site: &Site) -> u16 {
        self.send(site, "GET /app", &[]).await.status
    }

    /// Starts a login, and returns the target of its callback.
    async fn start_login(&mut self, site: &Site, provider: &Provider, target: &str) -> String {
        provider.approve(location(&self.open(site, target).await))
    }

    /// Returns the response of the callback.
    async fn log_in(&mut self, site: &Site, provider: &Provider) -> Reply {
        let callback = self.start_login(site, provider, "/app").await;
        self.open(site, &callback).await
    }
}

#[track_caller]
fn location(reply: &Reply) -> &str {
    assert_eq!((reply.status, reply.header("cache-control")), (302, Some("no-store")), "{reply:?}");
    reply.header("location").unwrap()
}

async fn logged_in() -> (Provider, Site, Browser) {
    let provider = Provider::start().await;
    let site = Site::new(&provider).await;
    let mut browser = Browser::new();
    assert_eq!(location(&browser.log_in(&site, &provider).await), "https://a.example/app");
    (provider, site, browser)
}

#[tokio::test]
async fn a_login_starts_on_one_proxy_and_ends_on_another() {
    let provider = Provider::start().await;
    let first = Site::new(&provider).await;
    let second = Site::new(&provider).await;
    let mut browser = Browser::new();

    let redirect = browser.open(&first, "/app/report?team=a%26b").await;
    let request = parameters(location(&redirect).split_once('?').unwrap().1);
    let fixed = ["response_type", "client_id", "scope", "code_challenge_method", "redirect_uri"].map(|it| &request[it]);
    assert_eq!(fixed, ["code", "shop", "openid email", "S256", &format!("https://a.example{CALLBACK}")]);

    let done = browser.open(&second, &provider.approve(location(&redirect))).await;
    assert_eq!(location(&done), "https://a.example/app/report?team=a%26b");
    for site in [&first, &second] {
        let page = browser.send(site, "POST /app", &["X-User: root", "Content-Length: 0"]).await;
        assert_eq!([page.upstream_header("x-user"), page.upstream_header("x-groups")], [["ali"], ["staff"]]);
    }
}

#[tokio::test]
async fn only_a_page_navigation_is_redirected() {
    let provider = Provider::start().await;
    let site = Site::new(&provider).await;
    for (line, headers, status) in [
        ("GET /app", &[NAVIGATION][..], 302),
        ("GET /app", &["Accept: text/html,*/*"], 302),
        ("GET /app", &["Accept: */*"], 401),
        ("GET /app", &["Accept: text/html", "Sec-Fetch-Mode: cors"], 401),
        // A service worker has added options to a navigation, or a script has sent this.
        ("GET /app", &["Accept: text/html", "Sec-Fetch-Mode: same-origin"], 302),
        ("GET /app", &["Accept: */*", "Sec-Fetch-Mode: same-origin"], 401),
        ("POST /app", &[NAVIGATION], 401),
    ] {
        let mut browser = Browser::new();
        assert_eq!(browser.send(&site, line, headers).await.status, status, "{line} {headers:?}");
        assert_eq!(browser.cookies.is_empty(), status == 401);
    }

    let plain = site.guarded.fetch(1, "GET /app?a=1", &[NAVIGATION]).await;
    assert_eq!(location(&plain), "https://a.example/app?a=1");
    assert_eq!((site.guarded.backend.requests(), provider.requests_for("/openid-configuration")), (0, 1));
}

#[tokio::test]
async fn the_redirect_after_a_login_stays_on_the_host() {
    let provider = Provider::start().await;
    let mut site = Site::new(&provider).await;
    site.guarded.routes(vec![("/", RouteAction { policies: vec![login_name("t", "sso")], ..open_route() })]).await;
    let long_query = format!("/app?q={}", "a".repeat(10_000));
    let long_path = format!("/{}", "a".repeat(10_000));
    for (target, expected) in [
        ("//evil.example/a", "//evil.example/a"),
        ("/@evil.example", "/@evil.example"),
        (&long_query, "/app"),
        (&long_path, "/"),
    ] {
        let mut browser = Browser::new();
        let callback = browser.start_login(&site, &provider, target).await;
        assert_eq!(location(&browser.open(&site, &callback).await), format!("https://a.example{expected}"));
    }
}

#[tokio::test]
async fn a_session_is_bound_to_its_key_issuer_client_namespace_and_host() {
    let (provider, mut site, mut browser) = logged_in().await;
    assert_eq!(Browser { host: "b.example", ..browser.clone() }.call(&site).await, 401);

    let other_key = json!(site.guarded.fixture.write_key(&COOKIE_KEY.to_uppercase()));
    for (field, value) in [("cookieKey", other_key), ("issuer", json!("https://id.example/")), ("clientId", json!("a"))]
    {
        let before = site.oidc[field].clone();
        site.set(field, value).await;
        assert_eq!(browser.call(&site).await, 401, "{field}");
        site.set(field, before).await;
        assert_eq!(browser.call(&site).await, 200, "{field}");
    }

    let session = browser.cookies.iter().find(|(name, _)| name.ends_with("-0")).unwrap().1;
    let other = login_name("u", "sso");
    site.apply(&other, json!({})).await;
    site.protect(other).await;
    // The name of the other namespace's cookie is no secret.
    let mut thief = Browser::new();
    thief.log_in(&site, &provider).await;
    thief.cookies.iter_mut().find(|(name, _)| name.ends_with("-0")).unwrap().1.clone_from(session);
    assert_eq!(thief.call(&site).await, 401);
}

#[tokio::test]
async fn a_forged_session_is_no_session() {
    let (provider, site, browser) = logged_in().await;
    let (name, session) = browser.cookies.iter().find(|(name, _)| name.ends_with("-0")).unwrap();
    let callback = Browser::new().start_login(&site, &provider, "/app").await;
    let state = callback.split_once("state=").unwrap().1;
    let flipped = format!("{}{}", if session.starts_with('A') { 'B' } else { 'A' }, &session[1..]);
    for forged in ["", "A", "%%", &session[..20], &session[4..], &flipped, state, &"A".repeat(30_000)] {
        let mut thief = Browser { cookies: [(name.clone(), forged.to_owned())].into(), ..Browser::new() };
        assert_eq!(thief.call(&site).await, 401, "{forged}");
    }
}

#[tokio::test]
async fn a_session_ends_with_the_shorter_of_its_own_and_the_current_lifetime() {
    let (provider, mut site, mut old) = logged_in().await;
    site.set("sessionSeconds", json!(1)).await;
    let mut new = Browser::new();
    new.log_in(&site, &provider).await;
    for browser in [&mut old, &mut new] {
        until_async(Duration::from_secs(10), "the session ends", async || browser.call(&site).await == 401).await;
    }

    site.set("sessionSeconds", json!(3600)).await;
    assert_eq!(new.call(&site).await, 401);
}

#[tokio::test]
async fn required_claims_apply_to_every_request() {
    let (provider, mut site, mut browser) = logged_in().await;
    for (group, status) in [("staff", 200), ("admins", 403)] {
        site.set("requiredClaims", json!([{"claim": "groups", "values": [group]}])).await;
        assert_eq!(browser.open(&site, "/app").await.status, status);
    }

    // The session lacks this claim, so the user logs in again.
    site.set("requiredClaims", json!([{"claim": "email", "values": ["ali@example.com"]}])).await;
    assert_eq!(browser.call(&site).await, 401);
    browser.log_in(&site, &provider).await;
    assert_eq!(browser.call(&site).await, 200);

    // A claim that the provider does not send must not cause a loop.
    site.set("requiredClaims", json!([{"claim": "realm.roles", "values": ["admin"]}])).await;
    browser.log_in(&site, &provider).await;
    assert_eq!(browser.open(&site, "/app").await.status, 403);
}

#[tokio::test]
async fn only_the_login_sees_its_cookies() {
    let (_provider, mut site, mut browser) = logged_in().await;
    browser.cookies.extend([("A".to_owned(), "1".to_owned()), ("z".to_owned(), "2".to_owned())]);
    let copy = site.guarded.fixture.write_key(r#"[["x-copy", [{"header": "cookie"}]]]"#);
    let external = json!({"pool": pool_name("auth"), "target": [{"text": "/"}]});
    let rule = json!({"when": [{"test": {"header": ["cookie", [{"regex": "scalws"}]]}}], "status": 418});
    let body = json!({"external": external, "requestHeaders": copy, "rules": [rule]});
    site.apply(&login_name("t", "sso"), body.clone()).await;
    site.guarded.set_policy(body).await;
    let protected = RouteAction { policies: vec![login_name("t", "sso")], ..open_route() };
    site.guarded.routes(vec![("/app", protected), ("/", super::guarded_route())]).await;

    for target in ["/app", "/other"] {
        let page = browser.open(&site, target).await;
        assert_eq!([page.upstream_header("cookie"), page.upstream_header("x-copy")], [["A=1; z=2"]; 2], "{target}");
        assert_eq!(super::values(&site.guarded.requested.try_recv().unwrap(), "cookie"), ["A=1; z=2"]);
    }

    // Nor does a broken policy reveal them.
    let broken = raw(config::ResourceId { kind: Kind::Policy, name: login_name("t", "sso").to_name() }, None, "7");
    site.guarded.fixture.commit([broken]).await;
    browser.cookies.retain(|name, _| name.starts_with("__Host-"));
    assert_eq!(browser.call(&site).await, 503);
    assert_eq!(browser.open(&site, "/other").await.upstream_header("cookie"), [""; 0]);
}

#[tokio::test]
async fn no_route_gets_a_callback_and_no_response_reveals_a_policy() {
    let (provider, mut site, _) = logged_in().await;
    let mut browser = Browser::new();
    let callback = browser.start_login(&site, &provider, "/app").await;
    site.guarded.routes(vec![("/", open_route()), ("/.scalws", open_route()), (CALLBACK, open_route())]).await;

    for endpoint in ["callback?code=a&state=b", "callback", "login", "logout", "other"] {
        let mut replies = Vec::new();
        for policy in ["t/sso", "t/absent"] {
            let reply = Browser::new().open(&site, &format!("/.scalws/oidc/{policy}/{endpoint}")).await;
            replies.push((reply.status, reply.body));
        }
        assert_eq!(replies[0], replies[1]);
    }
    assert_eq!(site.guarded.fetch(9, &format!("GET {callback}"), &[]).await.status, 403);
    assert_eq!(location(&browser.open(&site, &callback).await), "https://a.example/app");
    assert_eq!(site.guarded.backend.requests(), 0);
}

#[tokio::test]
async fn a_callback_logs_in_only_the_browser_and_host_that_started_it() {
    let provider = Provider::start().await;
    let site = Site::new(&provider).await;
    let mut attacker = Browser::new();
    let callback = attacker.start_login(&site, &provider, "/app").await;

    let mut victim = Browser::new();
    assert_eq!(victim.open(&site, &callback).await.status, 400);
    let own = victim.start_login(&site, &provider, "/app").await;
    assert_eq!(location(&victim.open(&site, &callback).await), "https://a.example/app");
    assert_eq!(Browser { host: "b.example", ..attacker.clone() }.open(&site, &callback).await.status, 400);
    assert_eq!(attacker.open(&site, &format!("{callback}&iss=https://evil.example")).await.status, 400);
    assert_eq!(attacker.open(&site, &callback.replace("code=", "error=")).await.status, 403);
    assert_eq!(provider.requests_for("/token"), 0);

    // A stolen code is useless with another state.
    let stolen = format!("{}&state={}", own.split_once('&').unwrap().0, callback.split_once("state=").unwrap().1);
    assert_eq!(attacker.open(&site, &stolen).await.status, 401);
    assert_eq!([victim.call(&site).await, attacker.call(&site).await], [401, 401]);
}

#[tokio::test]
async fn an_invalid_id_token_starts_no_session() {
    let provider = Provider::start().await;
    let site = Site::new(&provider).await;
    let mut browser = Browser::new();
    for (claims, status) in [
        (json!({"nonce": "other"}), 401),
        (json!({"nonce": null}), 401),
        (json!({"iss": "https://evil.example"}), 503),
        (json!({"aud": "other"}), 503),
        (json!({"aud": ["shop", "other"], "azp": "other"}), 503),
        (json!({"aud": ["shop", "other"]}), 503),
        (json!({"exp": 1}), 503),
        (json!({"sub": null}), 503),
    ] {
        provider.state().claims = claims.clone();
        assert_eq!(browser.log_in(&site, &provider).await.status, status, "{claims}");
        assert_eq!(browser.call(&site).await, 401, "{claims}");
    }

    provider.state().claims = json!({});
    provider.state().signing_key = Ed25519KeyPair::generate().unwrap();
    assert_eq!([browser.log_in(&site, &provider).await.status, browser.call(&site).await], [503, 401]);
}

#[tokio::test]
async fn ten_tabs_that_open_at_once_all_log_in_and_leave_two_cookies() {
    let provider = Provider::start().await;
    let site = Site::new(&provider).await;
    let mut browser = Browser::new();
    let mut callbacks = Vec::new();
    for tab in 0..10 {
        // No response has arrived when the last request is sent.
        browser = Browser::new();
        callbacks.push(browser.start_login(&site, &provider, &format!("/app/{tab}")).await);
    }

    assert_eq!(location(&browser.open(&site, &callbacks[0]).await), "https://a.example/app/0");
    callbacks[0] = browser.start_login(&site, &provider, "/app/0").await;
    for (tab, callback) in callbacks.iter().enumerate() {
        assert_eq!(location(&browser.open(&site, callback).await), format!("https://a.example/app/{tab}"));
        assert_eq!(browser.call(&site).await, 200);
    }
    assert_eq!(browser.cookies.len(), 2);
}

#[tokio::test]
async fn a_session_keeps_only_the_needed_claims_and_is_split_up_to_a_limit() {
    let (provider, site, mut browser) = logged_in().await;
    let groups = |count: usize| Vec::from_iter((0..count).map(|number| format!("{number:070}")));
    for (claims, cookies) in [(json!({"groups": groups(200)}), 6), (json!({"unused": groups(200)}), 2)] {
        provider.state().claims = claims.clone();
        // The remaining parts of a session must not spoil the next one.
        browser.cookies.retain(|name, _| !name.ends_with("-0"));
        browser.log_in(&site, &provider).await;
        let expected = if cookies == 6 { groups(200).join(",") } else { "staff".to_owned() };
        assert_eq!(browser.open(&site, "/app").await.upstream_header("x-groups"), [expected]);
        assert_eq!(browser.cookies.len(), cookies);
    }

    provider.state().claims = json!({"groups": groups(300)});
    let mut browser = Browser::new();
    assert_eq!([browser.log_in(&site, &provider).await.status, browser.call(&site).await], [503, 401]);
}

#[tokio::test]
async fn without_a_logout_page_at_the_provider_a_logout_offers_to_select_an_account() {
    let (_provider, site, mut browser) = logged_in().await;
    let reply = browser.open(&site, LOGOUT).await;
    assert_eq!([reply.status, browser.call(&site).await], [200, 401]);

    let link = reply.body.split('"').find(|part| part.contains("/login?")).unwrap().replace("&amp;", "&");
    assert!(location(&browser.open(&site, &link).await).ends_with("&prompt=select_account"));
}

#[tokio::test]
async fn while_the_provider_is_down_sessions_work_and_logins_get_503() {
    let (provider, site, mut browser) = logged_in().await;
    let mut waiting = Browser::new();
    let callback = waiting.start_login(&site, &provider, "/app").await;
    provider.state().failure = Some(503);
    assert_eq!(waiting.open(&site, &callback).await.status, 503);

    let restarted = Site::new(&provider).await;
    for site in [&restarted, &site] {
        let is_refused = async || Browser::new().open(site, "/app").await.status == 503;
        until_async(Duration::from_secs(30), "a login gets 503", is_refused).await;
        assert_eq!(browser.call(site).await, 200);
    }

    provider.state().failure = None;
    let has_recovered = async || Browser::new().open(&restarted, "/app").await.status == 302;
    until_async(Duration::from_secs(30), "a login starts", has_recovered).await;
    assert!(provider.requests_for("/openid-configuration") <= 5, "each request has caused a fetch");
}

#[tokio::test]
async fn invalid_metadata_is_never_used_and_the_last_valid_metadata_survives_an_edit() {
    let (provider, mut site, _) = logged_in().await;
    let valid = provider.state().metadata.clone();
    for (field, value) in [
        ("issuer", json!("https://id.example/")),
        ("authorization_endpoint", json!("javascript:alert(1)")),
        ("token_endpoint", json!("http://id.example/token")),
        ("jwks_uri", json!("http://id.example/keys")),
        ("end_session_endpoint", json!("/end")),
        ("jwks_uri", Value::Null),
    ] {
        provider.state().metadata = valid.clone();
        provider.state().metadata[field] = value;
        assert_eq!(Browser::new().open(&Site::new(&provider).await, "/app").await.status, 503, "{field}");
    }

    site.set("scope", json!("openid")).await;
    let before = provider.requests_for("/openid-configuration");
    until_async(Duration::from_secs(30), "the metadata is fetched again", async || {
        location(&Browser::new().open(&site, "/app").await);
        provider.requests_for("/openid-configuration") > before
    })
    .await;
    assert_eq!(location(&Browser::new().log_in(&site, &provider).await), "https://a.example/app");
}

#[tokio::test]
async fn a_discovered_server_is_verified_and_needs_permission() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let provider = Provider::start().await;
    let other = format!("127.0.0.1:{}", provider.port);
    provider.state().metadata["token_endpoint"] = json!(format!("https://{other}/token"));
    provider.state().metadata["token_endpoint_auth_methods_supported"] = json!(["client_secret_post"]);
    let site = Site::new(&provider).await;
    assert_eq!(Browser::new().log_in(&site, &provider).await.status, 302);
    assert!(provider.state().requests.contains(&format!("{other}/token")));

    let valid = provider.state().metadata.clone();
    for (field, url, why) in [
        ("token_endpoint", "https://192.0.2.1/token", "not a public address"),
        ("token_endpoint", "https://169.254.169.254/token", "does not resolve to an allowed address"),
        ("jwks_uri", "https://192.0.2.1/keys", "failed to fetch the JSON Web Key Set"),
    ] {
        provider.state().metadata = valid.clone();
        provider.state().metadata[field] = json!(url);
        let fixture = Fixture::with_log(Destination::File(log.path().into())).await;
        let site = Site::on(Guarded::on(fixture).await, &provider).await;
        assert_eq!(Browser::new().log_in(&site, &provider).await.status, 503, "{url}");
        until(|| std::fs::read_to_string(log.path()).unwrap().contains(why)).await;
        let metrics = site.guarded.fixture.worker.proxy.metrics().text();
        assert!(metrics.contains("connect_errors_total 0\n"), "it tried to connect to {url}");
    }
}

#[tokio::test]
async fn with_satisfy_any_a_route_takes_a_session_or_a_bearer_token() {
    let (provider, mut site, mut browser) = logged_in().await;
    let bearer = format!("Authorization: Bearer {}", provider.state().token(""));
    let keys = site.guarded.fixture.write_key(&provider.state().key_set().to_string());
    for (group, status) in [("staff", 200), ("admins", 403)] {
        let required = json!([{"claim": "groups", "values": [group]}]);
        let jwt = json!({
            "issuer": "https://id.example", "audiences": ["shop"], "keys": {"file": keys}, "requiredClaims": required,
        });
        site.oidc["requiredClaims"] = required;
        site.apply(&login_name("t", "sso"), json!({"satisfy": "any", "jwt": jwt})).await;
        let api_call = Browser::new().send(&site, "GET /app", &[&bearer, "X-User: root"]).await;
        assert_eq!([api_call.status, browser.call(&site).await], [status, status], "{group}");
        assert!(!api_call.body.contains("root"), "{api_call:?}");
    }

    let anonymous = Browser::new().send(&site, "GET /app", &[]).await;
    assert_eq!((anonymous.status, anonymous.header("www-authenticate")), (401, Some("Bearer")));
    assert_eq!(Browser::new().open(&site, "/app").await.status, 302);
}

#[tokio::test]
async fn limits_by_a_claim_count_each_user_and_no_callback() {
    let provider = Provider::start().await;
    let mut site = Site::new(&provider).await;
    let rates = [json!({"requests": 1, "seconds": 3600, "burst": 1})];
    let limits = json!({"rates": rates, "status": 429, "key": {"claim": "email"}});
    site.apply(&login_name("t", "sso"), json!({"limits": limits})).await;
    for email in ["a@example.com", "b@example.com", "c@example.com"] {
        provider.state().claims = json!({"email": email});
        let mut browser = Browser::new();
        browser.log_in(&site, &provider).await;
        assert_eq!([browser.call(&site).await, browser.call(&site).await, browser.call(&site).await], [200, 200, 429]);
    }
}

#[tokio::test]
async fn limits_by_address_count_the_callbacks() {
    let provider = Provider::start().await;
    let mut site = Site::new(&provider).await;
    let mut browser = Browser::new();
    let callback = browser.start_login(&site, &provider, "/app").await.replace("code=", "code=forged");
    let limits = json!({"rates": [{"requests": 1, "seconds": 3600, "burst": 1}], "status": 429});
    site.apply(&login_name("t", "sso"), json!({"limits": limits})).await;
    for status in [401, 401, 429] {
        assert_eq!(browser.open(&site, &callback).await.status, status);
    }
    assert_eq!(provider.requests_for("/token"), 2);
}

#[tokio::test]
async fn a_subrequest_to_the_callback_starts_no_token_request() {
    let provider = Provider::start().await;
    let site = Site::new(&provider).await;
    let mut browser = Browser::new();
    let callback = browser.start_login(&site, &provider, "/app").await;
    let reply = browser.send(&site, &format!("GET {callback}"), &[r#"CDN-Loop: scalws-1; for="192.0.2.1""#]).await;
    assert_eq!((reply.status, provider.requests_for("/token")), (508, 0));
}

#[tokio::test]
async fn only_the_login_sets_its_cookies() {
    let provider = Provider::start().await;
    let mut site = Site::new(&provider).await;
    let forged = "__Host-scalws-0123456789abcdef-0=forged";
    let response =
        format!("200 OK\r\nContent-Length: 0\r\nSet-Cookie: a=1\r\nSet-Cookie: {forged}\r\nSet-Cookie: ={forged}");
    site.guarded.app_responds(response.leak()).await;
    let mut protected = RouteAction { policies: vec![login_name("t", "sso")], ..open_route() };
    protected.response_headers.add.push(("set-cookie".to_owned(), forged.to_owned()));
    site.guarded.routes(vec![("/app", protected), ("/", open_route())]).await;

    let mut browser = Browser::new();
    assert_eq!(lines(&browser.open(&site, "/blog").await, "set-cookie"), ["a=1"]);
    let redirect = browser.open(&site, "/app").await;
    assert!(matches!(lines(&redirect, "set-cookie")[..], [line] if line.contains("-id=")), "{redirect:?}");
}

#[tokio::test]
async fn another_issuer_with_the_same_discovery_url_does_not_inherit_the_metadata() {
    let (_provider, mut site, _) = logged_in().await;
    site.set("issuer", json!("https://id.example/")).await;
    assert_eq!(Browser::new().open(&site, "/app").await.status, 503);
}
