//! Tests that a watched namespace that the controller may not read affects only itself.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use controller::deletion_guard::EQUAL_LIST_AFTER_MS;
use controller::source::cluster::{Timing, WatchSettings};
use fake_apiserver::changes::SAMPLES;
use fake_apiserver::http::Running;
use fake_apiserver::{Effect, Fault, Server};
use serde_json::Value;

use super::fixture::{Controller, config_map, ingress, route, service, shop, timing};

const POLICIES: &str = "backendtlspolicies.gateway.networking.k8s.io";
const POLICY: &str = "BackendTLSPolicy/blog/tls";
const FORBIDDEN: Effect = Effect::Reject(403, None);

fn settings() -> WatchSettings {
    WatchSettings {
        namespaces: ["blog", "own", "shop"].map(str::to_owned).into(),
        own_namespace: Some("own".to_owned()),
        timing: Timing { access_check_ms: 50, ..timing() },
        ..WatchSettings::default()
    }
}

fn in_blog(mut object: Value) -> Value {
    object["metadata"]["namespace"] = "blog".into();
    object
}

/// Returns a server with objects in `shop` and `blog`.
fn two_tenants() -> Server {
    let mut server = shop();
    let sample = SAMPLES.iter().find(|sample| sample.kind == "BackendTLSPolicy").unwrap();
    server.define(sample.custom_kind());
    for object in [ingress("a"), ingress("b"), service("web"), route("r"), sample.object("tls", 0)] {
        server.apply(0, in_blog(object)).unwrap();
    }
    server
}

/// Adds faults and ends the established watches, to which RBAC does not apply.
fn forbid(controller: &Controller, faults: impl IntoIterator<Item = Fault>) {
    controller.api.with(|server| {
        for fault in faults {
            server.faults.add(fault);
        }
        server.abort_watches(None);
    });
}

/// Returns the active objects of `blog`, except its BackendTLSPolicy.
async fn blog_objects(controller: &Controller) -> BTreeSet<String> {
    controller.objects().await.into_iter().filter(|name| name.contains("/blog/") && name != POLICY).collect()
}

