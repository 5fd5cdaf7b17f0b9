//! Finds the Ingresses, routes and parents that translation omits without a finding, so that `--strict` fails for them.

use std::collections::{BTreeMap, BTreeSet};

use manifests::display_path;
use serde_json::Value;
use status::ObjectStatus;
use translate::ObjectKind;

use super::findings::{Finding, Level, REFERENCE_NOT_CHECKED};
use super::objects::parent_id;
use super::typos::UNKNOWN_CLASS;
use crate::client::cluster::{list, text};
use crate::output::health::StatusExt as _;
use crate::repository::{Manifest, POLICY_GUIDE, Repository, implemented_kind, kinds, object_id};

/// The status of each object by its reference.
type Statuses<'a> = BTreeMap<&'a str, &'a ObjectStatus>;

/// `earlier` are the findings so far. An Ingress with an unknown class among them is not reported again.
pub(super) fn find(repository: &Repository, objects: &[ObjectStatus], earlier: &[Finding]) -> Vec<Finding> {
    let statuses = Statuses::from_iter(objects.iter().map(|object| (object.reference.as_str(), object)));
    let unknown_classes = earlier.iter().filter(|finding| finding.reason == UNKNOWN_CLASS);
    let reported = BTreeSet::from_iter(unknown_classes.map(|finding| &finding.object));

    let mut findings = Vec::new();
    for (Manifest { place, id, .. }, value) in repository.objects("checking classes") {
        if reported.contains(id) {
            continue;
        }
        if let Some((reason, message)) = describe(&value, &statuses) {
            findings.push(Finding::new(Level::NotChecked, reason, &display_path(&place.file), id, message));
        }
    }
    findings
}

/// Returns a reason and a message if all or part of an object was omitted.
fn describe(object: &Value, statuses: &Statuses<'_>) -> Option<(&'static str, String)> {
    if kinds::is_traefik_route(text(&object["kind"])) {
        return Some(("OtherKind", format!("ScalWS does not serve it; rewrite it as a route ({POLICY_GUIDE})")));
    }

    let kind = implemented_kind(object).filter(|kind| kind.is_route() || *kind == ObjectKind::Ingress)?;
    if statuses.get(object_id(object).as_str())?.is_not_ours() {
        let flag = if kind.is_route() { "--gateway-class" } else { "--ingress-class" };
        return Some(("OtherClass", format!("belongs to another controller; to check it, pass its class to {flag}")));
    }

    let parent = missing_parent(object, statuses)?;
    Some((REFERENCE_NOT_CHECKED, format!("its parent {parent} is not in the input, or was not checked")))
}

/// Returns a parent without a status, if another parent is ours. Translation reports a route that has no such parent.
fn missing_parent(route: &Value, statuses: &Statuses<'_>) -> Option<String> {
    let parents = Vec::from_iter(list(&route["spec"]["parentRefs"]).iter().map(|parent| parent_id(route, parent)));
    let is_ours = |id: &String| statuses.get(id.as_str()).is_some_and(|parent| !parent.is_not_ours());
    if !parents.iter().any(is_ours) {
        return None;
    }
    // A service mesh attaches routes to a Service.
    parents.into_iter().find(|id| !id.starts_with("Service/") && !statuses.contains_key(id.as_str()))
}
