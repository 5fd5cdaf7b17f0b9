//! `scalwsctl migrate verify` compares the real ingress-nginx with ScalWS. It reports nothing for a correct migration,
//! and finds each fault that `migrate` once let through.

use std::convert::Infallible;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use e2e::cluster::{ControlPlane, Settings, built};
use e2e::http_client;
use e2e::process::{ChildGuard, Options, Up, scalwsctl, stderr, tail};
use e2e::shop::tls_secret;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{not_run, until};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

const WHAT: &str = "migrate verify against ingress-nginx";
const BACKEND: &str = "198.51.100.2";
/// The address of the load balancer of ingress-nginx.
const OLD: &str = "198.51.100.80";
const PRIVATE_PATHS: &str = "/(api|ws)/(private|peers)(.*)";
/// A file that the test needs, and its package.
const PACKAGES: [(&str, &str); 5] = [
    ("/usr/lib/nginx/modules/ngx_http_headers_more_filter_module.so", "libnginx-mod-http-headers-more-filter"),
    ("/usr/lib/nginx/modules/ngx_http_lua_module.so", "libnginx-mod-http-lua"),
    ("/usr/lib/nginx/modules/ngx_http_set_misc_module.so", "libnginx-mod-http-set-misc"),
    ("/usr/share/lua/5.1/cjson", "lua-cjson"),
    ("/usr/sbin/nft", "nftables"),
];

/// A change to the manifests of the correct migration, and the difference that it must cause.
struct Fault {
    name: &'static str,
    replace: (&'static str, &'static str),
    /// The severity, host and aspect.
    difference: [&'static str; 3],
}

const FAULTS: [Fault; 10] = [
    Fault {
        name: "the global authentication URL is dropped",
        replace: ("globalAuth: {", "# {"),
        difference: ["exposed", "admin.test", "status"],
    },
    Fault {
        name: "an identity header is no longer blanked",
        replace: ("X-Auth-User: \"\"", ""),
        difference: ["exposed", "login.test", "forged header"],
    },
    Fault {
        name: "a path that relied on its neighbor's regex mode matches only itself",
        replace: (PRIVATE_PATHS, "/literal"),
        difference: ["exposed", "app.test", "status"],
    },
    Fault {
        name: "the ReferenceGrant names another namespace",
        replace: ("kind: ProxyFleet, namespace: scalws", "kind: ProxyFleet, namespace: elsewhere"),
        difference: ["changed", "default.test", "certificate"],
    },
    Fault {
        name: "an inactive ssl-passthrough becomes active",
        replace: ("ssl-passthrough\":\"false", "ssl-passthrough\":\"true"),
        difference: ["changed", "secure.test", "status"],
    },
    Fault {
        name: "a host is no longer shared between namespaces",
        replace: ("crossNamespacePaths: true", "crossNamespacePaths: false"),
        difference: ["changed", "shared.test", "status"],
    },
    Fault {
        name: "the sign-in page loses its exemption from authentication",
        replace: ("globalAuthOptOut: [apps]", "globalAuthOptOut: []"),
        difference: ["changed", "login.test", "status"],
    },
    Fault {
        name: "CORS is lost",
        replace: ("enable-cors\":\"true", "enable-cors\":\"false"),
        difference: ["header", "cors.test", "access-control-allow-origin"],
    },
    Fault {
        name: "the backend's HSTS header is not replaced",
        replace: ("hsts: {enabled: true}", "hsts: {enabled: false}"),
        difference: ["header", "secure.test", "strict-transport-security"],
    },
    Fault {
        name: "the backend's Server header is visible",
        replace: ("headers: {", "headers: {response: {Server: legacy/1.2.3}, "),
        difference: ["header", "secure.test", "server"],
    },
];

/// Returns the objects that both installations serve. `ssl-passthrough` is as ingress-nginx has it.
fn applications() -> Result<String> {
    let mut objects = Vec::new();
    for name in ["apps", "edge", "other"] {
        objects.push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
    }
    for (namespace, name, port) in [("apps", "web", 9000), ("apps", "pages", 9001), ("other", "web", 9000)] {
        let metadata = json!({"name": name, "namespace": namespace, "labels": {"kubernetes.io/service-name": name}});
        let spec = json!({"ports": [{"name": "http", "port": 80}]});
        objects.push(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
        objects.push(json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
            "ports": [{"name": "http", "port": port}], "endpoints": [{"addresses": [BACKEND]}],
        }));
    }
    let cors = [("enable-cors", "true"), ("cors-allow-origin", "https://friend.test")];
    objects.extend([
        ingress("apps/admin", "admin.test", "web", &["/"], &[]),
        ingress("apps/login", "login.test", "web", &["/"], &[("enable-global-auth", "false")]),
        ingress("apps/api", "app.test", "web", &["/api/(.*)"], &[("rewrite-target", "/$1")]),
        ingress("apps/pages", "app.test", "pages", &["/(.*)", PRIVATE_PATHS], &[("use-regex", "false")]),
        ingress("apps/cors", "cors.test", "web", &["/"], &cors),
        ingress("apps/shared", "shared.test", "web", &["/a"], &[]),
        ingress("other/shared", "shared.test", "web", &["/b"], &[]),
    ]);
    let mut default = ingress("apps/default", "default.test", "web", &["/"], &[]);
    default["spec"]["tls"] = json!([{"hosts": ["default.test"]}]);
    let passthrough = [("ssl-passthrough", "true"), ("enable-global-auth", "false")];
    let mut secure = ingress("apps/secure", "secure.test", "web", &["/"], &passthrough);
    secure["spec"]["tls"] = json!([{"hosts": ["secure.test"], "secretName": "secure"}]);
    objects.extend([default, secure]);
    let secrets = [tls_secret("edge", "default", "default.test")?.1, tls_secret("apps", "secure", "secure.test")?.1];
    Ok(Vec::from_iter(objects.iter().map(Value::to_string).chain(secrets)).join("\n---\n"))
}

