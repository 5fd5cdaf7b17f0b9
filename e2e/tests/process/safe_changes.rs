//! One mistaken change must not end traffic that works, and its cause must be easy to find.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::http_client::{Connection, get, metric};
use e2e::many_clients::ManyClients;
use e2e::operator::Operator;
use e2e::process::{Options, TIMEOUT, Up};
use e2e::shop::{Pair, Shop, ingress, ingress_tls};
use serde_json::{Value, json};
use testkit::until;
use tokio::runtime::Runtime;

use crate::poison::poisoned;

const HOSTS: usize = 12;
const STALLED: &str = "scalws_controller_rollout_stalled";
const CLASS: &str = "apiVersion: networking.k8s.io/v1\nkind: IngressClass\nmetadata: {name: edge}\n\
                     spec: {controller: scalws.io/ingress-controller}\n";

fn host(number: usize) -> String {
    format!("app-{number}.example.com")
}

fn app(number: usize) -> String {
    let (namespace, service) = [("shop", "web"), ("blog", "blog")][number % 2];
    ingress(namespace, &format!("app-{number}"), &host(number), service, 80).replace("nginx", "edge")
}

fn fleet(settings: Value) -> String {
    let workload = json!({"kind": "Deployment", "name": "local"});
    let spec = json!({"workload": workload, "rollout": {"strategy": "Canary"}, "settings": settings});
    let metadata = json!({"namespace": "scalws", "name": "default"});
    json!({"apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": metadata, "spec": spec}).to_string()
}

/// The example with a ProxyFleet, and with hosts of two namespaces in a class of their own.
struct Fixture {
    up: Up,
    shop: Shop,
    operator: Operator,
    runtime: Runtime,
}

impl Fixture {
    fn start(replicas: u16) -> Result<Fixture> {
        Fixture::start_with(&Options { replicas, ..Options::default() }, json!({}))
    }

    fn start_with(options: &Options, settings: Value) -> Result<Fixture> {
        let shop = Shop::copy()?;
        shop.write("class.yaml", CLASS)?;
        shop.write("fleet.yaml", &fleet(settings))?;
        for number in 0..HOSTS {
            shop.write(&format!("app-{number}.yaml"), &app(number))?;
        }
        Ok(Fixture { up: shop.up(options)?, shop, operator: Operator::new(None)?, runtime: Runtime::new()? })
    }

    fn ctl(&self, line: &str, code: i32, wanted: &[&str]) -> Result<String> {
        let line = format!("{line} --state {}", self.shop.state().display());
        self.operator.run(&line, code, wanted).with_context(|| self.up.logs())
    }

    fn clients(&self, sources: u8, hosts: usize) -> Result<ManyClients> {
        let sources: Vec<_> = (1..=sources).map(|last| Ipv4Addr::new(127, 0, 1, last)).collect();
        let target = SocketAddr::from((Ipv4Addr::LOCALHOST, self.up.file().http));
        ManyClients::start(&sources, &[target], &Vec::from_iter((0..hosts).map(host)))
    }

    /// Returns the Service that responds for a host, or else the status.
    fn response(&self, host: &str) -> Result<String> {
        let reply = self.runtime.block_on(get(self.up.file().http, host, "/"))?;
        Ok(if reply.status == 200 { reply.echo("service") } else { reply.status.as_u16().to_string() })
    }

    /// Checks enough requests to reach every proxy.
    fn ensure_response(&self, host: &str, expected: &str) -> Result<()> {
        for _ in 0..10 * self.up.file().replicas {
            let response = self.response(host)?;
            ensure!(response == expected, "{host} returns {response}, expected {expected}\n{}", self.up.logs());
        }
        Ok(())
    }

    fn gauge(&self, name: &str, labels: &str) -> f64 {
        self.runtime.block_on(metric(&self.up.file().controller_socket, name, labels)).unwrap_or_default()
    }

    fn wait_for_trial(&self) -> Result<()> {
        until(TIMEOUT, "the trial begins", || Ok(self.up.status()?["fleets"][0]["rollout"]["state"] == "trying"))
    }

