//! Runs the clients and the backend over HTTP/1.1 keep-alive connections on loopback.

use std::convert::Infallible;

use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

const CONNECTIONS: usize = 8;

/// Starts a server that always returns 200, and returns its address.
pub(crate) async fn backend() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let response = service_fn(|_| async { Ok::<_, Infallible>(Response::new("ok".to_owned())) });
            tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), response));
        }
    });
    address
}

/// Sends the requests and asserts that they reach the backend, because denials would skew the result.
pub(crate) async fn clients(port: u16, requests: Vec<Request<String>>) {
    let shares = requests.chunks(requests.len().div_ceil(CONNECTIONS));
    futures_util::future::join_all(shares.map(|share| client(port, share))).await;
}

async fn client(port: u16, requests: &[Request<String>]) {
    let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    for request in requests {
        sender.ready().await.unwrap();
        let response = sender.send_request(request.clone()).await.unwrap();
        assert_eq!(response.collect().await.unwrap().to_bytes(), "ok");
    }
}
