//! This module configures the proxies of the HTTP/3 rows: one host, one backend, and no access log.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use e2e::process::ChildGuard;
use serde_json::json;

use crate::proxy::servers::{PROXY_CPU, TLS_HOST, free_ports, spawn};

/// The files of the certificate and of its key, in the directory that [`Proxy::start`] gets.
pub(super) const CERTIFICATE: &str = "tls.crt";
pub(super) const KEY: &str = "tls.key";
const CONFIGURATION: &str = "proxy.yaml";

/// A proxy under test, with the path of its binary.
pub(super) enum Proxy {
    Caddy(PathBuf),
    Traefik(PathBuf),
    Scalwsd(PathBuf),
}

/// A running proxy, stopped on drop.
pub(super) struct Server {
    pub(super) process: ChildGuard,
    /// Both the TCP and the UDP port.
    pub(super) port: u16,
}

impl Proxy {
    pub(super) fn start(&self, dir: &Path, backend_port: u16) -> Result<Server> {
        let [port, _] = free_ports()?;
        let backend = format!("127.0.0.1:{backend_port}");

        let mut command = Command::new("taskset");
        // The peers would otherwise use the user's configuration, storage and proxy variables.
        command.current_dir(dir).env_clear().env("HOME", dir).args(["-c", PROXY_CPU]);
        let configuration = match self {
            Proxy::Caddy(binary) => caddy(command.arg(binary), port, &backend),
            Proxy::Traefik(binary) => traefik(command.arg(binary), port, &backend),
            Proxy::Scalwsd(binary) => scalwsd(command.arg(binary), port, &backend),
        };
        fs::write(dir.join(CONFIGURATION), configuration)?;

        // Traefik logs its errors to standard output, which is for the tables.
        let process = spawn(command.stdout(std::io::stderr()), dir, port)?;
        Ok(Server { process, port })
    }
}

/// Adds the arguments, and returns the configuration.
fn caddy(command: &mut Command, port: u16, backend: &str) -> String {
    command.args(["run", "--config", CONFIGURATION]);

    // By default, Caddy keeps fewer idle backend connections than there are concurrent requests.
    let transport = json!({ "protocol": "http", "keep_alive": { "max_idle_conns_per_host": 320 } });
    let handler = json!({ "handler": "reverse_proxy", "upstreams": [{ "dial": backend }], "transport": transport });
    let server = json!({
        "listen": [format!("127.0.0.1:{port}")],
        "automatic_https": { "disable": true },
        "tls_connection_policies": [{}],
        "routes": [{ "match": [{ "host": [TLS_HOST] }], "handle": [handler] }],
    });
    let certificates = json!({ "load_files": [{ "certificate": CERTIFICATE, "key": KEY }] });
    let apps = json!({
        "http": { "servers": { "web": server } },
        "tls": { "certificates": certificates, "disable_ocsp_stapling": true },
    });
    json!({ "admin": { "disabled": true }, "apps": apps }).to_string()
}

/// Adds the arguments, and returns the configuration.
fn traefik(command: &mut Command, port: u16, backend: &str) -> String {
    command.args(["--global.checknewversion=false", "--global.sendanonymoususage=false", "--experimental.fastproxy"]);
    command.arg(format!("--entrypoints.web.address=127.0.0.1:{port}")).arg("--entrypoints.web.http3=true");
    command.arg(format!("--providers.file.filename={CONFIGURATION}")).arg("--providers.file.watch=false");

    let http = json!({
        "routers": { "web": { "rule": format!("Host(`{TLS_HOST}`)"), "service": "web", "tls": {} } },
        "services": { "web": { "loadBalancer": { "servers": [{ "url": format!("http://{backend}") }] } } },
    });
    let store = json!({ "defaultCertificate": { "certFile": CERTIFICATE, "keyFile": KEY } });
    json!({ "http": http, "tls": { "stores": { "default": store } } }).to_string()
}

/// Adds the arguments, and returns the configuration.
fn scalwsd(command: &mut Command, port: u16, backend: &str) -> String {
    command.args(["--config", CONFIGURATION, "--access-log", "off"]);

    let configuration = json!({
        "listeners": [{ "port": port, "protocol": "tls", "options": { "http3": true } }],
        "certificates": [{ "name": "tls", "chain": CERTIFICATE, "key": KEY }],
        "pools": [{ "name": "web", "members": [backend] }],
        "hosts": [{ "domain": TLS_HOST, "certificates": ["tls"], "routes": [{ "forward": "web" }] }],
    });
    configuration.to_string()
}
