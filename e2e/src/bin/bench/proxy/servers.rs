//! This module configures and starts the backend and the proxies, with the same routes and forwarding headers.

use std::fs;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use e2e::http_client;
use e2e::machine::programs::Programs;
use e2e::process::{self, ChildGuard, Up, tail};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::until;

use super::memory_limit::MemoryLimit;
use crate::push::LIMIT;

/// The first of the hosts `app-N.test`, which are in the namespace `apps`. The hosts with TLS are in `default`.
pub(super) const PLAIN_HOST: &str = "app-0.test";
pub(super) const TLS_HOST: &str = "tls.test";
pub(super) const GRPC_HOST: &str = "grpc.test";
/// The response to `/`.
pub(super) const BODY: &str = "The backend returns this short text, which every proxy forwards.";
pub(super) const MIB: usize = 1 << 20;
/// The size of the response to `/download-large`.
pub(super) const LARGE_DOWNLOAD: usize = 16 * MIB;
/// The CPU of the proxies. Everything else runs on [`LOAD_CPU`].
pub(crate) const PROXY_CPU: &str = "0";
pub(crate) const LOAD_CPU: &str = "1";

/// The headers that `scalwsd` sets by default, with their values in nginx and in HAProxy.
const FORWARDING: [(&str, &str, &str); 8] = [
    ("X-Forwarded-For", "$remote_addr", "%[src]"),
    ("X-Real-IP", "$remote_addr", "%[src]"),
    ("X-Forwarded-Host", "$http_host", "%[req.hdr(host)]"),
    ("X-Forwarded-Port", "$server_port", "%[dst_port]"),
    ("X-Forwarded-Proto", "$scheme", "%[ssl_fc,iif(https,http)]"),
    ("X-Forwarded-Scheme", "$scheme", "%[ssl_fc,iif(https,http)]"),
    ("X-Scheme", "$scheme", "%[ssl_fc,iif(https,http)]"),
    ("X-Request-ID", "$request_id", "%[uuid]"),
];
const HSTS: &str = "Strict-Transport-Security \"max-age=31536000; includeSubDomains\"";
const ECHO_MODULE: &str = "/usr/lib/nginx/modules/ngx_http_echo_module.so";

/// Returns the path of a program, or an error that names its Debian package.
pub(super) fn installed(program: &str, package: &str) -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).chain(["/usr/sbin".into()]).map(|dir| dir.join(program));
    candidates
        .find(|path| path.is_file())
        .with_context(|| format!("{program} is missing; install the package {package}"))
}

pub(super) fn free_ports() -> Result<[u16; 2]> {
    let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    let (first, second) = (bind()?, bind()?);
    Ok([first.local_addr()?.port(), second.local_addr()?.port()])
}

/// Starts a busy loop on `cpu`. `policy` is an option of chrt(1).
fn spin(cpu: &str, policy: &str) -> Result<ChildGuard> {
    let until_parent_exits = "while kill -0 $PPID; do :; done";
    let mut chrt = Command::new(installed("chrt", "util-linux")?);
    ChildGuard::spawn(chrt.args([policy, "0", "taskset", "-c", cpu, "sh", "-c", until_parent_exits]))
}

/// Keeps both CPUs from halting, like the kernel parameter `idle=poll`. Any other process preempts these loops at once.
pub(super) fn keep_cpus_awake() -> Result<Vec<ChildGuard>> {
    [PROXY_CPU, LOAD_CPU].into_iter().map(|cpu| spin(cpu, "--idle")).collect()
}

/// Starts `count` processes, each of which gets as much of the proxies' CPU as a busy proxy.
pub(super) fn compete_with_proxies(count: usize) -> Result<Vec<ChildGuard>> {
    (0..count).map(|_| spin(PROXY_CPU, "--other")).collect()
}

