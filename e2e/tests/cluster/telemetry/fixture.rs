//! This fixture runs a tracing controller and a proxy, and records every metric it scrapes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::http_client::unix_get;
use e2e::replicas::controller::{ENROLL, PUSH, Replica, advertised_ip};
use e2e::replicas::environment::Environment;
use e2e::replicas::proxy::Proxy;
use e2e::replicas::workload::Workload;
use testkit::until;

use crate::telemetry::collector::{Collector, TOKEN};
use crate::telemetry::reference::rows_in;

pub(crate) const LIMIT: Duration = Duration::from_secs(60);
/// An address of the control plane's own network, for endpoints.
pub(crate) const ENDPOINT: &str = "198.51.100.20";
/// The number of fake agents, in addition to the real `agent-0`.
pub(crate) const FAKE_AGENTS: usize = 40;

pub(crate) struct TelemetryFixture {
    pub(crate) controller: Replica,
    pub(crate) proxy: Proxy,
    pub(crate) workload: Workload,
    pub(crate) collector: Collector,
    /// The names of samples that were ever nonzero.
    pub(crate) moved: RefCell<BTreeSet<String>>,
    /// Label names by metric.
    pub(crate) labels: RefCell<BTreeMap<String, Vec<String>>>,
    pub(crate) environment: Environment,
}

impl TelemetryFixture {
    pub(crate) fn start(what: &str) -> Result<Option<TelemetryFixture>> {
        let Some(mut environment) = Environment::start(what, 1 + FAKE_AGENTS, ["15s", "10s", "2s"])? else {
            return Ok(None);
        };
        let collector = Collector::default();
        let url = environment.runtime.block_on(collector.serve(None))?;
        let token = format!("authorization=Bearer {TOKEN}");
        for (option, value) in [("ENDPOINT", &*url), ("PROTOCOL", "grpc"), ("TIMEOUT", "5000"), ("HEADERS", &*token)] {
            environment.config.variables.push((format!("OTEL_EXPORTER_OTLP_{option}"), value.to_owned()));
        }
        // Slow enough for the write queue to be visible.
        environment.config.more.push("--status-rate=1".to_owned());
        environment.plane.define_fleets()?;
        let workload = environment.runtime.block_on(Workload::create(environment.client.clone(), 10, 4, ENDPOINT))?;
        let controller = Replica::start(environment.runtime.handle(), 1, &environment.config)?;
        let token = std::fs::read_to_string(&environment.tokens[0])?;
        let proxy = Proxy::start(
            environment.dir.path(),
            &[advertised_ip(1).to_string()],
            [ENROLL, PUSH],
            &environment.ca_file,
            &token,
        )?;
        let fixture = TelemetryFixture {
            controller,
            proxy,
            workload,
            collector,
            moved: RefCell::default(),
            labels: RefCell::default(),
            environment,
        };
        fixture.rises("scalws_agent_applied_total")?;
        fixture.settled(1)?;
        Ok(Some(fixture))
    }

    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.environment.runtime.block_on(future)
    }

    pub(crate) fn apply(&self, manifests: &str) -> Result<()> {
        self.environment.plane.kubectl_stdin(manifests, &["create", "--validate=false", "--filename", "-"]).map(drop)
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.controller.log().with_file_name(name)
    }

    /// Returns the sum of the series that match `NAME LABEL=VALUE ...`, if any.
    pub(crate) fn sum(&self, query: &str) -> Result<Option<f64>> {
        let mut words = query.split(' ');
        let name = words.next().unwrap_or_default();
        let labels: Vec<_> = words.map(|label| label.replace('=', "=\"") + "\"").collect();
        let socket = match name {
            _ if name.starts_with("scalwsd_") => self.proxy.volume().join("admin.sock"),
            _ if name.starts_with("scalws_agent_") => self.proxy.volume().join("agent.sock"),
            _ => self.file("c.sock"),
        };
        let text = String::from_utf8(self.run(unix_get(&socket, "/metrics"))?.body.to_vec())?;
        self.labels.borrow_mut().extend(rows_in(&text).into_iter().map(|row| (row.name, row.labels)));
        let mut sum = None;
        for (series, value) in
            text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '))
        {
            let (sample, value) = (series.split('{').next().unwrap_or(series), value.parse::<f64>()?);
            self.moved.borrow_mut().extend((value != 0.0).then(|| sample.to_owned()));
            if sample == name && labels.iter().all(|label| series.contains(label)) {
                *sum.get_or_insert(0.0) += value;
            }
        }
        Ok(sum)
    }

    /// Waits until [`Self::sum`] satisfies `holds`.
    pub(crate) fn becomes(&self, query: &str, holds: impl Fn(Option<f64>) -> bool) -> Result<()> {
        until(LIMIT, query, || Ok(self.sum(query).is_ok_and(&holds)))
            .with_context(|| format!("it is {:?}\n{}\n{}", self.sum(query), self.controller.logs(), self.proxy.logs()))
    }

    pub(crate) fn is(&self, query: &str, value: u32) -> Result<()> {
        self.becomes(query, |sum| sum == Some(value.into())).with_context(|| format!("it should be {value}"))
    }

    pub(crate) fn rises(&self, query: &str) -> Result<()> {
        self.becomes(query, |sum| sum > Some(0.0))
    }

    /// Waits until `agents` agents are current.
    pub(crate) fn settled(&self, agents: u32) -> Result<()> {
        self.is("scalws_controller_agents state=current", agents)?;
        self.is("scalws_controller_oldest_unacknowledged_seconds", 0)
    }
}
