//! Tests the token checks against individual API server responses.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::authentication::v1::UserInfo;
use serde_json::{Value, json};

use super::*;
use crate::fleets::declared::Workload;

fn status() -> TokenReviewStatus {
    let extra = [(POD_NAME, "edge-7f-x"), (POD_UID, "u-1"), (NODE_NAME, "node-1")];
    let extra: BTreeMap<_, _> = extra.map(|(key, value)| (key.to_owned(), vec![value.to_owned()])).into();
    TokenReviewStatus {
        authenticated: Some(true),
        audiences: Some(vec![AUDIENCE.to_owned()]),
        user: Some(UserInfo {
            username: Some("system:serviceaccount:proxies:edge".to_owned()),
            extra: Some(extra),
            ..UserInfo::default()
        }),
        ..TokenReviewStatus::default()
    }
}

fn user(change: impl FnOnce(&mut UserInfo)) -> TokenReviewStatus {
    let mut status = status();
    change(status.user.as_mut().unwrap());
    status
}

fn extra(key: &str, values: &[&str]) -> TokenReviewStatus {
    let values = values.iter().map(|value| (*value).to_owned()).collect();
    user(|user| drop(user.extra.as_mut().unwrap().insert(key.to_owned(), values)))
}

fn pod(change: impl FnOnce(&mut Value)) -> Pod {
    let mut pod = json!({
        "metadata": {
            "name": "edge-7f-x", "namespace": "proxies", "uid": "u-1",
            "ownerReferences": [{
                "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "edge-7f", "uid": "r-1", "controller": true,
            }],
        },
        "spec": { "serviceAccountName": "edge", "nodeName": "node-1", "containers": [] },
        "status": { "phase": "Running" },
    });
    change(&mut pod);
    serde_json::from_value(pod).unwrap()
}

#[test]
fn unverified_claims_are_parsed_if_present_and_unexpired() {
    let token = |claims: &str| format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(claims));
    let at = |seconds| SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
    let good =
        r#"{"aud":["x"],"exp":9,"kubernetes.io":{"namespace":"proxies","pod":{"name":"edge-7f-x","uid":"u-1"}}}"#;
    assert_eq!(claimed(&token(good), at(8)), Some(("proxies".to_owned(), "u-1".to_owned())));
    assert_eq!(claimed(&token(good), at(9)), None);
    let others = [
        "",
        "[]",
        "{}",
        r#"{"exp":9,"kubernetes.io":{"namespace":"proxies"}}"#,
        r#"{"exp":9,"kubernetes.io":{"pod":{"uid":1}}}"#,
    ];
    for wrong in others.map(token).into_iter().chain(["", "..", "let me in", "a.b.c"].map(str::to_owned)) {
        assert_eq!(claimed(&wrong, at(8)), None, "{wrong}");
    }
}

#[test]
fn a_token_of_a_pod_for_our_audience_is_bound_to_it() {
    let bound = bound(&status()).unwrap();
    assert_eq!((&*bound.namespace, &*bound.service_account, &*bound.pod), ("proxies", "edge", "edge-7f-x"));
    assert_eq!((&*bound.uid, bound.node.as_deref()), ("u-1", Some("node-1")));
    let owner = controller_of(&bound, Some(&pod(|_| {}))).unwrap();
    assert_eq!((&*owner.kind, &*owner.name, &*owner.uid), ("ReplicaSet", "edge-7f", "r-1"));
}

