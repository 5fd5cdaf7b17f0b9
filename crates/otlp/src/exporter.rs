//! Sends batches of spans over OTLP, with gRPC or HTTP.

use anyhow::{Context, Result};
use http::{Request, Response, Uri};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use opentelemetry_http::hyper::HyperClient;
use opentelemetry_http::{Bytes, HttpClient, HttpError};
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use tonic::transport::Endpoint;
use tower::ServiceExt;

use crate::settings::Settings;
use crate::tls;

/// A client of the collector.
#[derive(Debug)]
pub struct Exporter {
    settings: Settings,
    /// Created on first use and after every failure, so that renewed certificates are read.
    client: Option<SpanExporter>,
}

impl Exporter {
    /// Creates an exporter without connecting or reading a file.
    pub fn new(settings: Settings) -> Exporter {
        Exporter { settings, client: None }
    }

    /// Sends `spans` within the timeout, and returns whether the collector accepted them. A failure is logged.
    pub async fn export(&mut self, spans: Vec<SpanData>) -> bool {
        if spans.is_empty() {
            return true;
        }
        // The SDK's timeout does not cover connecting.
        let sent = tokio::time::timeout(self.settings.timeout, self.send(spans)).await;
        let Err(error) = sent.context("timed out").flatten() else { return true };
        let endpoint = &self.settings.endpoint;
        tracing::warn!(%endpoint, %error, repeats = true, "failed to export spans; dropping them");
        false
    }

    async fn send(&mut self, spans: Vec<SpanData>) -> Result<()> {
        let client = match self.client.take() {
            Some(client) => client,
            None => {
                let settings = self.settings.clone();
                tokio::task::spawn_blocking(move || client(&settings)).await??
            }
        };
        client.export(spans).await?;
        self.client = Some(client);
        Ok(())
    }
}

fn client(settings: &Settings) -> Result<SpanExporter> {
    let Settings { endpoint, protocol, timeout, .. } = settings.clone();
    let mut tls = tls::client_config(settings)?;
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(timeout));
    let mut client = if protocol == Protocol::Grpc {
        tls.alpn_protocols = vec![b"h2".to_vec()];
        // tonic gets a placeholder, because it refuses an https:// URL unless it performs the handshake itself.
        let channel = Endpoint::from_static("http://collector").origin(endpoint.clone());
        let connector = HttpsConnector::from((tcp, tls)).map_request(move |_: Uri| endpoint.clone());
        let builder = SpanExporter::builder().with_tonic().with_channel(channel.connect_with_connector_lazy(connector));
        builder.with_protocol(protocol).with_timeout(timeout).build()?
    } else {
        let http = LoggingClient(HyperClient::new(HttpsConnector::from((tcp, tls)), timeout, None));
        let builder = SpanExporter::builder().with_http().with_http_client(http).with_endpoint(endpoint.to_string());
        builder.with_protocol(protocol).with_timeout(timeout).build()?
    };
    client.set_resource(&settings.resource);
    Ok(client)
}

/// Logs the cause of a failed request, such as an untrusted certificate. The SDK reports only "network error".
#[derive(Debug)]
struct LoggingClient(HyperClient<HttpsConnector<HttpConnector>>);

#[tonic::async_trait]
impl HttpClient for LoggingClient {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        self.0.send_bytes(request).await.inspect_err(|error| {
            let causes: Vec<_> = anyhow::Chain::new(&**error).map(ToString::to_string).collect();
            tracing::warn!(error = causes.join(": "), repeats = true, "request to the collector failed");
        })
    }
}
