//! Adds pods that are far from the controller, and counts the requests that fail once they are ready.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::http_client::unix_get;
use e2e::swarm::controller::Supervisor;
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use testkit::until;

use super::{BACKEND, LIMIT, Options, connect, request_head, start_pod};

/// Requests per connection.
const REQUESTS: usize = 500;

pub(super) fn run(supervisor: &Supervisor, dir: &Path, options: &Options, round_trip: Duration) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let relay = start_relay(supervisor.enrollment.push, round_trip / 2)?;
    // In the order of their creation, the requests could follow the endpoints as they arrive.
    let mut hosts: Vec<_> = (0..options.routes).map(|number| format!("a{number}.test")).collect();
    hosts.sort_by_cached_key(|host| proxy_api::Digest::of(host.as_bytes()));

    println!("| pod | ready after s | requests | failed |\n| --- | --- | --- | --- |");
    let mut pods = Vec::new();
    for number in 0..options.proxies.last().copied().unwrap_or(0) {
        let began = Instant::now();
        let pod = start_pod(supervisor, dir, number, relay)?;
        pod.network.ip(&["address", "add", "198.51.100.1/24", "dev", "lo"])?;
        let owner = Owner::new(Endpoint { service: "any".to_owned(), pod: "any".to_owned() });
        pod.network.run(|| Ok(runtime.block_on(server::open(([0; 4], BACKEND).into(), owner))?))?;

        let socket = pod.proxy.volume().join("admin.sock");
        let is_ready = || Ok(runtime.block_on(unix_get(&socket, "/readyz")).is_ok_and(|reply| reply.status == 200));
        until(LIMIT, "the pod is ready", is_ready)?;
        let ready = began.elapsed().as_secs_f64();

        let mut failed = 0;
        for hosts in hosts.chunks(REQUESTS) {
            let mut connections = connect(std::slice::from_ref(&pod))?;
            for host in hosts {
                // A host with a certificate redirects to HTTPS.
                let head = request_head(&mut connections[0], host, "/")?;
                failed += usize::from(!head.starts_with("HTTP/1.1 200") && !head.starts_with("HTTP/1.1 308"));
            }
        }
        println!("| {number} | {ready:.1} | {} | {failed} |", hosts.len());
        ensure!(failed == 0, "a ready pod failed {failed} requests");
        pods.push(pod);
    }
    Ok(())
}

/// Forwards connections to `to` with a delay in each direction, until the process exits. Returns the port.
fn start_relay(to: SocketAddr, delay: Duration) -> Result<u16> {
    let listener = TcpListener::bind((to.ip(), 0))?;
    let port = listener.local_addr()?.port();
    std::thread::spawn(move || -> Result<()> {
        loop {
            let (near, _) = listener.accept()?;
            let far = TcpStream::connect(to)?;
            forward(near.try_clone()?, far.try_clone()?, delay)?;
            forward(far, near, delay)?;
        }
    });
    Ok(port)
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> Result<()> {
    to.set_nodelay(true)?;
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            let _ = sender.send((Instant::now(), buffer[..length].to_vec()));
        }
    });
    std::thread::spawn(move || {
        for (read_at, bytes) in receiver {
            // sleep: the delay of the link.
            std::thread::sleep(delay.saturating_sub(read_at.elapsed()));
            to.write_all(&bytes)?;
        }
        to.shutdown(std::net::Shutdown::Write)
    });
    Ok(())
}
