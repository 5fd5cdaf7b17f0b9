//! Reads and validates the `OTEL_*` environment variables.
//!
//! The SDK would ignore an invalid value silently, and does not read the variables for certificates.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use http::{HeaderName, HeaderValue, Uri};
use opentelemetry::KeyValue;
use opentelemetry_otlp::Protocol;
use opentelemetry_sdk::Resource;
use percent_encoding::percent_decode_str;

use crate::sampler::Sampler;

/// The tracing configuration of a process. It holds no header values: the SDK reads those from the environment.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Decides which traces are recorded.
    pub sampler: Sampler,
    /// The attributes of the process, including `service.name`.
    pub resource: Resource,
    /// The complete URL. For HTTP, it includes the path.
    pub(crate) endpoint: Uri,
    pub(crate) protocol: Protocol,
    /// The limit for one export, including retries.
    pub(crate) timeout: Duration,
    /// The file of CA certificates that replace the system's.
    pub(crate) ca: Option<Variable>,
    /// The files of the client certificate and its key.
    pub(crate) identity: Option<(Variable, Variable)>,
    pub(crate) queue_size: usize,
    pub(crate) batch_size: usize,
    pub(crate) batch_delay: Duration,
}

/// An environment variable with a non-empty value.
#[derive(Clone, Debug)]
pub(crate) struct Variable {
    name: String,
    pub(crate) value: String,
}

impl Variable {
    /// Returns an error that names the variable and its value.
    pub(crate) fn invalid(&self, fix: impl std::fmt::Display) -> anyhow::Error {
        anyhow!("{}={:?}: {fix}", self.name, self.value)
    }

    /// Parses comma-separated `KEY=VALUE` pairs with percent-encoded values.
    fn pairs(&self) -> Option<Vec<(&str, String)>> {
        let entries = self.value.split(',').filter(|entry| !entry.trim().is_empty());
        let pairs = entries.map(|entry| {
            let (key, value) = entry.split_once('=').filter(|(key, _)| !key.trim().is_empty())?;
            Some((key.trim(), percent_decode_str(value.trim()).decode_utf8().ok()?.into_owned()))
        });
        pairs.collect()
    }
}

struct Environment<'a>(&'a dyn Fn(&str) -> Option<String>);

impl Environment<'_> {
    fn get(&self, name: &str) -> Option<Variable> {
        let value = (self.0)(name)?.trim().to_owned();
        (!value.is_empty()).then(|| Variable { name: name.to_owned(), value })
    }

    /// Returns an exporter option. The variable for traces takes precedence over the one for all signals.
    fn exporter(&self, option: &str) -> Option<Variable> {
        self.get(&format!("OTEL_EXPORTER_OTLP_TRACES_{option}"))
            .or_else(|| self.get(&format!("OTEL_EXPORTER_OTLP_{option}")))
    }
}

impl Settings {
    /// Reads the environment of the process. `service` is the default `service.name`.
    ///
    /// Returns `None` if tracing is off. An invalid variable is logged and turns tracing off, but stops nothing else.
    pub fn from_env(service: &str) -> Option<Settings> {
        let lookup = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        Settings::read(service, &lookup).unwrap_or_else(|error| {
            tracing::error!(%error, "invalid tracing variable; tracing is off");
            None
        })
    }

