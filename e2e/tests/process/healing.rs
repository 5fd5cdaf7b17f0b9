//! A proxy must recover by itself from a hung process, a damaged volume and a configuration that crashes it at startup.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::http_client::{Connection, get};
use e2e::process::{Options, TIMEOUT, Up, send};
use e2e::shop::{Shop, ingress};
use e2e::traffic::fixture::ShopFixture;
use http::StatusCode;
use proxy_api::members::MembersReplay;
use proxy_api::{CONFIG_FILE, Digest, KEYS_DIR, MEMBERS_FILE, Replay};
use rustix::process::Signal;
use testkit::until;

use crate::poison::poisoned;

fn one_proxy() -> Options {
    Options { replicas: 1, ..Options::default() }
}

/// Adds an Ingress and checks that it is served.
async fn ensure_updates_arrive(shop: &Shop, up: &Up, name: &str) -> Result<()> {
    let host = format!("{name}.example.com");
    shop.write(&format!("shop/{name}.yaml"), &ingress("shop", name, &host, "assets", 8080))?;
    up.wait()?;
    assert_eq!(get(up.file().http, &host, "/").await?.echo("service"), "shop/assets");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn up_restarts_a_stopped_proxy_and_a_stopped_agent() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&one_proxy())?;
    let stopped = [up.find("scalwsd", "/r0")?, up.find("scalws-agent", "proxy-0")?];
    stopped.iter().try_for_each(|process| send(process.pid, Signal::STOP))?;
    for name in ["scalwsd", "agent"] {
        let line = format!("restarted {name} of proxy-0 (not responding)");
        until(TIMEOUT, &line, || Ok(up.logs().contains(&line))).with_context(|| up.logs())?;
    }
    ensure_updates_arrive(&shop, &up, "later").await?;
    ensure!(up.logs().matches("restarted ").count() == 2, "a healthy process was restarted\n{}", up.logs());
    up.stop()
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    Flip,
    Truncate,
    Delete,
}

impl Damage {
    const ALL: [Damage; 3] = [Damage::Flip, Damage::Truncate, Damage::Delete];

    fn apply(self, path: &Path) -> Result<()> {
        let (text, file) = (fs::read(path)?, fs::OpenOptions::new().write(true).open(path)?);
        let middle = text.len() / 2;
        match self {
            Damage::Flip => file.write_all_at(&[text[middle] ^ 1], middle as u64)?,
            Damage::Truncate => file.set_len(middle as u64)?,
            Damage::Delete => fs::remove_file(path)?,
        }
        Ok(())
    }
}

