//! `scalwsctl join-token` prints a token with which one agent enrolls.

use std::io::ErrorKind;
use std::time::SystemTime;

use anyhow::Context as _;
use pki::ca_dir::{self, CaDirError};
use pki::join_token::{Claims, JoinKey};
use pki::{AgentIdentity, FleetId};
use zeroize::Zeroizing;

use crate::cli::JoinTokenArguments;
use crate::exit_code::{FAILED, SUCCESS};
use crate::output::{print_error, print_out, sanitize};

/// Runs the command and returns its exit code.
pub(super) fn run(arguments: &JoinTokenArguments) -> u8 {
    match token(arguments, SystemTime::now()) {
        Ok(token) => {
            print_out(&token);
            SUCCESS
        }
        Err(error) => {
            print_error(&sanitize(&format!("{error:#}")));
            FAILED
        }
    }
}

fn token(arguments: &JoinTokenArguments, now: SystemTime) -> anyhow::Result<Zeroizing<String>> {
    let ca = ca_dir::read(&arguments.ca_dir).map_err(|error| {
        let missing = matches!(&error, CaDirError::Io { cause, .. } if cause.kind() == ErrorKind::NotFound);
        let error = anyhow::Error::from(error);
        if missing { error.context("no CA found (create one with `scalwsctl ca init DIR`)") } else { error }
    })?;
    let (namespace, name) = arguments.fleet.split_once('/').unwrap_or_default();
    let uid = arguments.uid.as_deref().unwrap_or(&arguments.pod);
    let agent = AgentIdentity::new(FleetId::new(namespace, name), &arguments.pod, uid)
        .ok()
        .filter(|agent| !agent.pod.is_empty())
        .with_context(|| {
            format!(
                "invalid pod {:?}, UID {uid:?} or fleet {namespace}/{name}: use up to 253 (namespace: 63) \
                 lowercase letters, digits, '-' and '.', starting and ending with a letter or digit",
                arguments.pod
            )
        })?;
    let end = now + arguments.valid;
    let not_after = end.duration_since(SystemTime::UNIX_EPOCH).context("the clock is before 1970")?.as_secs();
    Ok(JoinKey::of(&ca).issue(&Claims { agent, not_after })?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;
    use std::time::Duration;

    #[test]
    fn a_token_authenticates_the_pod_until_it_expires() {
        let dir = tempfile::tempdir().unwrap();
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let mut arguments = JoinTokenArguments {
            ca_dir: dir.path().to_owned(),
            pod: "proxy-0".to_owned(),
            uid: None,
            fleet: "scalws/default".to_owned(),
            valid: Duration::from_secs(60),
        };
        let message = format!("{:#}", token(&arguments, now).unwrap_err());
        assert!(message.contains("ca.crt") && message.contains("scalwsctl ca init"), "{message}");
        ca_dir::create(dir.path(), "test", SystemTime::now(), Duration::from_secs(3_600)).unwrap();
        let key = JoinKey::of(&ca_dir::read(dir.path()).unwrap());
        let agent = key.verify(&token(&arguments, now).unwrap(), 1_800_000_060).unwrap();
        assert_eq!(
            (&*agent.pod, &*agent.uid, agent.fleet.to_string()),
            ("proxy-0", "proxy-0", "scalws/default".to_owned())
        );
        assert!(key.verify(&token(&arguments, now).unwrap(), 1_800_000_061).is_err());
        arguments.uid = Some("7d1f".to_owned());
        assert_eq!(key.verify(&token(&arguments, now).unwrap(), 0).unwrap().uid, "7d1f");
        let key_file = dir.path().join("ca.key");
        std::fs::set_permissions(&key_file, std::fs::Permissions::from_mode(0o644)).unwrap();
        let message = format!("{:#}", token(&arguments, now).unwrap_err());
        assert!(
            message.contains("0644") && message.contains("chmod 600") && !message.contains("create one"),
            "{message}"
        );
        std::fs::set_permissions(&key_file, std::fs::Permissions::from_mode(0o600)).unwrap();
        arguments.pod = "No_Name".to_owned();
        assert!(format!("{:#}", token(&arguments, now).unwrap_err()).contains("No_Name"));
    }
}
