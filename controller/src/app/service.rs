//! Runs the pipeline and the servers until the controller stops.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use arc_swap::ArcSwap;
use futures_util::future::OptionFuture;
use pki::Ca;
use push::grpc::{accept, enroll, server};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, UnixListener};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::metrics::{self, TaskMetrics};
use crate::acme::Acme;
use crate::args::{AgentAuth, Args, SourceKind};
use crate::auth::Membership;
use crate::auth::namespace_authenticator::NamespaceAuthenticator;
use crate::ca::server_certificate;
use crate::ca::service_certificate::Certificate;
use crate::deletion_guard::SavedCounts;
use crate::leader::leadership::Leadership;
use crate::pipeline::{ClaimStore, Publisher, Quarantine, StateFile, Worker, WorkerHandle};
use crate::report::{ProxyPod, WorkloadPods};
use crate::sessions::Sessions;
use crate::source::Source;
use crate::source::cluster::{Cluster, WatchSettings, WatchStates};
use crate::tasks::Tasks;
use crate::telemetry::metrics::Registry;
use crate::{admin, status_writer};

/// A controller whose pipeline is running but whose servers have not started.
pub(crate) struct Service {
    pub(crate) publisher: Publisher,
    pub(crate) metrics: TaskMetrics,
    registry: Registry,
    pub(crate) worker: WorkerHandle,
    pub(crate) claims: Option<Arc<ClaimStore>>,
    pub(crate) tasks: Tasks,
    /// Runs only the push server and its sessions.
    pub(crate) push_runtime: Handle,
    saved_counts: SavedCounts,
    socket: UnixListener,
    probes: Option<TcpListener>,
    status: Option<TcpListener>,
    tenants: Option<admin::tenant::Listener>,
    identity: String,
    args: Args,
}

impl Service {
    /// Starts the pipeline in `epoch` and binds the admin listeners.
    pub(crate) async fn start(
        args: &Args,
        identity: &str,
        epoch: u64,
        acme: Option<&Acme>,
        tasks: &Tasks,
        push_runtime: &Handle,
    ) -> anyhow::Result<Service> {
        let settings = args.settings();
        let mut registry = Registry::default();
        let publisher = Publisher::new([settings.default_fleet.clone()], epoch, &mut registry);
        publisher.report.update(|report| report.enable_provisioning(args.provision_gateways));
        let metrics = metrics::register(&mut registry, &publisher);
        crate::telemetry::timeline::export::start(&publisher.timeline, tasks);
        if args.replica.agent_auth == AgentAuth::PodToken {
            // The pod watch starts after the admin API, which must not take the connected agents for all of them.
            publisher.report.set_workload_pods(WorkloadPods::new());
        }
        if !args.expect_agent.is_empty() {
            let serving = |name: &String| (name.clone(), ProxyPod { node: String::new(), ready: true });
            publisher.expect_agents(&settings.default_fleet, args.expect_agent.iter().map(serving).collect());
        }
        let claims = match args.replica.claims_configmap.clone() {
            Some(named) => Some(Arc::new(ClaimStore::new(args.api_server.connections().await?, named))),
            None => None,
        };
        let owners = OptionFuture::from(claims.as_deref().map(ClaimStore::load)).await.transpose()?.unwrap_or_default();
        let entries = OptionFuture::from(claims.as_deref().map(ClaimStore::load_quarantine)).await.unwrap_or_default();
        let source = open_source(args, &metrics.watches, tasks).await?;
        let run = args.socket.parent().unwrap_or(&args.socket);
        let saved_counts = SavedCounts::new(&args.state, run);
        let (mut worker, handle) =
            Worker::new(source, settings, saved_counts.clone(), args.allow_empty, publisher.clone())
                .context("failed to start the pipeline")?;
        worker.queue(acme.map(|acme| acme.attach(&handle)).transpose()?.unwrap_or_default());
        worker.restore_owner_table(&owners);
        if let Some(claims) = &claims {
            worker.restore_state(claims.load_state().await?);
        } else if let Some(manifests) = &args.manifests
            && !args.replica.leader_elect
        {
            let file = StateFile::new(&args.state, manifests);
            let state = file.load()?;
            worker.restore_owner_table(&file.owners().load()?);
            worker.restore_state(Some(state.clone()));
            tasks.spawn("owner file", file.owners().save_changes(handle.clone()));
            tasks.spawn("state file", file.save_changes(state, handle.clone()));
        }
        let quarantine = Quarantine::open(args.state.join("quarantine.json"), entries.clone());
        if let Some(claims) = &claims {
            tasks.spawn("shared quarantine", Arc::clone(claims).share_quarantine(entries, quarantine.subscribe()));
        }
        // This file is written for every change, so it is beside the socket, which is usually in memory.
        let watchdog = worker.track_crashes(quarantine, &args.socket.with_extension("step"));
        tasks.spawn("translation watchdog", watchdog.run());
        tasks.spawn_thread("pipeline", move || worker.run())?;
        let socket =
            admin::bind(&args.socket).with_context(|| format!("failed to listen on {}", args.socket.display()))?;
        let probes = listen("--metrics-listen", args.metrics_listen)?;
        if let Some(listener) = &probes {
            tracing::info!(address = %listener.local_addr()?, "serving health and metrics");
        }
        let status = listen("--status-listen", args.status_listen)?;
        if let Some(listener) = &status {
            tracing::info!(address = %listener.local_addr()?, "serving the status");
        }
        let tenants = tenant_listener(args, tasks).await?;
        Ok(Service {
            publisher,
            metrics,
            registry,
            worker: handle,
            claims,
            tasks: tasks.clone(),
            push_runtime: push_runtime.clone(),
            saved_counts,
            socket,
            probes,
            status,
            tenants,
            identity: identity.to_owned(),
            args: args.clone(),
        })
    }

