//! Terminates a proxy pod behind HAProxy, which learns of that only from its HTTP health checks.

use std::fmt::Write;
use std::net::TcpStream;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::Release;
use e2e::process::ChildGuard;
use e2e::traffic::{Plan, Target, Traffic};
use testkit::until;

use super::{PLAIN, TIMEOUT};

const PORT: u16 = 8300;

/// Without retries and with a new connection for each request, HAProxy hides no failure.
pub(super) fn terminate_a_proxy(release: &Release) -> Result<()> {
    let mut config = format!(
        "defaults
            mode http
            retries 0
            option http-server-close
            timeout connect 5s
            timeout client 30s
            timeout server 30s
        listen proxies
            bind 127.0.0.1:{PORT}
            option httpchk GET /healthz
            timeout check 5s
            default-server check inter 250ms fall 2\n"
    );
    for (number, (address, _)) in release.proxies()?.iter().enumerate() {
        writeln!(config, "server proxy-{number} {address}")?;
    }
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, config)?;
    let haproxy = ChildGuard::spawn(Command::new("/usr/sbin/haproxy").args(["-db", "-f"]).arg(file.path()));
    let _haproxy = haproxy.context("failed to start HAProxy; install the package haproxy")?;
    until(TIMEOUT, "HAProxy listens", || Ok(TcpStream::connect(("127.0.0.1", PORT)).is_ok()))?;

    let traffic = Traffic::start(Plan { per_second: 50, ..Plan::of(vec![Target::http(PORT, PLAIN, &["team/web"])]) })?;
    let pods = release.kubectl(&["get", "pods", "--selector=app.kubernetes.io/component=proxy", "--output=name"])?;
    release.kubectl(&["delete", pods.lines().next().context("no proxy")?])?;
    release.is_rolled_out()?;

    let report = traffic.stop()?;
    eprintln!("behind HAProxy: {report}");
    ensure!(report.failed.is_empty(), "{:#?}\n{}", report.failed, release.logs());
    release.is_current(3, 0)
}
