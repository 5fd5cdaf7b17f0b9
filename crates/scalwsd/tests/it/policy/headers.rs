//! Tests the request and response headers of policies.

use config::{Action, RouteAction};
use serde_json::json;

use super::{Guarded, guarded_route, lines, request, values};
use crate::backend::refusing;
use crate::client::send;
use crate::fixture::{forward_to, policy, policy_name, pool_name};

fn route_with_outer_policy() -> RouteAction {
    RouteAction { policies: vec![policy_name("outer"), policy_name("p")], ..guarded_route() }
}

#[tokio::test]
async fn request_headers_replace_the_clients_and_the_outer_policy_wins() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"underscoresInHeaders": true})).await;
    let inner = json!([["x-team", [{"text": "inner"}]], ["x-old", []], ["x-new", [{"header": "x-old"}, "host"]]]);
    let outer = json!([["x-team", [{"text": "outer"}]]]);
    let [inner, outer] =
        [inner, outer].map(|file| json!({"requestHeaders": guarded.fixture.write_key(&file.to_string())}));
    guarded.fixture.commit([policy("p", &inner), policy("outer", &outer)]).await;
    guarded.routes(vec![("/", route_with_outer_policy())]).await;
    let headers =
        ["X_Team: forged", "X-Old: 1 ", "Connection: x-team", "Transfer-Encoding: chunked", "Trailer: x-team"];
    let chunked = request("POST /", &headers) + "1\r\na\r\n0\r\nX-Team: forged\r\n\r\n";
    let reply = send(&mut guarded.connect(1).await, &chunked).await;
    assert_eq!(
        ["x-team", "x-old", "x-new"].map(|name| reply.upstream_header(name).join("|")),
        ["outer", "", "1a.example"]
    );
    assert!(!reply.body.contains("forged"), "{reply:?}");

    let host = json!({"requestHeaders": guarded.fixture.write_key(r#"[["host", [{"text": "b.example"}]]]"#)});
    assert_eq!(guarded.fixture.commit([policy("p", &host)]).await.not_live.len(), 1);
    assert_eq!(guarded.get(&[]).await.status, 503);
}

#[tokio::test]
async fn no_spelling_of_a_clients_header_survives_any_source_of_changes() {
    let set = json!({"set": [["x-user", "ali"]]});
    let template = json!([["x-user", [{"text": "ali"}]]]);
    let auth = |ext_authz, copied| {
        let target = json!([{"text": "/check"}]);
        json!({"external": {"pool": pool_name("auth"), "target": target, "extAuthz": ext_authz, "responseHeaders": copied}})
    };
    let mut guarded = Guarded::new().await;
    let file = guarded.fixture.write_key(&template.to_string());
    // Each source is a part of the listener's options, of the forward action or of the policy.
    let sources = [
        ("listener", json!({"requestHeaders": set}), "ali"),
        ("forward", json!({"requestHeaders": set}), "ali"),
        ("forward", json!({"requestHeaders": {"remove": ["x-user"]}}), ""),
        ("forward", json!({"options": {"shareChanges": [{"requestHeaders": set}]}}), "ali"),
        ("forward", json!({"options": {"computedHeaders": template}}), "ali"),
        ("policy", json!({"requestHeaders": file}), "ali"),
        ("policy", auth(json!(null), json!(["x-user"])), "ali"),
        ("policy", auth(json!({}), json!(["x-user"])), "ali"),
        ("policy", auth(json!({"requestHeaders": set}), json!(["x-other"])), "ali"),
    ];
    for (place, source, wanted) in sources {
        let part = |name: &str| if name == place { source.clone() } else { json!({}) };
        let mut options = part("listener");
        options["underscoresInHeaders"] = json!(true);
        guarded.listen(options).await;
        guarded.set_policy(part("policy")).await;
        let mut forward = part("forward");
        forward["shares"] = json!(forward_to("app").shares);
        forward["options"]["streamRequest"] = json!(true);
        let action = Action::Forward(serde_json::from_value(forward).unwrap());
        guarded.routes(vec![("/", RouteAction { action, ..guarded_route() })]).await;
        let headers = ["X_User: forged", "X-User: forged", "X_Own: 1", "Transfer-Encoding: chunked", "Trailer: x-user"];
        let chunked = request("POST /", &headers) + "1\r\na\r\n0\r\nX-User: forged\r\n\r\n";
        let reply = send(&mut guarded.connect(1).await, &chunked).await;
        assert_eq!(["x-user", "x_own"].map(|name| reply.upstream_header(name).concat()), [wanted, "1"], "{source}");
        assert!(!reply.body.contains("forged"), "{source}: {reply:?}");
    }
}

#[tokio::test]
async fn the_error_backend_gets_neither_the_clients_nor_the_policys_value() {
    let mut guarded = Guarded::new().await;
    let file = guarded.fixture.write_key(r#"[["x-key", [{"text": "secret"}]]]"#);
    let mut forward = forward_to("app");
    forward.options.error_pages =
        serde_json::from_value(json!({"pool": pool_name("auth"), "statuses": [502]})).unwrap();
    guarded.routes(vec![("/", RouteAction { action: Action::Forward(forward), ..guarded_route() })]).await;
    guarded.fixture.members("app", &[&refusing()]);

    let filter_before_auth =
        super::ext_authz::ext_authz(json!({"requestHeaders": {"set": [["x-key", "secret"]]}}), &[]);
    for body in [json!({"requestHeaders": file}), filter_before_auth] {
        guarded.set_policy(body).await;
        guarded.get(&["X-Key: forged"]).await;
        let head = std::iter::from_fn(|| guarded.requested.try_recv().ok()).last().unwrap();
        assert_eq!((values(&head, "x-code"), values(&head, "x-key")), (vec!["502"], vec![]));
    }
}

#[tokio::test]
async fn response_headers_apply_in_order_to_forwarded_and_local_responses() {
    let mut guarded = Guarded::new().await;
    guarded.app_responds("200 OK\r\nContent-Length: 0\r\nX-Gone: 1\r\nX-Set: app\r\nX-Added: app").await;
    let headers = json!([
        {"name": "x-gone"},
        {"name": "x-set", "value": [{"text": "inner"}]},
        {"name": "x-added", "value": [{"header": "x-in"}], "append": true},
        {"name": "x-success", "value": ["path"], "append": true, "onlyOnSuccess": true},
    ]);
    let outer = json!({"deny": ["127.0.0.2/32"], "responseHeaders": [{"name": "x-set", "value": [{"text": "outer"}]}]});
    guarded.fixture.commit([policy("p", &json!({"responseHeaders": headers})), policy("outer", &outer)]).await;
    guarded.routes(vec![("/", route_with_outer_policy())]).await;
    for (client, status, expected) in [(1, 200, ["", "outer", "app|in", "/a"]), (2, 403, ["", "outer", "in", ""])] {
        let reply = guarded.fetch(client, "GET /a", &["X-In: in"]).await;
        assert_eq!(reply.status, status);
        assert_eq!(["x-gone", "x-set", "x-added", "x-success"].map(|name| lines(&reply, name).join("|")), expected);
    }
}

#[tokio::test]
async fn repeated_variables_cannot_expand_without_limit() {
    let mut guarded = Guarded::new().await;
    let large = "a".repeat(30_000);
    let headers = [format!("X-Large: {large}"), format!("Cookie: {}", ";".repeat(30_000))];
    for variable in [json!({"header": "x-large"}), json!({"cookie": "absent"})] {
        let repeated = vec![variable; 64];
        let file = guarded.fixture.write_key(&json!([["x-copy", repeated]]).to_string());
        for policy in [
            json!({"requestHeaders": file}),
            json!({"responseHeaders": [{"name": "x-copy", "value": repeated}]}),
            json!({"external": {"pool": pool_name("auth"), "target": [{"text": "/"}], "secretHeaders": file}}),
        ] {
            guarded.set_policy(policy.clone()).await;
            assert_eq!(guarded.get(&[&headers[0], &headers[1]]).await.status, 400, "{policy}");
        }
    }
    assert!(guarded.requested.try_recv().is_err());
}