fn ingress(key: &str, host: &str, service: &str, paths: &[&str], annotations: &[(&str, &str)]) -> Value {
    let (namespace, name) = key.split_once('/').unwrap_or_default();
    let annotations = annotations.iter().map(|(name, value)| (format!("nginx.ingress.kubernetes.io/{name}"), *value));
    let paths = paths.iter().map(|path| {
        let kind = if path.contains('(') { "ImplementationSpecific" } else { "Prefix" };
        json!({"path": path, "pathType": kind, "backend": {"service": {"name": service, "port": {"number": 80}}}})
    });
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"name": name, "namespace": namespace, "annotations": Value::from_iter(annotations)},
        "spec": {"ingressClassName": "nginx", "rules": [{"host": host, "http": {"paths": Value::from_iter(paths)}}]},
    })
}

/// Port 9000 greets the user and is the authentication service. Port 9001 has no private pages.
fn respond(port: u16, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let is_protected = ["//admin.test", "//login.test"].iter().any(|host| header("x-original-url").contains(host));
    let status = match request.uri().path() {
        "/check" if is_protected => 401,
        path if port == 9001 && path.contains("/private") => 404,
        _ => 200,
    };
    let response = Response::builder().status(status).header("content-type", "text/plain");
    let response = response.header("server", "legacy/1.2.3").header("strict-transport-security", "max-age=0");
    response.body(format!("hello {}", header("x-auth-user")).into()).expect("a valid response")
}

fn start_backends(runtime: &Runtime) -> Result<()> {
    for port in [9000, 9001] {
        let listener = runtime.block_on(TcpListener::bind((BACKEND, port)))?;
        runtime.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let service = service_fn(move |request| async move { Ok::<_, Infallible>(respond(port, &request)) });
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
    }
    Ok(())
}

/// The running ingress-nginx, against which each new installation is compared.
struct Comparison {
    _controller: ChildGuard,
    directory: TempDir,
    kubeconfig: PathBuf,
}

impl Comparison {
    fn start(plane: &ControlPlane, runtime: &Runtime, program: &Path, module: &Path) -> Result<Comparison> {
        let directory = tempfile::tempdir()?;
        let log = directory.path().join("controller.log");
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/cluster/ingress-nginx/run.sh"));
        command.args([program, module, directory.path()]).env("KUBECONFIG", plane.kubeconfig());
        command.args(["--configmap=edge/ingress-nginx-controller", "--default-ssl-certificate=edge/default"]);
        command.args(["--http-port=8080", "--https-port=8443", "--update-status=false", "--enable-metrics=false"]);
        let output = File::create(&log)?;
        command
            .envs([("POD_NAMESPACE", "edge"), ("POD_NAME", "controller")])
            .stdout(output.try_clone()?)
            .stderr(output);
        let mut controller = ChildGuard::spawn(&mut command)?;
        until(Duration::from_secs(60), "ingress-nginx serves the Ingresses", || {
            ensure!(controller.0.try_wait()?.is_none(), "ingress-nginx exited");
            let is_ready = |port, path| {
                runtime.block_on(http_client::get(port, "shared.test", path)).is_ok_and(|reply| reply.status == 200)
            };
            // The controller sends the certificates after the endpoints.
            Ok(is_ready(8080, "/a") && is_ready(10246, "/configuration/certs?hostname=secure.test"))
        })
        .with_context(|| tail(&log, 40) + &tail(&directory.path().join("log/error.log"), 20))?;
        Ok(Comparison { _controller: controller, directory, kubeconfig: plane.kubeconfig() })
    }

