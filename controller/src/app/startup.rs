//! Loads the CA, joins the leader election and starts the background tasks.

use std::mem::ManuallyDrop;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use arc_swap::ArcSwap;
use futures_util::future::Either;
use pki::{Ca, ca_dir};
use push::server_session::Role;
use tokio::net::TcpListener;
use tokio::runtime::{Handle, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::authenticator::{Authenticator, JoinTokenAuthenticator, Method};
use super::service::Service;
use crate::acme::Acme;
use crate::args::{AgentAuth, Args, ReplicaArgs, SourceKind};
use crate::auth::pod_authenticator::PodAuthenticator;
use crate::auth::pod_index::PodIndex;
use crate::auth::{Membership, expected_pods, pod_watch};
use crate::ca::{self, CaSync, Lifetimes};
use crate::changes::store::HistoryStore;
use crate::leader::election::{self, ElectionState, Elector, Lease, Prober, Signals, Term};
use crate::leader::epoch::{Counter, Epochs};
use crate::leader::leadership::{self, Leadership};
use crate::leader::readiness::step_down_unless_publishing;
use crate::pipeline::Publisher;
use crate::provision::Provisioner;
use crate::report::SharedReport;
use crate::status_writer::{Writer, field_manager};
use crate::tasks::Tasks;
use crate::webhook;

/// The time allowed for releasing the Lease at shutdown.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that agents then have to disconnect.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let runtime = new_runtime("control")?;
    // In one queue with thousands of sessions, watches, probes and the webhook would wait for seconds. This runtime
    // serves until the process exits.
    let push_runtime = ManuallyDrop::new(new_runtime("push")?);
    let result = runtime.block_on(serve(args, push_runtime.handle()));
    // A pending read of standard input cannot be cancelled.
    runtime.shutdown_background();
    result
}

fn new_runtime(name: &str) -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .thread_name(name)
        .enable_all()
        .max_io_events_per_tick(push::grpc::IO_EVENTS_PER_TICK)
        .build()
        .context("failed to start the async runtime")
}

fn advertised(replica: &ReplicaArgs) -> anyhow::Result<String> {
    match &replica.advertise {
        Some(address) => Ok(address.clone()),
        None if replica.listen.is_unspecified() => {
            bail!("--listen {} is a wildcard address; set --advertise to the address that agents use", replica.listen)
        }
        None => Ok(replica.listen.to_string()),
    }
}

/// Returns the CA and, if it is stored in a Secret, the task that syncs it.
async fn load_ca(args: &Args) -> anyhow::Result<(Arc<ArcSwap<Ca>>, Option<CaSync>)> {
    let ReplicaArgs { ca_secret, ca_dir: directory, ca_configmap, .. } = &args.replica;
    let lifetimes = Lifetimes { ca: args.replica.ca_lifetime, certificate: args.replica.certificate_lifetime };
    if let Some(secret) = ca_secret.clone() {
        let settings = ca::Settings { secret, config_map: ca_configmap.clone(), lifetimes };
        let ca_sync = CaSync::open(args.api_server.client().await?, settings).await?;
        return Ok((ca_sync.ca(), Some(ca_sync)));
    }
    let directory = directory.as_deref().context("no CA is configured")?;
    let ca = ca_dir::read(directory).with_context(|| {
        format!("failed to read the CA (create one with `scalwsctl ca init {}`)", directory.display())
    })?;
    Ok((Arc::new(ArcSwap::from_pointee(ca.with_lifetime(lifetimes.certificate))), None))
}

