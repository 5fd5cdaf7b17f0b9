//! These tests run `why`, `tail`, `top` and `check` against `up`, with pods that fail in different ways.

use std::io::{BufRead as _, BufReader, Read as _, Write as _, read_to_string};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixListener;
use std::process::{ChildStderr, ChildStdout, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::operator::Operator;
use e2e::process::{ChildGuard, Options, TIMEOUT, Up};
use e2e::shop::{Shop, ingress};
use serde_json::{Value, json};
use testkit::until;
use tokio::net::TcpSocket;

const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
/// A C1 control and a bidirectional override, which HTTP allows where it forbids an escape character.
const HOSTILE: &str = "\u{9b}2J\u{202e}";

/// The Ingresses `mixed`, `slow`, `refused` and `limited` of namespace `shop`, each on the host `NAME.test`.
struct Fixture {
    operator: Operator,
    up: Up,
    resetting: SocketAddr,
    slow: SocketAddr,
    /// It is bound but does not listen, so that no echo server takes its port.
    refusing: TcpSocket,
    _shop: Shop,
}

impl Fixture {
    fn start() -> Result<Fixture> {
        let healthy = pod(|mut stream| drop(stream.write_all(OK)))?;
        let resetting = pod(drop)?;
        let slow = pod(|mut stream| {
            // sleep: a pod is slow from one second.
            thread::sleep(Duration::from_millis(1_100));
            drop(stream.write_all(OK));
        })?;
        let refusing = TcpSocket::new_v4()?;
        refusing.bind((Ipv4Addr::LOCALHOST, 0).into())?;

        let shop = Shop::copy()?;
        let limit = "annotations: {nginx.ingress.kubernetes.io/limit-rpm: '1'}, name: limited, namespace";
        for (name, pods) in [
            ("mixed", &[("healthy", healthy), ("resetting", resetting)][..]),
            ("slow", &[("slow", slow)]),
            ("refused", &[("refusing", refusing.local_addr()?)]),
            ("limited", &[("healthy", healthy)]),
        ] {
            let ingress = ingress("shop", name, &format!("{name}.test"), name, 80);
            let ingress = ingress.replace("name: limited, namespace", limit);
            shop.write(&format!("shop/{name}.yaml"), &(ingress + &service(name, pods)))?;
        }

        let operator = Operator::new(None)?;
        let up = Up::start(&shop.manifests(), &operator.home().join(".scalws"), &Options::default())?;
        up.wait()?;
        Ok(Fixture { operator, up, resetting, slow, refusing, _shop: shop })
    }

    /// Sends a request on a connection of its own, and returns the status.
    fn send(&self, method: &str, ingress: &str, path: &str, id: &str) -> Result<u16> {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.up.file().http))?;
        let headers = format!("host: {ingress}.test\r\nx-request-id: {id}\r\ncontent-length: 0\r\nconnection: close");
        stream.write_all(format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes())?;
        let response = read_to_string(stream)?;
        Ok(response.split(' ').nth(1).context("no response")?.parse()?)
    }

    fn send_until(&self, method: &str, ingress: &str, status: u16) -> Result<()> {
        until(TIMEOUT, &format!("{ingress} returns {status}"), || {
            Ok(self.send(method, ingress, "/cart", "r1")? == status)
        })
    }

    /// Starts a command, and returns once it has printed `ready` to standard error.
    fn spawn(&self, line: &str, ready: &str) -> Result<Running> {
        let mut command = self.operator.command(line)?;
        let mut child = ChildGuard::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()))?;
        let stdout = child.0.stdout.take().context("no pipe")?;
        let stderr = BufReader::new(child.0.stderr.take().context("no pipe")?);

        let mut running = Running { child, stdout, stderr };
        running.wait_for_notice(ready)?;
        Ok(running)
    }
}

struct Running {
    child: ChildGuard,
    stdout: ChildStdout,
    stderr: BufReader<ChildStderr>,
}

impl Running {
    fn wait_for_notice(&mut self, wanted: &str) -> Result<()> {
        let mut notices = String::new();
        while !notices.contains(wanted) {
            ensure!(self.stderr.read_line(&mut notices)? > 0, "it ended without {wanted:?}: {notices}");
        }
        Ok(())
    }

