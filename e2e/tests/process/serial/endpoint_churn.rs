//! Under 100 endpoint changes per second no request may fail, or reach a pod 100 ms after its removal was acknowledged.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use e2e::process::Options;
use e2e::shop::{Shop, ingress};
use e2e::traffic::Target;
use e2e::traffic::fixture::{ShopFixture, at_rate};
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use testkit::scaled;
use tokio::net::TcpListener;

const HOST: &str = "rolling.example.com";
const PODS: u32 = 60;
const PORT: u16 = 19_600;
/// Changes per second.
const RATE: u32 = 100;
/// How long after the acknowledgement a request may still come.
const GRACE: Duration = Duration::from_millis(100);

type Log = Arc<Vec<Mutex<Vec<Instant>>>>;

/// Serves requests regardless of readiness, as a real pod does, and logs their times.
async fn pod(listener: TcpListener, number: usize, log: Log) {
    loop {
        let Ok((stream, _)) = listener.accept().await else { return };
        let log = Arc::clone(&log);
        let service = service_fn(move |_: Request<Incoming>| {
            log[number].lock().push(Instant::now());
            async {
                Ok::<_, Infallible>(Response::new(Full::new(Bytes::from_static(b"{\"service\": \"shop/rolling\"}"))))
            }
        });
        let serve = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        tokio::spawn(async move {
            let _ended = serve.await;
        });
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Ready,
    Terminating,
    Gone,
}

impl Phase {
    fn next(self) -> Phase {
        match self {
            Phase::Ready => Phase::Terminating,
            Phase::Terminating => Phase::Gone,
            Phase::Gone => Phase::Ready,
        }
    }
}

fn slice(addresses: &[Ipv4Addr], phases: &[Phase]) -> String {
    let endpoint = |(address, phase): (&Ipv4Addr, &Phase)| {
        let conditions = match phase {
            Phase::Ready => "ready: true, serving: true, terminating: false",
            Phase::Terminating => "ready: false, serving: true, terminating: true",
            Phase::Gone => return None,
        };
        Some(format!("- {{addresses: [{address}], conditions: {{{conditions}}}}}\n"))
    };
    let endpoints: String = addresses.iter().zip(phases).filter_map(endpoint).collect();
    format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: rolling, namespace: shop}}\nspec: {{ports: [{{port: 80, targetPort: \
         {PORT}}}]}}\n---\napiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata: {{name: rolling-1, namespace: shop, \
         labels: {{kubernetes.io/service-name: rolling}}}}\naddressType: IPv4\nports: [{{port: {PORT}}}]\nendpoints:\n{endpoints}"
    )
}

/// An interval in which a pod must receive no requests, starting `GRACE` after the acknowledgement.
#[derive(Debug)]
struct Absence {
    pod: usize,
    acknowledged: Option<Instant>,
    back: Option<Instant>,
}

/// Marks the first `removed` removals as acknowledged.
fn acknowledge(absences: &Mutex<Vec<Absence>>, removed: usize, now: Instant) {
    let mut all = absences.lock();
    for absence in all.iter_mut().take(removed).filter(|a| a.acknowledged.is_none()) {
        absence.acknowledged = Some(now);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_endpoint_receives_no_requests() -> Result<()> {
    let shop = Shop::copy()?;
    let web = shop.read("shop/web.yaml")?;
    let first = web.split(['[', ']']).find(|part| part.starts_with("127.")).context("no address")?;
    let [a, b, c, _] = first.parse::<Ipv4Addr>()?.octets();
    let addresses: Vec<Ipv4Addr> = (0..PODS).map(|n| Ipv4Addr::new(a, b, c, 100 + n as u8)).collect();
    let log: Log = Arc::new((0..PODS).map(|_| Mutex::default()).collect());
    for (number, address) in addresses.iter().enumerate() {
        // Bind first, so that `up` starts no echo server on this address.
        let listener = TcpListener::bind(SocketAddr::from((*address, PORT))).await?;
        tokio::spawn(pod(listener, number, Arc::clone(&log)));
    }
    let mut phases: Vec<Phase> =
        (0..PODS).map(|n| [Phase::Ready, Phase::Terminating, Phase::Gone][n as usize % 3]).collect();
    shop.write("shop/rolling.yaml", &slice(&addresses, &phases))?;
    shop.write("shop/rolling-ingress.yaml", &ingress("shop", "rolling", HOST, "rolling", 80))?;
    let fixture =
        ShopFixture::start(shop, &Options::default(), |http, _| vec![Target::http(http, HOST, &["shop/rolling"]); 3])?;

    let absences: Arc<Mutex<Vec<Absence>>> = Arc::default();
    let over = Arc::new(std::sync::atomic::AtomicBool::new(false));
    // Each successful wait acknowledges the removals made before it started.
    let acknowledging = {
        let (absences, over) = (Arc::clone(&absences), Arc::clone(&over));
        let mut controller = scalwsctl::client::Controller::at(scalwsctl::client::Target::Up(fixture.shop.state()));
        tokio::spawn(async move {
            let mut asked = 0_u32;
            while !over.load(std::sync::atomic::Ordering::SeqCst) {
                let removed = absences.lock().len();
                let end = Instant::now() + Duration::from_secs(20);
                let response = controller.wait(Default::default(), end.into()).await?;
                let now = Instant::now();
                ensure!(response.live, "{response:?}");
                asked += 1;
                acknowledge(&absences, removed, now);
                // sleep: limits CPU usage.
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            anyhow::Ok(asked)
        })
    };

    fixture.traffic.set_phase("rolling");
    let changes = scaled(500, 10_000);
    let late = tokio::task::block_in_place(|| {
        at_rate(RATE, changes, |number| {
            let pod = (number % PODS) as usize;
            phases[pod] = phases[pod].next();
            let mut all = absences.lock();
            if phases[pod] == Phase::Ready {
                // Before the file is written: from here on it may get requests.
                if let Some(absence) = all.iter_mut().rfind(|a| a.pod == pod) {
                    absence.back = Some(Instant::now());
                }
            }
            drop(all);
            fixture.shop.write("shop/rolling.yaml", &slice(&addresses, &phases))?;
            if phases[pod] == Phase::Terminating {
                let absence = Absence { pod, acknowledged: None, back: None };
                absences.lock().push(absence);
            }
            Ok(())
        })
    })?;
    fixture.up.wait()?;
    fixture.wait_responses(100)?;
    over.store(true, std::sync::atomic::Ordering::SeqCst);
    let asked = acknowledging.await??;
    let report = fixture.end()?;

    let absences = absences.lock();
    let (mut looked_at, mut requests, mut wrong) = (0, 0, Vec::new());
    for log in log.iter() {
        requests += log.lock().len();
    }
    for absence in absences.iter() {
        let Some(acknowledged) = absence.acknowledged else { continue };
        let (from, until) = (acknowledged + GRACE, absence.back);
        looked_at += usize::from(until.is_none_or(|until| until > from));
        let got = log[absence.pod].lock();
        let late = got.iter().filter(|at| **at > from && until.is_none_or(|until| **at < until));
        wrong.extend(late.map(|at| (absence.pod, *at - acknowledged)));
    }
    eprintln!(
        "{changes} changes at {RATE} a second (the last {late:?} late), {asked} acknowledgements, {requests} requests to the \
         pods, {looked_at} absences of {} looked at",
        absences.len()
    );
    ensure!(looked_at > 20, "only {looked_at} absences were long enough to check");
    ensure!(wrong.is_empty(), "removed pods got requests, so long after the acknowledgement: {wrong:?}");
    report.ensure_undisturbed()
}
