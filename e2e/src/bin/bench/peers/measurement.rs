//! This module measures a running product through the API server, its HTTP port and `/proc`.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use e2e::http_client::Connection;
use e2e::replicas::HTTP;
use e2e::replicas::workload::NAMESPACE;
use e2e::swarm::usage::{self, Cpu};
use e2e::traffic::{Plan, Target, Traffic};
use http::Method;
use serde_json::{Value, json};

use super::Options;
use super::cluster::{API, BLUE, Cluster, FLAPPING, GREEN, route, routes_in};
use super::report::{Outcome, Row};
use super::running::Running;
use crate::proxy::generators::Wrk;
use crate::proxy::servers::{LOAD_CPU, PROXY_CPU};
use crate::stats::{Samples, ms};

/// A product has settled once it uses less than 5 % of a core for this long. The pause also keeps Traefik below its
/// limit of five status writes per second.
const QUIET: Duration = Duration::from_millis(350);
const NOT_FOUND: &str = "404";
const REQUESTS_PER_SECOND: u32 = 500;

pub(super) struct Measurement<'a> {
    options: &'a Options,
    cluster: &'a Cluster,
    running: &'a Running,
    outcome: &'a mut Outcome,
    connection: Option<Connection>,
}

impl<'a> Measurement<'a> {
    pub(super) fn new(
        options: &'a Options,
        cluster: &'a Cluster,
        running: &'a Running,
        outcome: &'a mut Outcome,
    ) -> Self {
        Measurement { options, cluster, running, outcome, connection: None }
    }

    pub(super) fn run(mut self) -> Result<()> {
        self.wait_started()?;
        if self.cluster.routes == 10 {
            self.changes()?;
            self.flapping_endpoint()?;
            return self.throughput();
        }
        self.idle()?;
        self.changes()?;
        self.edits_under_traffic()
    }

    fn wait_started(&mut self) -> Result<()> {
        let (cluster, began) = (self.cluster, Instant::now());
        for number in 0..cluster.routes {
            self.wait_response(&format!("app-{number}"), BLUE.name)?;
        }
        cluster.wait("every route has a status", || {
            // A list of all routes is expensive.
            sleep(Duration::from_secs(1));
            let list = cluster.get(&format!("/apis/{API}/httproutes"))?;
            Ok(list["items"].as_array().context("no items")?.iter().all(|it| it["status"]["parents"][0].is_object()))
        })?;

        // Events are written at a low rate, so a product that has a backlog of them looks settled.
        let events = || anyhow::Ok(cluster.get("/api/v1/events?limit=1")?["metadata"]["remainingItemCount"].clone());
        cluster.wait("all Events are written", || {
            let before = events()?;
            sleep(Duration::from_secs(1));
            Ok(events()? == before)
        })?;
        self.settle()?;
        println!("  every route has served a request and has a status after {:.0?}", began.elapsed());
        Ok(())
    }

