//! Builds a listener's options for trusted proxies, headers and telemetry.

use config::{AccessLogFormat, ClientLimits, Compression, Template};
use http::Response;
use http::header::{HeaderName, HeaderValue, SERVER, STRICT_TRANSPORT_SECURITY};
use router::{Networks, TrustedProxies};

use crate::protocol::headers::{ForwardingOptions, HeaderEdits, parse_name};

/// The runtime form of [`config::ListenerOptions`].
#[derive(Debug, Default)]
pub struct ListenerOptions {
    /// The peers that must send a PROXY protocol header.
    pub proxy_protocol: Networks,
    /// Trusted proxies and request header changes.
    pub forwarding: ForwardingOptions,
    /// Whether the UDP port with the same number serves HTTP/3.
    pub http3: bool,
    /// Client timeouts and the request head limit.
    pub clients: ClientLimits,
    /// The idle timeout of streams and UDP flows, unless it is the default.
    pub stream_idle_ms: Option<u64>,
    response_headers: HeaderEdits,
    /// The request headers that have variables.
    pub computed_request_headers: Vec<(HeaderName, Template)>,
    /// The response headers that have variables.
    pub computed_response_headers: Vec<(HeaderName, Template)>,
    hsts: Option<HeaderValue>,
    /// Response compression, if it is on.
    pub compression: Option<Compression>,
    /// The access log format.
    pub access_log: AccessLogFormat,
}

impl ListenerOptions {
    /// Builds the options.
    ///
    /// # Errors
    /// Fails if a header name or value is invalid.
    pub fn build(options: &config::ListenerOptions) -> Result<ListenerOptions, String> {
        let hsts = options.hsts.as_deref().map(HeaderValue::from_str).transpose();
        let computed = |headers: &[(String, Template)]| -> Result<Vec<_>, String> {
            headers.iter().map(|(name, value)| Ok((parse_name(name)?, value.clone()))).collect()
        };
        Ok(ListenerOptions {
            computed_request_headers: computed(&options.computed_request_headers)?,
            computed_response_headers: computed(&options.computed_response_headers)?,
            proxy_protocol: Networks::new(&options.proxy_protocol),
            forwarding: ForwardingOptions {
                trust: TrustedProxies::new(options.forwarded.as_ref()),
                blocked: Networks::new(&options.blocked),
                append_forwarded: options.forwarded.as_ref().is_some_and(|forwarded| forwarded.append),
                public_port: options.public_port,
                tls_offloaded: options.tls_offloaded,
                backend_idle_ms: options.backend_idle_ms,
                underscores: options.underscores_in_headers,
                request_headers: HeaderEdits::compile(&options.request_headers)?,
            },
            http3: options.http3,
            clients: options.clients,
            stream_idle_ms: options.stream_idle_ms,
            response_headers: HeaderEdits::compile(&options.response_headers)?,
            hsts: hsts.map_err(|_| "hsts: invalid header value")?,
            compression: options.compression.clone(),
            access_log: options.access_log,
        })
    }

    /// Applies the response header changes. `with_hsts` must be `false` without HTTPS (RFC 6797 section 7.2).
    pub fn decorate<B>(&self, mut response: Response<B>, with_hsts: bool) -> Response<B> {
        let headers = response.headers_mut();
        // As in ingress-nginx, a backend can neither reveal its software nor weaken the fleet's HSTS.
        headers.insert(SERVER, HeaderValue::from_static("scalws"));
        let hsts = if with_hsts { self.hsts.as_ref() } else { None };
        if hsts.is_some() {
            headers.remove(STRICT_TRANSPORT_SECURITY);
        }
        self.response_headers.apply_exact(headers);
        if let Some(hsts) = hsts {
            headers.entry(STRICT_TRANSPORT_SECURITY).or_insert_with(|| hsts.clone());
        }
        response
    }
}
