//! The controller as one of several replicas: an authority that all of them hold, join tokens, and a Lease that one holds.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use arc_swap::ArcSwap;
use futures_util::future::Either;
use pki::join_token::JoinKey;
use pki::{AgentIdentity, Ca, ca_dir};
use push::grpc::enroll;
use push::server_session::Role;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use zeroize::Zeroizing;

use crate::app::service::Service;
use crate::args::{AgentAuth, Args, ReplicaArgs, SourceKind};
use crate::auth::metrics::Enrollments;
use crate::auth::pod_authenticator::PodAuthenticator;
use crate::auth::presence::Presence;
use crate::auth::{Membership, pod_watch, running};
use crate::ca::{self, Keeper, Lifetimes, Seen};
use crate::leader::election::{self, Elector, Lease, Standing, Term};
use crate::leader::epoch::{Counter, Epochs};
use crate::leader::leadership::{self, Lead};
use crate::pipeline::Publisher;
use crate::report::SharedReport;
use crate::status_writer::Writer;

/// How long giving the Lease back may take when we are asked to stop.
const RELEASE: Duration = Duration::from_secs(5);
/// How long agents may take to go elsewhere then.
const FAREWELL: Duration = Duration::from_secs(2);

/// Runs until a signal or a fault.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("no runtime")?;
    let result = runtime.block_on(serve(args, &args.replica));
    // A pending read of standard input cannot be cancelled.
    runtime.shutdown_background();
    result
}

/// The address that agents reach us by.
fn advertised(replica: &ReplicaArgs) -> anyhow::Result<String> {
    match &replica.advertise {
        Some(address) => Ok(address.clone()),
        None if replica.listen.is_unspecified() => {
            bail!("--listen {} is no address that agents can reach: give theirs with --advertise", replica.listen)
        }
        None => Ok(replica.listen.to_string()),
    }
}

/// The authority, and who takes care of it when it is in a Secret.
async fn authority(args: &Args, replica: &ReplicaArgs) -> anyhow::Result<(Arc<ArcSwap<Ca>>, Option<Keeper>)> {
    let ReplicaArgs { ca_secret, ca_dir: folder, ca_configmap, .. } = replica;
    let lifetimes = Lifetimes { authority: replica.ca_lifetime, certificate: replica.certificate_lifetime };
    if let Some(secret) = ca_secret.clone() {
        let settings = ca::Settings { secret, trust: ca_configmap.clone(), lifetimes };
        let keeper = Keeper::open(args.api_server.client().await?, settings).await?;
        return Ok((keeper.authority(), Some(keeper)));
    }
    let folder = folder.as_deref().context("no authority")?;
    let authority = ca_dir::read(folder).with_context(|| {
        format!("--ca-dir {0}: no authority can be read; `scalwsctl ca init {0}` makes one", folder.display())
    })?;
    Ok((Arc::new(ArcSwap::from_pointee(authority.with_lifetime(lifetimes.certificate))), None))
}

