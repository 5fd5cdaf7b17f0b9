//! This module runs wrk and h2load, which send requests as fast as a proxy responds, or at a given rate.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::servers::{PLAIN_HOST, Server, TLS_HOST, installed};
use crate::stats::Samples;

const CIPHER: &str = "TLS_AES_128_GCM_SHA256";

/// The result of one run, in which no request failed.
pub(crate) struct Run {
    pub(crate) requests: usize,
    pub(crate) elapsed: Duration,
    pub(super) p99: Duration,
}

impl Run {
    pub(super) fn of(latencies: &Samples, elapsed: Duration) -> Run {
        Run { requests: latencies.count(), elapsed, p99: latencies.percentile(0.99) }
    }
}

/// Requests the hosts in turn. Its arguments are the number of hosts, and the sizes of the request body and its chunks.
const SCRIPT: &str = r#"
local requests, last = {}, 0
function init(args)
  local body = args[2] ~= "0" and string.rep("x", args[2]) or nil
  for host = 1, args[1] do
    local headers = {Host = "app-" .. (host - 1) .. ".test", ["User-Agent"] = "bench", Accept = "*/*"}
    if args[3] == "0" then
      requests[host] = wrk.format(body and "POST" or "GET", nil, headers, body)
    else
      headers["Transfer-Encoding"] = "chunked"
      local chunk = string.format("%x\r\n%s\r\n", args[3], string.rep("x", args[3]))
      requests[host] = wrk.format("POST", nil, headers) .. string.rep(chunk, math.floor(args[2] / args[3])) .. "0\r\n\r\n"
    end
  end
end
function request()
  last = last % #requests + 1
  return requests[last]
end
function done(summary, latency)
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.status + errors.timeout
  print(string.format("%d %d %d %d", failed, summary.requests, summary.duration, latency:percentile(99)))
end
"#;

/// A plain HTTP/1.1 load.
#[derive(Clone, Copy)]
pub(crate) struct Wrk {
    pub(crate) connections: usize,
    pub(crate) path: &'static str,
    /// The size of the request body in bytes.
    pub(crate) upload: usize,
    /// The size of its chunks in bytes. With 0, the request has a `Content-Length`.
    pub(crate) chunk: usize,
}

/// Returns the standard output, followed by the standard error.
pub(super) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("failed to run {command:?}"))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{command:?}: {}\n{text}", output.status);
    Ok(text)
}

impl Wrk {
    pub(crate) fn run(self, port: u16, hosts: usize, seconds: u64, dir: &Path) -> Result<Run> {
        let script = dir.join("wrk.lua");
        fs::write(&script, SCRIPT)?;
        let mut wrk = Command::new(installed("wrk", "wrk")?);
        wrk.args(["-t1", "--timeout=20", &format!("-c{}", self.connections), &format!("-d{seconds}"), "-s"])
            .arg(script);
        wrk.arg(format!("http://127.0.0.1:{port}{}", self.path));
        let text = output(wrk.args([hosts, self.upload, self.chunk].map(|number| number.to_string())))?;
        let numbers: Vec<u64> = text.lines().last().unwrap_or_default().split(' ').flat_map(str::parse).collect();
        let [0, requests @ (1..), elapsed, p99] = numbers[..] else { anyhow::bail!("requests failed:\n{text}") };
        let (elapsed, p99) = (Duration::from_micros(elapsed), Duration::from_micros(p99));
        Ok(Run { requests: usize::try_from(requests)?, elapsed, p99 })
    }
}

/// Returns the arguments of h2load for the headers of a browser with a session cookie.
pub(super) fn browser_headers() -> Vec<String> {
    let cookie = format!("cookie: session={}", "x".repeat(600));
    let headers = [
        "user-agent: Mozilla/5.0 (X11; Linux x86_64) Example/140.0",
        "accept: text/html,application/xml;q=0.9,*/*;q=0.8",
        "accept-language: en-US,en;q=0.9",
        "accept-encoding: gzip, br",
        "referer: https://shop.test/cart",
        &cookie,
        "sec-fetch-site: same-origin",
        "sec-fetch-mode: navigate",
        "sec-fetch-dest: document",
        "sec-ch-ua: \"Example\";v=\"140\"",
        "sec-ch-ua-mobile: ?0",
        "sec-ch-ua-platform: \"Linux\"",
        "priority: u=0, i",
    ];
    headers.map(|header| format!("--header={header}")).to_vec()
}

/// Sends `requests` requests. `arguments` select the protocol and the concurrency.
pub(super) fn h2load(server: &Server, tls: bool, arguments: &[&str], requests: u64, dir: &Path) -> Result<Run> {
    let log = dir.join("h2load.log");
    // h2load appends to its log.
    fs::write(&log, "")?;
    let mut h2load = Command::new(installed("h2load", "nghttp2-client")?);
    h2load.args(arguments).args([&format!("-n{requests}"), "-N20s", "--groups=X25519", "--tls13-ciphers", CIPHER]);
    let (scheme, host, port) = if tls { ("https", TLS_HOST, server.https) } else { ("http", PLAIN_HOST, server.http) };
    h2load.arg(format!("--connect-to=127.0.0.1:{port}")).arg("--log-file").arg(&log);
    let began = Instant::now();
    let text = output(h2load.arg(format!("{scheme}://{host}/")))?;
    let elapsed = began.elapsed();
    for expected in
        tls.then(|| format!("Cipher: {CIPHER}")).into_iter().chain([format!("status codes: {requests} 2xx")])
    {
        ensure!(text.contains(&expected), "h2load did not report {expected:?}:\n{text}");
    }
    let mut latencies = Samples::default();
    for line in fs::read_to_string(log)?.lines() {
        latencies.add(Duration::from_micros(line.split('\t').nth(2).context("no latency in the log")?.parse()?));
    }
    Ok(Run::of(&latencies, elapsed))
}

/// The numbers of responses.
#[derive(Default)]
pub(super) struct Counts {
    /// With status 2xx.
    pub(super) succeeded: u32,
    /// With status 5xx.
    pub(super) refused: u32,
}

/// Sends HTTP/2 requests over TLS for `seconds`, whatever the responses. `arguments` select the concurrency and the
/// rate.
pub(super) fn flood(server: &Server, arguments: &[&str], seconds: u32) -> Result<Counts> {
    let log = tempfile::NamedTempFile::new()?;
    // With `--duration`, h2load 1.52 sometimes never exits from an overloaded server.
    let mut h2load = Command::new("timeout");
    h2load.arg(seconds.to_string()).arg(installed("h2load", "nghttp2-client")?).args(arguments);
    h2load.args(["--duration=1h", &format!("--connect-to=127.0.0.1:{}", server.https), "--log-file"]).arg(log.path());
    let output = h2load.arg(format!("https://{TLS_HOST}/")).output()?;
    // This is the exit code of timeout(1) for a command that it has ended.
    ensure!(output.status.code() == Some(124), "h2load ended early: {output:?}");
    let log = fs::read_to_string(log.path())?;
    let statuses = || log.lines().filter_map(|line| line.split('\t').nth(1));
    let count = |class: char| u32::try_from(statuses().filter(|status| status.starts_with(class)).count());
    Ok(Counts { succeeded: count('2')?, refused: count('5')? })
}