async fn serve(args: &Args, push_runtime: &Handle) -> anyhow::Result<()> {
    let replica = &args.replica;
    let mut terminate = signal(SignalKind::terminate()).context("failed to install a signal handler")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("failed to install a signal handler")?;
    let (ca, ca_sync) = load_ca(args).await?;
    let acme = Acme::open(&args.acme, &args.api_server).await?;
    let identity = identity();
    let election = replica.leader_elect.then(|| election_settings(replica, &identity)).transpose()?;
    let counter = Counter::new(&args.state);
    // With an election, the Lease provides the epoch.
    let epoch = if replica.leader_elect { 0 } else { counter.raise(0).context("failed to advance the epoch")? };
    // Bound before the admin socket appears, which `scalwsctl up` waits for.
    let enroll = bind(replica.listen, replica.enroll_port)?;
    let push = bind(replica.listen, replica.push_port)?;
    let tasks = &Tasks::default();
    let service = Service::start(args, &identity, epoch, acme.as_ref(), tasks, push_runtime).await?;
    tracing::info!(identity, enroll = %enroll.local_addr()?, push = %push.local_addr()?, "controller started");

    let stop = async move {
        let mut stdin = tokio::io::stdin();
        let mut sink = tokio::io::sink();
        tokio::select! {
            _ = terminate.recv() => Ok("SIGTERM"),
            _ = interrupt.recv() => Ok("SIGINT"),
            _ = tokio::io::copy(&mut stdin, &mut sink), if args.supervised => Ok("the supervisor exited"),
            failure = tasks.failed() => Err(anyhow!(failure)),
        }
    };
    let (lead, shutdown) = match election {
        Some(settings) => {
            let (lead, shutdown) = campaign(args, settings, &service, stop).await?;
            (lead, Either::Left(shutdown))
        }
        None => (Leadership::without_election(Epochs::Counter(counter)), Either::Right(stop)),
    };
    let Publisher { fleets, report, .. } = &service.publisher;
    let enrollments = service.metrics.enrollments.clone();
    let role = lead.role.clone();
    let term = Arc::clone(&lead.term);
    let instance = identity.as_str().into();
    // A separate connection pool keeps status writes from delaying other requests.
    if args.source == SourceKind::Cluster {
        let writer = Writer {
            report: Arc::clone(report),
            fleets: Arc::clone(fleets),
            metrics: service.metrics.statuses.clone(),
            term: Arc::clone(&term),
            connections: args.api_server.connections().await?,
            instance,
            namespaces: args.cluster.settings().namespaces,
            rate: args.cluster.status_rate,
            gateway_controller: args.gateway_controller.as_str().into(),
            field_manager: field_manager(&args.ingress_controller),
        };
        tasks.spawn("status writer", writer.run(role.subscribe()));
    }
    let fixed = || watch::channel(Some(pki::bundle_to_pem(ca.load().bundle()).into())).1;
    let ca_bundle = ca_sync.as_ref().map_or_else(fixed, CaSync::bundle);
    if args.provision_gateways {
        tasks.spawn("provisioning", provisioner(args, &service, &lead, ca_bundle.clone()).await?.run(role.subscribe()));
    }
    if let Some((address, name)) = args.webhook.webhook_listen.zip(args.webhook.webhook_service.as_ref()) {
        let metrics = service.metrics.webhook.clone();
        webhook::Server::new(Arc::clone(&ca), fleets.declared(), service.worker.clone(), metrics)
            .spawn(address, name, tasks)?;
    }
    if let Some(name) = args.webhook.webhook_configuration.clone() {
        let client = args.api_server.client().await?;
        let publish = webhook::client_config::publish(client, name, ca_bundle, Arc::clone(&ca), Arc::clone(&term));
        tasks.spawn("webhook CA", publish);
    }
    if let Some(acme) = acme {
        let metrics = service.metrics.acme.clone();
        tasks.spawn("ACME", acme.run(service.publisher.status(), metrics, Arc::clone(&term), role.subscribe()));
    }
    if let Some(store) = service.claims.clone() {
        let term = Arc::clone(&term);
        let holds_term = move || term.holds();
        tasks.spawn(
            "state",
            Arc::clone(&store).sync_state(service.worker.clone(), role.subscribe(), holds_term.clone()),
        );
        tasks.spawn("claims", store.save_changes(service.worker.clone(), role.subscribe(), holds_term));
    }
    let (method, membership) = match replica.agent_auth {
        AgentAuth::JoinToken => {
            let ca = Arc::clone(&ca);
            (Method::Join(JoinTokenAuthenticator { ca, enrollments: enrollments.clone() }), None)
        }
        AgentAuth::PodToken => {
            let pod_index = Arc::new(PodIndex::default());
            let declared = fleets.declared();
            // A separate pool, because the idle connections of other clients may be dead.
            let own = args.api_server.connections().await?;
            let namespaces = args.cluster.settings().namespaces;
            let pods = pod_watch::run(own, namespaces, declared.clone(), Arc::clone(&pod_index), tasks.clone());
            tasks.spawn("pods", pods);
            let authenticator = PodAuthenticator::new(
                args.api_server.client().await?,
                Arc::clone(&pod_index),
                Arc::clone(fleets),
                enrollments.clone(),
                tasks,
            );
            let expected = expected_pods::publish(Arc::clone(&pod_index), Arc::clone(fleets), Arc::clone(report));
            tasks.spawn("expected pods", expected);
            (Method::Pod(Box::new(authenticator)), Some(Membership::new(declared, pod_index)))
        }
    };
    let authenticator = Authenticator { method, last_sync: ca_sync.as_ref().map(CaSync::last_sync), enrollments };
    if let Some(ca_sync) = ca_sync {
        let sync = ca_sync.run(
            role.subscribe(),
            Arc::clone(&term),
            fleets.declared(),
            Arc::clone(report),
            service.metrics.ca_expiry.clone(),
        );
        tasks.spawn("CA sync", sync);
    }
    service.run(ca, authenticator, (enroll, push), lead, membership, shutdown).await
}

