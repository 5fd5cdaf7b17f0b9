//! Searches a cluster for foreign policies, in every kind that API discovery reports.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use serde_json::Value;
use status::Document;
use translate::ObjectKind;

use crate::client::cluster::{Cluster, list, text};
use crate::client::{ClientError, Controller, with_timeout};
use crate::commands::foreign_policies::{Served, implemented_kind, is_policy, is_target, reference, trimmed};
use crate::repository::group_of;

/// The number of kinds that are listed at once.
const CONCURRENCY: usize = 8;

/// The result of the search.
#[derive(Default)]
pub(crate) struct Search {
    /// One message for each foreign policy or annotation.
    pub found: Vec<String>,
    /// What could not be listed, and why.
    pub unlisted: Vec<(String, ClientError)>,
}

/// A kind in one of its versions.
struct Resource {
    api_version: String,
    kind: String,
    plural: String,
    is_foreign: bool,
}

/// Asks the leader what it serves, and the API server for everything that may apply to that.
pub(super) async fn search(cluster: &Cluster, controller: &mut Controller) -> Search {
    let mut search = Search::default();
    let request = async { controller.get("/v1/status").await?.read::<Document>() };
    let document = match with_timeout("the leader", request).await {
        Ok(document) => document,
        Err(error) => return Search { unlisted: vec![("the served objects".to_owned(), error)], ..search },
    };
    let ours = document.objects.into_iter().filter(|object| object.served != Some(status::Served::NotOurs));
    let services = document.backends.iter().filter_map(|backend| backend.service.split(':').next());
    let references: Vec<_> = ours.map(|it| it.reference).chain(services.map(|it| format!("Service/{it}"))).collect();

    let resources = discover(cluster, &mut search.unlisted).await;
    let mut lists = stream::iter(&resources).map(async |it| (it, objects(cluster, it).await)).buffered(CONCURRENCY);
    let mut all = Vec::new();
    while let Some((resource, listed)) = lists.next().await {
        match listed {
            Ok(objects) => all.extend(objects),
            Err(error) => search.unlisted.push((format!("{} of {}", resource.kind, resource.api_version), error)),
        }
    }
    let served = Served::new(&references, &all);
    for object in &all {
        search.found.extend(served.find(object).iter().map(|message| format!("{}: {message}", reference(object))));
    }
    search
}

/// Returns the kinds that can be a target or a fleet, and the kinds that are neither ours nor built in.
async fn discover(cluster: &Cluster, unlisted: &mut Vec<(String, ClientError)>) -> Vec<Resource> {
    let groups = cluster.get("/apis").await.unwrap_or_else(|error| {
        unlisted.push(("the API groups".to_owned(), error));
        Value::Null
    });
    // A kind may be missing from the preferred version of its group.
    let versions = list(&groups["groups"]).iter().flat_map(|group| list(&group["versions"]));
    let versions = ["v1"].into_iter().chain(versions.map(|version| text(&version["groupVersion"])));
    let mut requests = Vec::new();
    for api_version in versions {
        let group = group_of(api_version);
        let is_built_in = !group.contains('.') || group.ends_with(".k8s.io") && group != "gateway.networking.k8s.io";
        if !is_built_in || matches!(group, "" | "networking.k8s.io") {
            requests.push(async move { (api_version, group, is_built_in, cluster.get(&root(api_version)).await) });
        }
    }
    let mut resources = Vec::new();
    let mut seen = BTreeSet::new();
    for (api_version, group, is_built_in, response) in join_all(requests).await {
        let response = response.unwrap_or_else(|error| {
            unlisted.push((format!("the kinds of {api_version}"), error));
            Value::Null
        });
        for resource in list(&response["resources"]) {
            let kind = text(&resource["kind"]).to_owned();
            let plural = text(&resource["name"]).to_owned();
            let ours = implemented_kind(group, &kind);
            let is_wanted = ours.map_or(!is_built_in, |kind| is_target(kind) || kind == ObjectKind::ProxyFleet);
            let can_list = list(&resource["verbs"]).iter().any(|verb| verb == "list");
            if is_wanted && can_list && seen.insert((group, plural.clone())) {
                resources.push(Resource {
                    api_version: api_version.to_owned(),
                    kind,
                    plural,
                    is_foreign: ours.is_none(),
                });
            }
        }
    }
    resources
}

fn root(api_version: &str) -> String {
    format!("/{}/{api_version}", if api_version == "v1" { "api" } else { "apis" })
}

/// Lists a kind in all namespaces. Of a foreign kind, only policies are kept.
async fn objects(cluster: &Cluster, resource: &Resource) -> Result<Vec<Value>, ClientError> {
    let mut objects = Vec::new();
    let keep = |mut object: Value| {
        // A CRD may give its lists any kind, so the kind of a page does not tell the kind of its items.
        object["apiVersion"] = resource.api_version.as_str().into();
        object["kind"] = resource.kind.as_str().into();
        if !resource.is_foreign {
            objects.push(trimmed(object));
        } else if is_policy(&object) {
            objects.push(object);
        }
    };
    cluster.for_each(&format!("{}/{}?", root(&resource.api_version), resource.plural), keep).await?;
    Ok(objects)
}
