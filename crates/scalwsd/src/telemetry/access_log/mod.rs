//! Defines the entries of the access log and formats them.

mod json_format;
mod nginx_format;
mod writer;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use config::AccessLogFormat;
use http::{HeaderName, HeaderValue};
use serde::{Serialize, Serializer};

use super::{FailedAttempt, GrpcStatus, Metrics};
use crate::clock::rfc3339;
use json_format::JsonLine;
pub use json_format::{FIELDS, Fields};
use nginx_format::NginxLine;
use writer::Writer;

/// The buffer capacity for a typical line.
const LINE_CAPACITY: usize = 768;
/// The maximum characters of a client-supplied field.
const TEXT_MAX: usize = 1024;

/// The output of the access log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Destination {
    /// Disabled.
    Off,
    /// Standard output.
    #[default]
    Stdout,
    /// A file, appended to.
    File(PathBuf),
}

impl FromStr for Destination {
    type Err = std::convert::Infallible;
    fn from_str(text: &str) -> Result<Destination, Self::Err> {
        Ok(match text {
            "off" => Destination::Off,
            "stdout" => Destination::Stdout,
            path => Destination::File(path.into()),
        })
    }
}

/// The entry for a request, a stream or a UDP flow. Every format escapes text, which prevents log injection.
#[derive(Debug, Default)]
pub struct Line<'a> {
    /// The start time.
    pub time: Time,
    /// The client.
    pub client: Option<Client>,
    /// The trusted proxy that reported the client address.
    pub peer: Option<Client>,
    /// The listener's port.
    pub port: u16,
    /// `HTTP/1.0`, `HTTP/1.1`, `HTTP/2.0`, or `TCP`, `TLS` or `UDP` for a stream.
    pub protocol: &'a str,
    /// Whether the client used TLS, possibly to a load balancer.
    pub tls: bool,
    /// The request method.
    pub method: &'a str,
    /// The HTTP authority; empty if the request was invalid.
    pub host: &'a str,
    /// The path and query as received, truncated to 1,024 characters.
    pub target: &'a str,
    /// The response status.
    pub status: u16,
    /// The status of a gRPC call.
    pub grpc_status: Option<GrpcStatus>,
    /// Response body bytes sent.
    pub bytes: u64,
    /// Request body bytes read.
    pub request_bytes: u64,
    /// Milliseconds from the request head to the end of the response.
    pub duration_ms: f64,
    /// Milliseconds from the first upstream attempt to the response head or a failure.
    pub upstream_ms: Option<f64>,
    /// The `X-Request-ID` sent upstream, or with an error of the proxy.
    pub id: &'a str,
    /// The fragment of the matched route.
    pub fragment: Option<String>,
    /// The selected Service, as `namespace/name`.
    pub service: Option<&'a str>,
    /// The member of the last attempt.
    pub member: Option<String>,
    /// The number of attempts; omitted without retries.
    pub tries: u32,
    /// The attempts of a request before the last one.
    pub earlier_attempts: &'a [FailedAttempt],
    /// The reason code of a response that the proxy generated.
    pub reason: Option<&'static str>,
    /// The user of an OIDC login.
    pub subject: Option<&'a str>,
    /// The explanation of such a response or of an error.
    pub why: Option<&'a str>,
    /// `false` if the response was aborted.
    pub complete: bool,
    /// The `User-Agent`, truncated to 1,024 characters.
    pub agent: &'a str,
    /// The values of [`AccessLog::headers`].
    pub headers: &'a [Option<HeaderValue>],
    /// The `Referer`; only in the ingress-nginx format.
    pub referer: &'a str,
    /// The size of the request head in HTTP/1.1 encoding; only in the ingress-nginx format.
    pub head_bytes: u64,
}

/// A timestamp that serializes as RFC 3339.
#[derive(Clone, Copy, Debug)]
pub struct Time(pub SystemTime);

impl Default for Time {
    fn default() -> Time {
        Time(UNIX_EPOCH)
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&rfc3339(self.0))
    }
}

/// A client or proxy address.
#[derive(Clone, Copy, Debug)]
pub struct Client {
    /// The IP address.
    pub address: IpAddr,
    /// The source port; unknown if the address came from a header.
    pub port: Option<u16>,
}

