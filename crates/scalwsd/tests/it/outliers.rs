//! Tests that members that do not respond are avoided, ejected, probed and readmitted, and that healthy ones are not.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use config::{Balancing, ForwardAction};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::backend::{Backend, read_head, responding, scripted};
use crate::client::{connect, get, read_reply, send, until, within};
use crate::fixture::{Fixture, set_name};

const REQUEST: &str = "GET / HTTP/1.1\r\nHost: web\r\n\r\n";
/// A little more than a client must wait for its cancellation to count.
const PATIENCE: Duration = Duration::from_millis(1_050);

/// A backend that reads requests and responds only while it `is_healthy`.
struct Faulty {
    address: String,
    is_healthy: Arc<AtomicBool>,
    unanswered: Arc<AtomicUsize>,
}

impl Faulty {
    /// Leaves the connection of an unanswered request open if it `hangs`.
    async fn start(hangs: bool) -> Faulty {
        let (is_healthy, unanswered) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let shared = (Arc::clone(&is_healthy), Arc::clone(&unanswered));
        let script = move |_, mut stream: TcpStream| {
            let (is_healthy, unanswered) = shared.clone();
            async move {
                read_head(&mut stream).await;
                if is_healthy.load(Ordering::SeqCst) {
                    let response =
                        b"HTTP/1.1 200 OK\r\nX-Backend: faulty\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
                    return stream.write_all(response).await.unwrap();
                }
                unanswered.fetch_add(1, Ordering::SeqCst);
                if hangs {
                    read_head(&mut stream).await;
                }
            }
        };
        Faulty { address: scripted(script).await.0, is_healthy, unanswered }
    }

    fn unanswered(&self) -> usize {
        self.unanswered.load(Ordering::SeqCst)
    }

    /// Sends a request, and returns its connection if it has reached this backend and is waiting.
    async fn catches(&self, fixture: &Fixture) -> Option<TcpStream> {
        let (before, mut stream) = (self.unanswered(), connect(fixture.http).await);
        stream.write_all(REQUEST.as_bytes()).await.unwrap();
        let is_caught = tokio::select! {
            reply = read_reply(&mut stream) => {
                assert_eq!(reply.status, 200);
                false
            }
            () = until(|| self.unanswered() > before) => true,
        };
        is_caught.then_some(stream)
    }
}

/// Serves `faulty` and two healthy members.
async fn one_of_three(faulty: &Faulty, change: impl FnOnce(&mut ForwardAction)) -> Fixture {
    let (mut fixture, a, b) = (Fixture::new().await, Backend::start("a").await, Backend::start("b").await);
    fixture.serve("web", &[&faulty.address, &a.address, &b.address], change).await;
    fixture
}

fn retry_after_a_second(balancing: Balancing) -> impl FnOnce(&mut ForwardAction) {
    |f| (f.timeouts.idle_ms, f.options.retry.on_timeout, f.options.balancing) = (Some(1_000), true, balancing)
}

fn has_metric(fixture: &Fixture, line: &str) -> bool {
    fixture.worker.proxy.metrics().text().contains(&format!("\nscalwsd_upstream_{line}\n"))
}

