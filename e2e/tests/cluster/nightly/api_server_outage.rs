//! While the controllers have no API server, a proxy must keep its endpoints and still find a leader if there is one.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Component;
use e2e::http_client::{get, metric};
use e2e::replicas::controller::{ENROLL, PUSH, Replica, advertised_ip};
use e2e::replicas::environment::Environment;
use e2e::replicas::proxy::{Options, Proxy};
use e2e::replicas::relay::RelayMode;
use e2e::replicas::workload::{STILL, Workload};
use e2e::replicas::{CONTROLLERS, HTTP};
use testkit::until;

const BACKEND: &str = "198.51.100.20";
const LIMIT: Duration = Duration::from_secs(90);
const FALLBACKS: &str = "scalwsd_service_fallbacks_total";
const STALE: &str = "scalwsd_endpoints_stale_seconds";

#[test]
fn a_proxy_keeps_its_endpoints_through_an_outage_and_leaves_replicas_that_stay_cut_off() -> Result<()> {
    let Some(environment) = Environment::start("a proxy during an API server outage", 1, ["15s", "10s", "2s"])? else {
        return Ok(());
    };
    let Environment { runtime, plane, client, config, dir, ca_file, tokens } = &environment;
    runtime.block_on(Workload::create(client.clone(), 0, 1, BACKEND))?;
    let _echo = environment.start_echo("still", BACKEND)?;
    let start = |number| Replica::start(runtime.handle(), number, config);
    let mut replicas = (1..=CONTROLLERS).map(start).collect::<Result<Vec<_>>>()?;

    let hosts: Vec<_> = (1..=CONTROLLERS).map(|number| advertised_ip(number).to_string()).collect();
    let token = fs::read_to_string(&tokens[0])?;
    let options = Options { flags: &["--service-fallback"], ..Options::default() };
    let proxy = Proxy::start_with(dir.path(), &hosts, [ENROLL, PUSH], ca_file, &token, options)?;
    let value = |name| runtime.block_on(metric(&proxy.volume().join("admin.sock"), name, ""));
    let is_served = || runtime.block_on(get(HTTP, STILL, "/")).is_ok_and(|reply| reply.status == 200);
    let wait = |what, holds: &dyn Fn() -> Result<bool>| until(LIMIT, what, holds).with_context(|| proxy.logs());
    wait("the proxy serves", &|| Ok(is_served() && value(STALE)? == 0.0))?;

    // No kube-proxy runs, so a request that goes to the cluster IP fails.
    let serve_until_stale = |seconds: f64| {
        wait("the outage lasts", &|| {
            ensure!(is_served(), "a request failed after {} s of staleness", value(STALE)?);
            Ok(value(STALE)? >= seconds)
        })
    };
    let fallbacks = value(FALLBACKS)?;
    plane.hang(Component::ApiServer)?;
    serve_until_stale(20.0)?;

    // A replica that restarts stays down, because it cannot start without the API server.
    replicas[0].kill()?;
    serve_until_stale(45.0)?;
    ensure!(value(FALLBACKS)? == fallbacks, "the cluster IP was used");

    // The agent is with a replica that stays cut off, and must find the one that returns.
    replicas[1..].iter().for_each(|replica| replica.api.set(RelayMode::Cut));
    plane.resume(Component::ApiServer)?;
    replicas[0].start_again()?;
    wait("the endpoints are current", &|| {
        ensure!(is_served(), "a request failed during the recovery");
        Ok(value(STALE)? == 0.0)
    })
}
