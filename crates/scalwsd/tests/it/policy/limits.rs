//! Tests rate and concurrency limits.

use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{ALI, Guarded, UPGRADE, UPGRADED, request};
use crate::backend::read_head;
use crate::client::within;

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