    /// Serves until `shutdown` completes, and returns its error.
    pub(crate) async fn run<R: enroll::Authenticator>(
        self,
        ca: Arc<ArcSwap<Ca>>,
        authenticator: R,
        (enroll_listener, push_listener): (TcpListener, TcpListener),
        lead: Leadership,
        membership: Option<Membership>,
        shutdown: impl Future<Output = anyhow::Result<&'static str>>,
    ) -> anyhow::Result<()> {
        let Service {
            publisher,
            metrics,
            registry,
            worker,
            claims: _,
            tasks,
            push_runtime,
            saved_counts,
            socket,
            probes,
            status,
            tenants,
            identity,
            args,
        } = self;
        let (enroll_tls, push_tls) = server_certificate::slots(&ca.load(), &metrics.server_expiry)?;
        let sessions = Arc::new(Sessions::new(publisher.clone(), lead, membership, metrics.sent));
        let traffic = sessions.traffic();
        let status_view = publisher.status();
        tasks.spawn_thread("traffic views", move || traffic.run(&status_view))?;

        let api = admin::Api {
            traffic: sessions.traffic(),
            status: publisher.status(),
            watches: metrics.watches,
            registry: Arc::new(registry),
            worker,
            tasks: tasks.clone(),
            page: args.status_page,
            identity,
            previews: Arc::new(tokio::sync::Semaphore::new(1)),
            confirm_command: if args.supervised {
                format!("scalwsctl confirm --state {}", args.state.display())
            } else {
                "scalwsctl confirm".to_owned()
            },
        };
        let probe_server = probes.map(|listener| admin::serve_probes(listener, api.clone()));
        let status_server = status.map(|listener| admin::serve_status(listener, args.supervised, api.clone()));
        let tenant_server = tenants.map(|listener| admin::tenant::serve(listener, &ca, api.clone()));
        let stop = CancellationToken::new();
        let limits = accept::Limits::for_open_files(raise_open_file_limit());
        let enrollment = enroll::serve(
            enroll_listener,
            Arc::clone(&enroll_tls),
            limits.clone(),
            Arc::clone(&ca),
            authenticator,
            stop.clone().cancelled_owned(),
        );

        let push_listener = push_listener.into_std()?;
        let tls = Arc::clone(&push_tls);
        let push = async move {
            // A socket belongs to the runtime in which it is registered.
            let listener = TcpListener::from_std(push_listener)?;
            anyhow::Ok(server::serve(listener, tls, limits, sessions, std::future::pending()).await?)
        };
        // On a thread of its own, accepting a connection does not wait behind the sessions.
        let supervisor = tasks.clone();
        tasks.spawn_thread("push server", move || push_runtime.block_on(supervisor.supervise("push server", push)))?;

        let status_file = args.supervised.then(|| args.state.join("status").join("objects.json"));
        let statuses =
            status_writer::state_files::run(publisher.status(), status_file, saved_counts, metrics.state_failures);
        let renewal = server_certificate::renew(&ca, &enroll_tls, &push_tls, &metrics.server_expiry);
        // The other servers keep running during the handover, so that probes see the failure and agents are redirected.
        let servers = async {
            tokio::join!(
                tasks.supervise("enrollment server", enrollment),
                tasks.supervise("admin server", admin::serve(socket, api)),
                tasks.supervise("health check", publisher.report.check_health_periodically()),
                tasks.supervise("state files", statuses),
                tasks.supervise("server certificate", renewal),
                OptionFuture::from(status_server.map(|server| tasks.supervise("status server", server))),
                OptionFuture::from(tenant_server.map(|server| tasks.supervise("tenant API", server))),
                OptionFuture::from(probe_server.map(|server| tasks.supervise("metrics server", server))),
            )
        };
        let why = tokio::select! {
            why = shutdown => why,
            (never, ..) = servers => match never {},
        };
        stop.cancel();
        // A leftover socket is replaced at the next start.
        let _ = std::fs::remove_file(&args.socket);
        tracing::info!(reason = why?, "controller stopping");
        Ok(())
    }
}

