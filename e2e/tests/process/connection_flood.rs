//! Idle connections to the controller's ports must not lock agents out or exhaust its file descriptors.

use std::net::{SocketAddr, TcpStream};

use anyhow::{Context, Result, ensure};
use e2e::http_client::get;
use e2e::machine::programs::Programs;
use e2e::process::{Options, TIMEOUT};
use e2e::shop::{Shop, ingress};

/// The controller's RLIMIT_NOFILE, and the number of connections to each port.
const OPEN_FILES: usize = 400;

#[tokio::test(flavor = "multi_thread")]
async fn more_idle_connections_than_file_descriptors_do_not_lock_agents_out() -> Result<()> {
    let programs = Programs::new(&[("scalws-controller", &format!("ulimit -n {OPEN_FILES}"))])?;
    let shop = Shop::copy()?;
    let up = shop.up(&Options { replicas: 1, programs: programs.dir(), ..Options::default() })?;
    let command = up.find("scalws-controller", "")?.command;
    let flag = |name: &str| command.iter().find_map(|word| word.strip_prefix(name)).context(name.to_owned());
    let mut idle = Vec::new();
    for port in [flag("--enroll-port=")?, flag("--push-port=")?] {
        let address = SocketAddr::from(([127, 0, 0, 1], port.parse()?));
        for _ in 0..OPEN_FILES {
            idle.push(TcpStream::connect_timeout(&address, TIMEOUT)?);
        }
    }
    // A new agent has no certificate, so it needs both ports. Reading the manifest needs a file descriptor.
    up.restart("scalws-agent", "proxy-0")?;
    shop.write("shop/new.yaml", &ingress("shop", "new", "new.example.com", "web", 80))?;
    up.wait()?;
    assert_eq!(get(up.file().http, "new.example.com", "/").await?.echo("service"), "shop/web");
    ensure!(!up.logs().contains("Too many open files"), "{}", up.logs());
    up.stop()
}
