//! Tests injected faults over HTTP.

use std::time::Duration;

use serde_json::json;

use super::fixture::{MAPS, call, config_map, get, start, watch};
use crate::http::Running;
use crate::{Effect, Fault, Method, Request, Server, Verb};

const TIMEOUT: Duration = Duration::from_secs(20);

async fn until(running: &Running, what: &str, holds: impl Fn(&mut Server) -> bool) {
    testkit::until_async(TIMEOUT, what, async || running.with(&holds)).await;
}

fn name(event: &serde_json::Value) -> String {
    format!("{} {}", event["type"].as_str().unwrap(), event["object"]["metadata"]["name"].as_str().unwrap_or_default())
}

#[tokio::test]
async fn a_rejection_affects_one_resource_and_sets_retry_after() {
    let running = start().await;
    for (code, retry_after, reason) in
        [(403, None, "Forbidden"), (429, Some(7), "TooManyRequests"), (500, None, "InternalError")]
    {
        let id = running.with(|server| server.faults.add(Fault::of("configmaps", Effect::Reject(code, retry_after))));
        let reply = get(&running, MAPS).await.unwrap();
        assert_eq!((reply.code, reply.retry_after), (code, retry_after));
        assert_eq!(reply.object()["reason"], reason);
        assert_eq!(get(&running, "/api/v1/secrets").await.unwrap().code, 200, "other kinds are served");
        running.with(|server| server.faults.remove(id));
        assert_eq!(get(&running, MAPS).await.unwrap().code, 200, "the fault is gone");
    }
}

#[tokio::test]
async fn a_hung_request_completes_when_the_fault_is_removed() {
    let running = start().await;
    running.with(|server| server.faults.add(Fault::of("configmaps", Effect::Hang)));
    let hangs = async { get(&running, MAPS).await.unwrap().code };
    let meanwhile = async {
        until(&running, "the request came", |server| server.counts.of(Verb::List, "configmaps") == 1).await;
        let other = get(&running, "/api/v1/secrets").await.unwrap().code;
        running.with(|server| server.faults.clear());
        other
    };
    assert_eq!(tokio::join!(hangs, meanwhile), (200, 200));
}

#[tokio::test]
async fn a_delay_comes_before_the_request_does_anything() {
    let running = start().await;
    running.with(|server| server.faults.add(Fault::of("configmaps", Effect::Delay(1)).once()));
    let request = Request::new(Method::Delete, &format!("{MAPS}/a"));
    assert_eq!(call(&running, request).await.unwrap().code, 200);
    running.with(|server| server.faults.add(Fault::of("configmaps", Effect::Delay(3_600_000))));
    let request = Request::new(Method::Delete, &format!("{MAPS}/b"));
    tokio::select! {
        reply = call(&running, request) => panic!("a delayed request returned early: {reply:?}"),
        () = until(&running, "it came", |server| server.counts.of(Verb::Delete, "configmaps") == 2) => {}
    }
    assert!(running.with(|server| server.object("configmaps", "shop", "b").is_some()), "it has done nothing yet");
}

