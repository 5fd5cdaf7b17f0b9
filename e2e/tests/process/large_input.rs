//! These tests check the memory and the progress line of `lint` and `migrate`.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use e2e::process::{program, stderr};
use testkit::not_run;

const INGRESS: &str = "{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: {ingressClassName: \
    nginx, rules: [{host: a.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}";

#[test]
fn a_list_is_never_in_memory_as_one_tree() -> Result<()> {
    // As a tree, each small mapping takes over 600 bytes, and all of them over 20 MiB.
    let spec = format!("[{}]", "{a: {a: {a: {a: {a: 1}}}}}, ".repeat(20));
    let mut list = format!("items:\n- {INGRESS}\n");
    for number in 0..400 {
        list += &format!("- {{apiVersion: apps/v1, kind: Deployment, metadata: {{name: d{number}}}, spec: {spec}}}\n");
    }
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("dump.yaml"), list + "kind: List\n")?;

    for command in ["lint", "migrate"] {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("ulimit -d 16000 && exec \"$0\" {command} dump.yaml")]).arg(program("scalwsctl")?);
        let output = shell.current_dir(&directory).output()?;
        ensure!(output.status.success(), "{command}: {}: {}", output.status, stderr(&output));
    }
    Ok(())
}

#[test]
fn progress_is_shown_only_on_a_terminal_and_is_erased() -> Result<()> {
    const ERASE: &str = "\r\x1b[K";

    if Command::new("script").arg("--version").output().is_err() {
        not_run("the progress line", "it needs `script` of util-linux");
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("web.yaml"), INGRESS)?;

    for arguments in ["lint web.yaml", "migrate web.yaml", "migrate web.yaml --to gateway --write out"] {
        let in_terminal = |redirections: &str| -> Result<String> {
            let line = format!("rm -rf out; '{}' {arguments} {redirections}", program("scalwsctl")?.display());
            let mut script = Command::new("script");
            script.args(["-q", "-c", &line, "/dev/null"]).current_dir(&directory);
            Ok(String::from_utf8(script.env("TERM", "xterm").env("SHELL", "/bin/sh").output()?.stdout)?)
        };

        let report = in_terminal("2>errors")?;
        assert_eq!(fs::read_to_string(directory.path().join("errors"))?, "", "{arguments}");

        let screen = in_terminal("")?;
        let (progress, rest) = screen.rsplit_once(ERASE).unwrap_or_default();
        assert!(progress.contains("translating") && !progress.contains('\n'), "{arguments}: {screen:?}");
        assert_eq!(rest, report, "{arguments}");
    }
    Ok(())
}
