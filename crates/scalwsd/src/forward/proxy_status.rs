//! Adds the request ID and a `Proxy-Status` (RFC 9209) to an error of the proxy.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use router::Reason;

use crate::protocol::headers::{X_REQUEST_ID, new_request_id};
use crate::telemetry::RequestRecord;

const PROXY_STATUS: HeaderName = HeaderName::from_static("proxy-status");
/// The headers that [`describe_error`] sets.
pub(super) const ERROR_HEADERS: [HeaderName; 2] = [X_REQUEST_ID, PROXY_STATUS];

/// The name of the intermediary. It is not that of the product, which a fleet or a route may hide.
const INTERMEDIARY: &str = "ingress";

/// Sets the [`ERROR_HEADERS`]. `status` is that of the error, even if an error page is sent with another one.
pub fn describe_error(headers: &mut HeaderMap, record: &mut RequestRecord, reason: Reason, status: StatusCode) {
    headers.insert(X_REQUEST_ID, record.id.get_or_insert_with(new_request_id).clone());

    if let Some(Ok(value)) = proxy_status(reason, status).map(HeaderValue::try_from) {
        headers.insert(PROXY_STATUS, value);
    }
}

/// Returns the field value, or `None` if the error is the backend's.
fn proxy_status(reason: Reason, status: StatusCode) -> Option<String> {
    let without_code = |error: &str| Some(format!("{INTERMEDIARY}; error={error}"));
    let with_code = |error: &str| Some(format!("{INTERMEDIARY}; error={error}; details=\"{}\"", reason.code()));

    match reason {
        Reason::ErrorPage => None,

        // A 4xx says no more than its status, so that a client cannot tell a protected path from a missing one.
        _ if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => without_code("http_request_denied"),
        _ if status.is_client_error() => without_code("http_request_error"),

        // The code would name the policy that has refused or failed, or confirm that a flood has an effect.
        Reason::TlsOnly
        | Reason::ClientCertificate
        | Reason::Address
        | Reason::Rate
        | Reason::Concurrent
        | Reason::Basic
        | Reason::External
        | Reason::Jwt
        | Reason::Oidc
        | Reason::Rule => without_code("http_request_denied"),
        Reason::ExternalError
        | Reason::JwtError
        | Reason::OidcError
        | Reason::SharedHost
        | Reason::BasicBusy
        | Reason::Overloaded => without_code("proxy_internal_error"),

        Reason::BadRequest
        | Reason::Misdirected
        | Reason::BodyTooLarge
        | Reason::ClientTimeout
        | Reason::NoHost
        | Reason::NoRoute
        | Reason::RegexBudget
        | Reason::Redirect
        | Reason::Preflight
        | Reason::AcmeChallenge
        | Reason::HealthCheck => without_code("proxy_internal_response"),

        Reason::NoBackend => with_code("destination_not_found"),
        Reason::UpstreamConnect if status == StatusCode::GATEWAY_TIMEOUT => with_code("connection_timeout"),
        Reason::NoEndpoints | Reason::UpstreamConnect => with_code("destination_unavailable"),
        Reason::UpstreamTimeout => with_code("http_response_timeout"),
        Reason::UpstreamError => with_code("http_protocol_error"),
        Reason::Loop => with_code("proxy_loop_detected"),
        Reason::NotLive => with_code("proxy_configuration_error"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_4xx_is_the_same_for_every_reason() {
        for status in (400..500).map(|status| StatusCode::from_u16(status).unwrap()) {
            for reason in Reason::ALL.into_iter().filter(|reason| *reason != Reason::ErrorPage) {
                assert_eq!(proxy_status(reason, status), proxy_status(Reason::NoHost, status), "{reason:?}");
            }
        }
    }

    #[test]
    fn the_reference_has_the_value_for_every_5xx() {
        let page = include_str!("../../../../docs/reference/reason-codes.md");
        let section = page.split("\n## ").find(|section| section.starts_with("Proxy-Status")).unwrap();

        for reason in Reason::ALL {
            let Some(value) = proxy_status(reason, StatusCode::BAD_GATEWAY) else { continue };
            let code = format!("`{}`", reason.code());
            let mut rows = section.lines().filter(|line| line.starts_with("| 5xx |"));
            let row = rows.clone().find(|row| row.contains(&code)).or_else(|| rows.next_back()).unwrap();

            let error = value.strip_prefix("ingress; error=").unwrap().split(';').next().unwrap();
            assert!(row.contains(&format!("`{error}`")), "{value} is not in {row}");
            assert_eq!(row.ends_with("| yes |"), value.contains("details"), "{row}");
        }
    }
}