    /// Returns the standard output of a command that ends by itself.
    fn output(mut self) -> Result<String> {
        let status = self.child.wait(TIMEOUT)?;
        ensure!(status.success(), "{status}: {}", read_to_string(self.stderr)?);
        let output = read_to_string(self.stdout)?;
        eprintln!("{output}");
        Ok(output)
    }
}

/// Starts a server that reads a request head and then calls `respond`.
fn pod(respond: fn(TcpStream)) -> Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            BufReader::new(&stream).split(b'\n').map_while(Result::ok).find(|line| line == b"\r");
            thread::spawn(move || respond(stream));
        }
    });
    Ok(address)
}

fn service(name: &str, pods: &[(&str, SocketAddr)]) -> String {
    let metadata = json!({ "name": name, "namespace": "shop" });
    let service =
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": { "ports": [{ "port": 80 }] } });
    let mut documents = format!("---\n{service}\n");
    for (pod, address) in pods {
        let labels = json!({ "kubernetes.io/service-name": name });
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": { "name": format!("{name}-{pod}"), "namespace": "shop", "labels": labels },
            "ports": [{ "port": address.port() }],
            "endpoints": [{ "addresses": [address.ip()], "targetRef": { "kind": "Pod", "name": pod } }],
        });
        documents += &format!("---\n{slice}\n");
    }
    documents
}

fn ensure_line(text: &str, words: &[&str]) -> Result<()> {
    ensure!(text.lines().any(|line| words.iter().all(|word| line.contains(word))), "no line has {words:?}:\n{text}");
    Ok(())
}

#[test]
fn why_and_check_name_the_cause_and_the_pod_and_keep_their_exit_codes() -> Result<()> {
    let fixture = Fixture::start()?;
    let operator = &fixture.operator;
    fixture.send_until("POST", "mixed", 502)?;
    fixture.send_until("GET", "slow", 200)?;
    fixture.send_until("GET", "limited", 503)?;
    fixture.send_until("GET", "refused", 502)?;

    let resetting = format!("resetting ({})", fixture.resetting);
    let why = operator.run("why ingress/mixed -n shop", 0, &["is live on 2 of 2", "path /cart, request ID r1"])?;
    ensure_line(&why, &["502", "upstream_error", &resetting])?;
    ensure!(!why.contains("refusing") && !why.contains("healthy ("), "{why}");

    let why = operator.run("why ns/shop", 0, &["took 1.", "refused"])?;
    ensure_line(&why, &["slow", &format!("slow ({})", fixture.slow), "Ingress/shop/slow"])?;
    ensure_line(&why, &["502", "upstream_connect", &format!("refusing ({})", fixture.refusing.local_addr()?)])?;
    ensure_line(&why, &["503", "rate", "Ingress/shop/limited"])?;
    operator.run("why ns/blog", 0, &["No request failed or was slow in the last 10 minutes."])?;

    let json: Value = serde_json::from_str(&operator.run("why ingress/refused -n shop -o json", 0, &[])?)?;
    ensure!(json["live"] == true && json["recent_failures"]["groups"][0]["backend"]["pod"] == "refusing", "{json}");

    let wanted = ["scalwsctl why Ingress/shop/refused --state .scalws", "Ingress/shop/mixed", "Passed with"];
    let check = operator.run("check", 0, &wanted)?;
    ensure!(!check.contains("shop/slow") && !check.contains("shop/limited"), "{check}");
    fixture.up.stop()
}

#[test]
fn tail_prints_only_the_requests_that_pass_its_filters() -> Result<()> {
    let fixture = Fixture::start()?;
    let cases = [
        ("ns/shop --status 4xx,501-504", "refused"),
        ("ns/shop --errors", "refused"),
        ("-n shop --min-duration 1s", "slow"),
        ("ns/shop --path /api --client 127.0.0.0/8", "api"),
        ("ns/shop --request-id api", "api"),
        ("ingress/slow -n shop", "slow"),
    ];
    let start = |filter: &str| fixture.spawn(&format!("tail {filter} --limit 1 -o json"), "on 2 proxies");
    let tails = thread::scope(|scope| {
        let starting = cases.map(|(filter, _)| scope.spawn(move || start(filter)));
        starting.map(|thread| thread.join().unwrap())
    });
    let elsewhere = fixture.spawn("tail ns/shop --client 192.0.2.1 --for 3s", "# watching")?;

    fixture.send("GET", "limited", "/", "first")?;
    fixture.send("GET", "limited", "/api/cart?token=hunter2", "api")?;
    fixture.send("GET", "refused", "/", "refused")?;
    fixture.send("GET", "slow", "/", "slow")?;
    for ((filter, id), tail) in cases.into_iter().zip(tails) {
        let output = tail?.output()?;
        let request: Value = serde_json::from_str(&output)?;
        ensure!(request["requestId"] == id && !output.contains("hunter2"), "{filter}: {output}");
    }
    ensure!(elsewhere.output()?.is_empty());

    fixture.operator.run("tail ingress/mxied -n shop", 1, &["did you mean Ingress/shop/mixed?"])?;
    fixture.operator.run("tail service/mixed -n shop", 2, &["has no HTTP requests"])?;
    fixture.up.stop()
}

