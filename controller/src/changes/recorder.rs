//! Turns each step of the pipeline into entries of the history. The work is done after the step is published.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use config::{FragmentName, Kind, ResourceId};
use status::{ChangeRecord, Effect, EffectKind};
use translate::{Change, ClusterState, Delta, FleetName, NamespacedName, Object, ObjectId, ObjectKind};

use super::fields::changed_fields;
use super::service_ports::{PortEdit, port_edits};
use super::summary::summarize;
use crate::fleets::{Fleets, convert};
use crate::report::history::{Entry, parse_object};
use crate::report::{Report, StatusView};
use crate::source::Write;
use crate::source::cluster::Stored;

/// The effects of a step that changes more resources of a fleet are not described.
const RESOURCES_MAX: usize = 4_096;
/// The same for the bytes to compare, which the pipeline thread does.
const BYTES_MAX: usize = 3 << 20;
/// The maximum number of objects that are examined because they use a changed policy, pool or certificate.
const USERS_MAX: usize = 100;
/// The maximum number of objects to which an indirect effect is attributed.
const CAUSES_MAX: usize = 5;

/// What a step of the pipeline replaces.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    entries: BTreeMap<ObjectId, Entry>,
    /// The previous bytes of the changed resources, or `None` if there are too many.
    before: BTreeMap<FleetName, Option<BTreeMap<ResourceId, Option<Bytes>>>>,
    port_edits: BTreeMap<ObjectId, Vec<PortEdit>>,
}

impl Recorder {
    /// Notes the changes from a source before they are applied. `writes` has what the API server said of them.
    pub(crate) fn new(changes: &[Change], cluster: &ClusterState, writes: &mut HashMap<ObjectId, Write>) -> Recorder {
        let mut recorder = Recorder::default();
        for change in changes {
            let Some(id) = change.object_id().filter(|id| id.kind() != ObjectKind::EndpointSlice) else { continue };
            let Write { manager, resource_version } = writes.remove(&id).unwrap_or_default();
            let old = cluster.object(&id);
            let new = if let Change::Put(new) = change { Some(new) } else { None };
            let action = match (old, new) {
                (None, Some(_)) => "created",
                (Some(_), None) => "deleted",
                // A ProxyFleet that is reverted equals the one with the last good settings.
                _ if old == new && id.kind() != ObjectKind::ProxyFleet => continue,
                _ => "updated",
            };
            let generation = new.map_or(0, |new| new.metadata().generation);
            let record = ChangeRecord {
                object: id.to_string(),
                generation,
                action: action.to_owned(),
                manager,
                ..ChangeRecord::default()
            };
            let mut entry = Entry::new(record);
            entry.revision = match (old, new) {
                (Some(deleted), None) => deleted.metadata().uid.to_string(),
                _ => resource_version,
            };
            if let (Some(Object::Service(old)), Some(Object::Service(new))) = (old.map(|it| &**it), new.map(|it| &**it))
            {
                recorder.port_edits.insert(id.clone(), port_edits(old, new));
            }
            if id.kind() == ObjectKind::ProxyFleet {
                entry.fleets.insert(FleetName::new(&id.key().namespace, &id.key().name));
                entry.is_fleet_wide = true;
                if let (Some(Object::ProxyFleet(old)), Some(Object::ProxyFleet(new))) =
                    (old.map(|it| &**it), new.map(|it| &**it))
                    && old.spec != new.spec
                {
                    let message = format!("changed {}", changed_fields(&old.spec, &new.spec));
                    entry.add(&Effect { fleet: id.key().to_string(), message, ..Effect::default() });
                }
            }
            recorder.entries.insert(id, entry);
        }
        recorder
    }

    /// Notes the resources that a delta changes, before it is published.
    pub(crate) fn capture(&mut self, delta: &Delta, fleets: &Fleets) {
        for (name, delta) in &delta.fleets {
            let count = delta.puts.len() + delta.removes.len();
            if count == 0 || self.entries.is_empty() {
                continue;
            }
            let Some(fleet) = fleets.get(name) else { continue };
            let before = self.before.entry(name.clone()).or_insert_with(|| Some(BTreeMap::new()));
            before.take_if(|_| count > RESOURCES_MAX);
            let Some(before) = before else { continue };
            fleet.with(|fleet| {
                for id in delta.puts.iter().map(|put| &put.id).chain(&delta.removes) {
                    before.entry(id.clone()).or_insert_with(|| fleet.body(&convert::key(id)).cloned());
                }
            });
        }
    }

