//! This fixture runs two controllers, a few agents and a ProxyFleet with a load balancer.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cluster::CONTROLLER_RBAC;
use e2e::cluster::audit::{Audit, Entry};
use e2e::replicas::agents::AgentGroup;
use e2e::replicas::controller::Replica;
use e2e::replicas::environment::Environment;
use e2e::replicas::workload::Workload;
use fake_apiserver::changes::SAMPLES;
use http::{Method, Request};
use serde_json::{Value, json};
use testkit::until;

pub(crate) const CONTROLLERS: u8 = 2;
/// The number of permanent agents. There are twice as many tokens.
pub(crate) const AGENTS: usize = 3;
pub(crate) const LIMIT: Duration = Duration::from_secs(300);
pub(crate) const FLEET: &str = "/apis/scalws.io/v1alpha1/namespaces/scalws/proxyfleets/default";
pub(crate) const BALANCER: &str = "/api/v1/namespaces/scalws/services/edge/status";
/// The initial load balancer address.
pub(crate) const ADDRESS: &str = "203.0.113.1";
/// The write of an address, in the audit log.
pub(crate) const STATUS: &str = "ingresses/status";
pub(crate) const MERGE: &str = "application/merge-patch+json";

const OBJECTS: &str = "
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec: {workload: {kind: Deployment, name: edge}, serviceName: edge}
---
apiVersion: v1
kind: Service
metadata: {name: edge, namespace: scalws}
spec: {type: LoadBalancer, ports: [{port: 80}]}
";

pub(crate) struct AuditFixture {
    pub(crate) replicas: Vec<Replica>,
    pub(crate) agent_group: AgentGroup,
    pub(crate) workload: Workload,
    pub(crate) environment: Environment,
    pub(crate) audit: Audit,
}

pub(crate) fn ingresses(namespace: &str) -> String {
    format!("/apis/networking.k8s.io/v1/namespaces/{namespace}/ingresses")
}

/// An Ingress with a host of its own. Our class is `nginx`.
pub(crate) fn ingress(name: &str, class: &str, service: &str) -> Value {
    let backend = json!({ "service": { "name": service, "port": { "number": 80 } } });
    let http = json!({ "paths": [{ "path": "/", "pathType": "Prefix", "backend": backend }] });
    let rules = json!([{ "host": format!("{name}.example.com"), "http": http }]);
    json!({ "metadata": { "name": name }, "spec": { "ingressClassName": class, "rules": rules } })
}

/// A patch for the status of a Service or an Ingress.
pub(crate) fn reached_at(ip: &str) -> Value {
    json!({ "status": { "loadBalancer": { "ingress": [{ "ip": ip }] } } })
}

/// A request whose sender was killed is logged as a failure of the server, whether it was stored or not.
fn may_be_done(entry: &Entry) -> bool {
    !(300..500).contains(&entry.code)
}

impl AuditFixture {
    /// Starts with `rate` writes per second and waits for the initial writes to `team/still` and `team/app-{0,1,2}`.
    pub(crate) fn start(what: &str, rate: u32) -> Result<Option<AuditFixture>> {
        let (audit, settings) = Audit::new()?;
        let Some(environment) = Environment::start_with(what, 2 * AGENTS, ["6s", "5s", "1s"], &settings)? else {
            return Ok(None);
        };
        let Environment { plane, runtime, .. } = &environment;
        let definitions = SAMPLES.iter().filter(|sample| sample.resource().ends_with(".gateway.networking.k8s.io"));
        let definitions: Vec<_> = definitions.map(|sample| sample.definition().to_string()).collect();
        plane.kubectl_stdin(&definitions.join("\n"), &["create", "--filename", "-"])?;
        plane.define_fleets()?;
        plane.apply(&format!("{CONTROLLER_RBAC}---{OBJECTS}"))?;
        let workload = runtime.block_on(Workload::create(environment.client.clone(), 3, 2, "198.51.100.20"))?;
        runtime.block_on(workload.send(Method::PATCH, BALANCER, MERGE, &reached_at(ADDRESS)))?;

        let token = plane.kubectl(&["create", "token", "scalws-controller", "--namespace", "scalws"])?;
        let user = format!("users: [{{name: u, user: {{token: {}}}}}]", token.trim());
        let admin = fs::read_to_string(plane.kubeconfig())?;
        let lines: Vec<_> = admin.lines().map(|line| if line.starts_with("users:") { &user } else { line }).collect();
        let mut config = environment.config.clone();
        (config.kubeconfig, config.more) = (config.dir.join("kubeconfig"), vec![format!("--status-rate={rate}")]);
        fs::write(&config.kubeconfig, lines.join("\n"))?;

        let replicas = (1..=CONTROLLERS).map(|number| Replica::start(runtime.handle(), number, &config));
        let replicas = replicas.collect::<Result<_>>()?;
        let agent_group =
            AgentGroup::start(runtime.handle(), CONTROLLERS, &environment.ca_file, &environment.tokens[..AGENTS])?;
        let mut fixture = AuditFixture { replicas, agent_group, workload, environment, audit };
        fixture.until_written("", "Live", 4)?;
        fixture.until_written("", STATUS, 4)?;
        Ok(Some(fixture))
    }

