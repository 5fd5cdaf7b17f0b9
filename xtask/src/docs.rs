//! `cargo xtask docs`: regenerates or checks the generated reference pages.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::test::discovery;
use crate::test::runner::Runner;
use crate::{binaries, command, helm_values, log_events, repository};

/// The page about command lines.
const CLI_PAGE: &str = "docs/reference/cli.md";
/// The chart's copy of the definition of ProxyFleet.
const DEFINITION: &str = "charts/scalws-crds/templates/proxyfleets.yaml";
/// The page about log events.
const LOGS_PAGE: &str = "docs/reference/logs.md";
/// The page about the chart's values.
const VALUES_PAGE: &str = "docs/reference/helm-values.md";
/// The same tables, for `helm show readme`.
const CHART_README: &str = "charts/scalws/README.md";
/// The introduction of the CLI reference.
const CLI_HEAD: &str = "\
# Command-line reference

<!-- Generated from the `--help` output of each binary by `cargo xtask docs`. -->

[`scalwsctl`](#scalwsctl) is the command-line client. The Helm chart or `scalwsctl up` starts [`scalwsd`](#scalwsd),
[`scalws-controller`](#scalws-controller) and [`scalws-agent`](#scalws-agent). Every program accepts `--version`, and
every command `--help`. An option that several commands share is described under the first of them.
";

/// Returns the `--help` output at a fixed width.
fn help(binary: &Path, subcommand: &[&str]) -> Result<String> {
    let mut command = Command::new(binary);
    command.args(subcommand).arg("--help").env("COLUMNS", "100").env("NO_COLOR", "1");
    command::output(command)
}

/// The subcommands that a help text lists.
fn subcommands(help: &str) -> Vec<&str> {
    let list = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
    let named = list.filter(|line| line.starts_with("  ") && !line.starts_with("   "));
    named.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help").collect()
}

/// Maps the help text of an option to the first command that has it.
type Described = BTreeMap<String, String>;

fn starts_option(line: &str) -> bool {
    line.starts_with("  -") || line.starts_with("      --")
}

/// Returns the section of one command. Options that an earlier command described are only named.
fn section(title: &str, help: &str, described: &mut Described) -> String {
    let lines: Vec<&str> = help.lines().map(str::trim_end).filter(|line| !line.starts_with("  help  ")).collect();
    let mut text = String::new();
    let mut shared: BTreeMap<String, Vec<String>> = BTreeMap::new();
    // A block is an unindented line, such as `Options:`, and the lines below it.
    for block in lines.chunk_by(|_, next| next.is_empty() || next.starts_with(' ')) {
        if !block.get(1).is_some_and(|line| starts_option(line)) {
            text += &format!("{}\n", block.join("\n"));
            continue;
        }
        let mut kept: Vec<&str> = Vec::new();
        for option in block[1..].chunk_by(|_, next| !starts_option(next)) {
            let words: Vec<&str> = option.iter().flat_map(|line| line.split_whitespace()).collect();
            let name = words.iter().copied().find(|word| word.starts_with("--")).unwrap_or(words[0]);
            if name == "--help" || name == "--version" {
                continue;
            }
            let first = described.entry(words.join(" ")).or_insert_with(|| title.to_owned());
            if first.as_str() == title {
                kept.extend(option.iter().copied().filter(|line| !line.is_empty()));
            } else {
                shared.entry(first.clone()).or_default().push(format!("`{name}`"));
            }
        }
        if !kept.is_empty() {
            text += &format!("{}\n{}\n\n", block[0], kept.join("\n"));
        }
    }
    let mut out = format!("\n## {title}\n\n```text\n{}\n```\n", text.trim_end());
    for (command, names) in shared {
        out += &format!("\nShared with [`{command}`](#{}): {}.\n", command.replace(' ', "-"), names.join(", "));
    }
    out
}

/// Returns the sections of a command and of all its subcommands. `words` starts with the program.
fn sections(binary: &Path, words: &[&str], described: &mut Described) -> Result<String> {
    let text = help(binary, &words[1..])?;
    let mut out = section(&words.join(" "), &text, described);
    for subcommand in subcommands(&text) {
        out += &sections(binary, &[words, &[subcommand]].concat(), described)?;
    }
    Ok(out)
}

fn cli_page() -> Result<String> {
    let directory = binaries::build(binaries::Profile::Dev)?;
    let mut page = CLI_HEAD.to_owned();
    for program in binaries::NAMES {
        page += &sections(&directory.join(program), &[program], &mut Described::new())?;
    }
    Ok(page)
}

/// Returns the path and expected content of each page.
fn pages() -> Result<Vec<(PathBuf, String)>> {
    let cli_page = cli_page()?;
    // `cli_page` has built the binary.
    let mut crds = Command::new(repository::target().join("debug").join("scalwsctl"));
    crds.arg("crds");
    Ok(vec![
        (CLI_PAGE.into(), cli_page),
        (LOGS_PAGE.into(), log_events::page()?),
        (VALUES_PAGE.into(), helm_values::reference_page()?),
        (CHART_README.into(), helm_values::chart_readme()?),
        (DEFINITION.into(), command::output(crds)?),
    ])
}

pub(crate) fn run(check: bool) -> Result<()> {
    // The other pages are checked by tests named `docs_*`, which rewrite them on request.
    let mut tests = discovery::workspace_tests()?;
    tests.retain(|test| test.matches(&["::docs_", " docs_"]));
    let env: &[_] = if check { &[] } else { &[("UPDATE_DOCS", "1")] };
    Runner { jobs: 1, timeout: Duration::from_mins(5), env }.run(&tests)?;

    for (page, text) in pages()? {
        let path = repository::root().join(&page);
        if std::fs::read_to_string(&path).is_ok_and(|now| now == text) {
            eprintln!("{}: up to date", page.display());
            continue;
        }
        ensure!(!check, "{} is out of date; run `cargo xtask docs`", page.display());
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(&path, text).with_context(|| format!("writing {}", page.display()))?;
        eprintln!("{}: written", page.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Described, section, subcommands};

    const HELP: &str = "\
Serve a folder

Usage: scalwsctl <COMMAND>

Commands:
  up      Serve the manifests
  status  Show what is live, and a long line that goes
            on here
  help    Print this message

Options:
  -h, --help  Print help
";

    #[test]
    fn every_command_of_a_help_text_is_found_once() {
        assert_eq!(subcommands(HELP), ["up", "status"]);
        assert_eq!(subcommands("Usage: scalws-agent [OPTIONS]\n"), [] as [&str; 0]);
    }

    #[test]
    fn a_shared_option_is_described_once() {
        let help = "Options:\n  -a, --all\n          All\n\n  -h, --help\n          Help\n\nExample:\n  x --all\n";
        let mut described = Described::new();
        assert_eq!(
            section("x a", help, &mut described),
            "\n## x a\n\n```text\nOptions:\n  -a, --all\n          All\n\nExample:\n  x --all\n```\n"
        );
        assert_eq!(
            section("x b", help, &mut described),
            "\n## x b\n\n```text\nExample:\n  x --all\n```\n\nShared with [`x a`](#x-a): `--all`.\n"
        );
    }
}
