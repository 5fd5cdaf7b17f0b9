//! Encodes the route metrics as OpenMetrics text. `prometheus_client` can only encode a whole registry at once.

use std::fmt::{self, Write};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use super::counters::{Counters, Histogram};
use super::index::Series;
use super::outcomes::Outcomes;

/// Bounds the memory of a scrape, and how long it occupies a thread that also serves requests.
const SERIES_PER_CHUNK: usize = 16;

struct Family {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
    write: fn(&mut String, &str, &Counters) -> fmt::Result,
}

static FAMILIES: [Family; 8] = [
    Family {
        name: "scalwsd_route_requests",
        kind: "counter",
        help: "Completed requests of an Ingress or route, by status code. 499 means that the client disconnected. \
               A stream or UDP flow counts when it begins, as 200 if it is forwarded",
        write: write_codes,
    },
    Family {
        name: "scalwsd_route_request_duration_seconds",
        kind: "histogram",
        help: "Time from receiving the request headers to the end of the response",
        write: |out, name, series| write_histogram(out, name, series, Histogram::Request),
    },
    Family {
        name: "scalwsd_route_upstream_duration_seconds",
        kind: "histogram",
        help: "Time from the first upstream attempt until the response headers or a failure, including retries",
        write: |out, name, series| write_histogram(out, name, series, Histogram::Upstream),
    },
    Family {
        name: "scalwsd_route_request_bytes",
        kind: "counter",
        help: "Bytes received in request bodies and streams",
        write: |out, name, series| writeln!(out, "{name}_total{{{}}} {}", series.labels, series.received.load(Relaxed)),
    },
    Family {
        name: "scalwsd_route_response_bytes",
        kind: "counter",
        help: "Bytes sent in response bodies and streams",
        write: |out, name, series| writeln!(out, "{name}_total{{{}}} {}", series.labels, series.sent.load(Relaxed)),
    },
    Family {
        name: "scalwsd_route_local_responses",
        kind: "counter",
        help: "Responses that the proxy generated for an Ingress or route, by reason code",
        write: |out, name, series| {
            let counts = series.used_outcomes().into_iter().flat_map(Outcomes::local_responses);
            write_reasons(out, name, series, counts, "not_live")
        },
    },
    Family {
        name: "scalwsd_route_grpc_calls",
        kind: "counter",
        help: "Completed gRPC calls, by the class of the HTTP status, such as `2xx`, and the gRPC status, such as \
               `INTERNAL`. Each also counts as a request",
        write: write_grpc_calls,
    },
    Family {
        name: "scalwsd_route_ejections",
        kind: "counter",
        help: "Endpoints of the backend that were ejected after a request of this Ingress or route, by the reason \
               of the last failure: `timeout`, `reset` or `5xx`",
        write: |out, name, series| {
            let counts = series.used_outcomes().into_iter().flat_map(Outcomes::ejections);
            write_reasons(out, name, series, counts, "timeout")
        },
    },
];

/// Encodes every family, lazily. A series that is dropped in the meantime is skipped.
pub(super) fn chunks(overflow: Arc<Counters>, active: Arc<[Weak<Series>]>) -> impl Iterator<Item = String> + Send {
    FAMILIES.iter().flat_map(move |Family { name, kind, help, write }| {
        let mut head = format!("# HELP {name} {help}.\n# TYPE {name} {kind}\n");
        let _infallible = write(&mut head, name, &overflow);
        let active = Arc::clone(&active);
        let rest = (0..active.len()).step_by(SERIES_PER_CHUNK).map(move |start| {
            let mut out = String::new();
            for series in active[start..].iter().take(SERIES_PER_CHUNK).filter_map(Weak::upgrade) {
                let _infallible = series.counters.get().map(|counters| write(&mut out, name, counters));
            }
            out
        });
        std::iter::once(head).chain(rest)
    })
}

fn write_codes(out: &mut String, name: &str, series: &Counters) -> fmt::Result {
    let mut used = series.by_code().filter(|(code, count)| *count > 0 || (series.is_overflow() && *code == "200"));
    used.try_for_each(|(code, count)| writeln!(out, "{name}_total{{{},code=\"{code}\"}} {count}", series.labels))
}

/// Writes a line for each reason. The overflow series always has one for `initial`, so that the metric exists.
fn write_reasons<'a>(
    out: &mut String,
    name: &str,
    series: &Counters,
    counts: impl Iterator<Item = (&'a str, u64)>,
    initial: &'a str,
) -> fmt::Result {
    let mut counts: Vec<_> = counts.collect();
    if series.is_overflow() && counts.iter().all(|(reason, _)| *reason != initial) {
        counts.push((initial, 0));
    }

    for (reason, count) in counts {
        writeln!(out, "{name}_total{{{},reason=\"{reason}\"}} {count}", series.labels)?;
    }
    Ok(())
}

fn write_grpc_calls(out: &mut String, name: &str, series: &Counters) -> fmt::Result {
    let mut counts: Vec<_> = series.used_outcomes().into_iter().flat_map(Outcomes::grpc_calls).collect();
    if series.is_overflow() && !counts.iter().any(|count| matches!(count, ("2xx", "OK", _))) {
        counts.push(("2xx", "OK", 0));
    }

    for (class, status, count) in counts {
        writeln!(out, "{name}_total{{{},code=\"{class}\",grpc_status=\"{status}\"}} {count}", series.labels)?;
    }
    Ok(())
}

fn write_histogram(out: &mut String, name: &str, series: &Counters, histogram: Histogram) -> fmt::Result {
    let labels = &series.labels;
    let sum_us = series.sum_us(histogram);
    let buckets @ [.., (_, total)] = series.cumulative(histogram);
    if total == 0 && !series.is_overflow() {
        return Ok(());
    }
    writeln!(out, "{name}_sum{{{labels}}} {}.{:06}", sum_us / 1_000_000, sum_us % 1_000_000)?;
    writeln!(out, "{name}_count{{{labels}}} {total}")?;
    buckets.iter().try_for_each(|(bound, count)| writeln!(out, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}"))
}
