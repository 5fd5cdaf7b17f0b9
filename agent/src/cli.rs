//! Parses the command line and runs the agent process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::{Parser, ValueEnum};
use process::supervisor::Supervisor;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::connection::replicas::{self, Replicas};
use crate::driver::{Driver, End, Options};
use crate::status::Status;
use crate::{connection, status, volume};

/// The time between SIGTERM and SIGKILL for the worker of `--auto-restart`.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The log format.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Log {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// The scalwsd sidecar: receives pushes from a ScalWS controller, applies them and reports the result.
#[derive(Debug, Parser)]
#[command(name = "scalws-agent", version, after_help = EXAMPLES)]
struct Arguments {
    /// Remove the TLS keys from the volume and exit when the parent process dies or standard input closes. Send
    /// heartbeats if that input is a socket.
    #[arg(long)]
    supervised: bool,
    /// Run the agent in a child process, and restart it when it exits or hangs. This keeps the container running, so
    /// the pod stays ready.
    #[arg(long, conflicts_with = "supervised")]
    auto_restart: bool,
    /// This is the child process of --auto-restart.
    #[arg(long, hide = true)]
    worker: bool,
    /// IP address or DNS name of the controller. All addresses of a name are used. May be repeated.
    #[arg(long, value_name = "HOST", required = true)]
    controller: Vec<String>,
    /// Enrollment port of the controller.
    #[arg(long, value_name = "PORT", default_value_t = 9443, value_parser = clap::value_parser!(u16).range(1..))]
    enroll_port: u16,
    /// Push port of the controller.
    #[arg(long, value_name = "PORT", default_value_t = 9444, value_parser = clap::value_parser!(u16).range(1..))]
    push_port: u16,
    /// CA bundle in PEM format (ca.crt) for verifying the controller. Read at each enrollment.
    #[arg(long, value_name = "FILE")]
    ca_file: PathBuf,
    /// File with a ServiceAccount token for the audience scalws.io/agent, or the output of `scalwsctl join-token`. Read
    /// at each enrollment.
    #[arg(long, value_name = "FILE")]
    token: PathBuf,
    /// Directory shared with scalwsd. It must be memory-backed because it contains private keys.
    #[arg(long, value_name = "DIR")]
    volume: PathBuf,
    /// Unix socket of the scalwsd admin API.
    #[arg(long, value_name = "SOCKET")]
    admin: PathBuf,
    /// Name of this proxy in the log.
    #[arg(long, default_value = "agent")]
    name: String,
    /// Serve /healthz, /readyz and /metrics on this Unix socket.
    #[arg(long, value_name = "SOCKET")]
    status_socket: Option<PathBuf>,
    /// Serve /healthz, /readyz and /metrics, including the metrics of scalwsd, on this address. This endpoint is
    /// unauthenticated.
    #[arg(long, value_name = "IP:PORT")]
    metrics_listen: Option<SocketAddr>,
    /// The scalwsd binary, used to diagnose crashes [default: scalwsd in the directory of this binary].
    #[arg(long, value_name = "FILE")]
    scalwsd: Option<PathBuf>,
    /// Log format. SCALWS_LOG sets the level.
    #[arg(long, value_enum, default_value = "text")]
    log: Log,
}

const EXAMPLES: &str = "\
Examples:
  With two controller replicas and a status socket:
    scalwsctl join-token --ca-dir ca --pod proxy-0 > proxy-0.token
    scalws-agent --controller 10.0.0.1 --controller 10.0.0.2 --enroll-port 7400 --push-port 7401 \\
      --ca-file ca/ca.crt --token proxy-0.token --volume DIR --admin DIR/admin.sock \\
      --status-socket DIR/agent.sock
    curl --unix-socket DIR/agent.sock http://agent/metrics";

/// Runs `scalws-agent`.
pub fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let format = match arguments.log {
        Log::Text => process::logging::Format::Text,
        Log::Json => process::logging::Format::Json,
    };
    process::logging::start(format, "info");
    match run(&arguments) {
        Ok(code) => code,
        Err(e) => {
            tracing::error!(error = %format_args!("{e:#}"), "agent failed");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    process::hardening::disable_core_dumps().context("failed to disable core dumps")?;
    if arguments.supervised {
        process::hardening::signal_on_parent_exit(process::hardening::Signal::HUP)
            .context("failed to set the parent-death signal")?;
    } else if arguments.worker {
        process::hardening::signal_on_parent_exit(process::hardening::Signal::TERM)
            .context("failed to set the parent-death signal")?;
    }
    let directory = &arguments.volume;
    let context = || format!("cannot access volume {}; it must be a directory on tmpfs", directory.display());
    if !volume::is_in_memory(directory).with_context(context)? {
        bail!(
            "volume {} is not memory-backed; use tmpfs or ramfs, because it stores private keys",
            directory.display()
        );
    }
    // A single thread avoids cross-core handoffs while a push is applied.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if arguments.auto_restart && !arguments.worker {
        return runtime.block_on(supervise()).map(|()| ExitCode::SUCCESS);
    }
    if volume::swap::may_swap(directory) {
        tracing::warn!(
            volume = %directory.display(),
            "private keys on the volume may be swapped to disk; disable swap or mount the volume with noswap"
        );
    }
    let scalwsd = match &arguments.scalwsd {
        Some(path) => path.clone(),
        None => {
            std::env::current_exe().context("cannot find the scalwsd binary; set --scalwsd")?.with_file_name("scalwsd")
        }
    };
    let options = Options { volume: directory.clone(), admin: arguments.admin.clone(), scalwsd };
    let end = runtime.block_on(serve(arguments, &options))?;
    // The blocking read of stdin cannot be canceled.
    runtime.shutdown_background();
    match end {
        Some(End::ForgetEpoch) => {
            tracing::error!(
                "controller rejected the volume's epoch; resetting the epoch and restarting with the current configuration"
            );
            volume::forget_epoch(directory).context("failed to reset the volume's epoch")?;
            Ok(ExitCode::FAILURE)
        }
        Some(End::Restart(why)) => bail!("{why}"),
        None => Ok(ExitCode::SUCCESS),
    }
}

