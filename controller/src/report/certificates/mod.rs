//! Tracks the expiry of served certificates, which affects status but never the pushed configuration.

pub(crate) mod acme;
mod out_of_date;
pub(crate) mod revocation_lists;

use std::collections::{BTreeMap, BTreeSet};

use config::{Body, CertificateName, Kind, Resource, ResourceId, State};
use k8s_openapi::jiff::Timestamp;
use status::{CertificateStatus, Effect, EffectKind, Event, Expiry};
use translate::{Delta, FleetName, KeptCertificates, ObjectId};

use super::Report;
use super::history::Entry;

/// A certificate in a fleet.
type Key = (FleetName, ResourceId);

/// A certificate's validity period in Unix seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validity {
    not_before: i64,
    not_after: i64,
}

impl Validity {
    /// Parses the validity of a certificate resource's leaf.
    pub(crate) fn of(resource: &Resource) -> Option<Validity> {
        let loaded = config::load(resource.id.clone(), &resource.bytes).ok()?;
        let State::Live(Body::Certificate(body)) = loaded.state else { return None };
        body.leaf().ok().map(|leaf| Validity { not_before: leaf.not_before, not_after: leaf.not_after })
    }
}

fn format_date(unix_time: i64) -> String {
    // The "no expiration" date (RFC 5280 section 4.1.2.5) is one day beyond `Timestamp::MAX`.
    format!("{:.0}", Timestamp::from_second(unix_time).unwrap_or(Timestamp::MAX))
}

/// Returns the certificates that a delta puts (`Some`) or removes (`None`).
pub(crate) fn changed(delta: &Delta) -> Vec<(Key, Option<Resource>)> {
    let mut changed = Vec::new();
    for (fleet, delta) in &delta.fleets {
        let all = delta.removes.iter().map(|id| (id, None)).chain(delta.puts.iter().map(|put| (&put.id, Some(put))));
        let certificates = all.filter(|(id, _)| id.kind == Kind::Certificate);
        changed.extend(certificates.map(|(id, put)| ((fleet.clone(), id.clone()), put.cloned())));
    }
    changed
}

/// The validity periods of all served certificates.
#[derive(Clone, Debug, Default)]
pub(crate) struct Certificates {
    dates: BTreeMap<Key, Validity>,
    /// Indexed by `not_after`, so that a clock tick visits only the certificates that just expired.
    by_expiry: BTreeMap<i64, BTreeSet<Key>>,
    /// The wall clock at the last tick, in Unix seconds.
    now_s: i64,
    /// The certificates that are served in place of an invalid Secret, with why that is invalid.
    kept: BTreeMap<ResourceId, String>,
    kept_version: u64,
}

impl Certificates {
    fn set(&mut self, key: &Key, dates: Option<Validity>) {
        if let Some(old) = self.dates.remove(key)
            && let Some(keys) = self.by_expiry.get_mut(&old.not_after)
            && keys.remove(key)
            && keys.is_empty()
        {
            self.by_expiry.remove(&old.not_after);
        }
        if let Some(dates) = dates {
            self.dates.insert(key.clone(), dates);
            self.by_expiry.entry(dates.not_after).or_default().insert(key.clone());
        }
    }

    pub(crate) fn remove_fleet(&mut self, name: &FleetName) {
        let gone: Vec<Key> = self.dates.keys().filter(|(fleet, _)| fleet == name).cloned().collect();
        for key in gone.iter() {
            self.set(key, None);
        }
    }

    fn state(&self, dates: Validity) -> Expiry {
        Expiry::at(self.now_s, dates.not_before, dates.not_after)
    }
}

impl Report {
    /// Records published (`Some`) and removed (`None`) certificates.
    pub(crate) fn set_certificates(&mut self, changed: Vec<(Key, Option<Validity>)>, now_s: i64) {
        self.set_wall_clock(now_s);
        for (key, dates) in changed {
            self.certificates.edit().set(&key, dates);
            if dates.is_some_and(|dates| self.certificates.state(dates) == Expiry::Expired) {
                self.mark_users_dirty(&key.0, &[key.1.to_string()]);
            }
        }
    }

