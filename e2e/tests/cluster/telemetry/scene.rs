//! A controller that traces every change, a proxy with its agent, and all that their metrics ever showed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::http_client::unix_get;
use e2e::replicas::controller::{ENROLL, PUSH, Replica, known};
use e2e::replicas::ground::Ground;
use e2e::replicas::proxy::Proxy;
use e2e::replicas::world::World;
use testkit::until;

use crate::telemetry::collector::Collector;
use crate::telemetry::page::rows_in;

/// No condition takes this long unless it never comes.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);
/// An address of the control plane's own network, for endpoints.
pub(crate) const ENDPOINT: &str = "198.51.100.20";
/// Agents that the test may play, beside `agent-0`, the real one.
pub(crate) const PLAYED: usize = 40;

pub(crate) struct Scene {
    pub(crate) controller: Replica,
    pub(crate) proxy: Proxy,
    pub(crate) world: World,
    pub(crate) collector: Collector,
    /// The names of samples that were not 0 at some time.
    pub(crate) moved: RefCell<BTreeSet<String>>,
    /// Of each metric that was seen, the names of its labels.
    pub(crate) labels: RefCell<BTreeMap<String, Vec<String>>>,
    pub(crate) ground: Ground,
}

impl Scene {
    /// None where there is no API server, which is said.
    pub(crate) fn start(what: &str) -> Result<Option<Scene>> {
        let Some(mut ground) = Ground::start(what, 1 + PLAYED, ["15s", "10s", "2s"])? else { return Ok(None) };
        let collector = Collector::default();
        let url = ground.runtime.block_on(collector.serve())?;
        ground.common.more = vec![format!("--trace-endpoint={url}"), "--trace-sample-ratio=1".to_owned()];
        // So slowly that writes are seen to wait.
        ground.common.more.push("--status-rate=1".to_owned());
        let world = ground.runtime.block_on(World::create(ground.client.clone(), 10, 4, ENDPOINT))?;
        let controller = Replica::start(ground.runtime.handle(), 1, &ground.common)?;
        let token = std::fs::read_to_string(&ground.tokens[0])?;
        let proxy = Proxy::start(ground.folder.path(), &[known(1).to_string()], [ENROLL, PUSH], &ground.trust, &token)?;
        let scene = Scene {
            controller,
            proxy,
            world,
            collector,
            moved: RefCell::default(),
            labels: RefCell::default(),
            ground,
        };
        scene.rises("scalws_agent_applied_total")?;
        scene.settled(1)?;
        Ok(Some(scene))
    }

    pub(crate) fn run<T>(&self, future: impl Future<Output = T>) -> T {
        self.ground.runtime.block_on(future)
    }

    pub(crate) fn apply(&self, manifests: &str) -> Result<()> {
        self.ground.plane.kubectl_reading(manifests, &["create", "--validate=false", "--filename", "-"]).map(drop)
    }

    /// A file of the controller.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.controller.log().with_file_name(name)
    }

    /// Scrapes for `NAME LABEL=VALUE …`; gives the sum of the series that match, if any does.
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

    /// Waits until [`Scene::sum`] is so.
    pub(crate) fn becomes(&self, query: &str, holds: impl Fn(Option<f64>) -> bool) -> Result<()> {
        until(LIMIT, query, || Ok(self.sum(query).is_ok_and(&holds)))
            .with_context(|| format!("it is {:?}\n{}\n{}", self.sum(query), self.controller.said(), self.proxy.said()))
    }

    pub(crate) fn is(&self, query: &str, value: u32) -> Result<()> {
        self.becomes(query, |sum| sum == Some(value.into())).with_context(|| format!("it should be {value}"))
    }

    pub(crate) fn rises(&self, query: &str) -> Result<()> {
        self.becomes(query, |sum| sum > Some(0.0))
    }

    /// Waits until so many agents have all that is published.
    pub(crate) fn settled(&self, agents: u32) -> Result<()> {
        self.is("scalws_controller_agents state=current", agents)?;
        self.is("scalws_controller_oldest_unacknowledged_seconds", 0)
    }
}
