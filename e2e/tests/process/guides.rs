//! These tests serve `examples/guides`, run the commands in the `console` blocks of its guides, and compare the output.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use e2e::markdown;
use e2e::process::{ChildGuard, Options, TIMEOUT, Up, program};
use e2e::shop::Shop;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;
use testkit::until;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
/// Stands for any text in the output that a guide shows.
const OMITTED: char = '…';
/// The value of `$session` in the guides.
const SESSION: &str = "session-of-alice";
/// Six standard deviations of the number of 1,000 requests that a weight of 10 % selects.
const COUNT_TOLERANCE: u32 = 57;

/// A command in a `console` block, and the output below it.
struct Step {
    command: String,
    shown: String,
}

impl Step {
    fn all_in(guide: &str) -> Result<Vec<Step>> {
        let mut steps = Vec::new();
        for (_, text) in markdown::blocks(guide).iter().filter(|(language, _)| *language == "console") {
            for line in text.replace("\\\n", " ").lines() {
                if let Some(command) = line.strip_prefix("$ ") {
                    steps.push(Step { command: command.to_owned(), shown: String::new() });
                } else {
                    steps.last_mut().context("output without a command")?.shown.extend([line, "\n"]);
                }
            }
        }
        Ok(steps)
    }

    fn shows(&self, output: &str) -> bool {
        if self.command.ends_with("uniq -c") {
            has_similar_counts(&self.shown, output)
        } else {
            // A line that only marks an omission may also stand for no line.
            matches(&self.shown.replace(&format!("{OMITTED}\n"), &OMITTED.to_string()), output)
        }
    }
}

/// Returns whether `text` equals `pattern`, with any text in place of each [`OMITTED`].
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once(OMITTED) else { return pattern == text };
    let Some(text) = text.strip_prefix(start) else { return false };
    (0..=text.len()).filter_map(|skipped| text.get(skipped..)).any(|rest| matches(pattern, rest))
}

/// Compares two outputs of `uniq -c`, whose counts are random.
fn has_similar_counts(shown: &str, output: &str) -> bool {
    fn parse(line: &str) -> Option<(u32, &str)> {
        let (count, text) = line.trim_start().split_once(' ')?;
        Some((count.parse().ok()?, text))
    }
    let is_similar = |(shown, output)| match (parse(shown), parse(output)) {
        (Some(shown), Some(output)) => shown.1 == output.1 && shown.0.abs_diff(output.0) <= COUNT_TOLERANCE,
        _ => false,
    };
    shown.lines().count() == output.lines().count() && shown.lines().zip(output.lines()).all(is_similar)
}

/// Returns the lines of a request head.
fn read_head(stream: impl Read) -> Vec<String> {
    BufReader::new(stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect()
}

/// Responds like `/oauth2/auth` of oauth2-proxy, which takes minutes to build. A nightly test uses the real one.
fn authorize(mut stream: TcpStream) -> Result<()> {
    let head = read_head(&stream);
    let response = if !head.first().is_some_and(|line| line.starts_with("GET /oauth2/auth ")) {
        "404 Not Found"
    } else if head.iter().any(|line| line.ends_with(&format!(": _oauth2_proxy={SESSION}"))) {
        "202 Accepted\r\nX-Auth-Request-Email: alice@example.com"
    } else {
        "401 Unauthorized"
    };
    Ok(write!(stream, "HTTP/1.1 {response}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?)
}

/// Responds over TLS, in place of the `openssl s_server` of the example's README.
fn respond_over_tls(stream: TcpStream) -> Result<()> {
    let pem = Path::new(ROOT).join("examples/guides/credentials/ledger.pem");
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![CertificateDer::from_pem_file(&pem)?], PrivateKeyDer::from_pem_file(&pem)?)?;

    let mut stream = StreamOwned::new(ServerConnection::new(Arc::new(config))?, stream);
    read_head(&mut stream);
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
    Ok(stream.flush()?)
}

/// Starts a backend on a free port of 127.0.0.1, and returns the port.
fn start_backend(respond: fn(TcpStream) -> Result<()>) -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || respond(stream));
        }
    });
    Ok(port)
}