    /// Sets the wall clock in Unix seconds. It may move backward.
    pub(super) fn set_wall_clock(&mut self, now_s: i64) {
        let before = self.certificates.now_s;
        let passed = self.certificates.by_expiry.range(before.min(now_s)..before.max(now_s));
        let passed: Vec<_> = passed.flat_map(|(_, keys)| keys).cloned().collect();
        self.certificates.edit_if(!passed.is_empty()).now_s = now_s;
        for (fleet, id) in passed {
            self.mark_users_dirty(&fleet, &[id.to_string()]);
        }
        self.age_revocation_lists(before, now_s);
    }

    /// Returns the wall clock at the last tick, in Unix seconds.
    pub(super) fn wall_clock(&self) -> i64 {
        self.certificates.now_s
    }

    /// Returns the certificates that an object is served with.
    pub(super) fn certificates_of(&self, object: &ObjectId) -> impl Iterator<Item = CertificateStatus> {
        let resources = self.objects.drafts.get(object).into_iter().flat_map(|draft| &draft.resources);
        resources.filter(|(_, id)| id.kind == Kind::Certificate).filter_map(|key| {
            let dates = *self.certificates.dates.get(key)?;
            let not_after = format_date(dates.not_after);
            Some(CertificateStatus { not_after, secret: key.1.name.to_string(), state: self.certificates.state(dates) })
        })
    }

    /// Records which certificates are served in place of an invalid Secret.
    pub(crate) fn set_kept_certificates(&mut self, kept: &KeptCertificates) {
        if self.certificates.kept_version == kept.version() {
            return;
        }
        let entry = |(secret, why): (&translate::NamespacedName, &str)| {
            let name = CertificateName { namespace: secret.namespace.to_string(), name: secret.name.to_string() };
            (ResourceId { kind: Kind::Certificate, name: name.to_name() }, why.to_owned())
        };
        let certificates = self.certificates.edit();
        certificates.kept_version = kept.version();
        let old = std::mem::replace(&mut certificates.kept, kept.iter().map(entry).collect());
        let new = certificates.kept.iter().filter(|(id, why)| old.get(*id) != Some(*why));
        let new: Vec<_> = new.map(|(id, _)| id.to_string()).collect();
        for fleet in Vec::from_iter(self.proxies.fleets.keys().cloned()) {
            self.mark_users_dirty(&fleet, &new);
        }
    }

    /// Returns a Warning for each certificate of an object whose Secret has become invalid.
    pub(super) fn kept_certificate_events(&self, object: &ObjectId) -> impl Iterator<Item = Event> {
        let draft = if self.certificates.kept.is_empty() { None } else { self.objects.drafts.get(object) };
        draft.into_iter().flat_map(|draft| &draft.resources).filter_map(|(_, id)| {
            let message = format!(
                "Secret {} is invalid: {}; its previous certificate is served until it expires or the controller restarts",
                id.name,
                self.certificates.kept.get(id)?
            );
            Some(Event::warning(translate::Reason::CertificateInvalid.as_str(), message))
        })
    }

    /// Describes the update of a Secret whose previous certificate is kept, which changes no configuration.
    pub(crate) fn add_kept_certificate_effects(&self, secret: &translate::NamespacedName, entry: &mut Entry) {
        let name = secret.to_string();
        for id in self.certificates.kept.keys().filter(|id| id.name.as_str() == name) {
            for fleet in self.proxies.fleets.keys() {
                for user in self.objects.users.of(fleet, id) {
                    entry.fleets.insert(fleet.clone());
                    entry.add(&Effect {
                        kind: EffectKind::Warning,
                        fleet: fleet.to_string(),
                        object: user.to_string(),
                        message: "invalid; the previous certificate is served".to_owned(),
                        ..Effect::default()
                    });
                }
            }
        }
    }

    /// Returns the objects that get such a Warning.
    pub(super) fn users_of_kept(&self) -> impl Iterator<Item = &ObjectId> {
        let users = move |id| self.proxies.fleets.keys().flat_map(move |fleet| self.objects.users.of(fleet, id));
        self.certificates.kept.keys().flat_map(users)
    }