async fn serve(args: &Args, replica: &ReplicaArgs) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("signals")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("signals")?;
    let (authority, keeper) = authority(args, replica).await?;
    let identity = identity();
    let election = replica.leader_elect.then(|| election_settings(replica, &identity)).transpose()?;
    let counter = Counter::new(&args.state);
    // With an election, the Lease provides the epoch.
    let epoch = if replica.leader_elect { 0 } else { counter.raise(0).context("failed to advance the epoch")? };
    // Bound before the admin socket appears, which `scalwsctl up` waits for.
    let (enroll, push) =
        (bind(replica.listen, replica.enroll_port).await?, bind(replica.listen, replica.push_port).await?);
    let service = Service::start(args, epoch).await?;
    tracing::info!(identity, enroll = %enroll.local_addr()?, push = %push.local_addr()?, "controller started");

    let stop = async move {
        let (mut stdin, mut sink) = (tokio::io::stdin(), tokio::io::sink());
        tokio::select! {
            _ = terminate.recv() => "asked to stop",
            _ = interrupt.recv() => "interrupted",
            _ = tokio::io::copy(&mut stdin, &mut sink), if args.supervised => "the supervisor exited",
        }
    };
    let (lead, ended) = match election {
        Some(settings) => {
            let (lead, ended) = campaign(args, settings, &service, stop).await?;
            (lead, Either::Left(ended))
        }
        None => {
            let (role, term) = (watch::Sender::new(Role::Leading), Arc::new(Term::endless()));
            (Lead { role, term, epochs: Epochs::Counter(counter), heartbeat_ms: None }, Either::Right(stop))
        }
    };
    let Publisher { fleets, report, .. } = &service.publisher;
    let enrollments = service.metrics.enrollments.clone();
    let (role, term, instance) = (lead.role.clone(), Arc::clone(&lead.term), identity.as_str().into());
    // Connections of its own, and nothing waits for it.
    let statuses = match args.source {
        SourceKind::Cluster => {
            let writer = Writer {
                report: Arc::clone(report),
                fleets: Arc::clone(fleets),
                metrics: service.metrics.statuses.clone(),
                term: Arc::clone(&term),
                connections: args.api_server.connections().await?,
                instance,
                namespaces: args.cluster.settings().namespaces,
                rate: args.cluster.status_rate,
            };
            Some(AbortOnDropHandle::new(tokio::spawn(writer.run(role.subscribe()))))
        }
        SourceKind::Directory => None,
    };
    let (proof, membership, pods) = match replica.agent_auth {
        AgentAuth::JoinToken => {
            let authority = Arc::clone(&authority);
            (Proof::Join(TokenAuthenticator { authority, enrollments: enrollments.clone() }), None, None)
        }
        AgentAuth::PodToken => {
            let (presence, declared) = (Arc::new(Presence::default()), fleets.declared());
            // Connections of its own: of those that others left idle each may be dead.
            let own = args.api_server.connections().await?;
            let pods = pod_watch::follow(own, declared.clone(), Arc::clone(&presence));
            let authenticator = PodAuthenticator::new(
                args.api_server.client().await?,
                Arc::clone(&presence),
                declared.clone(),
                enrollments.clone(),
            );
            let rosters = running::tell_expected_pods(Arc::clone(&presence), Arc::clone(fleets), Arc::clone(report));
            let pods = AbortOnDropHandle::new(tokio::spawn(futures_util::future::join(pods, rosters)));
            (Proof::Pod(Box::new(authenticator)), Some(Membership::new(declared, presence)), Some(pods))
        }
    };
    let authenticator = Authenticator { proof, seen: keeper.as_ref().map(Keeper::seen), enrollments };
    let keeper = keeper.map(|keeper| {
        let kept = keeper.keep(
            role.subscribe(),
            Arc::clone(&term),
            fleets.declared(),
            Arc::clone(report),
            service.metrics.ca_expiry.clone(),
        );
        AbortOnDropHandle::new(tokio::spawn(kept))
    });
    let ran = service.run(authority, authenticator, (enroll, push), lead, membership, async { Ok(ended.await) }).await;
    drop((pods, statuses, keeper));
    ran
}

fn election_settings(replica: &ReplicaArgs, identity: &str) -> anyhow::Result<election::Settings> {
    let settings = replica.election(identity.to_owned(), advertised(replica)?);
    settings.check().with_context(|| {
        let ReplicaArgs { lease_duration, renew_deadline, retry_period, .. } = replica;
        format!("invalid election timing (lease {lease_duration:?}, renew {renew_deadline:?}, retry {retry_period:?})")
    })?;
    Ok(settings)
}

/// Joins the leader election. The returned future applies its results until `stop` completes, and then releases the Lease.
async fn campaign<S: Future<Output = &'static str>>(
    args: &Args,
    settings: election::Settings,
    service: &Service,
    stop: S,
) -> anyhow::Result<(Lead, impl Future<Output = &'static str> + use<S>)> {
    service.publisher.report.set_role(Role::Standby);
    let (lease_duration, heartbeat_ms) = (Duration::from_millis(settings.lease_ms), settings.lease_ms / 3);
    let (client, name) = (args.api_server.client().await?, &args.replica.lease);
    let timeout = Duration::from_millis(settings.renew_deadline_ms / 2);
    let lease = Lease::new(client, &name.namespace, &name.name, timeout);
    let standing = watch::Sender::new(Standing::Following { leader: None });
    let role = watch::Sender::new(Role::Standby);
    let (reported, reports) = watch::channel(0);
    let release = CancellationToken::new();
    let follow =
        leadership::follow(standing.subscribe(), role.clone(), service.publisher.clone(), service.worker.clone());
    let step_down = Arc::new(Notify::new());
    let agents = leadership::watch_over_agents(
        role.subscribe(),
        Arc::clone(&service.publisher.report),
        lease_duration,
        Arc::clone(&step_down),
    );
    let elector = Elector::new(settings);
    let term = Arc::new(Term::none());
    let election =
        tokio::spawn(election::run(elector, lease, Arc::clone(&term), standing, reports, step_down, release.clone()));
    let (report, own_role) = (Arc::clone(&service.publisher.report), role.clone());
    let ended = async move {
        let why = tokio::select! {
            why = stop => why,
            () = follow => "the pipeline ended",
            () = agents => "the fleets ended",
        };
        hand_over(&release, election, &own_role, &report).await;
        why
    };
    Ok((Lead { role, term, epochs: Epochs::Lease(reported), heartbeat_ms: Some(heartbeat_ms) }, ended))
}

