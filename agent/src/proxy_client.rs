//! Calls the admin API of `scalwsd` over two connections, so that reloads and member updates do not block each other.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use proxy_api::admin::AdminError;
use proxy_api::admin::{ConfigResponse, JOURNAL_UNREADABLE, PatchMembers, ReloadRequest, ReloadResponse};
use proxy_api::{AdminClient, Digest};
use tokio::sync::{mpsc, watch};

use crate::core::{CallError, Effect, Input};
use push::agent_session::Timings;

/// Interval between connection attempts.
const RETRY: Duration = Duration::from_millis(20);
/// Timeout for calls other than a reload. The connection is closed when it expires.
const CALL: Duration = Duration::from_secs(10);
/// Timeout for a reload. The watchdog of `scalwsd` fires earlier.
const RELOAD: Duration = Duration::from_secs(120);
/// Initial and maximum backoff before an aborted reload is retried on the same process.
const RELOAD_BACKOFF: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));

/// A call to make on a specific connection.
#[derive(Debug)]
pub(crate) struct Call {
    /// From [`Event::Up`].
    pub(crate) connection: u64,
    pub(crate) effect: Effect,
    /// Time spent writing to the volume before the call.
    pub(crate) journal_us: u64,
    /// The agent's member root, with which a comparison needs no list of sets.
    pub(crate) member_root: Digest,
}

/// A notification from a client task.
#[derive(Debug)]
pub(crate) enum Event {
    /// The configuration connection is established.
    Up { connection: u64, response: ConfigResponse },
    /// The configuration connection closed.
    Down { connection: u64 },
    /// A call completed.
    Response { connection: u64, input: Input },
    /// The member connection failed during a call, so `scalwsd` may have restarted.
    MembersGone { connection: u64 },
}

/// Maintains the configuration connection and makes its calls until the driver exits.
pub(crate) async fn configuration_lane(
    socket: PathBuf,
    calls: mpsc::Receiver<Call>,
    reconnect: watch::Receiver<u64>,
    events: mpsc::Sender<Event>,
) {
    let mut lane = ConfigurationLane { calls, reconnect, events, backoff: ReloadBackoff::default() };
    for connection in 1.. {
        let Some((mut client, response)) = connect(&socket, &lane.events).await else { return };
        match lane.serve(connection, &mut client, response).await {
            Stop::Disconnected => {}
            Stop::DriverExited => return,
        }
        if lane.events.send(Event::Down { connection }).await.is_err() {
            return;
        }
    }
}

/// The state of the configuration lane that outlives a connection.
struct ConfigurationLane {
    calls: mpsc::Receiver<Call>,
    reconnect: watch::Receiver<u64>,
    events: mpsc::Sender<Event>,
    backoff: ReloadBackoff,
}

/// The reason for which no more calls are made on a connection.
enum Stop {
    /// The connection closed or failed, or the driver asked for a new one.
    Disconnected,
    DriverExited,
}

impl ConfigurationLane {
    /// Reports a new connection to the driver, then makes calls on it.
    async fn serve(&mut self, connection: u64, client: &mut AdminClient, response: ConfigResponse) -> Stop {
        self.backoff.set_process(&response.start);
        self.reconnect.mark_unchanged();
        let mut closed = client.closed();
        if self.events.send(Event::Up { connection, response }).await.is_err() {
            return Stop::DriverExited;
        }

        loop {
            let call = tokio::select! {
                biased;
                call = self.calls.recv() => call,
                _ = closed.wait_for(|closed| *closed) => return Stop::Disconnected,
                _ = self.reconnect.changed() => return Stop::Disconnected,
            };
            let Some(call) = call else { return Stop::DriverExited };
            if call.connection != connection {
                // The call was for a previous connection, whose closing was already reported.
                continue;
            }

            let pause = self.backoff.pause();
            if matches!(call.effect, Effect::Reload { .. }) && !pause.is_zero() {
                tracing::warn!(
                    ?pause,
                    repeats = true,
                    "reload was aborted but scalwsd is still running; retrying with backoff"
                );
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    _ = closed.wait_for(|closed| *closed) => return Stop::Disconnected,
                    _ = self.reconnect.changed() => return Stop::Disconnected,
                }
            }

            let input = configuration_call(client, call).await;
            let gone = is_gone(&input);
            if matches!(input, Input::Reloaded { .. }) {
                self.backoff.record(gone);
            }

            if self.events.send(Event::Response { connection, input }).await.is_err() {
                return Stop::DriverExited;
            }
            if gone {
                return Stop::Disconnected;
            }
        }
    }
}

/// Counts consecutive aborted reloads of one `scalwsd` process.
#[derive(Debug, Default)]
struct ReloadBackoff {
    start: String,
    times: u32,
}

impl ReloadBackoff {
    /// Resets the count for a new process. Crashes are handled by the core.
    fn set_process(&mut self, start: &str) {
        if self.start != start {
            self.start = start.to_owned();
            self.times = 0;
        }
    }

    fn record(&mut self, gone: bool) {
        self.times = if gone { self.times.saturating_add(1) } else { 0 };
    }

    fn pause(&self) -> Duration {
        match self.times {
            0 => Duration::ZERO,
            n => RELOAD_BACKOFF.0.saturating_mul(1 << (n - 1).min(16)).min(RELOAD_BACKOFF.1),
        }
    }
}

