//! This module generates a manifest directory with an Ingress or HTTPRoute, a Service and an EndpointSlice per route.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use proxy_api::members::MemberSet;

/// The first octet of addresses that encode a serial number.
const SERIALS: u8 = 11;
const PORT: u16 = 8080;

/// The Gateway of all generated HTTPRoutes.
const GATEWAY: &str = "apiVersion: gateway.networking.k8s.io/v1\nkind: Gateway\nmetadata: {name: shared, namespace: default}\nspec:\n  gatewayClassName: scalws\n  listeners:\n  - {name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}\n";

/// The kind of object that defines a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Api {
    /// Ingresses
    Ingress,
    /// HTTPRoutes on one Gateway
    HttpRoute,
}

/// A generated manifest directory.
#[derive(Clone, Debug)]
pub struct ManifestSet {
    api: Api,
    dir: PathBuf,
    routes: usize,
    one_host: bool,
}

impl ManifestSet {
    /// Writes `routes` Ingresses with two endpoints each. With `one_host` they share a host and a namespace.
    pub fn write(dir: &Path, routes: usize, one_host: bool) -> Result<ManifestSet> {
        ManifestSet::write_with(Api::Ingress, dir, routes, one_host)
    }

    /// Like [`ManifestSet::write`], for either API.
    pub fn write_with(api: Api, dir: &Path, routes: usize, one_host: bool) -> Result<ManifestSet> {
        fs::create_dir_all(dir)?;
        if api == Api::HttpRoute {
            fs::write(dir.join("gateway.yaml"), GATEWAY)?;
        }
        let workload = ManifestSet { api, dir: dir.to_owned(), routes, one_host };
        for number in 0..routes {
            fs::write(workload.dir.join(format!("app-{number}.yaml")), workload.app(number))?;
            workload.put(number, workload.route(number, 0), "route")?;
            workload.put(number, workload.slice(number, 0), "slice")?;
        }
        Ok(workload)
    }

    /// Returns the number of routes.
    pub fn routes(&self) -> usize {
        self.routes
    }

    /// Returns the directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn put(&self, number: usize, text: String, what: &str) -> Result<()> {
        fs::write(self.dir.join(format!("{what}-{number}.yaml")), text)?;
        Ok(())
    }

    fn prepare(&self, name: &str, text: &str) -> Result<Change> {
        let (part, to) = (self.dir.join(format!(".{name}.part")), self.dir.join(name));
        fs::write(&part, text)?;
        Ok(Change { part, to })
    }

    /// Prepares a change of one endpoint to encode `serial`.
    pub fn move_endpoint(&self, number: usize, serial: u64) -> Result<Change> {
        self.prepare(&format!("slice-{number}.yaml"), &self.slice(number, serial))
    }

    /// Prepares a change of one path to encode `serial`.
    pub fn change_route(&self, number: usize, serial: u64) -> Result<Change> {
        self.prepare(&format!("route-{number}.yaml"), &self.route(number, serial))
    }

    fn namespace(&self, number: usize) -> String {
        if self.one_host { "shop".to_owned() } else { format!("team-{}", number / 10) }
    }

    /// Returns the host of a route.
    pub fn host(&self, number: usize) -> String {
        if self.one_host { "shop.example.com".to_owned() } else { format!("app-{number}.example.com") }
    }

    fn app(&self, number: usize) -> String {
        format!(
            "apiVersion: v1\nkind: Service\nmetadata: {{name: app-{number}, namespace: {}}}\nspec:\n  ports:\n  - {{name: http, port: 80, targetPort: {PORT}}}\n",
            self.namespace(number)
        )
    }

    fn route(&self, number: usize, serial: u64) -> String {
        match self.api {
            Api::Ingress => self.ingress(number, serial),
            Api::HttpRoute => self.http_route(number, serial),
        }
    }

    fn http_route(&self, number: usize, serial: u64) -> String {
        let rule = |path| {
            format!("  - matches: [{{path: {{value: {path}}}}}]\n    backendRefs: [{{name: app-{number}, port: 80}}]\n")
        };
        format!(
            "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {{name: app-{number}, namespace: {}}}\nspec:\n  parentRefs: [{{name: shared, namespace: default}}]\n  hostnames: [{}]\n  rules:\n{}",
            self.namespace(number),
            self.host(number),
            [format!("/{number}"), format!("/{number}/v{serial}")].map(rule).concat(),
        )
    }

    fn ingress(&self, number: usize, serial: u64) -> String {
        let mut text = format!(
            "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {{name: app-{number}, namespace: {}}}\nspec:\n  ingressClassName: nginx\n  rules:\n  - host: {}\n    http:\n      paths:\n",
            self.namespace(number),
            self.host(number),
        );
        for path in [format!("/{number}"), format!("/{number}/v{serial}")] {
            let _ = writeln!(
                text,
                "      - path: {path}\n        pathType: Prefix\n        backend: {{service: {{name: app-{number}, port: {{number: 80}}}}}}"
            );
        }
        text
    }

    fn slice(&self, number: usize, serial: u64) -> String {
        let fixed = format!("10.{}.{}.{}", number / 65_536 % 256, number / 256 % 256, number % 256);
        format!(
            "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata:\n  name: app-{number}-1\n  namespace: {}\n  labels: {{kubernetes.io/service-name: app-{number}}}\naddressType: IPv4\nports:\n- {{name: http, port: {PORT}, protocol: TCP}}\nendpoints:\n- addresses: [{fixed}]\n  conditions: {{ready: true}}\n- addresses: [{}.{}.{}.{}]\n  conditions: {{ready: true}}\n",
            self.namespace(number),
            SERIALS,
            serial / 65_536 % 256,
            serial / 256 % 256,
            serial % 256,
        )
    }
}

/// A prepared file replacement.
#[derive(Debug)]
pub struct Change {
    part: PathBuf,
    to: PathBuf,
}

impl Change {
    /// Renames the file into place.
    pub fn make(self) -> Result<()> {
        Ok(fs::rename(self.part, self.to)?)
    }
}

/// Returns the `address:port` that encodes `serial`.
#[cfg(test)]
pub(super) fn member_of(serial: u64) -> String {
    format!("{SERIALS}.{}.{}.{}:{PORT}", serial / 65_536 % 256, serial / 256 % 256, serial % 256)
}

/// Returns the serial number that an `address:port` encodes, if any.
pub fn serial_of(member: &str) -> Option<u64> {
    let mut octets = member.split_once(':')?.0.split('.').map(str::parse::<u64>);
    let first = octets.next()?.ok()?;
    (first == u64::from(SERIALS)).then(|| octets.flatten().fold(0, |serial, octet| serial * 256 + octet))
}

/// Returns the highest serial number among the members of a set, or 0.
pub(super) fn highest_serial(set: &MemberSet) -> u64 {
    set.members.iter().filter_map(|member| serial_of(member)).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_serial_round_trips_through_an_endpoint_address() {
        let dir = tempfile::tempdir().unwrap();
        let workload = ManifestSet::write(dir.path(), 2, false).unwrap();
        let text = workload.slice(1, 70_000);
        assert!(text.contains("[11.1.17.112]"), "{text}");
        assert_eq!(serial_of(&member_of(70_000)), Some(70_000));
        assert_eq!(serial_of("10.0.0.1:8080"), None);
    }
}