/// A running copy of `examples/guides`.
struct Example {
    up: Up,
    files: Shop,
}

impl Example {
    fn start() -> Result<Example> {
        let files = Shop::copy_of("guides")?;
        let replace = |name: &str, from: &str, to: &str| files.write(name, &files.read(name)?.replace(from, to));

        replace("backends.yaml", "port: 4180", &format!("port: {}", start_backend(authorize)?))?;
        replace("backends.yaml", "port: 19443", &format!("port: {}", start_backend(respond_over_tls)?))?;
        // A proxy resolves the name of an issuer at once, and a test must not send DNS queries.
        replace("single-sign-on.yaml", "https://id.example.com", "https://web.shop.svc:80")?;

        let up = files.up(&Options { replicas: 1, ..Options::default() })?;
        replace(".curlrc", ":8080\"", &format!(":{}\"", up.file().http))?;
        replace(".curlrc", ":8443\"", &format!(":{}\"", up.file().https))?;
        Ok(Example { up, files })
    }

    /// Runs the command as the example's README describes, and fails unless it prints what the guide shows.
    fn check(&self, step: &Step) -> Result<()> {
        let script = match step.command.strip_prefix("scalwsctl ") {
            Some(arguments) => format!(r#""$scalwsctl" {arguments} --state "$state""#),
            None => step.command.clone(),
        };
        let printed = tempfile::NamedTempFile::new()?;
        let file = File::create(&printed)?;
        let mut bash = Command::new("bash");
        bash.args(["-c", &script]).current_dir(ROOT).env("LC_ALL", "C");
        bash.env("CURL_HOME", self.files.manifests()).env("session", SESSION);
        bash.env("scalwsctl", program("scalwsctl")?).env("state", self.files.state());
        let mut child = ChildGuard::spawn(bash.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file))?;

        // After a WebSocket handshake, curl keeps running.
        let mut output = String::new();
        let ended = until(TIMEOUT, "the command exits or prints what the guide shows", || {
            let has_exited = child.0.try_wait()?.is_some();
            output = self.normalize(&fs::read_to_string(&printed)?);
            Ok(has_exited || step.shows(&output))
        });
        ensure!(step.shows(&output), "$ {}\n{output}\nThe guide shows:\n{}", step.command, step.shown);
        ended
    }

    /// Removes the whitespace at the end of each line, and restores the default HTTPS port in URLs.
    fn normalize(&self, output: &str) -> String {
        let lines: String = output.lines().flat_map(|line| [line.trim_end(), "\n"]).collect();
        lines.replace(&format!(":{}/", self.up.file().https), ":8443/")
    }
}

/// Fails unless the guide's objects are exactly those of the manifest file with the same name.
fn quotes_its_manifests(name: &str, guide: &str) -> Result<()> {
    let blocks = markdown::blocks(guide).into_iter();
    let objects = blocks.filter(|(language, text)| *language == "yaml" && text.contains("apiVersion:"));
    let quoted = objects.map(|(_, text)| text).collect::<Vec<_>>().join("---\n");

    let file = fs::read_to_string(Path::new(ROOT).join(format!("examples/guides/{name}.yaml")))?;
    let (_comment, manifests) = file.split_once('\n').context("the file is empty")?;
    ensure!(quoted == manifests, "examples/guides/{name}.yaml differs from its guide, which has:\n{quoted}");
    Ok(())
}

/// Fails unless the example's ProxyFleet has each fleet setting that the guide shows as a Helm value.
fn shows_the_settings_of_the_fleet(guide: &str) -> Result<()> {
    let fleet: Value =
        serde_saphyr::from_str(&fs::read_to_string(Path::new(ROOT).join("examples/guides/fleet.yaml"))?)?;
    for (_, text) in markdown::blocks(guide).iter().filter(|(_, text)| text.starts_with("# values.yaml")) {
        // curl can send only from loopback addresses.
        let values: Value = serde_saphyr::from_str(&text.replace("[10.0.", "[127.0."))?;
        for (name, shown) in values["fleet"]["settings"].as_object().into_iter().flatten() {
            let served = &fleet["spec"]["settings"][name];
            ensure!(served == shown, "examples/guides/fleet.yaml sets {name} to {served}, and the guide to {shown}");
        }
    }
    Ok(())
}