    /// Returns the number of proxies that have responded with a 4xx status.
    fn denying_proxies(&self) -> usize {
        let denied = |number: &u16| {
            let socket = self.up.file().runtime_dir.join(format!("r{number}/admin.sock"));
            self.runtime.block_on(metric(&socket, "scalwsd_requests_total", "4xx")).is_ok_and(|count| count > 0.0)
        };
        (0..self.up.file().replicas).filter(denied).count()
    }

    fn crashed_proxies(&self) -> usize {
        let logs = self.up.logs();
        (0..self.up.file().replicas).filter(|at| logs.contains(&format!("restarted scalwsd of proxy-{at} "))).count()
    }
}

#[test]
fn invalid_access_control_keeps_the_last_good_settings_and_fails_closed_without_any() -> Result<()> {
    let invalid = json!({"globalAuth": {"url": "http://sso.test/$no_such_variable"}});
    let fixture = Fixture::start(2)?;
    fixture.shop.write("fleet.yaml", &fleet(invalid.clone()))?;
    for _ in 0..2 {
        fixture.ctl("wait", 1, &["globalAuth.url", "last good settings"])?;
        fixture.ensure_response(&host(0), "shop/web")?;
        ensure!(fixture.gauge(STALLED, "SettingInvalid") > 0.0, "the alert has no series");
        ensure!(!fixture.ctl("history", 0, &["rejected"])?.contains("sso.test"), "the history shows a value");
        fixture.ctl("rollout promote", 1, &["cannot be promoted"])?;
        fixture.up.restart("scalws-controller", "")?;
    }
    Fixture::start_with(&Options::default(), invalid)?.ensure_response(&host(0), "503")
}

#[test]
fn a_new_blocked_range_applies_while_another_setting_is_invalid() -> Result<()> {
    let fixture = Fixture::start(1)?;
    let global_auth = json!({"url": "http://sso.test/$no_such_variable"});
    fixture
        .shop
        .write("fleet.yaml", &fleet(json!({"globalAuth": global_auth, "blockedSourceRanges": ["127.0.0.1"]})))?;
    fixture.ctl("wait", 1, &["globalAuth.url", "new blockedSourceRanges"])?;
    until(TIMEOUT, "the client is blocked", || Ok(fixture.response(&host(0))? == "403"))
}

#[test]
fn a_nearly_full_budget_is_reported_until_it_is_raised() -> Result<()> {
    const USED: &str = "scalws_controller_budget_used_ratio";
    let budget = json!({"tenancy": {"budget": {"namespaces": {"blog": 20 << 10}}}});
    let fixture = Fixture::start_with(&Options::default(), budget)?;
    until(TIMEOUT, "the alert has a series", || Ok(fixture.gauge(USED, "blog") > 1.0))?;
    fixture.ctl("check", 0, &["namespace blog needs", "raise spec.settings.tenancy.budget"])?;

    fixture.shop.write("fleet.yaml", &fleet(json!({})))?;
    fixture.ctl("wait", 0, &[])?;
    ensure!(!fixture.ctl("check", 0, &[])?.contains("budget"), "the warning remains");
    fixture.ensure_response(&host(HOSTS - 1), "blog/blog")
}

#[test]
fn an_object_that_waits_for_room_in_the_fleet_still_waits_after_a_restart() -> Result<()> {
    let fixture = Fixture::start_with(&Options::default(), json!({"tenancy": {"budget": {"fleetBytes": 1 << 20}}}))?;
    let paths = (0..1_100).map(|number| {
        let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
        json!({"path": if number == 0 { "/".to_owned() } else { format!("/{number}") }, "pathType": "Prefix", "backend": backend})
    });
    let spec =
        json!({"ingressClassName": "edge", "rules": [{"host": "big.test", "http": {"paths": Vec::from_iter(paths)}}]});
    let metadata = json!({"namespace": "shop", "name": "big"});
    let big = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec});
    fixture.shop.write("big.yaml", &big.to_string())?;
    for _ in 0..2 {
        fixture.ctl("wait", 0, &["the fleet has less than that left"])?;
        fixture.ensure_response("big.test", "503")?;
        fixture.ensure_response(&host(0), "shop/web")?;
        fixture.up.restart("scalws-controller", "")?;
    }
    Ok(())
}

