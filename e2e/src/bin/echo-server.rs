//! This backend for test pods echoes requests on port 8080 as `$SERVICE` and `$POD`.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, Result};
use scalwsctl::up::echo::endpoints::Endpoint;
use scalwsctl::up::echo::server::{self, Owner};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let variable = |name: &str| std::env::var(name).with_context(|| format!("the variable {name}"));
    let owner = Owner::new(Endpoint { service: variable("SERVICE")?, pod: variable("POD")? });
    let _server = server::open(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 8080)), owner).await?;
    signal(SignalKind::terminate())?.recv().await;
    Ok(())
}
