//! Tests the PROXY protocol to HTTP backends. That of streams is in `streams::tcp`.

use config::{Action, ProxyProtocol, RouteAction, UpstreamProtocol};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::backend::{read_head, scripted};
use crate::client::{connect_from, send};
use crate::fixture::{Fixture, act, forward_to, fragment, host, pool};

/// Responds to each request on a connection with the first line that the connection carried.
async fn first_line(_: usize, mut stream: TcpStream) {
    let mut head = read_head(&mut stream).await;
    let line = head.lines().next().unwrap().to_owned();
    while !head.is_empty() {
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{line}", line.len());
        stream.write_all(response.as_bytes()).await.unwrap();
        head = read_head(&mut stream).await;
    }
}

#[tokio::test]
async fn a_connection_that_names_one_client_carries_no_request_of_another() {
    let mut fixture = Fixture::new().await;
    let port = fixture.http;
    fixture.members("app", &[&scripted(first_line).await.0]);
    let plain = act(Action::Forward(forward_to("app")));
    let routes =
        vec![("/", RouteAction { proxy_protocol: Some(ProxyProtocol::V1), ..plain.clone() }), ("/plain", plain)];
    let edits =
        [pool("app", UpstreamProtocol::Http1), host(port, "a.example", None), fragment(&[port], "a.example", routes)];
    fixture.commit(edits).await;
    for (client, path) in [(2, "/"), (3, "/"), (4, "/plain"), (5, "/")] {
        let mut stream = connect_from(client, port).await;
        let source_port = stream.local_addr().unwrap().port();
        let expected = match path {
            "/" => format!("proxy tcp4 127.0.0.{client} 127.0.0.1 {source_port} {port}"),
            _ => "get /plain http/1.1".to_owned(),
        };
        let reply = send(&mut stream, &format!("GET {path} HTTP/1.1\r\nHost: a.example\r\n\r\n")).await;
        assert_eq!(reply.body.to_lowercase(), expected);
    }
}
