//! Sends instant-acme's HTTP requests, with bounds on their number, duration and size.

use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient, Problem};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use tokio::sync::Semaphore;

use super::error::ErrorResponse;

const CONCURRENT_REQUESTS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(30);
const BODY_BYTES_MAX: usize = 1 << 20;
/// The longest period of Let's Encrypt's rate limits.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(7 * 86_400);

/// An HTTPS client. Clones share its connections and its limit.
#[derive(Clone, Debug)]
pub(super) struct Transport {
    client: Client<HttpsConnector<HttpConnector>, BodyWrapper<Bytes>>,
    permits: Arc<Semaphore>,
}

impl Transport {
    /// Trusts the CAs in a PEM file, or else those of the system.
    pub(super) fn new(ca_bundle: Option<&Path>) -> anyhow::Result<Transport> {
        let certificates = match ca_bundle {
            Some(path) => CertificateDer::pem_file_iter(path)
                .and_then(Iterator::collect)
                .with_context(|| format!("failed to read --acme-ca-bundle {}", path.display()))?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        let source = ca_bundle.map_or_else(|| "the system's trust store".to_owned(), |path| path.display().to_string());
        ensure!(!roots.is_empty(), "{source} has no CA certificate; set --acme-ca-bundle to a PEM file that has");
        let tls = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1().build();
        let client = Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector);
        Ok(Transport { client, permits: Arc::new(Semaphore::new(CONCURRENT_REQUESTS)) })
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Error> {
        let _permit = self.permits.acquire().await;
        let url = request.uri().clone();
        let exchange = async {
            let (parts, body) = self.client.request(request).await?.into_parts();
            Ok((parts, Limited::new(body, BODY_BYTES_MAX).collect().await?.to_bytes()))
        };
        let timed_out = |_| Error::Other(format!("no response within {TIMEOUT:?}").into());
        let (mut parts, body) =
            tokio::time::timeout(TIMEOUT, exchange).await.map_err(timed_out)?.map_err(Error::Other)?;
        let status = parts.status;
        let retry_after = retry_after(&parts.headers, SystemTime::now());
        // instant-acme panics on a large value, and polls without a pause on a small one.
        parts.headers.remove(RETRY_AFTER);
        parts.headers.extend(retry_after.map(|after| (RETRY_AFTER, after.as_secs().max(1).into())));
        if status.is_success() {
            return Ok(BytesResponse { parts, body: Box::new(body) });
        }
        let problem = serde_json::from_slice::<Problem>(&body).ok().filter(|problem| problem.r#type.is_some());
        // instant-acme repeats a request whose nonce was rejected.
        let is_bad_nonce = |problem: &Problem| problem.r#type.as_deref() == Some("urn:ietf:params:acme:error:badNonce");
        if status == StatusCode::BAD_REQUEST && problem.as_ref().is_some_and(is_bad_nonce) {
            return Ok(BytesResponse { parts, body: Box::new(body) });
        }
        Err(Error::Other(Box::new(ErrorResponse { url, status, problem, retry_after })))
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        Box::pin(self.clone().send(request))
    }
}

/// Parses `Retry-After`, which is a number of seconds or a date (RFC 9110 section 10.2.3).
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let date = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();
    Some(text.parse().ok().map(Duration::from_secs).or_else(date)?.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_a_bounded_delay_or_nothing() {
        for (text, wanted) in [
            ("120", Some(120)),
            ("Thu, 01 Jan 1970 00:01:40 GMT", Some(90)),
            ("18446744073709551615", Some(604_800)),
            ("Thu, 01 Jan 1970 00:00:01 GMT", None),
            ("-1", None),
            ("soon", None),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            let now = SystemTime::UNIX_EPOCH + Duration::from_secs(10);
            assert_eq!(retry_after(&headers, now), wanted.map(Duration::from_secs), "{text}");
        }
    }
}
