//! Tests the queries and reports of the traffic views on a real stream.

use std::collections::BTreeSet;

use proto::v1::{Hello, MembersAck};
use push::{ViewQuery, ViewReport, limits};

use super::*;

fn query(collection: u64) -> ViewQuery {
    ViewQuery { collection, body: "/private".into(), repeat: false }
}

fn report(collection: u64, len: usize) -> ViewReport {
    ViewReport { collection, body: vec![b'x'; len].into() }
}

fn uids(uids: &[&str]) -> BTreeSet<Arc<str>> {
    uids.iter().map(|uid| Arc::from(*uid)).collect()
}

impl TestAgent {
    async fn served(controller: &Controller, uid: &str) -> TestAgent {
        let mut agent = TestAgent::connect(controller, &controller.good(uid)).await;
        agent.until("the configuration", |volume| volume.applied.is_some()).await;
        agent
    }

    /// Handles messages up to the next query.
    async fn next_query(&mut self) -> ViewQuery {
        loop {
            let message = within("a query", self.link.receive.message()).await.unwrap().expect("the stream is open");
            if let Some(ToAgent::ViewQuery(query)) = message.message {
                return query;
            }
            self.step(Input::Received(message)).await;
        }
    }

    async fn send(&self, message: ToController) {
        self.link.send.send(AgentMessage { message: Some(message), ..Default::default() }).await.unwrap();
    }
}

impl Controller {
    /// Returns the collections of the reports so far, once the controller has read all that `agent` has sent.
    async fn reported(&self, agent: &mut TestAgent, body: &str) -> Vec<u64> {
        let published = self.publish("barrier", body);
        agent.until("the barrier", |volume| volume.applied == Some(published.version)).await;
        self.event("its ACK", |event| matches!(event, Event::Applied { root, .. } if *root == published.root)).await;
        self.handler.reports.lock().unwrap().iter().map(|report| report.collection).collect()
    }
}

#[tokio::test]
async fn only_chosen_agents_that_are_served_and_new_enough_are_asked() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let mut chosen = TestAgent::served(&controller, "chosen").await;
    let mut other = TestAgent::served(&controller, "other").await;
    let _without_hello = client::connect(&controller.push.to_string(), &controller.good("silent")).await.unwrap();
    let mut old = client::connect(&controller.push.to_string(), &controller.good("old")).await.unwrap();
    let hello = Hello { protocol_min: 2, protocol_max: 2, member_root: vec![0; 32].into(), ..Hello::default() };
    old.send.send(AgentMessage { message: Some(ToController::Hello(hello)), ..Default::default() }).await.unwrap();
    let welcome = within("Welcome", old.receive.message()).await.unwrap().unwrap();
    assert!(matches!(welcome.message, Some(ToAgent::Welcome(welcome)) if welcome.protocol == 2));

    let fleet = &controller.handler.fleet;
    assert_eq!(fleet.queryable_agents(), uids(&["chosen", "other"]));
    assert_eq!(fleet.query(&query(1), &uids(&["chosen", "silent", "old", "unknown"])), uids(&["chosen"]));
    assert_eq!(chosen.next_query().await, query(1));
    fleet.query(&query(2), &uids(&["other"]));
    assert_eq!(other.next_query().await, query(2));

    // This query is queued, but the controller no longer leads when the session could send it.
    fleet.query(&query(3), &uids(&["chosen"]));
    controller.handler.lapsed.store(true, Ordering::SeqCst);
    let message = within("Unsure", chosen.link.receive.message()).await.unwrap().unwrap();
    assert!(matches!(message.message, Some(ToAgent::Unsure(_))), "{message:?}");
    assert!(!fleet.queryable_agents().contains("chosen"));
}

#[tokio::test]
async fn a_query_follows_a_later_push_and_replaces_an_unsent_query() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let mut agent = TestAgent::served(&controller, "uid").await;
    controller.event("the ACK", |event| matches!(event, Event::Applied { .. })).await;

    // The runtime has one thread, so the session sees all three at once.
    controller.handler.fleet.query(&query(1), &uids(&["uid"]));
    controller.handler.fleet.query(&query(2), &uids(&["uid"]));
    let published = controller.publish("a", &format!("\"{}\"", "x".repeat(800_000)));
    assert_eq!(agent.next_query().await, query(2));
    assert_eq!(agent.volume.applied, Some(published.version));
}

#[tokio::test]
async fn a_report_follows_every_waiting_message_and_does_not_take_its_room() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let mut agent = TestAgent::served(&controller, "uid").await;
    controller.handler.fleet.query(&query(1), &uids(&["uid"]));
    agent.next_query().await;

    let room = agent.link.send.capacity();
    agent.link.reports.try_send(report(1, 1)).unwrap();
    assert!(agent.link.reports.try_send(report(2, 1)).is_err());
    assert_eq!(agent.link.send.capacity(), room);

    // The controller closes the stream at this message, so it never reads what follows.
    agent.send(ToController::MembersAck(MembersAck { seq: u64::MAX })).await;
    controller.event("the end", |event| matches!(event, Event::Closed(Close::Protocol(_)))).await;
    assert_eq!(*controller.handler.reports.lock().unwrap(), []);
}

#[tokio::test]
async fn only_requested_reports_are_accepted_and_the_others_do_not_end_the_stream() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let mut agent = TestAgent::served(&controller, "uid").await;
    agent.send(ToController::ViewReport(report(0, 1))).await;
    assert!(controller.reported(&mut agent, "0").await.is_empty());

    // The last round tries to save up reports.
    let mut expected = Vec::new();
    for (collection, queries, repeat, accepted) in [(1, 1, false, 1), (2, 1, true, 2), (3, 200, true, 4)] {
        for _ in 0..queries {
            controller.handler.fleet.query(&ViewQuery { repeat, ..query(collection) }, &uids(&["uid"]));
            agent.next_query().await;
        }
        for _ in 0..10 {
            agent.send(ToController::ViewReport(report(collection, 1))).await;
        }
        expected.extend(std::iter::repeat_n(collection, accepted));
        assert_eq!(controller.reported(&mut agent, &collection.to_string()).await, expected);
    }
}

#[tokio::test]
async fn the_largest_query_and_report_pass_and_larger_ones_do_not() {
    let controller = Controller::start(&[]).await;
    controller.publish("a", "1");
    let mut agent = TestAgent::served(&controller, "uid").await;
    let of_len = |len| ViewQuery { body: vec![b'x'; len].into(), repeat: true, ..query(1) };

    assert_eq!(controller.handler.fleet.query(&of_len(limits::VIEW_QUERY + 1), &uids(&["uid"])), uids(&[]));
    controller.handler.fleet.query(&of_len(limits::VIEW_QUERY), &uids(&["uid"]));
    assert_eq!(agent.next_query().await, of_len(limits::VIEW_QUERY));

    agent.link.reports.send(report(1, limits::VIEW_REPORT)).await.unwrap();
    agent.link.reports.send(report(1, limits::VIEW_REPORT + 1)).await.unwrap();
    controller.event("the end", |event| matches!(event, Event::Closed(Close::Protocol(_)))).await;
    assert_eq!(*controller.handler.reports.lock().unwrap(), [report(1, limits::VIEW_REPORT)]);
}

#[test]
fn debug_output_omits_the_bodies() {
    let text = format!("{:?} {:?}", query(1), ViewReport { collection: 1, body: "/private".into() });
    assert!(!text.contains("private") && text.contains("len: 8"), "{text}");
}
