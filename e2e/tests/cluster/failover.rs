//! Leader and API server failures must not fail a request, drop an update, roll back an agent or cause a resend.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::Component;
use e2e::replicas::relay::RelayMode;
use e2e::replicas::{HaFixture, Size, Times};
use rustix::process::Signal;
use testkit::scaled;

/// The interval between endpoint changes.
const CHURN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The leader is killed.
    Killed,
    /// The leader is suspended for longer than its Lease.
    Stopped,
    /// The leader cannot reach the API server.
    CutFromApi,
    /// No agent can reach the leader.
    CutFromAgents,
    /// The leader receives SIGTERM.
    Ended,
    /// All controllers are replaced, one after the other.
    Rolled,
    /// kube-apiserver is killed, and comes back.
    ApiServer,
    /// etcd is killed, and comes back.
    Store,
}

const FAULTS: [Fault; 8] = [
    Fault::Killed,
    Fault::Stopped,
    Fault::CutFromApi,
    Fault::CutFromAgents,
    Fault::Ended,
    Fault::Rolled,
    Fault::ApiServer,
    Fault::Store,
];

impl Fault {
    fn moves_the_lead(self) -> bool {
        !matches!(self, Fault::ApiServer | Fault::Store)
    }
}

/// Injects and then heals a fault. Returns the time until all agents were served again.
fn inject(fixture: &mut HaFixture, fault: Fault, leader: usize, epoch: u64) -> Result<Duration> {
    let began = Instant::now();
    let served = |fixture: &HaFixture| Ok::<_, anyhow::Error>(fixture.served_above(epoch)?.duration_since(began));
    match fault {
        Fault::Killed => {
            fixture.replicas[leader].kill()?;
            let time = served(fixture)?;
            fixture.replicas[leader].start_again()?;
            Ok(time)
        }
        Fault::Stopped => {
            fixture.replicas[leader].send(Signal::STOP)?;
            let time = served(fixture)?;
            fixture.replicas[leader].send(Signal::CONT)?;
            Ok(time)
        }
        Fault::CutFromApi => {
            fixture.replicas[leader].api.set(RelayMode::Silent);
            let time = served(fixture)?;
            fixture.replicas[leader].api.set(RelayMode::Open);
            Ok(time)
        }
        Fault::CutFromAgents => {
            fixture.replicas[leader].set_agents(RelayMode::Silent);
            let time = served(fixture)?;
            fixture.replicas[leader].set_agents(RelayMode::Open);
            Ok(time)
        }
        Fault::Ended => {
            fixture.replicas[leader].end()?;
            let time = served(fixture)?;
            fixture.replicas[leader].start_again()?;
            Ok(time)
        }
        Fault::Rolled => {
            let mut longest = Duration::ZERO;
            for at in 0..fixture.replicas.len() {
                let (epoch, led) = (fixture.epoch(), fixture.leader()? == at);
                let began = Instant::now();
                fixture.replicas[at].end()?;
                if led {
                    longest = longest.max(fixture.served_above(epoch)?.duration_since(began));
                }
                fixture.replicas[at].start_again()?;
                fixture.all_ready()?;
            }
            Ok(longest)
        }
        Fault::ApiServer | Fault::Store => {
            let component = if fault == Fault::Store { Component::Etcd } else { Component::ApiServer };
            fixture.plane.kill(component)?;
            fixture.plane.wait_ready()?;
            fixture.leader()?;
            fixture.served_above(epoch - 1)?;
            Ok(began.elapsed())
        }
    }
}

#[test]
fn failover_drops_no_request_and_no_update() -> Result<()> {
    let size = Size { agents: 49, routes: 20, times: ["3s", "2s", "500ms"] };
    let Some(mut fixture) = HaFixture::start("three controllers at a real API server, whose leader fails", &size)?
    else {
        return Ok(());
    };
    let mut serial = 0;
    for fault in FAULTS {
        let (mut times, mut changes) = (Times::default(), 0);
        for round in 0..scaled(2, 50) {
            fixture.traffic.set_phase(&format!("{fault:?}, round {round}"));
            fixture.all_ready()?;
            let (leader, epoch) = (fixture.leader()?, fixture.epoch());
            // Every other round has no changes, so nothing may be sent.
            let quiet = round % 2 == 1;
            let before = fixture.transfers();
            let churn = (!quiet).then(|| fixture.workload.churn(fixture.runtime.handle(), CHURN, serial));
            times.add(inject(&mut fixture, fault, leader, epoch).with_context(|| format!("{fault:?}, round {round}"))?);
            if let Some(churn) = churn {
                let last = fixture.runtime.block_on(churn.end())?;
                changes += last - serial;
                serial = last;
            }
            fixture.wait_converged().with_context(|| format!("after {fault:?}, round {round}"))?;
            let sent = fixture.transfers() - before;
            ensure!(
                !quiet || sent == 0,
                "{sent} configurations were sent to current agents by {fault:?}, round {round}"
            );
            ensure!(
                !fault.moves_the_lead() || fixture.epoch() > epoch,
                "{fault:?}: still epoch {epoch}\n{}",
                fixture.logs()
            );
        }
        eprintln!(
            "{fault:?}: until all agents were served: {}; {changes} changes meanwhile, none lost",
            times.histogram()
        );
    }
    let returned = fixture.end()?;
    eprintln!("{returned} requests succeeded, none failed");
    Ok(())
}
