//! Imitates the broken applications of the debugging guide.

use std::time::Duration;

use anyhow::{Result, bail};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use serde_json::json;

const SLOW: Duration = Duration::from_millis(1_500);
const ISSUER: &str = "https://id.example.com";

/// The value of `$FAULT`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// Resets each connection once a request arrives.
    Reset,
    /// Responds late.
    Slow,
    /// Fails every gRPC call with `INTERNAL`.
    Grpc,
    /// Is an OpenID provider that knows another client secret.
    Provider,
}

impl Fault {
    pub(crate) fn from_environment() -> Result<Fault> {
        Ok(match std::env::var("FAULT").unwrap_or_default().as_str() {
            "" => Fault::None,
            "reset" => Fault::Reset,
            "slow" => Fault::Slow,
            "grpc" => Fault::Grpc,
            "provider" => Fault::Provider,
            other => bail!("FAULT is {other:?}; set it to reset, slow, grpc or provider"),
        })
    }

    /// Returns the response that replaces the echo, if there is one.
    pub(crate) async fn respond(self, request: &Request<Incoming>) -> Option<Response<Full<Bytes>>> {
        match self {
            Fault::None | Fault::Reset => None,
            Fault::Slow => {
                // sleep: the delay is the fault.
                tokio::time::sleep(SLOW).await;
                None
            }
            Fault::Grpc => Some(internal_error()),
            Fault::Provider => Some(provider(request.uri().path())),
        }
    }
}

fn internal_error() -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response.headers_mut().insert("grpc-status", HeaderValue::from_static("13"));
    response
}

fn provider(path: &str) -> Response<Full<Bytes>> {
    if path == "/.well-known/openid-configuration" {
        let metadata = json!({
            "issuer": ISSUER,
            "authorization_endpoint": format!("{ISSUER}/authorize"),
            "token_endpoint": format!("{ISSUER}/token"),
            "jwks_uri": format!("{ISSUER}/keys"),
        });
        return Response::new(metadata.to_string().into());
    }

    // RFC 6749 section 5.2.
    let mut response = Response::new(json!({"error": "invalid_client"}).to_string().into());
    *response.status_mut() = StatusCode::UNAUTHORIZED;
    response
}
