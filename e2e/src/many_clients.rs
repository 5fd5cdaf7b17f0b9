//! This module sends requests from several addresses to several hosts, as the clients of a shared fleet do.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use http::Request;
use http_body_util::Full;
use parking_lot::Mutex;
use tokio::runtime::Runtime;

use crate::http_client::Connection;

/// The interval between the requests of one client.
const INTERVAL: Duration = Duration::from_millis(25);

/// When a request completed, and its status, or 0 if it got no response.
pub type Outcome = (Instant, u16);

/// Clients that run until they are dropped.
#[derive(Debug)]
pub struct ManyClients {
    outcomes: Arc<Mutex<Vec<Outcome>>>,
    _runtime: Runtime,
}

impl ManyClients {
    /// Starts a client at each source address. It requests each host at each target in turn, on a new connection.
    pub fn start(sources: &[Ipv4Addr], targets: &[SocketAddr], hosts: &[String]) -> Result<ManyClients> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let outcomes = Arc::<Mutex<Vec<Outcome>>>::default();
        let requests: Vec<_> = hosts.iter().flat_map(|host| targets.iter().map(|to| (host.clone(), *to))).collect();
        for (number, &source) in sources.iter().enumerate() {
            let requests = requests.clone().into_iter().cycle().skip(number);
            let outcomes = Arc::clone(&outcomes);
            runtime.spawn(async move {
                let mut interval = tokio::time::interval(INTERVAL);
                interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
                for (host, target) in requests {
                    interval.tick().await;
                    let status = status(source, target, &host).await.unwrap_or(0);
                    outcomes.lock().push((Instant::now(), status));
                }
            });
        }
        Ok(ManyClients { outcomes, _runtime: runtime })
    }

    /// Returns the outcomes since the previous call, oldest first.
    pub fn take(&self) -> Vec<Outcome> {
        std::mem::take(&mut self.outcomes.lock())
    }

    /// Returns the statuses of the next `count` requests.
    pub fn next(&self, count: usize) -> Result<Vec<u16>> {
        self.take();
        testkit::until(crate::process::TIMEOUT, "the clients get responses", || {
            Ok(self.outcomes.lock().len() >= count)
        })?;
        Ok(self.take().into_iter().map(|(_, status)| status).collect())
    }
}

async fn status(source: Ipv4Addr, target: SocketAddr, host: &str) -> Result<u16> {
    let request = Request::get("/").header("host", host).header("user-agent", "browser/1").body(Full::default())?;
    Ok(Connection::open_from(source, target).await?.request(request).await?.status.as_u16())
}