/// Makes member calls on a separate connection.
pub(crate) async fn members_lane(socket: PathBuf, mut calls: mpsc::Receiver<Call>, events: mpsc::Sender<Event>) {
    let mut kept: Option<(u64, AdminClient)> = None;
    while let Some(call) = calls.recv().await {
        let connection = call.connection;
        let mut client = match kept.take() {
            Some((number, client)) if number == connection && !client.is_closed() => Some(client),
            _ => AdminClient::connect(&socket).await.ok(),
        };
        let input = match &mut client {
            Some(client) => members_call(client, call).await,
            None => None,
        };

        let event = match input {
            Some(input) => {
                kept = client.map(|client| (connection, client));
                Event::Response { connection, input }
            }
            None => Event::MembersGone { connection },
        };
        if events.send(event).await.is_err() {
            return;
        }
    }
}

async fn connect(socket: &Path, events: &mpsc::Sender<Event>) -> Option<(AdminClient, ConfigResponse)> {
    let mut logged = false;
    loop {
        let tried = async {
            let mut client = AdminClient::connect(socket).await?;
            let response = client.config().await?;
            Ok::<_, AdminError>((client, response))
        };
        match tokio::time::timeout(CALL, tried).await {
            Ok(Ok(connected)) => return Some(connected),
            Ok(Err(e)) if !logged => {
                tracing::info!(error = %e, "waiting for scalwsd");
                logged = true;
            }
            _ => {}
        }

        tokio::select! {
            () = events.closed() => return None,
            () = tokio::time::sleep(RETRY) => {}
        }
    }
}

async fn configuration_call(client: &mut AdminClient, call: Call) -> Input {
    let began = Instant::now();
    match call.effect {
        Effect::Reload { journal, commit } => {
            let request = ReloadRequest { journal: Some(journal.to_string()), commit: Some(commit) };
            let result: Result<ReloadResponse, CallError> = within(RELOAD, client.reload(&request)).await;
            let timings = Timings { journal_us: call.journal_us, reload_us: micros(began), ..Timings::default() };
            Input::Reloaded { result, timings }
        }
        _ => {
            let result = within(CALL, client.config()).await;
            Input::ReadBack { result, took_us: micros(began) }
        }
    }
}

/// Returns `None` if the connection failed.
async fn members_call(client: &mut AdminClient, call: Call) -> Option<Input> {
    let texts = |list: &[Arc<str>]| list.iter().map(|text| text.to_string()).collect::<Vec<_>>();
    let result: Result<Option<Digest>, CallError> = match call.effect {
        Effect::PutMemberSets(sets) => {
            let result = within(CALL, client.put_member_sets(&sets)).await;
            return unless_gone(result).map(Input::MemberSetsPut);
        }
        Effect::PutMembers { set, members } => within(CALL, client.put_members(&set, texts(&members))).await.map(Some),
        Effect::PatchMembers { set, base, add, remove } => {
            let patch = PatchMembers { base, add: texts(&add), remove: texts(&remove) };
            within(CALL, client.patch_members(&set, &patch)).await.map(Some)
        }
        Effect::DeleteMembers { set } => within(CALL, client.delete_members(&set)).await.map(|()| None),
        Effect::GetMembers { set } => {
            let read = unless_gone(within(CALL, client.upstream(&set)).await)?;
            let members = read.ok().flatten().map(|set| set.members.into_iter().map(Arc::from).collect());
            return Some(Input::MembersRead(members));
        }
        _ => return list_sets(client, call.member_root).await,
    };
    unless_gone(result).map(Input::MembersUpdated)
}

/// Lists the member sets of `scalwsd`, unless their root is `member_root`. Returns `None` if the call failed, so
/// that the agent reconnects and compares the sets again.
async fn list_sets(client: &mut AdminClient, member_root: Digest) -> Option<Input> {
    match within(CALL, client.upstreams_unless(member_root)).await {
        Ok(None) => Some(Input::UpstreamsMatch),
        Ok(Some(sets)) => {
            let sets = sets.into_iter().map(|(name, digest)| (Arc::from(name), digest)).collect();
            Some(Input::Upstreams(sets))
        }
        Err(CallError::Gone) => None,
        Err(error) => {
            tracing::warn!(?error, repeats = true, "failed to list the member sets of scalwsd; retrying");
            // The reconnect would otherwise repeat the call at once.
            tokio::time::sleep(RETRY).await;
            None
        }
    }
}

/// Returns the result of a call, or `None` if the connection failed.
fn unless_gone<T>(result: Result<T, CallError>) -> Option<Result<T, CallError>> {
    match result {
        Err(CallError::Gone) => None,
        result => Some(result),
    }
}

async fn within<T>(limit: Duration, call: impl Future<Output = Result<T, AdminError>>) -> Result<T, CallError> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(AdminError::Gone { .. })) | Err(_) => Err(CallError::Gone),
        Ok(Err(AdminError::Conflict { digest })) => Err(CallError::Conflict(digest)),
        Ok(Err(e @ AdminError::Refused { status, .. })) if status == JOURNAL_UNREADABLE.as_u16() => {
            Err(CallError::Journal(e.to_string()))
        }
        Ok(Err(e @ (AdminError::Refused { .. } | AdminError::InvalidResponse { .. }))) => {
            Err(CallError::Refused(e.to_string()))
        }
    }
}

fn is_gone(input: &Input) -> bool {
    matches!(
        input,
        Input::Reloaded { result: Err(CallError::Gone), .. } | Input::ReadBack { result: Err(CallError::Gone), .. }
    )
}

fn micros(began: Instant) -> u64 {
    u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX)
}
