//! The real programs must accept every command and manifest of every guide.
//!
//! This catches a renamed flag, value or field. Whether the steps reach their goal is up to the tests that follow a
//! guide on a cluster, which name it as `GUIDE`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use e2e::cluster::release::charts;
use e2e::cluster::{ControlPlane, Settings, built, gateway_api_crds, helm, xtask};
pub(crate) use e2e::markdown;
use e2e::process::program;
use serde_json::Value;

/// Makes bash run no program, and write the words of each command to a new file in `calls` instead.
const RECORD: &str = r#"readonly PATH=/nonexistent calls=$PWD/calls
enable -n export kill
command_not_found_handle() { printf '%s\0' "$@" >"$calls/$BASHPID"; }
"#;

/// Returns the path and text of each guide.
fn guides() -> Result<Vec<(PathBuf, String)>> {
    let mut guides = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guides"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "md") {
            guides.push((path.file_name().context("no file name")?.into(), fs::read_to_string(path)?));
        }
    }
    Ok(guides)
}

/// Returns the words of each program that bash would run for `script`.
fn calls(script: &str) -> Result<Vec<Vec<String>>> {
    let directory = tempfile::tempdir()?;
    let calls = directory.path().join("calls");
    fs::create_dir(&calls)?;
    // A path would bypass the search for the program.
    let script = script.replace("examples/shop/bad-change.sh", "bad-change.sh");
    let script = script.replace("REGISTRY", "registry.test");
    let mut bash = Command::new("bash");
    bash.arg("-c").arg(format!("{RECORD}{script}\nwait")).current_dir(&directory).stdin(Stdio::null());
    let errors = bash.output()?.stderr;
    ensure!(errors.is_empty(), "{}", String::from_utf8_lossy(&errors));
    let words = |text: String| text.split_terminator('\0').map(str::to_owned).collect();
    fs::read_dir(calls)?.map(|entry| Ok(words(fs::read_to_string(entry?.path())?))).collect()
}

/// Fails if `program` rejects a subcommand or flag. With `--help` after them, it parses them and does nothing.
fn parses(program: &Path, arguments: &[&str]) -> Result<()> {
    let own = arguments.iter().take_while(|word| **word != "--");
    let output = Command::new(program).args(own).arg("--help").stdin(Stdio::null()).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Renders this clone's version of `chart`.
fn renders(chart: &str, flags: &[String]) -> Result<()> {
    let chart = charts(chart.rsplit('/').next().unwrap_or_default());
    let mut template = vec!["template", "scalws", &chart, "--kube-version=1.31.0"];
    template.push("--api-versions=gateway.networking.k8s.io/v1,gateway.networking.k8s.io/v1/GatewayClass");
    template.extend(flags.iter().map(String::as_str));
    helm(&template)?.map(drop).map_err(anyhow::Error::msg)
}

/// `values` has the flags for the guide's values files and earlier `--set` flags, which an upgrade may reuse.
fn check_command(words: &[&str], programs: &Path, values: &mut Vec<String>) -> Result<()> {
    match words {
        ["kubectl", "scalws", arguments @ ..] => parses(&program("scalwsctl")?, arguments),
        ["cargo", "xtask", arguments @ ..] => parses(&xtask()?, arguments),
        ["helm", "install" | "upgrade", _, chart, arguments @ ..] => {
            parses(&programs.join("helm"), &words[1..])?;
            if !arguments.contains(&"--reset-then-reuse-values") {
                values.clear();
            }
            for (at, word) in arguments.iter().enumerate() {
                if ["--set", "--set-string", "--set-json"].contains(word) {
                    values.push(arguments[at..at + 2].join("="));
                } else if word.starts_with("--set=") {
                    values.push((*word).to_owned());
                }
            }
            renders(chart, values)
        }
        [name @ ("helm" | "kubectl"), arguments @ ..] => parses(&programs.join(name), arguments),
        [name, arguments @ ..] if name.starts_with("scalws") => parses(&program(name)?, arguments),
        _ => Ok(()),
    }
}

/// Returns the number of commands in a guide, and an error for each command or values file that is rejected.
fn check(guide: &str, programs: &Path) -> Result<(usize, Vec<String>)> {
    let mut count = 0;
    let mut errors = Vec::new();
    let mut values = Vec::new();
    let directory = tempfile::tempdir()?;
    for (_, text) in markdown::blocks(guide).iter().filter(|(_, text)| text.starts_with("# values.yaml")) {
        let file = directory.path().join(values.len().to_string());
        fs::write(&file, text)?;
        values.push(format!("--values={}", file.display()));
        if let Err(error) = renders("scalws", &values) {
            errors.push(format!("{text}: {error}"));
        }
    }
    for script in markdown::commands(guide) {
        for call in calls(&script).context(script)? {
            count += 1;
            let words: Vec<_> = call.iter().map(String::as_str).collect();
            if let Err(error) = check_command(&words, programs, &mut values) {
                errors.push(format!("{}: {error}", call.join(" ")));
            }
        }
    }
    Ok((count, errors))
}

#[test]
fn every_command_and_chart_value_of_every_guide_is_accepted() -> Result<()> {
    let Some(programs) = built("current/bin").filter(|programs| programs.join("helm").is_file()) else {
        testkit::not_run("the commands of the guides", "missing: kubectl and helm; run `cargo xtask cluster build`");
        return Ok(());
    };
    let wrong = "```sh\nscalwsctl wait --typo\nkubectl get --typo | cargo xtask typo\nhelm install a scalws --set typo=1\n```\n\
                 ```console\n$ scalwsctl typo\n```\n```yaml\n# values.yaml\ntypo: 1\n```";
    let (_, errors) = check(wrong, &programs)?;
    ensure!(errors.len() == 6, "not every mistake was found: {errors:#?}");

    let mut problems = String::new();
    for (name, guide) in guides()? {
        let (count, errors) = check(&guide, &programs).with_context(|| name.display().to_string())?;
        eprintln!("{count:>3} commands in {}", name.display());
        problems.extend(errors.iter().map(|error| format!("{}: {error}\n", name.display())));
    }
    ensure!(problems.is_empty(), "{problems}");
    Ok(())
}

mod nightly {
    use super::*;

    #[test]
    fn the_api_server_accepts_every_manifest_of_every_guide() -> Result<()> {
        let what = "the manifests of the guides";
        let Some(crds) = gateway_api_crds(what, "v1.7.0/experimental") else { return Ok(()) };
        let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(()) };
        plane.install_crds(&crds)?;
        plane.define_fleets()?;
        for (name, guide) in guides()? {
            let blocks = markdown::blocks(&guide).into_iter();
            for (_, manifest) in blocks.filter(|(language, text)| *language == "yaml" && text.contains("apiVersion:")) {
                for mut object in serde_saphyr::from_multiple::<Value>(&manifest)? {
                    // These projects are not installed. The test of cert-manager checks the objects of its guide.
                    let version = object["apiVersion"].as_str().unwrap_or_default();
                    if ["fluxcd.io", "envoyproxy.io", "cert-manager.io"].iter().any(|group| version.contains(group)) {
                        continue;
                    }
                    object["metadata"]["namespace"] = "default".into();
                    let create = ["create", "--dry-run=server", "--validate=strict", "--filename=-"];
                    plane.kubectl_stdin(&object.to_string(), &create).with_context(|| name.display().to_string())?;
                }
            }
        }
        Ok(())
    }
}
