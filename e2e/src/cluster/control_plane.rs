//! Each test gets its own kube-apiserver and etcd in private namespaces, and can inject faults into them.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use fake_apiserver::changes::SAMPLES;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{not_run, until};
use tokio::runtime::Runtime;

use super::prerequisites;
use crate::machine::network::enter_network_of;
use crate::process::{program, tail};

/// The timeout for startup and for recovery from a fault.
const UP: Duration = Duration::from_secs(60);
/// The timeout for all processes to exit.
const GONE: Duration = Duration::from_secs(10);
/// Marks a silent node as not ready after 20 s instead of 50 s.
const NOTICED: &str = "--node-monitor-grace-period=20s --node-monitor-period=1s";
const READY: &str = "https://127.0.0.1:6443/readyz";
const STORE: &str = "http://127.0.0.1:2379";

/// A Kubernetes process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Component {
    /// etcd.
    Etcd,
    /// kube-apiserver.
    ApiServer,
    /// kube-controller-manager, which runs only in a cluster with nodes.
    Controllers,
    /// kube-proxy on `node-1`.
    KubeProxy,
}

impl Component {
    /// Returns the name of the binary and of its log.
    pub fn name(self) -> &'static str {
        match self {
            Component::Etcd => "etcd",
            Component::ApiServer => "kube-apiserver",
            Component::Controllers => "kube-controller-manager",
            Component::KubeProxy => "kube-proxy",
        }
    }
}

/// Cluster options.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Extra kube-apiserver arguments, without spaces.
    pub api_server: Vec<String>,
    /// The number of nodes. Nodes also enable kube-controller-manager, the scheduler and DNS.
    pub nodes: u8,
    /// Whether Services of type LoadBalancer get an address. Requires nodes.
    pub load_balancer: bool,
    /// Whether kubelets resync each pod every minute, which is their default, instead of every 2 s. Volume updates
    /// take longer, but fewer probes time out on a node with many pods.
    pub slow_pod_sync: bool,
}

/// A running cluster, which stops when it is dropped or the test process dies.
///
/// Without nodes there is no controller manager: pods stay pending, deleted namespaces are not finalized, and no
/// service account is created automatically.
#[derive(Debug)]
pub struct ControlPlane {
    programs: PathBuf,
    state: TempDir,
    /// The host PID of the init process of the cluster's namespaces.
    pid: i32,
    /// Closing this pipe stops the cluster.
    lifeline: Option<ChildStdin>,
}

impl ControlPlane {
    /// Starts a cluster and waits until it is ready. If a prerequisite is missing, reports `what` as not run and
    /// returns `None`.
    pub fn start(what: &str, settings: &Settings) -> Result<Option<ControlPlane>> {
        let programs = match prerequisites::programs(settings.nodes > 0) {
            Ok(programs) => programs,
            Err(why) => {
                not_run(what, &why);
                return Ok(None);
            }
        };
        let state = tempfile::tempdir()?;
        let mut up = script("up.sh", &programs, state.path());
        up.env("KCM_ARGS", NOTICED).env("LB", if settings.load_balancer { "1" } else { "0" });
        let controllers = if settings.nodes > 0 { "1" } else { "0" };
        up.env("NODE", settings.nodes.to_string()).envs([("KCM", controllers), ("LIFELINE", "1")]);
        up.env("APISERVER_ARGS", settings.api_server.join(" "));
        if settings.slow_pod_sync {
            up.env("SYNC_FREQUENCY", "1m");
        }
        up.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = up.spawn().context("up.sh")?;
        // `wait_with_output` would close stdin.
        let lifeline = child.stdin.take();
        let mut plane = ControlPlane { programs, state, pid: 0, lifeline };
        let output = child.wait_with_output()?;
        if !output.status.success() {
            bail!("no control plane: {}\n{}", describe(&output), plane.logs());
        }
        plane.pid = fs::read_to_string(plane.state.path().join("pid"))?.trim().parse().context("the first process")?;
        Ok(Some(plane))
    }

    /// Returns the administrator's kubeconfig, which works only inside the cluster's network namespace.
    pub fn kubeconfig(&self) -> PathBuf {
        self.state.path().join("kubeconfig")
    }

