//! Tests bearer token validation with the keys and tokens that `generate.py` makes with PyJWT.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use config::{Body, Kind, MemberSource, PoolBody, UpstreamProtocol};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{ALI, Guarded, lines, login, request, values};
use crate::backend::{read_head, scripted};
use crate::client::send;
use crate::fixture::{policy, pool_name, put};

static TOKENS: LazyLock<Value> = LazyLock::new(|| serde_json::from_str(include_str!("tokens.json")).unwrap());

fn bearer(token: &Value) -> String {
    format!("Authorization: Bearer {}", token.as_str().unwrap())
}

fn valid(name: &str) -> String {
    bearer(&TOKENS["valid"][name])
}

fn key_set(names: &[&str]) -> String {
    json!({"keys": names.iter().map(|name| &TOKENS["keys"][*name]).collect::<Vec<_>>()}).to_string()
}

fn jwt(keys: Value) -> Value {
    let claims = ["sub", "groups", "level", "verified", "address", "note", "role"];
    let headers = claims.map(|claim| (claim, format!("x-{claim}")));
    json!({"issuer": "https://id.example", "audiences": ["api", "shop"], "keys": keys, "claimHeaders": headers})
}

impl Guarded {
    fn jwt_with_file(&self, key_set: &str) -> Value {
        jwt(json!({"file": self.fixture.write_key(key_set)}))
    }
}

/// Serves a key set for the pool `keys`.
struct KeyServer {
    response: Arc<Mutex<String>>,
    fetches: Arc<AtomicUsize>,
    port: u16,
}

impl KeyServer {
    async fn start(status: &str, body: &str) -> KeyServer {
        let response = Arc::new(Mutex::new(String::new()));
        let shared = Arc::clone(&response);
        let script = move |_, mut stream: TcpStream| {
            let response = shared.lock().clone();
            async move {
                let head = read_head(&mut stream).await;
                assert!(head.starts_with("GET /keys?a=1 ") && values(&head, "host") == ["id.example"], "{head}");
                assert!(values(&head, "authorization").is_empty(), "{head}");
                let _closed = stream.write_all(response.as_bytes()).await;
            }
        };
        let (address, fetches) = scripted(script).await;
        let server = KeyServer { response, fetches, port: address.rsplit(':').next().unwrap().parse().unwrap() };
        server.respond(status, body);
        server
    }

    fn respond(&self, status: &str, body: &str) {
        *self.response.lock() =
            format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    }

    /// Returns a proxy that fetches its keys from this server's port on `host`.
    async fn proxy(&self, host: &str) -> Guarded {
        let mut guarded = Guarded::new().await;
        let members = MemberSource::Dns { host: host.to_owned(), port: self.port };
        let pool = Body::Pool(PoolBody {
            members,
            protocol: UpstreamProtocol::Http1,
            tls: None,
            restriction: None,
            other_servers: None,
        });
        assert_eq!(
            guarded.fixture.commit([put(Kind::Pool, pool_name("keys").to_name(), None, &pool)]).await.not_live,
            []
        );
        guarded.set_policy(json!({"jwt": remote_jwt()})).await;
        guarded
    }

    fn fetches(&self) -> usize {
        self.fetches.load(Ordering::SeqCst)
    }
}

fn remote_jwt() -> Value {
    jwt(json!({"remote": {"pool": pool_name("keys"), "host": "id.example", "target": "/keys?a=1"}}))
}

