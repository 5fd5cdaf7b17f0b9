//! Checks the controller's RBAC permissions with SubjectAccessReviews.

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::client::ClientError;
use crate::client::cluster::{Cluster, Installation, list, text};

/// The required permissions. Tests check both the chart and the controller against this file.
const NEEDED: &str = include_str!("../../../../../docs/reference/controller-rights.yaml");
/// What `--provision-gateways` needs in addition. Only the first role is bound cluster-wide.
const PROVISIONING: &str = include_str!("../../../../../docs/reference/provisioning-rights.yaml");
/// What `--acme-namespace` needs in that namespace.
const ACME: &str = include_str!("../../../../../docs/reference/acme-rights.yaml");

/// Returns the missing permissions, such as `list, watch secrets`.
pub(super) async fn denied(cluster: &Cluster, installation: &Installation) -> Result<Vec<String>, ClientError> {
    let parse =
        |text| serde_saphyr::from_multiple::<Value>(text).map_err(|error| ClientError::Permanent(error.to_string()));
    let mut roles = parse(NEEDED)?;
    let containers = list(&installation.deployment["spec"]["template"]["spec"]["containers"]);
    if containers.iter().flat_map(|container| list(&container["args"])).any(|flag| flag == "--provision-gateways") {
        roles.extend(parse(PROVISIONING)?.into_iter().take(1));
    }
    let scope = |role: &Value| (role["kind"] == "Role").then_some(installation.namespace.as_str());
    let mut roles: Vec<_> = roles.into_iter().map(|role| (scope(&role), role)).collect();
    if let Some(namespace) = installation.flag("--acme-namespace") {
        roles.extend(parse(ACME)?.into_iter().map(|role| (Some(namespace), role)));
    }
    let watched = installation.values_of("--namespace");
    let mut denied = Vec::new();
    for (scope, rule) in roles.iter().flat_map(|(scope, role)| list(&role["rules"]).iter().map(|rule| (*scope, rule))) {
        let is_off = |group: &str, flag| rule["apiGroups"][0] == group && installation.flag(flag) == Some("false");
        if is_off("gateway.networking.k8s.io", "--gateway-api") && rule["resources"][0] != "referencegrants"
            || is_off("scalws.io", "--gateway-api") && rule["resources"][0] == "proxyfleettemplates"
            || is_off("networking.k8s.io", "--ingress")
            || rule["resourceNames"][0] == "history" && installation.flag("--history-secret").is_none()
        {
            continue;
        }
        for resource in list(&rule["resources"]).iter().map(text) {
            let is_narrowed = scope.is_none() && !watched.is_empty() && !is_cluster_scoped(resource);
            for scope in if is_narrowed { watched.iter().copied().map(Some).collect() } else { vec![scope] } {
                let verbs = list(&rule["verbs"]).iter().map(text);
                let reviews =
                    verbs.clone().map(|verb| cluster.allows(review(installation, scope, rule, resource, verb)));
                let results = verbs.zip(try_join_all(reviews).await?);
                let refused: Vec<&str> = results.filter(|(_, is_allowed)| !is_allowed).map(|(verb, _)| verb).collect();
                if !refused.is_empty() {
                    let elsewhere = scope.filter(|namespace| *namespace != installation.namespace);
                    let place = elsewhere.map(|namespace| format!(" in namespace {namespace}")).unwrap_or_default();
                    denied.push(format!("{} {resource}{place}", refused.join(", ")));
                }
            }
        }
    }
    Ok(denied)
}

fn is_cluster_scoped(resource: &str) -> bool {
    matches!(
        resource,
        "namespaces"
            | "tokenreviews"
            | "customresourcedefinitions"
            | "ingressclasses"
            | "gatewayclasses"
            | "gatewayclasses/status"
    )
}

/// Builds a SubjectAccessReview `spec` with this installation's resource names. `scope` is a namespace, or `None` for
/// all.
fn review(installation: &Installation, scope: Option<&str>, rule: &Value, resource: &str, verb: &str) -> Value {
    let namespace = &installation.namespace;
    let account = installation.deployment["spec"]["template"]["spec"]["serviceAccountName"].as_str();
    let name = match resource {
        _ if rule["resourceNames"].is_null() => None,
        "secrets" if rule["resourceNames"][0] == "history" => installation.flag("--history-secret"),
        "secrets" => installation.flag("--ca-secret"),
        "configmaps" => installation.flag("--ca-configmap"),
        _ => installation.flag("--lease"),
    };
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    json!({
        "user": format!("system:serviceaccount:{namespace}:{}", account.unwrap_or("default")),
        "groups": ["system:authenticated", "system:serviceaccounts", format!("system:serviceaccounts:{namespace}")],
        "resourceAttributes": {
            "namespace": scope,
            "group": rule["apiGroups"][0], "resource": resource, "subresource": subresource, "name": name, "verb": verb,
        },
    })
}
