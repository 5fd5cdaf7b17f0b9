//! These tests count fleet-wide rate limits in a real Valkey or Redis, configured as in `examples/rate-limit-store`.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{ControlPlane, Settings};
use e2e::http_client::{Connection, metric};
use e2e::process::{ChildGuard, Options, Up, send};
use e2e::shop::{Pair, Shop, ingress};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use testkit::{not_run, until};
use tokio::runtime::Runtime;

use super::program;

const EXAMPLE: &str = include_str!("../../../../examples/rate-limit-store/valkey.yaml");
const SCRIPT: &str = include_str!("../../../../crates/scalwsd/src/policy/rate_limit_store.lua");
const PASSWORD: &str = "p@ss/word";
const LIMIT: Duration = Duration::from_secs(60);
const CONNECTED: &str = "connected to the rate limit store";
const UNAVAILABLE: &str = "the rate limit store is unavailable";

struct Store {
    /// `valkey` or `redis`.
    flavor: &'static str,
    port: u16,
    dir: TempDir,
    server: Option<ChildGuard>,
}

impl Store {
    fn start(what: &str) -> Result<Option<Store>> {
        let is_installed = |flavor: &&str| Command::new(format!("{flavor}-server")).arg("-v").output().is_ok();
        let Some(flavor) = ["valkey", "redis"].into_iter().find(is_installed) else {
            not_run(what, "valkey-server and redis-server are missing; .ci/run installs one");
            return Ok(None);
        };
        let (dir, pair) = (tempfile::tempdir()?, Pair::new("localhost")?);
        for (file, text) in [("tls.crt", &pair.certificate), ("tls.key", &pair.key)] {
            fs::write(dir.path().join(file), text)?;
        }
        fs::write(dir.path().join("password"), format!("{PASSWORD}\n"))?;
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let mut store = Store { flavor, port, dir, server: None };
        store.start_server()?;
        Ok(Some(store))
    }

    fn start_server(&mut self) -> Result<()> {
        let objects: Vec<Value> = serde_saphyr::from_multiple(EXAMPLE)?;
        let arguments =
            objects[0]["spec"]["template"]["spec"]["containers"][0]["args"].as_array().context("no args")?;
        let mut server = self.command("server");
        for argument in arguments.iter().filter_map(Value::as_str) {
            let argument = argument.replace("6379", &self.port.to_string()).replace("$(PASSWORD)", PASSWORD);
            server.arg(argument.trim_start_matches("/tls/"));
        }
        self.server = Some(ChildGuard::spawn(server.args(["--bind", "127.0.0.1"]).stdout(Stdio::null()))?);
        until(LIMIT, "the store listens", || Ok(TcpStream::connect(("127.0.0.1", self.port)).is_ok()))
    }

    fn command(&self, program: &str) -> Command {
        program::isolated(Path::new(&format!("{}-{program}", self.flavor)), self.dir.path())
    }

    fn call(&self, words: &[&str]) -> Result<String> {
        let mut client = self.command("cli");
        client.args(["--tls", "--cacert", "tls.crt", "-p", &self.port.to_string(), "-a", PASSWORD]).args(words);
        Ok(program::run(&mut client)?.0.trim().to_owned())
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        send(self.server.as_ref().context("the store is down")?.0.id().cast_signed(), signal)
    }
}

/// Proxies with a fleet-wide limit of 10 requests a day on `shop.test` and on `blog.test`.
struct Fleet {
    up: Up,
    proxies: usize,
    runtime: Runtime,
    _shop: Shop,
}

impl Fleet {
    fn start(store: &Store, name: &str, replicas: u16, timeout: &str) -> Result<Fleet> {
        let fleet = Fleet::spawn(store, name, replicas, timeout)?;
        fleet.wait_logged(CONNECTED, 1)?;
        Ok(fleet)
    }

