//! `cargo xtask up`: builds the binaries and replaces this process with `scalwsctl up`.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;

use crate::{binaries, command, repository};

/// The directory that `up` serves by default, relative to the repository root.
const DEFAULT_DIR: &str = "examples/shop";

#[derive(Args)]
pub(crate) struct Options {
    /// Use optimized binaries instead of those that the tests use
    #[arg(long)]
    release: bool,
    /// A directory of manifests (default: examples/shop), then flags for `scalwsctl up`. --echo is implied unless
    /// --no-echo is set
    #[arg(value_name = "DIR] [FLAGS", trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

/// Returns the arguments of `scalwsctl up`, adding the default directory and `--echo`.
fn arguments(user: &[String], default_dir: &str) -> Vec<String> {
    let (dir, flags) = match user.split_first() {
        Some((first, rest)) if !first.starts_with('-') => (first.as_str(), rest),
        _ => (default_dir, user),
    };
    let mut out = vec!["up".to_owned(), dir.to_owned()];
    if !flags.iter().any(|flag| flag == "--echo" || flag == "--no-echo") {
        out.push("--echo".to_owned());
    }
    out.extend(flags.iter().filter(|flag| *flag != "--no-echo" && *flag != "--release").cloned());
    out
}

pub(crate) fn run(options: &Options) -> Result<()> {
    // Everything after the directory is collected into `args`, also our own flag.
    let release = options.release || options.args.iter().any(|arg| arg == "--release");
    let profile = if release { binaries::Profile::Release } else { binaries::Profile::Dev };
    let binary = binaries::build(profile)?.join("scalwsctl");
    // Paths are relative to the user's working directory, which may not be the root.
    let shop = repository::root().join(DEFAULT_DIR);
    let default_dir = if Path::new(DEFAULT_DIR).is_dir() { DEFAULT_DIR.into() } else { shop.to_string_lossy() };
    let mut up = Command::new(&binary);
    up.args(arguments(&options.args, &default_dir));
    eprintln!("$ {}", command::show(&up));
    Err(up.exec()).with_context(|| format!("starting {}", binary.display()))
}

#[cfg(test)]
mod tests {
    use super::arguments;

    fn check(user: &str, want: &str) {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(arguments(&words(user), "examples/shop"), words(want));
    }

    #[test]
    fn without_arguments_the_shop_is_served_with_echo() {
        check("", "up examples/shop --echo");
    }

    #[test]
    fn flags_go_through_and_echo_is_given_once() {
        check("my/dir --http 80 --https=443", "up my/dir --echo --http 80 --https=443");
        check("my/dir --echo --release", "up my/dir --echo");
    }

    #[test]
    fn flags_alone_keep_the_default_directory() {
        check("--no-echo --replicas 3", "up examples/shop --replicas 3");
    }
}