#[tokio::test]
async fn only_valid_tokens_reach_the_backend() {
    let mut guarded = Guarded::new().await;
    guarded
        .set_policy(json!({"jwt": guarded.jwt_with_file(&key_set(&["rsa1024", "rsa", "p256", "p384", "ed"]))}))
        .await;
    for (name, token) in TOKENS["invalid"].as_object().unwrap() {
        let reply = guarded.get(&[&bearer(token)]).await;
        assert_eq!(
            (reply.status, reply.header("www-authenticate")),
            (401, Some("Bearer error=\"invalid_token\"")),
            "{name}"
        );
    }
    let (token, basic) = (valid("EdDSA"), login("ali:open sesame"));
    for headers in [&[][..], &[basic.as_str()], &[token.as_str(), "Authorization: Bearer forged"]] {
        let reply = guarded.get(headers).await;
        assert_eq!((reply.status, reply.header("www-authenticate")), (401, Some("Bearer")), "{headers:?}");
    }
    assert_eq!((guarded.backend.requests(), guarded.denied("jwt")), (0, 25));
    for (name, token) in TOKENS["valid"].as_object().unwrap() {
        let reply = guarded.get(&[&bearer(token).replace("Bearer", "bearer")]).await;
        assert_eq!(reply.status, 200, "{name}");
        assert_eq!(reply.upstream_header("authorization"), [format!("bearer {}", token.as_str().unwrap())], "{name}");
    }
}

#[tokio::test]
async fn skipping_the_audience_check_skips_no_other_check() {
    let mut guarded = Guarded::new().await;
    let mut jwt = guarded.jwt_with_file(&key_set(&["rsa1024", "rsa", "p256", "p384", "ed"]));
    jwt["audiences"] = json!([]);
    jwt["skipAudienceCheck"] = json!(true);
    guarded.set_policy(json!({"jwt": jwt})).await;
    for (name, token) in TOKENS["invalid"].as_object().unwrap() {
        let expected = if name.ends_with(" audience") { 200 } else { 401 };
        assert_eq!(guarded.get(&[&bearer(token)]).await.status, expected, "{name}");
    }
    assert_eq!(guarded.backend.requests(), 3);
}

#[tokio::test]
async fn a_key_is_used_only_as_its_parameters_permit() {
    let mut guarded = Guarded::new().await;
    for (name, value, statuses) in [
        ("alg", json!("RS256"), [200, 401]),
        ("use", json!("sig"), [200, 200]),
        ("use", json!("enc"), [401, 401]),
        ("key_ops", json!(["encrypt"]), [401, 401]),
        ("d", json!("AQAB"), [401, 401]),
        ("kid", Value::Null, [200, 200]),
    ] {
        let mut key = TOKENS["keys"]["rsa"].clone();
        key[name] = value;
        let keys = json!({"keys": [7, {"kty": "future"}, key, TOKENS["keys"]["ed"]]});
        guarded.set_policy(json!({"jwt": guarded.jwt_with_file(&keys.to_string())})).await;
        let actual = [guarded.get(&[&valid("RS256")]).await.status, guarded.get(&[&valid("PS256")]).await.status];
        assert_eq!(actual, statuses, "{name}: {}", keys["keys"][2][name]);
    }
    for unusable in [r#"{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}"#, "[", &key_set(&["rsa1024"])] {
        let body = json!({"jwt": guarded.jwt_with_file(unusable)});
        let not_live = guarded.fixture.commit([policy("p", &body)]).await.not_live;
        assert!(not_live[0].message.starts_with("failed to load jwt.keys: "), "{not_live:?}");
        assert_eq!(guarded.get(&[&valid("EdDSA")]).await.status, 503);
    }
}

