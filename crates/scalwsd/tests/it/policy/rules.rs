//! Tests the rules of a policy: their responses, their order, and attempts to evade them.

use config::{Action, Canary, CanaryHeader, CanaryRule, PathMatch, RouteAction};
use http::Request;
use serde_json::{Value, json};

use super::{ALI, Guarded, guarded_route, lines};
use crate::client::H2;
use crate::fixture::{act, forward_to, fragment_of, policy, policy_name, pool_name};

fn deny(test: Value, not: bool) -> Value {
    json!({"when": [{"test": test, "not": not}], "status": 403})
}

#[tokio::test]
async fn the_first_rule_whose_conditions_all_hold_responds() {
    let mut guarded = Guarded::new().await;
    let location = json!({"origin": [{"text": "https://b.example"}], "target": ["target"]});
    let rules = json!([
        {"when": [{"test": {"path": [{"exact": "/a.json"}]}}], "status": 200, "body": "{}", "contentType": "text/json"},
        {"when": [{"test": {"host": [{"exact": "b.example"}]}}], "status": 410},
        {"when": [{"test": {"host": [{"prefix": "A."}]}}, {"test": {"path": [{"prefix": "/a"}]}}], "status": 308, "location": location},
        {"when": [{"test": {"method": ["GET"]}, "not": true}, {"test": {"client": ["127.0.0.2/32"]}, "not": true}], "status": 405},
    ]);
    guarded.set_policy(json!({"rules": rules})).await;
    let reply = guarded.fetch(1, "GET /a.json?b", &[]).await;
    assert_eq!((reply.status, &*reply.body, lines(&reply, "content-type")), (200, "{}", vec!["text/json"]));
    let reply = guarded.fetch(1, "GET /ab?c", &[]).await;
    assert_eq!((reply.status, reply.header("location")), (308, Some("https://b.example/ab?c")));
    for (client, line, status) in [(1, "PUT /", 405), (2, "PUT /", 200), (1, "GET /", 200)] {
        assert_eq!(guarded.fetch(client, line, &[]).await.status, status, "{line} from {client}");
    }
    assert_eq!((guarded.backend.requests(), guarded.denied("rule")), (2, 3));
}

#[tokio::test]
async fn rules_follow_the_checks_of_earlier_policies_and_precede_their_own() {
    let mut guarded = Guarded::new().await;
    let rule = json!({"when": [{"test": {"path": [{"exact": "/open"}]}}], "status": 204});
    guarded.set_policy(json!({"rules": [rule], "basic": {"users": guarded.fixture.write_key(ALI)}})).await;
    guarded.fixture.commit([policy("outer", &json!({"allow": ["127.0.0.2/32"]}))]).await;
    let policies = vec![policy_name("outer"), policy_name("p")];
    guarded.routes(vec![("/", RouteAction { policies, ..guarded_route() })]).await;
    for (client, line, status) in [(1, "GET /open", 403), (2, "GET /open", 204), (2, "GET /", 401)] {
        assert_eq!(guarded.fetch(client, line, &[]).await.status, status, "{line} from {client}");
    }
}

#[tokio::test]
async fn no_encoding_of_a_path_evades_a_rule() {
    let mut guarded = Guarded::new().await;
    let paths = json!([{"prefix": "/a/private"}, {"exact": "/é:1"}, {"regex": r"^/.*\.bak$"}, {"regex": "a b"}]);
    guarded.set_policy(json!({"rules": [deny(json!({"path": paths}), false)]})).await;
    for (status, paths) in [
        (
            403,
            "/a/private /a/privateer /a/%70rivate /b/../a/private //a//private /a%2fprivate /%c3%a9%3A1 /%FF%2Ebak /a%20b",
        ),
        (400, "/a%5Cprivate /a;v=1/private /a%3Bv/private //b/a/private /x.bak;v /x.bak%0A /a/pri%09vate"),
        (200, "/a/public /a%2Fpublic /a;v=1/public /x.bak2 /b?/a/private"),
    ] {
        for path in paths.split(' ') {
            assert_eq!(guarded.fetch(1, &format!("GET {path}"), &[]).await.status, status, "{path}");
        }
    }
    guarded.set_policy(json!({"rules": [deny(json!({"path": [{"regex": r"\.png$"}]}), true)]})).await;
    for (path, status) in [("/a.png", 200), ("/admin", 403), ("/admin;.png", 400)] {
        assert_eq!(guarded.fetch(1, &format!("GET {path}"), &[]).await.status, status, "{path}");
    }
    guarded.routes(vec![("/", act(Action::Forward(forward_to("app")))), ("/a/b", guarded_route())]).await;
    assert_eq!(guarded.fetch(1, "GET /a%5Cb", &[]).await.status, 400, "a route without the rule served the path");
}

