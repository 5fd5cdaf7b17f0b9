//! These Ingresses compete for a few hosts, and have unique endpoints so that a response identifies its route.

use anyhow::Result;
use e2e::cluster::ControlPlane;
use e2e::shop::tls_secret;
use serde_json::json;
use testkit::Rng;

pub(crate) const HOSTS: [&str; 3] = ["a.example.com", "b.example.com", "c.example.com"];
pub(crate) const PATHS: [&str; 2] = ["/one", "/two"];
pub(crate) const NAMESPACES: [&str; 2] = ["shop", "blog"];
pub(crate) const APPS: usize = 4;
/// The Ingress whose certificate is replaced.
pub(crate) const SECURE: &str = "Ingress/shop/secure";

#[derive(Clone, Debug)]
pub(crate) struct App {
    number: usize,
    pub(crate) hosts: Vec<&'static str>,
    pub(crate) path: &'static str,
    /// Which of its two addresses is its endpoint.
    second: bool,
    has_snippet: bool,
    pub(crate) exists: bool,
}

impl App {
    pub(crate) fn new(number: usize) -> App {
        let (hosts, path) = (vec![HOSTS[number % 2]], PATHS[number / 2]);
        App { number, hosts, path, second: false, has_snippet: false, exists: true }
    }

    pub(crate) fn namespace(&self) -> &'static str {
        NAMESPACES[self.number % 2]
    }

    pub(crate) fn reference(&self) -> String {
        format!("Ingress/{}/app-{}", self.namespace(), self.number)
    }

    pub(crate) fn addresses(&self) -> [String; 2] {
        [10, 20].map(|base| format!("198.51.100.{}", base + self.number))
    }

    pub(crate) fn endpoint(&self) -> String {
        self.addresses()[usize::from(self.second)].clone()
    }

    pub(crate) fn change(&mut self, rng: &mut Rng) {
        let host = *rng.pick(&HOSTS);
        match rng.below(8) {
            _ if !self.exists || self.has_snippet => (self.exists, self.has_snippet) = (true, false),
            0 => self.exists = false,
            1 => self.has_snippet = true,
            2 => self.path = PATHS[usize::from(self.path == PATHS[0])],
            3 | 4 if self.hosts.len() > 1 => drop(self.hosts.pop()),
            3 | 4 if !self.hosts.contains(&host) => self.hosts.push(host),
            _ => self.second = !self.second,
        }
    }

    pub(crate) fn write(&self, plane: &ControlPlane) -> Result<()> {
        let name = format!("app-{}", self.number);
        if !self.exists {
            return plane.kubectl(&["delete", "ingress", &name, "--namespace", self.namespace()]).map(drop);
        }
        let backend = json!({ "service": { "name": name, "port": { "number": 80 } } });
        let http = json!({ "paths": [{ "path": self.path, "pathType": "Prefix", "backend": backend }] });
        let rules: Vec<_> = self.hosts.iter().map(|host| json!({ "host": host, "http": http })).collect();
        let annotations = if self.has_snippet {
            json!({ "nginx.ingress.kubernetes.io/server-snippet": "return 200;" })
        } else {
            json!({})
        };
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": [
            { "apiVersion": "v1", "kind": "Service", "metadata": { "name": name }, "spec": { "ports": [{ "name": "http", "port": 80 }] } },
            {
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
                "metadata": { "name": name, "labels": { "kubernetes.io/service-name": name } },
                "ports": [{ "name": "http", "port": 8080 }], "endpoints": [{ "addresses": [self.endpoint()] }],
            },
            {
                "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "name": name, "annotations": annotations },
                "spec": { "ingressClassName": "scalws", "rules": rules },
            },
        ] });
        apply(plane, self.namespace(), &list.to_string())
    }
}

pub(crate) fn apply(plane: &ControlPlane, namespace: &str, objects: &str) -> Result<()> {
    plane.kubectl_stdin(objects, &["apply", "--server-side", "--namespace", namespace, "--filename=-"]).map(drop)
}

/// Gives [`SECURE`] a new key, which every agent has to write.
pub(crate) fn rotate(plane: &ControlPlane) -> Result<()> {
    apply(plane, "shop", &tls_secret("shop", "secure", "secure.example.com")?.1)
}

pub(crate) fn create(plane: &ControlPlane) -> Result<()> {
    for namespace in NAMESPACES {
        plane.kubectl(&["create", "namespace", namespace])?;
    }
    (0..APPS).try_for_each(|number| App::new(number).write(plane))?;
    rotate(plane)?;
    let rule = "--rule=secure.example.com/*=app-0:80,tls=secure";
    plane.kubectl(&["create", "ingress", "secure", "--namespace=shop", "--class=scalws", rule]).map(drop)
}
