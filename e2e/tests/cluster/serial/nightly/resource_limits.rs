//! A full volume, a read-only state directory and descriptor exhaustion must be reported and recovered from.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::http_client::get;
use e2e::machine::descriptors::allow_more;
use e2e::process::{Options, TIMEOUT};
use e2e::shop::{Shop, ingress, ingress_tls, tls_secret};
use e2e::traffic::fixture::ShopFixture;
use http::StatusCode;
use testkit::{not_run, until};

/// A mount, unmounted on drop.
struct Mounted(PathBuf);

impl Mounted {
    /// Mounts a tmpfs, or reports `what` as not run.
    fn new(path: &Path, options: &str, what: &str) -> Option<Mounted> {
        Mounted::by(&["-t", "tmpfs", "-o", options, "tmpfs"], path, what)
    }

    /// Bind-mounts `path` read-only over itself. Open files stay writable.
    fn read_only(path: &Path, what: &str) -> Result<Option<Mounted>> {
        let mounted = Mounted::by(&["--bind", &path.display().to_string()], path, what);
        if mounted.is_some() {
            let done = Command::new("mount").args(["-o", "remount,bind,ro"]).arg(path).status()?;
            ensure!(done.success(), "remount: {done}");
        }
        Ok(mounted)
    }

    fn by(arguments: &[&str], path: &Path, what: &str) -> Option<Mounted> {
        match Command::new("mount").args(arguments).arg(path).output() {
            Ok(output) if output.status.success() => Some(Mounted(path.to_owned())),
            other => {
                not_run(what, &format!("a file system cannot be mounted: {other:?}"));
                None
            }
        }
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_volume_keeps_serving_and_recovers() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;
    let volume = up.file().runtime_dir.join("r0");
    let Some(small) = Mounted::new(&volume, "size=512k,mode=0700", "the volume is full") else { return up.stop() };
    // Restart both processes on the small volume.
    for (program, argument) in [("scalws-agent", "proxy-0"), ("scalwsd", "/r0")] {
        up.restart(program, argument)?;
    }
    up.wait()?;
    let fixture = ShopFixture::over(shop, up, |_, _| Vec::new())?;

    fixture.traffic.set_phase("the volume is full");
    let filler = volume.join("filler");
    let mut file = fs::File::create(&filler)?;
    while file.write_all(&[0; 4096]).is_ok() {}
    while file.write_all(&[0]).is_ok() {}
    let (_, secret) = tls_secret("shop", "late", "late.example.com")?;
    fixture.shop.write("shop/late.yaml", &secret)?;
    fixture
        .shop
        .write("shop/late-ingress.yaml", &ingress_tls("shop", "late", "late.example.com", "web", 80, "late"))?;
    let waited = fixture.up.wait_output("1500ms")?;
    let text = e2e::process::stderr(&waited);
    ensure!(waited.status.code() == Some(1), "wait did not fail on a full volume: {}", waited.status);
    ensure!(text.contains("proxy-0"), "wait does not name the lagging proxy: {text}");
    let refusing = fixture.controller_metric("scalws_controller_agents", "state=\"refused\"").await?;
    ensure!(refusing == 1.0, "{refusing} agents are counted as refusing\n{}", fixture.up.logs());
    ensure!(fixture.up.logs().contains("failed to write to the volume"), "{}", fixture.up.logs());
    fixture.wait_responses(200)?;

    fixture.traffic.set_phase("the volume has free space");
    drop(file);
    fs::remove_file(&filler)?;
    fixture.up.wait()?;
    let response = get(fixture.up.file().http, "late.example.com", "/").await?;
    ensure!(response.status.is_redirection(), "the host with TLS is live: {response:?}");
    let refusing = fixture.controller_metric("scalws_controller_agents", "state=\"refused\"").await?;
    ensure!(refusing == 0.0, "{refusing} agents are still counted as refusing");
    fixture.wait_responses(50)?;
    drop(small);
    fixture.end()?.ensure_undisturbed()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_directory_that_cannot_be_written_stops_no_change_and_no_request() -> Result<()> {
    let shop = Shop::copy()?;
    let fixture = ShopFixture::start(shop, &Options::default(), |_, _| Vec::new())?;
    fixture.traffic.set_phase("the state directory is read-only");
    let path = fixture.shop.state();
    let Some(state) = Mounted::read_only(&path, "the state directory is read-only")? else { return fixture.up.stop() };
    fixture.shop.write("shop/new.yaml", &ingress("shop", "new", "new.example.com", "web", 80))?;
    fixture.up.wait()?;
    for _ in 0..6 {
        let service = get(fixture.up.file().http, "new.example.com", "/").await?.echo("service");
        assert_eq!(service, "shop/web", "a change is live without a state directory");
    }
    until(TIMEOUT, "the write failure is logged", || Ok(fixture.up.logs().contains("Read-only file system")))?;
    let failures = fixture.controller_metric("scalws_controller_state_write_failures_total", "").await?;
    ensure!(failures >= 1.0, "no metric counts that the state cannot be written");
    // A new controller serves no agent until it can persist its epoch. The proxies keep serving.
    fixture.traffic.set_phase("the controller cannot start");
    fixture.up.kill("scalws-controller", "")?;
    fixture.wait_responses(200)?;
    ensure!(fixture.up.wait_output("300ms")?.status.code() == Some(1), "a controller without an epoch serves");
    fixture.traffic.set_phase("the state directory can be written again");
    drop(state);
    fixture.up.wait()?;
    fixture.shop.remove("shop/new.yaml")?;
    fixture.up.wait()?;
    fixture.wait_responses(50)?;
    fixture.traffic.stop()?.ensure_undisturbed()?;
    fixture.up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_recovers_from_file_descriptor_exhaustion() -> Result<()> {
    let options = Options { replicas: 1, ..Options::default() };
    let fixture = ShopFixture::start(Shop::copy()?, &options, |_, _| Vec::new())?;
    let proxy = fixture.up.find("scalwsd", "/r0")?;
    fixture.traffic.set_phase("scalwsd has no descriptors left");
    allow_more(&proxy, Some(6))?;
    let port = fixture.up.file().http;
    let connections = (0..40).map(|_| Ok(TcpStream::connect(("127.0.0.1", port))?)).collect::<Result<Vec<_>>>()?;
    // The admin API cannot accept connections either, so check the log.
    until(TIMEOUT, "the accept failure is logged", || Ok(fixture.up.logs().contains("failed to accept connections")))?;
    fixture.traffic.set_phase("the extra connections are closed");
    drop(connections);
    // Closing the connections frees descriptors under the same limit.
    fixture.wait_responses(100)?;
    allow_more(&proxy, None)?;
    fixture.traffic.set_phase("the limit is lifted");
    fixture.up.wait()?;
    let pauses = fixture.proxy_metric(0, "scalwsd_accept_pauses_total", "").await?;
    ensure!(pauses > 0.0, "the pauses are not counted");
    fixture.wait_responses(50)?;
    let report = fixture.end()?;
    eprintln!("scalwsd without descriptors: {report}, {pauses} pauses");
    let rest = report.unexplained(|failed| &*failed.phase != "the limit is lifted");
    for failed in &report.failed {
        eprintln!("{failed:?}");
    }
    assert!(rest.is_empty(), "requests failed after the limit was lifted: {rest:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_controller_or_agent_without_descriptors_changes_nothing_and_catches_up_by_itself() -> Result<()> {
    let fixture = ShopFixture::start(Shop::copy()?, &Options { replicas: 1, ..Options::default() }, |_, _| Vec::new())?;
    for (number, (program, argument)) in
        [("scalws-controller", ""), ("scalws-agent", "proxy-0")].into_iter().enumerate()
    {
        fixture.traffic.set_phase(&format!("{program} has no descriptors left"));
        let process = fixture.up.find(program, argument)?;
        allow_more(&process, Some(0))?;
        let (name, host) = (format!("late-{number}"), format!("late-{number}.example.com"));
        let (_, secret) = tls_secret("shop", &name, &host)?;
        let route = ingress_tls("shop", &name, &host, "web", 80, &name);
        fixture.shop.write(&format!("shop/{name}.yaml"), &format!("{secret}---\n{route}"))?;
        let waited = fixture.up.wait_output("500ms")?;
        ensure!(waited.status.code() == Some(1), "{program} needs no descriptor for a new key: {}", waited.status);
        // Unreadable files must not be treated as deleted.
        fixture.wait_responses(150)?;
        fixture.traffic.set_phase(&format!("{program} has descriptors again"));
        allow_more(&process, None)?;
        fixture.up.wait().with_context(|| format!("after {program} had no descriptors"))?;
        let mut last = StatusCode::OK;
        for _ in 0..4 {
            last = get(fixture.up.file().http, &host, "/").await?.status;
        }
        ensure!(last.is_redirection(), "{host} returns {last} after {program} caught up\n{}", fixture.up.logs());
        ensure!(fixture.up.find(program, argument)? == process, "{program} restarted");
        fixture.wait_responses(50)?;
    }
    fixture.end()?.ensure_undisturbed()
}
