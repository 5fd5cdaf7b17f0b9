//! The HTTP/3 rows of `bench proxy` compare `scalwsd` with Caddy and Traefik. Debian's nginx and HAProxy lack HTTP/3.

mod load;
mod proxies;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::http_client::Connection;
use e2e::swarm::usage;
use load::{EXPECTED_BODY, Load};
use proxies::{CERTIFICATE, KEY, Proxy};
use tempfile::TempDir;
use testkit::until;

use super::servers::{self, BODY, LARGE_DOWNLOAD, TLS_HOST};
use super::{Bench, Figures, Row, cell};
use crate::install;
use crate::push::LIMIT;
use crate::stats::median_of;

/// The number of proxies before `scalwsd`.
const PEERS: usize = 2;
const DOWNLOADS_PER_GIB: f64 = ((1 << 30) / LARGE_DOWNLOAD) as f64;

/// Prints a table for each row.
pub(super) fn run(bench: &Bench<'_>, rows: &[Row]) -> Result<()> {
    if rows.is_empty() {
        return Ok(());
    }

    let comparison = Comparison::new(bench)?;
    for row in rows {
        let rounds = comparison.measure(*row).with_context(|| format!("row {}", row.name()))?;
        comparison.print(*row, &rounds);
    }
    Ok(())
}

struct Comparison<'a> {
    bench: &'a Bench<'a>,
    proxies: Vec<(&'static str, Proxy)>,
    generator: PathBuf,
    /// The certificate of all proxies, in PEM.
    certificate: String,
    dir: TempDir,
}

impl<'a> Comparison<'a> {
    fn new(bench: &'a Bench<'a>) -> Result<Comparison<'a>> {
        let mut proxies = vec![
            ("Caddy", Proxy::Caddy(install::peer("caddy")?)),
            ("Traefik", Proxy::Traefik(install::peer("traefik")?)),
        ];
        for (name, proxy) in &bench.proxies {
            if let servers::Proxy::Scalwsd(binary) = proxy {
                proxies.push((name, Proxy::Scalwsd(binary.clone())));
            }
        }

        let dir = tempfile::tempdir()?;
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let certificate = rcgen::CertificateParams::new([TLS_HOST.to_owned()])?.self_signed(&key)?.pem();
        fs::write(dir.path().join(CERTIFICATE), &certificate)?;
        fs::write(dir.path().join(KEY), key.serialize_pem())?;

        Ok(Comparison { bench, proxies, generator: install::peer("http3-load")?, certificate, dir })
    }

    /// Returns the figures by round and proxy. The last is the ratio of the first to that of the better peer.
    fn measure(&self, row: Row) -> Result<Vec<Vec<Figures>>> {
        let mut rounds = Vec::new();
        for round in 0..usize::from(self.bench.options.rounds) {
            let mut figures = vec![Figures::new(); self.proxies.len()];
            for turn in 0..self.proxies.len() {
                let at = (turn + round) % self.proxies.len();
                let (name, proxy) = &self.proxies[at];
                figures[at] = self.measure_proxy(row, proxy).context(*name)?;
                println!(
                    "{}, round {}: {name} {} (load {})",
                    row.name(),
                    round + 1,
                    cell(figures[at][0]),
                    usage::load()
                );
            }

            let better_peer = figures[..PEERS].iter().map(|peer| peer[0]).fold(f64::INFINITY, f64::min);
            for of_proxy in &mut figures {
                of_proxy.push(of_proxy[0] / better_peer);
            }
            rounds.push(figures);
        }
        Ok(rounds)
    }

    /// Starts a new process, because an old one would reuse the memory of earlier connections.
    fn measure_proxy(&self, row: Row, proxy: &Proxy) -> Result<Figures> {
        let dir = self.dir.path();
        let server = proxy.start(dir, self.bench.backend.ports.http)?;
        // Traefik listens before it has loaded its routes.
        until(LIMIT, "the proxy serves the host", || {
            Ok(self.bench.runtime.block_on(self.status(server.port)).is_ok_and(|status| status == 200))
        })?;

        let pid = server.process.0.id();
        let load = |path| Load { program: &self.generator, dir, port: server.port, path };
        if row == Row::Http3Download {
            fs::write(dir.join(EXPECTED_BODY), servers::large_download())?;
            let mut figures = self.saturate(pid, &load("/download-large"), 4, 1)?;
            // The figures are per request, and the time is in microseconds.
            figures[0] *= DOWNLOADS_PER_GIB / 1e6;
            figures[1] *= (LARGE_DOWNLOAD / servers::MIB) as f64;
            return Ok(figures);
        }

        fs::write(dir.join(EXPECTED_BODY), BODY)?;
        if row == Row::IdleHttp3 {
            return self.idle(pid, &load("/"));
        }
        self.saturate(pid, &load("/"), 8, 8)
    }

    /// Returns the status of a request over TCP.
    async fn status(&self, port: u16) -> Result<u16> {
        let mut connection = Connection::open_tls(port, TLS_HOST, &self.certificate).await?;
        Ok(connection.get(TLS_HOST, "/").await?.status.into())
    }

    /// Returns the CPU time per request in microseconds, the requests per second, and the cores in use.
    fn saturate(&self, pid: u32, load: &Load<'_>, connections: usize, streams: usize) -> Result<Figures> {
        // The first requests pay for page faults and backend connections.
        load.saturate(connections, streams, 1)?;

        let figures = self.bench.observe(pid, || load.saturate(connections, streams, self.bench.options.seconds))?;
        Ok(vec![figures[0], figures[3], figures[4]])
    }

    /// Returns the growth of heap and stacks in KiB per connection.
    fn idle(&self, pid: u32, load: &Load<'_>) -> Result<Figures> {
        let connections = self.bench.options.idle_connections;
        let growth = || {
            let before = usage::memory(pid)?.anonymous;
            load.while_idle(connections, || {
                // sleep: lets the proxy release the buffers of idle connections.
                std::thread::sleep(Duration::from_secs(self.bench.options.seconds));
                Ok(usage::memory(pid)?.anonymous.saturating_sub(before))
            })
        };
        // The first connections pay for what the proxy allocates once.
        Ok(vec![load.while_idle(16, growth)? as f64 / connections as f64])
    }

    fn print(&self, row: Row, rounds: &[Vec<Figures>]) {
        let columns: &[&str] = match row {
            Row::Http3Download => &["CPU s per GiB", "MiB/s", "cores", "CPU / better peer"],
            Row::IdleHttp3 => &["KiB per idle connection", "memory / better peer"],
            _ => &["CPU us per request", "requests/s", "cores", "CPU / better peer"],
        };
        println!("\n| row | proxy | {} |\n|{}", columns.join(" | "), " --- |".repeat(columns.len() + 2));

        for (at, (name, _)) in self.proxies.iter().enumerate() {
            let median = |column: usize| median_of(rounds.iter().map(|round| round[at][column]));
            let cells: Vec<_> = (0..columns.len()).map(median).map(cell).collect();
            println!("| {} | {name} | {} |", row.name(), cells.join(" | "));
        }
        println!();
    }
}