async fn until_excluded(controller: &Controller) {
    controller.until("blog is excluded", async |c| c.watches.exclusion("blog").is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_with_any_forbidden_kind_is_left_out_of_the_initial_sync_until_access_returns() {
    for fault in [Fault::of_all(FORBIDDEN), Fault::of("secrets", FORBIDDEN), Fault::of(POLICIES, FORBIDDEN)] {
        let api = Running::start(two_tenants()).await.unwrap();
        api.with(|server| server.faults.add(fault.clone().namespace("blog")));
        let controller = Controller::over(api, tempfile::tempdir().unwrap(), &settings());
        controller.ready().await;
        controller.caught_up().await;
        assert!(controller.has("Ingress/shop/i0").await && controller.has("HTTPRoute/shop/r0").await);
        assert_eq!(blog_objects(&controller).await, BTreeSet::new(), "{fault:?}");
        let is_reported = |errors: String| {
            let parts = ["namespace blog is not served", "helm upgrade", "HTTP 403"];
            errors.lines().count() == 1 && parts.iter().all(|part| errors.contains(part))
        };
        controller.until("it is reported in one line", async |c| is_reported(c.watches.errors())).await;
        assert_eq!(controller.watches.failures(), "");

        controller.api.with(|server| server.faults.clear());
        controller.until_has("Ingress/blog/a").await;
        assert_eq!(blog_objects(&controller).await.len(), 4, "all kinds are admitted together");
        assert!(controller.has(POLICY).await);
        assert_eq!(controller.watches.exclusion("blog"), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_namespace_that_is_forbidden_later_is_withdrawn_and_blocks_neither_verification_nor_routes() {
    let controller = Controller::start(two_tenants(), &settings()).await;
    controller.ready().await;
    // The watches stay established, so only the verification of a new leader gets the 403.
    controller.api.with(|server| server.faults.add(Fault::of_all(FORBIDDEN).namespace("blog")));
    assert_eq!(controller.paused().await, None);
    assert_eq!(blog_objects(&controller).await, BTreeSet::new());
    assert!(controller.has(POLICY).await, "its absence would allow plain text");
    controller.apply(route("new"));
    controller.until_has("HTTPRoute/shop/new").await;

    controller.apply(in_blog(ingress("c")));
    assert!(controller.api.with(|server| server.remove("ingresses.networking.k8s.io", "blog", "a")));
    controller.api.with(|server| server.faults.clear());
    controller.until_has("Service/blog/web").await;
    let expected = ["HTTPRoute/blog/r", "Ingress/blog/b", "Ingress/blog/c", "Service/blog/web"];
    assert_eq!(blog_objects(&controller).await, expected.map(str::to_owned).into());
}

#[tokio::test(flavor = "multi_thread")]
async fn readable_kinds_of_an_excluded_namespace_are_not_applied() {
    let controller = Controller::start(two_tenants(), &settings()).await;
    controller.ready().await;
    forbid(&controller, [Fault::of("secrets", FORBIDDEN).namespace("blog")]);
    until_excluded(&controller).await;
    controller.apply(in_blog(ingress("c")));
    controller.until("it is cached", async |c| c.watches.all()[&("Ingress", "blog".to_owned())].objects == 3).await;
    controller.caught_up().await;
    assert_eq!(blog_objects(&controller).await, BTreeSet::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_403_that_is_not_specific_to_a_tenant_keeps_all_objects() {
    let within = |namespace| Fault::of_all(FORBIDDEN).namespace(namespace);
    for faults in [
        vec![Fault::of_all(FORBIDDEN)],
        vec![Fault::of("secrets", FORBIDDEN)],
        vec![within("blog"), within("shop")],
        vec![within("blog"), within("own")],
        vec![within("blog"), Fault::of("namespaces", FORBIDDEN)],
    ] {
        let controller = Controller::start(two_tenants(), &settings()).await;
        controller.ready().await;
        let before = controller.objects().await;
        forbid(&controller, faults.clone());
        let retried = async |c: &Controller| {
            c.watches.all()[&("Secret", "blog".to_owned())].counts.restarts.get("forbidden") > Some(&7)
        };
        controller.until("the watch was retried for longer than two checks take", retried).await;
        assert_eq!(controller.objects().await, before, "{faults:?}");
        assert_eq!(controller.watches.exclusion("blog"), None, "{faults:?}");
    }
}

/// Returns a ready controller whose only ConfigMaps are `count` in `blog`.
async fn config_maps_only_in_blog(count: usize) -> Controller {
    let mut server = two_tenants();
    (0..count).for_each(|number| server.apply(0, in_blog(config_map(&format!("n{number}"), "1"))).unwrap());
    (0..3).for_each(|number| assert!(server.remove("configmaps", "shop", &format!("m{number}"))));
    let controller = Controller::start(server, &settings()).await;
    controller.ready().await;
    controller
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mass_deletion_guard_delays_an_exclusion_and_needs_no_confirmation() {
    let controller = config_maps_only_in_blog(20).await;
    let before_exclusion = Instant::now();
    forbid(&controller, [Fault::of_all(FORBIDDEN).namespace("blog")]);
    until_excluded(&controller).await;
    controller.apply(ingress("new"));
    controller.until_has("Ingress/shop/new").await;
    controller.until("the withdrawal is released", async |c| blog_objects(c).await.is_empty()).await;
    assert!(before_exclusion.elapsed() >= Duration::from_millis(EQUAL_LIST_AFTER_MS - 1), "the guard did not apply");
    assert_eq!(controller.paused().await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_needs_no_confirmation_if_an_excluded_namespace_had_all_objects_of_a_kind() {
    for count in [1, 20] {
        let controller = config_maps_only_in_blog(count).await;
        // The saved counts include `blog`, as they do until its withdrawal is released.
        forbid(&controller, [Fault::of_all(FORBIDDEN).namespace("blog")]);
        let controller = controller.again(&settings());
        controller.ready().await;
        assert_eq!(controller.paused().await, None);
        assert_eq!(blog_objects(&controller).await, BTreeSet::new());
        controller.apply(ingress("new"));
        controller.until_has("Ingress/shop/new").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_needs_a_confirmation_if_a_readable_namespace_of_another_cluster_lacks_a_kind() {
    let controller = Controller::start(two_tenants(), &settings()).await;
    controller.ready().await;
    forbid(&controller, [Fault::of_all(FORBIDDEN).namespace("blog")]);
    // The fixture saves the counts only with the first publication.
    (0..3).for_each(|number| controller.remove("ingresses.networking.k8s.io", &format!("i{number}")));
    assert!(controller.api.with(|server| server.remove("namespaces", "", "kube-system")));
    let controller = controller.again(&settings());
    let paused = controller.paused().await.unwrap();
    assert!(paused.contains("no Ingress objects left"), "{paused}");
    assert!(!controller.publisher.fleets.is_published());
}