    /// Returns the name of the endpoint that responds, or else the status code.
    async fn request(&mut self, host: &str) -> Result<String> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(HTTP).await?,
        };
        let reply = connection.get(host, "/").await?;
        self.connection = Some(connection);
        Ok(if reply.status == 200 { reply.echo("service") } else { reply.status.as_str().to_owned() })
    }

    fn wait_response(&mut self, route: &str, expected: &str) -> Result<Duration> {
        let (cluster, host) = (self.cluster, format!("{route}.test"));
        cluster.wait(&format!("{host} responds with {expected}"), || {
            Ok(cluster.environment.runtime.block_on(self.request(&host)).is_ok_and(|response| response == expected))
        })
    }

    /// Returns the time from the start of an API request until `route` responds as `expected`.
    fn write(&mut self, method: Method, path: String, body: Value, route: &str, expected: &str) -> Result<Duration> {
        let (runtime, workload) = (&self.cluster.environment.runtime, self.cluster.workload.clone());
        let kind = if method == Method::PATCH { "application/merge-patch+json" } else { "application/json" };
        // A product may apply the change before the API server's response arrives.
        let write = runtime.spawn(async move { workload.send(method, &path, kind, &body).await });
        let elapsed = self.wait_response(route, expected);
        runtime.block_on(write)??;
        elapsed
    }

    fn create(&mut self, name: &str) -> Result<Duration> {
        self.write(Method::POST, routes_in(NAMESPACE), route(name, "app-1"), name, BLUE.name)
    }

    fn edit(&mut self, name: &str, service: &str, expected: &str) -> Result<Duration> {
        self.write(Method::PATCH, format!("{}/{name}", routes_in(NAMESPACE)), route(name, service), name, expected)
    }

    fn delete(&mut self, name: &str) -> Result<Duration> {
        self.write(Method::DELETE, format!("{}/{name}", routes_in(NAMESPACE)), json!({}), name, NOT_FOUND)
    }

    /// Returns the CPU time that each process uses during `work`.
    fn cpu_during(&mut self, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<Vec<Duration>> {
        let before: Vec<Cpu> = self.running.pids.iter().copied().map(Cpu::of).collect();
        work(self)?;
        Ok(self.running.pids.iter().zip(before).map(|(pid, before)| Cpu::of(*pid).since(&before)).collect())
    }

    fn cpu_while_waiting(&mut self, time: Duration) -> Result<Vec<Duration>> {
        self.cpu_during(|_| {
            sleep(time);
            Ok(())
        })
    }

    fn settle(&mut self) -> Result<()> {
        let cluster = self.cluster;
        cluster
            .wait("the product is idle", || Ok(self.cpu_while_waiting(QUIET)?.iter().sum::<Duration>() < QUIET / 20))?;
        Ok(())
    }

    fn idle(&mut self) -> Result<()> {
        let time = Duration::from_secs(self.options.seconds);
        // The timers of the writes and requests at the start are still expiring.
        sleep(time);

        let cpu = self.cpu_while_waiting(time)?;
        self.outcome.record(Row::ControllerIdle, ms(cpu[0]) / time.as_secs_f64());
        self.outcome.record(Row::TotalIdle, ms(cpu.iter().sum()) / time.as_secs_f64());

        let resident = |pid: &u32| Ok(usage::memory(*pid)?.resident as f64 / 1024.0);
        let memory = self.running.pids.iter().map(resident).collect::<Result<Vec<f64>>>()?;
        if let [controller, proxy @ ..] = memory.as_slice()
            && !proxy.is_empty()
        {
            self.outcome.record(Row::ControllerMemory, *controller);
            self.outcome.record(Row::ProxyMemory, proxy.iter().sum());
        }
        self.outcome.record(Row::TotalMemory, memory.iter().sum());
        Ok(())
    }

    fn changes(&mut self) -> Result<()> {
        let mut samples = BTreeMap::<Row, Samples>::new();
        let (began, mut rounds) = (Instant::now(), 0);
        while rounds < self.options.rounds && began.elapsed().as_secs() <= self.options.seconds {
            self.round(rounds, &mut |row, sample| samples.entry(row).or_default().add(sample))?;
            rounds += 1;
        }

        for (row, samples) in samples {
            self.outcome.record(row, ms(samples.median()));
        }
        self.outcome.record(Row::Rounds, rounds as f64);
        Ok(())
    }

    fn round(&mut self, round: u64, add: &mut impl FnMut(Row, Duration)) -> Result<()> {
        let endpoints = if round.is_multiple_of(2) { GREEN } else { BLUE };
        let slice = format!("/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices/app-0-1");
        add(Row::EndpointChange, self.write(Method::PATCH, slice, endpoints.slice("app-0"), "app-0", endpoints.name)?);
        self.settle()?;

        let (deleted, edited) = (format!("deleted-{round}"), format!("edited-{round}"));
        let cpu = self.cpu_during(|this| {
            add(Row::NewRoute, this.create(&deleted)?);
            this.settle()?;
            add(Row::Deletion, this.delete(&deleted)?);
            this.settle()?;

            add(Row::NewRoute, this.create(&edited)?);
            this.settle()?;
            this.edit(&edited, GREEN.name, GREEN.name)?;
            add(Row::DeletionAfterEdit, this.delete(&edited)?);
            this.settle()
        })?;
        add(Row::ControllerCpu, cpu[0] / 5);
        add(Row::TotalCpu, cpu.iter().sum::<Duration>() / 5);
        Ok(())
    }

    fn traffic_seconds(&self) -> u64 {
        self.options.seconds.div_ceil(4)
    }

    /// Switches a route between two Services, and counts the requests that neither of them answers.
    fn edits_under_traffic(&mut self) -> Result<()> {
        let target = Target::http(HTTP, "app-2.test", &[BLUE.name, GREEN.name]);
        let traffic = Traffic::start(Plan { per_second: REQUESTS_PER_SECOND, ..Plan::of(vec![target]) })?;
        let mut edits = 0;
        while traffic.began().elapsed().as_secs() < self.traffic_seconds() {
            self.edit("app-2", GREEN.name, GREEN.name)?;
            self.edit("app-2", "app-2", BLUE.name)?;
            edits += 2;
        }

        let report = traffic.stop()?;
        println!("  {} of {} requests failed during {edits} edits", report.failed.len(), report.requests());
        self.outcome.record(Row::WrongResponses, report.failed.len() as f64 / f64::from(edits));
        Ok(())
    }

    fn flapping_endpoint(&mut self) -> Result<()> {
        let environment = &self.cluster.environment;
        for (name, row) in [("plain", Row::FailedByDefault), ("retried", Row::FailedWithRetries)] {
            environment.runtime.block_on(self.cluster.create_service(NAMESPACE, name, FLAPPING))?;
            let mut route = route(name, name);
            if row == Row::FailedWithRetries {
                match self.running.retry_policy {
                    Some(policy) => environment.plane.apply(policy)?,
                    None => route["spec"]["rules"][0]["retry"] = json!({ "attempts": 2 }),
                }
            }
            self.write(Method::POST, routes_in(NAMESPACE), route, name, FLAPPING.name)?;
            self.settle()?;

            let target = Target::http(HTTP, &format!("{name}.test"), &[FLAPPING.name]);
            let traffic = Traffic::start(Plan { per_second: REQUESTS_PER_SECOND, ..Plan::of(vec![target]) })?;
            // The endpoint has a period of two seconds.
            sleep(Duration::from_secs(self.traffic_seconds().next_multiple_of(2)));
            let report = traffic.stop()?;
            self.outcome.record(row, 1_000.0 * report.failed.len() as f64 / report.requests() as f64);
        }
        Ok(())
    }

    /// Leaves the product on one core, so this measurement comes last.
    fn throughput(&mut self) -> Result<()> {
        self.running.pin(PROXY_CPU)?;
        usage::bind_this_thread(Some(LOAD_CPU.parse()?));

        let (wrk, dir) = (Wrk { connections: 64, path: "/", upload: 0, chunk: 0 }, self.cluster.environment.dir.path());
        // The warm-up also gives the Go runtime the second that it needs to notice that it has one core.
        wrk.run(HTTP, 10, 2, dir)?;

        let began = Instant::now();
        let cpu = self.cpu_during(|this| {
            let run = wrk.run(HTTP, 10, this.traffic_seconds(), dir)?;
            this.outcome.record(Row::Throughput, run.requests as f64 / run.elapsed.as_secs_f64());
            Ok(())
        })?;
        // Well below 100 %, wrk and the backend were the limit.
        let share = cpu.iter().sum::<Duration>().div_duration_f64(began.elapsed());
        println!("  the product used {:.0} % of its core", 100.0 * share);
        Ok(())
    }
}