/// Returns the task that creates the objects of Gateways with their own fleet.
async fn provisioner(
    args: &Args,
    service: &Service,
    lead: &Leadership,
    ca_bundle: watch::Receiver<Option<Arc<str>>>,
) -> anyhow::Result<Provisioner> {
    Ok(Provisioner {
        report: Arc::clone(&service.publisher.report),
        fleets: Arc::clone(&service.publisher.fleets),
        metrics: service.metrics.provision.clone(),
        term: Arc::clone(&lead.term),
        connections: args.api_server.connections().await?,
        namespaces: args.cluster.settings().namespaces,
        ca_bundle,
    })
}

fn election_settings(replica: &ReplicaArgs, identity: &str) -> anyhow::Result<election::Settings> {
    let settings = replica.election(identity.to_owned(), advertised(replica)?);
    settings.check().with_context(|| {
        let ReplicaArgs { lease_duration, renew_deadline, retry_period, .. } = replica;
        format!("invalid election timing (lease {lease_duration:?}, renew {renew_deadline:?}, retry {retry_period:?})")
    })?;
    Ok(settings)
}

/// Joins the leader election. The returned future applies its results until `stop` completes, and then releases the
/// Lease.
async fn campaign<S: Future<Output = anyhow::Result<&'static str>>>(
    args: &Args,
    settings: election::Settings,
    service: &Service,
    stop: S,
) -> anyhow::Result<(Leadership, impl Future<Output = S::Output> + use<S>)> {
    service.publisher.report.set_role(Role::Standby);
    let lease_duration = Duration::from_millis(settings.lease_ms);
    let heartbeat_ms = settings.heartbeat_ms();
    let state = watch::Sender::new(ElectionState::Following { leader: None });
    let role = watch::Sender::new(Role::Standby);
    let (reported, reports) = watch::channel(0);
    let release = CancellationToken::new();
    let roles = leadership::apply_election(
        state.subscribe(),
        role.clone(),
        service.publisher.clone(),
        service.worker.clone(),
        service.claims.clone(),
    );
    let step_down = Arc::new(Notify::new());
    let agents = leadership::step_down_without_agents(
        role.subscribe(),
        Arc::clone(&service.publisher.report),
        lease_duration,
        Arc::clone(&step_down),
    );
    let readiness = step_down_unless_publishing(state.subscribe(), service.publisher.status(), Arc::clone(&step_down));
    service.tasks.spawn("readiness monitor", readiness);
    let following = leadership::report_following(role.subscribe(), Arc::clone(&service.metrics.watches));
    service.tasks.spawn("watch timing", following);
    let term = Arc::new(Term::none());
    let api_server_unavailable = Arc::new(AtomicBool::new(false));
    let runtimes = vec![Handle::current(), service.push_runtime.clone()];
    let signals = Signals { reported: reports, step_down, release: release.clone(), runtimes };
    let tasks = service.tasks.clone();
    let unavailable = Arc::clone(&api_server_unavailable);
    let election_ended = spawn_election(args, settings, Arc::clone(&term), unavailable, state, signals, &tasks).await?;
    let report = Arc::clone(&service.publisher.report);
    let own_role = role.clone();
    let stop = match args.replica.history_secret.clone() {
        Some(secret) => {
            let store = HistoryStore::new(args.api_server.connections().await?, secret, Arc::clone(&report));
            Either::Left(store.run_until(stop, role.subscribe()))
        }
        None => Either::Right(stop),
    };
    let shutdown = async move {
        // These are not spawned, because they must not change the role during the handover.
        let monitors =
            async { tokio::join!(tasks.supervise("roles", roles), tasks.supervise("agent monitor", agents)) };
        let why = tokio::select! {
            why = stop => why,
            (never, _) = monitors => match never {},
        };
        hand_over(&release, &election_ended, &own_role, &report).await;
        why
    };
    let epochs = Epochs::Lease(reported);
    Ok((Leadership { role, term, epochs, heartbeat_ms: Some(heartbeat_ms), api_server_unavailable }, shutdown))
}

