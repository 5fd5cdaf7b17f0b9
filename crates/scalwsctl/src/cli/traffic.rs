//! Defines the arguments of `tail` and `top`.

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::{ArgGroup, Args, ValueEnum};
use ipnet::IpNet;
use traffic_views::Filter;

use super::{Format, TargetArguments, duration, reference};

/// Arguments of `scalwsctl tail`.
#[derive(Debug, Args)]
pub struct TailArguments {
    /// An Ingress or a route, as for `why`, or namespace/NAME [default: the namespace].
    #[arg(value_name = "OBJECT", num_args = 0..=2)]
    pub object: Vec<String>,
    /// Namespace of the requests [default: the context's namespace, or `default`].
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Exit after N requests.
    #[arg(long, value_name = "N", value_parser = limit)]
    pub limit: Option<NonZeroUsize>,
    /// Exit after watching for this time, such as `30s`.
    #[arg(long = "for", value_name = "TIME", value_parser = duration)]
    pub time: Option<Duration>,
    /// Output format; `wide` adds the object and the proxy, and `json` prints one object per line.
    #[arg(short, long, value_enum, default_value_t)]
    pub output: LineFormat,
    /// The requests to show.
    #[command(flatten)]
    pub filter: FilterArguments,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

/// The output format of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs, reason = "clap would repeat them in the help")]
pub enum LineFormat {
    #[default]
    Text,
    Wide,
    Json,
}

/// Selects the requests of `scalwsctl tail`.
#[derive(Debug, Args)]
#[command(next_help_heading = "Filters (a request must pass all of them)")]
pub struct FilterArguments {
    /// HTTP statuses, classes or ranges, such as `5xx,429` or `500-504`.
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = statuses)]
    status: Vec<RangeInclusive<u16>>,
    /// Failed requests: a 5xx status, a gRPC status other than OK, or an error response of the proxy.
    #[arg(long)]
    errors: bool,
    /// Requests that took at least this time, such as `500ms`.
    #[arg(long, value_name = "TIME", value_parser = min_duration)]
    min_duration: Option<Duration>,
    /// Paths that begin with this text, such as `/api`, as the client sent them: `/caf%C3%A9` for `/café`.
    #[arg(long, value_name = "PREFIX", value_parser = path_prefix)]
    path: Option<String>,
    /// The client's address, or a range such as `10.0.0.0/8`.
    #[arg(long, value_name = "CIDR", value_parser = client)]
    client: Option<IpNet>,
    /// The request with this ID.
    #[arg(long, value_name = "ID", value_parser = request_id)]
    request_id: Option<String>,
}

impl FilterArguments {
    /// Returns the filter that the proxies apply.
    pub fn to_filter(&self) -> Filter {
        let min_duration = self.min_duration.unwrap_or_default();
        Filter {
            statuses: self.status.clone(),
            errors: self.errors,
            min_duration_ms: u64::try_from(min_duration.as_millis()).unwrap_or(u64::MAX),
            path_prefix: self.path.clone(),
            client: self.client,
            request_id: self.request_id.clone(),
        }
    }
}

/// Arguments of `scalwsctl top`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("scope").args(["object", "namespace"]).multiple(true))]
pub struct TopArguments {
    /// An Ingress or a route, as for `why`, or namespace/NAME [default: the namespace of -n, or else the agents].
    #[arg(value_name = "OBJECT", num_args = 0..=2)]
    pub object: Vec<String>,
    /// Namespace of the object [default: the context's namespace, or `default`].
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// The time that the figures of OBJECT cover, from 2s to 10m.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = window, requires = "scope")]
    pub window: Duration,
    /// Output format for OBJECT; `json` and `yaml` print once, also on a terminal.
    #[arg(short, long, value_enum, default_value_t, requires = "scope")]
    pub output: Format,
    /// The controller to query.
    #[command(flatten)]
    pub target: TargetArguments,
}

fn statuses(text: &str) -> Result<RangeInclusive<u16>, String> {
    let lowercase = text.trim().to_ascii_lowercase();
    let range = match lowercase.strip_suffix("xx") {
        Some(class) => format!("{class}00-{class}99"),
        None => lowercase,
    };
    let (first, last) = range.split_once('-').unwrap_or((&range, &range));

    match (first.parse(), last.parse()) {
        (Ok(first @ 100..=999), Ok(last @ 100..=999)) if first <= last => Ok(first..=last),
        _ => Err("expected a status, a class or a range, such as 429, 5xx or 500-504".to_owned()),
    }
}

