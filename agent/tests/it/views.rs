//! Tests the relay of the traffic views between a real push server and a fake `scalwsd`.

use push::fleet::FleetChange;
use push::server_session::{Event, Role};
use push::{ViewQuery, ViewReport, limits};

use crate::connection::Agent;
use crate::fake_controller::{Controller, ca, item};
use crate::until;

async fn start() -> (Controller, Agent) {
    let (_, ca) = ca();
    let controller = Controller::replica(&ca, "127.0.0.1", 1, Role::Leading, limits::HEARTBEAT_MS);
    let agent = Agent::start(vec![controller.addresses.clone()], &ca);
    push(&controller, "first").await;
    (controller, agent)
}

async fn push(controller: &Controller, body: &str) {
    let change = FleetChange { puts: vec![item("a", body, &[])], ..FleetChange::default() };
    let published = controller.handler.fleet.publish(change);
    until("the ACK", || controller.applied(published.root)).await;
}

/// Sends a query, and waits until it has reached `scalwsd`.
async fn ask(controller: &Controller, agent: &Agent, collection: u64, body: &'static str, repeat: bool) {
    let fleet = &controller.handler.fleet;
    fleet.query(&ViewQuery { collection, body: body.into(), repeat }, &fleet.queryable_agents());
    until("scalwsd has the query", || agent.fake.scalwsd.lock().unwrap().queries.iter().any(|query| query == body))
        .await;
}

async fn reports(controller: &Controller, count: usize) -> Vec<ViewReport> {
    until("the reports", || controller.handler.reports.lock().unwrap().len() >= count).await;
    controller.handler.reports.lock().unwrap().clone()
}

fn report(collection: u64, body: &'static str) -> ViewReport {
    ViewReport { collection, body: body.into() }
}

#[tokio::test]
async fn a_query_is_relayed_once_or_twice_as_it_asks() {
    let (controller, agent) = start().await;
    ask(&controller, &agent, 7, "twice", true).await;
    reports(&controller, 2).await;
    ask(&controller, &agent, 8, "once", false).await;
    assert_eq!(reports(&controller, 3).await, [report(7, "twice"), report(7, "twice"), report(8, "once")]);
    assert_eq!(agent.fake.scalwsd.lock().unwrap().queries, ["twice", "twice", "once"]);
}

#[tokio::test]
async fn a_query_that_hangs_blocks_no_push_and_is_not_repeated_after_a_newer_one() {
    let (controller, agent) = start().await;
    ask(&controller, &agent, 1, "hang", true).await;
    push(&controller, "second").await;
    ask(&controller, &agent, 2, "next", false).await;
    assert_eq!(reports(&controller, 1).await, [report(2, "next")]);
    assert_eq!(agent.fake.scalwsd.lock().unwrap().queries, ["hang", "next"]);
}

#[tokio::test]
async fn an_error_or_an_oversized_report_is_dropped_and_the_stream_stays_open() {
    let (controller, agent) = start().await;
    ask(&controller, &agent, 1, "fail", false).await;
    ask(&controller, &agent, 2, "oversized", false).await;
    ask(&controller, &agent, 3, "next", false).await;
    assert_eq!(reports(&controller, 1).await, [report(3, "next")]);
    assert!(!controller.has_event(|event| matches!(event, Event::Closed(_))));
}
