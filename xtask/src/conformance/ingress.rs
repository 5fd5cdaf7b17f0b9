//! Runs the Ingress suite, kubernetes-sigs/ingress-controller-conformance, against the shared fleet.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{Cluster, NAMESPACE, suite};
use crate::command;

/// The environment variable that names the directory of the suite's program and its `features`.
const VARIABLE: &str = "SCALWS_INGRESS_SUITE";
const PROGRAM: &str = "ingress-controller-conformance";
/// The image that the suite's Deployments use. The backend of the Gateway API suite has the same interface.
const ECHO_IMAGE: &str =
    "k8s.gcr.io/ingressconformance/echoserver@sha256:9b34b17f391f87fb2155f01da2f2f90b7a4a5c1110ed84cb5379faa4f570dc52";
/// The number of scenarios at commit f91a799.
const SCENARIOS: usize = 30;

/// Returns the directory of the suite.
pub(super) fn directory() -> Result<PathBuf> {
    let directory = std::env::var_os(VARIABLE).and_then(|path| fs::canonicalize(path).ok());
    directory
        .filter(|directory| directory.join(PROGRAM).is_file())
        .with_context(|| format!("missing: {PROGRAM}; set {VARIABLE} to the directory that has it and its `features`"))
}

/// Starts a shared proxy, runs the suite and prints the result of each scenario.
pub(super) fn test(cluster: &Cluster, directory: &Path, flags: &[String], output: &Path) -> Result<()> {
    // The node keeps the images of an earlier run.
    let mut tag = cluster.command("ctr", &["--namespace=k8s.io", "images", "tag", "--force"]);
    tag.args([suite::ECHO_IMAGES[1], ECHO_IMAGE]).env("NET_ONLY", "0");
    command::output(tag)?;
    let scale = ["upgrade", "scalws", "charts/scalws", NAMESPACE, "--reuse-values", "--set=fleet.replicas=1", "--wait"];
    command::output(cluster.command("helm", &scale))?;

    let reports = output.join("ingress");
    let _ = fs::remove_dir_all(&reports);
    fs::create_dir_all(&reports)?;
    // One scenario expects no address, and so waits for the whole time.
    let fixed = ["-ingress-class=scalws", "-format=cucumber", "-wait-time-for-ingress-status=1m"];
    let mut command = cluster.command(directory.join(PROGRAM), &fixed);
    command.current_dir(directory).arg("-output-directory").arg(&reports).args(flags);
    eprintln!("running the Ingress suite, which takes about 15 minutes");
    let log = File::create(output.join("suite.log"))?;
    command.stdout(log.try_clone()?).stderr(log);
    let status = run_releasing_hosts(cluster, command)?;

    let mut results = Vec::new();
    for entry in fs::read_dir(&reports)? {
        let path = entry?.path();
        let report = serde_json::from_slice(&fs::read(&path)?).with_context(|| path.display().to_string())?;
        results.extend(scenarios(&report));
    }
    for (name, failure) in &results {
        match failure {
            None => eprintln!("PASS {name}"),
            Some(failure) => eprintln!("FAIL {name}: {failure}"),
        }
    }
    let passed = results.iter().filter(|(_, failure)| failure.is_none()).count();
    eprintln!("\n{passed} scenarios passed, {} did not", results.len() - passed);
    ensure!(status.success(), "the suite failed ({status}); see suite.log");
    ensure!(passed == results.len() && passed >= SCENARIOS, "expected all {SCENARIOS} scenarios to pass");
    Ok(())
}

/// Runs the suite, and deletes the Ingresses of each namespace as soon as it terminates.
///
/// A scenario reuses the hosts of the previous one from a new namespace, without waiting for the old one to disappear.
/// Kubernetes deletes the pods first, so for some seconds the old Ingress would still own the hosts, and return 503.
fn run_releasing_hosts(cluster: &Cluster, mut suite: Command) -> Result<ExitStatus> {
    let mut watch = cluster.command("kubectl", &["get", "namespaces", "--watch-only", "--no-headers"]);
    let mut watch = watch.stdout(Stdio::piped()).spawn().context("starting kubectl")?;
    let changes = BufReader::new(watch.stdout.take().context("kubectl has no output")?);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for line in changes.lines().map_while(Result::ok) {
                let [name, "Terminating", ..] = line.split_whitespace().collect::<Vec<_>>()[..] else { continue };
                let delete = cluster.command("kubectl", &["delete", "ingresses", "--all", "--namespace", name]);
                if let Err(error) = command::output(delete) {
                    eprintln!("failed to delete the Ingresses of {name}: {error:#}");
                }
            }
        });
        let status = suite.status().context("starting the suite");
        watch.kill()?;
        watch.wait()?;
        status
    })
}

/// Returns the name of each scenario in a Cucumber report, and its first step that did not pass.
fn scenarios(report: &Value) -> Vec<(String, Option<String>)> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let result = |scenario: Value| {
        let failed = list(&scenario["steps"]).into_iter().find(|step| step["result"]["status"] != "passed");
        let name = scenario["name"].as_str().unwrap_or_default().to_owned();
        (name, failed.map(|step| format!("{} {}", step["name"], step["result"])))
    };
    list(report).iter().flat_map(|feature| list(&feature["elements"])).map(result).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_scenario_passes_only_if_all_its_steps_do() {
        let scenario = |last| json!({"steps": [{"result": {"status": "passed"}}, {"result": {"status": last}}]});
        let report = json!([{"elements": (["passed", "failed", "skipped", "undefined"].map(scenario))}]);
        let passed: Vec<_> = super::scenarios(&report).iter().map(|(_, failure)| failure.is_none()).collect();
        assert_eq!(passed, [true, false, false, false]);
    }
}
