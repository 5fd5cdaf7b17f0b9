//! Performs the I/O and provides the clock for the elector.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use futures_util::future::join_all;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::api::Lease;
use super::elector::Elector;
use super::liveness::LivenessCheck;
use super::probe::Prober;
use super::term::Term;
use super::types::{Effect, ElectionState, Input, Moment};

type Pending = Pin<Box<dyn Future<Output = (Lease, Input)> + Send>>;

/// The inputs from the rest of the controller.
#[derive(Debug)]
pub struct Signals {
    /// The highest epoch that an agent has seen.
    pub reported: watch::Receiver<u64>,
    /// Makes the leader yield to another replica.
    pub step_down: Arc<Notify>,
    /// Ends the election.
    pub release: CancellationToken,
    /// The controller's other runtimes. The Lease is neither renewed nor acquired while one of them hangs.
    pub runtimes: Vec<Handle>,
}

/// Runs the election until [`Signals::release`] is canceled and the Lease is released.
pub async fn run(
    mut elector: Elector,
    lease: Lease,
    mut prober: Prober,
    term: Arc<Term>,
    state: watch::Sender<ElectionState>,
    Signals { mut reported, step_down, release, runtimes }: Signals,
) {
    let moment = || Moment {
        ms: term.now_ms(),
        wall_us: SystemTime::UNIX_EPOCH
            .elapsed()
            .ok()
            .and_then(|since| i64::try_from(since.as_micros()).ok())
            .unwrap_or_default(),
    };
    let mut liveness: Vec<_> = runtimes.into_iter().map(LivenessCheck::new).collect();
    let (sender, mut versions) = watch::channel(None);
    let _watch = AbortOnDropHandle::new(tokio::spawn(lease.clone().watch(sender)));
    let mut idle: Option<Lease> = Some(lease);
    let mut in_flight: Option<Pending> = None;
    let mut releasing = false;
    let mut input = Input::Tick;
    loop {
        let effects = elector.step(moment(), input);
        // The term must be set before the new state is published.
        term.set(elector.leads_until());
        prober.follow(elector.record());
        for effect in effects {
            match effect {
                Effect::Become(new) => {
                    // During shutdown, "no leader is known" would mislead.
                    if !releasing {
                        log_state(&new, elector.record().map(|record| record.holder.as_str()));
                    }
                    state.send_replace(new);
                }
                Effect::Released => return,
                Effect::Read => {
                    let alive = join_all(liveness.iter_mut().map(LivenessCheck::check));
                    in_flight = idle.take().map(|mut lease| -> Pending {
                        Box::pin(async move {
                            alive.await;
                            let response = lease.read().await;
                            (lease, Input::Read(response))
                        })
                    });
                }
                Effect::Write { record, over } => {
                    let alive = join_all(liveness.iter_mut().map(LivenessCheck::check));
                    in_flight = idle.take().map(|mut lease| -> Pending {
                        Box::pin(async move {
                            alive.await;
                            let response = lease.write(record, over).await;
                            (lease, Input::Written(response))
                        })
                    });
                }
            }
        }
        let due =
            elector.deadline().and_then(|ms| term.at(ms)).unwrap_or_else(|| Instant::now() + Duration::from_secs(3600));
        input = tokio::select! {
            // Check the timer first, so that a suspended leader notices its expiry before it acts.
            biased;
            () = tokio::time::sleep_until(due.into()) => Input::Tick,
            () = release.cancelled(), if !releasing => {
                releasing = true;
                Input::Release
            }
            (lease, input) = completion(&mut in_flight) => {
                idle = Some(lease);
                in_flight = None;
                input
            }
            evidence = prober.changed() => Input::Evidence(evidence),
            Ok(()) = versions.changed() => Input::Watched(versions.borrow_and_update().clone()),
            () = step_down.notified() => Input::StepDown,
            Ok(()) = reported.changed() => Input::EpochReported(*reported.borrow_and_update()),
        };
    }
}

/// Waits for the request in flight, or forever if there is none.
async fn completion(in_flight: &mut Option<Pending>) -> (Lease, Input) {
    match in_flight {
        Some(response) => response.await,
        None => std::future::pending().await,
    }
}

fn log_state(state: &ElectionState, holder: Option<&str>) {
    match state {
        ElectionState::Leading { epoch } => tracing::info!(epoch, "leading"),
        ElectionState::Unsure => tracing::warn!(
            "failed to renew the Lease in time; pushes are suspended and proxies keep their configuration"
        ),
        ElectionState::Following { leader: Some(leader) } => tracing::info!(leader, holder, "following"),
        ElectionState::Following { leader: None } => tracing::info!(holder, "following; no leader is known"),
    }
}