#[test]
fn a_deleted_class_keeps_its_routes_until_an_operator_confirms() -> Result<()> {
    let fixture = Fixture::start(2)?;
    fixture.shop.remove("class.yaml")?;
    for _ in 0..2 {
        fixture.ctl("wait", 3, &["IngressClass edge was deleted", "scalwsctl confirm"])?;
        fixture.ctl("why ingress/app-0 -n shop", 0, &["deletion paused"])?;
        fixture.ensure_response(&host(0), "shop/web")?;
        ensure!(fixture.gauge("scalws_controller_deletions_unconfirmed", "") > 0.0, "the alert has no series");
        fixture.up.restart("scalws-controller", "")?;
    }
    // Other changes continue, also those of the class's own Ingresses.
    fixture.shop.remove("app-1.yaml")?;
    fixture.shop.write("app-0.yaml", &app(0).replace("web", "assets").replace("80", "8080"))?;
    fixture.ctl("wait -n shop", 0, &[])?;
    fixture.ensure_response(&host(0), "shop/assets")?;
    fixture.ensure_response(&host(1), "blog/lost-and-found")?;

    fixture.ctl("confirm", 0, &[])?;
    fixture.up.wait()?;
    // The host stays reserved for `shop`, so the default backend of `blog` does not get it.
    fixture.ensure_response(&host(0), "404")
}

#[test]
fn an_overwritten_certificate_is_served_until_its_secret_is_deleted() -> Result<()> {
    let name = "secure.example.com";
    let pair = Pair::new(name)?;
    let fixture = Fixture::start(2)?;
    let is_served = || fixture.runtime.block_on(Connection::open_tls(fixture.up.file().https, name, &pair.certificate));
    fixture.shop.write("secret.yaml", &pair.secret("shop", "secure", &pair.key))?;
    fixture.shop.write("secure.yaml", &ingress_tls("shop", "secure", name, "web", 80, "secure"))?;
    fixture.up.wait()?;
    for key in ["not a key".to_owned(), Pair::new(name)?.key] {
        let file = fixture.operator.home().join("secret.yaml");
        std::fs::write(&file, pair.secret("shop", "secure", &key))?;
        fixture.ctl(&format!("diff -f {}", file.display()), 1, &["the previous certificate would be served"])?;
        fixture.shop.write("secret.yaml", &pair.secret("shop", "secure", &key))?;
        fixture.up.wait()?;
        is_served()?;
        let events = fixture.up.events("Ingress/shop/secure")?;
        ensure!(events.iter().any(|it| it.starts_with("Warning") && it.contains("previous certificate")), "{events:?}");
    }
    fixture.ctl("history ingress/secure -n shop", 0, &["Secret/shop/secure updated", "previous certificate"])?;
    fixture.shop.remove("secret.yaml")?;
    fixture.up.wait()?;
    ensure!(is_served().is_err(), "the certificate outlives its Secret");
    Ok(())
}

#[test]
fn wait_fails_for_a_certificate_outside_its_validity_period_until_it_is_renewed() -> Result<()> {
    let gateway = "{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {name: gate, namespace: shop}, \
        spec: {gatewayClassName: scalws, listeners: [{name: web, port: 443, protocol: HTTPS, hostname: b.secure.test, \
        tls: {certificateRefs: [{name: secure}]}}]}}";
    let fixture = Fixture::start(1)?;
    let issue = |years| {
        let pair = Pair::valid_in("*.secure.test", years)?;
        fixture.shop.write("secret.yaml", &pair.secret("shop", "secure", &pair.key))
    };
    fixture.shop.write("secure.yaml", &ingress_tls("shop", "secure", "a.secure.test", "web", 80, "secure"))?;
    fixture.shop.write("gateway.yaml", gateway)?;

    for (years, problem) in [(2000..2001, "expired at 2001-01-01"), (2200..2201, "is not valid before 2200-01-01")] {
        issue(years)?;
        fixture.up.wait()?;
        let [of_ingress, of_gateway] = ["a", "b"].map(|it| format!("{it}.secure.test in Secret shop/secure {problem}"));
        fixture.ctl("wait -n shop --certificates --timeout 1s", 1, &[&of_ingress, &of_gateway])?;
        fixture.ctl("wait -n blog --certificates", 0, &[])?;
    }

    let line = format!("wait -n shop --certificates --state {}", fixture.shop.state().display());
    let mut waiting = fixture.operator.command(&line)?.spawn()?;
    issue(2000..2200)?;
    ensure!(waiting.wait()?.success(), "the wait fails after the renewal");
    Ok(())
}