/// Runs the same command line as a worker until SIGTERM or SIGINT.
async fn supervise() -> anyhow::Result<()> {
    let arguments = std::iter::once("--worker".into()).chain(std::env::args_os().skip(1)).collect();
    let supervisor = Supervisor { name: "scalws-agent", arguments, stop_timeout: STOP_TIMEOUT };
    Ok(supervisor.run(&AtomicBool::default(), shutdown_signal()?).await?)
}

async fn serve(arguments: &Arguments, options: &Options) -> anyhow::Result<Option<End>> {
    let name = arguments.name.as_str();
    tracing::info!(name, volume = %options.volume.display(), "starting");
    let metrics = Arc::new(Status::default());
    if arguments.supervised || arguments.worker {
        let status = Arc::clone(&metrics);
        tokio::spawn(process::heartbeat::send(move || status.is_healthy().then(|| status.is_ready())));
    }
    if let Some(socket) = &arguments.status_socket {
        status::serve(socket, metrics.clone())
            .with_context(|| format!("cannot serve the status on {}", socket.display()))?;
    }
    if let Some(address) = arguments.metrics_listen {
        let listener = process::sockets::listen(address).and_then(TcpListener::from_std);
        let listener = listener.with_context(|| format!("failed to bind --metrics-listen {address}"))?;
        tracing::info!(address = %listener.local_addr()?, "serving health and metrics");
        status::serve_on(listener, metrics.clone(), &options.admin);
    }
    let driver = Driver::start(options, Arc::clone(&metrics))
        .with_context(|| format!("cannot open the volume {}", options.volume.display()))?;
    let (streams, opened) = mpsc::channel(1);
    let replicas = Replicas::new(arguments.replicas());
    replicas.check().await.context("failed to read the enrollment credentials")?;
    let link = connection::run(replicas, streams, metrics);
    if !arguments.supervised {
        return Ok(until_ended(driver, opened, link, shutdown_signal()?).await);
    }
    let end = until_ended(driver, opened, link, supervisor_exit()?).await;
    if end.is_none() {
        // The proxy exits with the supervisor, so the volume is never used again.
        volume::remove_keys(&options.volume).context("cannot remove the keys")?;
    }
    Ok(end)
}

/// Waits for the parent-death signal or the end of standard input.
fn supervisor_exit() -> anyhow::Result<impl Future<Output = &'static str>> {
    let mut hangup = signal(SignalKind::hangup()).context("cannot wait for SIGHUP")?;
    let mut stdin = tokio::io::stdin();
    let mut sink = tokio::io::sink();
    Ok(async move {
        tokio::select! {
            _ = tokio::io::copy(&mut stdin, &mut sink) => {}
            _ = hangup.recv() => {}
        }
        "the supervisor exited"
    })
}

/// Runs the driver and the connection until either exits or `reason` completes.
async fn until_ended(
    driver: Driver,
    opened: mpsc::Receiver<connection::Opened>,
    link: impl Future<Output = ()>,
    reason: impl Future<Output = &'static str>,
) -> Option<End> {
    tokio::select! {
        end = driver.run(opened) => Some(end),
        reason = reason => {
            tracing::info!(reason, "stopping");
            None
        }
        () = link => None,
    }
}

/// Waits for SIGTERM or SIGINT.
fn shutdown_signal() -> anyhow::Result<impl Future<Output = &'static str>> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot wait for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot wait for SIGINT")?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => "terminated",
            _ = interrupt.recv() => "interrupted",
        }
    })
}

impl Arguments {
    fn replicas(&self) -> replicas::Options {
        replicas::Options {
            hosts: self.controller.clone(),
            enroll_port: self.enroll_port,
            push_port: self.push_port,
            ca_file: self.ca_file.clone(),
            token: self.token.clone(),
        }
    }
}
