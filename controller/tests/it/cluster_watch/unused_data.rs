//! Tests that what the cache had no room for is read again when it is needed or fits.

use controller::source::cluster::WatchSettings;
use fake_apiserver::{Effect, Fault, Verb};
use serde_json::{Value, json};

use super::fixture::{Controller, ingress, now, service, settings, shop};

/// Returns a password file of 900 kB. A namespace has room for four that nothing uses.
fn users(name: &str) -> Value {
    let file = format!("ann:{{SHA}}piGucRdTwGb7+i3S1svNik60+fw=\n#{}", "x".repeat(900_000));
    let metadata = json!({"name": name, "namespace": "shop"});
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"auth": file}})
}

fn protected(name: &str) -> Value {
    let mut ingress = ingress(name);
    ingress["metadata"]["annotations"] =
        json!({"nginx.ingress.kubernetes.io/auth-type": "basic", "nginx.ingress.kubernetes.io/auth-secret": name});
    ingress
}

fn has_policy(controller: &Controller, name: &str) -> bool {
    controller.publisher.fleets.debug_config().to_string().contains(&format!("policy/shop/{name}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_data_is_loaded_before_the_first_catch_up_and_on_a_later_reference() {
    let mut server = shop();
    for object in (0..6).map(|number| users(&format!("u{number}"))).chain([protected("u5")]) {
        server.apply(now(), object).unwrap();
    }
    let controller = Controller::start(server, &settings()).await;
    controller.caught_up().await;
    assert!(has_policy(&controller, "u5"), "{}", controller.publisher.fleets.debug_config());

    controller.apply(protected("u4"));
    controller.until("the second Secret is loaded", async |controller| has_policy(controller, "u4")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_above_the_limit_is_loaded_once_another_is_deleted() {
    let controller = Controller::start(shop(), &WatchSettings { memory_bytes: None, ..settings() }).await;
    controller.caught_up().await;
    // Each takes a little less than 1 MiB as decoded.
    let addresses = vec![""; 21_800];
    for number in 0..33 {
        let mut service = service(&format!("large{number:02}"));
        service["spec"]["externalIPs"] = json!(addresses);
        controller.apply(service);
    }
    controller.apply(service("last"));
    controller.until_has("Service/shop/last").await;
    let large = controller.objects().await.into_iter().filter(|name| name.contains("large"));
    assert_eq!((large.count(), controller.has("Service/shop/large32").await), (32, false));
    controller.remove("services", "large00");
    controller.until_has("Service/shop/large32").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_that_is_too_large_is_requested_again_with_fewer_objects() {
    let mut server = shop();
    (0..10).for_each(|number| server.apply(now(), users(&format!("u{number}"))).unwrap());
    let api = fake_apiserver::http::Running::start(server).await.unwrap();
    let no_streaming = Fault { times: Some(1), ..Fault::of("secrets", Effect::Reject(422, None)).verb(Verb::Watch) };
    api.with(|server| server.faults.add(no_streaming));
    let mut settings = settings();
    settings.timing.page = 16;
    let controller = Controller::over(api, tempfile::tempdir().unwrap(), &settings);
    controller.ready().await;
    assert!(controller.has("Secret/shop/u9").await);
    let lists = controller.api.with(|server| server.counts.of(Verb::List, "secrets"));
    assert_eq!(lists, 4, "one abandoned page, and then 4, 5 and 1 objects");
}