    /// Starts the proxies without waiting for them to connect to the store.
    fn spawn(store: &Store, name: &str, replicas: u16, timeout: &str) -> Result<Fleet> {
        let shop = Shop::copy()?;
        for (namespace, service) in [("shop", "web"), ("blog", "blog")] {
            let policy = format!(
                "{{apiVersion: scalws.io/v1alpha1, kind: RoutePolicy, metadata: {{name: limit, namespace: {namespace}}}, \
                 spec: {{limits: {{fleetWide: true, rates: [{{requests: 1, periodSeconds: 86400, burst: 9}}]}}}}}}"
            );
            let ingress = ingress(namespace, "limited", &format!("{namespace}.test"), service, 80)
                .replace("metadata: {", "metadata: {annotations: {scalws.io/policy: limit}, ");
            shop.write(&format!("{namespace}/limited.yaml"), &format!("{policy}\n---\n{ingress}"))?;
        }
        let file = |name| store.dir.path().join(name).display().to_string();
        let variables = [
            ("SCALWS_FLEET", name.to_owned()),
            ("SCALWS_RATE_LIMIT_STORE", format!("rediss://localhost:{}", store.port)),
            ("SCALWS_RATE_LIMIT_PASSWORD_FILE", file("password")),
            ("SCALWS_RATE_LIMIT_CA_FILE", file("tls.crt")),
            ("SCALWS_RATE_LIMIT_TIMEOUT", timeout.to_owned()),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value)).to_vec();
        let options = Options { replicas, variables, log: Some("info".to_owned()), ..Options::default() };
        let up = Up::start(&shop.manifests(), &shop.state(), &options)?;
        up.wait_within(2 * LIMIT)?;
        Ok(Fleet { up, proxies: replicas.into(), runtime: Runtime::new()?, _shop: shop })
    }

    /// Waits until every proxy has logged `message` that often.
    fn wait_logged(&self, message: &str, times: usize) -> Result<()> {
        until(LIMIT, message, || Ok(self.up.logs().matches(message).count() >= times * self.proxies))
            .with_context(|| self.up.logs())
    }

    /// Returns how many requests of the client `127.0.0.CLIENT` are admitted, each on a new connection.
    fn admitted(&self, requests: usize, host: &str, client: u8) -> Result<usize> {
        let request = async || {
            let proxies = (Ipv4Addr::LOCALHOST, self.up.file().http).into();
            let reply = Connection::open_from(Ipv4Addr::new(127, 0, 0, client), proxies).await?.get(host, "/").await?;
            ensure!(reply.status == 200 || reply.status == 429, "{reply:?}");
            Ok(usize::from(reply.status == 200))
        };
        (0..requests).map(|_| self.runtime.block_on(request())).sum()
    }

    /// Checks that each proxy admits 10 requests of `client` to `shop.test`, and no more.
    fn ensure_counts_alone(&self, client: u8) -> Result<()> {
        // The proxies share a listening socket, and one of them may accept most connections.
        let mut admitted = 0;
        until(LIMIT, "each proxy has admitted 10 requests", || {
            admitted += self.admitted(100, "shop.test", client)?;
            Ok(admitted >= 10 * self.proxies)
        })?;
        admitted += self.admitted(100, "shop.test", client)?;
        ensure!(admitted == 10 * self.proxies, "{admitted} requests were admitted");
        Ok(())
    }

    /// Returns the sum of `scalwsd_rate_limit_store_NAME_total` over all proxies.
    fn counted(&self, name: &str) -> Result<f64> {
        Ok(self.metric(&format!("scalwsd_rate_limit_store_{name}_total"), "")?.iter().sum())
    }

    /// Returns the value of a metric in each proxy.
    fn metric(&self, name: &str, labels: &str) -> Result<Vec<f64>> {
        let of_proxy = |command: Vec<String>| {
            let socket = command.into_iter().skip_while(|word| word != "--admin").nth(1).context("no admin socket")?;
            self.runtime.block_on(metric(Path::new(&socket), name, labels))
        };
        let proxies = self.up.children().into_iter().filter(|child| child.is("scalwsd"));
        proxies.map(|child| of_proxy(child.command)).collect()
    }
}

#[test]
fn eight_proxies_share_a_limit_per_fleet_namespace_and_client() -> Result<()> {
    let Some(store) = Store::start("a fleet-wide limit")? else { return Ok(()) };
    // The counts must not depend on the load of this machine.
    let (fleet, other_fleet) = (Fleet::start(&store, "a", 8, "1s")?, Fleet::start(&store, "b", 1, "1s")?);
    assert_eq!(fleet.admitted(300, "shop.test", 1)?, 10);
    let checks = fleet.counted("checks")?;
    ensure!((10.0..=18.0).contains(&checks), "{checks} requests of a flood reached the store");
    assert_eq!(fleet.admitted(30, "shop.test", 2)?, 10, "another client");
    assert_eq!(fleet.admitted(30, "blog.test", 1)?, 10, "another namespace");
    assert_eq!(other_fleet.admitted(30, "shop.test", 1)?, 10, "another fleet");
    assert_eq!(fleet.counted("fallbacks")?, 0.0);
    for key in ["scalws:a:shop", "scalws:a:blog", "scalws:b:shop"] {
        let ttl: i64 = store.call(&["TTL", key])?.parse()?;
        ensure!((863_000..=864_001).contains(&ttl), "{key} expires after {ttl} s, not with its last counter");
    }
    Ok(())
}