#[tokio::test]
async fn an_empty_list_comes_once_and_with_the_present_version() {
    let running = start().await;
    running.with(|server| server.faults.add(Fault::of("configmaps", Effect::EmptyList).once()));
    assert_eq!(get(&running, &format!("{MAPS}/a")).await.unwrap().code, 200, "only lists are empty");
    let reply = get(&running, MAPS).await.unwrap().object();
    assert_eq!(reply["items"], json!([]));
    assert_eq!(reply["metadata"]["resourceVersion"], running.with(|server| server.version().to_string()));
    assert_eq!(get(&running, MAPS).await.unwrap().object()["items"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn a_request_with_a_dropped_response_is_executed() {
    let running = start().await;
    running.with(|server| server.faults.add(Fault::of("configmaps", Effect::DropResponse).verb(Verb::Create).once()));
    let create = || Request::new(Method::Post, MAPS).with("application/json", &config_map("c", "0"));
    let dropped = call(&running, create()).await;
    assert!(dropped.is_err(), "unexpected response: {dropped:?}");
    assert_eq!(call(&running, create()).await.unwrap().object()["reason"], "AlreadyExists");
}

#[tokio::test]
async fn an_abort_affects_only_matching_open_watches() {
    let running = start().await;
    let version = running.with(|server| server.version());
    let mut maps = watch(&running, version).await;
    running.with(|server| server.abort_watches(Some("secrets")));
    running.with(|server| server.apply(1, config_map("a", "1"))).unwrap();
    assert_eq!(name(&maps.event().await.unwrap().unwrap()), "MODIFIED a");
    running.with(|server| server.abort_watches(None));
    let aborted = maps.event().await;
    assert!(aborted.is_err(), "the stream ended properly or went on: {aborted:?}");
    assert_eq!(running.with(|server| server.open_watches(None)), 0);
    // A new watch resumes from the last version.
    running.with(|server| server.apply(1, config_map("b", "1"))).unwrap();
    let mut maps = watch(&running, version + 1).await;
    assert_eq!(name(&maps.event().await.unwrap().unwrap()), "MODIFIED b");
}

#[tokio::test]
async fn a_truncated_stream_ends_in_the_middle_of_an_event() {
    let running = start().await;
    let mut maps = watch(&running, running.with(|server| server.version())).await;
    running.with(|server| server.truncate_watches("configmaps"));
    running.with(|server| server.apply(1, config_map("a", "1"))).unwrap();
    let event = maps.event().await;
    assert!(event.is_err(), "a whole event came: {event:?}");
}

#[tokio::test]
async fn a_dropped_event_affects_only_open_watches() {
    let running = start().await;
    let version = running.with(|server| server.version());
    let mut maps = watch(&running, version).await;
    running.with(|server| {
        server.drop_events("configmaps", 1);
        server.apply(1, config_map("a", "1")).unwrap();
        server.apply(1, config_map("b", "1")).unwrap();
    });
    assert_eq!(name(&maps.event().await.unwrap().unwrap()), "MODIFIED b");
    let mut again = watch(&running, version).await;
    assert_eq!(name(&again.event().await.unwrap().unwrap()), "MODIFIED a");
}

#[tokio::test]
async fn compaction_expires_only_older_watches() {
    let running = start().await;
    let version = running.with(|server| server.version());
    let mut current = watch(&running, version).await;
    running.with(|server| server.apply(1, config_map("a", "1"))).unwrap();
    assert_eq!(name(&current.event().await.unwrap().unwrap()), "MODIFIED a");
    running.with(Server::compact);
    let mut old = watch(&running, version).await;
    let error = old.event().await.unwrap().unwrap();
    assert_eq!(error["type"], "ERROR");
    assert_eq!((&error["object"]["code"], &error["object"]["reason"]), (&json!(410), &json!("Expired")));
    assert_eq!(old.event().await.unwrap(), None, "the stream ends after the error");
    running.with(|server| server.apply(1, config_map("b", "1"))).unwrap();
    assert_eq!(name(&current.event().await.unwrap().unwrap()), "MODIFIED b");
}

#[tokio::test]
async fn a_pause_holds_requests_and_watches_and_loses_nothing() {
    let running = start().await;
    let mut maps = watch(&running, running.with(|server| server.version())).await;
    running.with(|server| server.faults.pause());
    running.with(|server| server.apply(1, config_map("a", "1"))).unwrap();
    let blocked = async { get(&running, MAPS).await.unwrap().code };
    let resume = async {
        until(&running, "the request came", |server| server.counts.of(Verb::List, "configmaps") == 1).await;
        tokio::select! {
            biased;
            event = maps.event() => panic!("a paused server sends {event:?}"),
            () = std::future::ready(()) => {}
        }
        running.with(|server| server.faults.resume());
        name(&maps.event().await.unwrap().unwrap())
    };
    assert_eq!(tokio::join!(blocked, resume), (200, "MODIFIED a".to_owned()));
}

#[tokio::test]
async fn a_restart_keeps_the_port_and_the_objects() {
    let mut running = start().await;
    let mut maps = watch(&running, running.with(|server| server.version())).await;
    running.stop().await;
    assert!(maps.event().await.is_err(), "its watches break");
    assert!(get(&running, MAPS).await.is_err(), "the port is closed");
    until(&running, "its watches are closed", |server| server.open_watches(None) == 0).await;
    running.start_again().await.unwrap();
    assert_eq!(get(&running, MAPS).await.unwrap().object()["items"].as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn requests_are_counted_and_a_disconnect_closes_the_watch() {
    let running = start().await;
    let version = running.with(|server| server.version());
    let watches = [watch(&running, version).await, watch(&running, version).await];
    get(&running, MAPS).await.unwrap();
    get(&running, "/version").await.unwrap();
    running.with(|server| {
        assert_eq!(server.open_watches(Some("configmaps")), 2);
        assert_eq!(server.open_watches(Some("secrets")), 0);
        let counts: Vec<_> = server.counts.all().collect();
        assert_eq!(counts, [(Verb::List, "configmaps", 1), (Verb::Watch, "configmaps", 2), (Verb::Other, "", 1)]);
    });
    drop(watches);
    until(&running, "both watches are closed", |server| server.open_watches(None) == 0).await;
}
