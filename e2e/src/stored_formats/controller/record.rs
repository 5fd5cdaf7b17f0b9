//! Takes a controller through events that fill each of its stores, and saves them.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::acme::{self, STATE};
use super::scenario::{self, APPLIED, ISSUED, LIVE, Mode, PENDING, REFUSED, STEP, UNAPPLIED, find, ingress, report};
use super::store::{Data, Store, state_file};
use crate::acme::{Pebble, PebbleOptions};
use crate::cluster::{ControlPlane, Settings, gateway_api_crds};
use crate::machine::network::Network;
use crate::many_clients::ManyClients;
use crate::process::{ChildGuard, send};
use crate::replicas::controller::{ENROLL, PUSH};
use crate::replicas::proxy::Proxy;
use crate::replicas::relay::Relay;
use crate::stored_formats::fake_cluster::free_lease;
use crate::stored_formats::files::{copy_file, copy_new, write_new};
use crate::stored_formats::json::{self, fields, from_base64, remove};
use crate::stored_formats::sandbox::{SOCKET, Sandbox, save_time};

const WHAT: &str = "recording a controller";
const LISTEN: &str = "127.0.0.2";

pub(in crate::stored_formats) fn record_directory(release: &Path) -> Result<()> {
    Network::new(true).context("recording needs root")?.run(|| {
        let sandbox = Sandbox::new()?;
        sandbox.run("scalwsctl", "ca init ca")?;
        let fixture = release.join(Mode::Directory.fixture());
        let _controller = Recorder::new(&sandbox, &sandbox, Mode::Directory)?.run(&fixture)?;

        copy_new(&sandbox.path("acme"), &fixture.join("acme"))?;
        copy_file(&state_file(&sandbox)?, &fixture.join("last-good.json"))?;
        for file in ["state/epoch", "state/quarantine.json"] {
            copy_file(&sandbox.path(file), &fixture.join(file))?;
        }
        Ok(())
    })
}

pub(in crate::stored_formats) fn record_cluster(release: &Path) -> Result<()> {
    let plane = ControlPlane::start(WHAT, &Settings::default())?.context("recording needs an API server")?;
    plane.define_fleets()?;
    plane.install_crds(&gateway_api_crds(WHAT, "v1.7.0/standard").context("recording needs the Gateway API")?)?;
    plane.kubectl(&["create", "namespace", "scalws"])?;
    plane.put(&free_lease())?;

    // A thread never leaves the cluster's network namespace.
    let record = || {
        plane.enter()?;
        let sandbox = Sandbox::new()?;
        fs::copy(plane.kubeconfig(), sandbox.path("kubeconfig"))?;
        Recorder::new(&sandbox, &plane, Mode::Cluster)?.run(&release.join(Mode::Cluster.fixture())).map(drop)
    };
    std::thread::scope(|scope| scope.spawn(record).join()).map_err(|_| anyhow!("the recorder panicked"))?
}

struct Recorder<'a> {
    sandbox: &'a Sandbox,
    store: &'a dyn Store,
    mode: Mode,
    objects: Vec<Value>,
    /// 0.1.0 has no rollout strategy and no settings for backends, and stores no shares.
    is_first_release: bool,
}