/// Returns digests of what a new `scalwsd` would load from a volume: the root, the member root and the key files.
fn contents(volume: &Path) -> (Option<Digest>, Digest, Vec<Digest>) {
    let read = |path: &Path| fs::read(path).unwrap_or_default();
    let keys = fs::read_dir(volume.join(KEYS_DIR)).into_iter().flatten().flatten();
    let mut keys: Vec<Digest> = keys.map(|entry| Digest::of(&read(&entry.path()))).collect();
    keys.sort();
    let root = Replay::of(&read(&volume.join(CONFIG_FILE))).head.map(|head| head.root);
    (root, MembersReplay::of(&read(&volume.join(MEMBERS_FILE))).tree.root(), keys)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_volume_is_repaired_without_a_failed_request() -> Result<()> {
    let fixture = ShopFixture::start(Shop::copy()?, &one_proxy(), |_, _| Vec::new())?;
    let (up, volume) = (&fixture.up, fixture.up.file().runtime_dir.join("r0"));
    for (turn, (damage, at_start)) in Damage::ALL.into_iter().flat_map(|d| [(d, false), (d, true)]).enumerate() {
        let phase = format!("{damage:?}, at the agent's start: {at_start}");
        fixture.traffic.set_phase(&phase);
        let before = contents(&volume);
        if at_start {
            send(up.find("scalws-agent", "proxy-0")?.pid, Signal::STOP)?;
            damage.apply(&volume.join(KEYS_DIR).join(&fixture.keys(0)?[0]))?;
        } else if matches!(damage, Damage::Delete) {
            fs::remove_dir_all(volume.join(KEYS_DIR))?;
        }
        damage.apply(&volume.join(CONFIG_FILE))?;
        damage.apply(&volume.join(MEMBERS_FILE))?;
        if at_start {
            up.restart("scalws-agent", "proxy-0")?;
        }
        until(TIMEOUT, &phase, || Ok(contents(&volume) == before)).with_context(|| up.logs())?;
        ensure_updates_arrive(&fixture.shop, up, &format!("turn-{turn}")).await?;
    }
    fixture.end()?.ensure_undisturbed()
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_only_a_restarted_proxy_can_see_is_repaired() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&one_proxy())?;
    let volume = up.file().runtime_dir.join("r0");
    let before = contents(&volume);
    let keys = fs::read_dir(volume.join(KEYS_DIR))?.flatten().map(|entry| entry.path());
    for path in keys.chain([volume.join(CONFIG_FILE)]) {
        // Like a memory error, this leaves the metadata unchanged.
        let modified = fs::metadata(&path)?.modified()?;
        Damage::Flip.apply(&path)?;
        fs::File::open(&path)?.set_modified(modified)?;
    }
    up.restart("scalwsd", "/r0")?;
    until(TIMEOUT, "the volume is repaired", || Ok(contents(&volume) == before)).with_context(|| up.logs())?;
    ensure_updates_arrive(&shop, &up, "later").await?;
    let (trusted, runtime) = (shop.certificate("shop/certificate.yaml")?, tokio::runtime::Handle::current());
    let handshake = || runtime.block_on(Connection::open_tls(up.file().https, "shop.example.com", &trusted));
    tokio::task::block_in_place(|| until(TIMEOUT, "the certificate is served", || Ok(handshake().is_ok())))?;
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_accepted_resource_that_crashes_at_startup_is_quarantined_without_agent_or_controller() -> Result<()> {
    let shop = Shop::copy()?;
    let switch = shop.manifests().with_file_name("switch");
    shop.write("shop/poison.yaml", &poisoned("scalws-test-abort"))?;
    let mut options = one_proxy().without_hang_restarts();
    options.variables.push(("SCALWS_TEST_POISON_SWITCH".to_owned(), switch.display().to_string()));
    let up = shop.up(&options)?;
    let absent = [up.find("scalws-controller", "")?, up.find("scalws-agent", "proxy-0")?];
    absent.iter().try_for_each(|process| send(process.pid, Signal::STOP))?;
    fs::write(&switch, "")?;
    // The first restart crashes once. The second remembers the quarantine.
    for restarts in [2, 3] {
        up.kill("scalwsd", "/r0")?;
        assert_eq!(get(up.file().http, "assets.example.com", "/").await?.echo("service"), "shop/assets");
        // The example's catch-all would return 200.
        assert_eq!(get(up.file().http, "poison.example.com", "/").await?.status, StatusCode::SERVICE_UNAVAILABLE);
        let is_logged = || Ok(up.logs().matches("restarted scalwsd").count() == restarts);
        until(TIMEOUT, "the restarts are logged", is_logged).with_context(|| up.logs())?;
    }
    absent.iter().try_for_each(|process| send(process.pid, Signal::CONT))?;
    let is_warned =
        || Ok(up.events("Ingress/shop/poison")?.iter().any(|e| e.contains("crashed this proxy at startup")));
    until(TIMEOUT, "the owner is warned", is_warned).with_context(|| up.logs())?;
    shop.write("shop/poison.yaml", &ingress("shop", "poison", "poison.example.com", "web", 80))?;
    up.wait()?;
    assert_eq!(get(up.file().http, "poison.example.com", "/").await?.echo("service"), "shop/web");
    up.stop()
}