#[tokio::test]
async fn another_case_of_a_path_does_not_evade_a_rule_that_denies() {
    let mut guarded = Guarded::new().await;
    let paths = json!([{"prefix": "/private"}, {"exact": "/getKey"}, {"regex": r"\.bak$"}, {"regex": "^/x/[A-Z]"}]);
    let respond = json!({"when": [{"test": {"path": [{"exact": "/Docs"}]}}], "status": 204});
    guarded.set_policy(json!({"rules": [deny(json!({"path": paths}), false), respond]})).await;
    for (status, paths) in [(400, "/PRIVATE/a /getkey /a.Bak /a.BAK;v"), (200, "/PUBLIC /docs /x/a"), (403, "/x/A")] {
        for path in paths.split(' ') {
            assert_eq!(guarded.fetch(1, &format!("GET {path}"), &[]).await.status, status, "{path}");
        }
    }
}

#[tokio::test]
async fn a_rule_covers_the_aliases_of_a_path_unless_it_only_rejects_a_spelling() {
    let mut guarded = Guarded::new().await;
    for (matcher, denied, aliases, served) in [
        (json!({"exact": "/key"}), "/key", "/key/ /KEY/ /key// /key/;v /key/. /%E2%84%AAey", "/key/a /"),
        (json!({"exact": "/key/"}), "/key/", "/key /key;v", "/keys"),
        (json!({"prefix": "/admin/"}), "/admin/a", "/admin /adm%C4%B1n/a", "/admins"),
        (json!({"prefix": "/%C3%9Cber"}), "/%C3%9Cber", "/%C3%BCber", "/uber"),
        (json!({"regex": "^/café$"}), "/caf%C3%A9", "/CAF%C3%89/", "/cafe"),
        (json!({"regex": r"(?i)\.bak$"}), "/a.BAK", "/a.bak/", "/a.bak/b"),
        (json!({"regex": "admin/"}), "/a/admin/", "/a/admin", "/a/admins"),
        (json!({"regex": "^/users/[^/]+/"}), "/users/a/", "/users/a /USERS/a.b /users/a.php", "/users"),
        (json!({"regex": "^/admin/|/$"}), "/a/", "/admin /ADMIN", "/a"),
        (json!({"regex": "^/v[0-9.]+/"}), "/v1.0/", "/v1.0", "/v"),
        (json!({"regex": "^/users/[^/]+/(edit)?$"}), "/users/a/", "/users/a", "/users/a/b"),
        (json!({"regex": "^/(admin|[A-Z]+)$"}), "/AB", "/Admin", "/about"),
        (json!({"regex": "^/[A-Z]{2}"}), "/AB", "", "/about"),
        (json!({"regex": r"^/[\w/-]+/$"}), "/about/", "", "/about"),
        (json!({"regex": "[A-Z]|^/key$"}), "/A", "/key/", "/a /a/ /"),
        (json!({"regex": "[^a-z/]"}), "/A", "", "/a /a/"),
        (json!({"regex": "^/files/.*/$"}), "/files/a/", "/FILES/a/", "/files/a /files/A/b"),
        (json!({"regex": r"\.php/"}), "/a.php/b", "/a.PHP/b", "/a.php /b/index.php"),
        (json!({"regex": r"^/app/[a-z]+\.php/"}), "/app/a.php/b", "", "/app/a.php"),
        (json!({"regex": r"^/users/[^/]+/|\.php/"}), "/a.php/b", "/users/a.php", "/a.php"),
        (json!({"regex": r"^/a[a-z]*\.php/"}), "/admin.php/b", "/admin.php /a.php", "/b.php"),
    ] {
        guarded.set_policy(json!({"rules": [deny(json!({"path": [matcher]}), false)]})).await;
        for (status, paths) in [(403, denied), (400, aliases), (200, served)] {
            for path in paths.split_whitespace() {
                assert_eq!(guarded.fetch(1, &format!("GET {path}"), &[]).await.status, status, "{matcher} {path}");
            }
        }
    }
}