async fn bind(address: IpAddr, port: u16) -> anyhow::Result<TcpListener> {
    let address = SocketAddr::new(address, port);
    TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address}"))
}

/// Stops to act, gives the Lease back, and sends agents to the others.
async fn hand_over(
    release: &CancellationToken,
    election: tokio::task::JoinHandle<()>,
    role: &watch::Sender<Role>,
    report: &SharedReport,
) {
    // Nothing more is pushed from here on. Parked streams cost nothing until the Lease is free.
    role.send_replace(Role::Standby);
    report.set_role(Role::Standby);
    release.cancel();
    if tokio::time::timeout(RELEASE, election).await.is_err() {
        tracing::warn!("the Lease could not be given back; another replica takes it when its duration is over");
    }
    role.send_replace(Role::NotLeader { leader_address: None, retry_ms: 0 });
    let mut news = report.subscribe();
    let gone =
        async { while report.read(crate::report::Report::has_connected_agents) && news.changed().await.is_ok() {} };
    // Who does not go by itself loses its connection with this process.
    let _ = tokio::time::timeout(FAREWELL, gone).await;
}

/// Another one for each start, and readable in the Lease.
fn identity() -> String {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    format!("{host}_{:016x}", rand::random::<u64>())
}

/// How agents prove who they are.
enum Proof {
    Join(TokenAuthenticator),
    Pod(Box<PodAuthenticator>),
}

/// Asks for the proof, unless what we would sign may be worth nothing to the other replicas.
struct Authenticator {
    proof: Proof,
    /// Of an authority in a Secret.
    seen: Option<Arc<Seen>>,
    enrollments: Enrollments,
}

impl enroll::Authenticator for Authenticator {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        if self.seen.as_ref().is_some_and(|seen| !seen.may_sign()) {
            // What is wrong with the Secret is said by who looks at it.
            tracing::debug!("an enrollment was refused: another authority may sign by now");
            self.enrollments.count("ca_stale");
            return None;
        }
        match &self.proof {
            Proof::Join(authenticator) => authenticator.authenticate(token).await,
            Proof::Pod(authenticator) => authenticator.authenticate(token).await,
        }
    }
}

/// Checks join tokens.
struct TokenAuthenticator {
    authority: Arc<ArcSwap<Ca>>,
    enrollments: Enrollments,
}

impl enroll::Authenticator for TokenAuthenticator {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        let now = SystemTime::UNIX_EPOCH.elapsed().map_or(u64::MAX, |since| since.as_secs());
        let agent = match JoinKey::of(&self.authority.load()).verify(&token, now) {
            Ok(agent) => Some(agent),
            Err(error) => {
                tracing::warn!(%error, repeats = true, "a join token was refused");
                None
            }
        };
        self.enrollments.count(if agent.is_some() { "enrolled" } else { "refused" });
        agent
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pki::FleetId;
    use pki::join_token::Claims;
    use push::grpc::enroll::Authenticator as _;

    #[tokio::test]
    async fn a_replica_that_does_not_know_who_signs_now_enrolls_nobody() {
        let (now, day) = (SystemTime::now(), Duration::from_secs(24 * 3600));
        let minted = Ca::generate("test", now, day).unwrap();
        let authority = Ca::from_pem(&minted.certificate_pem, &minted.key_pem).unwrap();
        let agent = AgentIdentity::new(FleetId::new("edge", "one"), "pod", "uid").unwrap();
        let token = JoinKey::of(&authority).issue(&Claims { agent: agent.clone(), not_after: u64::MAX }).unwrap();
        let authority = Arc::new(ArcSwap::from_pointee(authority));
        let enrollments = Enrollments::new(&mut Default::default());
        for (hours, enrolled) in [(0, true), (5, true), (7, false), (48, false)] {
            let lifetimes = Lifetimes { authority: day * 365, certificate: day };
            let seen = Seen::new(now - Duration::from_secs(hours * 3600), lifetimes);
            let proof =
                Proof::Join(TokenAuthenticator { authority: Arc::clone(&authority), enrollments: enrollments.clone() });
            let authenticator = Authenticator { proof, seen: Some(Arc::new(seen)), enrollments: enrollments.clone() };
            let redeemed = authenticator.authenticate(token.clone()).await;
            assert_eq!(redeemed, enrolled.then(|| agent.clone()), "{hours} h after the last look at the Secret");
        }
    }
}
