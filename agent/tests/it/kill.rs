//! Tests that the real agent converges after being killed before any one of its effects.

use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use proxy_api::{Key, Replay};
use push::fleet::FleetChange;
use tokio::process::{Child, Command};

use crate::fake_controller::{Controller, SharedAddresses, item, members};
use crate::fake_proxy::FakeProxy;
use crate::until;

fn spawn(fake: &FakeProxy, directory: &std::path::Path, kill_at: Option<u64>, args: &[String]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_scalws-agent"));
    command.args(["--name", "replica-0", "--scalwsd", "/nonexistent/scalwsd", "--volume"]).arg(directory);
    command.arg("--admin").arg(fake.socket()).args(args).stderr(Stdio::null());
    if let Some(n) = kill_at {
        command.env("SCALWS_FAULT", format!("kill@{n}"));
    }
    command.kill_on_drop(true).spawn().unwrap()
}

#[tokio::test]
async fn an_agent_killed_before_any_effect_loses_nothing() {
    let (ca_pem, ca) = crate::fake_controller::ca();
    let mut kill_at = 0;
    loop {
        kill_at += 1;
        let addresses: SharedAddresses = Arc::new(Mutex::default());
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut fake = FakeProxy::new(dir.path());
        fake.start();
        let controller = Controller::start(&ca, &addresses, 1);
        let fleet = &controller.handler.fleet;
        let args = controller.agent_args(dir.path(), &ca_pem);
        let mut agent = spawn(&fake, dir.path(), Some(kill_at), &args);
        let secret = push::Secret::new(b"a private key".to_vec());
        let steps = [
            FleetChange {
                puts: vec![item("a", "1", &[]), item("b", "1", &[secret.digest()])],
                secrets: vec![(secret.digest(), secret.clone())],
                ..members("ns/svc:80/tcp", &["10.0.0.1:80"])
            },
            FleetChange {
                puts: vec![item("b", "2", &[])],
                removes: vec![Key::new("fragment", "a")],
                ..members("ns/svc:80/tcp", &["10.0.0.2:80"])
            },
        ];
        let mut killed = false;
        for (step, (keys, member)) in steps.into_iter().zip([(1, "10.0.0.1:80"), (0, "10.0.0.2:80")]) {
            let published = fleet.publish(step);
            let done = || {
                controller.applied(published.root)
                    && fake.scalwsd.lock().unwrap().root() == published.root
                    && Replay::of(&fake.volume().config).head.is_some_and(|head| head.root == published.root)
                    && fake.volume().keys.len() == keys
                    && fake.scalwsd.lock().unwrap().sets.values().any(|set| set.members.contains(&member.into()))
            };
            let what = format!("convergence after a crash before effect {kill_at}");
            loop {
                tokio::select! {
                    () = until(&what, done) => break,
                    crashed = agent.wait(), if !killed => {
                        assert!(crashed.unwrap().signal().is_some(), "the fault ended it");
                        killed = true;
                        agent = spawn(&fake, dir.path(), None, &args);
                    }
                }
            }
        }
        // The fault no longer triggers beyond the last effect.
        if !killed {
            break;
        }
    }
    assert!(kill_at > 15, "the script has more than {kill_at} effects");
}
