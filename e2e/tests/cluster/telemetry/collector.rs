//! The collector receives OTLP over gRPC, using OpenTelemetry's own service definition.

use std::sync::Arc;

use anyhow::Result;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::sync::Mutex;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// The received spans with their service names. Holding the lock makes the collector hang.
#[derive(Clone, Default)]
pub(crate) struct Collector(pub(crate) Arc<Mutex<Vec<(String, Span)>>>);

impl Collector {
    /// Starts the server and returns its URL.
    pub(crate) async fn serve(&self) -> Result<String> {
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse()?)?;
        let url = format!("http://{}", incoming.local_addr()?);
        tokio::spawn(
            Server::builder().add_service(TraceServiceServer::new(self.clone())).serve_with_incoming(incoming),
        );
        Ok(url)
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut all = self.0.lock().await;
        for part in request.into_inner().resource_spans {
            let service = attribute(&part.resource.unwrap_or_default().attributes, "service.name");
            all.extend(part.scope_spans.into_iter().flat_map(|scope| scope.spans).map(|span| (service.clone(), span)));
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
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
