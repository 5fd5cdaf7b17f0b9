//! The listeners of a fleet are built from its settings.

use config::{
    AccessLogFormat, Body, CertificateName, ClientLimits, Compression, Envelope, Forwarded, Kind, ListenerBody,
    ListenerOptions, ListenerProtocol, Network, Resource, ResourceId, TlsVersions, UnknownName,
};

use crate::fleet_rules::Rules;
use crate::gateway::fleet::{FleetPorts, Port};
use crate::objects::{
    AccessLog, BackendSettings, ClientSettings, CompressionSettings, FleetProtocol, ForwardedSettings, Hsts,
    ProxySettings, TlsVersion,
};

/// Returns one listener per port, first the offered and then the `requested` ones.
pub(super) fn listeners(
    ports: &FleetPorts,
    requested: &[Port],
    rules: &Rules,
    blocked: &[Network],
    default_certificate: Option<CertificateName>,
) -> Vec<Resource> {
    let tls = &rules.settings.tls;
    let clients = rules.settings.clients;
    let options = options(rules);
    let plain = ListenerBody { options: options.clone(), ..ListenerBody::of(ListenerProtocol::Http) };
    let raw = |proxy_protocol, idle_seconds: u32| {
        let access_log = options.access_log;
        let stream_idle_ms = Some(u64::from(idle_seconds) * 1000);
        let options = ListenerOptions { proxy_protocol, access_log, stream_idle_ms, ..ListenerOptions::default() };
        ListenerBody { options, ..ListenerBody::of(ListenerProtocol::Raw) }
    };
    let tcp = raw(options.proxy_protocol.clone(), clients.stream_idle_timeout_seconds);
    let udp = raw(Default::default(), clients.udp_idle_timeout_seconds);
    // The proxy has the same default, which is therefore not sent.
    let is_changed = clients.stream_idle_timeout_seconds != ClientSettings::default().stream_idle_timeout_seconds;
    let tls_versions = versions(&tls.versions);
    let stream_idle_ms = if is_changed { tcp.options.stream_idle_ms } else { None };
    let secure = ListenerBody {
        unknown_name: UnknownName::Refuse,
        options: ListenerOptions { tls_versions, http1_only: !tls.http2, stream_idle_ms, ..options },
        ..ListenerBody::of(ListenerProtocol::Tls)
    };
    let for_ingresses =
        ListenerBody { unknown_name: unknown_name(&rules.settings), default_certificate, ..secure.clone() };
    let listener = |port @ Port { public, container, protocol, http3 }| {
        let mut body = match protocol {
            FleetProtocol::Http => plain.clone(),
            FleetProtocol::Https if Some(port) == ports.ingress_https() => for_ingresses.clone(),
            FleetProtocol::Https => secure.clone(),
            // A TLS listener refuses a connection by closing it (GEP-2643).
            FleetProtocol::Tls => ListenerBody { unknown_name: UnknownName::Close, ..secure.clone() },
            FleetProtocol::Tcp => tcp.clone(),
            FleetProtocol::Udp => udp.clone(),
        };
        body.options.blocked = blocked.to_vec();
        body.options.http3 = http3;
        body.options.tls_offloaded = ports.is_offloaded(port);
        body.options.public_port = (public != container).then_some(public);
        let id = ResourceId { kind: Kind::Listener, name: port.listener().to_name() };
        Envelope::with_body(id, Vec::new(), None, &Body::Listener(body))
    };
    ports.offered.iter().chain(requested).copied().map(listener).collect()
}

pub(super) fn unknown_name(settings: &ProxySettings) -> UnknownName {
    if settings.tls.reject_handshake { UnknownName::Refuse } else { UnknownName::Default }
}

/// Returns the options of all listeners. HSTS is among them because a trusted proxy may have terminated TLS.
fn options(Rules { settings, request_headers, response_headers, .. }: &Rules) -> ListenerOptions {
    ListenerOptions {
        proxy_protocol: settings.proxy_protocol_source_ranges.clone(),
        forwarded: forwarded(&settings.forwarded),
        clients: client_limits(settings.clients),
        backend_idle_ms: backend_idle_ms(settings.backends),
        underscores_in_headers: settings.headers.allow_underscores,
        request_headers: request_headers.literal.clone(),
        response_headers: response_headers.literal.clone(),
        computed_request_headers: request_headers.computed.clone(),
        computed_response_headers: response_headers.computed.clone(),
        hsts: hsts(settings.hsts),
        compression: compression(&settings.compression),
        access_log: match settings.access_log_format {
            AccessLog::Json => AccessLogFormat::Json,
            AccessLog::IngressNginx => AccessLogFormat::IngressNginx,
            AccessLog::None => AccessLogFormat::Off,
        },
        ..ListenerOptions::default()
    }
}

fn client_limits(settings: ClientSettings) -> ClientLimits {
    let ms = |seconds| u64::from(seconds) * 1000;
    ClientLimits {
        keep_alive_ms: ms(settings.keep_alive_timeout_seconds),
        header_ms: ms(settings.header_timeout_seconds),
        body_ms: ms(settings.body_timeout_seconds),
        send_ms: ms(settings.send_timeout_seconds),
        head_bytes: settings.max_header_bytes,
    }
}

/// Returns `None` for the default, which the proxy has too.
fn backend_idle_ms(settings: BackendSettings) -> Option<u64> {
    if settings == BackendSettings::default() {
        return None;
    }
    Some(u64::from(settings.keep_alive_timeout_seconds) * 1000)
}

fn compression(CompressionSettings { encodings, types, min_bytes }: &CompressionSettings) -> Option<Compression> {
    let is_first = |(i, encoding): &(usize, _)| !encodings[..*i].contains(encoding);
    let encodings: Vec<_> = encodings.iter().copied().enumerate().filter(is_first).map(|(_, one)| one).collect();
    (!encodings.is_empty()).then(|| Compression { encodings, types: types.clone(), min_bytes: *min_bytes })
}

fn forwarded(settings: &ForwardedSettings) -> Option<Forwarded> {
    (!settings.trusted_proxies.is_empty()).then(|| Forwarded {
        trusted: settings.trusted_proxies.clone(),
        hops: settings.trusted_hops,
        header: Some(settings.header.to_ascii_lowercase()).filter(|name| name != "x-forwarded-for"),
        address_only: settings.address_only,
        append: settings.append,
    })
}

fn hsts(hsts: Hsts) -> Option<String> {
    let subdomains = if hsts.include_subdomains { "; includeSubDomains" } else { "" };
    let preload = if hsts.preload { "; preload" } else { "" };
    hsts.enabled.then(|| format!("max-age={}{subdomains}{preload}", hsts.max_age_seconds))
}

fn versions(named: &[TlsVersion]) -> TlsVersions {
    match (named.contains(&TlsVersion::Tls12), named.contains(&TlsVersion::Tls13)) {
        (true, false) => TlsVersions::Tls12,
        (false, true) => TlsVersions::Tls13,
        _ => TlsVersions::Both,
    }
}
