//! Tests that data which was dropped as unused is read again when an object refers to it.

use serde_json::{Value, json};

use super::fixture::{Controller, ingress, now, settings, shop};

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
