//! Tests that a listener which only a newer proxy can read closes no port.

use config::{Action, Kind, ListenerName, ListenerProtocol, Resource, ResourceId};
use proxy_api::admin::codes;
use serde_json::{Value, json};

use crate::client::{Tls, get, served};
use crate::fixture::{Edit, Fixture, act, fragment, host, listener_on, listener_with_default};

fn id(port: u16) -> ResourceId {
    ResourceId { kind: Kind::Listener, name: ListenerName::tcp(port).to_name() }
}

fn listener(port: u16, envelope: &Value) -> Edit {
    Edit::Put(Resource { id: id(port), bytes: envelope.to_string().into(), secrets: Vec::new() })
}

fn newer(port: u16, protocol: &str) -> Edit {
    listener(port, &json!({"v": config::SCHEMA_VERSION + 1, "body": {"protocol": protocol, "later": true}}))
}

fn route(port: u16, domain: &str) -> [Edit; 2] {
    [host(port, domain, None), fragment(&[port], domain, vec![("/", act(Action::Respond(204)))])]
}

fn listens(fixture: &Fixture, port: u16) -> bool {
    fixture.worker.loader.config().listening.contains(&format!("tcp/{port}"))
}

#[tokio::test]
async fn the_last_readable_listener_stays_with_its_settings_and_gets_new_routes() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    let blocking = listener(port, &json!({"body": {"protocol": "http", "options": {"blocked": ["127.0.0.1"]}}}));
    let unknown_field = listener(port, &json!({"body": {"protocol": "http", "later": true}}));
    fixture.commit(route(port, "a.example").into_iter().chain([blocking])).await;

    for (edit, domain) in [(newer(port, "http"), "b.example"), (unknown_field, "c.example")] {
        let response = fixture.commit(route(port, domain).into_iter().chain([edit])).await;
        let not_live: Vec<_> = response.not_live.iter().map(|it| (it.resource.as_str(), it.code.as_str())).collect();
        assert_eq!(not_live, [(id(port).to_string().as_str(), codes::UNSUPPORTED)]);
        assert_eq!(get(port, domain, "/").await.status, 403, "the blocked client stays blocked");
        assert!(fixture.worker.loader.is_ready());
    }

    assert_eq!(fixture.commit([listener_on(port, ListenerProtocol::Http)]).await.not_live, []);
    assert_eq!(get(port, "c.example", "/").await.status, 204);
}

#[tokio::test]
async fn the_last_readable_listener_gets_a_renewed_default_certificate() {
    let mut fixture = Fixture::new().await;
    let port = fixture.https;
    fixture.self_signed("default.example").await;
    fixture.commit([listener_with_default(port, "default.example")]).await;
    fixture.commit([newer(port, "tls")]).await;

    let renewed = fixture.self_signed("default.example").await;
    assert_eq!(served(&Tls::default().connect(port, None).await.unwrap()), renewed);
    assert_eq!(fixture.not_live().len(), 1, "the listener is still reported");
}

#[tokio::test]
async fn a_listener_is_not_kept_for_another_protocol_or_after_its_removal() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    fixture.commit([newer(port, "tls")]).await;
    assert!(!listens(&fixture, port), "the routes of a TLS port would be served without TLS");

    fixture.commit([listener_on(port, ListenerProtocol::Http)]).await;
    fixture.commit([Edit::Remove(id(port))]).await;
    fixture.commit([newer(port, "http")]).await;
    assert!(!listens(&fixture, port));
}

#[tokio::test]
async fn a_proxy_that_starts_with_an_unreadable_listener_is_unready_until_it_can_read_it() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    fixture.commit([newer(port, "http")]).await;

    let started = fixture.another_worker().await;
    assert!(!started.loader.config().listening.is_empty(), "its other port is open");
    assert!(!started.loader.is_ready());

    started.loader.reload(&fixture.write([listener_on(port, ListenerProtocol::Http)])).await.unwrap();
    assert!(started.loader.is_ready());
}

#[tokio::test]
async fn a_further_port_with_an_unreadable_listener_takes_no_proxy_out_of_service() {
    let mut fixture = Fixture::new().await;
    let port = fixture.keeper.pin(0).unwrap();
    fixture.commit([newer(port, "http")]).await;
    assert!(!listens(&fixture, port) && fixture.worker.loader.is_ready());
}