/// Raises the soft RLIMIT_NOFILE, which container runtimes often set to 1,024, to the hard limit and returns it.
fn raise_open_file_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If this is denied, the soft limit still applies.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// Listens with a long backlog. `[::]` covers IPv4 too.
pub(super) fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    TcpListener::from_std(process::sockets::listen(address)?)
}

fn listen(flag: &str, address: Option<SocketAddr>) -> anyhow::Result<Option<TcpListener>> {
    let Some(address) = address else { return Ok(None) };
    bind(address).map(Some).with_context(|| format!("{flag} {address}: failed to listen"))
}

async fn tenant_listener(args: &Args, tasks: &Tasks) -> anyhow::Result<Option<admin::tenant::Listener>> {
    let Some(socket) = listen("--tenant-listen", args.tenant_listen)? else { return Ok(None) };
    tracing::info!(address = %socket.local_addr()?, "serving the tenant API");
    let authenticator = NamespaceAuthenticator::new(args.api_server.client().await?, tasks);
    // The API server does not verify the name when it proxies a request.
    Ok(Some(admin::tenant::Listener { socket, authenticator, certificate: Certificate::new(&args.replica.lease) }))
}

async fn open_source(args: &Args, states: &Arc<WatchStates>, tasks: &Tasks) -> anyhow::Result<Source> {
    if args.source == SourceKind::Cluster {
        let own_namespace = Some(args.replica.lease.namespace.clone());
        let settings =
            WatchSettings { own_namespace, acme_namespace: args.acme.namespace(), ..args.cluster.settings() };
        let cluster = Cluster::start(&args.api_server.connections().await?, &settings, states, tasks);
        return Ok(cluster.context("failed to start the watches")?.into());
    }
    let path = args.manifests.as_ref().context("pass --manifests DIR or --source cluster")?;
    let directory = manifests::Directory::open(path);
    Ok(directory.with_context(|| format!("failed to open the manifest directory {}", path.display()))?.into())
}
