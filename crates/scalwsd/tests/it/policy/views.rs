//! Tests which causes of policies the traffic views show.

use config::{Body, Kind, PolicyName, RouteAction};
use serde_json::json;

use super::{Guarded, guarded_route};
use crate::fixture::{policy_name, put};
use crate::views::{Observer, all_requests, cause};

#[tokio::test]
async fn only_a_policy_of_the_routes_namespace_shows_its_cause() {
    let foreign = PolicyName { namespace: "other".to_owned(), ..policy_name("q") };
    let of_fleet = PolicyName { variant: PolicyName::GLOBAL_AUTH.to_owned(), ..policy_name("q") };
    let rate = json!({"limits": {"rates": [{"requests": 1, "seconds": 600, "burst": 0}], "status": 429}});
    let rule = json!({"when": [{"test": {"method": ["GET"]}}], "status": 403});

    for (body, reason, own_cause) in [
        (rate, "rate", "rate limit exceeded: t/q allows 1 per 600 s and a burst of 0"),
        (json!({"deny": ["127.0.0.1/32"]}), "address", "the address is on the deny list"),
        (json!({"allow": ["127.0.0.2/32"]}), "address", "the address is not on the allow list"),
        (json!({"rules": [rule]}), "rule", "rules[0] of the policy"),
    ] {
        for name in [policy_name("q"), foreign.clone(), of_fleet.clone()] {
            let mut guarded = Guarded::new().await;
            let body = Body::Policy(serde_json::from_value(body.clone()).unwrap());
            guarded.fixture.commit([put(Kind::Policy, name.to_name(), None, &body)]).await;
            // The policies that admit the request do not matter.
            let policies = vec![name.clone(), policy_name("p")];
            guarded.routes(vec![("/", RouteAction { policies, ..guarded_route() })]).await;

            let mut observer = Observer::of(&guarded.fixture).await;
            guarded.get(&[]).await;
            observer.watch(1, "t", all_requests()).await;
            guarded.get(&[]).await;
            let request = observer.watch(1, "t", all_requests()).await.requests.remove(0);
            let group = observer.failures("t", &[]).await.groups.remove(0);

            assert_eq!((&*group.reason, &request.cause), (reason, &group.example.cause));
            if name == policy_name("q") {
                assert!(cause(&group).starts_with(own_cause), "{group:?}");
            } else {
                assert_eq!(group.example.cause, None, "{name}");
            }
            assert_eq!(observer.failures("other", &[]).await.groups, []);
        }
    }
}

#[tokio::test]
async fn an_address_that_the_fleet_blocks_shows_only_its_reason() {
    let mut guarded = Guarded::new().await;
    guarded.listen(json!({"blocked": ["127.0.0.1"]})).await;
    assert_eq!(guarded.get(&[]).await.status, 403);

    let group = Observer::of(&guarded.fixture).await.failures("t", &[]).await.groups.remove(0);
    assert_eq!((&*group.reason, group.example.cause), ("address", None));
}
