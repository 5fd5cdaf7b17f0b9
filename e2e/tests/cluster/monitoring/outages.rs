//! This test causes each outage under a real Prometheus, whose rules run 20 times as fast as the chart's.

use std::io::Write as _;
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::many_clients::ManyClients;
use e2e::process::send;
use e2e::replicas::workload::STILL;
use e2e::shop::ingress;
use rustix::process::Signal;
use testkit::until;

use crate::monitoring::fixture::{HTTP, LIMIT, MonitoringFixture};
use crate::monitoring::has;
use crate::monitoring::prometheus::{DIR, Prometheus};

const SPEED: u32 = 20;

/// Returns the chart's rules with shorter ranges and `for` durations.
fn fast_rules() -> Result<String> {
    let mut rules = std::fs::read_to_string(format!("{DIR}/alerts.yaml"))?;
    for written in ["1m", "2m", "5m", "10m", "15m", "30m", "1h", "6h"] {
        let seconds = (humantime::parse_duration(written)? / SPEED).as_secs();
        rules = rules.replace(&format!("[{written}]"), &format!("[{seconds}s]"));
        rules = rules.replace(&format!("for: {written}"), &format!("for: {seconds}s"));
    }
    Ok(rules)
}

struct Scene {
    prometheus: Prometheus,
    fixture: MonitoringFixture,
}

fn clients(host: &str) -> Result<ManyClients> {
    ManyClients::start(&[Ipv4Addr::LOCALHOST], &[(Ipv4Addr::LOCALHOST, HTTP).into()], &[host.to_owned()])
}

impl Scene {
    /// Waits until an alert fires with `text` in a label or annotation.
    fn fires(&self, name: &str, text: &str) -> Result<()> {
        let began = Instant::now();
        let is_it = |alert: &serde_json::Value| alert["state"] == "firing" && alert.to_string().contains(text);
        until(LIMIT, &format!("{name} fires with {text:?}"), || Ok(self.prometheus.alerts(name)?.iter().any(is_it)))
            .with_context(|| format!("{:#?}", self.prometheus.ask("alerts")))?;
        eprintln!("{name} fired after {:.1?}", began.elapsed());
        Ok(())
    }

    fn clears(&self, name: &str) -> Result<()> {
        until(LIMIT, &format!("{name} clears"), || Ok(self.prometheus.alerts(name)?.is_empty()))
    }

    /// Waits until traffic has been good for so long that one more outage cannot make it unusual.
    fn has_usual_traffic(&self) -> Result<()> {
        let good = "sum_over_time((fleet:scalws_successful_requests:rate2m >= bool 1)[90s:1s])";
        let query = format!("2 * {good} - count_over_time(fleet:scalws_successful_requests:rate2m[90s]) >= 15");
        until(LIMIT, "traffic is usual", || Ok(!self.prometheus.query(&query)?.is_empty()))
    }

    fn kubectl(&self, line: &str) -> Result<String> {
        self.fixture.plane.kubectl(&line.split(' ').collect::<Vec<_>>())
    }

