//! Defines the files in the state directory of `up`.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The default state directory.
pub const DEFAULT: &str = ".scalws";

/// The contents of `STATEDIR/up.json`, through which other commands find a running `up`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpFile {
    /// The process id of `up`.
    pub pid: u32,
    /// The private directory with sockets and volumes.
    pub runtime_dir: PathBuf,
    /// The unix socket of the controller's local API.
    pub controller_socket: PathBuf,
    /// The number of proxies.
    pub replicas: u16,
    /// The agent names.
    pub agents: Vec<String>,
    /// The port for HTTP.
    pub http: u16,
    /// The port for HTTPS.
    pub https: u16,
}

/// Returns the path of `up.json`.
pub fn up_file(state: &Path) -> PathBuf {
    state.join("up.json")
}

/// Returns the path of the lock file.
pub fn lock_file(state: &Path) -> PathBuf {
    state.join("lock")
}

impl UpFile {
    /// Reads the file, or returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the file is unreadable or malformed.
    pub fn read(state: &Path) -> io::Result<Option<UpFile>> {
        match fs::read(up_file(state)) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Replaces the file atomically.
    ///
    /// # Errors
    /// Fails if the state directory is not writable.
    pub fn write(&self, state: &Path) -> io::Result<()> {
        let part = state.join("up.json.part");
        let mut file = fs::File::create(&part)?;
        file.write_all(&serde_json::to_vec_pretty(self)?)?;
        file.write_all(b"\n")?;
        drop(file);
        fs::rename(part, up_file(state))
    }

    /// Removes the file if it exists.
    pub fn remove(state: &Path) {
        let _ = fs::remove_file(up_file(state));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_up_file_round_trips_and_is_removed() {
        let state = tempfile::tempdir().unwrap();
        assert_eq!(UpFile::read(state.path()).unwrap(), None);
        let file = UpFile {
            pid: 7,
            runtime_dir: "/dev/shm/scalws-1".into(),
            controller_socket: "/dev/shm/scalws-1/controller.sock".into(),
            replicas: 2,
            agents: vec!["proxy-0".into(), "proxy-1".into()],
            http: 80,
            https: 443,
        };
        file.write(state.path()).unwrap();
        assert_eq!(UpFile::read(state.path()).unwrap(), Some(file));
        UpFile::remove(state.path());
        assert_eq!(UpFile::read(state.path()).unwrap(), None);
        fs::write(up_file(state.path()), "{").unwrap();
        assert!(UpFile::read(state.path()).is_err());
    }
}
