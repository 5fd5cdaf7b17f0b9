//! This module runs `scalwsctl` as a user would, with a private home directory and optionally in a terminal.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testkit::{not_run, until};

use crate::process::{program, stderr};
use crate::secrets::{Artifact, files};

const SHOWN: Duration = Duration::from_secs(90);

/// A user of `scalwsctl`.
#[derive(Debug)]
pub struct Operator {
    home: TempDir,
    kubeconfig: Option<PathBuf>,
}

impl Operator {
    /// Creates a user who sees only `kubeconfig`, never the host's.
    pub fn new(kubeconfig: Option<PathBuf>) -> Result<Operator> {
        Ok(Operator { home: tempfile::tempdir()?, kubeconfig })
    }

    /// Returns the home and working directory.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    fn isolated(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.home()).stdin(Stdio::null()).env_clear().env("HOME", self.home());
        command.envs(std::env::var_os("PATH").map(|path| ("PATH", path))).env("LANG", "C.UTF-8");
        command.envs(self.kubeconfig.iter().map(|file| ("KUBECONFIG", file)));
        command
    }

    /// Returns a `scalwsctl` command with the space-separated arguments in `line`.
    pub fn command(&self, line: &str) -> Result<Command> {
        let mut command = self.isolated(&program("scalwsctl")?);
        command.args(line.split(' '));
        Ok(command)
    }

    /// Runs `scalwsctl` and returns its stdout. Fails unless it exits with `code`, prints every `wanted` text and
    /// prints no control character.
    pub fn run(&self, line: &str, code: i32, wanted: &[&str]) -> Result<String> {
        let output = self.command(line)?.output()?;
        let (errors, response) = (stderr(&output), String::from_utf8(output.stdout)?);
        let message = format!("{}\n{response}", errors.trim_end());
        eprintln!("$ scalwsctl {line}\n{}", message.split_inclusive('\n').take(40).collect::<String>());
        ensure!(
            output.status.code() == Some(code),
            "`{line}` exited with {}, expected {code}:\n{message}",
            output.status
        );
        ensure!(!message.contains(|c: char| c.is_control() && c != '\n'), "`{line}` steers the terminal: {message:?}");
        for wanted in wanted {
            ensure!(message.contains(wanted), "`{line}` did not print {wanted:?}:\n{message}");
        }
        Ok(response)
    }

    /// Runs a `dump` command and returns the archive's files. `wanted` pairs a file name suffix with required text.
    pub fn dump(&self, line: &str, wanted: &[(&str, &str)]) -> Result<Vec<Artifact>> {
        let bundle = self.home().join(self.run(line, 0, &[])?.trim_end());
        let dir = tempfile::tempdir()?;
        let unpacked = Command::new("tar").arg("-xzf").arg(&bundle).current_dir(&dir).output()?;
        ensure!(unpacked.status.success(), "tar: {}", stderr(&unpacked));
        std::fs::remove_file(bundle)?;
        let seen = files(dir.path())?;
        for (end, text) in wanted {
            let named = seen.iter().filter(|(name, _)| name.ends_with(end));
            let texts: Vec<_> = named.map(|(_, bytes)| String::from_utf8_lossy(bytes)).collect();
            ensure!(texts.iter().any(|one| one.contains(text)), "no {end} of the dump has {text:?}: {texts:?}");
        }
        Ok(seen)
    }

    /// Starts `scalwsctl` in tmux. Without tmux, reports the test as not run and returns `None`.
    pub fn open_terminal(&self, line: &str) -> Result<Option<Terminal<'_>>> {
        if Command::new("tmux").arg("-V").output().is_err() {
            not_run(&format!("`scalwsctl {line}` in a terminal"), "it needs tmux");
            return Ok(None);
        }
        let terminal = Terminal(self);
        let script = format!("'{}' {line}; echo ended with $?; read line", program("scalwsctl")?.display());
        terminal.tmux(&["new-session", "-d", "-x", "100", "-y", "24", "sh", "-c", &script])?;
        Ok(Some(terminal))
    }
}

/// A tmux session, killed on drop.
#[derive(Debug)]
pub struct Terminal<'a>(&'a Operator);

impl Terminal<'_> {
    fn tmux(&self, arguments: &[&str]) -> Result<String> {
        let output = self.0.isolated(Path::new("tmux")).args(["-S", "tmux.sock"]).args(arguments).output()?;
        ensure!(output.status.success(), "tmux {arguments:?}: {}", stderr(&output));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Waits until the screen shows every `wanted` text, and prints it.
    pub fn shows(&self, wanted: &[&str]) -> Result<()> {
        let mut screen = String::new();
        let shown = until(SHOWN, &format!("the terminal shows {wanted:?}"), || {
            // sleep: each poll spawns a process, and the screen changes once per second.
            std::thread::sleep(Duration::from_millis(100));
            screen = self.tmux(&["capture-pane", "-p"])?;
            Ok(wanted.iter().all(|wanted| screen.contains(wanted)))
        });
        eprintln!("{}", screen.trim_end());
        shown.context(screen)
    }

    /// Presses `q`, and checks that the command succeeds and restores the terminal.
    pub fn quit(self) -> Result<()> {
        self.tmux(&["send-keys", "q"])?;
        self.shows(&["ended with 0"])?;
        let modes = self.tmux(&["display-message", "-p", "#{alternate_on} #{cursor_flag}"])?;
        ensure!(modes.trim() == "0 1", "the screen or the cursor is not given back: {modes}");
        Ok(())
    }
}

impl Drop for Terminal<'_> {
    fn drop(&mut self) {
        let _ = self.tmux(&["kill-server"]);
    }
}
