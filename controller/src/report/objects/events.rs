//! Derives an object's Events from its findings, its manifest files and the agents' rejections.

use status::{CertificateStatus, Event, EventType, Expiry};
use translate::{FleetName, ObjectId, ObjectKind, Reason, Severity};

use super::provisioning::NotProvisioned;
use crate::report::Report;

/// Every proxy serves the generation. Not in the status API, which has current counts instead.
pub(crate) const LIVE: &str = "Live";
/// Only some proxies serve the generation. Not in the status API either.
pub(crate) const PARTLY_LIVE: &str = "PartlyLive";
/// A backend has no ready endpoint. The object still counts as live.
pub(crate) const NO_ENDPOINTS: &str = "NoEndpoints";
/// The Service of a ProxyFleet has no address to give to Ingresses.
const NO_ADDRESS: &str = "NoAddress";
/// The objects of a Gateway's own fleet cannot be created or repaired.
const PROVISIONING_FAILED: &str = "ProvisioningFailed";
/// A proxy cannot serve a resource of the object.
pub(super) const NOT_LIVE: &str = "NotLive";
/// A resource of the object crashed a proxy.
pub(super) const QUARANTINED: &str = "Quarantined";
/// The object is served with an expired certificate.
const EXPIRED: &str = "CertificateExpired";
/// The object crashed or hung translation.
const FAULT: &str = "TranslationFault";

impl Report {
    /// Returns the current Events of an object, without duplicates.
    pub fn events(&self, object: &ObjectId) -> Vec<Event> {
        let mut events = Vec::new();
        let draft = self.objects.drafts.get(object);
        for finding in draft.iter().flat_map(|draft| &draft.findings) {
            let kind = match finding.severity {
                Severity::Warning => EventType::Warning,
                Severity::Note => EventType::Normal,
            };
            let event = Event::new(kind, finding.reason.as_str(), finding.to_string());
            events.push(Event { is_about_annotation: finding.annotation().is_some(), ..event });
        }
        if self.objects.faults.contains(object) {
            let reason = if self.objects.active.contains_key(object) { FAULT } else { Reason::Rejected.as_str() };
            let message = "this object, or one that it refers to, crashed or hung the controller; it is quarantined \
                 and not served; edit it to retry, and please report this bug. After repeated crashes, edits and other \
                 objects of this kind in the namespace are quarantined too, and retried after 30 min";
            events.push(Event::warning(reason, message));
        }
        if object.kind() == ObjectKind::ProxyFleet
            && let Some(Err(why)) =
                self.status_targets.addresses.get(&FleetName::new(&object.key().namespace, &object.key().name))
        {
            let message = format!("spec.serviceName: {why}");
            events.push(Event::new(EventType::Normal, NO_ADDRESS, message));
        }
        if object.kind() == ObjectKind::Gateway
            && let Some(NotProvisioned::Failed(why)) = self.not_provisioned(object.key())
        {
            events.push(Event::warning(PROVISIONING_FAILED, why));
        }
        events.extend(self.endpoint_events(object));
        events.extend(self.certificates_of(object).filter_map(expired));
        events.extend(self.kept_certificate_events(object));
        events.extend(self.revocation_list_events(object));
        events.extend(self.rollout_event(object));
        events.extend(self.owner_change_events(object));
        events.extend(self.acme_events(object));
        events.extend(self.rate_limit_store_event(object));
        events.extend(self.file_events(object));
        events.extend(self.rejection_events(object));
        let mut seen = std::collections::BTreeSet::new();
        events.retain(|event| seen.insert(event.clone()));
        events
    }

    /// Returns an Event for each backend of an object that has no ready endpoint.
    pub(crate) fn endpoint_events(&self, object: &ObjectId) -> impl Iterator<Item = Event> {
        self.objects.empty_backends_of(object).into_iter().map(|backend| {
            let message = format!(
                "Service {backend} has no ready endpoint, so requests for it fail; check its selector and the \
                 readiness of its pods"
            );
            Event::warning(NO_ENDPOINTS, message)
        })
    }

    /// Returns Events for errors in the object's manifests. The object is rejected if no earlier version is active.
    fn file_events(&self, object: &ObjectId) -> Vec<Event> {
        let active = self.objects.active.contains_key(object);
        let files = self.objects.files_about.get(object).into_iter().flatten();
        files
            .flat_map(|path| self.objects.files.get(path).into_iter().flatten().map(move |finding| (path, finding)))
            .filter(|(_, finding)| {
                finding.object.as_ref().is_some_and(|about| ObjectId::of(about).as_ref() == Some(object))
            })
            .map(|(path, finding)| {
                let reason = if active { finding.reason } else { Reason::Rejected.as_str() };
                let stays = if active { "; the last valid version stays active" } else { "" };
                let place = match finding.document {
                    0 => path.clone(),
                    document => format!("{path}, document {document} at line {}", finding.line),
                };
                let message = format!("{place}: {}{stays}", finding.message);
                Event::warning(reason, message)
            })
            .collect()
    }
}

fn expired(CertificateStatus { secret, not_after, state }: CertificateStatus) -> Option<Event> {
    (state == Expiry::Expired).then(|| {
        Event::warning(
            EXPIRED,
            format!("the certificate of Secret {secret} expired at {not_after} and is still served; renew it"),
        )
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::report::certificates::revocation_lists;
    use crate::report::objects::{ownership, rate_limit_store};
    use crate::source::cluster::UNREADABLE;

    #[test]
    fn the_reference_explains_every_reason_and_no_other() {
        let (_, table) = include_str!("../../../../docs/reference/events.md").split_once("## Reasons").unwrap();
        let explained = table.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
        let own =
            [LIVE, PARTLY_LIVE, NO_ADDRESS, PROVISIONING_FAILED, NOT_LIVE, QUARANTINED, EXPIRED, FAULT, UNREADABLE];
        let reasons: BTreeSet<_> = Reason::ALL
            .iter()
            .map(|reason| reason.as_str())
            .chain(own)
            .chain([NO_ENDPOINTS, revocation_lists::EXPIRING, revocation_lists::EXPIRED])
            .chain([ownership::OWNER_CHANGED, ownership::CONTESTED, rate_limit_store::MISSING])
            .chain(["RollingOut", "RolledBack", "RolledOut"])
            .chain(crate::report::certificates::acme::REASONS)
            .collect();
        assert_eq!(explained.collect::<BTreeSet<_>>(), reasons);
    }
}
