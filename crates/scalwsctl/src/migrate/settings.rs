//! Converts the ingress-nginx ConfigMap and flags to `fleet.settings` and `tracing`, with a remark for every key.

use std::collections::{BTreeMap, BTreeSet};

use config::limits::RESPONSE_HEAD_BYTES_MAX;
use config::{ClientLimits, Network};
use serde_json::{Value, json};
use translate::objects::{CompressionSettings, ProxySettings, remove_bad_settings};
use translate::{NamespacedName, annotations};

use super::inventory::{Inventory, named};
use super::keys::{self, DIRECT, Syntax};
use super::nginx::Nginx;
use super::report::Compatibility::{self, Differs, NeedsDecision, NotChecked, Refused, Same};
use super::report::Remark;
use super::typed_keys::{self, Reading, parse_bool};
use super::{snippet, user_agents};
use crate::client::cluster::list;

const HEADERS: [(&str, &str); 2] = [("proxy-set-headers", "request"), ("add-headers", "response")];
const SHOWN_CHARS_MAX: usize = 64;
const STREAMS: [&str; 2] = ["--tcp-services-configmap", "--udp-services-configmap"];

/// Returns valid chart values for a release in `namespace`, and the remarks.
pub(super) fn convert(inventory: &Inventory, nginx: &Nginx, namespace: &str) -> (Value, Vec<Remark>) {
    let mut converter = Converter {
        input: input(inventory, nginx),
        settings: json!({}),
        converted: Vec::new(),
        malformed: BTreeMap::new(),
        remarks: Vec::new(),
    };
    if nginx.config_map.is_none() && converter.input.remove("--configmap").is_some() {
        converter.remark(NeedsDecision, "--configmap", "its value is not NAMESPACE/NAME; pass --configmap to migrate");
    } else if nginx.config_map.is_none() && nginx.workload.is_none() {
        converter.remark(NotChecked, "--configmap", "the ingress-nginx ConfigMap was not found; assuming defaults");
    }
    if nginx.workload.is_none() {
        let why = "the ingress-nginx workload was not found; the default certificate, default backend and TCP \
             services are unknown";
        converter.remark(NotChecked, "flags", why);
    }
    converter.misread_keys(&nginx.written_keys(inventory));
    for key in nginx.ambiguous_keys(inventory) {
        let why = "has no value, so the default applies here; the cluster may have \"\" instead, which --cluster reads";
        converter.remark(Differs, &key, why);
    }
    converter.plain_keys();
    converter.clients();
    converter.tls_versions();
    converter.forwarding();
    converter.header_sizes();
    converter.limits();
    converter.user_agents();
    converter.compression();
    converter.access_log();
    let tracing = converter.tracing();
    converter.default_objects(namespace);
    converter.headers(inventory);
    // `gateway::streams` converts these.
    converter.input.retain(|key, _| !STREAMS.contains(&key.as_str()));
    let watched = nginx.watched_namespace();
    if watched.is_some() {
        converter.take("--watch-namespace", "controller.watchNamespaces");
    }
    let (settings, remarks) = converter.finish();
    let mut values = json!({ "fleet": { "settings": settings } });
    if let Some(watched) = watched {
        values["controller"] = json!({ "watchNamespaces": [watched] });
    }
    if let Some(tracing) = tracing {
        values["tracing"] = tracing;
    }
    (values, remarks)
}

/// Returns the ConfigMaps that keys and flags reference.
pub(super) fn referenced_config_maps(inventory: &Inventory, nginx: &Nginx) -> Vec<NamespacedName> {
    let input = input(inventory, nginx);
    HEADERS.map(|(key, _)| key).iter().chain(&STREAMS).filter_map(|key| named(input.get(*key)?, "")).collect()
}

fn input(inventory: &Inventory, nginx: &Nginx) -> BTreeMap<String, String> {
    let mut input = nginx.keys(inventory);
    input.extend(nginx.flags.clone());
    // An empty value means unset, except where the default is a non-empty list.
    input.retain(|key, value| !value.is_empty() || key.ends_with("-locations"));
    input
}

/// Detects likely credentials, because the report may end up in CI logs.
fn names_a_credential(text: &str) -> bool {
    ["auth", "token", "secret", "key", "pass", "cookie", "sig"]
        .iter()
        .any(|word| text.to_ascii_lowercase().contains(word))
}

fn url_has_a_credential(url: &str) -> bool {
    let mut parameters = url.split(['?', '&']).skip(1).filter_map(|parameter| parameter.split_once('='));
    let authority = url.split_once("//").map_or(url, |(_, rest)| rest).split(['/', '?']).next().unwrap_or_default();
    authority.contains('@') || parameters.any(|(name, value)| names_a_credential(name) && !value.starts_with('$'))
}

