//! This module measures the time from the start of a controller until a new proxy serves, for Ingresses and HTTPRoutes.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use e2e::cluster::gateway_api_crds;
use e2e::http_client::get;
use e2e::process;
use e2e::replicas::HTTP;
use e2e::replicas::controller::Replica;
use e2e::replicas::environment::Environment;
use e2e::replicas::workload::{self, Workload, concurrently};
use e2e::swarm::usage;
use testkit::until;

use super::gateway::Fixture;
use super::latency::LIMIT;
use super::{Options, STILL, TIMES};
use crate::stats::median_of;

/// Each API, and the flag that hides the other from the controller. One cluster holds both, with the same Services.
const APIS: [(&str, &str); 2] = [("Ingresses", "--gateway-api=false"), ("HTTPRoutes", "--ingress=false")];

/// The numeric columns of the table.
type Figures = [f64; 7];

/// Alternates with the binaries in `baseline` in one cluster, because creating the objects takes minutes.
pub(super) fn run(options: &Options, baseline: Option<&Path>) -> Result<()> {
    let what = "bench cluster --only cold-start";
    let crds = gateway_api_crds(what, "v1.7.0/standard").context("the Gateway API CRDs are missing")?;
    let environment = &Environment::start(what, 1, TIMES)?.context("failed to start a cluster")?;
    environment.plane.install_crds(&crds)?;
    let (runtime, routes) = (&environment.runtime, options.cold_routes);
    let workload = runtime.block_on(Workload::create(environment.client.clone(), routes, options.endpoints, STILL))?;
    let fixture = Fixture { environment, workload };
    fixture.create_gateway()?;
    runtime.block_on(concurrently(0..routes, async |number| fixture.create_route(number).await))?;
    runtime.block_on(fixture.create_route_to("still", workload::STILL))?;
    let _echo = environment.start_echo("still", STILL)?;
    println!("created {routes} routes of each API; waiting for their status");

    // As after a restart, the routes already have a status.
    let mut replica = Replica::start(runtime.handle(), 1, &environment.config)?;
    let proxy = environment.start_proxy(1)?;
    fixture.wait_for_status()?;
    drop(proxy);
    replica.end()?;

    let sides: Vec<_> = baseline.map(|dir| ("baseline", Some(dir))).into_iter().chain([("current", None)]).collect();
    println!(
        "\n| routes | binaries | controller ready s | proxy serves s | controller CPU s | RSS MiB | scalwsd MiB | agent MiB | volume MiB |\n|{}",
        " --- |".repeat(9)
    );
    for (api, flag) in APIS {
        replica.set_args(vec![flag.to_owned()]);
        let mut rounds = vec![Vec::new(); sides.len()];
        for _ in 0..options.rounds {
            for ((_, dir), rounds) in sides.iter().zip(&mut rounds) {
                rounds.push(process::with_programs(*dir, || measure(environment, &mut replica))?);
            }
        }
        let median =
            |rounds: &Vec<Figures>| -> Figures { std::array::from_fn(|at| median_of(rounds.iter().map(|it| it[at]))) };
        let mut rows: Vec<_> = sides.iter().map(|(name, _)| *name).zip(rounds.iter().map(median)).collect();
        if let [(_, before), (_, after)] = rows[..] {
            rows.push(("ratio", std::array::from_fn(|at| after[at] / before[at])));
        }
        for (name, figures) in rows {
            println!("| {routes} {api} | {name} | {} |", figures.map(|it| format!("{it:.2}")).join(" | "));
        }
    }
    Ok(())
}

/// Starts the controller, and a proxy with an empty volume as soon as it is ready.
fn measure(environment: &Environment, replica: &mut Replica) -> Result<Figures> {
    let runtime = &environment.runtime;
    let status = || runtime.block_on(get(HTTP, workload::STILL, "/")).map(|reply| reply.status);
    until(LIMIT, "the previous proxy is gone", || Ok(status().is_err()))?;
    let began = Instant::now();
    replica.start_again()?;
    until(LIMIT, "the controller is ready", || Ok(runtime.block_on(replica.is_ready())))
        .with_context(|| replica.logs())?;
    let ready = began.elapsed();
    let proxy = environment.start_proxy(1)?;
    until(LIMIT, "the proxy serves", || Ok(status().is_ok_and(|status| status == 200)))
        .with_context(|| proxy.logs())?;
    let serves = began.elapsed();
    let cpu = usage::total_cpu(replica.process()?)?;
    let memory = usage::memory(replica.process()?)?;
    let [scalwsd, agent, volume] = proxy.memory()?;
    drop(proxy);
    // A graceful exit releases the Lease for the next round.
    replica.end()?;
    let [ready, serves, cpu] = [ready, serves, cpu].map(|time| time.as_secs_f64());
    Ok([ready, serves, cpu, memory.resident as f64 / 1024.0, scalwsd, agent, volume])
}
