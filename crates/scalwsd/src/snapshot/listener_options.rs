//! The options of a listener, built: whom it believes, what it adds, and what it records.

use std::sync::Arc;

use config::{AccessLogFormat, Traces};
use http::Response;
use http::header::{HeaderValue, STRICT_TRANSPORT_SECURITY};
use router::{Networks, TrustedProxies};

use crate::protocol::headers::{Changes, ForwardingOptions};
use crate::telemetry::collector::Collector;
use crate::upstream::Pools;

/// What holds for everything on a listener.
#[derive(Debug, Default)]
pub struct ListenerOptions {
    /// Peers that begin with a header of the PROXY protocol.
    pub proxy_protocol: Networks,
    /// Trusted proxies and request header changes.
    pub forwarding: ForwardingOptions,
    response_headers: Changes,
    hsts: Option<HeaderValue>,
    /// The form of its access log lines.
    pub access_log: AccessLogFormat,
    /// Where the spans of traced routes go.
    pub collector: Option<Arc<Collector>>,
}

impl ListenerOptions {
    /// Builds the options; `pools` has those that are live.
    ///
    /// # Errors
    /// Names what is no header name or value.
    pub fn build(options: &config::ListenerOptions, pools: &Pools) -> Result<ListenerOptions, String> {
        let hsts = options.hsts.as_deref().map(HeaderValue::from_str).transpose();
        let collector = |traces: &Traces| Arc::new(Collector::new(traces, pools.get(&traces.pool.to_name()).cloned()));
        Ok(ListenerOptions {
            proxy_protocol: Networks::new(&options.proxy_protocol),
            forwarding: ForwardingOptions {
                trust: TrustedProxies::new(options.forwarded.as_ref()),
                append_forwarded: options.forwarded.as_ref().is_some_and(|forwarded| forwarded.append),
                public_port: options.public_port,
                underscores: options.underscores_in_headers,
                request_headers: Changes::compile(&options.request_headers)?,
            },
            response_headers: Changes::compile(&options.response_headers)?,
            hsts: hsts.map_err(|_| "hsts: invalid header value")?,
            access_log: options.access_log,
            collector: options.traces.as_ref().map(collector),
        })
    }

    /// Changes the headers of an answer. HSTS is never sent to a client without TLS (RFC 6797 section 7.2).
    pub fn decorate<B>(&self, mut response: Response<B>, https: bool) -> Response<B> {
        let headers = response.headers_mut();
        self.response_headers.apply(headers);
        if let Some(hsts) = self.hsts.as_ref().filter(|_| https) {
            headers.entry(STRICT_TRANSPORT_SECURITY).or_insert_with(|| hsts.clone());
        }
        response
    }
}
