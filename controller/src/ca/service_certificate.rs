//! Issues the serving certificates of the webhook and the tenant API from the agents' CA.
//!
//! Each has its own key, only the name of a Service and no `clientAuth` usage, so it can stand in for neither the
//! controller nor an agent.

use std::sync::Arc;
use std::time::SystemTime;

use pki::Ca;
use push::grpc::tls;
use rustls::ServerConfig;

use super::server_certificate::{LIFETIME, is_due};
use crate::source::api_server::Named;

/// The TLS configuration of one server, renewed on use.
pub(crate) struct Certificate {
    name: String,
    current: Option<(Arc<ServerConfig>, Arc<Ca>, SystemTime)>,
}

impl Certificate {
    pub(crate) fn new(Named { namespace, name }: &Named) -> Certificate {
        Certificate { name: format!("{name}.{namespace}.svc"), current: None }
    }

    /// Returns the configuration, after issuing a certificate if one is due or `ca` has changed.
    pub(crate) fn config(&mut self, ca: Arc<Ca>, now: SystemTime) -> anyhow::Result<Arc<ServerConfig>> {
        if let Some((config, issuer, issued)) = &self.current
            && Arc::ptr_eq(issuer, &ca)
            && !is_due(*issued, now)
        {
            return Ok(Arc::clone(config));
        }
        let mut config = tls::enrollment_server(&ca.server_identity(&self.name, now, LIFETIME)?)?;
        // One request per connection at a time, so the connection limit also bounds memory.
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Arc::clone(&self.current.insert((Arc::new(config), ca, now)).0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_certificate_is_reissued_only_at_half_life_or_by_a_new_ca() {
        let now = SystemTime::now();
        let [first, second] = [(); 2].map(|()| {
            let pem = Ca::generate("test", now, LIFETIME * 8).unwrap();
            Arc::new(Ca::from_pem(&pem.certificate_pem, &pem.key_pem).unwrap())
        });
        let mut certificate = Certificate::new(&"a/b".parse().unwrap());
        let mut last = certificate.config(Arc::clone(&first), now).unwrap();
        for (ca, age, is_new) in
            [(&first, LIFETIME / 4, false), (&first, LIFETIME / 2, true), (&second, LIFETIME / 2, true)]
        {
            let config = certificate.config(Arc::clone(ca), now + age).unwrap();
            assert_eq!(!Arc::ptr_eq(&last, &config), is_new, "{age:?}");
            last = config;
        }
    }
}