/// Starts a server and waits until it listens on `port`.
pub(super) fn spawn(command: &mut Command, dir: &Path, port: u16) -> Result<ChildGuard> {
    let log = dir.join("error.log");
    let mut child = ChildGuard::spawn(command.stdin(Stdio::null()).stderr(fs::File::create(&log)?))?;
    until(LIMIT, "the server listens", || {
        ensure!(child.0.try_wait()?.is_none(), "{command:?} exited: {}", tail(&log, 10));
        Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok())
    })?;
    Ok(child)
}

/// Returns the start of a shell command that executes a program on `cpu`, and within `limit`.
fn exec_on(cpu: &str, limit: Option<&MemoryLimit>) -> String {
    format!("{}\nexec taskset -c {cpu}", limit.map(MemoryLimit::enter_command).unwrap_or_default())
}

/// Starts nginx as a single process on `cpu`, with `http` as its `http` block.
pub(crate) fn nginx(
    cpu: &str,
    limit: Option<&MemoryLimit>,
    dir: &Path,
    modules: &str,
    http: &str,
    port: u16,
) -> Result<ChildGuard> {
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|it| format!("{it}_temp_path {it};"));
    let config = format!(
        "{modules} daemon off; master_process off; pid nginx.pid; events {{ worker_connections 16384; }}
        http {{ {} keepalive_requests 1000000000; {http} }}",
        temporary.concat()
    );
    fs::write(dir.join("nginx.conf"), config)?;
    let mut nginx = Command::new("sh");
    nginx.args(["-c", &format!("{} \"$@\"", exec_on(cpu, limit)), "sh"]).arg(installed("nginx", "nginx-light")?);
    spawn(nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(dir), dir, port)
}

/// Returns the response to `/download-large`. Its period is prime, so that a misplaced packet changes it.
pub(super) fn large_download() -> Vec<u8> {
    let period: Vec<u8> = (0..251).collect();
    let mut body = period.repeat(LARGE_DOWNLOAD.div_ceil(period.len()));
    body.truncate(LARGE_DOWNLOAD);
    body
}

/// Where the backend listens.
#[derive(Clone, Copy)]
pub(super) struct BackendPorts {
    pub(super) http: u16,
    pub(super) grpc: u16,
}

/// The backend of all proxies, which is nginx.
pub(super) struct Backend {
    pub(super) ports: BackendPorts,
    _process: ChildGuard,
    _dir: TempDir,
}

impl Backend {
    pub(super) fn start() -> Result<Backend> {
        installed(ECHO_MODULE, "libnginx-mod-http-echo")?;
        let (dir, [http, grpc]) = (tempfile::tempdir()?, free_ports()?);
        fs::write(dir.path().join("download"), vec![b'x'; MIB])?;
        fs::write(dir.path().join("download-large"), large_download())?;
        let config = format!(
            "access_log off; sendfile on; client_body_buffer_size 2m;
            server {{
                listen 127.0.0.1:{http} backlog=4096;
                location / {{ return 200 '{BODY}'; }}
                location /service {{ return 200 '{{\"service\": \"apps/web\"}}'; }}
                location /download {{ root .; }}
                location /upload {{ echo_read_request_body; echo received; }}
                location /headers {{ echo -n $echo_client_request_headers; }}
                location /status {{ stub_status; }}
            }}
            server {{
                listen 127.0.0.1:{grpc} http2;
                client_body_buffer_size 4k; default_type application/grpc; add_trailer grpc-status 0;
                location / {{ echo_read_request_body; echo_request_body; }}
            }}"
        );
        let process = nginx(LOAD_CPU, None, dir.path(), &format!("load_module {ECHO_MODULE};"), &config, grpc)?;
        Ok(Backend { ports: BackendPorts { http, grpc }, _process: process, _dir: dir })
    }
}

/// A proxy under test.
pub(super) enum Proxy {
    Nginx,
    Haproxy,
    /// The path of the binary.
    Scalwsd(PathBuf),
}

