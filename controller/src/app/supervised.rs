//! The controller as a child of `scalwsctl up`: authority, tokens and the end come over standard input, and there is no other.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use arc_swap::ArcSwap;
use pki::{AgentIdentity, Ca, FleetId};
use push::grpc::enroll;
use push::server_session::Role;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};
use zeroize::Zeroizing;

use crate::app::service::Service;
use crate::args::Args;
use crate::auth::descriptor::{CaPem, Descriptor};
use crate::hub::Hub;
use crate::leader::election::Term;
use crate::leader::epoch::{Counter, Epochs};
use crate::leader::leadership::Lead;

/// How long the supervisor may take to answer for a token.
const REDEEM: Duration = Duration::from_secs(5);

/// Runs until a signal, the end of the supervisor, or a fault.
pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    process::hardening::signal_on_parent_exit(process::hardening::Signal::TERM)
        .context("the end of the supervisor cannot be followed")?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("no runtime")?;
    let (ended, input_ended) = oneshot::channel();
    let (authority, descriptor) = Descriptor::start(io::stdin(), Box::new(io::stdout()), move || {
        // Nobody listens when the process is ending already.
        let _ = ended.send(());
    })
    .context("standard input")?;
    runtime.block_on(serve(args, authority, descriptor, async move {
        // An error is a sender that is gone: the reader ended either way.
        let _ = input_ended.await;
    }))
}

async fn serve(
    args: &Args,
    authority: CaPem,
    descriptor: Arc<Descriptor>,
    input_ended: impl Future<Output = ()>,
) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("signals")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("signals")?;
    let authority = Ca::from_pem(&authority.certificate, &authority.key).context("the supervisor's authority")?;
    let authority = Arc::new(ArcSwap::from_pointee(authority));

    // The epoch is raised before anything is served.
    let counter = Counter::new(&args.state);
    let epoch = counter.raise(0).context("the epoch")?;
    let service = Service::start(args, epoch).await?;
    let loopback = || TcpListener::bind(("127.0.0.1", 0));
    let enroll = loopback().await.context("no port for enrollment")?;
    let push = loopback().await.context("no port for the push")?;
    descriptor.announce(enroll.local_addr()?.to_string(), push.local_addr()?.to_string()).context("standard output")?;
    tracing::info!(epoch, "controller started");

    let authenticator = SupervisorAuthenticator { descriptor, hub: Arc::clone(&service.hub) };
    // Without a cluster there is no other controller.
    service.hub.metrics().leading(true);
    let lead = Lead {
        role: watch::Sender::new(Role::Leading),
        term: Arc::new(Term::endless()),
        epochs: Epochs::Counter(counter),
        heartbeat_ms: None,
    };
    let ended = async {
        tokio::select! {
            _ = terminate.recv() => "asked to stop",
            _ = interrupt.recv() => "interrupted",
            () = input_ended => "the supervisor is gone",
        }
    };
    service.run(authority, authenticator, (enroll, push), lead, None, async { Ok(ended.await) }).await
}

/// Asks the supervisor whose token it is.
struct SupervisorAuthenticator {
    descriptor: Arc<Descriptor>,
    hub: Arc<Hub>,
}

impl enroll::Authenticator for SupervisorAuthenticator {
    async fn authenticate(&self, token: Zeroizing<String>) -> Option<AgentIdentity> {
        let answer = tokio::time::timeout(REDEEM, self.descriptor.redeem(&token)).await;
        let agent = match answer {
            Ok(Ok(Some(redeemed))) => {
                let fleet = FleetId::new(&redeemed.fleet.namespace, &redeemed.fleet.name);
                AgentIdentity::new(fleet, &redeemed.pod, &redeemed.uid)
                    .inspect_err(|error| tracing::error!(%error, "the supervisor names an agent that cannot be"))
                    .ok()
            }
            Ok(Ok(None)) => None,
            Ok(Err(error)) => {
                tracing::warn!(%error, "a token could not be checked");
                None
            }
            Err(_) => {
                tracing::warn!("the supervisor took too long to check a token");
                None
            }
        };
        self.hub.metrics().enrollment(if agent.is_some() { "enrolled" } else { "refused" });
        agent
    }
}