    pub(crate) fn until(&mut self, what: &str, mut holds: impl FnMut(&mut AuditFixture) -> Result<bool>) -> Result<()> {
        until(LIMIT, what, || holds(self))
            .with_context(|| self.replicas.iter().map(Replica::logs).collect::<Vec<_>>().join("\n"))
    }

    /// Returns the controllers' requests for objects whose names start with `prefix`.
    pub(crate) fn asked(&mut self, prefix: &str) -> Result<impl Iterator<Item = &Entry>> {
        Ok(self.audit.entries()?.iter().filter(move |entry| entry.is_ours && entry.name.starts_with(prefix)))
    }

    /// Waits for `count` possibly successful writes to objects whose names start with `prefix`.
    pub(crate) fn until_written(&mut self, prefix: &str, what: &str, count: usize) -> Result<()> {
        let (mut read, mut done) = (0, 0);
        self.until(&format!("{count} times {what} of {prefix}*"), |fixture| {
            let new = &fixture.audit.entries()?[read..];
            read += new.len();
            done += new.iter().filter(|it| may_be_done(it) && it.what == what && it.name.starts_with(prefix)).count();
            Ok(done >= count)
        })
        .with_context(|| format!("{done} were written"))
    }

    /// Waits until a field of an object has this value.
    pub(crate) fn until_field(&mut self, path: &str, pointer: &str, value: impl Into<Value>) -> Result<()> {
        let value = value.into();
        self.until(&format!("{pointer} is {value}"), |fixture| Ok(fixture.field(path, pointer)? == value))
            .with_context(|| format!("{path}: {:?}", self.field(path, "/status")))
    }

    pub(crate) fn field(&self, path: &str, pointer: &str) -> Result<Value> {
        let mut object: Value =
            self.environment.runtime.block_on(self.environment.client.request(Request::get(path).body(vec![])?))?;
        Ok(object.pointer_mut(pointer).map(Value::take).unwrap_or_default())
    }

    pub(crate) fn create(&self, path: &str, object: &Value) -> Result<()> {
        self.environment.runtime.block_on(self.workload.send(Method::POST, path, "application/json", object))
    }

    pub(crate) fn patch(&self, path: &str, patch: &Value) -> Result<()> {
        self.environment.runtime.block_on(self.workload.send(Method::PATCH, path, MERGE, patch))
    }

    /// Returns the leader's index once it serves all agents and the follower is ready.
    pub(crate) fn leader(&mut self) -> Result<usize> {
        let mut found = None;
        self.until("one leads, and all are ready", |AuditFixture { replicas, agent_group, environment, .. }| {
            let epoch = agent_group.progress().epoch();
            if agent_group.progress().served(epoch) == AGENTS
                && replicas.iter().all(|it| environment.runtime.block_on(it.is_ready()))
            {
                found = replicas.iter().position(|it| environment.runtime.block_on(it.leads_in(epoch)));
            }
            Ok(found.is_some())
        })?;
        found.context("none leads")
    }

    pub(crate) fn metric(&mut self, name: &str) -> Result<f64> {
        let leader = self.leader()?;
        self.environment.runtime.block_on(self.replicas[leader].metric(&format!("scalws_controller_{name}"), ""))
    }

    pub(crate) fn until_idle(&mut self) -> Result<()> {
        self.until("no write waits", |fixture| Ok(fixture.metric("status_queue_depth")? == 0.0))
    }
}
