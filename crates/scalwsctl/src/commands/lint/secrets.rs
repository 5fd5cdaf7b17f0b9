//! Creates placeholders for the Secrets that will exist in the cluster although the input lacks their content.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::{Value, json};
use translate::{NamespacedName, Object};

use crate::client::cluster::{list, text};
use crate::migrate::{PASSWORD_HASH, self_signed};
use crate::repository::{Repository, group_of, namespace_of};

/// A key set with a well-formed public key, the base point of P-256.
const KEY_SET: &str = r#"{"keys": [{"kty": "EC", "crv": "P-256",
    "x": "axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY", "y": "T-NC4v4af5uO5-tKfA-eFivOM1drMV7Oy7ZAaDe_UfU"}]}"#;

/// How the objects of our kinds use one Secret.
#[derive(Default)]
struct Uses {
    /// Whether every key is read as a user.
    is_user_map: bool,
    /// The hosts that its certificate is for.
    hosts: BTreeSet<String>,
}

/// Returns a valid Secret for each one that is encrypted, or that a controller will create.
pub(super) fn placeholders(repository: &Repository) -> Result<Vec<Object>> {
    let mut promised = BTreeSet::new();
    let mut uses: BTreeMap<NamespacedName, Uses> = BTreeMap::new();
    for (manifest, object) in repository.objects("finding Secrets") {
        let key = |name| NamespacedName::new(namespace_of(&object), name);
        promised.extend(created_by(&object).into_iter().map(key));
        if manifest.kind.is_none() {
            continue;
        }
        if let Some(name) = user_map(&object) {
            uses.entry(key(name)).or_default().is_user_map = true;
        }
        for (namespace, name, hosts) in certificate_uses(&object) {
            let hosts = hosts.into_iter().filter_map(Value::as_str).filter(|host| host.is_ascii());
            uses.entry(NamespacedName::new(namespace, name)).or_default().hosts.extend(hosts.map(str::to_owned));
        }
    }
    for source in repository.unchecked.iter().filter(|source| source.value["kind"] == "Secret") {
        promised.insert(NamespacedName::new(namespace_of(&source.value), text(&source.value["metadata"]["name"])));
    }

    let mut secrets = Vec::new();
    for key in promised {
        let metadata = json!({ "namespace": key.namespace, "name": key.name });
        let data = data(uses.remove(&key).unwrap_or_default())?;
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data });
        // A name with a variable is invalid, and no checked object refers to it.
        secrets.extend(Object::from_value(secret).ok());
    }
    Ok(secrets)
}

/// Returns the names of the Secrets that a controller creates for an object, in its namespace.
fn created_by(object: &Value) -> Vec<&str> {
    let spec = &object["spec"];
    let own_name = text(&object["metadata"]["name"]);
    let annotations = &object["metadata"]["annotations"];
    let has_issuer =
        ["cert-manager.io/issuer", "cert-manager.io/cluster-issuer"].iter().any(|it| annotations[it].is_string());
    match (group_of(text(&object["apiVersion"])), text(&object["kind"])) {
        ("cert-manager.io", "Certificate") => vec![text(&spec["secretName"])],
        ("external-secrets.io", "ExternalSecret") => vec![spec["target"]["name"].as_str().unwrap_or(own_name)],
        ("bitnami.com", "SealedSecret") => vec![own_name],
        _ if has_issuer => certificate_uses(object).into_iter().map(|(_, name, _)| name).collect(),
        _ => Vec::new(),
    }
}

/// Returns the namespace, name and hosts of each TLS Secret of an Ingress, Gateway or ListenerSet.
fn certificate_uses(object: &Value) -> Vec<(&str, &str, Vec<&Value>)> {
    let spec = &object["spec"];
    let mut uses = Vec::new();
    for tls in list(&spec["tls"]) {
        let of_rules = list(&spec["rules"]).iter().map(|rule| &rule["host"]);
        let hosts = list(&tls["hosts"]).iter().chain(of_rules).collect();
        uses.push((namespace_of(object), text(&tls["secretName"]), hosts));
    }
    for listener in list(&spec["listeners"]) {
        for reference in list(&listener["tls"]["certificateRefs"]) {
            let namespace = reference["namespace"].as_str().unwrap_or(namespace_of(object));
            uses.push((namespace, text(&reference["name"]), vec![&listener["hostname"]]));
        }
    }
    uses
}

/// Returns data that suits every use of a Secret.
fn data(Uses { is_user_map, mut hosts }: Uses) -> Result<Value> {
    if is_user_map {
        return Ok(json!({ "user": PASSWORD_HASH }));
    }

    hosts.insert("placeholder.invalid".to_owned());
    let made = self_signed(Vec::from_iter(hosts))?;
    Ok(json!({
        "tls.crt": made.cert.pem(), "tls.key": made.signing_key.serialize_pem(), "ca.crt": made.cert.pem(),
        "auth": format!("user:{PASSWORD_HASH}"), "jwks.json": KEY_SET,
        "client-secret": "placeholder", "cookie-key": "0123456789abcdef0123456789abcdef",
    }))
}

/// Returns the name of the Secret that an Ingress or RoutePolicy reads as a map of users.
fn user_map(object: &Value) -> Option<&str> {
    let annotations = &object["metadata"]["annotations"];
    if annotations["nginx.ingress.kubernetes.io/auth-secret-type"] == "auth-map" {
        return text(&annotations["nginx.ingress.kubernetes.io/auth-secret"]).rsplit('/').next();
    }
    let basic = &object["spec"]["basicAuth"];
    (basic["format"] == "Map").then(|| text(&basic["secretName"]))
}