    /// Reads variables through `lookup`. Returns `None` if no endpoint is set or tracing is disabled.
    ///
    /// # Errors
    /// Fails on the first value that is malformed or unsupported.
    pub fn read(service: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Result<Option<Settings>> {
        let env = Environment(lookup);
        let Some(url) = env.exporter("ENDPOINT") else { return Ok(None) };
        if one_of(env.get("OTEL_SDK_DISABLED"), &[("false", false), ("true", true)])?
            || one_of(env.get("OTEL_TRACES_EXPORTER"), &[("otlp", false), ("none", true)])?
        {
            return Ok(None);
        }
        one_of(env.exporter("COMPRESSION"), &[("none", ())])?;
        env.exporter("HEADERS").iter().try_for_each(check_headers)?;
        let protocols = [("http/protobuf", Protocol::HttpBinary), ("grpc", Protocol::Grpc)];
        let protocol = one_of(env.exporter("PROTOCOL"), &protocols)?;
        let endpoint = endpoint(&url, protocol)?;
        let ca = env.exporter("CERTIFICATE");
        let identity = match (env.exporter("CLIENT_CERTIFICATE"), env.exporter("CLIENT_KEY")) {
            (Some(certificate), None) => bail!(certificate.invalid("also set OTEL_EXPORTER_OTLP_CLIENT_KEY")),
            (None, Some(key)) => bail!("{} is set; also set OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", key.name),
            (certificate, key) => certificate.zip(key),
        };
        if let Some((_, key)) = identity.as_ref().filter(|(_, key)| key.value.contains("PRIVATE KEY")) {
            bail!("{} holds a key; expected the path of a PEM file", key.name);
        }
        let file = ca.as_ref().or(identity.as_ref().map(|(certificate, _)| certificate));
        if endpoint.scheme_str() == Some("http")
            && let Some(file) = file
        {
            bail!(file.invalid(format!("certificates need an https:// URL in {}", url.name)));
        }
        let milliseconds = |variable, default| number(variable, default).map(|ms| Duration::from_millis(ms as u64));
        Ok(Some(Settings {
            sampler: sampler(&env)?,
            resource: resource(&env, service)?,
            endpoint,
            protocol,
            timeout: milliseconds(env.exporter("TIMEOUT"), 10_000)?,
            ca,
            identity,
            queue_size: number(env.get("OTEL_BSP_MAX_QUEUE_SIZE"), 2_048)?,
            batch_size: number(env.get("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), 512)?,
            // The standard default is 5 s, but a process exits without waiting for its last batch.
            batch_delay: milliseconds(env.get("OTEL_BSP_SCHEDULE_DELAY"), 100)?,
        }))
    }
}

/// Looks up a case-insensitive value. The first choice is the default.
fn one_of<T: Copy>(variable: Option<Variable>, choices: &[(&str, T)]) -> Result<T> {
    let Some(variable) = variable else { return Ok(choices[0].1) };
    let choice = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&variable.value));
    let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
    choice.map(|(_, value)| *value).ok_or_else(|| variable.invalid(format!("expected {}", names.join(" or "))))
}

fn number(variable: Option<Variable>, default: usize) -> Result<usize> {
    let Some(variable) = variable else { return Ok(default) };
    let number = variable.value.parse().ok().filter(|number| (1..=1_000_000).contains(number));
    number.ok_or_else(|| variable.invalid("expected an integer from 1 to 1000000, without a unit"))
}

fn endpoint(url: &Variable, protocol: Protocol) -> Result<Uri> {
    if url.value.contains(['@', '?']) {
        bail!("{} has user information or a query; put credentials in OTEL_EXPORTER_OTLP_HEADERS", url.name);
    }
    let is_base = protocol != Protocol::Grpc && !url.name.contains("TRACES");
    let text = if is_base { format!("{}/v1/traces", url.value.trim_end_matches('/')) } else { url.value.clone() };
    let has_valid_port = |uri: &Uri| uri.port().is_some() || uri.authority().map(|all| all.as_str()) == uri.host();
    match text.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https"))) {
        Some(uri) if protocol == Protocol::Grpc && uri.path() != "/" => Err(url.invalid("remove the path for gRPC")),
        Some(uri) if has_valid_port(&uri) => Ok(uri),
        _ => Err(url.invalid("expected https://HOST:PORT, or http://HOST:PORT without TLS")),
    }
}