#[tokio::test]
async fn claim_headers_come_only_from_the_token() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"underscoresInHeaders": true})).await;
    let jwt = guarded.jwt_with_file(&key_set(&["ed"]));
    let token = valid("claims");
    let forged = [&token, "X-Sub: forged", "X_Sub: forged", "X-Role: forged", "X_Note: forged", "Connection: x-sub"];
    let copied = guarded.fixture.write_key(r#"[["x-copy", [{"header": "x-role"}]]]"#);
    for ext_authz in [Value::Null, json!({"allowedHeaders": ["x-role", "x_note"]})] {
        let external = json!({"pool": pool_name("auth"), "target": [{"text": "/"}], "extAuthz": ext_authz});
        guarded.set_policy(json!({"jwt": jwt, "external": external, "requestHeaders": copied})).await;
        let reply = guarded.get(&forged).await;
        let names = ["x-sub", "x-groups", "x-level", "x-verified", "x-address", "x-note", "x-role", "x-admin"];
        assert_eq!(
            names.map(|name| reply.upstream_header(name).join("|")),
            ["ali", "a,c", "3", "true", "", "", "", ""]
        );
        let subrequest = guarded.requested.try_recv().unwrap();
        assert!(!reply.body.contains("forged") && !subrequest.contains("forged"), "{reply:?} {subrequest}");
    }
    let chunked = request("POST /", &[&token, "Transfer-Encoding: chunked", "Trailer: x-role, x-sum"]);
    let reply =
        send(&mut guarded.connect(1).await, &(chunked + "1\r\na\r\n0\r\nX-Role: forged\r\nX-Sum: 1\r\n\r\n")).await;
    assert_eq!(reply.echo()["trailers"], r#"{"x-sum": "1"}"#);
}

#[tokio::test]
async fn with_satisfy_any_other_controls_admit_without_claim_headers() {
    let mut guarded = Guarded::new().await;
    let (jwt, users) = (guarded.jwt_with_file(&key_set(&["ed"])), guarded.fixture.write_key(ALI));
    guarded
        .set_policy(json!({"satisfy": "any", "allow": ["127.0.0.2/32"], "basic": {"users": users}, "jwt": jwt}))
        .await;
    let (password, token) = (login("ali:open sesame"), valid("EdDSA"));
    for (client, header, user, forwarded) in [(2, "X-A: 1", "", 0), (1, &password, "", 0), (1, &token, "ali", 1)] {
        let reply = guarded.fetch(client, "GET /", &[header, "X-Sub: forged"]).await;
        let seen = (reply.upstream_header("x-sub").join("|"), reply.upstream_header("authorization").len());
        assert_eq!(seen, (user.to_owned(), forwarded), "{header}");
    }
    let reply = guarded.get(&[]).await;
    assert_eq!((reply.status, lines(&reply, "www-authenticate")), (401, vec!["Basic realm=\"\"", "Bearer"]));
}

#[tokio::test]
async fn rotated_keys_are_fetched_at_a_limited_rate() {
    let server = KeyServer::start("200 OK", &key_set(&["ed"])).await;
    let mut guarded = server.proxy("127.0.0.1").await;
    assert_eq!((guarded.get(&[]).await.status, server.fetches()), (401, 0));
    let (old, new) = (valid("EdDSA"), bearer(&TOKENS["invalid"]["next key"]));
    let headers = [old.as_str()];
    let replies = futures_util::future::join_all([(); 8].map(|()| guarded.get(&headers))).await;
    assert!(replies.iter().all(|reply| reply.status == 200), "{replies:?}");
    server.respond("200 OK", &key_set(&["next"]));
    guarded.set_policy(json!({"jwt": remote_jwt(), "deny": ["192.0.2.0/24"]})).await;
    assert_eq!((guarded.get(&[&old]).await.status, server.fetches()), (200, 1), "the keys must survive a rebuild");
    // Each of these requests has an unknown key ID until the minimum interval between fetches has passed.
    let mut connection = guarded.connect(1).await;
    let is_accepted = async || {
        let is_accepted = send(&mut connection, &request("GET /", &[&new])).await.status == 200;
        assert_eq!(is_accepted, server.fetches() == 2, "the request that causes the fetch must use its keys");
        is_accepted
    };
    testkit::until_async(Duration::from_secs(60), "the new key is accepted", is_accepted).await;
    assert_eq!(guarded.get(&[&old]).await.status, 401);
}

#[tokio::test]
async fn without_keys_from_the_server_requests_get_503() {
    let keys = key_set(&["ed"]);
    let good = KeyServer::start("200 OK", &keys).await;
    let redirect = format!("302 Found\r\nLocation: http://127.0.0.1:{}/keys?a=1", good.port);
    let oversized = keys.clone() + &" ".repeat(64 << 10);
    for (status, body) in [(&*redirect, &*keys), ("500 Error", &keys), ("200 OK", "<html>"), ("200 OK", &oversized)] {
        let guarded = KeyServer::start(status, body).await.proxy("127.0.0.1").await;
        assert_eq!((guarded.get(&[&valid("EdDSA")]).await.status, guarded.denied("jwt_error")), (503, 1), "{status}");
    }
    // A connection to 0.0.0.0 would reach the server on loopback.
    assert_eq!((good.proxy("0.0.0.0").await.get(&[&valid("EdDSA")]).await.status, good.fetches()), (503, 0));
}

#[tokio::test]
async fn a_token_is_tried_with_every_key_that_may_have_signed_it() {
    let mut guarded = Guarded::new().await;
    let mut keys = ["next", "ed"].map(|name| TOKENS["keys"][name].clone());
    for key in &mut keys {
        key["kid"] = Value::Null;
    }
    guarded.set_policy(json!({"jwt": guarded.jwt_with_file(&json!({"keys": keys}).to_string())})).await;
    assert_eq!(guarded.get(&[&valid("EdDSA")]).await.status, 200);
}

#[tokio::test]
async fn a_key_set_in_a_file_is_limited_in_bytes() {
    let mut guarded = Guarded::new().await;
    let keys = key_set(&["ed"]);
    for (bytes, status) in [(64 << 10, 200), ((64 << 10) + 1, 503)] {
        let padded = keys.clone() + &" ".repeat(bytes - keys.len());
        let body = json!({"jwt": guarded.jwt_with_file(&padded)});
        guarded.fixture.commit([policy("p", &body)]).await;
        assert_eq!(guarded.get(&[&valid("EdDSA")]).await.status, status, "{bytes}");
    }
}

fn other(name: &str) -> String {
    bearer(&TOKENS["other"][name])
}

/// Returns the settings for two issuers, with `more` added.
fn two_issuers(guarded: &Guarded, more: Value) -> Value {
    let mut jwt = guarded.jwt_with_file(&key_set(&["ed"]));
    let keys = json!({"file": guarded.fixture.write_key(&key_set(&["next"]))});
    jwt["additionalIssuers"] = json!([{"issuer": "https://two.example", "audiences": ["two"], "keys": keys}]);
    jwt.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    jwt
}

#[tokio::test]
async fn each_issuer_has_its_own_keys_and_audiences() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"jwt": two_issuers(&guarded, json!({}))})).await;
    for token in [valid("EdDSA"), other("second issuer")] {
        assert_eq!(guarded.get(&[&token]).await.upstream_header("x-sub"), ["ali"]);
    }
    let crossed = ["second issuer, first audience", "second issuer, first key"].map(|name| &TOKENS["other"][name]);
    for token in TOKENS["invalid"].as_object().unwrap().values().chain(crossed) {
        assert_eq!(guarded.get(&[&bearer(token)]).await.status, 401, "{token}");
    }
}

