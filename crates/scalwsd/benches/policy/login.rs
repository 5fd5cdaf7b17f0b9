//! Protects a host with an OIDC login, and logs a user in.

use config::{Action, Body, Kind, ListenerName, ListenerProtocol, PolicyName, ResourceId, RouteAction};
use serde_json::json;

use crate::client::{Reply, connect, send};
use crate::fixture::{Fixture, act, forward_to, fragment, listener_on, put, raw};
use crate::provider::Provider;

/// Returns the `Cookie` header of a user with this many groups. The policy requires the last one, and passes on `sub`.
pub(crate) async fn log_in(fixture: &mut Fixture, host: &str, groups: usize) -> String {
    let provider = Provider::start().await;
    let groups: Vec<_> = (0..groups).map(|number| format!("{number:036}")).collect();
    let mut oidc = provider.register(fixture).await;
    oidc["claimHeaders"] = json!([["sub", "x-user"]]);
    oidc["requiredClaims"] = json!([{"claim": "groups", "values": [groups.last()]}]);
    provider.state().claims = json!({"groups": groups});

    let name = PolicyName { namespace: "t".into(), name: "sso".into(), variant: PolicyName::ROUTE_POLICY.into() };
    let policy = Body::Policy(serde_json::from_value(json!({"oidc": oidc})).unwrap());
    let route = RouteAction { policies: vec![name.clone()], ..act(Action::Forward(forward_to("app"))) };
    let port = fixture.http;
    // Only the login needs HTTPS, so the measured requests use the same listener as the other cases.
    let listener = ResourceId { kind: Kind::Listener, name: ListenerName::tcp(port).to_name() };
    let behind_tls = json!({"protocol": "http", "options": {"forwarded": {"trusted": ["127.0.0.1"]}}});
    let edits = [
        put(Kind::Policy, name.to_name(), None, &policy),
        fragment(&[port], host, vec![("/", route)]),
        raw(listener, None, &behind_tls.to_string()),
    ];
    fixture.commit(edits).await;

    let open = async |target: &str, cookie: &str| {
        let headers = format!("Host: {host}\r\nX-Forwarded-Proto: https\r\nAccept: text/html\r\nCookie: {cookie}");
        send(&mut connect(port).await, &format!("GET {target} HTTP/1.1\r\n{headers}\r\n\r\n")).await
    };
    let started = open("/", "").await;
    let finished = open(&provider.approve(started.header("location").unwrap()), &cookies(&started)).await;
    fixture.commit([listener_on(port, ListenerProtocol::Http)]).await;
    format!("{}; {}", cookies(&started), cookies(&finished))
}

fn cookies(reply: &Reply) -> String {
    let lines = reply.headers.iter().filter(|(name, _)| name == "set-cookie");
    let pairs = lines.filter_map(|(_, line)| line.split(';').next()).filter(|pair| !pair.ends_with('='));
    pairs.collect::<Vec<_>>().join("; ")
}