/// A bare number would be in seconds, although it usually means milliseconds here.
fn min_duration(text: &str) -> Result<Duration, String> {
    if text.parse::<u64>().is_ok() {
        return Err("expected a duration with a unit, such as 500ms or 2s".to_owned());
    }
    duration(text)
}

/// The proxy replaces any other ID, so no request could match.
fn request_id(text: &str) -> Result<String, String> {
    if !(1..=128).contains(&text.len()) || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("expected 1 to 128 visible ASCII characters without spaces, such as order-17; \
                    the proxy replaces any other ID"
            .to_owned());
    }
    Ok(text.to_owned())
}

fn path_prefix(text: &str) -> Result<String, String> {
    if !text.starts_with('/') || text.contains('?') {
        return Err("expected the beginning of a path without a query, such as /api".to_owned());
    }
    Ok(text.to_owned())
}

fn client(text: &str) -> Result<IpNet, String> {
    let range = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    range.map_err(|_| "expected an address or a CIDR, such as 10.0.0.7 or 10.0.0.0/8".to_owned())
}

fn limit(text: &str) -> Result<NonZeroUsize, String> {
    text.parse().map_err(|_| "expected a positive number, such as 20".to_owned())
}

/// The leader reports once a second, so a shorter window could be empty.
fn window(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_secs(2)..=Duration::from_mins(10);
    let valid = duration(text).ok().filter(|time| allowed.contains(time));
    valid.ok_or_else(|| "expected a duration from 2s to 10m, such as 30s".to_owned())
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Arguments, Command};

    fn parse(line: &str) -> Result<Command, String> {
        let words = ["scalwsctl"].into_iter().chain(line.split(' '));
        Arguments::try_parse_from(words).map(|arguments| arguments.command).map_err(|error| error.to_string())
    }

    #[test]
    fn every_flag_reaches_the_filter() {
        let line = "tail --status 5XX,429 --status 301-304 --errors --min-duration 1s500ms --path /api --client ::1 \
                    --request-id abc";
        let Ok(Command::Tail(tail)) = parse(line) else { panic!("not tail") };
        let expected = Filter {
            statuses: vec![500..=599, 429..=429, 301..=304],
            errors: true,
            min_duration_ms: 1_500,
            path_prefix: Some("/api".to_owned()),
            client: Some("::1/128".parse().unwrap()),
            request_id: Some("abc".to_owned()),
        };
        assert_eq!(tail.filter.to_filter(), expected);
    }

    #[test]
    fn an_invalid_value_is_named_with_an_example() {
        let cases: [(&str, &[&str]); 8] = [
            ("tail --status", &["5x", "xx", "0xx", "55xx", "99", "1000", "504-500", "500-", "4xx-5xx", "é"]),
            ("tail --min-duration", &["fast", "25h", "500"]),
            ("tail --request-id", &["", "é", &"a".repeat(129)]),
            ("tail --path", &["api", "/api?id=1"]),
            ("tail --client", &["10.0.0", "10.0.0.0/33", "host"]),
            ("tail --limit", &["0", "all"]),
            ("tail --for", &["ever"]),
            ("top ns/shop --window", &["1s", "11m"]),
        ];
        for (flag, values) in cases {
            for value in values {
                let error = parse(&format!("{flag} {value}")).unwrap_err();
                assert!(error.contains(&format!("'{value}'")) && error.contains("such as"), "{error}");
            }
        }
    }

    #[test]
    fn a_request_id_is_accepted_only_if_the_proxy_keeps_it() {
        assert!(request_id(&"\"".repeat(128)).is_ok());
        assert!(request_id("my id").is_err());
    }

    #[test]
    fn the_flags_of_top_need_an_object_or_a_namespace() {
        for line in ["top", "top -n shop", "top ingress/web -n shop"] {
            assert!(parse(line).is_ok(), "{line}");
        }
        for flag in ["-o json", "--window 5s"] {
            assert!(parse(&format!("top -n shop {flag}")).is_ok(), "{flag}");
            assert!(parse(&format!("top {flag}")).unwrap_err().contains("OBJECT"), "{flag}");
            assert!(parse(&format!("top ingress/web {flag}")).is_ok(), "{flag}");
        }
    }
}