#[test]
fn history_lists_a_changed_target_port_and_a_moved_host_but_no_changed_endpoints() -> Result<()> {
    let service = |ports: &str| {
        format!(
            "{{apiVersion: v1, kind: Service, metadata: {{name: own, namespace: shop}}, spec: {{ports: [{ports}]}}}}"
        )
    };
    let fixture = Fixture::start(1)?;
    fixture.shop.write("own.yaml", &ingress("shop", "own", "own.test", "own", 80))?;
    for ports in ["{port: 80}", "{port: 80, targetPort: http}", "{port: 81, targetPort: http}"] {
        fixture.shop.write("service.yaml", &service(ports))?;
        fixture.up.wait()?;
    }
    for line in ["history ingress/own -n shop", "history --host own.test"] {
        let output = fixture.ctl(line, 0, &[r#"shop/own:80: targetPort is "http" instead of 80"#])?;
        ensure!(output.matches("Service/shop/own updated").count() == 2, "{output}");
    }

    fixture.shop.write("shop/assets.yaml", &fixture.shop.read("shop/assets.yaml")?.replace(": true", ": false"))?;
    fixture.shop.write("claim.yaml", &ingress("blog", "claim", "own.test", "blog", 80))?;
    fixture.up.wait()?;
    let assignment = json!({"tenancy": {"domains": [{"host": "own.test", "namespaces": ["blog"]}]}});
    fixture.shop.write("fleet.yaml", &fleet(assignment))?;
    fixture.up.wait()?;
    let output = fixture.ctl("history", 0, &["own.test belongs to namespace blog instead of shop"])?;
    ensure!(!output.contains("assets"), "{output}");
    Ok(())
}

#[test]
fn diff_predicts_an_edit_and_why_and_history_name_it_without_its_secrets() -> Result<()> {
    let annotated = |text: &str, annotation: &str| {
        text.replace("shop}", &format!("shop, annotations: {{nginx.ingress.kubernetes.io/{annotation}}}}}"))
    };
    let fixture = Fixture::start(2)?;
    let protected = annotated(&app(0), "whitelist-source-range: 127.0.0.0/8");
    fixture.shop.write("app-0.yaml", &protected)?;
    fixture.up.wait()?;

    let file = fixture.operator.home().join("new.yaml");
    let diff = |text: &str, flags: &str, code, wanted: &[&str]| {
        std::fs::write(&file, text)?;
        fixture.ctl(&format!("diff -f {}{flags}", file.display()), code, wanted)
    };
    let edit = annotated(&app(0), "upstream-vhost: hunter2").replace("web", "api");
    diff(&protected, "", 0, &["No changes"])?;
    diff(&edit, "", 1, &["app-0.example.com", "instead of shop/web", "no longer protected by"])?;
    let trusting = fleet(json!({"forwarded": {"trustedProxies": ["0.0.0.0/0"]}}));
    diff(&trusting, " -o json", 1, &["protection_lost", "trustedProxies"])?;
    let counting = fleet(json!({"forwarded": {"trustedProxies": ["10.0.0.0/8"], "trustedHops": 2}}));
    diff(&counting, " -o json", 1, &["protection_lost", "trustedHops"])?;
    diff("kind: [", "", 4, &["new.yaml"])?;
    let moved = app(2).replace(&host(2), "new.example.com");
    let thief = app(1).replace("app-1,", "thief,").replace(&host(1), &host(4));
    let effects: Value = serde_json::from_str(&diff(&format!("{moved}---\n{thief}"), " -o json", 1, &[])?)?;
    for (kind, host) in [("host_removed", host(2)), ("host_added", "new.example.com".to_owned()), ("conflict", host(4))]
    {
        let mut all = effects["effects"].as_array().context("no effects")?.iter();
        ensure!(all.any(|it| it["kind"] == kind && it.to_string().contains(&host)), "no {kind} of {host}: {effects:#}");
    }
    fixture.ensure_response(&host(2), "shop/web")?;

    fixture.shop.write("app-0.yaml", &edit)?;
    fixture.shop.write("app-1.yaml", &app(1).replace("path: /", "path: /only"))?;
    fixture.up.wait()?;
    for line in ["why ingress/app-0 -n shop", "history --host app-0.example.com", "history -n shop"] {
        let output = fixture.ctl(line, 0, &["Ingress/shop/app-0 updated", "live after", "instead of shop/web"])?;
        ensure!(!output.contains("app-1") && !output.contains("hunter2"), "{output}");
    }
    fixture.ctl("history --fleet scalws/default", 0, &["Ingress/shop/app-0", "Ingress/blog/app-1"])?;
    Ok(())
}

#[test]
fn why_and_diff_cover_a_policy_with_only_forwarding_settings() -> Result<()> {
    let policy = |spec: &str| {
        let head = "apiVersion: scalws.io/v1alpha1\nkind: RoutePolicy\nmetadata: {name: p, namespace: shop}";
        format!("{head}\nspec: {{timeouts: {{connectSeconds: 2}}, {spec}}}\n")
    };
    let fixture = Fixture::start(1)?;
    fixture.shop.write("policy.yaml", &policy(""))?;
    fixture.shop.write("app-0.yaml", &app(0).replace("shop}", "shop, annotations: {scalws.io/policy: p}}"))?;
    fixture.up.wait()?;
    fixture.ctl("why routepolicy/p -n shop", 0, &["live on 1 of 1 proxies"])?;

    let file = fixture.operator.home().join("new.yaml");
    for (field, value) in [
        ("slowStartSeconds", "20"),
        ("ejectAfterErrors", "5"),
        ("errorPages", "{statusCodes: [503], backendRef: {name: web, port: 80}}"),
    ] {
        std::fs::write(&file, policy(&format!("{field}: {value}")))?;
        let wanted = format!("changed action.forward.options.{field}");
        fixture.ctl(&format!("diff -f {}", file.display()), 1, &[&wanted])?;
    }
    Ok(())
}

/// These tests limit how long a change may affect traffic.
mod serial {
    use super::*;

    #[test]
    fn a_setting_that_denies_everybody_reaches_one_proxy_and_stays_rolled_back_until_it_is_promoted() -> Result<()> {
        let fixture = Fixture::start(8)?;
        let clients = fixture.clients(6, HOSTS)?;
        // After a relist, an object that was created again is an update with another UID.
        let harmful = fleet(json!({"blockedUserAgents": ["badbot|"]}));
        fixture.shop.write("fleet.yaml", &harmful.replace(r#""name":"default""#, r#""name":"default","uid":"2""#))?;
        fixture.ctl("wait --strict", 1, &["rolled back", "blockedUserAgents", "mostly 403", "other proxies: 0 of"])?;
        let mut failed = clients.take();
        failed.retain(|(_, status)| *status != 200);
        let (first, last) = failed.first().zip(failed.last()).context("no request was denied")?;
        ensure!(last.0 - first.0 <= Duration::from_secs(15), "requests failed for {:?}", last.0 - first.0);
        assert_eq!(fixture.denying_proxies(), 1);
        ensure!(fixture.gauge(STALLED, "RolledBack") > 0.0, "the alert has no series");

        fixture.up.restart("scalws-controller", "")?;
        fixture.ctl("wait", 1, &["rolled back"])?;
        let statuses = clients.next(100)?;
        ensure!(statuses.iter().all(|status| *status == 200), "after a restart: {statuses:?}");
        assert_eq!(fixture.denying_proxies(), 1);

        fixture.ctl("rollout promote", 0, &["promoted"])?;
        fixture.ctl("wait", 0, &[])?;
        until(TIMEOUT, "all proxies deny", || Ok(fixture.denying_proxies() == 8))
    }

    #[test]
    fn one_client_cannot_roll_back_and_a_trial_delays_no_endpoints() -> Result<()> {
        let fixture = Fixture::start(3)?;
        let _clients = fixture.clients(1, HOSTS)?;
        fixture.shop.write("fleet.yaml", &fleet(json!({"blockedUserAgents": ["browser"]})))?;
        fixture.wait_for_trial()?;
        let mut deadline = testkit::Deadline::after(Duration::from_secs(15));
        fixture.shop.write("new.yaml", &app(HOSTS))?;
        fixture.shop.write("shop/assets.yaml", &fixture.shop.read("shop/assets.yaml")?.replace(": true", ": false"))?;
        until(TIMEOUT, "the endpoints are removed", || {
            Ok(fixture.ensure_response("assets.example.com", "503").is_ok())
        })?;
        fixture.ctl(&format!("why ingress/app-{HOSTS} -n shop"), 1, &["being tried"])?;
        fixture.ctl("wait", 0, &[])?;
        ensure!(!deadline.has_passed(), "a tenant's change waited for more than 15 s");
        fixture.ctl("history", 0, &["rolled out", "not tested"])?;
        Ok(())
    }

    #[test]
    fn a_wrong_allow_list_is_rolled_back_until_an_edit_without_a_trial_applies_it() -> Result<()> {
        let fixture = Fixture::start(3)?;
        let _clients = fixture.clients(6, HOSTS)?;
        let mut settings = json!({"defaultAllowSourceRanges": ["10.0.0.0/8"]});
        fixture.shop.write("fleet.yaml", &fleet(settings.clone()))?;
        fixture.ctl("wait", 1, &["rolled back", "mostly 403", "no protection", "rollout promote"])?;
        fixture.ensure_response(&host(0), "shop/web")?;

        settings["blockedSourceRanges"] = json!(["127.0.1.0/24"]);
        fixture.shop.write("fleet.yaml", &fleet(settings))?;
        fixture.ctl("wait", 0, &[])?;
        fixture.ensure_response(&host(0), "403")
    }

    #[test]
    fn requiring_the_proxy_protocol_of_clients_that_do_not_send_it_is_rolled_back() -> Result<()> {
        let fixture = Fixture::start(3)?;
        let _clients = fixture.clients(6, HOSTS)?;
        fixture.shop.write("fleet.yaml", &fleet(json!({"proxyProtocolSourceRanges": ["127.0.0.0/8"]})))?;
        fixture.ctl("wait", 1, &["rolled back", "mostly unreadable connections"])?;
        fixture.ensure_response(&host(0), "shop/web")
    }

    #[test]
    fn describing_a_long_deny_list_on_many_paths_delays_no_other_change() -> Result<()> {
        let fixture = Fixture::start(1)?;
        let paths = (0..500).map(|number| {
            let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
            json!({"path": format!("/p{number}"), "pathType": "Prefix", "backend": backend})
        });
        let spec = json!({"ingressClassName": "edge", "rules": [{"host": "big.test", "http": {"paths": Vec::from_iter(paths)}}]});
        for first in 0..2 {
            let denied = Vec::from_iter(
                (first..first + 10_000).map(|number| Ipv4Addr::from_bits(0x0a00_0000 + 2 * number).to_string()),
            );
            let annotations = json!({"nginx.ingress.kubernetes.io/denylist-source-range": denied.join(",")});
            let metadata = json!({"namespace": "shop", "name": "big", "annotations": annotations});
            let big =
                json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec});
            fixture.shop.write("big.yaml", &big.to_string())?;
            fixture.ctl("wait --timeout 10s", 0, &[])?;
        }
        fixture.ctl("history --host big.test", 0, &["no longer protected by a wider deny list"]).map(drop)
    }

    #[test]
    fn a_configuration_that_crashes_or_hangs_reaches_at_most_two_proxies() -> Result<()> {
        for service in ["scalws-test-abort", "scalws-test-hang"] {
            let variables = vec![("SCALWS_TEST_LOAD_LIMIT_MS".to_owned(), "2000".to_owned())];
            let fixture = Fixture::start_with(&Options { replicas: 6, variables, ..Options::default() }, json!({}))?;
            fixture.shop.write("poison.yaml", &poisoned(service))?;
            fixture.shop.write("new.yaml", &app(HOSTS))?;
            fixture.up.wait()?;
            fixture.ctl("why ingress/poison -n shop", 1, &["crashed a proxy"])?;
            fixture.ensure_response(&host(HOSTS), "shop/web")?;
            let crashed = fixture.crashed_proxies();
            ensure!((1..=2).contains(&crashed), "{service} crashed {crashed} proxies\n{}", fixture.up.logs());
        }
        Ok(())
    }
}