/// The error omits the value, which usually holds a token.
fn check_headers(headers: &Variable) -> Result<()> {
    let is_valid = |(name, value): &(&str, String)| {
        HeaderName::try_from(*name).is_ok() && HeaderValue::try_from(value.as_str()).is_ok()
    };
    if !headers.pairs().is_some_and(|pairs| pairs.iter().all(is_valid)) {
        bail!("{} is malformed: expected NAME=VALUE,NAME=VALUE with percent-encoded values", headers.name);
    }
    Ok(())
}

fn sampler(env: &Environment<'_>) -> Result<Sampler> {
    let samplers = [
        ("parentbased_always_on", (true, Some(1.0))),
        ("parentbased_always_off", (true, Some(0.0))),
        ("parentbased_traceidratio", (true, None)),
        ("always_on", (false, Some(1.0))),
        ("always_off", (false, Some(0.0))),
        ("traceidratio", (false, None)),
    ];
    let (parent_based, fixed) = one_of(env.get("OTEL_TRACES_SAMPLER"), &samplers)?;
    let ratio = match (fixed, env.get("OTEL_TRACES_SAMPLER_ARG")) {
        (None, Some(argument)) => {
            let ratio = argument.value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
            ratio.ok_or_else(|| argument.invalid("expected a number from 0 to 1"))?
        }
        _ => fixed.unwrap_or(1.0),
    };
    Ok(Sampler { ratio, parent_based })
}

