//! Provides the CA, join tokens and ports with which local agents enroll at a local controller (ADR 0007).

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use pki::join_token::{Claims, JoinKey};
use pki::{AgentIdentity, Ca, FleetId, ca_dir};
use tokio::net::TcpSocket;
use zeroize::Zeroizing;

/// Longer than any run, so the CA never needs rotation.
const CA_LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// A CA directory and two loopback ports that stay the same across restarts of the controller.
#[derive(Debug)]
pub struct Enrollment {
    /// The CA that signs certificates and join tokens.
    pub ca: Ca,
    /// The directory that holds the CA and the token files.
    pub directory: PathBuf,
    /// The controller's enrollment address.
    pub enroll: SocketAddr,
    /// The controller's push address.
    pub push: SocketAddr,
    _reserved: [TcpSocket; 2],
}

impl Enrollment {
    /// Creates a CA in `directory`, which should be memory-backed, and reserves the ports.
    ///
    /// # Errors
    /// Fails if the directory cannot be written or no port is free.
    pub fn create(directory: &Path) -> Result<Enrollment> {
        ca_dir::create(directory, "ScalWS local CA", SystemTime::now(), CA_LIFETIME)?;
        let ca = ca_dir::read(directory)?;
        let reserved = [reserve_port()?, reserve_port()?];
        let enroll = reserved[0].local_addr()?;
        let push = reserved[1].local_addr()?;
        Ok(Enrollment { ca, directory: directory.to_owned(), enroll, push, _reserved: reserved })
    }

    /// Returns a join token for an agent of the default fleet. It does not expire, because the CA is discarded after
    /// one run.
    ///
    /// # Errors
    /// Fails if `agent` is not a valid pod name.
    pub fn token(&self, agent: &str) -> Result<Zeroizing<String>> {
        let agent = AgentIdentity::new(FleetId::new("scalws", "default"), agent, agent)?;
        Ok(JoinKey::of(&self.ca).issue(&Claims { agent, not_after: u64::MAX })?)
    }

    /// Writes the token file that [`Enrollment::agent_args`] names, with mode 0600.
    ///
    /// # Errors
    /// Fails if the file exists or cannot be written.
    pub fn write_token(&self, agent: &str) -> Result<()> {
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.token_file(agent))?;
        Ok(file.write_all(self.token(agent)?.as_bytes())?)
    }

    /// Returns the enrollment flags for `scalws-controller`.
    pub fn controller_args(&self) -> Vec<OsString> {
        let mut args = self.address_args("--listen");
        args.extend(["--leader-elect=false".into(), "--ca-dir".into(), self.directory.clone().into()]);
        args
    }

    /// Returns the enrollment flags for `scalws-agent`.
    pub fn agent_args(&self, agent: &str) -> Vec<OsString> {
        let mut args = self.address_args("--controller");
        args.extend(["--ca-file".into(), self.directory.join(ca_dir::CERTIFICATE).into()]);
        args.extend(["--token".into(), self.token_file(agent).into()]);
        args
    }

    fn address_args(&self, host_flag: &str) -> Vec<OsString> {
        vec![
            format!("{host_flag}={}", self.push.ip()).into(),
            format!("--enroll-port={}", self.enroll.port()).into(),
            format!("--push-port={}", self.push.port()).into(),
        ]
    }

    fn token_file(&self, agent: &str) -> PathBuf {
        self.directory.join(format!("{agent}.token"))
    }
}

/// Binds a port without listening. The kernel no longer assigns it to other sockets, but the controller can still
/// listen on it (`SO_REUSEADDR`, socket(7)).
fn reserve_port() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    #[test]
    fn a_token_is_private_and_valid_for_the_whole_run_but_no_other() {
        let temp = tempfile::tempdir().unwrap();
        let [this, next] = ["a", "b"].map(|run| Enrollment::create(&temp.path().join(run)).unwrap());
        this.write_token("proxy-0").unwrap();
        let file = this.token_file("proxy-0");
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
        let token = std::fs::read_to_string(file).unwrap();
        assert_eq!(JoinKey::of(&this.ca).verify(&token, u64::MAX).unwrap().pod, "proxy-0");
        assert!(JoinKey::of(&next.ca).verify(&token, 0).is_err());
        let visible = format!("{this:?} {:?} {:?}", this.agent_args("proxy-0"), this.controller_args());
        assert!(!visible.contains(&token) && !visible.contains("PRIVATE KEY"), "{visible}");
    }
}