fn check_guide(name: &str) -> Result<()> {
    let guide = fs::read_to_string(Path::new(ROOT).join(format!("docs/guides/{name}.md")))?;
    quotes_its_manifests(name, &guide)?;
    shows_the_settings_of_the_fleet(&guide)?;
    if Command::new("curl").arg("--version").output().is_err() {
        testkit::not_run("the requests of a guide", "missing: curl");
        return Ok(());
    }

    let steps = Step::all_in(&guide)?;
    ensure!(!steps.is_empty(), "the guide has no requests");
    let example = Example::start()?;
    for step in &steps {
        example.check(step)?;
    }
    example.up.stop()
}

#[test]
fn the_single_sign_on_guide_shows_real_responses() -> Result<()> {
    check_guide("single-sign-on")
}

#[test]
fn the_jwt_guide_shows_real_responses() -> Result<()> {
    check_guide("jwt")
}

#[test]
fn the_canary_guide_shows_real_responses() -> Result<()> {
    check_guide("canary-releases")
}

#[test]
fn the_rewrite_guide_shows_real_responses() -> Result<()> {
    check_guide("rewrites-and-redirects")
}

#[test]
fn the_grpc_and_websocket_guide_shows_real_responses() -> Result<()> {
    check_guide("grpc-and-websockets")
}

#[test]
fn the_client_certificate_guide_shows_real_responses() -> Result<()> {
    check_guide("client-certificates")
}

#[test]
fn the_client_address_guide_shows_real_responses() -> Result<()> {
    check_guide("client-address")
}

#[test]
fn the_cert_manager_guide_shows_real_responses() -> Result<()> {
    check_guide("cert-manager")
}

#[test]
fn the_basic_authentication_guide_shows_real_responses() -> Result<()> {
    check_guide("basic-authentication")
}

#[test]
fn the_allow_list_guide_shows_real_responses() -> Result<()> {
    check_guide("allow-lists")
}

#[test]
fn the_cors_guide_shows_real_responses() -> Result<()> {
    check_guide("cors")
}

#[test]
fn the_body_size_and_timeout_guide_shows_real_responses() -> Result<()> {
    check_guide("body-size-and-timeouts")
}

#[test]
fn the_session_affinity_guide_shows_real_responses() -> Result<()> {
    check_guide("session-affinity")
}

#[test]
fn the_error_page_guide_shows_real_responses() -> Result<()> {
    check_guide("error-pages")
}

#[test]
fn the_backend_tls_guide_shows_real_responses() -> Result<()> {
    check_guide("backend-tls")
}

#[test]
fn the_request_troubleshooting_guide_shows_real_responses() -> Result<()> {
    check_guide("troubleshoot-requests")
}

#[test]
fn output_that_differs_from_a_guide_is_detected() -> Result<()> {
    let steps = Step::all_in("```console\n$ a\nHTTP/2 200\n…\nx: …1\n$ b | uniq -c\n 900 web\n 100 next\n```")?;
    assert!(steps[0].shows("HTTP/2 200\nx: 1\n") && steps[0].shows("HTTP/2 200\ny: 2\nx: 01\n"));
    for wrong in ["", "HTTP/2 401\nx: 1\n", "HTTP/2 200\nx: 2\n", "HTTP/2 200\nx: 1\nmore\n"] {
        assert!(!steps[0].shows(wrong), "{wrong}");
    }

    assert!(steps[1].shows(" 880 web\n 120 next\n"));
    for wrong in ["", " 800 web\n 200 next\n", " 900 next\n 100 web\n", " 900 web\n"] {
        assert!(!steps[1].shows(wrong), "{wrong}");
    }
    Ok(())
}
