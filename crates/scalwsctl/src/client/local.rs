//! The way to a controller on this machine: the unix socket that is given, or that `up.json` names.

use std::path::Path;

use tokio::net::UnixStream;

use super::{ClientError, Connection};
use crate::state::UpFile;

pub(super) async fn socket(path: &Path) -> Result<Connection, ClientError> {
    let stream = UnixStream::connect(path).await.map_err(|why| {
        ClientError::Absent(format!("the controller's socket {} does not answer ({why})", path.display()))
    })?;
    Connection::over(stream, "the controller".to_owned()).await
}

pub(super) async fn up(state: &Path) -> Result<Connection, ClientError> {
    let file = up_file(state)?;
    socket(&file.controller_socket).await.map_err(|error| match is_running(file.pid) {
        // Killed and not yet restarted: the supervisor is alive, so it comes back.
        true => ClientError::Passing(error.to_string()),
        false => not_up(state, &error.to_string()),
    })
}

pub(super) fn up_file(state: &Path) -> Result<UpFile, ClientError> {
    match UpFile::read(state) {
        Ok(Some(file)) => Ok(file),
        Ok(None) if !state.exists() => Err(not_up(state, "there is no such directory")),
        Ok(None) => Err(not_up(state, "nothing runs there")),
        Err(error) => Err(not_up(state, &format!("up.json cannot be read: {error}"))),
    }
}

fn not_up(state: &Path, why: &str) -> ClientError {
    ClientError::Absent(format!("no live `scalwsctl up` on {}: {why}", state.display()))
}

fn is_running(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(rustix::process::Pid::from_raw);
    pid.is_some_and(|pid| matches!(rustix::process::test_kill_process(pid), Ok(()) | Err(rustix::io::Errno::PERM)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_directory_that_a_dead_up_left_behind_is_no_live_one() {
        let state = tempfile::tempdir().unwrap();
        assert!(matches!(up(state.path()).await, Err(ClientError::Absent(_))));
        let mut child = std::process::Command::new("true").spawn().unwrap();
        child.wait().unwrap();
        let file = UpFile {
            pid: child.id(),
            runtime_dir: "/nonexistent".into(),
            controller_socket: "/nonexistent/controller.sock".into(),
            replicas: 1,
            agents: vec!["replica-0".into()],
            http: 1,
            https: 2,
        };
        file.write(state.path()).unwrap();
        assert!(matches!(up(state.path()).await, Err(ClientError::Absent(_))));
        UpFile { pid: std::process::id(), ..file }.write(state.path()).unwrap();
        assert!(matches!(up(state.path()).await, Err(ClientError::Passing(_))));
    }
}