    /// Serves `manifests` with ScalWS, and returns the exit code and the report of `migrate verify`.
    fn verify(&self, manifests: &str, flags: &[&str]) -> Result<(Option<i32>, Value)> {
        let [input, state] = [tempfile::tempdir()?, tempfile::tempdir()?];
        fs::write(input.path().join("all.yaml"), manifests)?;
        // On other ports, the redirects to HTTPS would differ.
        let options = Options { replicas: 1, http: 80, https: 443, more: Vec::new(), ..Options::default() };
        let up = Up::start(input.path(), state.path(), &options)?;
        up.wait()?;
        let line = format!(
            "migrate verify --cluster --kubeconfig {} --old {OLD}:8080,8443 --new 127.0.0.1 --rate 1000 -o json",
            self.kubeconfig.display()
        );
        let output = scalwsctl(line.split(' ').chain(flags.iter().copied()))?;
        up.stop()?;
        Ok((output.status.code(), serde_json::from_slice(&output.stdout).with_context(|| stderr(&output))?))
    }
}

fn differences(report: &Value) -> Vec<[&str; 3]> {
    let all = report["differences"].as_array().into_iter().flatten();
    all.map(|one| ["severity", "host", "aspect"].map(|field| one[field].as_str().unwrap_or_default())).collect()
}

#[test]
fn verify_finds_each_fault_of_a_migration_from_the_real_ingress_nginx() -> Result<()> {
    let (Some(program), Some(module)) = (built("ingress-nginx"), built("ingress-nginx-module")) else {
        not_run(WHAT, "missing: ingress-nginx; `cargo xtask nightly cluster real_ingress_nginx` builds it");
        return Ok(());
    };
    if let Some((_, package)) = PACKAGES.iter().find(|(file, _)| !Path::new(file).exists()) {
        not_run(WHAT, &format!("missing: the Debian package {package}"));
        return Ok(());
    }
    let Some(plane) = ControlPlane::start(WHAT, &Settings::default())? else { return Ok(()) };
    let runtime = plane.enter()?;
    start_backends(&runtime)?;
    let applications = applications()?;
    plane.apply(&format!("{applications}\n---\n{}", include_str!("ingress-nginx.yaml")))?;
    let comparison = Comparison::start(&plane, &runtime, &program, &module)?;

    let correct = format!("{applications}\n---\n{}", include_str!("scalws.yaml"))
        .replace("ssl-passthrough\":\"true", "ssl-passthrough\":\"false")
        .replace("use-regex\":\"false", "use-regex\":\"true");
    let (code, report) = comparison.verify(&correct, &[])?;
    assert!(code == Some(0) && report["sent"].as_u64() > Some(200), "a correct migration: {report:#}");
    // The log that ingress-nginx has just written names no hosts.
    let log = comparison.directory.path().join("requests.log");
    fs::copy(comparison.directory.path().join("log/access.log"), &log)?;
    let from_log = ["--access-log", log.to_str().context("the path is not UTF-8")?];

    for Fault { name, replace: (from, to), difference } in FAULTS {
        ensure!(correct.matches(from).count() == 1, "{name}: the manifests must have {from} once");
        let (code, report) = comparison.verify(&correct.replace(from, to), &[])?;
        let found = differences(&report);
        eprintln!("{name}: {found:?}");
        assert!(code == Some(1) && found.contains(&difference), "{name}: {report:#}");
        assert_eq!(found[0][0] == "exposed", difference[0] == "exposed", "{name}: {report:#}");
    }

    let Fault { replace: (from, to), difference, .. } = FAULTS[0];
    let (_, report) = comparison.verify(&correct.replace(from, to), &from_log)?;
    assert_eq!(differences(&report).first(), Some(&difference), "from the access log: {report:#}");

    // For `loadBalancerSourceRanges`, kube-proxy drops the packets of other clients. So does an internal load balancer.
    let rule =
        format!("table ip ranges {{ chain input {{ type filter hook input priority 0; ip daddr {OLD} drop; }}; }}");
    ensure!(Command::new("nft").arg(rule).status()?.success(), "failed to add the nftables rule");
    let (code, report) = comparison.verify(&correct, &[])?;
    let first = &report["differences"][0];
    assert!(code == Some(1) && first["severity"] == "exposed", "a private installation becomes public: {report:#}");
    assert_eq!(first["old"], "connection timed out");
    Ok(())
}
