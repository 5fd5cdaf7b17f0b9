//! Tests rate and concurrency limits.

use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{ALI, Guarded, UPGRADE, UPGRADED, guarded_route, request};
use crate::backend::read_head;
use crate::client::{get, within};
use crate::fixture::{fragment, host};

#[tokio::test]
async fn a_rate_counts_each_address_before_its_password_and_outlives_a_change_of_the_policy() {
    let mut guarded = Guarded::new().await;
    let limits =
        json!({"rates": [{"requests": 1, "seconds": 86_400, "burst": 1}], "exempt": ["127.0.0.3/32"], "status": 429});
    guarded.set_policy(json!({"limits": limits, "basic": {"users": guarded.fixture.write_key(ALI)}})).await;
    assert_eq!(guarded.get(&[]).await.status, 401);
    guarded.set_policy(json!({"limits": limits})).await;
    for (client, statuses) in [(1, [200, 429, 429]), (2, [200, 200, 429]), (3, [200, 200, 200])] {
        for (number, expected) in statuses.into_iter().enumerate() {
            assert_eq!(
                guarded.fetch(client, "GET /", &[]).await.status,
                expected,
                "request {number} of client {client}"
            );
        }
    }
    assert_eq!(guarded.denied("rate"), 3);
}

#[tokio::test]
async fn a_concurrency_slot_lasts_until_the_response_or_tunnel_ends() {
    for (response, headers, status) in [("200 OK\r\nContent-Length: 9", &[][..], "200"), (UPGRADED, &[UPGRADE], "101")]
    {
        let mut guarded = Guarded::new().await;
        guarded.set_policy(json!({"limits": {"concurrent": 1, "status": 503}})).await;
        guarded.app_responds(response).await;
        let mut open = guarded.connect(1).await;
        open.write_all(request("GET /", headers).as_bytes()).await.unwrap();
        assert_eq!(within(read_head(&mut open)).await.split(' ').nth(1), Some(status));
        guarded.fixture.members("app", &[&guarded.backend.address]);
        guarded.set_policy(json!({"limits": {"concurrent": 1, "status": 429}})).await;
        assert_eq!((guarded.get(&[]).await.status, guarded.denied("concurrent")), (429, 1), "beside an open {status}");
        assert_eq!(guarded.fetch(2, "GET /", &[]).await.status, 200, "another address");
        drop(open);
        within(guarded.fixture.worker.proxy.connections.all_closed()).await;
        assert_eq!(guarded.get(&[]).await.status, 200, "after the end of a {status}");
    }
}

#[tokio::test]
async fn a_limit_by_header_counts_a_request_without_one_clear_value_by_its_address() {
    let mut guarded = Guarded::new().await;
    let rates = json!([{"requests": 1, "seconds": 86_400, "burst": 0}]);
    guarded.set_policy(json!({"limits": {"rates": rates, "status": 429, "key": {"header": "x-key"}}})).await;
    for (client, headers, status) in [
        (1, &["X-Key: a"][..], 200),
        (2, &["X-Key: a"], 429),
        (1, &["X-Key: b"], 200),
        (2, &["X-Key: 127.0.0.1"], 200),
        (1, &[], 200),
        (1, &["X-Key:"], 429),
        (1, &["X-Key: c", "X-Key: a"], 429),
        (1, &["X-Key: d", "X_Key: a"], 429),
    ] {
        assert_eq!(guarded.fetch(client, "GET /", headers).await.status, status, "{headers:?} from {client}");
    }
}

#[tokio::test]
async fn routes_share_the_counters_of_a_policy_unless_it_counts_per_route() {
    for (per_route, statuses) in [(false, [200, 429, 429]), (true, [200, 200, 429])] {
        let mut guarded = Guarded::new().await;
        let port = guarded.fixture.http;
        let second = [host(port, "b.example", None), fragment(&[port], "b.example", vec![("/", guarded_route())])];
        guarded.fixture.commit(second).await;
        let rates = json!([{"requests": 1, "seconds": 86_400, "burst": 0}]);
        guarded.set_policy(json!({"limits": {"rates": rates, "status": 429, "perRoute": per_route}})).await;
        for (name, status) in ["a.example", "b.example", "a.example"].into_iter().zip(statuses) {
            assert_eq!(get(port, name, "/").await.status, status, "{name}, per route: {per_route}");
        }
    }
}

#[tokio::test]
async fn a_limit_for_all_clients_counts_every_admitted_address_that_is_not_exempt() {
    let mut guarded = Guarded::new().await;
    let rates = json!([{"requests": 1, "seconds": 86_400, "burst": 1}]);
    let limits = json!({"rates": rates, "status": 429, "key": "allClients", "exempt": ["127.0.0.4/32"]});
    guarded.set_policy(json!({"limits": limits, "allow": ["127.0.0.0/29"]})).await;
    for (client, status) in [(9, 403), (9, 403), (4, 200), (1, 200), (2, 200), (3, 429), (1, 429), (4, 200)] {
        assert_eq!(guarded.fetch(client, "GET /", &[]).await.status, status, "client {client}");
    }
}
