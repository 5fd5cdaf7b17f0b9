//! Applies objects to a copy of the engine, and describes the difference from what is published.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::{Envelope, Kind, Network, ResourceId};
use serde_json::Value;
use status::{Diff, Effect, EffectKind};
use translate::objects::{ProxyFleet, ProxySettings};
use translate::{
    DecodeError, Delta, Engine, FleetDelta, FleetName, Impact, NamespacedName, Object, ObjectId, ObjectKind, Severity,
};

use super::address_ranges::AddressRanges;
use super::fields::changed_fields;
use super::memory_guard::MemoryGuard;
use super::summary::summarize;

/// The maximum number of bytes to compare in one fleet.
const BYTES_MAX: usize = 256 << 20;

/// Returns the objects whose drafts list a resource.
type UsersOf<'a> = &'a dyn Fn(&FleetName, &ResourceId) -> Vec<ObjectId>;

/// Why there is no preview.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PreviewError {
    /// Names the first object that an API server would reject, or a fleet whose difference is too large.
    #[error("{0}")]
    Invalid(String),
    #[error(
        "the manifests affect too many routes to compare within the controller's memory limit; send fewer objects at \
         once, or raise the limit"
    )]
    OutOfMemory,
}

/// Returns the effects of applying `values`, each of which replaces the object of its name. Other kinds are ignored.
pub(crate) fn preview(
    before: &Engine,
    values: Vec<Value>,
    users_of: UsersOf<'_>,
    guard: &MemoryGuard,
) -> Result<Diff, PreviewError> {
    let mut effects = BTreeSet::new();
    let mut objects = Vec::new();
    let mut secrets = BTreeSet::new();
    for value in values {
        let Some(object) = decode(before, value)? else { continue };
        let live = before.cluster().object(&object.id());
        if let (Object::ProxyFleet(new), Some(Object::ProxyFleet(old))) = (&object, live.map(Arc::as_ref)) {
            effects.extend(fleet_effects(&object.id(), old, new));
            if translate::invalid_access_control(new).is_some() {
                continue;
            }
        }
        if object.kind() == ObjectKind::Secret {
            secrets.insert(object.key().clone());
        }
        objects.push(Arc::new(object));
    }

    let (after, delta) = before.preview(objects, &|| guard.step()).ok_or(PreviewError::OutOfMemory)?;
    for (fleet, change) in &delta.fleets {
        let ids = resources_to_compare([before, &after], fleet, change, users_of);
        let bytes =
            |engine: &Engine, id: &ResourceId| if guard.step() { engine.resource_bytes(fleet, id) } else { None };
        let summary = summarize(fleet, &ids, &|id| bytes(before, id), &|id| bytes(&after, id), BYTES_MAX);
        if !guard.step() {
            return Err(PreviewError::OutOfMemory);
        }
        let too_large = || PreviewError::Invalid(format!("the change to {fleet} is too large to compare"));
        effects.extend(summary.ok_or_else(too_large)?);
    }

    let kept = after.cluster().kept_certificates.iter().filter(|(key, _)| secrets.contains(*key));
    effects.extend(kept.filter_map(|(key, why)| kept_certificate_warning(before, key, why)));
    effects.extend(new_warnings(before, &delta));
    Ok(Diff { effects: effects.into_iter().collect() })
}

/// Decodes a manifest as the update of the live object, if there is one. Returns `None` for an unknown kind.
fn decode(engine: &Engine, mut value: Value) -> Result<Option<Object>, PreviewError> {
    let name = format!("{} {}", value["kind"], value["metadata"]["name"]).replace('"', "");
    let parse = |value: Value| match Object::from_value(value) {
        Ok(object) => Ok(Some(object)),
        Err(DecodeError::UnknownKind { .. }) => Ok(None),
        Err(error) => Err(PreviewError::Invalid(format!("{}: {error}", config::text::sanitize(&name, 300)))),
    };
    let Some(object) = parse(value.clone())? else { return Ok(None) };

    // An update keeps the age of the object, which decides conflicts. A new object is the newest.
    let live = engine.cluster().object(&object.id()).map(|live| live.metadata());
    let created = live.and_then(|live| k8s_openapi::jiff::Timestamp::from_second(live.creation_timestamp).ok());
    value["metadata"]["creationTimestamp"] = created.map(|time| time.to_string()).into();
    value["metadata"]["uid"] = live.map(|live| &*live.uid).into();
    // With the same generation, an unchanged manifest causes no work.
    if let Some(live) = live {
        value["metadata"]["generation"] = live.generation.into();
    }
    parse(value)
}

