//! This module uses strace(1) to record the file writes of a command and its descendants.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;
use testkit::until;

use crate::process::TIMEOUT;

/// The system calls that can write to a named file. Writing through mmap(2) also needs a writable open.
const CALLS: &str = "open,openat,openat2,creat,write,writev,pwrite64,pwritev,pwritev2,sendfile,copy_file_range,splice,chmod,fchmod,\
                     fchmodat,chown,fchown,lchown,fchownat,open_by_handle_at,io_uring_setup";
/// The longest string argument in bytes. A longer one is an error.
const LONGEST: &str = "4194304";

/// A trace in progress. It is kept on tmpfs because it can contain keys.
#[derive(Debug)]
pub struct Trace(TempDir);

/// An operation on a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// Opened for writing, with the creation mode if one was given.
    Open(Option<u32>),
    /// These bytes were written.
    Write(Vec<u8>),
    /// Its mode or owner was changed, by this call.
    Change(String),
}

impl Trace {
    /// Prepares a trace. If strace does not work, reports `what` as not run and returns `None`.
    pub fn new(what: &str) -> Result<Option<Trace>> {
        let trace = Trace(TempDir::with_prefix_in("trace-", "/dev/shm")?);
        let mut words = trace.within().into_iter();
        let tried = Command::new(words.next().context("empty command line")?).args(words).arg("true").output();
        let why = match tried {
            Err(error) => format!("strace: {error}"),
            Ok(output) if !output.status.success() => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Ok(_) => return Ok(Some(trace)),
        };
        testkit::not_run(what, &why);
        Ok(None)
    }

    /// Returns a prefix that traces a command and preserves its PID.
    pub fn within(&self) -> Vec<String> {
        let file = self.0.path().join("of").display().to_string();
        let options = format!("strace -D -ff --seccomp-bpf -y -xx -s {LONGEST} -e trace={CALLS} -o");
        options.split(' ').map(str::to_owned).chain([file]).collect()
    }

    /// Waits for all traced processes to exit and returns their file operations. An unsupported call is an error.
    pub fn end(self) -> Result<Vec<(PathBuf, Act)>> {
        let mut texts = Vec::new();
        until(TIMEOUT, "every traced process exits", || {
            texts.clear();
            for entry in fs::read_dir(self.0.path())? {
                texts.push(fs::read_to_string(entry?.path())?);
            }
            Ok(texts.iter().all(|text| text.lines().next_back().is_some_and(|line| line.starts_with("+++ "))))
        })?;
        let mut acts = Vec::new();
        for line in texts.iter().flat_map(|text| text.lines()).filter(|line| !line.starts_with(['+', '-'])) {
            acts.extend(read(line).with_context(|| line.chars().take(300).collect::<String>())?);
        }
        Ok(acts)
    }
}

fn read(line: &str) -> Result<Option<(PathBuf, Act)>> {
    let (call, rest) = line.split_once('(').context("no call")?;
    let unfinished = || Some((rest.strip_suffix(" <unfinished ...>")?, "?"));
    let (arguments, result) = rest.rsplit_once(" = ").or_else(unfinished).context("no result")?;
    // A result of `?` means that the process was killed during the call, which may have completed.
    if result.starts_with('-') || result.starts_with('?') && call.starts_with("open") {
        return Ok(None);
    }
    ensure!(!arguments.contains("\"..."), "a text is longer than {LONGEST} bytes");
    match act(line, call, arguments, result) {
        // The process died before strace read the arguments, so the call never ran.
        Err(_) if result.starts_with('?') => Ok(None),
        act => act,
    }
}

