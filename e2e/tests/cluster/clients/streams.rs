//! These tests reach Redis through a TCPRoute and TLSRoutes, and dnsmasq through a UDPRoute and a TCPRoute.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::process::ChildGuard;
use e2e::shop::Pair;
use serde_json::{Value, json};
use testkit::{not_run, until};

use super::program;
use crate::ingress::fixture::IngressFixture;
use crate::ingress::fixture::objects::object;

const VERSION: &str = "gateway.networking.k8s.io/v1";
const LIMIT: Duration = Duration::from_secs(30);

/// Starts the fixture, unless one of `programs` is missing.
fn start(what: &str, programs: [&str; 2]) -> Result<Option<IngressFixture>> {
    if let Some(missing) = programs.iter().find(|program| Command::new(program).arg("-v").output().is_err()) {
        not_run(what, &format!("{missing} is missing; .ci/run installs it"));
        return Ok(None);
    }
    IngressFixture::start(what)
}

fn command(fixture: &IngressFixture, line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = program::isolated(Path::new(words.next().unwrap_or_default()), &fixture.path(""));
    command.args(words);
    command
}

fn output(fixture: &IngressFixture, line: &str) -> Result<String> {
    let (stdout, _) = program::run(&mut command(fixture, line)).with_context(|| fixture.up.logs())?;
    Ok(stdout.trim().to_owned())
}

/// Starts a server and waits until it accepts TCP connections at `address`.
fn server(fixture: &IngressFixture, line: &str, address: (&str, u16)) -> Result<ChildGuard> {
    let server = ChildGuard::spawn(command(fixture, line).stdout(Stdio::null()).stderr(Stdio::null()))?;
    until(LIMIT, line, || Ok(TcpStream::connect(address).is_ok()))?;
    Ok(server)
}

fn gateway(listeners: &Value) -> Value {
    object(VERSION, "Gateway", "data", json!({"spec": {"gatewayClassName": "scalws", "listeners": listeners}}))
}

/// Returns a route from a listener to a port of the Service `server`.
fn route(kind: &str, listener: &str, port: u16) -> Value {
    let mut spec = json!({
        "parentRefs": [{"name": "data", "sectionName": listener}],
        "rules": [{"backendRefs": [{"name": "server", "port": port}]}],
    });
    if kind == "TLSRoute" {
        spec["hostnames"] = json!([format!("{listener}.test")]);
    }
    object(VERSION, kind, listener, json!({"spec": spec}))
}

/// Returns the Service `server` and its EndpointSlice.
fn service(address: &str, ports: &Value) -> [Value; 2] {
    let slice = json!({
        "metadata": {"labels": {"kubernetes.io/service-name": "server"}},
        "addressType": "IPv4",
        "ports": ports,
        "endpoints": [{"addresses": [address]}],
    });
    [
        object("v1", "Service", "server", json!({"spec": {"ports": ports}})),
        object("discovery.k8s.io/v1", "EndpointSlice", "server", slice),
    ]
}

