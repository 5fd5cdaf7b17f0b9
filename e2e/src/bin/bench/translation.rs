//! `bench translate` measures the cost of one change by number of objects.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Args;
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
    ("auth-url", "http://sso.auth.svc.cluster.local/check"),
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
    /// Numbers of Ingresses
    #[arg(long, value_delimiter = ',', default_value = "100,1000,10000,50000")]
    sizes: Vec<usize>,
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

struct Workload {
    name: String,
    engine: Engine,
    size: usize,
    one_host: bool,
    annotated: bool,
    serial: usize,
    results: [(Samples, Samples); 2],
}

/// The kinds of changes, in the order of `Workload::results`.
const KINDS: [&str; 2] = ["Ingress path", "endpoint"];

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut workloads = Vec::new();
    for size in &options.sizes {
        workloads.push(Workload::new(format!("{size} Ingresses"), *size, false, options.annotated)?);
    }
    workloads.push(Workload::new("1,000 Ingresses on one host".to_owned(), 1_000, true, options.annotated)?);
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
    let (first, last) = (&workloads[0], &workloads[options.sizes.len() - 1]);
    for (index, kind) in KINDS.iter().enumerate() {
        let cpu = |workload: &Workload| workload.results[index].1.median().as_secs_f64();
        let growth = cpu(last) / cpu(first);
        println!("{kind}: {} costs {growth:.2} x what {} cost (limit {GROWTH})", last.name, first.name);
        if growth > GROWTH {
            bail!("a point change grows with the number of objects");
        }
    }
    Ok(())
}

impl Workload {
    fn new(name: String, size: usize, one_host: bool, annotated: bool) -> Result<Workload> {
        let mut engine = Engine::new(Settings::local(80, 443));
        let start = Instant::now();
        let mut changes = Vec::with_capacity(3 * size);
        for number in 0..size {
            changes.push(service(number)?);
            changes.push(slice(number, 0)?);
            changes.push(ingress(number, 0, one_host, annotated)?);
            if annotated && number % 10 == 0 {
                changes.push(users(number)?);
            }
        }
        if let Some(draft) = engine.apply(changes).drafts.values().flatten().find(|draft| draft.served != Served::Full)
        {
            bail!("{name}: an Ingress is not served: {:?}", draft.findings);
        }
        println!("{name}: translated in {:.2} s", start.elapsed().as_secs_f64());
        Ok(Workload { name, engine, size, one_host, annotated, serial: 0, results: Default::default() })
    }

    /// Applies single changes spread over all objects and records the medians.
    fn round(&mut self, changes: usize) -> Result<()> {
        let mut samples: [(Samples, Samples); 2] = Default::default();
        for _ in 0..changes {
            self.serial += 1;
            let number = self.serial.wrapping_mul(7_919) % self.size;
            // On one host the Ingresses share ten Services.
            let moved = if self.one_host { number % 10 } else { number };
            let changes = [ingress(number, self.serial, self.one_host, self.annotated)?, slice(moved, self.serial)?];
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

/// Ten Ingresses share a namespace.
fn namespace(number: usize) -> String {
    format!("team-{}", number / 10)
}

fn service(number: usize) -> Result<Change> {
    put(json!({"apiVersion": "v1", "kind": "Service",
        "metadata": {"name": format!("app-{number}"), "namespace": namespace(number)},
        "spec": {"ports": [{"name": "http", "port": 80, "targetPort": 8080}]}}))
}

fn users(number: usize) -> Result<Change> {
    put(json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "users", "namespace": namespace(number)},
        "stringData": {"auth": "ops:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}}))
}

fn slice(number: usize, serial: usize) -> Result<Change> {
    let address = |n: usize| json!({"addresses": [format!("10.{}.{}.{}", n / 65_536 % 256, n / 256 % 256, n % 256)]});
    put(json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": format!("app-{number}-1"), "namespace": namespace(number),
            "labels": {"kubernetes.io/service-name": format!("app-{number}")}},
        "endpoints": [address(number), address(number + 1), address(100_000 + serial)],
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}]}))
}

fn ingress(number: usize, serial: usize, one_host: bool, annotated: bool) -> Result<Change> {
    let host = if one_host { "shop.example.com".to_owned() } else { format!("app-{number}.example.com") };
    // A host belongs to one namespace, so all its Ingresses must be in it.
    let (name, namespace) = if one_host {
        (format!("i-{number}"), namespace(0))
    } else {
        ("i".to_owned() + &number.to_string(), namespace(number))
    };
    let service = if one_host { format!("app-{}", number % 10) } else { format!("app-{number}") };
    let annotations = ANNOTATIONS.iter().filter(|_| annotated);
    let annotations: serde_json::Map<_, _> =
        annotations.map(|(name, text)| (format!("nginx.ingress.kubernetes.io/{name}"), json!(text))).collect();
    let path = |text: String| {
        json!({"path": text, "pathType": "Prefix",
        "backend": {"service": {"name": service, "port": {"number": 80}}}})
    };
    put(json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"name": name, "namespace": namespace, "annotations": annotations},
        "spec": {"ingressClassName": "nginx", "rules": [{"host": host, "http": {"paths":
            [path(format!("/{number}")), path(format!("/{number}/v{serial}"))]}}]}}))
}