    /// Returns the PKI directory, which holds `ca.crt`, `sa.pub`, `admin.kubeconfig` and others.
    pub fn keys(&self) -> PathBuf {
        self.state.path().join("pki")
    }

    /// Moves this thread and its future children into the cluster's network namespace, and returns a runtime whose
    /// threads are in it too.
    pub fn enter(&self) -> Result<Runtime> {
        enter_network_of(self.pid)?;
        Ok(tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?)
    }

    /// Returns a client of the administrator. With the controller's client, the API server would name the controller as
    /// the field manager of every write, after its `User-Agent`.
    pub async fn client(&self) -> Result<kube::Client> {
        let kubeconfig = Kubeconfig::read_from(self.kubeconfig())?;
        let mut config = kube::Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
        config.default_retry = false;
        Ok(config.try_into()?)
    }

    /// Runs `kubectl` and returns its stdout. A nonzero exit code is an error.
    pub fn kubectl<S: AsRef<str>>(&self, arguments: &[S]) -> Result<String> {
        self.kubectl_stdin("", arguments)
    }

    /// Like [`ControlPlane::kubectl`], with `text` on stdin.
    pub fn kubectl_stdin<S: AsRef<str>>(&self, text: &str, arguments: &[S]) -> Result<String> {
        let arguments: Vec<&str> = arguments.iter().map(AsRef::as_ref).collect();
        let mut kubectl = self.inside("kubectl");
        let child =
            kubectl.args(&arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let output = give(child, text)?;
        ensure!(output.status.success(), "kubectl {}: {}", arguments.join(" "), describe(&output));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Applies YAML or JSON manifests.
    pub fn apply(&self, manifests: &str) -> Result<()> {
        self.kubectl_stdin(manifests, &["apply", "--filename=-"]).map(drop)
    }

    /// Deletes the chart's webhook. Without nodes it is unreachable, and each write would wait for its timeout.
    pub fn delete_webhook(&self) -> Result<()> {
        self.kubectl(&["delete", "validatingwebhookconfigurations", "--all"]).map(drop)
    }

    /// Creates an object and returns its UID.
    pub fn create(&self, object: &Value) -> Result<String> {
        self.kubectl_stdin(&object.to_string(), &["create", "--filename=-", "--output=jsonpath={.metadata.uid}"])
    }

    /// Returns a service account token. `arguments` are passed to `kubectl create token`.
    pub fn token(&self, namespace: &str, account: &str, arguments: &[&str]) -> Result<String> {
        let token = self.kubectl(&[&["create", "token", account, "--namespace", namespace], arguments].concat())?;
        Ok(token.trim().to_owned())
    }

    /// Returns the token that a kubelet would project into a proxy pod.
    pub fn pod_token(&self, namespace: &str, account: &str, pod: &str) -> Result<String> {
        let bound = ["--audience=scalws.io/agent", "--bound-object-kind=Pod", "--bound-object-name", pod];
        self.token(namespace, account, &bound)
    }

    /// Returns `ca.crt` of a ConfigMap, or an empty string if the ConfigMap does not exist.
    pub fn ca_bundle(&self, namespace: &str, name: &str) -> Result<String> {
        let data = r"--output=jsonpath={.data.ca\.crt}";
        self.kubectl(&["get", "configmap", name, "--ignore-not-found", "--namespace", namespace, data])
    }

    /// Installs a minimal CRD for each custom kind that the controller watches.
    pub fn define_sample_kinds(&self) -> Result<()> {
        let custom = SAMPLES.iter().filter(|sample| sample.is_custom());
        self.apply(&custom.map(|sample| sample.definition().to_string()).collect::<Vec<_>>().join("\n---\n"))?;
        self.wait_for_crds()
    }

    /// Installs the CRDs in a directory and waits until they are established.
    pub fn install_crds(&self, dir: &Path) -> Result<()> {
        self.kubectl(&["apply", "--server-side", &format!("--filename={}", dir.display())])?;
        self.wait_for_crds()
    }

    /// Installs the CRDs from `scalwsctl crds` and waits until they are established.
    pub fn define_fleets(&self) -> Result<()> {
        let printed = Command::new(program("scalwsctl")?).arg("crds").output()?;
        ensure!(printed.status.success(), "scalwsctl crds: {}", describe(&printed));
        let definition = String::from_utf8(printed.stdout)?;
        self.kubectl_stdin(&definition, &["apply", "--server-side", "--filename", "-"])?;
        self.wait_for_crds()
    }

    /// Waits until all CRDs are established. `kubectl wait` fails on a new CRD, whose `status.conditions` is null.
    pub fn wait_for_crds(&self) -> Result<()> {
        let is_established = |crd: &Value| {
            let mut conditions = crd["status"]["conditions"].as_array().into_iter().flatten();
            conditions.any(|condition| condition["type"] == "Established" && condition["status"] == "True")
        };
        until(2 * UP, "all CRDs are established", || {
            let crds: Value = serde_json::from_str(&self.kubectl(&["get", "crds", "--output=json"])?)?;
            Ok(crds["items"].as_array().context("a list without items")?.iter().all(is_established))
        })
    }

    /// Runs `helm` and returns its stdout. Requires a cluster with nodes.
    pub fn helm(&self, arguments: &[&str]) -> Result<String> {
        let output = self.inside("helm").args(arguments).env("HOME", self.state.path()).output()?;
        ensure!(output.status.success(), "helm {}: {}", arguments.join(" "), describe(&output));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Builds the Dockerfile with the test build and loads the images on every node. They are tagged with the
    /// chart's `appVersion` and with `extra_tags`.
    pub fn images(&self, extra_tags: &[&str]) -> Result<()> {
        self.images_from(&program("scalwsd")?.with_file_name(""), extra_tags)
    }

    /// Like [`ControlPlane::images`], with the programs in the directory `binaries`.
    pub fn images_from(&self, binaries: &Path, extra_tags: &[&str]) -> Result<()> {
        let mut make = Command::new(prerequisites::xtask()?);
        make.args(["cluster", "images", "--binaries"]).arg(binaries).arg("--state").arg(self.state.path());
        let output = make.args(extra_tags.iter().flat_map(|tag| ["--tag", tag])).output()?;
        ensure!(output.status.success(), "failed to build the images: {}", describe(&output));
        Ok(())
    }

    /// Packs one binary into the image `localhost/NAME:1` and loads it on every node.
    pub fn image_of(&self, name: &str) -> Result<()> {
        let root = tempfile::tempdir()?;
        fs::copy(program(name)?, root.path().join(name))?;
        self.load_image(name, root.path(), true)
    }

    /// Like [`ControlPlane::image_of`], for a static binary at any path.
    pub fn image_of_file(&self, binary: &Path) -> Result<()> {
        let name = binary.file_name().and_then(|name| name.to_str()).context("the binary has no name")?;
        let root = tempfile::tempdir()?;
        fs::copy(binary, root.path().join(name))?;
        self.load_image(name, root.path(), false)
    }

    /// Loads `localhost/hello:1` (`e2e/cluster/images/hello`) on every node.
    pub fn hello_image(&self) -> Result<()> {
        self.load_image("hello", &self.programs.join("images/hello"), false)
    }

    /// Packs the directory `root` into the image `localhost/NAME:1`, which runs `/NAME`, and loads it on every node.
    /// `with_libraries` adds the shared libraries that this program needs.
    pub fn load_image(&self, name: &str, root: &Path, with_libraries: bool) -> Result<()> {
        let mut make = script("image.sh", &self.programs, self.state.path());
        make.env("WITH_LIBS", if with_libraries { "1" } else { "0" });
        make.arg(format!("localhost/{name}:1")).arg(root).arg(format!("/{name}"));
        let output = make.output()?;
        ensure!(output.status.success(), "image of {name}: {}", describe(&output));
        Ok(())
    }

    /// Sends SIGKILL to a component and keeps it down.
    pub fn stop(&self, component: Component) -> Result<()> {
        self.control("stop", component.name())
    }

    /// Starts a stopped component without waiting for readiness.
    pub fn start_again(&self, component: Component) -> Result<()> {
        self.control("start", component.name())
    }

    /// Sends SIGKILL to a component, which restarts automatically.
    pub fn kill(&self, component: Component) -> Result<()> {
        self.control("restart", component.name())
    }

    /// Sends SIGSTOP to a component. Its connections stay open.
    pub fn hang(&self, component: Component) -> Result<()> {
        self.control("hang", component.name())
    }

    /// Sends SIGCONT to a component.
    pub fn resume(&self, component: Component) -> Result<()> {
        self.control("resume", component.name())
    }

    /// Connects or disconnects a node's network. `node-1` hosts the bridge and cannot be disconnected.
    pub fn plug(&self, node: &str, is_in: bool) -> Result<()> {
        self.control(if is_in { "plug" } else { "unplug" }, node.trim_start_matches("node-"))
    }

    /// Compacts etcd up to the current revision. The API server's watch cache is unaffected.
    pub fn compact(&self) -> Result<()> {
        // Any response carries the current revision; this reads the key "\0".
        let now = self.ask_store("range", &json!({ "key": "AA==" }))?;
        let revision = &now["header"]["revision"];
        self.ask_store("compaction", &json!({ "revision": revision, "physical": true })).map(drop)
    }

    /// Compacts etcd and restarts the API server to clear its watch cache, so that older resource versions get 410.
    pub fn forget(&self) -> Result<()> {
        self.compact()?;
        self.stop(Component::ApiServer)?;
        self.start_again(Component::ApiServer)?;
        self.wait_ready()
    }

    /// Calls etcd's `/v3/kv` JSON gateway.
    fn ask_store(&self, what: &str, body: &Value) -> Result<Value> {
        let mut ask = self.inside("curl");
        ask.args(["--silent", "--show-error", "--fail-with-body", "--max-time", "10", "--data", &body.to_string()]);
        let output = ask.arg(format!("{STORE}/v3/kv/{what}")).output()?;
        ensure!(output.status.success(), "etcd, {what}: {}", describe(&output));
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// Returns whether the API server's `/readyz` succeeds, which requires etcd.
    pub fn is_ready(&self) -> Result<bool> {
        let mut ask = self.inside("curl");
        let output = ask.args(["--silent", "--fail", "--insecure", "--max-time", "2", READY]).output()?;
        Ok(output.status.success())
    }

    /// Waits up to a minute for the API server to be ready.
    pub fn wait_ready(&self) -> Result<()> {
        until(UP, "the API server is ready", || self.is_ready()).with_context(|| self.logs())
    }

    /// Returns the last lines of each component's log.
    pub fn logs(&self) -> String {
        let mut files: Vec<_> = fs::read_dir(self.state.path().join("log")).into_iter().flatten().flatten().collect();
        files.sort_by_key(fs::DirEntry::file_name);

        files.iter().map(|file| format!("{}:\n{}\n", file.file_name().display(), tail(&file.path(), 20))).collect()
    }

    /// Stops the cluster, and fails if it does not exit in time.
    pub fn end(mut self) -> Result<()> {
        let first = PathBuf::from(format!("/proc/{}", self.pid));
        self.lifeline = None;
        until(GONE, "the control plane exits", || Ok(!first.exists()))
    }

    fn control(&self, what: &str, which: &str) -> Result<()> {
        let mut command = script("ctl.sh", &self.programs, self.state.path());
        let output = command.args([what, which]).output()?;
        ensure!(output.status.success(), "{what} {which}: {}", describe(&output));
        Ok(())
    }

    /// Returns a command that runs in the cluster's network namespace only.
    fn inside(&self, program: &str) -> Command {
        let mut command = script("enter.sh", &self.programs, self.state.path());
        // kubectl keys its discovery cache by server address, which is the same for all test clusters.
        command.env("NET_ONLY", "1").env("KUBECACHEDIR", self.state.path().join("kubectl")).arg(program);
        command
    }
}

impl Drop for ControlPlane {
    fn drop(&mut self) {
        self.lifeline = None;
        // The processes must exit before the state directory is removed.
        let _ = script("down.sh", &self.programs, self.state.path()).output();
    }
}

fn script(name: &str, programs: &Path, state: &Path) -> Command {
    let mut command = Command::new(prerequisites::script(name));
    command.env("BIN", programs).arg(state).stdin(Stdio::null());
    command
}

fn give(mut child: Child, text: &str) -> Result<Output> {
    if let Some(mut stdin) = child.stdin.take() {
        // The write fails if the process has already exited; its status explains why.
        let _ = stdin.write_all(text.as_bytes());
    }
    Ok(child.wait_with_output()?)
}

fn describe(output: &Output) -> String {
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).trim().to_owned());
    format!("{}\n{out}\n{err}", output.status)
}
