//! One edit must produce one trace that ends with the slowest ACK, and a hung collector must block nothing.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use opentelemetry_proto::tonic::trace::v1::Span;
use proto::v1::Hello;
use testkit::until;
use tokio::sync::Mutex;

use crate::telemetry::collector::attribute;
use crate::telemetry::fake_agent;
use crate::telemetry::fixture::{LIMIT, TelemetryFixture};

/// The fake `agent-1` reports no timings, like an agent that predates tracing.
const OF_A_ROUTE: &str = "\
scalws-controller change Ingress/team/app-0
  scalws-controller translate
  scalws-controller push scalws/default configuration
    scalws-controller publish
    scalws-controller deliver agent-0
      scalws-controller queue
      scalws-controller send
        scalws-agent apply agent-0
          scalws-agent journal
          scalws-agent reload
          scalws-agent read_back
    scalws-controller deliver agent-1
      scalws-controller queue
      scalws-controller send
";
const OF_AN_ENDPOINT: &str = "\
scalws-controller change EndpointSlice/team/app-0-1
  scalws-controller translate
  scalws-controller push scalws/default members
    scalws-controller publish
    scalws-controller deliver agent-0
      scalws-controller queue
      scalws-controller send
        scalws-agent apply agent-0
    scalws-controller deliver agent-1
      scalws-controller queue
      scalws-controller send
";

fn times(span: &Span) -> (u64, u64) {
    (span.start_time_unix_nano, span.end_time_unix_nano)
}

/// The spans below one, in the order of time. Each has to lie within its parent.
fn outline(spans: &[(String, Span)], parent: Option<&Span>, indent: &str) -> Result<String> {
    let id = parent.map(|parent| parent.span_id.clone()).unwrap_or_default();
    let mut children: Vec<_> = spans.iter().filter(|(_, span)| span.parent_span_id == id).collect();
    children.sort_by_key(|(_, span)| times(span));
    let mut text = String::new();
    for (service, span) in children {
        let outer = parent.unwrap_or(span);
        let within = times(outer).0 <= times(span).0 && times(span).1 <= times(outer).1;
        ensure!(within && outer.trace_id == span.trace_id, "{span:?} is not within {outer:?}");
        let shown =
            ["objects", "fleet", "lane", "agent"].map(|key| attribute(&span.attributes, &format!("scalws.{key}")));
        text += format!("{indent}{service} {} {}", span.name, shown.join(" ").trim()).trim_end();
        text += &format!("\n{}", outline(spans, Some(span), &format!("{indent}  "))?);
    }
    Ok(text)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn one_edit_is_one_trace_and_a_hung_collector_blocks_nothing() -> Result<()> {
    let Some(fixture) = TelemetryFixture::start("the trace of an edit")? else { return Ok(()) };
    let contexts = Arc::new(Mutex::new(Vec::new()));
    let credentials = fixture.run(fake_agent::enroll(&fixture.environment, 1))?;
    let link = fixture.run(fake_agent::connect(&credentials, Hello::default()))?;
    fixture.environment.runtime.spawn(fake_agent::acknowledge(link, Arc::clone(&contexts)));
    fixture.settled(2)?;

    for (turn, lane, expected) in [(1, "configuration", OF_A_ROUTE), (2, "members", OF_AN_ENDPOINT)] {
        let slow = contexts.blocking_lock();
        match lane {
            "members" => fixture.run(fixture.workload.move_endpoint(0, 1))?,
            _ => fixture.run(fixture.workload.change_path(0, 1))?,
        }
        fixture.is(&format!("scalws_controller_push_lag_seconds_count lane={lane}"), 1)?;
        fixture.becomes("scalws_controller_oldest_unacknowledged_seconds", |age| age > Some(0.6))?;
        ensure!(fixture.collector.0.blocking_lock().is_empty(), "a trace was exported before the slowest ACK");
        drop(slow);
        fixture.is("scalws_controller_traces_total result=exported", turn)?;

        let spans = std::mem::take(&mut *fixture.collector.0.blocking_lock());
        let got = outline(&spans, None, "")?;
        ensure!(got == expected && spans.len() == expected.lines().count(), "{} spans:\n{got}", spans.len());
        let last = |name: &str| {
            let named = spans.iter().map(|(_, span)| span).filter(|span| span.name == name);
            named.max_by_key(|span| span.end_time_unix_nano).context("no such span")
        };
        let (root, slowest) = (last("change")?, last("send")?);
        ensure!(times(root).1 == times(slowest).1, "it does not end with the slowest acknowledgement");
        let (id, sent) = (hex(&root.trace_id), std::mem::take(&mut *contexts.blocking_lock()));
        ensure!(sent == [format!("00-{id}-{}-01", hex(&slowest.span_id))], "on the wire {sent:?} for {slowest:?}");
        if lane == "configuration" {
            until(LIMIT, "the agent logs the trace id", || Ok(fixture.proxy.logs().contains(&id)))?;
        }
    }

    let edits = |serials: std::ops::Range<u32>| {
        let began = Instant::now();
        for serial in serials {
            fixture.run(fixture.workload.move_endpoint(0, serial.into()))?;
            fixture.is("scalws_controller_push_lag_seconds_count lane=members", 2 * serial)?;
        }
        anyhow::Ok(began.elapsed())
    };
    let responsive = edits(2..32)?;
    fixture.is("scalws_controller_traces_total result=exported", 32)?;
    let hangs = fixture.collector.0.blocking_lock();
    eprintln!("30 edits in turn: {responsive:?} while the collector responds, {:?} while it hangs", edits(32..62)?);
    fixture.rises("scalws_controller_traces_total result=failed")?;
    drop(hangs);
    edits(62..63)?;
    fixture.is("scalws_controller_traces_total", 63)?;
    fixture.becomes("scalws_controller_traces_total result=exported", |traces| traces > Some(32.0))
}
