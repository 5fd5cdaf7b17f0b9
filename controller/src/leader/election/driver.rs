//! Drives the elector: its requests, its clock, and what others tell it.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::api::Lease;
use super::elector::{Effect, ElectionState, Elector, Input, Moment};
use super::term::Term;

type Pending = Pin<Box<dyn Future<Output = (Lease, Input)> + Send>>;

/// Takes part in the election until `release` is cancelled and the Lease is given back. `reported` is the highest epoch that
/// an agent has seen; whoever notifies `step_down` knows that we are of no use as a leader.
pub async fn run(
    mut elector: Elector,
    lease: Lease,
    term: Arc<Term>,
    state: watch::Sender<ElectionState>,
    mut reported: watch::Receiver<u64>,
    step_down: Arc<Notify>,
    release: CancellationToken,
) {
    let moment = || Moment {
        ms: term.now_ms(),
        wall_us: SystemTime::UNIX_EPOCH
            .elapsed()
            .ok()
            .and_then(|since| i64::try_from(since.as_micros()).ok())
            .unwrap_or_default(),
    };
    let (mut idle, mut in_flight): (Option<Lease>, Option<Pending>) = (Some(lease), None);
    let mut releasing = false;
    let mut input = Input::Tick;
    loop {
        let effects = elector.step(moment(), input);
        // Before anybody is told what we are.
        term.set(elector.leads_until());
        for effect in effects {
            match effect {
                Effect::Become(new) => {
                    // Who ends knows of no leader, and it means nothing.
                    if !releasing {
                        log_state(&new, elector.holder());
                    }
                    state.send_replace(new);
                }
                Effect::Released => return,
                Effect::Read => {
                    in_flight = idle.take().map(|mut lease| -> Pending {
                        Box::pin(async move {
                            let response = lease.read().await;
                            (lease, Input::Read(response))
                        })
                    });
                }
                Effect::Write { record, over } => {
                    in_flight = idle.take().map(|mut lease| -> Pending {
                        Box::pin(async move {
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
            // The clock first: after a pause a leader finds out that it leads no more before anything else.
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
            () = step_down.notified() => Input::StepDown,
            Ok(()) = reported.changed() => Input::EpochReported(*reported.borrow_and_update()),
        };
    }
}

/// The answer to the request under way; waits for ever without one.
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