#[tokio::test]
async fn nested_claims_become_headers_and_all_required_claims_must_hold() {
    let mut guarded = Guarded::new().await;
    let headers = json!([["realm_access.roles", "x-roles"], ["kubernetes.io.namespace", "x-namespace"]]);
    guarded.set_policy(json!({"jwt": two_issuers(&guarded, json!({"claimHeaders": headers}))})).await;
    assert_eq!(guarded.get(&[&other("writer")]).await.upstream_header("x-roles"), ["reader,writer"]);
    assert_eq!(guarded.get(&[&other("reader")]).await.upstream_header("x-namespace"), ["shop"]);

    let claim = |claim: &str, values: &[&str]| json!({"claim": claim, "values": values});
    for (required, statuses) in [
        (vec![claim("realm_access.roles", &["admin", "writer"])], [403, 200]),
        (vec![claim("realm_access.roles", &["reader"]), claim("scope", &["list"])], [200, 403]),
        (vec![claim("verified", &["true"])], [403, 200]),
        (vec![claim("sub", &["al", "ALI", "ali bob"])], [403, 403]),
        (vec![claim("realm_access", &["roles"])], [403, 403]),
    ] {
        guarded.set_policy(json!({"jwt": two_issuers(&guarded, json!({"requiredClaims": required}))})).await;
        for (token, status) in ["reader", "writer"].into_iter().zip(statuses) {
            assert_eq!(guarded.get(&[&other(token)]).await.status, status, "{token} {required:?}");
        }
    }
}

