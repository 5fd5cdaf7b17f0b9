//! Creates pools for the servers that the metadata of an OpenID provider names.

use std::net::IpAddr;
use std::sync::Arc;

use super::dns::Resolver;
use super::{MemberTls, Pool, Restriction};

/// The runtime form of [`config::OtherServers`].
#[derive(Debug)]
pub struct OtherServers {
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) trusted_hosts: Vec<String>,
    pub(crate) trusted_tls: MemberTls,
    pub(crate) restriction: Restriction,
    /// Tells a proxy that receives the connection that it is restricted.
    pub(crate) restricted_tls: MemberTls,
}

impl Pool {
    /// Returns an HTTPS pool for another server, with the permissions that a tenant's URL for it would have.
    pub(crate) fn for_server(&self, host: &str, port: u16) -> Result<Pool, String> {
        let others = self.other_servers.as_ref().ok_or("the pool allows no other servers")?;
        let (tls, restriction) = if others.trusted_hosts.iter().any(|trusted| trusted == host) {
            (&others.trusted_tls, None)
        } else {
            (&others.restricted_tls, Some(Box::new(others.restriction.clone())))
        };
        let tls = tls.for_server(host)?;

        // The trailing dot turns off the search domains, which would find the Services of any namespace.
        let name = if host.parse::<IpAddr>().is_ok() { host.to_owned() } else { format!("{host}.") };
        Ok(Pool {
            service: Arc::clone(&self.service),
            targets: others.resolver.targets(&self.account.namespace, &name, port),
            fallback: None,
            restriction,
            other_servers: None,
            tls: Some(Box::new(tls)),
            account: self.account.clone(),
            outliers: Arc::clone(&self.outliers),
            ..*self
        })
    }
}
