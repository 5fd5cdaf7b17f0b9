//! Serves the Ingresses of class `nginx` in place of ingress-nginx, which needs an nginx with Lua modules.
//!
//! By default, plain nginx runs their snippets. If `INGRESS_NGINX` names a program that takes the flags of the real
//! controller and reads `KUBECONFIG`, that program runs instead.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use e2e::cluster::ControlPlane;
use e2e::process::ChildGuard;
use serde_json::Value;
use tempfile::TempDir;

/// The HTTP port, on loopback in the cluster's network namespace.
pub(super) const PORT: u16 = 8180;

pub(super) struct Nginx {
    process: Option<ChildGuard>,
    is_real: bool,
    directory: TempDir,
}

impl Nginx {
    pub(super) fn start(plane: &ControlPlane) -> Result<Nginx> {
        let real = std::env::var_os("INGRESS_NGINX").map(|program| {
            let flags = [&format!("--http-port={PORT}"), "--configmap=ingress-nginx/ingress-nginx-controller"];
            Command::new(program).args(flags).env("KUBECONFIG", plane.kubeconfig()).spawn().map(ChildGuard)
        });
        Ok(Nginx { is_real: real.is_some(), process: real.transpose()?, directory: tempfile::tempdir()? })
    }

    /// Restarts plain nginx with the current Ingresses. The real controller watches them itself.
    pub(super) fn sync(&mut self, plane: &ControlPlane) -> Result<()> {
        if self.is_real {
            return Ok(());
        }
        let all: Value =
            serde_json::from_str(&plane.kubectl(&["--namespace=shop", "get", "ingress", "--output=json"])?)?;
        let backend =
            plane.kubectl(&["--namespace=shop", "get", "service/web", "--output=jsonpath={.spec.clusterIP}"])?;
        let mut servers = String::new();
        for ingress in all["items"].as_array().context("no items")? {
            if ingress["spec"]["ingressClassName"] != "nginx" {
                continue;
            }
            let [server, location] = ["server", "configuration"].map(|kind| {
                let name = format!("nginx.ingress.kubernetes.io/{kind}-snippet");
                ingress["metadata"]["annotations"][name].as_str().unwrap_or_default()
            });
            let host = &ingress["spec"]["rules"][0]["host"];
            writeln!(
                servers,
                "server {{ listen 127.0.0.1:{PORT}; server_name {host}; {server}
                 location / {{ {location} proxy_pass http://{backend}; }} }}"
            )?;
        }
        let configuration = format!(
            "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
             http {{ access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; scgi_temp_path t;
             uwsgi_temp_path t; server {{ listen 127.0.0.1:{PORT} default_server; return 404; }} {servers} }}"
        );
        fs::write(self.directory.path().join("nginx.conf"), configuration)?;
        self.process = None;
        let mut nginx = Command::new("nginx");
        self.process = Some(ChildGuard(nginx.arg("-p").arg(self.directory.path()).args(["-c", "nginx.conf"]).spawn()?));
        Ok(())
    }
}
