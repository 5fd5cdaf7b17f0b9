//! This backend for test pods echoes requests on port 8080 as `$SERVICE` and `$POD`, and drains on SIGTERM.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use http::HeaderValue;
use http::header::CONNECTION;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::respond;
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

/// How long idle connections stay open after SIGTERM. Closing one at once could race with a request, and no proxy may
/// retry that request if it is a POST.
const DRAIN: Duration = Duration::from_secs(2);

static DRAINING: AtomicBool = AtomicBool::new(false);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let variable = |name: &str| std::env::var(name).with_context(|| format!("the variable {name}"));
    let endpoint = Endpoint { service: variable("SERVICE")?, pod: variable("POD")? };
    let mut terminate = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8080)).await?;
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            accepted = listener.accept() => drop(connections.spawn(serve(accepted?.0, endpoint.clone()))),
            Some(_) = connections.join_next() => {}
            _ = terminate.recv() => break,
        }
    }
    drop(listener);
    DRAINING.store(true, Ordering::Relaxed);
    let _ = tokio::time::timeout(DRAIN, connections.join_all()).await;
    Ok(())
}

async fn serve(stream: TcpStream, endpoint: Endpoint) {
    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request| {
        let endpoint = endpoint.clone();
        async move {
            let mut response = respond(request, &endpoint).await;
            if DRAINING.load(Ordering::Relaxed) {
                response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(response)
        }
    });
    // Client disconnects are expected.
    let _ =
        auto::Builder::new(TokioExecutor::new()).serve_connection_with_upgrades(TokioIo::new(stream), service).await;
}