fn ejections(fixture: &Fixture) -> u64 {
    let text = fixture.worker.proxy.metrics().text();
    let lines = text.lines().filter(|line| line.starts_with("scalwsd_upstream_ejections_total"));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

fn ejections_of_route(fixture: &Fixture, reason: &str) -> u64 {
    let route = r#"route_kind="Ingress",route_namespace="t",route_name="web",backend="t/web""#;
    fixture.metric(&format!("route_ejections_total{{{route},reason=\"{reason}\"}}"))
}

/// Closes the connections as a client with a timeout does, and waits until the proxy has noticed.
async fn give_up<T>(fixture: &Fixture, connections: T) {
    // sleep: the client's timeout.
    tokio::time::sleep(PATIENCE).await;
    drop(connections);
    let targets = fixture.worker.members.targets(&set_name("web").to_string());
    until(|| targets.load().iter().all(|member| member.load() == 0)).await;
}

/// Sends requests that all succeed until `condition` holds.
async fn send_until(fixture: &Fixture, condition: impl Fn() -> bool) {
    testkit::until_async(Duration::from_secs(20), std::any::type_name_of_val(&condition), async || {
        assert_eq!(get(fixture.http, "web", "/").await.status, 200);
        condition()
    })
    .await;
}

#[tokio::test]
async fn one_of_60_requests_waits_for_a_hung_member_if_no_client_gives_up() {
    let hung = Faulty::start(true).await;
    let (fixture, mut waiting) = (one_of_three(&hung, |_| {}).await, Vec::new());
    for _ in 0..60 {
        waiting.extend(hung.catches(&fixture).await);
    }
    assert_eq!(waiting.len(), 1);
}

#[tokio::test]
async fn a_hung_member_is_avoided_after_its_clients_give_up() {
    let hung = Faulty::start(true).await;
    let (mut fixture, a, b) = (Fixture::new().await, Backend::start("a").await, Backend::start("b").await);
    let members = [&*hung.address, &a.address, &b.address];
    fixture.serve("web", &members, |forward| forward.options.balancing = Balancing::RoundRobin).await;
    let mut waiting = Vec::new();
    while waiting.len() < 4 {
        waiting.extend(hung.catches(&fixture).await);
    }
    give_up(&fixture, waiting).await;

    let cookie = Balancing::Cookie(serde_json::from_str(r#"{"name": "s", "path": "/"}"#).unwrap());
    for balancing in [Balancing::LeastLoaded, Balancing::RoundRobin, cookie] {
        fixture.serve("web", &members, |forward| forward.options.balancing = balancing.clone()).await;
        for _ in 0..30 {
            assert!(hung.catches(&fixture).await.is_none(), "{balancing:?}");
        }
    }
}

#[tokio::test]
async fn a_member_that_times_out_or_resets_is_ejected_and_readmitted_by_a_probe() {
    let scenario = async |hangs, reason: &str, balancing| {
        let faulty = Faulty::start(hangs).await;
        let change = retry_after_a_second(balancing);
        let fixture = one_of_three(&faulty, change).await;
        send_until(&fixture, || has_metric(&fixture, "members_ejected 1")).await;
        assert!(has_metric(&fixture, &format!("ejections_total{{reason=\"{reason}\"}} 1")));
        assert_eq!(ejections_of_route(&fixture, reason), 1);
        assert!(!hangs || faulty.unanswered() == 2, "{} requests timed out", faulty.unanswered());
        faulty.is_healthy.store(true, Ordering::SeqCst);
        send_until(&fixture, || has_metric(&fixture, "members_ejected 0")).await;
        within(async { while get(fixture.http, "web", "/").await.header("x-backend") != Some("faulty") {} }).await;
    };
    tokio::join!(
        scenario(true, "timeout", Balancing::LeastLoaded),
        scenario(true, "timeout", Balancing::RoundRobin),
        scenario(false, "reset", Balancing::LeastLoaded),
    );
}

#[tokio::test]
async fn a_new_session_goes_to_an_ejected_member_only_as_a_probe() {
    let hung = Faulty::start(true).await;
    let cookie = Balancing::Cookie(serde_json::from_str(r#"{"name": "s", "path": "/"}"#).unwrap());
    let fixture = one_of_three(&hung, retry_after_a_second(cookie)).await;
    send_until(&fixture, || has_metric(&fixture, "members_ejected 1")).await;
    let before = hung.unanswered();
    send_until(&fixture, || hung.unanswered() > before).await;
    assert!(has_metric(&fixture, "members_ejected 1"));
    for _ in 0..30 {
        assert!(hung.catches(&fixture).await.is_none());
    }
}

/// Sends `request`, and returns its connection once one of the `backends` has it.
async fn begin(fixture: &Fixture, backends: &[Backend], request: &str) -> TcpStream {
    let requests = || backends.iter().map(Backend::requests).sum::<usize>();
    let (before, mut stream) = (requests(), connect(fixture.http).await);
    stream.write_all(request.as_bytes()).await.unwrap();
    until(|| requests() > before).await;
    stream
}

#[tokio::test]
async fn a_slow_member_keeps_its_share_after_two_cancellations() {
    let slow = "GET /hang HTTP/1.1\r\nHost: web\r\n\r\n";
    let mut fixture = Fixture::new().await;
    let backends = [Backend::start("a").await, Backend::start("b").await];
    let members = backends.each_ref().map(|backend| backend.address.as_str());

    // One key sends both requests to the same member.
    let by_key = Balancing::Hash(serde_json::from_str(r#"[{"text": "key"}]"#).unwrap());
    fixture.serve("web", &members, |forward| forward.options.balancing = by_key).await;
    for _ in 0..2 {
        give_up(&fixture, begin(&fixture, &backends, slow).await).await;
    }
    assert_eq!(ejections(&fixture), 0);

    fixture.serve("web", &members, |_| {}).await;
    let mut waiting = Vec::new();
    for _ in 0..12 {
        waiting.push(begin(&fixture, &backends, slow).await);
    }
    let targets = fixture.worker.members.targets(&set_name("web").to_string());
    let loads: Vec<_> = targets.load().iter().map(|member| member.load()).collect();
    assert!(loads.iter().all(|load| (5..=7).contains(load)), "{loads:?}");
}

#[tokio::test]
async fn a_cancelled_upload_does_not_count_against_its_member() {
    let mut fixture = Fixture::new().await;
    let backends = [Backend::start("a").await, Backend::start("b").await];
    fixture.serve("web", &backends.each_ref().map(|backend| backend.address.as_str()), |_| {}).await;
    let upload = "POST / HTTP/1.1\r\nHost: web\r\nContent-Length: 9\r\n\r\nhalf";
    give_up(&fixture, begin(&fixture, &backends, upload).await).await;

    for _ in 0..3 {
        assert_eq!(send(&mut connect(fixture.http).await, REQUEST).await.status, 200);
    }
    assert_eq!(backends.each_ref().map(Backend::requests), [2, 2]);
}

/// Serves `broken` members that always return 503 and `healthy` others. Returns how many of 60 requests fail.
async fn failures_of_60(fixture: &mut Fixture, broken: usize, healthy: usize, eject_after_errors: u8) -> usize {
    let mut members = Vec::new();
    for status in [vec![503; broken], vec![200; healthy]].concat() {
        let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        members.push(responding(response).await);
    }
    let change = |forward: &mut ForwardAction| {
        forward.options.balancing = Balancing::RoundRobin;
        forward.options.balancing_settings.eject_after_errors = eject_after_errors;
    };
    fixture.serve("web", &Vec::from_iter(members.iter().map(String::as_str)), change).await;
    let mut failures = 0;
    for _ in 0..60 {
        failures += usize::from(get(fixture.http, "web", "/").await.status == 503);
    }
    failures
}

#[tokio::test]
async fn consecutive_5xx_eject_a_member_only_if_the_route_opts_in() {
    let mut fixture = Fixture::new().await;
    assert_eq!((failures_of_60(&mut fixture, 1, 3, 0).await, ejections(&fixture)), (15, 0));

    let mut fixture = Fixture::new().await;
    let failures = failures_of_60(&mut fixture, 1, 3, 3).await;
    // The first probe may be among the requests.
    assert!((3..=4).contains(&failures), "{failures} requests failed");
    assert!(has_metric(&fixture, "ejections_total{reason=\"5xx\"} 1") && has_metric(&fixture, "members_ejected 1"));
    assert_eq!(ejections_of_route(&fixture, "5xx"), 1);
}

#[tokio::test]
async fn consecutive_5xx_eject_at_most_a_third_and_none_if_all_members_fail() {
    for (broken, healthy, expected) in [(5, 1, 2), (6, 0, 0)] {
        let mut fixture = Fixture::new().await;
        failures_of_60(&mut fixture, broken, healthy, 2).await;
        assert_eq!(ejections(&fixture), expected, "with {broken} broken members");
    }
}
