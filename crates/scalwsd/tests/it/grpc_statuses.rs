//! Tests that the status of a gRPC call reaches the access log, the metrics and the traffic sample.

use bytes::Bytes;
use config::{Action, Body, FragmentBody, Kind, PathMatch, UpstreamProtocol};
use http::{HeaderMap, Request, Response};
use proxy_api::AdminClient;
use tokio::net::TcpStream;

use crate::backend::scripted;
use crate::client::{connect, within};
use crate::fixture::{Fixture, act, claims, forward_to, fragment_id, gateway_listener, pool, put};
use crate::telemetry::Log;

const GRPC: &str = "application/grpc";

/// Serves calls to `/HOW/STATUS`. `HOW` says where the status is sent, or how the response ends without one.
async fn backend(stream: TcpStream) {
    let mut connection = h2::server::handshake(stream).await.unwrap();
    while let Some(Ok((request, mut respond))) = connection.accept().await {
        tokio::spawn(async move {
            let (how, status) = request.uri().path()[1..].split_once('/').unwrap();
            let status = HeaderMap::from_iter([("grpc-status".parse().unwrap(), status.parse().unwrap())]);
            let mut response = Response::builder().header("content-type", GRPC).body(()).unwrap();
            if how == "head" {
                response.headers_mut().extend(status);
                respond.send_response(response, true).unwrap();
                return;
            }

            let mut body = respond.send_response(response, false).unwrap();
            body.send_data(Bytes::from_static(&[0; 5]), how == "end").unwrap();
            if how == "trailers" {
                body.send_trailers(status).unwrap();
            } else if how == "reset" {
                // The client sends its message once it has the response head.
                request.into_body().data().await;
                body.send_reset(h2::Reason::INTERNAL_ERROR);
            } else if how == "hang" {
                let _reset = std::future::poll_fn(|cx| body.poll_reset(cx)).await;
            }
        });
    }
}

async fn serve(fixture: &mut Fixture, change: impl FnOnce(&mut config::ForwardAction)) {
    fixture.members("api", &[&scripted(|_, stream| backend(stream)).await.0]);
    let mut claims = claims(&[fixture.http], "a.example", &[PathMatch::Prefix("/".to_owned())]);
    claims.grpc = true;
    let mut forward = forward_to("api");
    change(&mut forward);

    let body = Body::Fragment(FragmentBody { actions: vec![act(Action::Forward(forward))] });
    let route = put(Kind::Fragment, fragment_id("a.example").name, Some(claims), &body);
    fixture.commit([pool("api", UpstreamProtocol::H2), gateway_listener(fixture.http, "a.example", None), route]).await;
}

/// Makes a call and returns its response headers. The query `cancel` makes the client leave as soon as it has them.
async fn call(fixture: &Fixture, content_type: &str, target: &str) -> HeaderMap {
    let (mut sender, connection) = h2::client::handshake(connect(fixture.http).await).await.unwrap();
    tokio::spawn(connection);
    let request = Request::post(format!("http://a.example{target}")).header("content-type", content_type);
    let is_streaming = target.starts_with("/reset") || target.ends_with("?cancel");
    let (response, mut upload) = sender.send_request(request.body(()).unwrap(), !is_streaming).unwrap();
    let (head, mut body) = within(response).await.unwrap().into_parts();

    if target.ends_with("?cancel") {
        upload.send_reset(h2::Reason::CANCEL);
        return head.headers;
    }
    if is_streaming {
        upload.send_data(Bytes::from_static(&[0; 5]), true).unwrap();
    }
    while let Some(Ok(_)) = within(body.data()).await {}
    head.headers
}

fn calls(fixture: &Fixture, class: &str, status: &str) -> u64 {
    let route = r#"route_kind="Ingress",route_namespace="t",route_name="a.example",backend="t/api""#;
    fixture.metric(&format!(r#"route_grpc_calls_total{{{route},code="{class}",grpc_status="{status}"}}"#))
}

#[tokio::test]
async fn every_end_of_a_call_has_its_status_in_the_log_and_the_metrics() {
    let (mut fixture, mut log) = Log::fixture().await;
    for is_buffered in [false, true] {
        serve(&mut fixture, |forward| forward.options.buffer_response = is_buffered).await;
        for content_type in [GRPC, "application/grpc-web+proto"] {
            for (target, expected) in [
                ("/trailers/0", "OK"),
                ("/trailers/13", "INTERNAL"),
                ("/head/5", "NOT_FOUND"),
                ("/head/16", "UNAUTHENTICATED"),
                ("/trailers/17", "UNKNOWN"),
                ("/head/fine", "UNKNOWN"),
                ("/end/-", "UNKNOWN"),
                ("/reset/-", "INTERNAL"),
                ("/hang/-?cancel", "CANCELLED"),
            ] {
                call(&fixture, content_type, target).await;
                let line = log.next_json().await;
                assert!(line["status"] == 200 && line["grpc_status"] == expected, "{content_type}: {line}");
            }
        }
    }

    let counts = ["OK", "INTERNAL", "NOT_FOUND", "UNKNOWN", "CANCELLED"].map(|status| calls(&fixture, "2xx", status));
    assert_eq!(counts, [4, 8, 4, 12, 4]);
}

#[tokio::test]
async fn an_error_of_the_proxy_is_recorded_with_the_status_that_the_client_gets() {
    let (mut fixture, mut log) = Log::fixture().await;
    serve(&mut fixture, |forward| forward.timeouts.request_ms = Some(500)).await;
    call(&fixture, GRPC, "/hang/-").await;
    assert_eq!(log.next_json().await["grpc_status"], "DEADLINE_EXCEEDED");

    fixture.members("api", &[]);
    for content_type in [GRPC, "application/grpc-web"] {
        let headers = call(&fixture, content_type, "/head/0").await;
        let line = log.next_json().await;
        assert!(headers["grpc-status"] == "14" && line["grpc_status"] == "UNAVAILABLE", "{line}");
        assert_eq!(headers["x-request-id"], line["id"].as_str().unwrap());
        assert_eq!(headers["proxy-status"], r#"ingress; error=destination_unavailable; details="no_endpoints""#);
    }
    assert_eq!(calls(&fixture, "5xx", "UNAVAILABLE"), 2);
}

#[tokio::test]
async fn a_request_that_is_not_a_call_has_no_status() {
    let (mut fixture, mut log) = Log::fixture().await;
    serve(&mut fixture, |_| {}).await;
    call(&fixture, "application/json", "/trailers/13").await;
    assert!(log.next_json().await["grpc_status"].is_null());
    assert!(!fixture.worker.proxy.metrics().text().contains(r#"grpc_calls_total{route_kind="Ingress""#));
}

#[tokio::test]
async fn a_staged_rollout_sees_server_errors_but_no_client_errors() {
    let (mut fixture, mut log) = Log::fixture().await;
    serve(&mut fixture, |_| {}).await;
    let socket = fixture.dir.path().join("admin.sock");
    tokio::spawn(fixture.worker.admin().serve(scalwsd::admin::bind(&socket).unwrap()));
    let mut admin = AdminClient::connect(&socket).await.unwrap();

    for (target, expected) in [("/trailers/13", 500), ("/head/5", 200)] {
        admin.sample_traffic().await.unwrap();
        call(&fixture, GRPC, target).await;
        log.next_json().await;
        assert_eq!(admin.sample_traffic().await.unwrap().statuses, [(expected, 1)].into());
    }
}
