//! Tests that each API fault keeps the cached state, is reported, and recovers without a restart.

use std::time::Duration;

use controller::source::cluster::{State, Timing, WatchSettings};
use fake_apiserver::changes::SAMPLES;
use fake_apiserver::{Effect, Fault, Server, Verb};

use super::fixture::{Controller, config_map, gateway, gateway_kinds, ingress, route, service, settings, shop, timing};

const INGRESSES: &str = "ingresses.networking.k8s.io";

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_is_listed_once_and_then_watched() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    let objects = controller.objects().await;
    for name in [
        "Ingress/shop/i0",
        "Service/shop/s2",
        "ConfigMap/shop/m1",
        "Gateway/shop/gate",
        "HTTPRoute/shop/r0",
        "Namespace//shop",
    ] {
        assert!(objects.contains(name), "{name} is missing in {objects:?}");
    }
    controller.apply(ingress("new"));
    controller.until_has("Ingress/shop/new").await;
    controller.remove(INGRESSES, "i0");
    controller.until("i0 is gone", async |c| !c.has("Ingress/shop/i0").await).await;
    let counts = controller.api.with(|server| server.counts.clone());
    assert_eq!((counts.of(Verb::Watch, INGRESSES), counts.of(Verb::List, INGRESSES)), (1, 0), "one streaming list");
    controller.until("TCPRoute is absent", async |c| c.watch("TCPRoute").state == State::Absent).await;
    assert_eq!(controller.watch("TLSRoute").state, State::Watching, "it is served in an old version only");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_without_streaming_lists_gives_pages() {
    let server = shop();
    let mut settings = settings();
    settings.timing.page = 2;
    // The real API server returns the same error.
    let api = fake_apiserver::http::Running::start(server).await.unwrap();
    api.with(|server| {
        server.faults.add(Fault { times: Some(1), ..Fault::of(INGRESSES, Effect::Reject(422, None)).verb(Verb::Watch) })
    });
    let controller = Controller::over(api, tempfile::tempdir().unwrap(), &settings);
    controller.ready().await;
    assert!(controller.has("Ingress/shop/i2").await);
    controller.apply(ingress("new"));
    controller.until_has("Ingress/shop/new").await;
    let counts = controller.api.with(|server| server.counts.clone());
    assert_eq!(
        (counts.of(Verb::List, INGRESSES), counts.of(Verb::Watch, INGRESSES)),
        (2, 2),
        "three objects are two pages"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_published_before_every_kind_has_listed() {
    let api = fake_apiserver::http::Running::start(shop()).await.unwrap();
    let fault = api.with(|server| server.faults.add(Fault::of("secrets", Effect::Reject(403, None))));
    let controller = Controller::over(api, tempfile::tempdir().unwrap(), &settings());
    controller
        .until("Secrets wait and Ingresses are there", async |c| {
            c.watch("Secret").state == State::Waiting && c.watch("Ingress").state == State::Watching
        })
        .await;
    assert!(!controller.publisher.fleets.is_published());
    let troubles = controller.watches.errors();
    assert!(troubles.contains("Secret has not been listed: HTTP 403"), "{troubles}");
    controller.api.with(|server| server.faults.remove(fault));
    controller.ready().await;
    assert!(controller.has("Ingress/shop/i0").await);
    assert_eq!(controller.watches.errors(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn installing_and_deleting_a_crd_is_detected() {
    let controller = Controller::start(Server::default(), &settings()).await;
    controller.ready().await;
    assert_eq!(controller.watch("HTTPRoute").state, State::Absent);
    controller.api.with(|server| gateway_kinds().into_iter().for_each(|kind| server.define(kind)));
    controller.apply(gateway("late"));
    controller.apply(route("late"));
    controller.until_has("Gateway/shop/late").await;
    controller.until_has("HTTPRoute/shop/late").await;
    controller.api.with(|server| server.undefine("httproutes.gateway.networking.k8s.io"));
    controller.until("the route is gone with its kind", async |c| !c.has("HTTPRoute/shop/late").await).await;
    controller.until("its absence is reported", async |c| c.watch("HTTPRoute").state == State::Absent).await;
    assert!(controller.has("Gateway/shop/late").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_is_never_active_before_the_backend_tls_policies_are_listed() {
    routes_wait_for("BackendTLSPolicy").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_is_served_without_the_route_policy_crd_but_never_before_existing_policies_are_listed() {
    routes_wait_for("RoutePolicy").await;
}

async fn routes_wait_for(kind: &'static str) {
    let timing = Timing { absent_retry_ms: 3_600_000, ..timing() };
    let controller = Controller::start(shop(), &WatchSettings { timing, ..settings() }).await;
    controller.ready().await;
    assert_eq!(controller.watch(kind).state, State::Absent);
    controller.apply(route("without-crd"));
    controller.until_has("HTTPRoute/shop/without-crd").await;

    let sample = SAMPLES.iter().find(|sample| sample.kind == kind).unwrap();
    let mut policy = sample.object("tls", 0);
    policy["metadata"]["namespace"] = "shop".into();
    controller.api.with(|server| {
        server.define(sample.custom_kind());
        server.faults.add(Fault::of(&sample.resource(), Effect::Reject(403, None)));
    });
    controller.apply(policy);
    controller.apply(route("late"));
    controller.until("the policies are forbidden", async |c| c.restarts(kind, "forbidden") > 1).await;
    controller.apply(gateway("unaffected"));
    controller.until_has("Gateway/shop/unaffected").await;
    assert!(!controller.has("HTTPRoute/shop/late").await);
    controller.api.with(|server| server.faults.clear());
    controller.until_has("HTTPRoute/shop/late").await;
    assert!(controller.has(&format!("{kind}/shop/tls")).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_selected_objects_are_read() {
    let some = WatchSettings {
        namespaces: vec!["other".to_owned(), "shop".to_owned()],
        config_maps: Some("app=web".into()),
        ..settings()
    };
    let mut server = shop();
    let mut labelled = config_map("labelled", "1");
    labelled["metadata"]["labels"]["app"] = "web".into();
    server.apply(0, labelled).unwrap();
    let mut elsewhere = ingress("elsewhere");
    elsewhere["metadata"]["namespace"] = "third".into();
    server.apply(0, elsewhere).unwrap();
    let controller = Controller::start(server, &some).await;
    controller.ready().await;
    let objects = controller.objects().await;
    assert!(objects.contains("ConfigMap/shop/labelled") && objects.contains("Ingress/shop/i0"), "{objects:?}");
    assert!(!objects.contains("ConfigMap/shop/m0") && !objects.contains("Ingress/third/elsewhere"), "{objects:?}");
    assert!(objects.contains("Namespace//third"), "kinds without namespaces are read as a whole");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_version_causes_a_relist() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    let fault = controller.api.with(|server| {
        let fault = server.faults.add(Fault::of("configmaps", Effect::Reject(500, None)).verb(Verb::Watch));
        server.abort_watches(Some("configmaps"));
        fault
    });
    controller.until("the cut is noticed", async |c| c.watch("ConfigMap").state == State::Waiting).await;
    controller.remove("configmaps", "m0");
    controller.apply(config_map("m1", "2"));
    controller.apply(ingress("meanwhile"));
    controller.until_has("Ingress/shop/meanwhile").await;
    assert!(controller.has("ConfigMap/shop/m0").await, "what is not known stays");
    controller.api.with(|server| {
        server.compact();
        server.faults.remove(fault);
    });
    controller.until("the removal was found", async |c| !c.has("ConfigMap/shop/m0").await).await;
    controller.until("the watch resumes", async |c| c.watch("ConfigMap").state == State::Watching).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_aborted_within_an_event_loses_nothing() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    for round in 0..5 {
        controller.api.with(|server| server.truncate_watches(INGRESSES));
        let name = format!("cut{round}");
        controller.apply(ingress(&name));
        controller.until_has(&format!("Ingress/shop/{name}")).await;
    }
    assert_eq!(controller.restarts("Ingress", "broken"), 5);
    assert_eq!(controller.watch("Ingress").counts.lists, 1, "it was enough to go on from the last version");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_keeps_the_cached_state() {
    let mut controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    let before = controller.objects().await;
    controller.api.stop().await;
    controller.until("it is noticed", async |c| c.watch("Ingress").state == State::Waiting).await;
    assert_eq!(controller.objects().await, before);
    assert!(controller.publisher.fleets.is_published());
    controller.until("it is an error", async |c| c.watches.errors().contains("Ingress is not watched")).await;
    controller.apply(ingress("meanwhile"));
    controller.remove(INGRESSES, "i1");
    controller.api.start_again().await.unwrap();
    controller.until_has("Ingress/shop/meanwhile").await;
    controller.until("i1 is gone", async |c| !c.has("Ingress/shop/i1").await).await;
    controller.caught_up().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn endpoint_updates_are_published_while_deletions_are_paused() {
    let mut server = shop();
    (0..10).for_each(|number| server.apply(0, ingress(&format!("n{number}"))).unwrap());
    server.apply(0, service("web")).unwrap();
    let controller = Controller::start(server, &settings()).await;
    controller.ready().await;
    controller.api.with(|server| {
        server.faults.add(Fault::of(INGRESSES, Effect::Reject(422, None)).verb(Verb::Watch));
        server.abort_watches(Some(INGRESSES));
        server.faults.add(Fault::of(INGRESSES, Effect::EmptyList));
    });
    let is_paused = |c: &Controller| c.publisher.report.read(|report| report.objects().paused().is_some());
    controller.until("updates are paused", async |c| is_paused(c)).await;
    let members = |c: &Controller| c.publisher.fleets.debug_config()["fleets"][0]["memberRoot"].clone();
    let before = members(&controller);
    controller.apply(serde_json::json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": { "name": "web-1", "namespace": "shop", "labels": { "kubernetes.io/service-name": "web" } },
        "addressType": "IPv4", "ports": [{ "name": "", "port": 8080 }], "endpoints": [{ "addresses": ["10.0.0.1"] }],
    }));
    controller.until("the endpoint is published", async |c| members(c) != before).await;
    controller.remove("endpointslices.discovery.k8s.io", "web-1");
    controller.until("the endpoint is removed", async |c| members(c) == before).await;
    assert!(is_paused(&controller));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_list_after_an_outage_deletes_nothing() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    let before = controller.objects().await;
    let fault = controller.api.with(|server| {
        // Force paginated lists, which are then empty.
        server.faults.add(Fault::of(INGRESSES, Effect::Reject(422, None)).verb(Verb::Watch));
        server.abort_watches(Some(INGRESSES));
        server.faults.add(Fault::of(INGRESSES, Effect::EmptyList))
    });
    controller.until("the deletions are held back", async |c| c.paused().await.is_some()).await;
    assert_eq!(controller.objects().await, before);
    assert!(
        controller.publisher.report.read(|report| report.objects().paused().is_none()),
        "nothing else waits for so few"
    );
    let paused = controller.paused().await.unwrap();
    assert!(paused.contains("the API server has no Ingress objects left"), "{paused}");
    controller.api.with(|server| {
        server.faults.remove(fault);
        server.faults.clear();
    });
    assert_eq!(controller.paused().await, None, "the incorrect list is discarded");
    assert_eq!(controller.objects().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kind_that_is_forbidden_later_keeps_what_it_had() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    let fault = controller.api.with(|server| {
        let fault = server.faults.add(Fault::of(INGRESSES, Effect::Reject(403, None)));
        server.abort_watches(Some(INGRESSES));
        fault
    });
    controller.until("it is reported", async |c| c.restarts("Ingress", "forbidden") > 1).await;
    assert!(controller.has("Ingress/shop/i0").await);
    let troubles = controller.watches.errors();
    assert!(troubles.starts_with("Ingress is not watched; using cached objects: HTTP 403"), "{troubles}");
    controller.apply(ingress("late"));
    controller.apply(config_map("other", "1"));
    controller.until_has("ConfigMap/shop/other").await;
    controller.api.with(|server| server.faults.remove(fault));
    controller.until_has("Ingress/shop/late").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_401_keeps_the_cached_state_and_watches_recover() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    let before = controller.objects().await;
    // Simulates a token that expires before its file is reread.
    controller.api.with(|server| {
        server.faults.add(Fault::of_all(Effect::Reject(401, None)));
        server.abort_watches(None);
    });
    controller.until("it is reported", async |c| c.restarts("Ingress", "refused") > 4).await;
    controller.apply(ingress("late"));
    assert_eq!(controller.objects().await, before);
    let error = "Secret is not watched; using cached objects: HTTP 401";
    controller.until(error, async |c| c.watches.errors().contains(error)).await;
    controller.api.with(|server| server.faults.clear());
    controller.until_has("Ingress/shop/late").await;
    controller.caught_up().await;
    assert_eq!(controller.watches.errors(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_after_is_honored() {
    let api = fake_apiserver::http::Running::start(shop()).await.unwrap();
    api.with(|server| {
        server.faults.add(Fault { times: Some(1), ..Fault::of(INGRESSES, Effect::Reject(429, Some(1))) })
    });
    let begun = tokio::time::Instant::now();
    let controller = Controller::over(api, tempfile::tempdir().unwrap(), &settings());
    controller.ready().await;
    assert!(begun.elapsed() >= Duration::from_secs(1), "it was asked again after {:?}", begun.elapsed());
    assert_eq!(controller.restarts("Ingress", "busy"), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn bookmarks_spare_a_list_after_a_quiet_time() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    controller.until("the list is complete", async |c| c.watch("ConfigMap").state == State::Watching).await;
    let listed_at = controller.watch("ConfigMap").last_activity;
    controller.api.with(|server| {
        server.skip_versions(1_000);
        server.send_bookmarks();
    });
    controller.until("the bookmark arrived", async |c| c.watch("ConfigMap").last_activity > listed_at).await;
    // After the compaction, a watch can resume only from the version of the bookmark.
    controller.api.with(|server| {
        server.compact();
        server.end_watches(None);
    });
    controller.until("watches restarted", async |c| c.restarts("ConfigMap", "ended") == 1).await;
    controller.apply(config_map("new", "1"));
    controller.until_has("ConfigMap/shop/new").await;
    assert_eq!(controller.watch("ConfigMap").counts.lists, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_cannot_be_read_keeps_its_last_good_version_and_is_named() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.ready().await;
    let mut bad = ingress("i0");
    bad["spec"]["rules"] = "none".into();
    controller.apply(bad);
    controller.apply(ingress("after"));
    controller.until_has("Ingress/shop/after").await;
    assert!(controller.has("Ingress/shop/i0").await);
    let status = || serde_json::to_string(&controller.publisher.status().document()).unwrap();
    assert!(status().contains("ObjectUnreadable"), "{}", status());
    let mut fixed = ingress("i0");
    fixed["metadata"]["labels"]["fixed"] = "yes".into();
    controller.apply(fixed);
    controller
        .until("it is fixed", async |c| {
            !serde_json::to_string(&c.publisher.status().document()).unwrap().contains("ObjectUnreadable")
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mass_deletion_across_a_restart_in_the_same_cluster_pauses_nothing() {
    let mut server = shop();
    (0..20).for_each(|number| server.apply(0, config_map(&format!("n{number}"), "1")).unwrap());
    let controller = Controller::start(server, &settings()).await;
    controller.ready().await;
    (0..20).for_each(|number| controller.remove("configmaps", &format!("n{number}")));
    let controller = controller.again(&settings());
    controller.caught_up().await;
    assert!(controller.publisher.fleets.is_published());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_first_list_from_another_cluster_waits_for_confirmation() {
    let mut server = shop();
    (0..20).for_each(|number| server.apply(0, config_map(&format!("n{number}"), "1")).unwrap());
    let controller = Controller::start(server, &settings()).await;
    controller.ready().await;
    (0..20).for_each(|number| controller.remove("configmaps", &format!("n{number}")));
    assert!(controller.api.with(|server| server.remove("namespaces", "", "kube-system")));
    let controller = controller.again(&settings());
    controller
        .until("updates are paused", async |c| c.publisher.report.read(|report| report.objects().paused().is_some()))
        .await;
    assert!(!controller.publisher.fleets.is_published());
    let paused = controller.paused().await.unwrap();
    assert!(!controller.publisher.fleets.is_published());
    assert!(paused.contains("the API server has only 3 of 23 ConfigMap objects"), "{paused}");
    controller.worker.confirm().await.unwrap();
    controller.ready().await;
    assert!(controller.has("Ingress/shop/i0").await);
}
