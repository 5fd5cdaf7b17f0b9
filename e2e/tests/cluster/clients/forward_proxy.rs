//! `scalwsctl` reaches an API server through a forward proxy in the same cases as kubectl.

use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{ControlPlane, Settings};
use e2e::operator::Operator;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::program;

const API_SERVER: &str = "127.0.0.1:6443";
/// Only the proxy knows this name.
const NAME: &str = "api.corp.test:6443";
/// The cluster routes this address to its API server.
const ADDRESS: &str = "198.51.100.1:6443";

/// The server, its `proxy-url`, the variables, and whether the proxy is used. `PROXY` stands for the proxy's address.
const CASES: [(&str, &str, &str, bool); 20] = [
    (ADDRESS, "", "", false),
    (ADDRESS, "", "HTTPS_PROXY=http://PROXY", true),
    (ADDRESS, "", "HTTPS_PROXY=;https_proxy=PROXY", true),
    (ADDRESS, "", "HTTP_PROXY=http://PROXY;ALL_PROXY=http://PROXY", false),
    (ADDRESS, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=,other.test, <local>,10.*,a b,", true),
    (ADDRESS, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=,other.test, 198.51.100.0/24,", false),
    (ADDRESS, "", "HTTPS_PROXY=http://PROXY;no_proxy=198.51.100.1", false),
    (ADDRESS, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=198.51.100.1:6443", false),
    (ADDRESS, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=198.51.100.1:443", true),
    (ADDRESS, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=other.test,*", false),
    (ADDRESS, "http://PROXY", "HTTPS_PROXY=http://127.0.0.1:1;NO_PROXY=*", true),
    (API_SERVER, "", "HTTPS_PROXY=http://PROXY", false),
    (API_SERVER, "http://PROXY", "", true),
    (NAME, "", "HTTPS_PROXY=http://ann:p%40ss@PROXY", true),
    (NAME, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=Corp.Test", false),
    (NAME, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=.corp.test", false),
    (NAME, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=*.corp.test:6443", false),
    (NAME, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=.api.corp.test", true),
    (NAME, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=orp.test", true),
    (NAME, "", "HTTPS_PROXY=http://PROXY;NO_PROXY=api.corp.test:443", true),
];

/// The target and the `Proxy-Authorization` of the last CONNECT request.
type LastTunnel = Arc<Mutex<Option<(String, Option<String>)>>>;

/// Connects a client to the API server, whichever target it asks for.
async fn tunnel(client: TcpStream, last: LastTunnel) -> Result<()> {
    let mut client = BufReader::new(client);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(client.read_line(&mut head).await? > 0, "the request is incomplete");
    }

    let target = head.split(' ').nth(1).context("the request has no target")?;
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    let credentials = headers.find(|(name, _)| name.eq_ignore_ascii_case("proxy-authorization"));
    *last.lock() = Some((target.to_owned(), credentials.map(|(_, value)| value.to_owned())));

    let mut server = TcpStream::connect(API_SERVER).await?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    Ok(())
}

/// Runs a command with only these variables, and returns what it prints.
fn run(mut command: Command, variables: &str, proxy: SocketAddr) -> Result<String> {
    for (name, value) in variables.split(';').filter_map(|variable| variable.split_once('=')) {
        command.env(name, value.replace("PROXY", &proxy.to_string()));
    }
    let output = command.stdin(Stdio::null()).output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

#[test]
fn scalwsctl_follows_the_proxy_variables_and_proxy_url_as_kubectl_does() -> Result<()> {
    let what = "scalwsctl behind a forward proxy";
    let Some(kubectl) = program::find(what, "cluster/current/bin/kubectl") else { return Ok(()) };
    let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(()) };
    let runtime = plane.enter()?;
    let version: Value = serde_json::from_str(&plane.kubectl(&["get", "--raw=/version"])?)?;
    let version = version["gitVersion"].as_str().context("the API server has no version")?;
    let mut kubeconfig: Value = serde_json::from_str(&plane.kubectl(&["config", "view", "--raw", "-o=json"])?)?;

    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
    let proxy = listener.local_addr()?;
    let last = LastTunnel::default();
    let of_proxy = Arc::clone(&last);
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(tunnel(client, Arc::clone(&of_proxy)));
        }
    });

    let dir = tempfile::tempdir()?;
    let file = dir.path().join("kubeconfig");
    let operator = Operator::new(Some(file.clone()))?;
    for case @ (server, proxy_url, variables, uses_proxy) in CASES {
        let cluster = &mut kubeconfig["clusters"][0]["cluster"];
        cluster["server"] = json!(format!("https://{server}"));
        cluster["tls-server-name"] = json!("kubernetes");
        cluster["proxy-url"] = json!(proxy_url.replace("PROXY", &proxy.to_string()));
        fs::write(&file, kubeconfig.to_string())?;

        let mut reference = Command::new(&kubectl);
        reference.env_clear().env("HOME", dir.path()).env("KUBECONFIG", &file).args(["get", "--raw=/version"]);
        let mut tunnels = Vec::new();
        for command in [reference, operator.command("check")?] {
            let output = run(command, variables, proxy)?;
            let is_reachable = uses_proxy || server != NAME;
            ensure!(output.contains(version) == is_reachable, "{case:?}: {output}");
            ensure!(!output.contains("p%40ss") && !output.contains("p@ss"), "{case:?}: {output}");
            tunnels.push(last.lock().take());
        }
        ensure!(tunnels[0] == tunnels[1] && tunnels[0].is_some() == uses_proxy, "{case:?}: {tunnels:?}");
    }
    plane.end()
}