#[tokio::test]
async fn a_rule_that_tests_the_client_covers_aliases_whatever_its_status() {
    let mut guarded = Guarded::new().await;
    for test in [json!({"client": ["10.0.0.0/8"]}), json!({"header": ["x-token", [{"exact": "a"}]]})] {
        let when = json!([{"test": {"path": [{"exact": "/key"}, {"regex": "^/[A-Z]1"}]}}, {"test": test, "not": true}]);
        guarded.set_policy(json!({"rules": [{"when": when, "status": 204}]})).await;
        assert_eq!(guarded.fetch(1, "GET /key", &[]).await.status, 204);
        assert_eq!(guarded.fetch(1, "GET /Key/", &[]).await.status, 400);
        assert_eq!(guarded.fetch(1, "GET /a1", &[]).await.status, 400);
    }
}

#[tokio::test]
async fn a_lowercase_method_does_not_evade_a_rule() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"rules": [deny(json!({"method": ["DELETE"]}), false)]})).await;
    for (line, status) in [("DELETE /", 403), ("delete /", 400), ("GET /", 200)] {
        assert_eq!(guarded.fetch(1, line, &[]).await.status, status, "{line}");
    }
}

#[tokio::test]
async fn no_repetition_or_alias_of_a_header_evades_a_rule() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"underscoresInHeaders": true})).await;
    let bot = deny(json!({"header": ["x-agent", [{"regex": "(?i)^bad.*bot"}]]}), false);
    guarded.set_policy(json!({"rules": [bot, deny(json!({"header": ["x-key", [{"exact": "1"}]]}), true)]})).await;
    for (headers, status) in [
        (&["X-Key: 1", "X-Agent: good"][..], 200),
        (&["X-Key: 1", "X-Agent: good", "X-Agent: BadBot"], 403),
        (&["X-Key: 1", "X-Agent: good", "X_Agent: badbot"], 403),
        (&["X-Key: 1", "X-Key: 2"], 403),
        (&["X-Key: 2", "X-Key: 1"], 403),
        (&["X_Key: 1"], 403),
        (&[], 403),
    ] {
        assert_eq!(guarded.get(headers).await.status, status, "{headers:?}");
    }
    let request = Request::get("http://a.example/").header("x-key", "1").header("x-agent", &b"bad\xffbot"[..]);
    let mut client = H2::over(guarded.connect(1).await).await;
    assert_eq!(client.send(request.body(Default::default()).unwrap()).await.0.status, 403, "invalid UTF-8");
}

#[tokio::test]
async fn rules_see_the_host_and_the_joined_cookies_of_an_http_2_request() {
    let mut guarded = Guarded::new().await;
    let host = deny(json!({"header": ["host", [{"exact": "a.example"}]]}), true);
    guarded.set_policy(json!({"rules": [host, deny(json!({"header": ["cookie", [{"regex": "b=2"}]]}), true)]})).await;
    let mut client = H2::over(guarded.connect(1).await).await;
    let request = Request::get("http://a.example/").header("cookie", "a=1").header("cookie", "b=2");
    assert_eq!(client.send(request.body(Default::default()).unwrap()).await.0.status, 200);
    assert_eq!(client.get("http://a.example/").await.status, 403);
}

