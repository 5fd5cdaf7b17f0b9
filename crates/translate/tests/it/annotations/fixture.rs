//! The fixture has an Ingress under test, the objects that it can refer to, a neighbor and another namespace.

use std::collections::BTreeMap;

use base64::Engine as _;
use config::{Loaded, Resource, State};
use serde_json::{Value, json};
use translate::{
    Change, Draft, Engine, Finding, FleetConfig, NamespacedName, ObjectId, ObjectKind, Settings, Severity,
};

use crate::support::{certificate, object};

pub(crate) const PREFIX: &str = "nginx.ingress.kubernetes.io/";
pub(crate) const HOST: &str = "app.example.com";
pub(crate) const OTHER_HOST: &str = "victim.example.net";
/// `password`, as `htpasswd -s` writes it.
const HASH: &str = "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";

/// Names without prefix, and values.
pub(crate) type Annotations = BTreeMap<String, String>;

pub(crate) struct Fixture(Engine);

/// The translation for one version of the Ingress `tenant/subject`.
pub(crate) struct Outcome {
    pub(crate) config: FleetConfig,
    pub(crate) draft: Draft,
    /// The draft of the Ingress in the other namespace.
    pub(crate) of_victim: Draft,
}

/// Returns an Ingress whose Service has the same name.
pub(crate) fn ingress(namespace: &str, name: &str, host: &str, path: &str, annotations: &Annotations) -> Value {
    let annotations: BTreeMap<_, _> =
        annotations.iter().map(|(name, text)| (format!("{PREFIX}{name}"), text)).collect();
    let created = if name == "subject" { "2026-02-01T00:00:00Z" } else { "2026-01-01T00:00:00Z" };
    let backend = json!({"service": {"name": name, "port": {"number": 80}}});
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"namespace": namespace, "name": name, "annotations": annotations, "creationTimestamp": created},
        "spec": {
            "ingressClassName": "nginx",
            "tls": [{"secretName": "example"}],
            "rules": [{"host": host, "http": {"paths": [{"path": path, "pathType": "ImplementationSpecific", "backend": backend}]}}],
        },
    })
}

fn service(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": namespace, "name": name},
        "spec": {"clusterIP": "10.96.0.7", "ports": [{"port": 80}]},
    })
}

/// Returns a Secret that is valid for every annotation.
fn secret(namespace: &str, names: &[&str]) -> Value {
    let (chain, key) = certificate(names);
    let file = format!("{namespace}:{HASH}\n");
    let values = [("tls.crt", &*chain), ("tls.key", &key), ("ca.crt", &chain), ("auth", &file), ("bob", HASH)];
    let data =
        BTreeMap::from(values.map(|(name, text)| (name, base64::engine::general_purpose::STANDARD.encode(text))));
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": namespace, "name": "example"}, "data": data})
}

pub(crate) fn headers(value: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "tenant", "name": "example"}, "data": {"X-Team": value}})
}

impl Fixture {
    /// Creates a fixture whose fleet has `settings` as `spec.settings`.
    pub(crate) fn new(settings: &Value) -> Fixture {
        let guarded = [("auth-type", "basic"), ("auth-secret", "example"), ("limit-rps", "5")];
        let guarded = guarded.map(|(name, text)| (name.to_owned(), text.to_owned())).into();
        let objects = [
            json!({
                "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"namespace": "scalws", "name": "default"},
                "spec": {"workload": {"kind": "Deployment", "name": "proxy"}, "settings": settings},
            }),
            service("tenant", "subject"),
            service("tenant", "neighbor"),
            service("tenant", "errors"),
            service("victim", "victim"),
            secret("tenant", &[HOST, "www.app.example.com", "shop.example.org"]),
            secret("victim", &[OTHER_HOST]),
            headers("blue"),
            ingress("tenant", "neighbor", HOST, "/neighbor", &Annotations::new()),
            ingress("victim", "victim", OTHER_HOST, "/", &guarded),
        ];
        let mut engine = Engine::new(Settings::local(80, 443));
        engine.apply(objects.map(|value| Change::Put(object(value))).into());
        Fixture(engine)
    }

    /// Creates a fixture whose fleet allows unverified backends, a custom header and a shared login service.
    pub(crate) fn permissive() -> Fixture {
        Fixture::new(&json!({"tenancy": {
            "unverifiedBackends": ["tenant"], "allowedResponseHeaders": ["X-Team"], "subrequestTargets": ["sso/*"],
        }}))
    }

    /// Translates the subject with `annotations`. A canary uses the neighbor's path.
    pub(crate) fn with(&mut self, annotations: &Annotations) -> Outcome {
        let path = if annotations.get("canary").is_some_and(|text| text == "true") { "/neighbor" } else { "/" };
        self.after(vec![Change::Put(object(ingress("tenant", "subject", HOST, path, annotations)))])
    }

    pub(crate) fn after(&mut self, changes: Vec<Change>) -> Outcome {
        self.0.apply(changes);
        let mut translation = self.0.translation();
        let draft = |namespace, name| {
            Draft::clone(&translation.drafts[&ObjectId::new(ObjectKind::Ingress, NamespacedName::new(namespace, name))])
        };
        let (draft, of_victim) = (draft("tenant", "subject"), draft("victim", "victim"));
        Outcome { config: translation.fleets.pop_first().unwrap().1, draft, of_victim }
    }
}

/// Loads a resource as a proxy would, and panics if that fails.
pub(crate) fn loaded(resource: &Resource) -> Loaded {
    let loaded = config::load(resource.id.clone(), &resource.bytes).unwrap();
    assert!(!matches!(loaded.state, State::NotLive { .. }), "no proxy can load {}: {:?}", resource.id, loaded.state);
    loaded
}

impl Outcome {
    pub(crate) fn warnings(&self) -> Vec<&Finding> {
        self.draft.findings.iter().filter(|finding| finding.severity == Severity::Warning).collect()
    }

    /// Returns the resources whose name contains `part`.
    pub(crate) fn named(&self, part: &str) -> Vec<&Resource> {
        self.config.resources.values().filter(|resource| resource.id.name.as_str().contains(part)).collect()
    }

    /// Returns whether the subject claims its path but is not served.
    pub(crate) fn is_disabled(&self) -> bool {
        let fragments = self.named("Ingress/tenant/subject/");
        !fragments.is_empty() && fragments.into_iter().all(|one| matches!(loaded(one).state, State::Disabled(_)))
    }
}