#[test]
fn redis_is_served_over_tcp_and_both_tls_modes_and_a_blocked_client_survives_changes() -> Result<()> {
    let Some(fixture) = start("Redis over streams", ["redis-server", "redis-cli"])? else { return Ok(()) };
    let (own, gateways) = (Pair::new("pass.test")?, Pair::new("end.test")?);
    for (file, text) in [("pass.crt", &own.certificate), ("pass.key", &own.key), ("end.crt", &gateways.certificate)] {
        fs::write(fixture.path(file), text)?;
    }
    let line = "redis-server --bind 10.200.0.1 --port 7000 --protected-mode no --tls-port 7001 --tls-cert-file pass.crt \
                --tls-key-file pass.key --tls-auth-clients no";
    let _redis = server(&fixture, line, ("10.200.0.1", 7000))?;
    let objects = |pair: &Pair| {
        let terminate = json!({"mode": "Terminate", "certificateRefs": [{"name": "end"}]});
        let data = json!({"tls.crt": pair.certificate, "tls.key": pair.key});
        let mut objects = vec![
            gateway(&json!([
                {"name": "plain", "port": 6379, "protocol": "TCP"},
                {"name": "pass", "port": 443, "protocol": "TLS", "hostname": "pass.test", "tls": {"mode": "Passthrough"}},
                {"name": "end", "port": 443, "protocol": "TLS", "hostname": "end.test", "tls": terminate},
            ])),
            object("v1", "Secret", "end", json!({"type": "kubernetes.io/tls", "stringData": data})),
            route("TLSRoute", "end", 7000),
            route("TLSRoute", "pass", 7001),
            route("TCPRoute", "plain", 7000),
        ];
        objects.extend(service("10.200.0.1", &json!([{"name": "plain", "port": 7000}, {"name": "tls", "port": 7001}])));
        objects
    };
    fixture.serve(&objects(&gateways))?;
    let tls = |name| format!("redis-cli -p 443 --tls --sni {name}.test --cacert {name}.crt");
    for (count, client) in (1..).zip(["redis-cli".to_owned(), tls("pass"), tls("end")]) {
        let answer = output(&fixture, &format!("{client} incr visits"))?;
        ensure!(answer == count.to_string(), "{client}: {answer}");
    }

    let mut blocked = command(&fixture, &format!("{} blpop jobs 0", tls("end")));
    let mut blocked = ChildGuard::spawn(blocked.stdout(fs::File::create(fixture.path("job"))?))?;
    until(LIMIT, "a blocked client", || Ok(output(&fixture, "redis-cli info clients")?.contains("blocked_clients:1")))?;
    let mut changed = objects(&Pair::new("end.test")?);
    changed.retain(|object| object["metadata"]["name"] != "pass");
    fixture.serve(&changed)?;
    ensure!(output(&fixture, &format!("{} ping", tls("pass"))).is_err(), "the removed route is still served");
    output(&fixture, "redis-cli rpush jobs first")?;
    ensure!(blocked.wait(LIMIT)?.success() && fs::read_to_string(fixture.path("job"))? == "jobs\nfirst\n");
    Ok(())
}

#[test]
fn dns_is_served_over_udp_and_tcp_across_a_rollout_and_a_worker_crash() -> Result<()> {
    let Some(fixture) = start("DNS over streams", ["dnsmasq", "dig"])? else { return Ok(()) };
    let objects = |address| {
        let listeners =
            json!([{"name": "udp", "port": 53, "protocol": "UDP"}, {"name": "tcp", "port": 53, "protocol": "TCP"}]);
        let ports =
            json!([{"name": "udp", "port": 5353, "protocol": "UDP"}, {"name": "tcp", "port": 5353, "protocol": "TCP"}]);
        let mut objects = vec![gateway(&listeners), route("UDPRoute", "udp", 5353), route("TCPRoute", "tcp", 5353)];
        objects.extend(service(address, &ports));
        objects
    };
    // dig discards a response from another address than it asked. Its fixed source port makes all queries one flow.
    let dig = |options| output(&fixture, &format!("dig @192.0.2.53 +short +tries=1 +timeout=20 {options} db.test"));
    let same_flow = "-b 10.0.0.7#5300";
    let mut servers = Vec::new();
    for address in ["10.200.0.1", "10.200.0.2"] {
        let line = format!(
            "dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces --port=5353 \
             --listen-address={address} --address=/db.test/{address} --log-facility=/dev/null"
        );
        servers.push(server(&fixture, &line, (address, 5353))?);
        fixture.serve(&objects(address))?;
        for options in [same_flow, "+notcp", "+tcp"] {
            let answer = dig(options)?;
            ensure!(answer == address, "{options}: {answer}");
        }
    }
    // The query waits in the keeper's socket for the next worker.
    let worker = fixture.up.kill("scalwsd", "/r0")?;
    until(LIMIT, "the worker's exit", || Ok(!e2e::process::is_running(&worker)))?;
    ensure!(dig(same_flow)? == "10.200.0.2");
    Ok(())
}