struct Converter {
    /// The keys not yet processed.
    input: BTreeMap<String, String>,
    settings: Value,
    /// Each converted key and its target setting.
    converted: Vec<(&'static str, &'static str)>,
    /// What to write instead, for each key whose value does not parse.
    malformed: BTreeMap<&'static str, String>,
    remarks: Vec<Remark>,
}

impl Converter {
    fn remark(&mut self, result: Compatibility, key: &str, message: impl Into<String>) {
        self.remarks.push(Remark::new(result, key, message));
    }

    /// Adds a remark that a change to the setting at `path` answers.
    fn ask(&mut self, result: Compatibility, key: &str, path: &str, message: impl Into<String>) {
        let path = Vec::from_iter(["fleet", "settings"].into_iter().chain(path.splitn(3, '.')));
        self.remarks.push(Remark::new(result, key, message).answered_by(&path));
    }

    fn take(&mut self, key: &'static str, path: &'static str) -> Option<String> {
        self.input.remove(key).inspect(|_| self.converted.push((key, path)))
    }

    fn read(&mut self, key: &'static str, syntax: Syntax, text: &str) -> Value {
        self.malformed.extend(syntax.describe_malformed(text).map(|why| (key, why)));
        syntax.read(text)
    }

    fn is_on(&mut self, key: &'static str, path: &'static str) -> bool {
        self.take(key, path).is_some_and(|value| parse_bool(&value) == Some(true))
    }

    fn set(&mut self, path: &str, value: impl Into<Value>) {
        *path.split('.').fold(&mut self.settings, |parent, name| &mut parent[name]) = value.into();
    }

    /// Remarks on each value that does not have the effect in ingress-nginx that its author expects.
    fn misread_keys(&mut self, written: &BTreeMap<String, String>) {
        let defaults = json!(ProxySettings::default());
        for (key, text) in written {
            let path = DIRECT.iter().find(|(name, ..)| name == key).map(|(_, path, _)| *path);
            let shown = text.chars().take(SHOWN_CHARS_MAX).collect::<String>();
            let effect = match typed_keys::read(key, text) {
                Reading::AsWritten => continue,
                Reading::Instead(value) => format!("ingress-nginx reads {shown:?} as {value}, so that applies"),
                Reading::Ignored(expected) => {
                    let default = path.and_then(|path| defaults.pointer(&format!("/{}", path.replace('.', "/"))));
                    let default = default.map(|value| format!(" {value}")).unwrap_or_default();
                    format!("ingress-nginx ignores {shown:?}, which is not {expected}, so the default{default} applies")
                }
            };
            let fix = path.map_or_else(|| "correct the key and migrate again".to_owned(), |path| format!("set {path}"));
            self.remark(Differs, key, format!("{effect} here too; to change that, {fix}"));
        }
    }

    fn plain_keys(&mut self) {
        for &(key, path, form) in DIRECT {
            let Some(text) = self.take(key, path) else { continue };
            if key.starts_with("global-auth-") && url_has_a_credential(&text) {
                self.ask(
                    Refused,
                    key,
                    path,
                    format!("not printed because it may contain a credential; set {path} manually"),
                );
                continue;
            }
            let value = self.read(key, form, &text);
            self.set(path, value);
            // An annotation's difference also applies to its global default.
            let like =
                annotations::entry(key.trim_start_matches("global-")).filter(|entry| !entry.difference.is_empty());
            if keys::parse_switch(&text) != Some(false)
                && key != "service-upstream"
                && let Some(entry) = like
            {
                self.remark(Differs, key, format!("now {path}: {}", entry.difference));
            }
        }
    }

