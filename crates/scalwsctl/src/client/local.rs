//! Connects to a local controller through a Unix socket, given directly or read from `up.json`.

use std::path::Path;

use tokio::net::UnixStream;

use super::{ClientError, Connection};
use crate::state::UpFile;

pub(super) async fn socket(path: &Path) -> Result<Connection, ClientError> {
    let stream = UnixStream::connect(path).await.map_err(|why| {
        ClientError::NotFound(format!("failed to connect to the controller socket {}: {why}", path.display()))
    })?;
    Connection::over(stream, "the controller".to_owned()).await
}

pub(super) async fn up(state: &Path) -> Result<Connection, ClientError> {
    let file = up_file(state)?;
    socket(&file.controller_socket).await.map_err(|error| {
        if is_running(file.pid) { ClientError::Transient(error.to_string()) } else { not_up(state, &error.to_string()) }
    })
}

pub(super) fn up_file(state: &Path) -> Result<UpFile, ClientError> {
    match UpFile::read(state) {
        Ok(Some(file)) => Ok(file),
        Ok(None) if !state.exists() => Err(not_up(state, "no such directory")),
        Ok(None) => Err(not_up(state, "up.json not found")),
        Err(error) => Err(not_up(state, &format!("failed to read up.json: {error}"))),
    }
}

fn not_up(state: &Path, why: &str) -> ClientError {
    ClientError::NotFound(format!("`scalwsctl up` is not running in {}: {why}", state.display()))
}

fn is_running(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(rustix::process::Pid::from_raw);
    pid.is_some_and(|pid| matches!(rustix::process::test_kill_process(pid), Ok(()) | Err(rustix::io::Errno::PERM)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stale_up_file_is_reported_as_not_running() {
        let state = tempfile::tempdir().unwrap();
        assert!(matches!(up(state.path()).await, Err(ClientError::NotFound(_))));
        let mut child = std::process::Command::new("true").spawn().unwrap();
        child.wait().unwrap();
        let file = UpFile {
            pid: child.id(),
            runtime_dir: "/nonexistent".into(),
            controller_socket: "/nonexistent/controller.sock".into(),
            replicas: 1,
            agents: vec!["proxy-0".into()],
            http: 1,
            https: 2,
        };
        file.write(state.path()).unwrap();
        assert!(matches!(up(state.path()).await, Err(ClientError::NotFound(_))));
        UpFile { pid: std::process::id(), ..file }.write(state.path()).unwrap();
        assert!(matches!(up(state.path()).await, Err(ClientError::Transient(_))));
    }
}
