//! This module measures a Gateway with many HTTPRoutes: the latency of new routes and of status, and edits under
//! traffic.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use e2e::cluster::gateway_api_crds;
use e2e::http_client::get;
use e2e::replicas::HTTP;
use e2e::replicas::agents::AgentGroup;
use e2e::replicas::environment::Environment;
use e2e::replicas::workload::{Workload, concurrently, host};
use e2e::swarm::progress::{Mark, Progress};
use e2e::traffic::{Plan, Target, Traffic};
use http::Request;
use serde_json::{Value, json};
use testkit::until;

use super::latency::{LIMIT, Table};
use super::plain::What;
use super::{Options, TIMES};

const API_VERSION: &str = "gateway.networking.k8s.io/v1";
const GATEWAYS: &str = "/apis/gateway.networking.k8s.io/v1/namespaces/team/gateways";
const ROUTES: &str = "/apis/gateway.networking.k8s.io/v1/namespaces/team/httproutes";
/// The number of routes that are edited under traffic.
const EDITED: u64 = 5;

/// Returns the rules that send every request to one Service.
fn rules(service: &str) -> Value {
    json!([{ "backendRefs": [{ "name": service, "port": 80 }] }])
}

fn route(name: &str, host: &str, rules: &Value) -> Value {
    json!({
        "apiVersion": API_VERSION, "kind": "HTTPRoute", "metadata": { "name": name },
        "spec": { "parentRefs": [{ "name": "shared" }], "hostnames": [host], "rules": rules },
    })
}

/// A cluster with one Gateway.
pub(super) struct Fixture<'a> {
    pub(super) environment: &'a Environment,
    pub(super) workload: Workload,
}

impl Fixture<'_> {
    pub(super) fn create_gateway(&self) -> Result<()> {
        self.environment.plane.apply(&format!(
            "{{apiVersion: {API_VERSION}, kind: GatewayClass, metadata: {{name: scalws}}, \
             spec: {{controllerName: scalws.io/gateway-controller}}}}\n---\n\
             {{apiVersion: {API_VERSION}, kind: Gateway, metadata: {{name: shared, namespace: team}}, \
             spec: {{gatewayClassName: scalws, listeners: [{{name: http, port: {HTTP}, protocol: HTTP}}]}}}}"
        ))
    }

    /// Creates route `app-N`, for its own host and Service.
    pub(super) async fn create_route(&self, number: u64) -> Result<()> {
        self.create_route_to(&format!("app-{number}"), &host(number)).await
    }

    /// Creates a route with the name of its Service.
    pub(super) async fn create_route_to(&self, service: &str, host: &str) -> Result<()> {
        self.workload.post(ROUTES, &route(service, host, &rules(service))).await
    }

    fn get(&self, path: &str) -> Result<Value> {
        let request = self.environment.client.request(Request::get(path).body(Vec::new())?);
        Ok(self.environment.runtime.block_on(request)?)
    }

    /// Waits until every route has a status, so that one measurement does not pay for the writes of the previous one.
    pub(super) fn wait_for_status(&self) -> Result<()> {
        until(LIMIT, "every route has a status", || {
            // sleep: a list of all routes is expensive.
            std::thread::sleep(Duration::from_secs(1));
            let list = self.get(ROUTES)?;
            Ok(list["items"].as_array().context("no items")?.iter().all(|it| it["status"]["parents"][0].is_object()))
        })
    }

    fn wait_for_status_of(&self, number: u64) -> Result<()> {
        until(LIMIT, "the route has a status", || {
            Ok(self.get(&format!("{ROUTES}/app-{number}"))?["status"]["parents"][0].is_object())
        })
    }

    fn wait_attached(&self, routes: u64) -> Result<()> {
        until(LIMIT, &format!("attachedRoutes is {routes}"), || {
            Ok(self.get(&format!("{GATEWAYS}/shared"))?["status"]["listeners"][0]["attachedRoutes"] == routes)
        })
    }

    /// Switches routes between two Services each, under traffic through a real proxy, and returns a table row.
    fn edit_under_traffic(&self, options: &Options, progress: &Progress) -> Result<String> {
        let (environment, runtime) = (self.environment, &self.environment.runtime);
        // Edit N sends route N % EDITED to Service N % (2 * EDITED), so each edit adds one pool and removes another.
        let service = |edit: u64| format!("echo-{}", edit % (2 * EDITED));
        let mut servers = Vec::new();
        for number in 0..2 * EDITED {
            let address = format!("198.51.100.{}", 20 + number);
            servers.push(environment.start_echo(&service(number), &address)?);
            runtime.block_on(self.workload.add_backend(&service(number), &[address]))?;
        }
        let edit = |number: u64| {
            let patch = json!({ "spec": { "rules": rules(&service(number)) } });
            runtime.block_on(self.workload.patch(&format!("{ROUTES}/app-{}", number % EDITED), &patch))
        };
        let proxy = environment.start_proxy(options.replicas)?;
        let wait_served = |number: u64| {
            let served = until(LIMIT, "the proxy serves the edit", || {
                let reply = runtime.block_on(get(HTTP, &host(number % EDITED), "/"));
                Ok(reply.is_ok_and(|reply| reply.echo("service") == format!("team/{}", service(number))))
            });
            served.with_context(|| proxy.logs())
        };
        (0..EDITED).try_for_each(edit)?;
        (0..EDITED).try_for_each(wait_served)?;

        let targets = (0..EDITED).map(|number| {
            let services = [number, number + EDITED].map(|number| format!("team/{}", service(number)));
            Target::http(HTTP, &host(number), &services.each_ref().map(String::as_str))
        });
        let traffic = Traffic::start(Plan { per_second: options.rate, ..Plan::of(targets.collect()) })?;
        for number in EDITED..EDITED + options.burst {
            // Waiting for each ACK keeps the controller from coalescing the edits.
            progress.expect(Mark::Above(progress.generation()));
            edit(number)?;
            progress.wait_passed(1, LIMIT).context("an edit was not acknowledged")?;
        }
        wait_served(EDITED + options.burst - 1)?;
        let report = traffic.stop()?;
        let (failed, all) = (report.failed.len(), report.failed.len() + report.responses());
        let first = report.failed.first().map(|first| format!(", the first with {:?}", first.kind)).unwrap_or_default();
        Ok(format!("| failed requests during {} route edits | {failed} of {all}{first} |", options.burst))
    }
}

