//! The collector receives OTLP over gRPC and HTTP, using OpenTelemetry's own service definition.

use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tokio::sync::Mutex;
use tonic::service::Routes;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Server, ServerTlsConfig};
use tonic::{Request, Response, Status};

/// The bearer token that the collector requires.
pub(crate) const TOKEN: &str = "canary-token-of-the-collector";

/// The received spans with their service names. Holding the lock makes the collector hang.
#[derive(Clone, Default)]
pub(crate) struct Collector(pub(crate) Arc<Mutex<Vec<(String, Span)>>>);

impl Collector {
    /// Starts the server and returns its URL.
    pub(crate) async fn serve(&self, tls: Option<ServerTlsConfig>) -> Result<String> {
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
        let url = format!("{}://{}", if tls.is_some() { "https" } else { "http" }, incoming.local_addr()?);
        let collector = self.clone();
        let over_http = move |headers: HeaderMap, body: Bytes| async move {
            let Ok(request) = ExportTraceServiceRequest::decode(body) else { return StatusCode::BAD_REQUEST };
            if collector.receive(&headers, request).await { StatusCode::OK } else { StatusCode::UNAUTHORIZED }
        };
        let routes = Routes::new(TraceServiceServer::new(self.clone())).into_axum_router();
        let routes = routes.route("/v1/traces", axum::routing::post(over_http));
        let mut server = tls.into_iter().try_fold(Server::builder().accept_http1(true), Server::tls_config)?;
        tokio::spawn(server.add_routes(routes.into()).serve_with_incoming(incoming));
        Ok(url)
    }

    /// Stores the spans, or returns `false` if the token is missing.
    async fn receive(&self, headers: &HeaderMap, request: ExportTraceServiceRequest) -> bool {
        if headers.get("authorization").is_none_or(|value| *value != format!("Bearer {TOKEN}")) {
            return false;
        }
        let mut all = self.0.lock().await;
        for part in request.resource_spans {
            let service = attribute(&part.resource.unwrap_or_default().attributes, "service.name");
            all.extend(part.scope_spans.into_iter().flat_map(|scope| scope.spans).map(|span| (service.clone(), span)));
        }
        true
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let is_accepted = self.receive(&metadata.into_headers(), request).await;
        is_accepted.then(|| Response::new(ExportTraceServiceResponse::default())).ok_or(Status::unauthenticated(""))
    }
}

/// An attribute as text; empty when it is not there.
pub(crate) fn attribute(attributes: &[KeyValue], key: &str) -> String {
    fn text(value: &Value) -> String {
        match value {
            Value::StringValue(text) => text.clone(),
            Value::ArrayValue(all) => all.values.iter().filter_map(|one| one.value.as_ref()).map(text).collect(),
            other => format!("{other:?}"),
        }
    }
    attributes
        .iter()
        .filter(|pair| pair.key == key)
        .filter_map(|pair| pair.value.as_ref()?.value.as_ref())
        .map(text)
        .collect()
}
