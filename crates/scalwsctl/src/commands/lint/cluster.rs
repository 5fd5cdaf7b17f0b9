//! Translates the objects of a running cluster as a controller of this version would when it starts there.
//!
//! Everything comes from the API server, because the running controller is usually an older version.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::jiff::Timestamp;
use manifests::Packed;
use serde_json::Value;
use translate::{Change, ClusterState, DecodeError, Engine, NewerFormat, Object, ObjectKind, OwnerTable};

use super::findings::{self, Absent, Finding, Level};
use super::{Report, foreign, installation, nothing_checked, objects};
use crate::cli::TargetArguments;
use crate::client::ClientError;
use crate::client::cluster::{Cluster, Installation, list, text};
use crate::output::health::StatusExt as _;
use crate::output::{print_note, progress};
use crate::repository::{implemented_kind, object_id};

/// The objects that the controller watches.
#[derive(Default)]
struct Watched {
    changes: Vec<Change>,
    /// The JSON of the routes and ListenerSets, whose parents say which controller they belong to.
    children: Vec<Packed>,
    /// The objects that this version fails to decode, each with the error.
    unreadable: Vec<(Value, String)>,
}

pub(super) async fn examine(target: &TargetArguments) -> Result<Report> {
    let cluster = Cluster::open(target).await?;
    let installation = cluster.installation().await?;
    let mut engine = Engine::new(installation::settings(installation)?);
    engine.set_time(u32::try_from(Timestamp::now().as_second())?);
    restore(&cluster, installation, &mut engine).await?;

    let watched = read(&cluster, installation).await?;
    progress::show("translating");
    engine.apply(watched.changes);
    let objects = objects::statuses(watched.children.iter(), engine.cluster(), &engine.translation());

    let absent = Absent::new(&objects, BTreeSet::new(), true);
    let mut findings = Vec::from_iter(objects.iter().flat_map(|object| findings::of_object(object, "", &absent)));
    let ours = BTreeSet::from_iter(objects.iter().filter(|it| !it.is_not_ours()).map(|it| it.reference.as_str()));
    for (value, message) in watched.unreadable {
        let level = unreadable_level(&value, &ours, engine.cluster());
        findings.extend(level.map(|level| Finding::new(level, "ObjectUnreadable", "", &object_id(&value), message)));
    }
    findings.extend(nothing_checked(&objects, "none in the watched namespaces has a class of this installation"));
    findings.sort_by(|a, b| (a.level, &a.reason).cmp(&(b.level, &b.reason)));

    Ok(Report { findings, objects, cluster: Some(cluster.name.clone()), ..Report::default() })
}

/// Gives the engine what the leader has stored: the owner of each host, and how full fleets are divided.
async fn restore(cluster: &Cluster, installation: &Installation, engine: &mut Engine) -> Result<()> {
    let flag = installation.values_of("--claims-configmap");
    let Some((namespace, name)) = flag.first().and_then(|value| value.split_once('/')) else { return Ok(()) };
    let failed = || format!("failed to read ConfigMap {namespace}/{name}");
    let config_map: ConfigMap = match cluster.get(&format!("/api/v1/namespaces/{namespace}/configmaps/{name}")).await {
        Err(ClientError::NotFound(_)) => {
            print_note(&format!(
                "note: ConfigMap {namespace}/{name} does not exist, so the oldest claim gets each host; to restore \
                 the owners, see docs/guides/backup.md"
            ));
            return Ok(());
        }
        response => serde_json::from_value(response.with_context(failed)?).with_context(failed)?,
    };

    let data = config_map.binary_data.unwrap_or_default();
    if let Some(owners) = data.get("owners") {
        engine.restore_owner_table(&OwnerTable::decode(&owners.0).with_context(failed)?);
    }
    // The controller also ignores a state that it cannot parse.
    let state: Value = data.get("state").and_then(|state| serde_json::from_slice(&state.0).ok()).unwrap_or_default();
    NewerFormat::check(state["format"].as_u64()).with_context(failed)?;
    engine.restore_fleet_shares(serde_json::from_value(state).unwrap_or_default());
    Ok(())
}

async fn read(cluster: &Cluster, installation: &Installation) -> Result<Watched> {
    let mut watched = Watched::default();
    let mut missing = Vec::new();
    for kind in ObjectKind::ALL.into_iter().filter(|kind| installation::watches(installation, *kind)) {
        progress::show(&format!("listing {kind} objects"));
        let queries = installation::queries(installation, kind)?;
        let listed = watched.list(cluster, kind, &queries).await;
        let is_served = listed.with_context(|| format!("failed to list the {kind} objects"))?;
        if !is_served {
            let is_optional = kind.api_versions()[0].starts_with("gateway.networking.k8s.io/");
            ensure!(is_optional, "the cluster has no CRD for {kind}; install the scalws-crds chart");
            missing.push(kind.as_str());
        }
    }
    if !missing.is_empty() {
        print_note(&format!("note: the cluster has no CRD, and so no objects, for {}", missing.join(", ")));
    }
    Ok(watched)
}

impl Watched {
    /// Adds the objects of a kind in the first version that the API server serves. Returns whether it serves any.
    async fn list(&mut self, cluster: &Cluster, kind: ObjectKind, queries: &[String]) -> Result<bool, ClientError> {
        'versions: for version in kind.api_versions() {
            let root = if version.contains('/') { "/apis" } else { "/api" };
            for query in queries {
                match cluster.for_each(&format!("{root}/{version}/{query}"), |value| self.add(kind, value)).await {
                    Err(ClientError::NotFound(_)) => continue 'versions,
                    listed => listed?,
                }
            }
            return Ok(true);
        }
        Ok(false)
    }

    fn add(&mut self, kind: ObjectKind, value: Value) {
        match Object::from_value(value.clone()) {
            Ok(object) => {
                self.changes.push(Change::Put(Arc::new(object)));
                if objects::has_parents(kind) {
                    self.children.push(Packed::new(&value));
                }
            }
            // The finding names the object already.
            Err(DecodeError::Invalid { field, value: invalid, why, .. }) => {
                self.unreadable.push((value, format!("{field}: {invalid}: {why}")));
            }
            Err(error @ DecodeError::UnknownKind { .. }) => self.unreadable.push((value, error.to_string())),
        }
    }
}

/// Rates an object that the controller would ignore because it cannot decode it. Returns `None` if the object belongs
/// to another controller. `ours` are the IDs of the objects that this installation serves.
fn unreadable_level(object: &Value, ours: &BTreeSet<&str>, cluster: &ClusterState) -> Option<Level> {
    let spec = &object["spec"];
    let is_our_parent = |parent: &Value| ours.contains(objects::parent_id(object, parent).as_str());
    let is_ours = match implemented_kind(object)? {
        ObjectKind::Ingress => foreign::may_be_our_ingress(object, cluster),
        ObjectKind::IngressClass => spec["controller"] == cluster.settings().ingress_controller,
        ObjectKind::GatewayClass => spec["controllerName"] == cluster.settings().gateway_controller,
        ObjectKind::Gateway => ours.contains(format!("GatewayClass//{}", text(&spec["gatewayClassName"])).as_str()),
        ObjectKind::ListenerSet => is_our_parent(&spec["parentRef"]),
        ObjectKind::ProxyFleet | ObjectKind::ProxyFleetTemplate | ObjectKind::RoutePolicy => true,
        kind if kind.is_route() => list(&spec["parentRefs"]).iter().any(is_our_parent),
        // Any controller may use the other kinds. An object of ours that needs this one has a finding of its own.
        _ => return Some(Level::Warning),
    };
    is_ours.then_some(Level::Error)
}
