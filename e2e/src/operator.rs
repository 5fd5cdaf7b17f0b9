//! Somebody at a desk with `scalwsctl`: a home and a kubeconfig of their own, and a real terminal (tmux) for `top`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use testkit::{not_run, until};

use crate::process::{program, stderr};
use crate::secrets::{Artifact, files};

/// Within this the terminal shows what happened, on a slow machine.
const SHOWN: Duration = Duration::from_secs(90);

/// One of them.
#[derive(Debug)]
pub struct Operator {
    home: TempDir,
    kubeconfig: Option<PathBuf>,
}

impl Operator {
    /// With this in `KUBECONFIG`, and without whatever cluster this machine knows.
    ///
    /// # Errors
    /// When no folder can be made.
    pub fn new(kubeconfig: Option<PathBuf>) -> Result<Operator> {
        Ok(Operator { home: tempfile::tempdir()?, kubeconfig })
    }

    /// The folder in which commands run.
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

    /// `scalwsctl` with these words, not yet started.
    ///
    /// # Errors
    /// When it is not built.
    pub fn command(&self, line: &str) -> Result<Command> {
        let mut command = self.isolated(&program("scalwsctl")?);
        command.args(line.split(' '));
        Ok(command)
    }

    /// Runs `scalwsctl` with these words, prints all that it said, and gives its stdout.
    ///
    /// # Errors
    /// When it has another exit code, does not say all that is `wanted`, or writes a control character.
    pub fn run(&self, line: &str, code: i32, wanted: &[&str]) -> Result<String> {
        let output = self.command(line)?.output()?;
        let (errors, answer) = (stderr(&output), String::from_utf8(output.stdout)?);
        let message = format!("{}\n{answer}", errors.trim_end());
        eprintln!("$ scalwsctl {line}\n{}", message.split_inclusive('\n').take(40).collect::<String>());
        ensure!(output.status.code() == Some(code), "`{line}` ends with {}, not {code}:\n{message}", output.status);
        ensure!(!message.contains(|c: char| c.is_control() && c != '\n'), "`{line}` steers the terminal: {message:?}");
        for wanted in wanted {
            ensure!(message.contains(wanted), "`{line}` does not say {wanted:?}:\n{message}");
        }
        Ok(answer)
    }

    /// Runs a `dump`, and gives the files that tar(1) finds in it.
    ///
    /// # Errors
    /// When it fails, or no file with a `wanted` end of its name has the text that goes with it.
    pub fn dump(&self, line: &str, wanted: &[(&str, &str)]) -> Result<Vec<Artifact>> {
        let bundle = self.home().join(self.run(line, 0, &[])?.trim_end());
        let folder = tempfile::tempdir()?;
        let unpacked = Command::new("tar").arg("-xzf").arg(&bundle).current_dir(&folder).output()?;
        ensure!(unpacked.status.success(), "tar: {}", stderr(&unpacked));
        std::fs::remove_file(bundle)?;
        let seen = files(folder.path())?;
        for (end, text) in wanted {
            let named = seen.iter().filter(|(name, _)| name.ends_with(end));
            let texts: Vec<_> = named.map(|(_, bytes)| String::from_utf8_lossy(bytes)).collect();
            ensure!(texts.iter().any(|one| one.contains(text)), "no {end} of the dump has {text:?}: {texts:?}");
        }
        Ok(seen)
    }

    /// Starts `scalwsctl` with these words in a terminal. None where there is no tmux, which is said.
    ///
    /// # Errors
    /// When tmux does not start.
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

/// A terminal with one command in it. Dropping it ends both.
#[derive(Debug)]
pub struct Terminal<'a>(&'a Operator);

impl Terminal<'_> {
    fn tmux(&self, arguments: &[&str]) -> Result<String> {
        let output = self.0.isolated(Path::new("tmux")).args(["-S", "tmux.sock"]).args(arguments).output()?;
        ensure!(output.status.success(), "tmux {arguments:?}: {}", stderr(&output));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Waits until all of this is on the screen at once, and prints the screen.
    ///
    /// # Errors
    /// When it is not in time, with the screen.
    pub fn shows(&self, wanted: &[&str]) -> Result<()> {
        let mut screen = String::new();
        let shown = until(SHOWN, &format!("the terminal shows {wanted:?}"), || {
            // sleep: each look starts a process, and the screen changes once a second.
            std::thread::sleep(Duration::from_millis(100));
            screen = self.tmux(&["capture-pane", "-p"])?;
            Ok(wanted.iter().all(|wanted| screen.contains(wanted)))
        });
        eprintln!("{}", screen.trim_end());
        shown.context(screen)
    }

    /// Presses `q`.
    ///
    /// # Errors
    /// When the command does not end with 0, or does not give the screen back.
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