    /// Returns the objects that are served with an expired certificate.
    pub(super) fn users_of_expired(&self) -> impl Iterator<Item = &ObjectId> {
        let expired = self.certificates.by_expiry.range(..self.certificates.now_s).flat_map(|(_, keys)| keys);
        expired.flat_map(|(fleet, id)| self.objects.users.of(fleet, id))
    }

    /// Counts the certificates in a state.
    pub(super) fn count_certificates(&self, state: Expiry) -> usize {
        self.certificates.dates.values().filter(|dates| self.certificates.state(**dates) == state).count()
    }

    /// Returns the state of each certificate, once for each fleet, with the namespace of its Secret.
    pub(super) fn certificate_states(&self) -> impl Iterator<Item = (&str, Expiry)> {
        self.certificates.dates.iter().map(|((_, id), dates)| {
            let namespace = id.name.as_str().split('/').next().unwrap_or_default();
            (namespace, self.certificates.state(*dates))
        })
    }

    /// Returns up to `count` certificates on each side of now, so that long-expired ones cannot crowd out the next to
    /// expire.
    pub(super) fn nearest_expiries(&self, count: usize) -> Vec<(Key, i64)> {
        fn each((end, keys): (&i64, &BTreeSet<Key>)) -> impl Iterator<Item = (Key, i64)> {
            keys.iter().map(|key| (key.clone(), *end))
        }
        let Certificates { by_expiry, now_s, .. } = &*self.certificates;
        let past = by_expiry.range(..*now_s).rev().flat_map(each).take(count);
        past.chain(by_expiry.range(*now_s..).flat_map(each).take(count)).collect()
    }

    /// Returns the earliest `notAfter` among the certificates that the objects of each namespace are served with.
    pub(super) fn first_expiries(&self) -> BTreeMap<&str, i64> {
        let mut first = BTreeMap::new();
        for (end, keys) in &self.certificates.by_expiry {
            for user in keys.iter().flat_map(|(fleet, id)| self.objects.users.of(fleet, id)) {
                first.entry(&*user.key().namespace).or_insert(*end);
            }
        }
        first
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use translate::ObjectKind;

    use translate::{Draft, NamespacedName, Served};

    use super::*;

    fn ending(name: &str, not_after: i64) -> (Key, Option<Validity>) {
        let id = ResourceId { kind: Kind::Certificate, name: config::Name::from_wire(format!("a/{name}")) };
        ((FleetName::new("a", "fleet"), id), Some(Validity { not_before: 0, not_after }))
    }

    #[test]
    fn expiry_raises_a_warning_and_renewal_clears_it() {
        let object = ObjectId::new(ObjectKind::Ingress, NamespacedName::new("a", "web"));
        let (findings, conditions, fleets, certificate_requests) = Default::default();
        let resources = [ending("tls", 0).0].into();
        let draft = Draft {
            findings,
            conditions,
            served: Served::Full,
            fleets,
            resources,
            certificate_requests,
            gateway: None,
        };
        let mut report = Report::default();
        report.translated(&Delta { drafts: [(object.clone(), Some(Arc::new(draft)))].into(), ..Delta::default() });
        let seen = |report: &Report| (report.events(&object).len(), report.overview(0).0.troubled, report.revision());

        report.set_certificates(vec![ending("tls", 60)], 0);
        let revision = report.revision();
        report.set_wall_clock(60);
        assert_eq!(seen(&report), (0, 0, revision), "it is valid in its last second");
        report.set_wall_clock(61);
        assert_eq!(seen(&report), (1, 1, revision + 1));
        assert!(report.events(&object)[0].message.contains("Secret a/tls expired at 1970-01-01T00:01:00Z"));
        report.set_certificates(vec![ending("tls", 600)], 62);
        assert_eq!(seen(&report), (0, 0, revision + 2));
    }

    #[test]
    fn nearest_expiries_are_listed_until_the_fleet_is_removed() {
        let mut report = Report::default();
        report.set_certificates((1..100).map(|end| ending(&end.to_string(), end)).collect(), 50);
        assert_eq!(report.nearest_expiries(2).iter().map(|(_, end)| *end).collect::<Vec<_>>(), [49, 48, 50, 51]);
        report.remove_fleet(&FleetName::new("a", "fleet"));
        assert!(report.certificates.by_expiry.is_empty() && report.certificates.dates.is_empty());
    }
}