#[test]
fn an_incomplete_token_review_is_rejected() {
    let rejected = |status: TokenReviewStatus| bound(&status).unwrap_err();
    let of = |change: fn(&mut TokenReviewStatus)| {
        let mut status = status();
        change(&mut status);
        rejected(status)
    };
    assert_eq!(rejected(TokenReviewStatus::default()), Rejection::NotAuthenticated);
    assert_eq!(of(|s| s.authenticated = None), Rejection::NotAuthenticated);
    assert_eq!(of(|s| s.authenticated = Some(false)), Rejection::NotAuthenticated);
    assert_eq!(of(|s| s.error = Some("expired".to_owned())), Rejection::NotAuthenticated);
    // An authenticator without audience support.
    assert_eq!(of(|s| s.audiences = None), Rejection::Audience);
    assert_eq!(of(|s| s.audiences = Some(Vec::new())), Rejection::Audience);
    assert_eq!(of(|s| s.audiences = Some(vec!["https://kubernetes.default.svc".to_owned()])), Rejection::Audience);
    assert_eq!(of(|s| s.user = None), Rejection::NotServiceAccount);
    for name in [
        "",
        "admin",
        "system:node:a",
        "system:serviceaccount:a",
        "system:serviceaccount::b",
        "system:serviceaccount:a/b:c",
    ] {
        assert_eq!(
            rejected(user(|user| user.username = Some(name.to_owned()))),
            Rejection::NotServiceAccount,
            "{name}"
        );
    }
    assert_eq!(rejected(user(|user| user.extra = None)), Rejection::NotPodBound);
    for key in [POD_NAME, POD_UID] {
        let without = user(|user| drop(user.extra.as_mut().unwrap().remove(key)));
        assert_eq!(rejected(without), Rejection::NotPodBound, "without {key}");
        for values in [&[][..], &[""], &["a", "b"], &["../secrets"], &["a/b"], &["A"]] {
            assert_eq!(rejected(extra(key, values)), Rejection::NotPodBound, "{key}: {values:?}");
        }
    }
}

#[test]
fn the_pod_must_match_the_token_and_be_running() {
    let bound = bound(&status()).unwrap();
    let rejected = |change: fn(&mut Value)| controller_of(&bound, Some(&pod(change))).unwrap_err();
    assert_eq!(controller_of(&bound, None).unwrap_err(), Rejection::NoPod);
    assert_eq!(rejected(|pod| pod["metadata"]["uid"] = json!("u-2")), Rejection::NoPod, "another one of its name");
    assert_eq!(
        rejected(|pod| pod["metadata"]["deletionTimestamp"] = json!("2026-12-01T00:00:00Z")),
        Rejection::PodEnded
    );
    assert_eq!(rejected(|pod| pod["status"]["phase"] = json!("Succeeded")), Rejection::PodEnded);
    assert_eq!(rejected(|pod| pod["status"]["phase"] = json!("Failed")), Rejection::PodEnded);
    assert_eq!(rejected(|pod| pod["spec"]["serviceAccountName"] = json!("other")), Rejection::OtherServiceAccount);
    assert_eq!(rejected(|pod| pod["spec"]["nodeName"] = json!("node-2")), Rejection::OtherNode);
    // Only ownership counts, not labels or names.
    assert_eq!(rejected(|pod| pod["metadata"]["ownerReferences"] = json!([])), Rejection::NoWorkload);
    assert_eq!(
        rejected(|pod| pod["metadata"]["ownerReferences"][0]["controller"] = json!(false)),
        Rejection::NoWorkload
    );
    assert_eq!(
        rejected(|pod| pod["metadata"]["ownerReferences"][0]["apiVersion"] = json!("evil.io/v1")),
        Rejection::NoWorkload
    );
    assert_eq!(rejected(|pod| pod["metadata"]["ownerReferences"][0]["name"] = json!("a/../b")), Rejection::NoWorkload);
    // A starting pod has no phase yet, and older API servers omit the node from the token.
    assert!(controller_of(&bound, Some(&pod(|pod| pod["status"] = json!({})))).is_ok());
    let older = BoundToken { node: None, ..bound };
    assert!(controller_of(&older, Some(&pod(|_| {}))).is_ok());
}

