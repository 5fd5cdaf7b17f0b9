//! Tests that the backlog of one namespace delays only its own changes.

use std::sync::{Arc, mpsc};

use serde_json::{Value, json};

use super::fixture::{Controller, LIMIT, ingress, settings, shop};

const BACKLOG: usize = 8;

/// Returns an Ingress of another namespace, whose regex fills most of a step.
fn costly(name: &str, host: &str) -> Value {
    let mut ingress = ingress(host);
    let annotations = json!({"nginx.ingress.kubernetes.io/use-regex": "true"});
    ingress["metadata"] = json!({"namespace": "heavy", "name": name, "annotations": annotations});
    let path = &mut ingress["spec"]["rules"][0]["http"]["paths"][0];
    path["path"] = json!("/[a-z]{15000}");
    path["pathType"] = json!("ImplementationSpecific");
    ingress
}

/// Stops the pipeline by holding the lock of the report, until the result is dropped.
fn suspend(controller: &Controller) -> mpsc::Sender<()> {
    let (locked, is_locked) = mpsc::channel();
    let (release, is_released) = mpsc::channel();
    let report = Arc::clone(&controller.publisher.report);
    std::thread::spawn(move || report.read(|_| locked.send(()).map(|()| is_released.recv_timeout(LIMIT))));
    is_locked.recv().unwrap();
    release
}

/// The owner of a host shows the order afterwards: an edit gets it only if no other claim was published before.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_published_before_the_earlier_backlog_of_another_namespace() {
    let controller = Controller::start(shop(), &settings()).await;
    controller.apply(costly("old", "old"));
    controller.caught_up().await;
    let expected = controller.watch("Ingress").objects + BACKLOG + 1;

    let suspended = suspend(&controller);
    for number in 0..BACKLOG {
        controller.apply(costly(&format!("c{number}"), &format!("c{number}")));
    }
    controller.apply(costly("old", "contested"));
    controller.apply(ingress("contested"));
    controller.until("all is queued", async |controller| controller.watch("Ingress").objects == expected).await;
    drop(suspended);

    controller.caught_up().await;
    let config = controller.publisher.fleets.debug_config().to_string();
    assert!((0..BACKLOG).all(|number| config.contains(&format!("c{number}.example"))), "catching up waits: {config}");
    assert!(config.contains("Ingress/shop/contested/contested.example"), "{config}");
    assert!(!config.contains("Ingress/heavy/old/"), "{config}");
}