/// Runs the election on its own thread, where thousands of agents cannot delay a renewal. The returned token is
/// canceled when it ends.
async fn spawn_election(
    args: &Args,
    settings: election::Settings,
    term: Arc<Term>,
    api_server_unavailable: Arc<AtomicBool>,
    state: watch::Sender<ElectionState>,
    signals: Signals,
    tasks: &Tasks,
) -> anyhow::Result<CancellationToken> {
    let mut connections = args.api_server.connections().await?;
    let name = args.replica.lease.clone();
    let port = args.metrics_listen.map(|address| address.port()).filter(|port| *port != 0);
    let ended = CancellationToken::new();
    let on_end = ended.clone().drop_guard();

    let election = async move {
        let _on_end = on_end;
        // A client's tasks belong to the runtime in which it is created.
        connections.reconnect();
        let timeout = Duration::from_millis(settings.renew_deadline_ms / 2);
        let lease = Lease::new(connections, name, timeout, api_server_unavailable);
        let prober = Prober::new(settings.clone(), port);
        election::run(Elector::new(settings), lease, prober, term, state, signals).await;
    };
    let supervisor = tasks.clone();
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map(|runtime| runtime.block_on(supervisor.supervise("election", election)))
    };
    tasks.spawn_thread("election", run).context("failed to start the election thread")?;
    Ok(ended)
}

fn bind(address: IpAddr, port: u16) -> anyhow::Result<TcpListener> {
    let address = SocketAddr::new(address, port);
    super::service::bind(address).with_context(|| format!("failed to listen on {address}"))
}

/// Stops pushing, releases the Lease and redirects agents to other replicas.
async fn hand_over(
    release: &CancellationToken,
    election_ended: &CancellationToken,
    role: &watch::Sender<Role>,
    report: &SharedReport,
) {
    // Streams stay open but idle until the Lease is free.
    role.send_replace(Role::Standby);
    report.set_role(Role::Standby);
    release.cancel();
    if tokio::time::timeout(RELEASE_TIMEOUT, election_ended.cancelled()).await.is_err() {
        tracing::warn!("failed to release the Lease; another replica will acquire it when it expires");
    }
    role.send_replace(Role::NotLeader { leader_address: None, retry_ms: 0 });
    let mut changes = report.subscribe();
    let gone = async {
        while report.read(|report| report.proxies().has_connected_agents()) && changes.changed().await.is_ok() {}
    };
    // The remaining agents are disconnected when the process exits.
    let _ = tokio::time::timeout(DISCONNECT_TIMEOUT, gone).await;
}

/// Returns a `holderIdentity` that is unique to this process.
fn identity() -> String {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    format!("{host}_{:016x}", rand::random::<u64>())
}
