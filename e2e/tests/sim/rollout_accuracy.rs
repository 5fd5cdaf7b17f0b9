//! This test runs the production trial on 200 harmless and 20 harmful changes under noisy traffic, and prints how it
//! decided. `SIM_SEED=N` selects other traffic.
#![allow(clippy::print_stdout, reason = "the test prints its figures")]

use std::collections::BTreeSet;
use std::sync::Arc;

use controller::rollout::{Action, FleetView, Proxy, Trial};
use proxy_api::traffic::TrafficSample;
use push::Version;
use testkit::Rng;

const STEP_MS: u64 = 100;
const REQUESTS_PER_STEP: u64 = 30;
const HOSTS: u64 = 24;
const NAMESPACES: u64 = 8;
const CLIENTS: u64 = 300;
/// This host's backend fails throughout.
const BROKEN: u64 = 1;

/// Which requests a change makes fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    None,
    All,
    /// This percentage of clients, as after removing a TLS version.
    Clients(u64),
    /// This percentage of requests, as after lowering a size limit.
    Requests(u64),
    /// Every second namespace, as after changing a default that they rely on.
    Namespaces,
}

/// The faults that have nothing to do with a change.
struct Noise {
    /// The percentage of requests that each host responds to with 404.
    not_found: Vec<u64>,
    /// This host's backend fails from this time on.
    outage: (u64, u64),
    /// From this time on, a client sends bad requests to all hosts, on the canaries only.
    attack_from_ms: u64,
    /// A tenant makes its own hosts fail on the canaries only.
    hostile_namespace: Option<u64>,
}

struct Outcome {
    is_rolled_back: bool,
    requests: u64,
    affected: u64,
    trial_ms: u64,
}

/// Returns a number below `bound`, with small ones more likely.
fn skewed(rng: &mut Rng, bound: u64) -> u64 {
    let limit = 1 + rng.below(bound);
    rng.below(limit)
}

fn run(rng: &mut Rng, harm: Harm) -> Outcome {
    let names: Vec<Arc<str>> =
        (0..*rng.pick(&[3, 5, 8, 20])).map(|number| format!("proxy-{number:02}").into()).collect();
    let noise = Noise {
        not_found: (0..HOSTS).map(|_| skewed(rng, 30)).collect(),
        outage: (rng.below(HOSTS), rng.below(12_000)),
        attack_from_ms: rng.below(12_000),
        hostile_namespace: rng.one_in(4).then(|| rng.below(NAMESPACES)),
    };
    let old = Version::new(1, 1);
    let proxies = names.iter().map(|name| (Arc::clone(name), Proxy { applied: old, ..Proxy::default() })).collect();
    let mut fleet = FleetView { version: old, quarantined: 0, proxies };
    let mut samples = vec![TrafficSample::default(); names.len()];
    let mut canaries = BTreeSet::new();
    let mut trial = Trial::default();
    let mut outcome = Outcome { is_rolled_back: false, requests: 0, affected: 0, trial_ms: 0 };
    for step in 0.. {
        let now_ms = step * STEP_MS;
        for _ in 0..REQUESTS_PER_STEP {
            let client = skewed(rng, CLIENTS);
            let host = skewed(rng, HOSTS);
            // Most clients keep their connection, and so their proxy.
            let proxy = if rng.one_in(4) { rng.index(names.len()) } else { client as usize % names.len() };
            let is_canary = canaries.contains(&names[proxy]);
            let is_harmed = match harm {
                Harm::None => false,
                Harm::All => true,
                Harm::Clients(percent) => client * 37 % 100 < percent,
                Harm::Requests(percent) => rng.below(100) < percent,
                Harm::Namespaces => host.is_multiple_of(2),
            };
            let is_down = host == BROKEN || host == noise.outage.0 && now_ms >= noise.outage.1;
            let status = if is_canary && is_harmed {
                403
            } else if is_down || is_canary && noise.hostile_namespace == Some(host % NAMESPACES) {
                502
            } else if rng.below(100) < noise.not_found[host as usize] {
                404
            } else {
                200
            };
            record(&mut samples[proxy], host, client, status);
            if is_canary && now_ms >= noise.attack_from_ms {
                record(&mut samples[proxy], rng.below(HOSTS), CLIENTS, 400);
            }
            outcome.requests += u64::from(!canaries.is_empty());
            outcome.affected += u64::from(status == 403);
        }
        for (at, name) in names.iter().enumerate().filter(|(at, _)| (step + *at as u64).is_multiple_of(5)) {
            trial.sample(name, fleet.proxies[name].applied, std::mem::take(&mut samples[at]));
        }
        outcome.trial_ms += if canaries.is_empty() { 0 } else { STEP_MS };
        match trial.step(now_ms, &fleet) {
            None | Some(Action::Sample(_)) => {}
            Some(Action::Begin(chosen)) => {
                fleet.version = Version::new(1, 2);
                for (_, proxy) in fleet.proxies.iter_mut().filter(|(name, _)| chosen.contains(*name)) {
                    proxy.applied = fleet.version;
                }
                canaries = chosen;
            }
            Some(Action::Retry) => panic!("no canary has left"),
            Some(Action::Promote(_)) => break,
            Some(Action::RollBack(_)) => return Outcome { is_rolled_back: true, ..outcome },
        }
    }
    outcome
}

fn record(sample: &mut TrafficSample, host: u64, client: u64, status: u16) {
    let address = std::net::Ipv4Addr::from_bits(0x0a00_0000 + client as u32);
    sample.record(&host.to_string(), &(host % NAMESPACES).to_string(), address.into(), status);
}

#[test]
fn noise_rolls_back_no_harmless_change_and_hides_no_severe_one() {
    let mut rng = Rng::new(std::env::var("SIM_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1));
    let false_rollbacks = (0..200).filter(|_| run(&mut rng, Harm::None).is_rolled_back).count();
    println!("false rollbacks: {false_rollbacks} of 200");
    let mut severe_missed = 0;
    for harm in [Harm::All, Harm::Namespaces, Harm::Clients(60), Harm::Requests(60), Harm::Requests(20)] {
        let mut outcomes: Vec<_> = (0..4).map(|_| run(&mut rng, harm)).collect();
        outcomes.retain(|outcome| outcome.is_rolled_back);
        let sum = |of: fn(&Outcome) -> u64| outcomes.iter().map(of).sum::<u64>();
        let percent = 100 * sum(|it| it.affected) / sum(|it| it.requests).max(1);
        let longest_ms = outcomes.iter().map(|outcome| outcome.trial_ms).max().unwrap_or(0);
        let missed = 4 - outcomes.len();
        println!(
            "{harm:?}: {missed} of 4 missed; the others affected {percent}% of requests for up to {longest_ms} ms"
        );
        severe_missed += if harm == Harm::Requests(20) { 0 } else { missed };
    }
    assert_eq!((false_rollbacks, severe_missed), (0, 0));
}