    /// Converts client address settings. ingress-nginx trusts every peer by default, which is never converted silently.
    fn clients(&mut self) {
        const TRUSTED: &str = "forwarded.trustedProxies";
        let all_headers = self.is_on("use-forwarded-headers", TRUSTED);
        let address = self.is_on("enable-real-ip", TRUSTED);
        let proxy_protocol = self.is_on("use-proxy-protocol", "proxyProtocolSourceRanges");
        let peers = self.take("proxy-real-ip-cidr", if proxy_protocol { "proxyProtocolSourceRanges" } else { TRUSTED });
        let peers = peers.unwrap_or_else(|| "0.0.0.0/0,::/0".to_owned());
        let trusts_all = keys::entries(&peers).any(|peer| peer.parse().is_ok_and(|network: Network| network.is_all()));
        if proxy_protocol {
            self.set("proxyProtocolSourceRanges", Syntax::Texts.read(&peers));
            let message = if trusts_all {
                "any peer can spoof its address; restrict proxyProtocolSourceRanges to your load balancers"
            } else {
                "only peers listed in proxyProtocolSourceRanges send the PROXY header; all others must connect \
                 without it"
            };
            self.remark(Differs, "use-proxy-protocol", message);
        }
        let key = if all_headers { "use-forwarded-headers" } else { "enable-real-ip" };
        // With the PROXY protocol, ingress-nginx reads the header only for `use-forwarded-headers`.
        if all_headers || (address && !proxy_protocol) {
            if trusts_all {
                let why = "ingress-nginx trusted every client (proxy-real-ip-cidr 0.0.0.0/0), so any client could \
                     bypass an allow list";
                let fix = "to the CIDRs of your load balancers; until then the peer's address is the client address";
                self.ask(NeedsDecision, key, TRUSTED, format!("{why}; set {TRUSTED} {fix}"));
            } else {
                self.set(TRUSTED, Syntax::Texts.read(&peers));
            }
            if !all_headers {
                self.set("forwarded.addressOnly", true);
            }
        }
    }

    fn tls_versions(&mut self) {
        let Some(text) = self.take("ssl-protocols", "tls.versions") else { return };
        let (supported, older): (Vec<_>, Vec<_>) =
            keys::entries(&text).partition(|one| ["TLSv1.2", "TLSv1.3"].contains(one));
        self.set("tls.versions", supported);
        if !older.is_empty() {
            self.remark(Differs, "ssl-protocols", "versions before TLS 1.2 are not supported (RFC 8996)");
        }
    }

    fn forwarding(&mut self) {
        if let Some(name) = self.take("load-balance", "ingress.defaults.roundRobin") {
            self.set("ingress.defaults.roundRobin", name != "ewma");
        }
        if let Some(seconds) = self.take("proxy-connect-timeout", "ingress.defaults.proxyConnectTimeoutSeconds") {
            // All three timeouts are often set to one large value; nginx also stops connecting after 75 s.
            let seconds = Syntax::Number.read(&seconds);
            self.set(
                "ingress.defaults.proxyConnectTimeoutSeconds",
                seconds.as_u64().map_or(seconds, |seconds| seconds.min(75).into()),
            );
        }
    }

    /// Converts the size limits of headers. A size outside the allowed range becomes the nearest allowed one.
    fn header_sizes(&mut self) {
        let of_request = (1024_u32, ClientLimits::HEAD_BYTES_MAX);
        let of_response = (64_u32 << 10, RESPONSE_HEAD_BYTES_MAX);
        for (key, path, syntax, (least, most)) in [
            ("large-client-header-buffers", "clients.maxHeaderBytes", Syntax::Buffers, of_request),
            ("proxy-buffer-size", "ingress.defaults.proxyBufferSizeBytes", Syntax::Size, of_response),
        ] {
            let Some(size) = self.take(key, path).map(|text| self.read(key, syntax, &text)) else { continue };
            if size.as_u64() > Some(most.into()) {
                self.remark(Differs, key, format!("now {path}, whose maximum of {most} bytes applies instead"));
            }
            self.set(path, size.as_u64().map_or(size, |bytes| bytes.clamp(least.into(), most.into()).into()));
        }
    }

    fn user_agents(&mut self) {
        const KEY: &str = "block-user-agents";
        const PATH: &str = "blockedUserAgents";
        let Some(list) = self.take(KEY, PATH) else { return };
        match user_agents::regexes(&list) {
            Ok(regexes) => self.set(PATH, regexes),
            Err(entry) => self.ask(
                Refused,
                KEY,
                PATH,
                format!("not converted, so no user agent is blocked: {entry:?} is not one nginx map key; set {PATH}"),
            ),
        }
    }

