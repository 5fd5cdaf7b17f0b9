//! This backend for test pods echoes requests on port 8080 as `$SERVICE` and `$POD`, and drains on SIGTERM.
//!
//! It can also stand in for an authentication service: a request with `Cookie: denied-by=$SERVICE` gets 401.
//! `/bytes/N` returns N bytes instead of the echo.
//! With `$FAULT`, it misbehaves as [`Fault`] describes.

mod fault;

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use http::header::{CONNECTION, COOKIE};
use http::{HeaderMap, HeaderValue, StatusCode};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::respond;
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use fault::Fault;

/// How long idle connections stay open after SIGTERM. Closing one at once could race with a request, and no proxy may
/// retry that request if it is a POST.
const DRAIN: Duration = Duration::from_secs(2);

static DRAINING: AtomicBool = AtomicBool::new(false);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let variable = |name: &str| std::env::var(name).with_context(|| format!("the variable {name}"));
    let endpoint = Endpoint { service: variable("SERVICE")?, pod: variable("POD")? };
    let fault = Fault::from_environment()?;
    let mut terminate = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8080)).await?;
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            accepted = listener.accept() => drop(connections.spawn(serve(accepted?.0, endpoint.clone(), fault))),
            Some(_) = connections.join_next() => {}
            _ = terminate.recv() => break,
        }
    }
    drop(listener);
    DRAINING.store(true, Ordering::Relaxed);
    let _ = tokio::time::timeout(DRAIN, connections.join_all()).await;
    Ok(())
}

async fn serve(stream: TcpStream, endpoint: Endpoint, fault: Fault) {
    if fault == Fault::Reset {
        // Closing a socket with unread data resets the connection.
        let _ = stream.peek(&mut [0]).await;
        return;
    }

    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request: http::Request<_>| {
        let endpoint = endpoint.clone();
        async move {
            if let Some(response) = fault.respond(&request).await {
                return Ok(response);
            }

            if let Some(Ok(size)) = request.uri().path().strip_prefix("/bytes/").map(str::parse) {
                return Ok(http::Response::new(vec![b'x'; size].into()));
            }

            let is_denied = is_denied(request.headers(), &endpoint);
            let mut response = respond(request, &endpoint).await;
            if is_denied {
                *response.status_mut() = StatusCode::UNAUTHORIZED;
            }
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

fn is_denied(headers: &HeaderMap, endpoint: &Endpoint) -> bool {
    headers.get(COOKIE).is_some_and(|cookie| *cookie == format!("denied-by={}", endpoint.service))
}