#[test]
fn a_workload_needs_exactly_one_fleet_that_a_class_references() {
    let workload = |name: &str| Some(Workload { kind: WorkloadKind::Deployment, name: name.to_owned() });
    let fleets = [
        (FleetName::new("proxies", "edge"), workload("edge")),
        (FleetName::new("proxies", "inner"), workload("inner")),
        (FleetName::new("proxies", "twin-a"), workload("twin")),
        (FleetName::new("proxies", "twin-b"), workload("twin")),
        (FleetName::new("proxies", "flag"), None),
        (FleetName::new("tenant", "edge"), workload("edge")),
    ];
    let named = ["edge", "twin-a", "twin-b", "flag"].map(|name| FleetName::new("proxies", name));
    let declared = Declared::new(fleets, &BTreeSet::from(named));
    let of = |namespace: &str, kind, name: &str| fleet(&declared, namespace, kind, name);
    let deployment = WorkloadKind::Deployment;
    assert_eq!(of("proxies", deployment, "edge"), Ok(FleetName::new("proxies", "edge")));
    assert_eq!(of("proxies", WorkloadKind::DaemonSet, "edge"), Err(Rejection::NotDeclared), "of another kind");
    assert_eq!(of("proxies", deployment, "other"), Err(Rejection::NotDeclared));
    assert_eq!(of("elsewhere", deployment, "edge"), Err(Rejection::NotDeclared), "in another namespace");
    assert_eq!(of("tenant", deployment, "edge"), Err(Rejection::NoConsent), "a ProxyFleet alone grants nothing");
    assert_eq!(of("proxies", deployment, "inner"), Err(Rejection::NoConsent));
    assert_eq!(of("proxies", deployment, "twin"), Err(Rejection::Ambiguous));
}

#[test]
fn a_proxy_fleet_can_neither_claim_nor_lock_out_the_pods_of_a_gateway() {
    let own = FleetName::of_gateway(&NamespacedName::new("team", "web"), "g-1");
    let (thief, name) = (FleetName::new("team", "thief"), own.workload_name());
    let of = |fleets: &[&FleetName]| {
        let workload = Workload { kind: WorkloadKind::Deployment, name: name.clone() };
        let all = fleets.iter().map(|fleet| ((*fleet).clone(), Some(workload.clone())));
        let declared = Declared::new(all, &BTreeSet::from([own.clone(), thief.clone()]));
        fleet(&declared, "team", WorkloadKind::Deployment, &name)
    };
    assert_eq!(of(&[&own, &thief]), Ok(own.clone()));
    assert_eq!(of(&[&thief]), Err(Rejection::NotDeclared), "not even after the Gateway is deleted");
}

#[test]
fn a_pod_of_a_gateway_needs_its_uid_and_its_account() {
    let fleet = FleetName::of_gateway(&NamespacedName::new("proxies", "web"), "g-1");
    let own = BoundToken { service_account: fleet.workload_name(), ..bound(&status()).unwrap() };
    let check = |bound: &BoundToken, field: &str, value: Value| {
        let mut owner = json!({
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "name": "web", "uid": "g-1", "controller": true,
        });
        owner[field] = value;
        check_gateway(&fleet, bound, &serde_json::from_value(json!({ "ownerReferences": [owner] })).unwrap())
    };
    assert_eq!(check(&own, "uid", json!("g-1")), Ok(()));
    assert_eq!(check(&bound(&status()).unwrap(), "uid", json!("g-1")), Err(Rejection::OtherServiceAccount));
    for (field, value) in [
        ("uid", json!("g-2")),
        ("name", json!("other")),
        ("kind", json!("HTTPRoute")),
        ("apiVersion", json!("networking.istio.io/v1")),
        ("controller", json!(false)),
    ] {
        assert_eq!(check(&own, field, value), Err(Rejection::OtherGateway), "{field}");
    }
    assert_eq!(check_gateway(&fleet, &own, &ObjectMeta::default()), Err(Rejection::OtherGateway), "orphaned");
}