    /// Converts gzip and brotli. They share one list of types and one minimum length, so each gets the wider of both.
    fn compression(&mut self) {
        let defaults = CompressionSettings::default();
        let mut encodings = Vec::new();
        let mut types = Vec::new();
        let mut lengths = Vec::new();
        for (encoding, switch, types_key, length_key) in [
            ("br", "enable-brotli", "brotli-types", "brotli-min-length"),
            ("gzip", "use-gzip", "gzip-types", "gzip-min-length"),
        ] {
            if !self.is_on(switch, "compression.encodings") {
                continue;
            }
            encodings.push(encoding);
            types.push(self.take(types_key, "compression.types").map_or_else(
                || BTreeSet::from_iter(defaults.types.clone()),
                // nginx always compresses HTML.
                |list| keys::entries(&list).chain(["text/html"]).map(str::to_ascii_lowercase).collect(),
            ));
            lengths.extend(self.take(length_key, "compression.minBytes").map(|text| Syntax::Number.read(&text)));
        }
        if encodings.is_empty() {
            return;
        }
        self.set("compression.encodings", encodings);
        if types.first() != types.last() {
            self.remark(Differs, "gzip-types", "compression.types applies to both encodings and includes brotli-types");
        }
        let types = BTreeSet::from_iter(types.into_iter().flatten());
        if types != BTreeSet::from_iter(defaults.types) {
            self.set("compression.types", Vec::from_iter(types));
        }
        if let Some(length) = lengths.into_iter().min_by_key(Value::as_u64) {
            self.set("compression.minBytes", length);
        }
    }

    fn limits(&mut self) {
        let [rate, concurrent] =
            ["limit-req-status-code", "limit-conn-status-code"].map(|key| self.take(key, "ingress.limitStatusCode"));
        let Some(status) = rate.as_ref().or(concurrent.as_ref()) else { return };
        self.set("ingress.limitStatusCode", Syntax::Number.read(status));
        if rate.as_deref().unwrap_or("503") != concurrent.as_deref().unwrap_or("503") {
            self.remark(
                Differs,
                "limit-conn-status-code",
                "ingress.limitStatusCode applies to both rate and connection limits",
            );
        }
    }

    fn access_log(&mut self) {
        let off = ["disable-access-log", "disable-http-access-log"]
            .map(|key| self.is_on(key, "accessLogFormat"))
            .contains(&true);
        self.take("log-format-escape-json", "accessLogFormat");
        let written = self.take("log-format-upstream", "accessLogFormat");
        let own = if off { None } else { written };
        let (format, fields) = match &own {
            Some(format) if format.trim_start_matches('\'').starts_with('{') => ("JSON", "JSON with fixed field names"),
            _ => ("IngressNginx", "the default format of ingress-nginx"),
        };
        if own.is_some() {
            let message = format!(
                "nginx log formats are not interpreted; accessLogFormat: {format} applies instead, which is {fields} \
                 (docs/reference/clients.md); update your log parsers"
            );
            self.remark(Differs, "log-format-upstream", message);
        }
        self.set("accessLogFormat", if off { "None" } else { format });
    }

    /// Returns the chart's `tracing` values, if a collector is set.
    fn tracing(&mut self) -> Option<Value> {
        const HOST: &str = "otlp-collector-host";
        const RATIO: &str = "otel-sampler-ratio";
        let host = self.take(HOST, "tracing.endpoint")?;
        let port = self.take("otlp-collector-port", "tracing.endpoint").unwrap_or_else(|| "4317".to_owned());
        let sampler = self.take("otel-sampler", "tracing.sampler");
        let parent_based = self.take("otel-sampler-parent-based", "tracing.sampler");
        let ratio = self.take(RATIO, "tracing.sampleRatio").map_or(Ok(0.01), |ratio| ratio.parse::<f64>());
        let service = self.take("otel-service-name", "tracing.serviceName");
        if config::text::server_name(&host).is_err() || port.parse::<u16>().is_err() {
            let message = "not converted: expected a host name and a port; set tracing.endpoint";
            self.remarks.push(Remark::new(NeedsDecision, HOST, message).answered_by(&["tracing", "endpoint"]));
            return None;
        }
        self.remark(Differs, HOST, "now tracing.endpoint, to which the controllers also send traces of changes");
        let mut tracing = json!({ "endpoint": format!("http://{host}:{port}"), "protocol": "grpc" });
        let sampler = match sampler.as_deref() {
            Some("AlwaysOff") => "always_off",
            Some("TraceIdRatioBased") => {
                let ratio = ratio.ok().filter(|ratio| (0.0..=1.0).contains(ratio));
                if ratio.is_none() {
                    self.remark(Differs, RATIO, "expected a number from 0 to 1; tracing.sampleRatio is 0.01");
                }
                tracing["sampleRatio"] = ratio.unwrap_or(0.01).into();
                "traceidratio"
            }
            _ => "always_on",
        };
        let ignores_parent = parent_based.is_some_and(|value| parse_bool(&value) == Some(false));
        tracing["sampler"] = format!("{}{sampler}", if ignores_parent { "" } else { "parentbased_" }).into();
        if let Some(service) = service {
            tracing["serviceName"] = service.into();
        }
        Some(tracing)
    }

