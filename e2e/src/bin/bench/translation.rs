//! `bench translate` measures the cost of one change by number of objects.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use clap::Args;
use e2e::swarm::manifest_set::{Api, GATEWAY};
use serde_json::json;
use translate::{Change, Engine, Object, Served, Settings};

use crate::stats::{Samples, micros, thread_cpu};

/// The allowed cost ratio between the largest and the smallest workload.
const GROWTH: f64 = 1.5;

const ANNOTATIONS: [(&str, &str); 20] = [
    ("rewrite-target", "/v2$uri"),
    ("allowlist-source-range", "10.0.0.0/8, 192.0.2.0/24, 2001:db8::/32"),
    ("auth-type", "basic"),
    ("auth-secret", "users"),
    ("auth-url", "https://sso.example.com/check"),
    ("auth-signin", "https://sso.example.com/start"),
    ("auth-response-headers", "X-User, X-Email"),
    ("satisfy", "any"),
    ("limit-rps", "100"),
    ("limit-connections", "20"),
    ("enable-cors", "true"),
    ("cors-allow-origin", "https://*.example.com"),
    ("affinity", "cookie"),
    ("session-cookie-max-age", "3600"),
    ("backend-protocol", "HTTPS"),
    ("upstream-vhost", "$service_name.$namespace.svc"),
    ("proxy-body-size", "50m"),
    ("proxy-read-timeout", "300"),
    ("proxy-next-upstream", "error timeout http_502"),
    ("force-ssl-redirect", "true"),
];

#[derive(Args)]
pub(crate) struct Options {
    /// The kind of the routes
    #[arg(long, value_enum, default_value = "ingress")]
    api: Api,
    /// Numbers of routes
    #[arg(long, value_delimiter = ',', default_value = "100,1000,10000,50000")]
    sizes: Vec<usize>,
    /// Routes on one host, and in one namespace
    #[arg(long, default_value_t = 1_000)]
    together: usize,
    /// Interleaved rounds; the figure is the median of their medians
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    /// Changes in a round
    #[arg(long, default_value_t = 200)]
    changes: usize,
    /// Every Ingress has twenty annotations: a rewrite, access control, limits, CORS, affinity and TLS to its backend
    #[arg(long)]
    annotated: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Layout {
    /// Ten routes share a namespace.
    Spread,
    /// A host belongs to one namespace, so all routes are in it. They share ten Services.
    OneHost,
    OneNamespace,
}

struct Workload {
    name: String,
    engine: Engine,
    size: usize,
    api: Api,
    layout: Layout,
    annotated: bool,
    serial: usize,
    results: [(Samples, Samples); 2],
}

/// The kinds of changes, in the order of `Workload::results`.
const KINDS: [&str; 2] = ["path", "endpoint"];

pub(crate) fn run(options: &Options) -> Result<()> {
    ensure!(!options.annotated || options.api == Api::Ingress, "--annotated requires --api ingress");
    let spread = options.sizes.iter().map(|size| (*size, Layout::Spread));
    let together = [Layout::OneHost, Layout::OneNamespace].map(|layout| (options.together, layout));
    let workloads = spread.chain(together).map(|(size, layout)| Workload::new(options, size, layout));
    let mut workloads = workloads.collect::<Result<Vec<_>>>()?;
    for round in 0..options.rounds {
        for workload in &mut workloads {
            workload.round(options.changes)?;
        }
        println!("round {} of {} done", round + 1, options.rounds);
    }
    println!("\n| workload | change | wall median us | CPU median us |\n| --- | --- | --- | --- |");
    for workload in &workloads {
        for (kind, (wall, cpu)) in KINDS.iter().zip(&workload.results) {
            println!("| {} | {kind} | {} | {} |", workload.name, micros(wall.median()), micros(cpu.median()));
        }
    }
    let ratio = |index: usize, one: usize, other: usize| {
        let cpu = |at: usize| workloads[at].results[index].1.median().as_secs_f64();
        let ratio = cpu(one) / cpu(other);
        println!("{}: {} cost {ratio:.2} x what {} cost", KINDS[index], workloads[one].name, workloads[other].name);
        ratio
    };
    let mut growth: f64 = 0.0;
    for index in 0..KINDS.len() {
        growth = growth.max(ratio(index, options.sizes.len() - 1, 0));
    }
    ensure!(growth <= GROWTH, "a point change grows with the number of objects, by more than {GROWTH} x");
    Ok(())
}

impl Workload {
    fn new(options: &Options, size: usize, layout: Layout) -> Result<Workload> {
        let Options { api, annotated, .. } = *options;
        let suffix = match layout {
            Layout::Spread => "",
            Layout::OneHost => " on one host",
            Layout::OneNamespace => " in one namespace",
        };
        let name = format!("{size} {}{suffix}", api.plural());
        let (engine, results) = (Engine::new(Settings::local(80, 443)), Default::default());
        let mut workload = Workload { name, engine, size, api, layout, annotated, serial: 0, results };
        let start = Instant::now();
        let mut changes = Vec::with_capacity(3 * size);
        if api == Api::HttpRoute {
            changes.push(put(serde_saphyr::from_str(GATEWAY)?)?);
        }
        if annotated {
            changes.push(large_fleet()?);
        }
        for number in 0..size {
            changes.extend([service(number, layout)?, slice(number, 0, layout)?, workload.route(number, 0)?]);
            if annotated && number % 10 == 0 {
                changes.push(users(number, layout)?);
            }
        }
        let delta = workload.engine.apply(changes);
        if let Some(draft) = delta.drafts.values().flatten().find(|draft| draft.served != Served::Full) {
            bail!("{}: an object is not served: {:?}", workload.name, draft.findings);
        }
        println!("{}: translated in {:.2} s", workload.name, start.elapsed().as_secs_f64());
        Ok(workload)
    }