fn act(line: &str, call: &str, arguments: &str, result: &str) -> Result<Option<(PathBuf, Act)>> {
    match call {
        "open" | "openat" | "openat2" | "creat" => {
            let writes = ["O_WRONLY", "O_RDWR", "O_CREAT", "O_TRUNC"].iter().any(|flag| arguments.contains(flag));
            if !writes && call != "creat" {
                return Ok(None);
            }
            let last = arguments.trim_end_matches(')').rsplit(", ").next().unwrap_or_default();
            let mode = last.strip_prefix('0').and_then(|digits| u32::from_str_radix(digits, 8).ok());
            Ok(Some((path(result)?, Act::Open(mode))))
        }
        "write" | "writev" | "pwrite64" | "pwritev" | "pwritev2" => {
            let path = path(arguments)?;
            Ok(path.is_absolute().then(|| (path, Act::Write(texts(arguments)))))
        }
        "chmod" | "fchmod" | "fchmodat" | "chown" | "fchown" | "lchown" | "fchownat" => {
            let named = texts(arguments);
            let path = if named.is_empty() { path(arguments)? } else { as_path(&named) };
            Ok(Some((path, Act::Change(line.to_owned()))))
        }
        // No binary uses the other calls; parse them here if that changes.
        _ => bail!("unsupported system call"),
    }
}

/// Returns the path that `strace -y` prints after the first descriptor.
fn path(text: &str) -> Result<PathBuf> {
    let (_, rest) = text.split_once('<').context("no descriptor")?;
    Ok(as_path(&bytes(rest.split_once('>').context("unterminated path")?.0)))
}

fn as_path(bytes: &[u8]) -> PathBuf {
    Path::new(&*String::from_utf8_lossy(bytes)).to_owned()
}

/// Returns the concatenation of all string arguments.
fn texts(arguments: &str) -> Vec<u8> {
    arguments.split('"').skip(1).step_by(2).flat_map(bytes).collect()
}

/// `\x41\x42` as bytes.
fn bytes(text: &str) -> Vec<u8> {
    text.split("\\x").filter_map(|digits| u8::from_str_radix(digits, 16).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_a_trace_are_read() -> Result<()> {
        let read = |line: &str| read(line).map(|act| act.map(|(path, act)| (path.display().to_string(), act)));
        let of = |path: &str, act| Some((path.to_owned(), act));
        let made = r#"openat(AT_FDCWD<\x2f>, "\x61", O_WRONLY|O_CREAT|O_CLOEXEC, 0600) = 3<\x2f\x61>"#;
        assert_eq!(read(made)?, of("/a", Act::Open(Some(0o600))));
        assert_eq!(read(r#"openat(AT_FDCWD<\x2f>, "\x61", O_RDONLY) = 3<\x2f\x61>"#)?, None);
        assert_eq!(read(r#"open("\x61", O_RDWR) = -1 ENOENT (No such file or directory)"#)?, None);
        assert_eq!(read(r#"write(3<\x2f\x61>, "\x62\x0a", 2) = 2"#)?, of("/a", Act::Write(b"b\n".to_vec())));
        let two = r#"writev(3<\x2f\x61>, [{iov_base="\x62", iov_len=1}, {iov_base="\x63", iov_len=1}], 2) = 2"#;
        assert_eq!(read(two)?, of("/a", Act::Write(b"bc".to_vec())));
        assert_eq!(read(r#"write(1<\x70\x69\x70\x65\x3a\x5b\x37\x5d>, "\x62", 1) = 1"#)?, None);
        assert!(read(r#"write(3<\x2f\x61>, "\x62"..., 9) = 9"#).is_err());
        assert_eq!(read(r#"write(3<\x2f\x61>, "\x62", 1 <unfinished ...>"#)?, of("/a", Act::Write(b"b".to_vec())));
        for dead in ["???( <unfinished ...>", "syscall_0xffe0(0x1 <unfinished ...>", "write(4, 0x7ff8, 8) = ?"] {
            assert_eq!(read(dead)?, None, "{dead}");
        }
        assert!(read("write(4, 0x7ff8, 8) = 8").is_err(), "what was done has to be readable");
        assert!(read("io_uring_setup(8, {flags=0}) = 4<\\x61>").is_err());
        Ok(())
    }
}