#[test]
fn proxies_count_alone_while_the_store_is_frozen_or_killed_and_together_afterwards() -> Result<()> {
    let Some(mut store) = Store::start("a failing rate limit store")? else { return Ok(()) };
    let [patient, impatient] =
        [("a", "1s"), ("b", "5ms")].map(|(name, timeout)| Fleet::start(&store, name, 2, timeout));
    let (patient, impatient) = (patient?, impatient?);

    store.signal(Signal::STOP)?;
    impatient.ensure_counts_alone(1).context("frozen")?;
    assert_eq!(impatient.counted("fallbacks")?, 20.0);
    patient.wait_logged(UNAVAILABLE, 1)?;
    store.signal(Signal::CONT)?;
    patient.wait_logged(CONNECTED, 2)?;
    assert_eq!(patient.admitted(100, "shop.test", 1)?, 10, "resumed");
    until(LIMIT, "each proxy has refused the client", || {
        assert_eq!(patient.admitted(100, "shop.test", 1)?, 0);
        Ok(patient.metric("scalwsd_requests_total", "4xx")?.iter().all(|refused| *refused > 0.0))
    })?;

    store.server = None;
    patient.ensure_counts_alone(2).context("killed")?;
    assert_eq!(patient.admitted(100, "shop.test", 1)?, 0, "the proxies forgot what the store had told them");
    store.start_server()?;
    patient.wait_logged(CONNECTED, 3)?;
    assert_eq!(patient.admitted(100, "shop.test", 3)?, 10, "restarted");
    ensure!(!patient.up.logs().contains(PASSWORD), "the password was logged");
    Ok(())
}

#[test]
fn a_namespace_keeps_a_bounded_number_of_counters_and_those_of_its_heavy_clients() -> Result<()> {
    let Some(store) = Store::start("the counters of a namespace")? else { return Ok(()) };
    let take = |counter, interval_us| store.call(&["EVAL", SCRIPT, "1", "key", counter, interval_us, "0"]);
    let admits = |counter, interval_us| anyhow::Ok(take(counter, interval_us)?.starts_with('1'));
    ensure!(admits("heavy", "9000000000")?);
    let fill =
        "local due = (redis.call('TIME')[1] + 3600) * 1e6 for n = 2, 1e5 do redis.call('ZADD', 'key', due, n) end";
    store.call(&["EVAL", fill, "0"])?;
    for new in ["a", "b", "c"] {
        ensure!(admits(new, "4000000000")? && !admits(new, "4000000000")?);
        assert_eq!(store.call(&["ZCARD", "key"])?, "100000");
    }
    ensure!(!admits("heavy", "9000000000")?, "the heavy client was forgotten");
    Ok(())
}

#[test]
fn the_example_satisfies_the_restricted_pod_security_standard() -> Result<()> {
    let Some(plane) = ControlPlane::start("the example store", &Settings::default())? else { return Ok(()) };
    plane.kubectl(&["label", "namespace", "default", "pod-security.kubernetes.io/warn=restricted"])?;
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/rate-limit-store/valkey.yaml");
    plane.kubectl(&["apply", "--validate=strict", "--warnings-as-errors", "-f", file]).map(drop)
}

mod nightly {
    use super::*;

    #[test]
    fn a_hundred_proxies_share_a_limit() -> Result<()> {
        let Some(mut store) = Store::start("a limit of 100 proxies")? else { return Ok(()) };
        // Starting so many processes can delay a health check beyond its timeout, so the store starts last.
        store.server = None;
        // `scalwsctl up` runs at most 64 proxies.
        let halves = [Fleet::spawn(&store, "a", 50, "1s")?, Fleet::spawn(&store, "a", 50, "1s")?];
        store.start_server()?;
        for half in &halves {
            half.wait_logged(CONNECTED, 1)?;
        }
        let admitted = halves.iter().cycle().take(1_000).map(|half| half.admitted(1, "shop.test", 1));
        assert_eq!(admitted.sum::<Result<usize>>()?, 10);
        Ok(())
    }
}