impl From<SocketAddr> for Client {
    fn from(socket: SocketAddr) -> Client {
        Client { address: socket.ip().to_canonical(), port: Some(socket.port()) }
    }
}

impl Serialize for Client {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.port {
            Some(port) => serializer.collect_str(&SocketAddr::new(self.address, port)),
            None => serializer.collect_str(&self.address),
        }
    }
}

/// Converts a duration to milliseconds with microsecond precision.
pub fn milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

/// Truncates text to the field length limit.
pub fn truncate(text: &str) -> &str {
    match (text.len() > TEXT_MAX).then(|| text.char_indices().nth(TEXT_MAX)).flatten() {
        Some((at, _)) => text.get(..at).unwrap_or_default(),
        None => text,
    }
}

/// A cloneable handle to the access log writer.
#[derive(Clone, Debug)]
pub struct AccessLog {
    writer: Option<Writer>,
    fields: Fields,
    metrics: Arc<Metrics>,
}

impl AccessLog {
    /// Opens the destination and starts the writer.
    ///
    /// # Errors
    /// Fails if the file cannot be opened.
    pub fn open(destination: &Destination, fields: Fields, metrics: Arc<Metrics>) -> io::Result<AccessLog> {
        let out: Box<dyn Write + Send> = match destination {
            Destination::Off => return Ok(AccessLog { writer: None, fields, metrics }),
            Destination::Stdout => Box::new(io::stdout()),
            Destination::File(path) => Box::new(OpenOptions::new().create(true).append(true).open(path)?),
        };
        Ok(AccessLog { writer: Some(Writer::start(out)?), fields, metrics })
    }

    /// Returns whether the log is enabled.
    pub fn is_on(&self) -> bool {
        self.writer.is_some()
    }

    /// Returns the request headers that JSON lines include.
    pub fn headers(&self) -> &[HeaderName] {
        &self.fields.headers
    }

    /// Queues a line. If the queue is full, the line is dropped and counted.
    pub fn log(&self, line: &Line<'_>, format: AccessLogFormat) {
        let Some(writer) = &self.writer else { return };
        let mut bytes = Vec::with_capacity(LINE_CAPACITY);
        let is_formatted = match format {
            AccessLogFormat::Json => serde_json::to_writer(&mut bytes, &JsonLine(line, &self.fields)).is_ok(),
            AccessLogFormat::IngressNginx => write!(bytes, "{}", NginxLine(line)).is_ok(),
            AccessLogFormat::Off => return,
        };
        bytes.push(b'\n');
        if !(is_formatted && writer.push(&bytes)) {
            self.metrics.log_lines_dropped.inc();
        }
    }

    /// Blocks until the queued lines are written, or for one second.
    pub fn flush(&self) {
        self.writer.iter().for_each(|writer| writer.flush(Duration::from_secs(1)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_of_a_client_can_break_a_line_or_forge_a_field() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let log = AccessLog::open(&Destination::File(path.clone()), Fields::ALL, Arc::default()).unwrap();
        let evil = "x\"}\n{\"status\":200,\u{2028}\u{7f}\r\0";
        log.log(
            &Line { target: evil, host: evil, agent: evil, method: evil, why: Some(evil), ..Line::default() },
            AccessLogFormat::Json,
        );
        log.log(&Line { status: 404, ..Line::default() }, AccessLogFormat::Json);
        log.writer.unwrap().flush(Duration::from_secs(60));
        let text = std::fs::read_to_string(&path).unwrap();
        let lines: Vec<serde_json::Value> = text.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
        assert_eq!(lines.len(), 2);
        assert_eq!((&lines[0]["target"], &lines[0]["status"]), (&evil.into(), &0.into()));
        assert_eq!(lines[1]["status"], 404);
    }

    #[test]
    fn truncation_respects_character_boundaries() {
        let long = "ü".repeat(TEXT_MAX + 1);
        assert_eq!(truncate(&long).chars().count(), TEXT_MAX);
        assert_eq!(truncate("short"), "short");
    }
}