#[tokio::test]
async fn a_token_in_a_cookie_is_accepted_unless_the_request_has_one_that_was_not_validated() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"jwt": two_issuers(&guarded, json!({"cookie": "id_token"}))})).await;
    let cookie = format!("Cookie: a=b; id_token={}", TOKENS["other"]["writer"].as_str().unwrap());
    let header = valid("EdDSA");
    for (headers, user) in
        [(&[&*cookie][..], "bob"), (&[&cookie, &header], "ali"), (&["Cookie: id_token=", &header], "ali")]
    {
        assert_eq!(guarded.get(headers).await.upstream_header("x-sub"), [user], "{headers:?}");
    }
    assert_eq!(guarded.get(&["Cookie: a=b"]).await.status, 401);
    for forged in ["Authorization: Bearer forged", "Authorization: Token forged", "Authorization: Basic a.b.c"] {
        assert_eq!(guarded.get(&[&cookie, forged]).await.status, 401, "{forged}");
    }
    for name in
        ["id_token", "ID_TOKEN", "id.token", "id token", "id%5Ftoken", "id_token ", "a=b,id_token", "a=b id_token"]
    {
        let forged = format!("Cookie: {name}=forged");
        for headers in [[&*cookie, &forged], [&forged, &cookie], [&header, &forged]] {
            assert_eq!(guarded.get(&headers).await.status, 401, "{headers:?}");
        }
    }
}

#[tokio::test]
async fn a_limit_by_claim_counts_each_subject_of_each_issuer_after_authentication() {
    let mut guarded = Guarded::new().await;
    let rates = json!([{"requests": 1, "seconds": 86_400, "burst": 0}]);
    let limits = json!({"rates": rates, "status": 429, "key": {"claim": "sub"}});
    guarded.set_policy(json!({"jwt": two_issuers(&guarded, json!({})), "limits": limits})).await;
    for (client, token, status) in [
        (1, bearer(&TOKENS["invalid"]["next key"]), 401),
        (1, other("reader"), 200),
        (2, valid("EdDSA"), 429),
        (1, other("writer"), 200),
        (1, other("second issuer"), 200),
    ] {
        assert_eq!(guarded.fetch(client, "GET /", &[&token]).await.status, status, "{token}");
    }
}

#[tokio::test]
async fn a_token_in_a_cookie_combines_with_a_password_that_the_backend_does_not_get() {
    let mut guarded = Guarded::new().await;
    let jwt = two_issuers(&guarded, json!({"cookie": "id_token"}));
    guarded.set_policy(json!({"jwt": jwt, "basic": {"users": guarded.fixture.write_key(ALI)}})).await;
    let cookie = format!("Cookie: id_token={}", TOKENS["other"]["writer"].as_str().unwrap());
    let password = login("ali:open sesame");
    let reply = guarded.get(&[&cookie, &password]).await;
    assert_eq!((reply.status, reply.upstream_header("authorization").len()), (200, 0));
    for only in [cookie, password] {
        assert_eq!(guarded.get(&[&only]).await.status, 401, "{only}");
    }
}
