//! Agents that reject, hang, stop reading, flood or lie must not delay others or use unbounded memory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::process::TIMEOUT;
use e2e::shop::ingress;
use e2e::swarm::usage;
use e2e::swarm::volume::MemoryVolume;
use e2e::traffic::controller::LocalController;
use proto::v1::AgentMessage;
use proto::v1::agent_message::Message;
use proxy_api::Digest;
use push::Version;
use push::agent_session::{AgentSession, Effect, HelloFacts, Input, Timings, Transfer};
use push::grpc::client::Link;
use testkit::scaled;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The number of agents per behavior.
const EACH: usize = 4;
/// The controller memory allowed per misbehaving agent, in bytes.
const MEMORY: u64 = 2 * 1024 * 1024;
/// The number of changes per measurement.
const CHANGES: u32 = 15;
const CONFIGURATION: &str = "lane=\"configuration\"";

/// How an agent behaves.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Behavior {
    Good,
    /// Permanently rejects every configuration.
    Refuses,
    /// Sends only Hello, but keeps reading.
    NeverAnswers,
    /// Sends Hello and stops reading.
    StopsReading,
    /// Repeats a message as fast as possible.
    Floods,
    /// Acknowledges updates that it did not apply or receive.
    Lies,
}

struct FakeAgent {
    task: JoinHandle<()>,
    members: watch::Receiver<Vec<Arc<str>>>,
}