pub(super) fn run(options: &Options) -> Result<()> {
    let what = "bench cluster with HTTPRoutes";
    let crds = gateway_api_crds(what, "v1.7.0/standard").context("the Gateway API CRDs are missing")?;
    let environment = &Environment::start(what, 2, TIMES)?.context("failed to start a cluster")?;
    environment.plane.install_crds(&crds)?;
    let runtime = &environment.runtime;
    // The routes at the start, after the first two latency rows, after the burst, and after the last row.
    let initial = options.http_routes.max(EDITED);
    let before_burst = initial + 2 * options.changes;
    let after_burst = before_burst + options.burst;
    let all = after_burst + options.changes;

    let began = Instant::now();
    let workload = runtime.block_on(Workload::create_backends(environment.client.clone(), all, options.endpoints))?;
    let fixture = Fixture { environment, workload };
    fixture.create_gateway()?;
    let create = async |number| fixture.create_route(number).await;
    runtime.block_on(concurrently(0..initial, create))?;
    let written = began.elapsed().as_secs_f64();
    println!("\n{initial} HTTPRoutes on one Gateway, {all} Services with a slice each; written in {written:.1} s");

    let _replicas = super::replicas(options, environment)?;
    let agent = AgentGroup::start(runtime.handle(), options.replicas, &environment.ca_file, &environment.tokens[..1])?;
    super::served(&agent)?;
    fixture.wait_attached(initial)?;
    fixture.wait_for_status()?;

    let mut table = Table::start(environment, agent.progress(), options.replicas);
    // Each route causes a status write, which competes with the next route for the processors unless it is awaited.
    let (middle, settle) = (initial + options.changes, |number| fixture.wait_for_status_of(number));
    table.measure_paced("new HTTPRoute", What::NewRoute, initial..middle, create, settle)?;
    table.measure("new HTTPRoute during status writes", What::NewRoute, middle..before_burst, create)?;
    fixture.wait_for_status()?;

    let began = Instant::now();
    runtime.block_on(concurrently(before_burst..after_burst, create))?;
    let created = began.elapsed();
    fixture.wait_attached(after_burst)?;
    let attached = began.elapsed().saturating_sub(created);
    fixture.wait_for_status()?;

    // The API server accepts both the regular expression and the reference.
    let mut invalid = rules("missing");
    invalid[0]["matches"] = json!([{ "path": { "type": "RegularExpression", "value": "/(" } }]);
    runtime.block_on(fixture.workload.post(ROUTES, &route("invalid", "invalid.example.com", &invalid)))?;
    fixture.wait_for_status()?;
    table.measure_paced("new HTTPRoute while another is invalid", What::NewRoute, after_burst..all, create, settle)?;
    fixture.wait_for_status()?;

    let edits = fixture.edit_under_traffic(options, agent.progress())?;
    println!("\n| HTTPRoutes | measured |\n| --- | --- |");
    let (burst, created, attached) = (options.burst, created.as_secs_f64(), attached.as_secs_f64());
    println!(
        "| attachedRoutes is right after {burst} routes were created (in {created:.1} s) | {attached:.3} s |\n{edits}"
    );
    Ok(())
}