/// Describes the edit of a ProxyFleet itself.
fn fleet_effects(id: &ObjectId, old: &ProxyFleet, new: &ProxyFleet) -> Vec<Effect> {
    let effect = |kind, message| Effect {
        kind,
        fleet: id.key().to_string(),
        host: String::new(),
        object: id.to_string(),
        message,
        spans_namespaces: false,
    };
    if let Some(invalid) = translate::invalid_access_control(new) {
        let message = format!(
            "{}: {}; the last good settings would stay, apart from new blockedSourceRanges",
            invalid.field, invalid.why
        );
        return vec![effect(EffectKind::Warning, message)];
    }
    if new.spec == old.spec {
        return Vec::new();
    }

    let mut effects = vec![effect(EffectKind::Changed, format!("changed {}", changed_fields(&old.spec, &new.spec)))];
    for field in widened(&old.spec.settings, &new.spec.settings) {
        effects.push(effect(EffectKind::ProtectionLost, format!("spec.settings.{field} admits more")));
    }
    effects
}

/// Names the settings that let more clients claim an address or skip authentication. Routes do not show either.
fn widened(old: &ProxySettings, new: &ProxySettings) -> impl Iterator<Item = &'static str> {
    let grows = |old: &[Network], new: &[Network]| !AddressRanges::new(old).covers(&AddressRanges::new(new));
    // 1 trusts the fewest entries, and 0 any number of them.
    let old_hops = old.forwarded.trusted_hops;
    let new_hops = new.forwarded.trusted_hops;
    let fields = [
        ("forwarded.trustedHops", new_hops != old_hops && (new_hops == 0 || new_hops > old_hops.max(1))),
        ("forwarded.trustedProxies", grows(&old.forwarded.trusted_proxies, &new.forwarded.trusted_proxies)),
        ("proxyProtocolSourceRanges", grows(&old.proxy_protocol_source_ranges, &new.proxy_protocol_source_ranges)),
        ("noAuthPaths", new.no_auth_paths.iter().any(|path| !old.no_auth_paths.contains(path))),
    ];
    fields.into_iter().filter_map(|(field, is_wider)| is_wider.then_some(field))
}

/// Returns the warning about a Secret whose served certificate would be kept.
fn kept_certificate_warning(before: &Engine, key: &NamespacedName, why: &str) -> Option<Effect> {
    let id = ResourceId { kind: Kind::Certificate, name: config::Name::from_wire(&*key.to_string()) };
    let fleet = before.fleets().find(|fleet| before.resource_bytes(fleet, &id).is_some())?;
    Some(Effect {
        spans_namespaces: false,
        kind: EffectKind::Warning,
        fleet: fleet.to_string(),
        host: String::new(),
        object: format!("Secret/{key}"),
        message: format!("{why}; the previous certificate would be served until it expires"),
    })
}

/// Returns the changed resources of a fleet, and the unchanged ones on which the effects depend.
fn resources_to_compare(
    [before, after]: [&Engine; 2],
    fleet: &FleetName,
    change: &FleetDelta,
    users_of: UsersOf<'_>,
) -> BTreeSet<ResourceId> {
    let mut ids = BTreeSet::from_iter(change.puts.iter().map(|put| &put.id).chain(&change.removes).cloned());
    let policies = ids.iter().filter(|id| id.kind == Kind::Policy);
    let users = BTreeSet::from_iter(policies.flat_map(|id| users_of(fleet, id)));

    // A policy of the fleet may protect its default backend, which has a route on every host.
    if change.ended || users.iter().any(|user| user.kind() == ObjectKind::ProxyFleet) {
        ids.extend(before.resource_ids(fleet).cloned());
        return ids;
    }

    let of_users = users.iter().filter_map(|user| before.draft_of(user)).flat_map(|draft| &draft.resources);
    ids.extend(of_users.filter(|(of, _)| of == fleet).map(|(_, id)| id.clone()));

    // The other routes of a hostname may take over requests.
    let mut hostnames = BTreeSet::new();
    for id in ids.iter().filter(|id| id.kind == Kind::Fragment) {
        let bytes = after.resource_bytes(fleet, id).or_else(|| before.resource_bytes(fleet, id));
        let claims = bytes.and_then(|bytes| Envelope::decode(id, &bytes).ok()?.claims);
        hostnames.extend(claims.map(|claims| claims.hostname.unwrap_or(claims.host)));
    }
    ids.extend(hostnames.iter().flat_map(|hostname| after.fragments_of_host(fleet, hostname)));
    ids
}

fn new_warnings(before: &Engine, delta: &Delta) -> Vec<Effect> {
    let mut effects = Vec::new();
    for (object, draft) in &delta.drafts {
        let Some(draft) = draft else { continue };
        let known = before.draft_of(object).map_or(&[][..], |old| &old.findings);
        let warnings = draft.findings.iter().filter(|finding| finding.severity == Severity::Warning);
        effects.extend(warnings.filter(|finding| !known.contains(finding)).map(|finding| Effect {
            spans_namespaces: false,
            kind: match finding.reason.impact() {
                Impact::Conflict => EffectKind::Conflict,
                Impact::Error | Impact::Other => EffectKind::Warning,
            },
            fleet: draft.fleets.first().map(ToString::to_string).unwrap_or_default(),
            host: String::new(),
            object: object.to_string(),
            message: format!("{}: {finding}", finding.reason),
        }));
    }
    effects
}

#[cfg(test)]
mod tests;