impl<'a> Recorder<'a> {
    fn new(sandbox: &'a Sandbox, store: &'a dyn Store, mode: Mode) -> Result<Recorder<'a>> {
        let is_first_release = !sandbox.run("scalwsctl", "crds")?.contains("Canary");
        let mut objects = scenario::objects()?;
        for fleet in objects.iter_mut().filter(|object| is_first_release && object["kind"] == "ProxyFleet") {
            remove(&mut fleet["spec"], "rollout");
            remove(&mut fleet["spec"]["settings"], "backends");
        }
        Ok(Recorder { sandbox, store, mode, objects, is_first_release })
    }

    /// Saves what both modes have in common. Returns the controller, which is idle.
    fn run(&self, fixture: &Path) -> Result<ChildGuard> {
        let (ip, address) = self.mode.acme_address();
        let options = PebbleOptions { ip, blocked: vec![REFUSED.to_owned()], ..PebbleOptions::default() };
        let pebble = Pebble::start(WHAT, &options)?.context("recording needs Pebble")?;
        let _relay = Relay::start(self.sandbox.runtime.handle(), address, pebble.address())?;
        fs::copy(pebble.ca_file(), self.sandbox.path("acme-ca.crt"))?;
        self.objects.iter().try_for_each(|object| self.store.put(object))?;

        let controller = self.start(true)?;
        let proxy = self.start_proxy(0, None)?;
        self.wait_for_orders().with_context(|| pebble.logs())?;
        let fleet = self.roll_back()?;
        if self.mode == Mode::Cluster {
            json::write(&fixture.join(UNAPPLIED), &self.unapplied_gateway(&fleet)?)?;
        }
        self.promote_and_fill_idle_fleet()?;
        self.delete_class()?;
        self.store.delete(&scenario::released_ingress())?;
        drop((controller, proxy));

        let controller = self.quarantine(fixture)?;
        self.wait_until_idle()?;
        json::write(&fixture.join("objects.json"), &self.store.objects()?.into())?;
        json::write(&fixture.join("report.json"), &report(self.sandbox)?)?;
        copy_file(&self.sandbox.path("state/status/last.json"), &fixture.join("state/status/last.json"))?;
        save_time(fixture)?;
        Ok(controller)
    }

    /// Starts the controller and waits until it leads, which a report needs.
    fn start(&self, has_agents: bool) -> Result<ChildGuard> {
        let controller = self.spawn(has_agents)?;
        self.sandbox.until("the controller leads", || Ok(report(self.sandbox).is_ok()))?;
        Ok(controller)
    }

    fn spawn(&self, has_agents: bool) -> Result<ChildGuard> {
        self.sandbox.start_controller(&format!("{} --listen {LISTEN}", self.mode.flags(has_agents)))
    }

    fn until_stored(&self, what: &str, holds: impl Fn(&Data) -> bool) -> Result<()> {
        self.sandbox.until(what, || Ok(self.store.data().is_ok_and(|data| holds(&data))))
    }

    fn start_proxy(&self, number: u8, network: Option<&Network>) -> Result<Proxy> {
        if !self.sandbox.path("ca").exists() {
            for (file, value) in fields(&find(&self.store.objects()?, "Secret", "scalws-ca")?["data"]) {
                write_new(&self.sandbox.path("ca").join(file), from_base64(value)?.as_bytes())?;
            }
        }
        let token = self.sandbox.run("scalwsctl", &format!("join-token --ca-dir ca --pod proxy-{number}"))?;
        let ca_file = self.sandbox.path("ca/ca.crt");
        Proxy::start_in(network, &self.sandbox.path(""), &[LISTEN.to_owned()], [ENROLL, PUSH], &ca_file, &token, None)
    }

    fn wait_for_orders(&self) -> Result<()> {
        self.until_stored("one order is complete, one pending and one refused", |data| {
            let state = |host| &acme::record_of(&data.acme, host)[STATE];
            state(ISSUED)["check_at"].as_i64() > state(ISSUED)["issued_at"].as_i64()
                && state(PENDING)["order"]["challenge"].is_object()
                && state(REFUSED)["failures"] == 1
        })
    }

    /// Blocks all clients of a fleet with three proxies, and returns the edited ProxyFleet.
    fn roll_back(&self) -> Result<Value> {
        let sources: Vec<Ipv4Addr> = (1..=6).map(|last| Ipv4Addr::new(127, 0, 1, last)).collect();
        let start_clients =
            || ManyClients::start(&sources, &[(Ipv4Addr::LOCALHOST, 80).into()], &scenario::retired_hosts());
        let mut clients = vec![start_clients()?];
        let mut pods = Vec::new();
        for number in 1..3 {
            let network = Network::new(true).context("failed to create a network namespace")?;
            clients.push(network.run(start_clients)?);
            pods.push((self.start_proxy(number, Some(&network))?, network));
        }
        for clients in &clients {
            self.sandbox.until("a proxy serves", || Ok(clients.next(20)?.iter().all(|status| *status == 200)))?;
        }

        let mut fleet = find(&self.objects, "ProxyFleet", "default")?.clone();
        fleet["spec"]["settings"]["blockedUserAgents"] = json!(["browser"]);
        self.store.put(&fleet)?;
        self.until_stored("the settings are rolled back", |data| {
            data.state["fleets"]["scalws/default"]["rolledBack"].is_array()
        })?;
        Ok(fleet)
    }

    /// Returns a Gateway whose port is in use. Its condition `scalws.io/Applied` would not outlast the proxy.
    fn unapplied_gateway(&self, fleet: &Value) -> Result<Value> {
        let _occupied = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8081))?;
        let mut with_port = fleet.clone();
        with_port["spec"]["extraPorts"] = json!([fleet["spec"]["extraPorts"][0], { "port": 8081, "protocol": "HTTP" }]);
        self.store.put(&with_port)?;

        let mut gateway = find(&self.objects, "Gateway", "shared")?.clone();
        gateway["metadata"]["name"] = "unapplied".into();
        gateway["spec"]["listeners"] = json!([{ "name": "http", "port": 8081, "protocol": "HTTP" }]);
        self.store.put(&gateway)?;

        let mut written = Value::Null;
        self.sandbox.until("the Gateway is reported as not applied", || {
            written = find(&self.store.objects()?, "Gateway", "unapplied")?.clone();
            Ok(json::items(&written["status"]["conditions"]).iter().any(|condition| condition["type"] == APPLIED))
        })?;
        self.store.delete(&gateway)?;
        self.store.put(fleet)?;
        Ok(written)
    }

    fn promote_and_fill_idle_fleet(&self) -> Result<()> {
        let mut fleet = find(&self.objects, "ProxyFleet", "idle")?.clone();
        fleet["metadata"]["annotations"] = json!({ "scalws.io/promote": "first" });
        fleet["spec"]["settings"]["hsts"]["maxAgeSeconds"] = 900.into();
        self.store.put(&fleet)?;
        self.until_stored("the settings are promoted", |data| {
            data.state["fleets"]["scalws/idle"]["promotion"] == "first"
        })?;

        self.store.put(&ingress("blog", "large", "idle", &["large.example.com"], 100))?;
        self.until_stored("a namespace waits for room", |data| {
            self.is_first_release || data.state["shares"].is_object()
        })
    }

    /// Deletes a class twice, and confirms only the first deletion.
    fn delete_class(&self) -> Result<()> {
        let class = find(&self.objects, "IngressClass", "retired")?;
        let is_kept = |data: &Data| {
            let classes = json::items(&data.state["definitions"]["classes"]);
            classes.iter().find(|entry| entry[0]["metadata"]["name"] == "retired").map(|entry| entry[1] == true)
        };
        self.store.delete(class)?;
        self.until_stored("the class is kept", |data| is_kept(data) == Some(true))?;
        self.sandbox.run("scalwsctl", &format!("confirm --socket {SOCKET}"))?;
        self.until_stored("the class is gone", |data| is_kept(data).is_none())?;

        self.store.put(class)?;
        self.until_stored("the class is back", |data| is_kept(data) == Some(false))?;
        self.store.delete(class)?;
        self.until_stored("the class is kept again", |data| is_kept(data) == Some(true))
    }

    /// A release has no test hooks, so the recorder kills it twice while it translates one large Ingress. It then saves
    /// the step of another version of that Ingress.
    fn quarantine(&self, fixture: &Path) -> Result<ChildGuard> {
        let hosts: Vec<String> = (0..300).map(|number| format!("slow-{number}.example.com")).collect();
        let slow = |paths| ingress("blog", "slow", "edge", &hosts, paths);

        let controller = self.start(false)?;
        self.store.put(&slow(10))?;
        let key = self.freeze_in_step(&controller, |_| true)?["key"].take();
        drop(controller);
        let controller = self.spawn(false)?;
        self.freeze_in_step(&controller, |entry| entry["key"] == key && entry["count"] == 2)?;
        drop(controller);

        let controller = self.start(false)?;
        let name = json::text(&key);
        self.until_stored("the Ingress is quarantined", |data| data.quarantine[name]["count"] == 2)?;

        self.store.put(&slow(9))?;
        self.freeze_in_step(&controller, |entry| entry["key"] != key)?;
        copy_file(&self.sandbox.path(STEP), &fixture.join("controller.step"))?;
        send(controller.0.id().cast_signed(), Signal::CONT)?;
        self.store.delete(&slow(9))?;
        Ok(controller)
    }

    /// Stops the controller during a step that is about one object, and returns the step's entry.
    fn freeze_in_step(&self, controller: &ChildGuard, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        let pid = controller.0.id().cast_signed();
        let wanted_entry = || {
            let step = fs::read_to_string(self.sandbox.path(STEP)).ok()?;
            let entry = serde_json::from_str::<Value>(step.lines().next()?).ok()?["entry"].take();
            (entry.is_object() && is_wanted(&entry)).then_some(entry)
        };

        // The steps of other objects are too short to be seen several times in a row.
        let mut seen = Vec::new();
        self.sandbox.until("the controller translates the Ingress", || {
            let entry = wanted_entry();
            seen.retain(|earlier| Some(earlier) == entry.as_ref());
            seen.extend(entry);
            Ok(seen.len() == 5)
        })?;
        send(pid, Signal::STOP)?;
        wanted_entry().context("the step ended before the controller was stopped")
    }

    /// Waits until the stores have caught up with the last change.
    fn wait_until_idle(&self) -> Result<()> {
        self.sandbox.until_ok("the stores are current", || {
            let counts = json::read(&self.sandbox.path("state/status/last.json"))?;
            ensure!(counts["namespaces"]["Ingress"]["blog"] == 1, "the deleted Ingress is counted");
            ensure!(report(self.sandbox)?["objects"]["Ingress/blog/slow"].is_null(), "the deleted Ingress is served");
            ensure!(self.is_first_release || self.store.data()?.state["shares"].is_object(), "no shares are stored");
            if self.mode == Mode::Cluster {
                let objects = Value::from(self.store.objects()?).to_string();
                for name in ["PodDisruptionBudget", LIVE, "RoutePolicyAffected"] {
                    ensure!(objects.contains(&format!("{name}\"")), "no object has {name}");
                }
            }
            Ok(())
        })
    }
}
