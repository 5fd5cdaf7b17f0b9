//! Serves the kubelet's probes from the supervisor, so that an overloaded worker cannot make them time out.
//!
//! `/servingz` reflects the heartbeats of the worker's runtime, and `/readyz` also fails during the drain delay.
//! After that delay, `/servingz` passes only while the worker has QUIC connections.
//! `/healthz` covers only the supervisor, which restarts a hung worker itself and keeps the sockets open meanwhile.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{Request, Response, StatusCode};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use process::sockets::Transport;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Beyond this, the oldest connection is closed. Waiting for a free slot would let idle clients fail the liveness
/// probe.
const CONNECTIONS: usize = 256;

/// What the probes report.
#[derive(Debug, Default)]
pub(super) struct Readiness {
    pub(super) is_worker_ready: AtomicBool,
    pub(super) is_terminating: AtomicBool,
}

/// Binds `port` on all IPv4 and IPv6 addresses.
pub(super) fn bind(port: u16) -> io::Result<TcpListener> {
    TcpListener::from_std(process::sockets::bind(Transport::Tcp, port)?.into())
}

/// Serves probes until the future is dropped.
pub(super) async fn serve(listener: TcpListener, readiness: Arc<Readiness>) {
    let mut connections: VecDeque<JoinHandle<_>> = VecDeque::new();
    loop {
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, repeats = true, "failed to accept a probe connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= CONNECTIONS
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
        }
        let readiness = Arc::clone(&readiness);
        let service = service_fn(move |request: Request<_>| {
            std::future::ready(Ok::<_, Infallible>(respond(request.uri().path(), &readiness)))
        });
        let mut builder = hyper::server::conn::http1::Builder::new();
        builder.keep_alive(false).max_buf_size(8192);
        connections.push_back(tokio::spawn(builder.serve_connection(TokioIo::new(stream), service)));
    }
}

fn respond(path: &str, readiness: &Readiness) -> Response<String> {
    let is_serving = readiness.is_worker_ready.load(Ordering::Relaxed);
    let is_terminating = readiness.is_terminating.load(Ordering::Relaxed);
    let (status, text) = match path {
        "/readyz" if is_terminating => (StatusCode::SERVICE_UNAVAILABLE, "terminating\n"),
        "/readyz" | "/servingz" if !is_serving => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
        "/readyz" | "/servingz" | "/healthz" => (StatusCode::OK, "ok\n"),
        _ => (StatusCode::NOT_FOUND, "not found; try /healthz, /readyz or /servingz\n"),
    };
    let mut response = Response::new(text.to_owned());
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn idle_connections_do_not_block_a_probe() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, Arc::default()));
        let mut idle = Vec::new();
        for _ in 0..=CONNECTIONS {
            idle.push(TcpStream::connect(address).await.unwrap());
        }
        let (mut probe, mut response) = (TcpStream::connect(address).await.unwrap(), String::new());
        probe.write_all(b"GET /healthz HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
        probe.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0, "the oldest connection is closed");
    }
}
