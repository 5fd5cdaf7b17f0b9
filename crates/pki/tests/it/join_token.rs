//! Tests join tokens and the CA directory.

use std::os::unix::fs::PermissionsExt as _;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use pki::ca_dir::{self, CaDirError};
use pki::join_token::{Claims, JoinError, JoinKey};
use pki::{AgentIdentity, Ca, FleetId};
use proptest::prelude::*;

fn ca() -> Ca {
    let generated = Ca::generate("test", SystemTime::now(), Duration::from_secs(3_600)).unwrap();
    Ca::from_pem(&generated.certificate_pem, &generated.key_pem).unwrap()
}

/// Shared by all cases, because generating a CA is slow.
static KEY: LazyLock<JoinKey> = LazyLock::new(|| JoinKey::of(&ca()));
static OTHER: LazyLock<JoinKey> = LazyLock::new(|| JoinKey::of(&ca()));

fn agents() -> impl Strategy<Value = AgentIdentity> {
    let word = |max_len: usize| {
        let pattern = format!("[a-z0-9]([a-z0-9.-]{{0,{}}}[a-z0-9])?", max_len - 2);
        proptest::string::string_regex(&pattern).unwrap()
    };
    (word(63), word(253), word(253), word(253)).prop_map(|(namespace, name, pod, uid)| {
        AgentIdentity::new(FleetId::new(&namespace, &name), &pod, &uid).unwrap()
    })
}

proptest! {
    #[test]
    fn a_token_is_valid_until_it_expires_and_only_for_its_ca(
        agent in agents(),
        not_after in 1..u64::MAX,
        away in any::<u64>(),
    ) {
        let token = KEY.issue(&Claims { agent: agent.clone(), not_after }).unwrap();
        let before = not_after - away % not_after;
        prop_assert_eq!(KEY.verify(&token, before), Ok(agent.clone()));
        prop_assert_eq!(KEY.verify(&token, not_after), Ok(agent));
        prop_assert_eq!(KEY.verify(&token, not_after + 1), Err(JoinError::Expired));
        prop_assert_eq!(OTHER.verify(&token, before), Err(JoinError::Foreign));
    }

    #[test]
    fn a_modified_token_is_rejected(agent in agents(), at in any::<usize>(), to in any::<u8>()) {
        let token = KEY.issue(&Claims { agent, not_after: 1_000 }).unwrap();
        let at = at % token.len();
        let mut changed = token.as_bytes().to_vec();
        changed[at] = to;
        if let Ok(changed) = String::from_utf8(changed) && changed != *token {
            prop_assert!(KEY.verify(&changed, 1).is_err(), "byte {} changed", at);
        }
        let mut longer = token.as_bytes().to_vec();
        longer.insert(at, to);
        if let Ok(longer) = String::from_utf8(longer) {
            prop_assert!(KEY.verify(&longer, 1).is_err(), "byte {} added", at);
        }
        let mut shorter = token.to_string();
        shorter.remove(at);
        prop_assert!(KEY.verify(&shorter, 1).is_err(), "byte {} taken", at);
        prop_assert!(KEY.verify(&token[..at], 1).is_err(), "cut at {}", at);
    }

    #[test]
    fn arbitrary_text_is_rejected_without_a_panic(text in ".{0,3000}", form in "[A-Za-z0-9_-]{0,80}\\.[A-Za-z0-9_-]{43}") {
        prop_assert!(KEY.verify(&text, 0).is_err());
        prop_assert!(KEY.verify(&form, 0).is_err());
    }
}

#[test]
fn no_token_is_issued_for_an_invalid_identity() {
    let good = AgentIdentity::new(FleetId::new("scalws", "default"), "replica-0", "uid-0").unwrap();
    let refused = |agent| KEY.issue(&Claims { agent, not_after: 1 }).err();
    assert_eq!(refused(AgentIdentity { pod: String::new(), ..good.clone() }), Some(JoinError::Name));
    assert_eq!(refused(AgentIdentity { uid: "a/b".to_owned(), ..good.clone() }), Some(JoinError::Name));
    assert_eq!(refused(AgentIdentity { fleet: FleetId::new("A", "b"), ..good }), Some(JoinError::Name));
}

#[test]
fn errors_do_not_include_the_token() {
    let agent = AgentIdentity::new(FleetId::new("scalws", "default"), "replica-0", "uid-0").unwrap();
    let token = KEY.issue(&Claims { agent, not_after: 5 }).unwrap();
    assert_eq!(KEY.verify(&token, 6).unwrap_err().to_string(), "the join token has expired");
    assert_eq!(OTHER.verify(&token, 1).unwrap_err().to_string(), "the join token was not issued by this CA");
    assert_eq!(KEY.verify("x", 1).unwrap_err().to_string(), "not a join token");
    assert_eq!(format!("{:?}", *KEY), "JoinKey");
}

#[test]
fn a_ca_directory_is_private_reusable_and_never_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let directory = dir.path().join("new/ca");
    let make = || ca_dir::create(&directory, "test", SystemTime::now(), Duration::from_secs(3_600));
    make().unwrap();
    let mode = |path: &std::path::Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let (certificate, key) = (directory.join("ca.crt"), directory.join("ca.key"));
    assert_eq!((mode(&directory), mode(&certificate), mode(&key)), (0o700, 0o600, 0o600));

    // Two controllers with the same directory accept each other's tokens.
    let (one, other) = (ca_dir::read(&directory).unwrap(), ca_dir::read(&directory).unwrap());
    let agent = AgentIdentity::new(FleetId::new("scalws", "default"), "replica-0", "uid-0").unwrap();
    let token = JoinKey::of(&one).issue(&Claims { agent: agent.clone(), not_after: 5 }).unwrap();
    assert_eq!(JoinKey::of(&other).verify(&token, 5), Ok(agent));

    // Neither file is overwritten, and no partial CA remains.
    let before = std::fs::read(&key).unwrap();
    assert!(matches!(make(), Err(CaDirError::Exists { path }) if path == certificate));
    std::fs::rename(&certificate, directory.join("old.crt")).unwrap();
    assert!(matches!(make(), Err(CaDirError::Exists { path }) if path == key));
    assert!(!certificate.exists(), "a certificate without its key stayed behind");
    assert_eq!(std::fs::read(&key).unwrap(), before, "the key was touched");
    std::fs::rename(directory.join("old.crt"), &certificate).unwrap();

    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
    let message = ca_dir::read(&directory).unwrap_err().to_string();
    assert!(message.contains("0644") && message.contains(&format!("chmod 600 {}", key.display())), "{message}");
    std::fs::remove_file(&key).unwrap();
    let message = ca_dir::read(&directory).unwrap_err().to_string();
    assert!(message.contains("ca.key"), "{message}");
}
