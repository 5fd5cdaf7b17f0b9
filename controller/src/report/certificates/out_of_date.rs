//! Finds the hosts whose certificate has expired or is not valid yet, for `scalwsctl wait --certificates`.

use config::{Body, CertificateName, HostName, HostTls, Kind, ResourceId, State};
use translate::{FleetName, ObjectId};

use super::{Validity, format_date};
use crate::fleets::{Fleets, convert};
use crate::report::Report;

impl Report {
    /// Describes a host of an object whose certificate is outside its validity period.
    pub(crate) fn certificate_out_of_date(&self, object: &ObjectId, desired: &Fleets) -> Option<String> {
        let resources = &self.objects.drafts.get(object)?.resources;
        resources.iter().filter(|(_, id)| id.kind == Kind::Certificate).find_map(|key| {
            let problem = self.certificates.dates.get(key)?.problem_at(self.wall_clock())?;

            // A client certificate for backends has no host.
            let (fleet, id) = key;
            let name = CertificateName::from_name(&id.name).ok()?;
            let mut hosts = resources.iter().filter(|(of, id)| of == fleet && id.kind == Kind::Host);
            let (_, host) = hosts.find(|(_, host)| served_certificates(desired, fleet, host).contains(&name))?;
            let host = status::display_name(&HostName::from_name(&host.name).ok()?.domain);

            // Tenants get this text. The dates are public, because every handshake has them.
            let is_own = *name.namespace == *object.key().namespace;
            let secret = if is_own { format!("Secret {}", id.name) } else { "another namespace".to_owned() };
            Some(format!("the certificate for {host} in {secret} {problem}"))
        })
    }
}

impl Validity {
    fn problem_at(self, now_s: i64) -> Option<String> {
        if now_s > self.not_after {
            return Some(format!("expired at {}; renew it", format_date(self.not_after)));
        }
        if now_s < self.not_before {
            return Some(format!("is not valid before {}", format_date(self.not_before)));
        }
        None
    }
}

fn served_certificates(desired: &Fleets, fleet: &FleetName, host: &ResourceId) -> Vec<CertificateName> {
    let bytes = desired.get(fleet).and_then(|fleet| fleet.with(|fleet| fleet.body(&convert::key(host)).cloned()));
    let state = bytes.and_then(|bytes| config::load(host.clone(), &bytes).ok()).map(|loaded| loaded.state);
    let Some(State::Live(Body::Host(body))) = state else { return Vec::new() };

    match body.tls {
        Some(HostTls::Terminate { certificates, .. }) => certificates,
        Some(HostTls::Stream { terminate }) => terminate.unwrap_or_default(),
        Some(HostTls::Passthrough { .. }) | None => Vec::new(),
    }
}