fn resource(env: &Environment<'_>, service: &str) -> Result<Resource> {
    let version = KeyValue::new("service.version", env!("CARGO_PKG_VERSION"));
    let mut resource = Resource::builder_empty().with_service_name(service.to_owned()).with_attribute(version);
    if let Some(attributes) = env.get("OTEL_RESOURCE_ATTRIBUTES") {
        let pairs = attributes.pairs().ok_or_else(|| attributes.invalid("expected KEY=VALUE,KEY=VALUE"))?;
        resource = resource.with_attributes(pairs.into_iter().map(|(key, value)| KeyValue::new(key.to_owned(), value)));
    }
    if let Some(name) = env.get("OTEL_SERVICE_NAME") {
        resource = resource.with_service_name(name.value);
    }
    Ok(resource.build())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `NAME=VALUE` lines. `OTLP_` stands for `OTEL_EXPORTER_OTLP_`, and later lines take precedence.
    fn read(lines: &str) -> Result<Option<Settings>> {
        let lines = format!("OTLP_ENDPOINT=http://otel:4318\n{lines}").replace("OTLP_", "OTEL_EXPORTER_OTLP_");
        let lookup = |name: &str| lines.lines().rev().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
        Settings::read("default", &|name| lookup(name).map(str::to_owned))
    }

    fn valid(lines: &str) -> Settings {
        read(lines).unwrap().unwrap()
    }

    #[test]
    fn tracing_is_off_without_an_endpoint_or_when_disabled() {
        for lines in ["OTLP_ENDPOINT=", "OTEL_SDK_DISABLED=TRUE", "OTEL_TRACES_EXPORTER=none"] {
            assert!(read(lines).unwrap().is_none(), "{lines}");
        }
    }

    #[test]
    fn only_the_general_http_endpoint_gets_a_path() {
        for (lines, expected) in [
            ("", "http://otel:4318/v1/traces"),
            ("OTLP_ENDPOINT=https://[::1]/otlp/", "https://[::1]/otlp/v1/traces"),
            ("OTLP_TRACES_ENDPOINT=https://other/spans", "https://other/spans"),
            ("OTLP_PROTOCOL=http/json\nOTLP_TRACES_PROTOCOL=grpc", "http://otel:4318/"),
        ] {
            assert_eq!(valid(lines).endpoint.to_string(), expected);
        }
    }

    #[test]
    fn the_service_name_variable_overrides_the_attribute_and_the_default() {
        let attributes = "OTEL_RESOURCE_ATTRIBUTES=a=b, service.name = one%2Ctwo";
        for (lines, expected) in
            [("", "default"), (attributes, "one,two"), (&format!("{attributes}\nOTEL_SERVICE_NAME=edge"), "edge")]
        {
            assert_eq!(valid(lines).resource.get(&"service.name".into()), Some(expected.into()));
        }
    }

    #[test]
    fn each_sampler_records_its_share_of_roots_and_children() {
        // Of 100 evenly spread trace IDs: without a parent, with a sampled parent, and with an unsampled one.
        for (name, expected) in [
            ("", [100, 100, 0]),
            ("parentbased_always_off", [0, 100, 0]),
            ("parentbased_traceidratio", [25, 100, 0]),
            ("always_on", [100; 3]),
            ("always_off", [0; 3]),
            ("traceidratio", [25; 3]),
        ] {
            let sampler = valid(&format!("OTEL_TRACES_SAMPLER={name}\nOTEL_TRACES_SAMPLER_ARG=0.25")).sampler;
            let ids = || (0..100).map(|index| u128::from(u64::MAX / 200 * (2 * index + 1)));
            let count = |parent| ids().filter(|id| sampler.samples(*id, parent)).count();
            assert_eq!([None, Some(true), Some(false)].map(count), expected, "{name}");
        }
    }

    #[test]
    fn an_error_names_the_variable_the_value_and_the_fix() {
        for (lines, fix) in [
            ("OTLP_ENDPOINT=otel:4317", "https://HOST:PORT"),
            ("OTLP_TRACES_ENDPOINT=grpc://otel", "https://HOST:PORT"),
            ("OTLP_ENDPOINT=http://otel:99999", "https://HOST:PORT"),
            ("OTLP_ENDPOINT=http://otel/v1/traces\nOTLP_PROTOCOL=grpc", "remove the path"),
            ("OTLP_PROTOCOL=http/json", "http/protobuf or grpc"),
            ("OTLP_COMPRESSION=gzip", "none"),
            ("OTLP_TIMEOUT=5s", "without a unit"),
            ("OTLP_CERTIFICATE=/ca.crt", "https://"),
            ("OTLP_CLIENT_CERTIFICATE=/tls.crt", "CLIENT_KEY"),
            ("OTEL_SDK_DISABLED=1", "false or true"),
            ("OTEL_TRACES_EXPORTER=zipkin", "otlp or none"),
            ("OTEL_TRACES_SAMPLER=xray", "parentbased_traceidratio"),
            ("OTEL_TRACES_SAMPLER_ARG=NaN\nOTEL_TRACES_SAMPLER=traceidratio", "0 to 1"),
            ("OTEL_RESOURCE_ATTRIBUTES=team", "KEY=VALUE"),
            ("OTEL_BSP_MAX_QUEUE_SIZE=0", "from 1"),
        ] {
            let (name, value) = lines.lines().next().unwrap().split_once('=').unwrap();
            let error = read(lines).unwrap_err().to_string();
            assert!(error.contains(&format!("{name}={value:?}: ")) && error.contains(fix), "{error}");
        }
    }

    #[test]
    fn credentials_appear_in_no_error_or_debug_output() {
        for lines in [
            "OTLP_HEADERS=Authorization: hunter2",
            "OTLP_TRACES_HEADERS=Bearer hunter2==",
            "OTLP_HEADERS=a=hunter2%0A",
            "OTLP_ENDPOINT=https://me:hunter2@otel",
            "OTLP_ENDPOINT=https://otel/?token=hunter2",
            "OTLP_CLIENT_KEY=hunter2",
            "OTLP_CLIENT_KEY=-----BEGIN PRIVATE KEY-----hunter2\nOTLP_CLIENT_CERTIFICATE=/tls.crt",
        ] {
            let error = read(lines).unwrap_err().to_string();
            assert!(error.contains(lines.split('=').next().unwrap()) && !error.contains("hunter2"), "{error}");
        }
        assert!(!format!("{:?}", valid("OTLP_HEADERS=authorization=Bearer%20hunter2")).contains("hunter2"));
    }
}