    /// Returns the number of a route's Service.
    fn service_of(&self, number: usize) -> usize {
        if self.layout == Layout::OneHost { number % 10 } else { number }
    }

    fn route(&self, number: usize, serial: usize) -> Result<Change> {
        let host = if self.layout == Layout::OneHost {
            "shop.example.com".to_owned()
        } else {
            format!("app-{number}.example.com")
        };
        let (service, paths) =
            (format!("app-{}", self.service_of(number)), [format!("/{number}"), format!("/{number}/v{serial}")]);
        let annotations = ANNOTATIONS.iter().filter(|_| self.annotated);
        let annotations: serde_json::Map<_, _> =
            annotations.map(|(name, text)| (format!("nginx.ingress.kubernetes.io/{name}"), json!(text))).collect();
        let metadata = json!({"name": format!("i{number}"), "namespace": namespace(number, self.layout), "annotations": annotations});
        if self.api == Api::HttpRoute {
            let rule =
                |path| json!({"matches": [{"path": {"value": path}}], "backendRefs": [{"name": service, "port": 80}]});
            return put(
                json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": metadata,
                "spec": {"parentRefs": [{"name": "shared", "namespace": "default"}], "hostnames": [host], "rules": paths.map(rule)}}),
            );
        }
        let backend = json!({"service": {"name": service, "port": {"number": 80}}});
        let paths = paths.map(|path| json!({"path": path, "pathType": "Prefix", "backend": backend}));
        put(json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata,
            "spec": {"ingressClassName": "nginx", "rules": [{"host": host, "http": {"paths": paths}}]}}))
    }

    /// Applies single changes spread over all objects and records the medians.
    fn round(&mut self, changes: usize) -> Result<()> {
        let mut samples: [(Samples, Samples); 2] = Default::default();
        for _ in 0..changes {
            self.serial += 1;
            let number = self.serial.wrapping_mul(7_919) % self.size;
            let changes = [self.route(number, self.serial)?, slice(self.service_of(number), self.serial, self.layout)?];
            for (change, (walls, cpus)) in changes.into_iter().zip(&mut samples) {
                let (wall, cpu) = (Instant::now(), thread_cpu());
                let delta = self.engine.apply(vec![change]);
                let (wall, cpu) = (wall.elapsed(), thread_cpu().saturating_sub(cpu));
                if delta.is_empty() {
                    bail!("{}: the change changed nothing, so nothing was measured", self.name);
                }
                walls.add(wall);
                cpus.add(cpu.max(Duration::from_nanos(1)));
            }
        }
        for ((walls, cpus), (wall, cpu)) in self.results.iter_mut().zip(&samples) {
            walls.add(wall.median());
            cpus.add(cpu.median());
        }
        Ok(())
    }
}

fn put(object: serde_json::Value) -> Result<Change> {
    Ok(Change::Put(Arc::new(Object::from_value(object)?)))
}

fn namespace(number: usize, layout: Layout) -> String {
    format!("team-{}", if layout == Layout::Spread { number / 10 } else { 0 })
}

/// Returns a fleet with room for 50,000 Ingresses with twenty annotations each.
fn large_fleet() -> Result<Change> {
    put(
        json!({"apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"name": "default", "namespace": "scalws"},
        "spec": {"workload": {"kind": "Deployment", "name": "proxies"},
            "settings": {"tenancy": {"budget": {"fleetBytes": 1 << 30}}}}}),
    )
}

fn service(number: usize, layout: Layout) -> Result<Change> {
    put(json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": format!("app-{number}"), "namespace": namespace(number, layout)},
        "spec": {"ports": [{"name": "http", "port": 80, "targetPort": 8080}]}}))
}

fn users(number: usize, layout: Layout) -> Result<Change> {
    put(
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "users", "namespace": namespace(number, layout)},
        "stringData": {"auth": "ops:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}}),
    )
}

fn slice(number: usize, serial: usize, layout: Layout) -> Result<Change> {
    let address = |n: usize| json!({"addresses": [format!("10.{}.{}.{}", n / 65_536 % 256, n / 256 % 256, n % 256)]});
    put(json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": format!("app-{number}-1"), "namespace": namespace(number, layout),
            "labels": {"kubernetes.io/service-name": format!("app-{number}")}},
        "endpoints": [address(number), address(number + 1), address(100_000 + serial)],
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}]}))
}