    fn default_objects(&mut self, namespace: &str) {
        let flag = "--default-ssl-certificate";
        let path = "tls.defaultCertificate";
        if let Some(name) = self.take(flag, path) {
            if let Some(secret) = named(&name, namespace).filter(|secret| &*secret.namespace != namespace) {
                let message = format!(
                    "now {path}; proxies serve a self-signed certificate until a ReferenceGrant in {0} allows it \
                     (--write creates one for a fleet in {1}; it needs the Gateway API's CRD). Keep namespace {0} and \
                     the Secret",
                    secret.namespace, namespace
                );
                self.remark(Differs, flag, message);
            }
            self.set(path, name);
        }
        let flag = "--default-backend-service";
        let path = "defaultBackend.serviceName";
        if let Some(name) = self.take(flag, path) {
            self.set(path, name.rsplit('/').next());
            if named(&name, "").is_none_or(|service| &*service.namespace != namespace) {
                let message = format!(
                    "{path} must be in {namespace}: deploy it there, or create an ExternalName Service for {name}"
                );
                self.ask(NeedsDecision, flag, path, message);
            }
        }
    }

    fn headers(&mut self, inventory: &Inventory) {
        for (key, side) in HEADERS {
            let Some(name) = self.input.remove(key) else { continue };
            let Some(headers) = inventory.referenced_data(&name) else {
                let message = format!("ConfigMap {name} is unavailable, so its headers are not converted");
                self.ask(NeedsDecision, key, &format!("headers.{side}"), message);
                continue;
            };
            for (name, value) in headers {
                match self.header(side, &name, &value) {
                    Ok(outcome) => self.remark(Same, key, format!("{name} {outcome}")),
                    // A backend may trust a request header because the proxy overwrote the client's.
                    Err(why) => self.ask(
                        if side == "request" { Refused } else { NeedsDecision },
                        key,
                        &format!("headers.{side}.{name}"),
                        format!("{name} is not converted: {why}"),
                    ),
                }
            }
        }
    }

    /// Converts one header, and returns what became of it.
    fn header(&mut self, side: &str, name: &str, value: &str) -> Result<String, String> {
        let is_request = side == "request";
        let Some(value) = snippet::convert_header(is_request, name, value)? else {
            return Ok("is built in".to_owned());
        };
        if value.is_empty() && !is_request {
            let hidden = list(&self.settings["headers"]["hide"]).iter().cloned().chain([name.into()]);
            self.set("headers.hide", Vec::from_iter(hidden));
            return Ok("is now in headers.hide".to_owned());
        }
        if is_request && names_a_credential(name) && !value.is_empty() && !value.starts_with('$') {
            return Err("it may be a credential; add it to headers.request manually".to_owned());
        }
        if let Some(bad) = remove_bad_settings(&mut json!({ "headers": { side: { name: value } } })).pop() {
            return Err(bad.why);
        }
        self.settings["headers"][side][name] = value.into();
        Ok(format!("is now in headers.{side}"))
    }

    fn finish(mut self) -> (Value, Vec<Remark>) {
        let converted = std::mem::take(&mut self.converted);
        let defaults = json!(ProxySettings::default());
        for bad in remove_bad_settings(&mut self.settings) {
            let field = bad.field.trim_start_matches("spec.settings.");
            let is_in_it = |path: &str| path == field || path.starts_with(&format!("{field}."));
            let mut keys: Vec<(&str, &str)> = converted.iter().copied().filter(|(_, path)| is_in_it(path)).collect();
            keys.extend(keys.is_empty().then_some((field, field)));
            let instead = match field.split('.').fold(&defaults, |parent, name| &parent[name]) {
                Value::Null => "it stays unset".to_owned(),
                default => format!("the default {default} applies instead"),
            };
            for (key, path) in keys {
                let why = self.malformed.get(key).unwrap_or(&bad.why);
                let message = format!("not converted to {field}: {why}; {instead}");
                self.ask(if bad.guards { Refused } else { NeedsDecision }, key, path, message);
            }
        }
        for (key, path) in converted {
            if self.remarks.iter().all(|remark| remark.about != key) {
                self.remark(Same, key, format!("now {path}"));
            }
        }
        for (key, value) in std::mem::take(&mut self.input) {
            match keys::unsupported(&key, &value) {
                Some((result, why)) => self.remark(result, &key, why),
                None if annotations::entry(&key).is_some() => {
                    self.remark(NeedsDecision, &key, "not converted: use the annotation of the same name")
                }
                None => self.remark(NeedsDecision, &key, "not converted: no equivalent setting"),
            }
        }
        (self.settings, self.remarks)
    }
}