impl Proxy {
    /// `path` is a binary, or its directory.
    pub(super) fn scalwsd(path: &Path) -> Result<Proxy> {
        let path = if path.is_dir() { path.join("scalwsd") } else { path.to_owned() };
        fs::canonicalize(&path).map(Proxy::Scalwsd).with_context(|| path.display().to_string())
    }
}

/// What all proxies of a row are configured with.
pub(super) struct Setup<'a> {
    pub(super) backend: BackendPorts,
    /// The number of plain HTTP hosts, which share one backend.
    pub(super) hosts: usize,
    pub(super) access_log: bool,
    /// With a limit, nginx saves memory as ingress-nginx does. Otherwise it has the buffers that make it fastest.
    pub(super) limit: Option<&'a MemoryLimit>,
}

/// A running proxy, stopped on drop.
pub(super) struct Server {
    pub(super) pid: u32,
    pub(super) http: u16,
    pub(super) https: u16,
    /// A self-signed certificate with an ECDSA P-256 key.
    pub(super) certificate: rcgen::Certificate,
    up: Option<(Up, Programs)>,
    _process: Option<ChildGuard>,
    dir: TempDir,
}

impl Drop for Server {
    fn drop(&mut self) {
        // Killing `up` would leave its runtime directory behind.
        if let Some((up, _programs)) = self.up.take() {
            let _ = up.stop();
        }
    }
}

impl Server {
    pub(super) fn start(proxy: &Proxy, setup: &Setup<'_>) -> Result<Server> {
        let (dir, [mut http, mut https]) = (tempfile::tempdir()?, free_ports()?);
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let hosts = [TLS_HOST, GRPC_HOST].map(str::to_owned);
        let certificate = rcgen::CertificateParams::new(hosts)?.self_signed(&key)?;
        let (chain, key) = (certificate.pem(), key.serialize_pem());
        fs::write(dir.path().join("tls.pem"), format!("{chain}{key}"))?;
        let (mut up, mut process) = (None, None);
        let pid = match proxy {
            Proxy::Nginx => {
                let config = setup.nginx(http, https);
                process.insert(nginx(PROXY_CPU, setup.limit, dir.path(), "", &config, https)?).0.id()
            }
            Proxy::Haproxy => process.insert(setup.start_haproxy(dir.path(), http, https)?).0.id(),
            Proxy::Scalwsd(binary) => {
                let (up, _) = up.insert(setup.start_scalwsd(binary, dir.path(), &chain, &key)?);
                (http, https) = (up.file().http, up.file().https);
                let scalwsd = up.children().into_iter().find(|child| Path::new(&child.command[0]) == binary);
                scalwsd.context("scalwsd does not run")?.pid.cast_unsigned()
            }
        };
        Ok(Server { pid, http, https, certificate, up, _process: process, dir })
    }

    /// Returns the bytes that `scalwsd` has charged to its budget, and 0 for another proxy.
    pub(super) async fn budget_used(&self) -> Result<f64> {
        let Some((up, _)) = &self.up else { return Ok(0.0) };
        http_client::metric(&up.file().runtime_dir.join("r0/admin.sock"), "scalwsd_budget_used", "memory_bytes").await
    }

    pub(super) fn has_access_log(&self) -> bool {
        fs::metadata(self.dir.path().join("access.log")).is_ok_and(|log| log.len() > 0)
    }
}