impl Drop for FakeAgent {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn spawn_agent(controller: &LocalController, name: &str, behavior: Behavior) -> Result<FakeAgent> {
    let credentials = controller.enroll(name).await.with_context(|| name.to_owned())?;
    let link = controller.connect(&credentials).await?;
    let (publish, members) = watch::channel(Vec::new());
    let task = tokio::spawn(async move {
        // The controller may close a misbehaving agent's stream.
        let _ended = run_session(link, behavior, publish).await;
    });
    Ok(FakeAgent { task, members })
}

async fn run_session(mut link: Link, behavior: Behavior, publish: watch::Sender<Vec<Arc<str>>>) -> Result<()> {
    let (mut session, mut stored, began) = (AgentSession::new(1 << 20), MemoryVolume::default(), Instant::now());
    let hello = HelloFacts {
        boot_id: "boot".to_owned(),
        schema_version: 1,
        scalwsd_version: "played".to_owned(),
        scalwsd_state: "ready".to_owned(),
        ..HelloFacts::default()
    };
    let mut inputs = vec![Input::Connected(hello)];
    loop {
        while let Some(input) = inputs.pop() {
            let now = u64::try_from(began.elapsed().as_millis())?;
            for effect in session.step(now, input, &stored) {
                match effect {
                    Effect::Send(message) => send_as(&link, behavior, message).await?,
                    Effect::Apply(transfer) => {
                        let (version, root) = (transfer.version, transfer.root);
                        inputs.extend(acknowledge(&mut stored, behavior, version, root, Some(*transfer)));
                    }
                    Effect::Adopt { version, root } => {
                        inputs.extend(acknowledge(&mut stored, behavior, version, root, None))
                    }
                    Effect::Members { seq, set, change, digest } => {
                        if !stored.change(&set, &change, digest) {
                            inputs.push(Input::MembersBaseUnknown { set });
                        }
                        let all = stored.sets.values().flat_map(|set| set.members.iter().cloned()).collect();
                        let _ = publish.send(all);
                        inputs.insert(0, Input::MembersApplied { seq, root: stored.members.root() });
                    }
                    Effect::Close(_) => return Ok(()),
                    Effect::RecordEpoch(_)
                    | Effect::Welcomed { .. }
                    | Effect::LeaderUnsure
                    | Effect::SampleTraffic
                    | Effect::Query(_) => {}
                }
            }
            if behavior == Behavior::StopsReading {
                std::future::pending::<()>().await;
            }
        }
        match link.receive.message().await? {
            Some(message) => inputs.push(Input::Received(message)),
            None => return Ok(()),
        }
    }
}

/// Returns the ACK or NACK for a configuration.
fn acknowledge(
    stored: &mut MemoryVolume,
    behavior: Behavior,
    version: Version,
    root: Digest,
    transfer: Option<Transfer>,
) -> Option<Input> {
    let applied = |root| Input::Applied { version, root, timings: Timings::default(), not_live: Vec::new() };
    match behavior {
        Behavior::Refuses => Some(Input::Refused {
            version,
            root,
            code: "played".to_owned(),
            message: "it refuses everything".to_owned(),
            leaves: Vec::new(),
            transient: false,
        }),
        Behavior::NeverAnswers => None,
        // Acknowledge without applying anything.
        Behavior::Lies => Some(applied(root)),
        _ => {
            for transfer in transfer.into_iter() {
                stored.apply(transfer);
            }
            Some(applied(stored.tree.root()))
        }
    }
}

async fn send_as(link: &Link, behavior: Behavior, message: AgentMessage) -> Result<()> {
    let hello = matches!(message.message, Some(Message::Hello(_)));
    match behavior {
        Behavior::NeverAnswers if !hello => {}
        Behavior::Floods if !hello => loop {
            link.send.send(message.clone()).await?;
        },
        Behavior::Lies => {
            let mut message = message;
            if let Some(Message::MembersAck(ack)) = &mut message.message {
                ack.seq = ack.seq.saturating_add(1);
            }
            link.send.send(message).await?;
        }
        _ => link.send.send(message).await?,
    }
    Ok(())
}

fn manifests(address: u32) -> String {
    format!(
        "apiVersion: networking.k8s.io/v1\nkind: IngressClass\nmetadata: {{name: nginx}}\nspec: {{controller: \
         scalws.io/ingress-controller}}\n---\napiVersion: v1\nkind: Service\nmetadata: {{name: web, namespace: shop}}\nspec: \
         {{ports: [{{port: 80, targetPort: 8080}}]}}\n---\napiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata: \
         {{name: web-1, namespace: shop, labels: {{kubernetes.io/service-name: web}}}}\naddressType: IPv4\nports: [{{port: \
         8080}}]\nendpoints: [{{addresses: [192.0.2.{}], conditions: {{ready: true}}}}]\n",
        address % 250 + 1
    )
}

/// Returns the latency of each member change, from the file rename to the good agent.
async fn changes(
    controller: &LocalController,
    good: &mut FakeAgent,
    next: &mut u32,
    count: u32,
) -> Result<Vec<Duration>> {
    let mut took = Vec::new();
    for _ in 0..count {
        *next += 1;
        let wanted: Arc<str> = format!("192.0.2.{}:8080", *next % 250 + 1).into();
        let began = Instant::now();
        controller.write("cluster.yaml", &manifests(*next))?;
        let there = good.members.wait_for(|members| members.contains(&wanted));
        testkit::within(TIMEOUT, there).await.with_context(|| format!("{wanted} did not arrive"))??;
        took.push(began.elapsed());
    }
    Ok(took)
}

fn median(took: &mut [Duration]) -> Duration {
    took.sort_unstable();
    took[took.len() / 2]
}

#[tokio::test(flavor = "multi_thread")]
async fn misbehaving_agents_use_bounded_memory_and_delay_no_others() -> Result<()> {
    let controller = LocalController::start()?;
    controller.write("cluster.yaml", &manifests(0))?;
    for number in 0..100 {
        let host = format!("host-{number}.example.com");
        controller.write(&format!("i-{number}.yaml"), &ingress("shop", &format!("i-{number}"), &host, "web", 80))?;
    }
    let mut good = spawn_agent(&controller, "good", Behavior::Good).await?;
    let mut next = 0;
    changes(&controller, &mut good, &mut next, 10).await?;
    let behaviors =
        [Behavior::Refuses, Behavior::NeverAnswers, Behavior::StopsReading, Behavior::Floods, Behavior::Lies];
    for behavior in behaviors {
        let (mut without, mut with) = (Vec::new(), Vec::new());
        let (mut cost, mut again) = (0, 0.0);
        for round in 0..scaled(2, 10) {
            // The baseline has the same number of agents.
            let mut more = Vec::new();
            for number in 0..EACH {
                more.push(spawn_agent(&controller, &format!("good-{number}"), Behavior::Good).await?);
            }
            changes(&controller, &mut good, &mut next, 5).await?;
            without.extend(changes(&controller, &mut good, &mut next, CHANGES * 2).await?);
            drop(more);
            let memory = usage::memory(controller.pid())?.resident * 1024;
            let mut bad = Vec::new();
            for number in 0..EACH {
                bad.push(
                    spawn_agent(&controller, &format!("{behavior:?}-{round}-{number}").to_lowercase(), behavior)
                        .await?,
                );
            }
            // Let the new agents finish their initial synchronization.
            changes(&controller, &mut good, &mut next, 5).await?;
            with.extend(changes(&controller, &mut good, &mut next, CHANGES).await?);
            // The configuration does not change, so any further bytes are resends.
            let sent = controller.sent(CONFIGURATION).await?;
            with.extend(changes(&controller, &mut good, &mut next, CHANGES).await?);
            let silence_ms = if round == 0 { scaled(300, 40_000) } else { 300 };
            // sleep: nothing may be sent in this interval, which at night exceeds every protocol timeout once.
            tokio::time::sleep(Duration::from_millis(silence_ms)).await;
            again += controller.sent(CONFIGURATION).await? - sent;
            cost = (usage::memory(controller.pid())?.resident * 1024).saturating_sub(memory).max(cost);
            drop(bad);
        }
        let (without, with) = (median(&mut without), median(&mut with));
        let each = cost / EACH as u64;
        eprintln!(
            "{behavior:?}: others {without:?} without and {with:?} with {EACH} of them; {} KiB each; {again} bytes of \
             configuration again",
            each / 1024
        );
        // Latency is asserted only in nightly runs, on an otherwise idle machine.
        let late = with > without + without / 20 + Duration::from_millis(3);
        ensure!(!testkit::nightly() || !late, "{behavior:?}: {with:?}, without {without:?}");
        ensure!(each < MEMORY, "{behavior:?}: {each} bytes of memory each");
        ensure!(again == 0.0, "{behavior:?}: {again} bytes of configuration were sent again");
    }
    Ok(())
}