#[test]
fn tail_survives_a_restart_of_the_controller_and_ends_with_its_reader() -> Result<()> {
    let fixture = Fixture::start()?;
    let mut tail = fixture.spawn("tail ingress/refused -n shop", "# watching Ingress/shop/refused")?;
    fixture.up.restart("scalws-controller", "")?;
    tail.wait_for_notice("some requests are missing")?;
    fixture.up.wait()?;

    // The agents may have connected after the watch was resumed, and then get it within a second.
    let Running { mut child, stdout, stderr } = tail;
    let reader = thread::spawn(move || BufReader::new(stdout).lines().next());
    until(TIMEOUT, "tail prints a request", || {
        fixture.send("GET", "refused", &format!("/{HOSTILE}"), HOSTILE)?;
        Ok(reader.is_finished())
    })?;
    let line = reader.join().unwrap().context("no line")??;
    ensure_line(&line, &["502", "GET /", "client=127.0.0.1", "upstream_connect: "])?;
    ensure!(!line.contains(['\u{9b}', '\u{202e}']), "{line:?}");

    let status = child.wait(TIMEOUT)?;
    let notices = read_to_string(stderr)?;
    ensure!(status.success() && !notices.contains("scalwsctl:"), "{status}: {notices}");
    fixture.up.stop()
}

#[test]
fn top_lists_the_failing_pod_before_the_slow_one() -> Result<()> {
    let fixture = Fixture::start()?;
    let table = fixture.spawn("top ns/shop --window 4s", "# measuring")?;
    let json = fixture.spawn("top ingress/slow -n shop --window 3s -o json", "# measuring")?;
    fixture.send_until("POST", "mixed", 502)?;
    fixture.send_until("POST", "mixed", 200)?;
    fixture.send("GET", "slow", "/", "slow")?;

    let table = table.output()?;
    let pods: Vec<_> = table.lines().skip(2).filter_map(|line| line.split(' ').next()).collect();
    ensure!(pods == ["resetting", "slow", "healthy"], "{table}");
    ensure_line(&table, &["resetting", "shop/mixed", "(100.0%)"])?;

    let json: Value = serde_json::from_str(&json.output()?)?;
    let slow = &json["backends"][0];
    ensure!(slow["requests"] == 1 && slow["errors"] == 0 && slow["p99Ms"].as_f64() >= Some(1_100.0), "{json}");
    fixture.up.stop()
}

#[test]
fn why_prints_the_rest_if_the_controller_is_too_old_or_busy() -> Result<()> {
    for (status, body, wanted) in [
        ("404 Not Found", "not found", "upgrade the controller"),
        ("403 Forbidden", r#"{"error":"only administrators may send this request"}"#, "upgrade the controller"),
        ("429 Too Many Requests", r#"{"error":"busy\u001b[2J"}"#, "busy\u{fffd}[2J"),
    ] {
        let operator = Operator::new(None)?;
        let listener = UnixListener::bind(operator.home().join("socket"))?;
        thread::spawn(move || {
            let (mut stream, _) = listener.accept()?;
            for (status, body) in [("200 OK", r#"{"live":true}"#), ("200 OK", "[]"), (status, body)] {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    let mut byte = [0];
                    stream.read_exact(&mut byte)?;
                    head.extend(byte);
                }
                write!(stream, "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len())?;
            }
            anyhow::Ok(())
        });
        operator.run("why ingress/web --socket socket", 0, &["is live", "Recent failures are unknown: ", wanted])?;
    }
    Ok(())
}