#[tokio::test]
async fn a_same_host_subrequest_uses_a_route_with_rules_unless_one_matches() {
    let mut guarded = Guarded::new().await;
    guarded.set_policy(json!({"external": {"target": [{"text": "/sso/auth"}]}})).await;
    let service = RouteAction { policies: vec![policy_name("sso")], ..act(Action::Forward(forward_to("auth"))) };
    guarded.routes(vec![("/", guarded_route()), ("/sso", service)]).await;
    let keys = json!({"remote": {"pool": pool_name("auth"), "host": "id.example", "target": "/"}});
    let rule = |path: &str| json!({"rules": [{"when": [{"test": {"path": [{"exact": path}]}}], "status": 200}]});
    let jwt = json!({"jwt": {"issuer": "a", "audiences": ["a"], "keys": keys}});
    for (body, status) in [(rule("/sso/other"), 200), (rule("/sso/auth"), 500), (jwt, 500)] {
        assert_eq!(guarded.fixture.commit([policy("sso", &body)]).await.not_live, []);
        assert_eq!(guarded.get(&[]).await.status, status, "{body}");
    }
}

#[tokio::test]
async fn a_request_over_the_matching_budget_gets_400_wherever_the_regex_is() {
    let mut guarded = Guarded::new().await;
    let costly = "/.*.{0,9000}[^a]";
    let long = format!("/{}", "a".repeat(6_000));
    let (line, header) = (format!("GET {long}"), format!("X: {long}"));
    let mut refused = 0;
    let mut assert_refused = async |guarded: &Guarded| {
        refused += 1;
        assert_eq!(guarded.fetch(1, &line, &[&header]).await.status, 400, "case {refused}");
        assert_eq!((guarded.denied("regex_budget"), guarded.backend.requests()), (refused, 0));
    };
    for test in [json!({"path": [{"regex": costly}]}), json!({"header": ["x", [{"regex": costly}]]})] {
        for not in [false, true] {
            guarded.set_policy(json!({"rules": [deny(test.clone(), not)]})).await;
            assert_refused(&guarded).await;
        }
    }
    guarded.set_policy(json!({})).await;

    let header = Some(("x".into(), CanaryHeader::Pattern(costly.into())));
    let rule = CanaryRule { ignore_affinity: false, header, cookie: None, weight: 0, total: 100 };
    let mut forward = forward_to("app");
    forward.options.canary = Some(Box::new(Canary { pool: pool_name("app"), balancing: Default::default(), rule }));
    guarded.routes(vec![("/", act(Action::Forward(forward)))]).await;
    assert_refused(&guarded).await;

    let paths = [PathMatch::Regex(costly.to_owned()), PathMatch::Regex("/".to_owned())];
    let routes = fragment_of(&[guarded.fixture.http], "a.example", &paths, vec![guarded_route(), guarded_route()]);
    guarded.fixture.commit([routes]).await;
    assert_refused(&guarded).await;
    assert_eq!(guarded.get(&[]).await.status, 200);
}

#[tokio::test]
async fn the_policies_of_a_route_share_one_matching_budget() {
    let mut guarded = Guarded::new().await;
    let body = json!({"rules": [deny(json!({"header": ["x", [{"regex": "a{100}b"}]]}), false)]});
    guarded.set_policy(body.clone()).await;
    let header = format!("X: {}", "a".repeat(9_000));
    assert_eq!(guarded.get(&[&header]).await.status, 200);
    guarded.fixture.commit([policy("outer", &body)]).await;
    let policies = vec![policy_name("outer"), policy_name("p")];
    guarded.routes(vec![("/", RouteAction { policies, ..guarded_route() })]).await;
    assert_eq!(guarded.get(&[&header]).await.status, 400);
}

#[tokio::test]
async fn a_condition_on_the_scheme_believes_only_a_trusted_proxy() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"forwarded": {"trusted": ["127.0.0.2"]}})).await;
    guarded.set_policy(json!({"rules": [deny(json!("https"), true)]})).await;
    for (client, scheme, status) in [(1, "https", 403), (2, "https", 200), (2, "http", 403)] {
        let header = format!("X-Forwarded-Proto: {scheme}");
        assert_eq!(guarded.fetch(client, "GET /", &[&header]).await.status, status, "{scheme} from {client}");
    }
}