    fn block(&self, ranges: &str) -> Result<String> {
        let patch = format!(r#"{{"spec":{{"settings":{{"blockedSourceRanges":[{ranges}]}}}}}}"#);
        self.kubectl(&format!("patch proxyfleet edge --namespace=scalws --type=merge --patch={patch}"))
    }

    fn set_ready(&self, status: &str) -> Result<String> {
        let patch = format!(r#"{{"status":{{"conditions":[{{"type":"Ready","status":"{status}"}}]}}}}"#);
        self.kubectl(&format!("patch pod edge-1 --namespace=scalws --subresource=status --patch={patch}"))
    }

    fn backends_go_missing(&self) -> Result<()> {
        self.kubectl("create service clusterip empty --tcp=80 --namespace=team")?;
        for service in ["empty", "absent"] {
            self.fixture.plane.apply(&ingress("team", service, &format!("{service}.example.com"), service, 80))?;
        }
        self.fires("ScalwsBackendUnavailable", "Ingress team/empty")?;
        self.fires("ScalwsBackendUnavailable", "Ingress team/absent")?;
        until(LIMIT, "the owner gets an Event", || {
            Ok(self.kubectl("get events --namespace=team --field-selector=reason=NoEndpoints")?.contains("team/empty"))
        })?;
        self.kubectl("delete ingress empty absent --namespace=team")?;
        self.clears("ScalwsBackendUnavailable")
    }

    fn requests_are_lost(&self, usual: ManyClients) -> Result<ManyClients> {
        self.has_usual_traffic()?;
        self.block(r#""0.0.0.0/0""#)?;
        self.fires("ScalwsRequestsFailing", "reason code is address")?;
        self.block("")?;
        self.clears("ScalwsRequestsFailing")?;

        self.has_usual_traffic()?;
        let lost = clients("renamed.example.com")?;
        drop(usual);
        self.fires("ScalwsRequestsFailing", "reason code is no_host")?;
        let usual = clients(STILL)?;
        drop(lost);
        self.clears("ScalwsRequestsFailing")?;

        self.has_usual_traffic()?;
        drop(usual);
        self.fires("ScalwsTrafficLost", "critical")?;
        let usual = clients(STILL)?;
        self.clears("ScalwsTrafficLost")?;
        Ok(usual)
    }

    fn objectives_are_missed(&self) -> Result<()> {
        let typo = "metadata: {annotations: {nginx.ingress.kubernetes.io/allowlist-source-range: 10.0.0.0/33}, ";
        let refused = ingress("team", "refused", "refused.example.com", "still", 80).replace("metadata: {", typo);
        self.fixture.plane.apply(&refused)?;
        let failing = clients("refused.example.com")?;
        self.fires("ScalwsObjectRefused", r#""object_namespace":"team""#)?;
        let burning = self.prometheus.alerts("ScalwsRequestsBurnFast")?;
        ensure!(burning.is_empty(), "a tenant's refused Ingress counts against the fleet: {burning:?}");
        drop(failing);

        let agent = self.fixture.proxy.process("scalws-agent")?.pid;
        let churn = self.fixture.workload.churn(self.fixture.runtime.handle(), Duration::from_millis(100), 1);
        send(agent, Signal::STOP)?;
        let fired = self.fires("ScalwsChangesBurnFast", "critical");
        send(agent, Signal::CONT)?;
        self.fixture.runtime.block_on(churn.end())?;
        fired
    }

    fn the_proxy_goes_down(&self) -> Result<()> {
        send(self.fixture.proxy.worker()?.pid, Signal::KILL)?;
        self.fires("ScalwsProxyRestarted", "pod edge-1")?;
        self.set_ready("False")?;
        self.fires("ScalwsFleetDown", "critical")?;
        self.set_ready("True")?;
        self.clears("ScalwsFleetDown")
    }

    fn a_request_outlasts_the_drain(&self) -> Result<()> {
        let mut slow = TcpStream::connect((Ipv4Addr::LOCALHOST, HTTP))?;
        slow.write_all(format!("POST / HTTP/1.1\r\nhost: {STILL}\r\ncontent-length: 9\r\n\r\n1").as_bytes())?;
        until(LIMIT, "the request has begun", || {
            Ok(!self.prometheus.query("scalwsd_requests_active > 0")?.is_empty())
        })?;
        send(self.fixture.proxy.process("scalwsd")?.pid, Signal::TERM)?;
        self.fires("ScalwsDrainIncomplete", "scalws/edge")
    }
}

#[test]
fn each_outage_fires_its_alert_which_then_clears() -> Result<()> {
    let what = "outages under Prometheus";
    if !has("prometheus", what) {
        return Ok(());
    }
    let Some(fixture) = MonitoringFixture::start(what)? else { return Ok(()) };
    let scene = Scene { prometheus: Prometheus::start(&fixture, &fast_rules()?)?, fixture };
    let usual = clients(STILL)?;
    scene.backends_go_missing()?;
    let paged = scene.prometheus.query(r#"max_over_time(ALERTS{severity="critical",alertstate="firing"}[1h])"#)?;
    ensure!(paged.is_empty(), "a tenant's missing backend pages: {paged:?}");
    let usual = scene.requests_are_lost(usual)?;
    scene.objectives_are_missed()?;
    scene.the_proxy_goes_down()?;
    scene.clears("ScalwsChangesBurnFast")?;
    drop(usual);
    scene.a_request_outlasts_the_drain()?;
    scene.clears("ScalwsProxyRestarted")?;
    scene.clears("ScalwsDrainIncomplete")
}
