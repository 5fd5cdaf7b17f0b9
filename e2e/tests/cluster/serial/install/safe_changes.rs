//! A harmful setting and a deleted class end no traffic, also across a failover and a restart of all controllers.

use std::net::Ipv4Addr;
use std::process::Command;

use anyhow::{Result, ensure};
use e2e::cluster::release::Release;
use e2e::many_clients::ManyClients;
use e2e::operator::Operator;
use e2e::shop::ingress;
use testkit::until;

use super::TIMEOUT;

const HOSTS: usize = 12;

fn host(number: usize) -> String {
    format!("app-{number}.example.com")
}

fn ingresses() -> String {
    let one = |number| ingress("team", &format!("app-{number}"), &host(number), "web", 80).replace("nginx", "scalws");
    Vec::from_iter((0..HOSTS).map(one)).join("---\n")
}

pub(super) fn delete_ingresses(release: &Release) -> Result<()> {
    release.plane.kubectl_stdin(&ingresses(), &["delete", "--filename=-"]).map(drop)
}

/// Starts clients at further addresses of the first node. They bypass the Service, which would masquerade them.
fn start_clients(release: &Release) -> Result<ManyClients> {
    let sources: Vec<_> = (201..=206).map(|last| Ipv4Addr::new(192, 0, 2, last)).collect();
    for source in &sources {
        let added = Command::new("ip").args(["address", "add", &format!("{source}/24"), "dev", "node0"]).output()?;
        ensure!(added.status.success(), "{added:?}");
    }
    let proxies: Vec<_> = release.proxies()?.into_iter().map(|(address, _)| address).collect();
    ManyClients::start(&sources, &proxies, &Vec::from_iter((0..HOSTS).map(host)))
}

fn ensure_all(clients: &ManyClients, status: u16, when: &str) -> Result<()> {
    let statuses = clients.next(100)?;
    ensure!(statuses.iter().all(|one| *one == status), "{when}: {statuses:?}");
    Ok(())
}

/// Deletes controller pods, and waits until their successor has updated all proxies.
fn replace_controllers(release: &Release, selection: &str) -> Result<()> {
    release.kubectl(&["delete", "pods", selection])?;
    release.is_rolled_out()?;
    release.is_current(3, 0)
}

pub(super) fn make_mistakes(release: &Release, admin: &Operator) -> Result<()> {
    release.plane.apply(&ingresses())?;
    admin.run("wait", 0, &[])?;
    let clients = start_clients(release)?;
    ensure_all(&clients, 200, "at first")?;

    let patch =
        r#"--patch={"spec": {"rollout": {"strategy": "Canary"}, "settings": {"blockedUserAgents": ["badbot|"]}}}"#;
    release.kubectl(&["patch", "proxyfleet/default", "--type=merge", patch])?;
    admin.run("wait", 1, &["rolled back", "mostly 403", "other proxies: 0 of"])?;
    release.kubectl(&["wait", "proxyfleet/default", "--for=condition=Stalled"])?;
    release.plane.kubectl(&["delete", "ingressclass/scalws"])?;
    admin.run("wait", 3, &["IngressClass scalws was deleted"])?;
    admin.run("check", 1, &["IngressClass scalws was deleted"])?;

    let holder = release.kubectl(&["get", "lease/scalws-controller", "--output=jsonpath={.spec.holderIdentity}"])?;
    replace_controllers(release, holder.split('_').next().unwrap_or_default())?;
    admin.run("history", 0, &["ProxyFleet/scalws-system/default updated", "by kubectl-patch", "rolled back"])?;
    ensure_all(&clients, 200, "after a failover")?;
    replace_controllers(release, "--selector=app.kubernetes.io/component=controller")?;
    admin.run("wait", 3, &["IngressClass scalws was deleted"])?;
    admin.run("status", 0, &["rolled back"])?;
    ensure_all(&clients, 200, "after a restart of all controllers")?;

    admin.run("confirm", 0, &[])?;
    until(TIMEOUT, "the routes are removed", || Ok(clients.next(100)?.iter().all(|status| *status == 404)))?;
    // The caller uninstalls the release while its class serves every host.
    let manifest = release.plane.helm(&["get", "manifest", "scalws", "--namespace=scalws-system"])?;
    release.plane.apply(manifest.split("\n---").find(|it| it.contains("\nkind: IngressClass")).unwrap_or_default())?;
    until(TIMEOUT, "the routes are restored", || Ok(clients.next(100)?.iter().all(|status| *status == 200)))
}