    /// Adds the entries to the history, after the deltas are published.
    pub(crate) fn finish(mut self, status: &StatusView) {
        for (name, before) in std::mem::take(&mut self.before) {
            let Some(fleet) = status.fleets.get(&name) else { continue };
            let Some(before) = before else {
                self.omit_effects(&name);
                continue;
            };
            let current = |id: &ResourceId| fleet.with(|fleet| fleet.body(&convert::key(id)).cloned());
            let replaced =
                before.iter().filter(|(id, old)| old.is_some() && !matches!(id.kind, Kind::Fragment | Kind::Host));
            let users = status.report.read(|report| fragments_of_users(report, &name, replaced.map(|(id, _)| id)));
            let ids = before.keys().chain(&users).cloned().collect();
            let previous = |id: &ResourceId| before.get(id).cloned().unwrap_or_else(|| current(id));
            let Some(effects) = summarize(&name, &ids, &previous, &current, BYTES_MAX) else {
                self.omit_effects(&name);
                continue;
            };
            let mut causes = BTreeMap::new();
            for effect in effects {
                let key = (effect.object.clone(), effect.host.is_empty());
                let causes = causes.entry(key).or_insert_with(|| self.causes(&effect));
                if causes.is_empty() {
                    self.add_tenancy_effect(&name, &effect);
                }
                for cause in causes.iter() {
                    let Some(entry) = self.entries.get_mut(cause) else { continue };
                    if effect.host.is_empty() && entry.record.effects.is_empty() {
                        users.iter().filter_map(|id| FragmentName::from_name(&id.name).ok()).for_each(|name| {
                            entry.concerns(&status::display_name(&name.domain), &name.source.to_string())
                        });
                    }
                    entry.fleets.insert(name.clone());
                    entry.add(&effect);
                }
            }
        }
        if self.entries.is_empty() {
            return;
        }
        status.report.update(|report| {
            for (id, mut entry) in self.entries {
                // A Service or a Secret matters only if it changes the configuration.
                if Stored::has_status(id.kind()) {
                    entry.fleets.extend(report.fleets_needed_by(&id).into_iter().cloned());
                }
                if id.kind() == ObjectKind::Secret {
                    report.add_kept_certificate_effects(id.key(), &mut entry);
                }
                for edit in self.port_edits.get(&id).into_iter().flatten() {
                    edit.add_effects(report, &mut entry);
                }
                report.record_change(entry, status.report.now());
            }
        });
    }

    /// Attributes to an edited ProxyFleet that a namespace has lost a host. Its tenancy settings apply without a trial.
    fn add_tenancy_effect(&mut self, fleet: &FleetName, effect: &Effect) {
        let id = ObjectId::new(ObjectKind::ProxyFleet, NamespacedName::new(&fleet.namespace, &fleet.name));
        let is_loss = matches!(effect.kind, EffectKind::Conflict | EffectKind::HostRemoved | EffectKind::RouteRemoved);
        if is_loss && let Some(entry) = self.entries.get_mut(&id) {
            entry.add(effect);
        }
    }

    fn omit_effects(&mut self, fleet: &FleetName) {
        let message = "too large to describe, together with any simultaneous change";
        for entry in self.entries.values_mut() {
            entry.fleets.insert(fleet.clone());
            entry.is_fleet_wide = true;
            entry.add(&Effect { fleet: fleet.to_string(), message: message.to_owned(), ..Effect::default() });
        }
    }

    /// Returns the changed objects that may have had an effect.
    fn causes(&self, effect: &Effect) -> Vec<ObjectId> {
        let id = parse_object(&effect.object);
        let namespace = status::namespace_of(&effect.object);
        if let Some(id) = id.filter(|id| self.entries.contains_key(id)) {
            // New settings reach the proxies later or never, which the entries of the rollout tell.
            return Vec::from_iter(Some(id).filter(|id| id.kind() != ObjectKind::ProxyFleet));
        }

        let mut causes: Vec<_> = self.entries.keys().filter(|id| id.kind() != ObjectKind::ProxyFleet).collect();
        prefer(&mut causes, |id| &*id.key().namespace == namespace);
        // Ingresses and routes affect each other through their hosts. A policy, pool or certificate has no host, and
        // changes with the Secret, ConfigMap or Service that it is made from.
        if effect.host.is_empty() {
            prefer(&mut causes, |id| !defines_routes(id.kind()));
        }
        causes.into_iter().take(CAUSES_MAX).cloned().collect()
    }
}

/// Keeps only the likely causes, unless there are none.
fn prefer(causes: &mut Vec<&ObjectId>, is_likely: impl Fn(&ObjectId) -> bool) {
    if causes.iter().any(|id| is_likely(id)) {
        causes.retain(|id| is_likely(id));
    }
}

fn defines_routes(kind: ObjectKind) -> bool {
    use ObjectKind::{GrpcRoute, HttpRoute, Ingress, TcpRoute, TlsRoute, UdpRoute};
    matches!(kind, Ingress | HttpRoute | GrpcRoute | TlsRoute | TcpRoute | UdpRoute)
}

/// Returns the fragments of the first objects that use some resources.
fn fragments_of_users<'a>(
    report: &Report,
    fleet: &FleetName,
    resources: impl Iterator<Item = &'a ResourceId>,
) -> BTreeSet<ResourceId> {
    let objects = report.objects();
    let users: BTreeSet<_> =
        resources.flat_map(|id| objects.users_of(fleet, &id.to_string())).take(USERS_MAX).collect();
    let resources = users.into_iter().filter_map(|user| objects.drafts().get(user)).flat_map(|draft| &draft.resources);
    resources
        .filter(|(of, id)| of == fleet && id.kind == Kind::Fragment)
        .take(USERS_MAX)
        .map(|(_, id)| id.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns those of the changed objects to which an effect on `Ingress/app/basic` is attributed.
    fn causes(changed: &[&str], host: &str) -> Vec<String> {
        let entries = changed.iter().map(|object| (parse_object(object).unwrap(), Entry::default())).collect();
        let recorder = Recorder { entries, ..Recorder::default() };
        let effect = Effect { object: "Ingress/app/basic".to_owned(), host: host.to_owned(), ..Effect::default() };
        recorder.causes(&effect).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_changed_policy_is_attributed_to_the_secret_and_not_to_simultaneous_edits() {
        let changed = ["Ingress/app/expired", "HTTPRoute/app/web", "Secret/app/users", "Secret/other/users"];
        assert_eq!(causes(&changed, ""), ["Secret/app/users"]);
    }

    #[test]
    fn another_ingress_can_change_a_host_also_from_another_namespace() {
        let canary = ["Ingress/app/canary", "Service/app/canary"];
        assert_eq!(causes(&canary, "app.test"), canary);
        assert_eq!(causes(&["Ingress/other/web"], "app.test"), ["Ingress/other/web"]);
    }
}