impl Setup<'_> {
    fn hosts(&self) -> impl Iterator<Item = String> {
        (0..self.hosts).map(|number| format!("app-{number}.test"))
    }

    fn nginx(&self, http: u16, https: u16) -> String {
        let headers = FORWARDING
            .map(|(name, value, _)| format!("proxy_set_header {name} {value}; grpc_set_header {name} {value};"));
        let server = |host| {
            format!(
                "server {{ listen 127.0.0.1:{http}; server_name {host}; location / {{ proxy_pass http://apps; }} }}\n"
            )
        };
        let tls = format!(
            "listen 127.0.0.1:{https} ssl http2; ssl_certificate tls.pem; ssl_certificate_key tls.pem; add_header {HSTS};"
        );
        let buffers = if self.limit.is_some() {
            r#"proxy_buffering off; proxy_buffer_size 4k; client_body_buffer_size 8k; ssl_buffer_size 4k;
            client_max_body_size 0; map $http_upgrade $option { default upgrade; "" ""; }
            proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $option;"#
        } else {
            // With its default buffers, large bodies would go through a temporary file.
            r#"proxy_buffers 8 32k; proxy_max_temp_file_size 0; client_body_buffer_size 2m; proxy_set_header Connection "";"#
        };
        format!(
            r#"log_format json escape=json '{{"time":"$time_iso8601","client":"$remote_addr","port":$server_port,'
                '"protocol":"$server_protocol","method":"$request_method","host":"$host","target":"$request_uri",'
                '"status":$status,"bytes":$body_bytes_sent,"request_bytes":$request_length,"duration":$request_time,'
                '"upstream":"$upstream_response_time","id":"$request_id","member":"$upstream_addr","agent":"$http_user_agent"}}';
            access_log {log}; ssl_protocols TLSv1.2 TLSv1.3;
            server_names_hash_max_size 262144; server_names_hash_bucket_size 128;
            proxy_http_version 1.1; proxy_read_timeout 3600; {buffers}
            proxy_set_header Host $http_host; {headers}
            upstream web {{ server 127.0.0.1:{web}; keepalive 320; keepalive_requests 1000000000; }}
            upstream apps {{ server 127.0.0.1:{web}; keepalive 320; keepalive_requests 1000000000; }}
            upstream grpc {{ server 127.0.0.1:{grpc}; keepalive 320; keepalive_requests 1000000000; }}
            server {{ {tls} server_name {TLS_HOST}; location / {{ proxy_pass http://web; }} }}
            server {{ {tls} server_name {GRPC_HOST}; location / {{ grpc_pass grpc://grpc; }} }}
            {servers}"#,
            log = if self.access_log { "access.log json buffer=64k flush=1s" } else { "off" },
            headers = headers.concat(),
            web = self.backend.http,
            grpc = self.backend.grpc,
            servers = self.hosts().map(server).collect::<String>(),
        )
    }

    fn start_haproxy(&self, dir: &Path, http: u16, https: u16) -> Result<ChildGuard> {
        let hosts: String = self.hosts().map(|host| host + " web\n").collect();
        fs::write(dir.join("hosts.map"), format!("{hosts}{TLS_HOST} web\n{GRPC_HOST} grpc\n"))?;
        let config = format!(
            "global\n nbthread 1\n maxconn 8192
            defaults\n mode http\n http-reuse always\n timeout connect 5s\n timeout client 75s\n timeout server 60s
            frontend all
                bind 127.0.0.1:{http}
                bind 127.0.0.1:{https} ssl crt tls.pem alpn h2,http/1.1
                {log}
                {headers}
                http-response set-header {HSTS} if {{ ssl_fc }}
                use_backend %[req.hdr(host),field(1,:),lower,map_str(hosts.map)]
            backend web\n server web 127.0.0.1:{web}
            backend grpc\n server grpc 127.0.0.1:{grpc} proto h2\n",
            log = if self.access_log { "log stdout format raw local0\n option httplog" } else { "" },
            headers = FORWARDING.map(|(name, _, value)| format!("http-request set-header {name} {value}\n")).concat(),
            web = self.backend.http,
            grpc = self.backend.grpc,
        );
        fs::write(dir.join("haproxy.cfg"), config)?;
        let mut haproxy = Command::new("taskset");
        haproxy.args(["-c", PROXY_CPU]).arg(installed("haproxy", "haproxy")?).args(["-db", "-f", "haproxy.cfg"]);
        spawn(haproxy.current_dir(dir).stdout(fs::File::create(dir.join("access.log"))?), dir, https)
    }

    /// Runs `scalwsctl up`, so that the proxy has the settings and the route metrics of a default Ingress.
    fn start_scalwsd(&self, binary: &Path, dir: &Path, chain: &str, key: &str) -> Result<(Up, Programs)> {
        let mut objects = vec![json!({
            "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/tls", "metadata": { "name": "tls" },
            "stringData": { "tls.crt": chain, "tls.key": key },
        })];
        // The hosts are in one namespace, which needs more than the default budget.
        objects.push(json!({
            "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": { "name": "default", "namespace": "scalws" },
            "spec": {
                "workload": { "kind": "Deployment", "name": "local" },
                "settings": { "tenancy": { "budget": { "namespaceBytes": 1 << 30 } } },
            },
        }));
        let BackendPorts { http, grpc } = self.backend;
        for (namespace, name, port) in [("apps", "web", http), ("default", "web", http), ("default", "grpc", grpc)] {
            let labels = json!({ "kubernetes.io/service-name": name });
            let metadata = json!({ "namespace": namespace, "name": name, "labels": labels });
            let spec = json!({ "ports": [{ "name": "http", "port": 80 }] });
            objects.push(json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec }));
            objects.push(json!({
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
                "ports": [{ "name": "http", "port": port }], "endpoints": [{ "addresses": ["127.0.0.1"] }],
            }));
        }
        objects.extend(self.hosts().chain([TLS_HOST, GRPC_HOST].map(str::to_owned)).map(|host| ingress(&host)));
        let manifests = dir.join("manifests");
        fs::create_dir(&manifests)?;
        for (number, chunk) in objects.chunks(100).enumerate() {
            let text: String = chunk.iter().map(|object| format!("---\n{object}\n")).collect();
            fs::write(manifests.join(format!("{number}.yaml")), text)?;
        }
        let log = if self.access_log { dir.join("access.log") } else { "off".into() };
        let (binary, log) = (binary.display(), log.display());
        let programs = Programs::new(&[
            ("scalwsd", &format!("{} '{binary}' \"$@\" --access-log '{log}'", exec_on(PROXY_CPU, self.limit))),
            ("scalws-controller", "set -- \"$@\" --allow-loopback-endpoints"),
        ])?;
        let options =
            process::Options { replicas: 1, more: Vec::new(), programs: programs.dir(), ..Default::default() };
        let up = Up::start(&manifests, &dir.join("state"), &options)?;
        let output = up.wait_output("180s")?;
        if !output.status.success() {
            bail!("{}\n{}", process::stderr(&output), up.logs());
        }
        Ok((up, programs))
    }
}

fn ingress(host: &str) -> Value {
    let service = json!({ "name": if host == GRPC_HOST { "grpc" } else { "web" }, "port": { "number": 80 } });
    let paths = json!([{ "path": "/", "pathType": "Prefix", "backend": { "service": service } }]);
    let mut ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": { "name": host },
        "spec": { "ingressClassName": "nginx", "rules": [{ "host": host, "http": { "paths": paths } }] },
    });
    if [TLS_HOST, GRPC_HOST].contains(&host) {
        ingress["spec"]["tls"] = json!([{ "hosts": [host], "secretName": "tls" }]);
    } else {
        ingress["metadata"]["namespace"] = "apps".into();
    }
    if host == TLS_HOST {
        ingress["metadata"]["annotations"] = json!({
            "nginx.ingress.kubernetes.io/proxy-body-size": "0", "nginx.ingress.kubernetes.io/proxy-read-timeout": "3600",
        });
    }
    if host == GRPC_HOST {
        ingress["metadata"]["annotations"] = json!({ "nginx.ingress.kubernetes.io/backend-protocol": "GRPC" });
    }
    ingress
}
