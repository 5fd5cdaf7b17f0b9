//! Records the counters of fleet-wide rate limits in Redis or Valkey. A client must keep the requests that it has used.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use http::Request;
use http_body_util::Full;
use testkit::not_run;

use super::files::write_new;
use super::sandbox::Sandbox;
use crate::http_client::Connection;
use crate::process::{ChildGuard, Options, Up, stderr};
use crate::shop::ingress;

const FILE: &str = "rate-limits.json";
/// For each way to count, a host and the fields of its limit.
const LIMITS: [(&str, &str); 3] =
    [("address", "perRoute: false"), ("header", "byHeader: X-Key"), ("route", "perRoute: true")];
/// Each limit admits ten requests.
const RATES: &str = "rates: [{requests: 1, periodSeconds: 86400, burst: 9}]";
const USED: usize = 7;
const LEFT: usize = 3;

/// Returns the time in seconds, and the sorted sets with their members in hexadecimal.
const DUMP: &str = "
local sets = {}
for _, key in ipairs(redis.call('KEYS', 'scalws:*:*')) do
  sets[key] = {}
  local all = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
  for n = 1, #all, 2 do
    sets[key][all[n]:gsub('.', function(byte) return string.format('%02x', byte:byte()) end)] = all[n + 1]
  end
end
return cjson.encode({time = redis.call('TIME')[1], sets = sets})";
/// Restores a dump. Scores are times in microseconds, so they move by the time that has passed.
const RESTORE: &str = "
local dump = cjson.decode(ARGV[1])
local passed = (redis.call('TIME')[1] - dump.time) * 1000000
for key, members in pairs(dump.sets) do
  for hex, score in pairs(members) do
    local member = hex:gsub('..', function(digits) return string.char(tonumber(digits, 16)) end)
    redis.call('ZADD', key, string.format('%.0f', score + passed), member)
  end
end";

struct Store {
    /// `valkey` or `redis`.
    flavor: &'static str,
    port: u16,
    _server: ChildGuard,
}

impl Store {
    fn start(sandbox: &Sandbox) -> Result<Option<Store>> {
        let is_installed = |flavor: &&str| Command::new(format!("{flavor}-server")).arg("-v").output().is_ok();
        let Some(flavor) = ["valkey", "redis"].into_iter().find(is_installed) else {
            not_run("the stored rate limits", "valkey-server and redis-server are missing; .ci/run installs one");
            return Ok(None);
        };

        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let mut server = Command::new(format!("{flavor}-server"));
        server.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""]);
        let server = ChildGuard::spawn(server.current_dir(sandbox.path("")).stdout(Stdio::null()))?;
        sandbox.until("the store listens", || Ok(TcpStream::connect(("127.0.0.1", port)).is_ok()))?;
        Ok(Some(Store { flavor, port, _server: server }))
    }

    fn eval(&self, script: &str, argument: &str) -> Result<Vec<u8>> {
        let mut client = Command::new(format!("{}-cli", self.flavor));
        let output = client.args(["-e", "-p", &self.port.to_string(), "EVAL", script, "0", argument]).output()?;
        ensure!(output.status.success(), "the script failed: {}", stderr(&output));
        Ok(output.stdout)
    }
}

/// Starts a proxy and sends requests to each host. Returns how many of them each limit admits.
fn admitted(sandbox: &Sandbox, store: &Store, requests: usize) -> Result<Vec<usize>> {
    for (name, counting) in LIMITS {
        let policy = format!(
            "{{apiVersion: scalws.io/v1alpha1, kind: RoutePolicy, metadata: {{name: {name}, namespace: shop}}, \
             spec: {{limits: {{fleetWide: true, statusCode: 429, {counting}, {RATES}}}}}}}"
        );
        let ingress = ingress("shop", name, &format!("{name}.example.com"), "web", 80)
            .replace("metadata: {", &format!("metadata: {{annotations: {{scalws.io/policy: {name}}}, "));
        fs::write(sandbox.path(&format!("manifests/{name}.yaml")), format!("{policy}\n---\n{ingress}"))?;
    }

    let variables = [
        ("SCALWS_FLEET", "edge".to_owned()),
        ("SCALWS_RATE_LIMIT_STORE", format!("redis://127.0.0.1:{}", store.port)),
        ("SCALWS_RATE_LIMIT_TIMEOUT", "1s".to_owned()),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value)).to_vec();
    let options = Options { replicas: 1, variables, log: Some("info".to_owned()), ..Options::default() };
    let up = Up::start(&sandbox.path("manifests"), &sandbox.path("state"), &options)?;
    up.wait()?;
    sandbox.until("the proxy has connected", || Ok(up.logs().contains("connected to the rate limit store")))?;

    let is_admitted = async |name: &str| {
        let request = Request::get("/").header("host", format!("{name}.example.com")).header("x-key", "client");
        let reply = Connection::open(up.file().http).await?.request(request.body(Full::default())?).await?;
        anyhow::Ok(usize::from(reply.status != 429))
    };
    let count = |name| (0..requests).map(|_| sandbox.runtime.block_on(is_admitted(name))).sum::<Result<usize>>();
    let counts = LIMITS.iter().map(|(name, _)| count(name)).collect();
    up.stop()?;
    counts
}

pub(super) fn record(release: &Path) -> Result<()> {
    let sandbox = Sandbox::new()?;
    let store = Store::start(&sandbox)?.context("recording needs Redis or Valkey")?;
    ensure!(admitted(&sandbox, &store, USED)? == [USED; LIMITS.len()], "a request within the limit was denied");
    write_new(&release.join(FILE), &store.eval(DUMP, "")?)
}

pub(super) fn open(release: &Path) -> Result<()> {
    let sandbox = Sandbox::new()?;
    let Some(store) = Store::start(&sandbox)? else { return Ok(()) };
    store.eval(RESTORE, &fs::read_to_string(release.join(FILE))?)?;

    let admitted = admitted(&sandbox, &store, USED + LEFT)?;
    ensure!(admitted == [LEFT; LIMITS.len()], "each limit had {LEFT} requests left, but they admit {admitted:?}");
    Ok(())
}
