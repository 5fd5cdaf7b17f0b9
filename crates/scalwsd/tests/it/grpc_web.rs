//! Tests the conversion of gRPC-Web for GRPCRoutes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use config::{Action, Body, FragmentBody, Kind, PathMatch, UpstreamProtocol};
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;

use crate::backend::Backend;
use crate::client::{connect, raw, within};
use crate::fixture::{Fixture, act, claims, forward_to, fragment_id, host, pool, put};

const TRAILERS: &[u8] = b"\x80\0\0\0\x0fgrpc-status:0\r\n";

async fn serve(backend: &Backend, is_grpc_route: bool) -> Fixture {
    let mut fixture = Fixture::new().await;
    fixture.members("api", &[&backend.address]);
    let mut claims = claims(&[fixture.http], "a.example", &[PathMatch::Prefix("/".to_owned())]);
    claims.grpc = is_grpc_route;
    let mut forward = forward_to("api");
    forward.options.body_bytes = Some(10);
    let body = Body::Fragment(FragmentBody { actions: vec![act(Action::Forward(forward))] });
    let route = put(Kind::Fragment, fragment_id("a.example").name, Some(claims), &body);
    fixture.commit([pool("api", UpstreamProtocol::H2), host(fixture.http, "a.example", None), route]).await;
    fixture
}

async fn call(fixture: &Fixture, http2: bool, content_type: &str, body: &str) -> (http::response::Parts, Bytes) {
    let io = TokioIo::new(connect(fixture.http).await);
    let request = Request::post("http://a.example/grpc").header("host", "a.example");
    let request = request.header("content-type", content_type).header("accept", content_type);
    let request = request.body(Full::new(Bytes::from(body.to_owned()))).unwrap();
    let response = if http2 {
        let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        within(sender.send_request(request)).await
    } else {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
        tokio::spawn(connection);
        within(sender.send_request(request)).await
    };
    let (head, body) = response.unwrap().into_parts();
    (head, within(body.collect()).await.unwrap().to_bytes())
}

#[tokio::test]
async fn a_call_reaches_the_backend_as_grpc_and_gets_the_trailers_in_its_body() {
    let backend = Backend::start("api").await;
    let fixture = serve(&backend, true).await;
    for http2 in [false, true] {
        for (content_type, sent, received) in [
            ("application/grpc-web+proto", "hello", "hello"),
            ("application/grpc-web+proto", "", ""),
            ("application/grpc-web-text+proto", "aGVsbG8=", "hello"),
        ] {
            let (head, body) = call(&fixture, http2, content_type, sent).await;
            assert_eq!(head.headers["content-type"], content_type);
            let decode = |group| STANDARD.decode(group).unwrap();
            let body =
                if content_type.contains("text") { body.chunks(4).flat_map(decode).collect() } else { body.to_vec() };
            let echo: Value = serde_json::from_slice(body.strip_suffix(TRAILERS).unwrap()).unwrap();
            assert_eq!(echo["body"], received);
            for header in [["content-type", "application/grpc"], ["te", "trailers"]] {
                assert!(echo["headers"].as_array().unwrap().contains(&header.into()), "{echo}");
            }
        }
    }
}

#[tokio::test]
async fn an_invalid_call_gets_a_grpc_status() {
    let backend = Backend::start("api").await;
    let fixture = serve(&backend, true).await;
    for (content_type, body, status) in
        [("application/grpc-web", "more than ten", "8"), ("application/grpc-web-text", "!!!!", "13")]
    {
        let (head, _) = call(&fixture, false, content_type, body).await;
        assert_eq!((head.status.as_u16(), head.headers["grpc-status"].to_str().unwrap()), (200, status), "{body}");
    }
}

#[tokio::test]
async fn other_routes_and_other_content_types_are_not_converted() {
    let backend = Backend::start("api").await;
    for (is_grpc_route, content_type) in [(false, "application/grpc-web"), (true, "application/grpc-web+json")] {
        let (_, body) = call(&serve(&backend, is_grpc_route).await, true, content_type, "hello").await;
        let echo: Value = serde_json::from_slice(&body).unwrap();
        assert!(echo["headers"].as_array().unwrap().contains(&["content-type", content_type].into()), "{echo}");
    }
}

#[tokio::test]
async fn every_one_of_many_pipelined_calls_that_fail_at_once_gets_a_response() {
    let fixture = serve(&Backend::start("api").await, true).await;
    fixture.members("api", &[]);
    let call = "POST /grpc HTTP/1.1\r\nHost: a.example\r\nContent-Type: application/grpc-web\r\nContent-Length: 0\r\n";
    let calls = format!("{call}\r\n").repeat(600) + call + "Connection: close\r\n\r\n";
    let responses = raw(fixture.http, calls.as_bytes()).await;
    assert_eq!(responses.matches("grpc-status: 14").count(), 601);
}
