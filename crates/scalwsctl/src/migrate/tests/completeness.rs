//! Every flag, key, Service field and annotation is converted, known to be harmless, or fails the command.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use testkit::Rng;
use translate::annotations::{Treatment, entry};

use super::{GUIDE, config_map, ingress, inventory, text, workload};
use crate::migrate::report::Compatibility::{self, Differs, NeedsDecision, Same};
use crate::migrate::report::Report;
use crate::migrate::typed_keys::{self, Reading};
use crate::migrate::{MigrateArguments, Nginx, answers, keys, write};

const NAMES: &str = include_str!("ingress_nginx_names.txt");
const CHART_SCHEMA: &str = include_str!("../../../../../charts/scalws/values.schema.json");
/// Each is valid for some keys and invalid for others.
const VALUES: [&str; 4] = ["true", "false", "7", "old/more"];
/// These restrict who is served, so they are never harmless.
const PROTECTIONS: &str = "--watch-namespace --watch-namespace-selector --disable-catch-all bind-address block-cidrs \
    block-referers block-user-agents whitelist-source-range denylist-source-range global-auth-url global-auth-snippet \
    enable-modsecurity enable-owasp-modsecurity-crs modsecurity-snippet proxy-set-headers add-headers hide-headers \
    ssl-protocols ssl-reject-handshake limit-rate disable-ipv6 annotation-value-word-blocklist";
const SCHEME: &str = "service.beta.kubernetes.io/aws-load-balancer-scheme";

/// An installation that migrates without a failure until a test changes it.
#[derive(Clone)]
struct Installation {
    flags: String,
    keys: Value,
    service: Value,
    /// The ConfigMap `old/more`.
    headers: Value,
    others: Vec<Value>,
}

struct Output {
    report: Report,
    manifests: Vec<Value>,
}

impl Installation {
    fn new() -> Installation {
        let ports = json!([{"name": "http", "port": 80}, {"name": "https", "port": 443, "targetPort": "https"}]);
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "old", "name": "edge"},
            "spec": {"type": "LoadBalancer", "selector": {"app": "edge"}, "ports": ports},
        });
        let others = vec![ingress("a/one", "h.test/", &[])];
        Installation { flags: String::new(), keys: json!({}), service, headers: json!({"X-A": "a"}), others }
    }

    fn of(ingresses: &[Value]) -> Installation {
        Installation { others: ingresses.to_vec(), ..Installation::new() }
    }

    /// Sets a flag or a key.
    fn with(mut self, name: &str, value: &str) -> Installation {
        if name.starts_with('-') {
            self.flags += &format!(" {name}={}", value.replace(' ', ""));
        } else {
            self.keys[name] = value.into();
        }
        self
    }

    fn run(&self, arguments: &MigrateArguments, values: Option<Value>) -> Output {
        let mut controller = workload("edge", &format!("--configmap=old/own {}", self.flags));
        controller["spec"]["template"]["metadata"] = json!({"labels": {"app": "edge"}});
        let maps = [config_map("own", self.keys.clone()), config_map("more", self.headers.clone())];
        let inventory = inventory(&[&[controller, self.service.clone()], &maps[..], &self.others].concat());
        let nginx = Nginx::find(&inventory, arguments).unwrap();
        let plan = crate::migrate::convert(&inventory, &nginx, arguments, values);
        let report = crate::migrate::assess(&inventory, &nginx, &plan, false).unwrap();
        let files = write::files(&inventory, &plan, &report).unwrap();
        let files = files.iter().filter(|(name, _)| name.starts_with("manifests/"));
        let manifests = files.flat_map(|(_, text)| manifests::values(text.as_bytes())).map(Result::unwrap).collect();
        Output { report, manifests }
    }

    fn write(&self) -> Output {
        self.run(&writing(&[]), None)
    }

    /// Returns the exit code with these `--values` and `--accept`.
    fn check(&self, values: &Value, accepted: &[&str]) -> u8 {
        self.run(&writing(accepted), Some(values.clone())).code()
    }
}

fn writing(accepted: &[&str]) -> MigrateArguments {
    let accept = accepted.iter().map(ToString::to_string).collect();
    MigrateArguments { write: Some("out".into()), accept, ..MigrateArguments::default() }
}

impl Output {
    fn code(&self) -> u8 {
        self.report.exit_code(false)
    }

    fn result(&self, about: &str) -> Option<Compatibility> {
        let remarks = self.report.objects.iter().flat_map(|object| &object.remarks).chain(&self.report.settings);
        remarks.filter(|remark| remark.about == about).map(|remark| remark.result).min()
    }

    #[track_caller]
    fn assert_fails_for(&self, about: &str) {
        let is_open = self.result(about).is_some_and(|result| result <= NeedsDecision);
        assert!(is_open && self.code() == 1, "{about} passes: {}", self.text());
    }

    #[track_caller]
    fn passing_values(&self) -> &Value {
        assert_eq!(self.code(), 0, "{}", self.text());
        assert_in_schema(&self.report.values, &serde_json::from_str(CHART_SCHEMA).unwrap(), "");
        &self.report.values
    }

    fn decisions(&self) -> Vec<&str> {
        self.report.decisions.iter().map(|decision| decision.about.as_str()).collect()
    }

    fn text(&self) -> String {
        text(&self.report, true)
    }
}

/// Checks that the chart knows every key of `values`, except the settings, which the dry run checks.
fn assert_in_schema(values: &Value, root: &Value, pointer: &str) {
    let mut schema = root.pointer(pointer).unwrap_or_else(|| panic!("the chart lacks {pointer}"));
    let pointer = schema["$ref"].as_str().map_or(pointer, |target| &target[1..]);
    schema = root.pointer(pointer).unwrap();
    if schema["additionalProperties"] == false && !pointer.ends_with("/settings") {
        for (name, value) in values.as_object().unwrap() {
            assert_in_schema(value, root, &format!("{pointer}/properties/{name}"));
        }
    }
}

/// Returns the flags, the keys and the annotations.
fn real_names() -> [Vec<&'static str>; 3] {
    let lists = NAMES.split("\n\n").skip(1).map(|list| Vec::from_iter(list.split_whitespace()));
    Vec::from_iter(lists).try_into().unwrap()
}

#[test]
fn every_flag_and_key_of_ingress_nginx_is_converted_harmless_or_fails() {
    let [flags, real_keys, _] = real_names();
    assert!(PROTECTIONS.split(' ').all(|name| flags.contains(&name) || real_keys.contains(&name)));
    let plain = Installation::new().write().passing_values().clone();
    for name in flags.into_iter().chain(real_keys).filter(|name| *name != "--configmap") {
        for value in VALUES {
            let output = Installation::new().with(name, value).write();
            let said = || format!("{name}={value}: {}", output.text());
            assert!(output.result(name).is_some(), "{}", said());
            if matches!(typed_keys::read(name, value), Reading::Ignored(_)) {
                assert!(output.report.values == plain && output.result(name) == Some(Differs), "{}", said());
                continue;
            }
            if output.code() != 0 || output.report.values != plain {
                continue;
            }
            // The values are unchanged, so it is a default, lacks its prerequisite, or is listed as harmless.
            let mut remarks = output.report.settings.iter().filter(|remark| remark.about == name);
            let is_converted = remarks.any(|remark| remark.message.starts_with("now "));
            let is_listed = keys::unsupported(name, value).is_some_and(|(result, _)| result >= Differs);
            assert!(is_converted || is_listed || name == "log-format-upstream", "{}", said());
            assert!(value == "false" || PROTECTIONS.split(' ').all(|other| other != name), "{}", said());
        }
    }
}

#[test]
fn every_annotation_of_ingress_nginx_is_supported_harmless_or_fails() {
    let dispensable = "connection-proxy-header proxy-ssl-ciphers ssl-ciphers \
        upstream-hash-by-subset upstream-hash-by-subset-size";
    let [.., annotations] = real_names();
    for name in annotations {
        let entry = entry(name).unwrap_or_else(|| panic!("{name} is not in the table"));
        // No annotation accepts a control character.
        let installation = Installation::of(&[ingress("a/one", "h.test/", &[(name, "a\u{1}b")])]);
        let output = installation.with("--enable-ssl-passthrough", "true").write();
        let is_harmless = match entry.treatment {
            Treatment::Harmless => true,
            Treatment::Supported(_) => !entry.needs.is_empty() && !name.starts_with("auth-"),
            _ => dispensable.split(' ').any(|other| other == name) || name == "auth-snippet",
        };
        assert!(output.result(name).is_some(), "{name}: {}", output.text());
        assert!(is_harmless || output.code() == 1, "{name}: {}", output.text());
    }
}

#[test]
fn an_unknown_name_fails_in_any_installation_until_it_is_accepted() {
    let real = real_names();
    let fields = vec!["loadBalancerSourceRanges", "externalTrafficPolicy", "sessionAffinity", "clusterIP"];
    for seed in 0..48 {
        let mut rng = Rng::new(seed);
        let mut installation = Installation::new();
        for _ in 0..rng.below(6) {
            let name = *rng.pick(&real[1]);
            let value = *rng.pick(&VALUES);
            installation = installation.with(name, value);
        }
        // A longer name must not match the row of a real one.
        let kind = rng.index(4);
        let name = format!("{}-of-{seed}", rng.pick(real.get(kind).unwrap_or(&fields)));
        let value = *rng.pick(&VALUES);
        let mut about = name.clone();
        match kind {
            0 | 1 => installation = installation.with(&name, value),
            2 => installation.others = vec![ingress("a/one", "h.test/", &[(&name, value)])],
            _ => {
                installation.service["spec"][&name] = value.into();
                about = format!("service.{name}");
            }
        }
        let first = installation.write();
        first.assert_fails_for(&about);
        installation.run(&MigrateArguments::default(), None).assert_fails_for(&about);
        installation.run(&writing(&["other"]), Some(first.report.values.clone())).assert_fails_for(&about);
        if first.report.summary.refused == 0 {
            let all = Vec::from_iter(answers::open_names(&first.report).chain(first.decisions()));
            let accepted = installation.run(&writing(&all), None);
            assert_eq!((accepted.code(), accepted.result(&about)), (0, Some(Differs)), "{}", accepted.text());
        }
    }
}

#[test]
fn a_private_load_balancer_stays_private() {
    let mut installation = Installation::new();
    let annotations = json!({SCHEME: "internal", "lb.test/of-tomorrow": "1", "lb.test/subnet-id": "7"});
    installation.service["metadata"]["annotations"] = annotations.clone();
    installation.service["metadata"]["annotations"]["meta.helm.sh/release-name"] = "old".into();
    installation.service["metadata"]["labels"] = json!({"pool": "private", "app.kubernetes.io/name": "ingress-nginx"});
    installation.service["spec"]["loadBalancerSourceRanges"] = json!([" 203.0.113.0/24"]);
    installation.service["spec"]["loadBalancerClass"] = "lb.test/private".into();
    installation.service["spec"]["ports"][1] =
        json!({"name": "https", "port": 8443, "targetPort": "http", "nodePort": 1});
    let values = installation.write().passing_values().clone();
    let wanted = json!({
        "type": "LoadBalancer", "externalTrafficPolicy": "Cluster", "annotations": annotations, "labels": {"pool": "private"},
        "loadBalancerSourceRanges": ["203.0.113.0/24"], "loadBalancerClass": "lb.test/private",
        "ports": {"http": 80, "https": 8443}, "targetPorts": {"http": "http", "https": "http"},
    });
    assert_eq!(values["fleet"]["service"], wanted);
    assert_eq!(installation.check(&values, &[]), 0);
    for field in ["annotations", "loadBalancerSourceRanges", "loadBalancerClass", "labels"] {
        let mut edited = values.clone();
        edited["fleet"]["service"].as_object_mut().unwrap().remove(field);
        assert_eq!(installation.check(&edited, &[]), 1, "values without {field} pass");
    }
    let mut widened = values.clone();
    widened["fleet"]["service"]["loadBalancerSourceRanges"] = json!(["0.0.0.0/0"]);
    let accepted = [&[][..], &["fleet.service.loadBalancerSourceRanges"]];
    assert_eq!(accepted.map(|names| installation.check(&widened, names)), [1, 0]);
    for kind in [json!("ClusterIP"), json!("NodePort"), Value::Null] {
        let mut installation = Installation::new();
        installation.service["spec"]["type"] = kind.clone();
        assert_eq!(
            installation.write().passing_values()["fleet"]["service"]["type"],
            kind.as_str().unwrap_or("ClusterIP")
        );
    }
}

#[test]
fn every_field_of_a_service_is_converted_harmless_or_fails() {
    for (field, value, result) in [
        ("allocateLoadBalancerNodePorts", json!(false), NeedsDecision),
        ("allocateLoadBalancerNodePorts", json!(true), Same),
        ("clusterIP", json!("10.0.0.1"), Same),
        ("clusterIPs", json!(["10.0.0.1"]), Same),
        ("externalIPs", json!(["192.0.2.1"]), NeedsDecision),
        ("externalName", json!("a.test"), NeedsDecision),
        ("externalTrafficPolicy", json!("Local"), Same),
        ("healthCheckNodePort", json!(30000), Same),
        ("internalTrafficPolicy", json!("Local"), NeedsDecision),
        ("ipFamilies", json!(["IPv6"]), Same),
        ("ipFamilyPolicy", json!("SingleStack"), Same),
        ("loadBalancerIP", json!("10.0.0.1"), NeedsDecision),
        ("loadBalancerSourceRanges", json!("10.0.0.0/8"), NeedsDecision),
        ("publishNotReadyAddresses", json!(true), NeedsDecision),
        ("sessionAffinity", json!("ClientIP"), NeedsDecision),
        ("sessionAffinityConfig", json!({"clientIP": {}}), NeedsDecision),
        ("trafficDistribution", json!("PreferClose"), Same),
    ] {
        let mut installation = Installation::new();
        installation.service["spec"][field] = value;
        let output = installation.write();
        let seen = (output.result(&format!("service.{field}")), output.code());
        assert_eq!(seen, (Some(result), u8::from(result != Same)), "{field}");
    }
}

#[test]
fn what_only_one_load_balancer_can_have_is_left_to_the_owner() {
    for name in [
        "external-dns.alpha.kubernetes.io/hostname",
        "kubernetes.digitalocean.com/load-balancer-id",
        "metallb.io/loadBalancerIPs",
        "service.beta.kubernetes.io/aws-load-balancer-eip-allocations",
        "service.beta.kubernetes.io/azure-load-balancer-ipv4",
        "service.beta.kubernetes.io/azure-pip-name",
    ] {
        let mut installation = Installation::new();
        installation.service["metadata"]["annotations"] = json!({name: "taken"});
        let output = installation.write();
        output.assert_fails_for(&format!("service.annotations.{name}"));
        let mut values = output.report.values;
        assert!(!values.to_string().contains("taken"), "{values}");
        values["fleet"]["service"]["annotations"][name] = "another".into();
        assert_eq!(installation.check(&values, &[]), 0, "{name}");
    }
}

#[test]
fn a_port_that_is_opened_closed_or_moved_fails() {
    let with_ports = |ports: Value, kind: &str| {
        let mut installation = Installation::new().with("--tcp-services-configmap", "old/more");
        installation.headers = json!({"22": "a/git:22"});
        installation.service["spec"]["ports"] = ports;
        installation.service["spec"]["type"] = kind.into();
        installation.write()
    };
    let [http, https, ssh] = [80, 443, 22].map(|port| json!({"port": port, "nodePort": 30000 + port}));
    with_ports(json!([http, https, ssh]), "LoadBalancer").passing_values();
    with_ports(json!([https, ssh]), "LoadBalancer").assert_fails_for("service.ports.http");
    with_ports(json!([http, https]), "LoadBalancer").assert_fails_for("service.ports.22/TCP");
    with_ports(json!([http, https, ssh, {"port": 9}]), "LoadBalancer").assert_fails_for("service.ports.9/TCP");
    with_ports(json!([http, https, ssh]), "NodePort").assert_fails_for("service.nodePorts.https");
}

#[test]
fn all_services_that_expose_the_proxy_are_found() {
    let mut installation = Installation::new();
    let mut internal = installation.service.clone();
    internal["metadata"] = json!({"namespace": "old", "name": "edge-internal", "annotations": {SCHEME: "internal"}});
    let mut webhook = installation.service.clone();
    webhook["metadata"]["name"] = "admission".into();
    webhook["spec"] = json!({"selector": {"app": "edge"}, "ports": [{"port": 443, "targetPort": "webhook"}]});
    installation.others.extend([internal.clone(), webhook]);
    let service = installation.write().passing_values()["fleet"]["service"].clone();
    assert_eq!((&service["annotations"], &service["internal"]["enabled"]), (&Value::Null, &json!(true)));
    assert_eq!(service["internal"]["annotations"][SCHEME], "internal");
    installation.service["spec"]["loadBalancerSourceRanges"] = json!(["203.0.113.0/24"]);
    installation.write().assert_fails_for("service.internal.loadBalancerSourceRanges");
    internal["metadata"]["name"] = "third".into();
    installation.others.push(internal);
    installation.write().assert_fails_for("Service/old/third");
}

#[test]
fn values_for_a_partly_unknown_installation_fail() {
    Installation { service: Value::Null, ..Installation::new() }.write().assert_fails_for("service");
    for name in ["--configmap", "--tcp-services-configmap", "proxy-set-headers", "add-headers"] {
        for reference in ["old/missing", "$(OTHER)/own"] {
            assert_ne!(Installation::new().with(name, reference).write().code(), 0, "{name}={reference}");
        }
    }
}

#[test]
fn only_the_short_name_of_a_global_authentication_service_gets_svc() {
    for (url, expected) in [
        ("http://login.sso:4180/login.sso", "http://login.sso.svc:4180/login.sso"),
        ("http://login.sso.svc/", "http://login.sso.svc/"),
        ("https://company.dev/", "https://company.dev/"),
    ] {
        let output = Installation::new().with("global-auth-url", url).write();
        assert_eq!(output.passing_values()["fleet"]["settings"]["globalAuth"]["url"], expected);
    }
}

#[test]
fn a_mirror_in_another_namespace_gets_svc() {
    for (url, is_changed) in
        [("http://copy.b$request_uri", true), ("http://copy.a/", false), ("https://copy.dev/", false)]
    {
        let output = Installation::of(&[ingress("a/web", "h.test/", &[("mirror-target", url)])]).write();
        let mut remarks = output.report.objects.iter().flat_map(|object| &object.remarks);
        assert_eq!(remarks.any(|remark| remark.message.contains("sets mirror-target to")), is_changed, "{url}");
    }
}

#[test]
fn global_authentication_is_kept_with_its_exemptions() {
    let url = "http://sso.sso.svc.cluster.local/oauth2/auth?allowed_emails=ann@example.org";
    let mut installation = Installation::new().with("global-auth-url", url);
    assert_eq!(installation.write().passing_values()["fleet"]["settings"]["globalAuth"]["url"], url);
    installation.others.push(ingress("sso/login", "login.test/", &[("enable-global-auth", "false")]));
    installation.others.push(ingress("own/web", "own.test/", &[("auth-url", "http://auth.own.svc/")]));
    let output = installation.write();
    assert_eq!((output.code(), output.decisions()), (1, vec!["global-auth-opt-out"]));
    let mut values = output.report.values;
    assert_eq!(values["fleet"]["settings"]["tenancy"]["globalAuthOptOut"], json!(["own", "sso"]));
    assert_eq!([installation.check(&values, &[]), installation.check(&values, &["global-auth-opt-out"])], [1, 0]);
    values["fleet"]["settings"]["tenancy"]["globalAuthOptOut"] = json!(["own"]);
    installation.run(&writing(&[]), Some(values)).assert_fails_for("enable-global-auth");
}

#[test]
fn a_protection_that_is_not_converted_fails_until_the_values_have_it() {
    for (key, value, settings) in [
        ("global-auth-url", "http://me:secret@sso.test/", json!({"globalAuth": {"url": "http://sso.test/"}})),
        ("whitelist-source-range", "10.0.0.0/8,office", json!({"defaultAllowSourceRanges": ["10.0.0.0/8"]})),
        ("block-user-agents", "~a(?!b)", json!({"blockedUserAgents": ["a"]})),
        ("use-forwarded-headers", "true", json!({"forwarded": {"trustedProxies": ["10.0.0.0/8"]}})),
        ("proxy-set-headers", "old/more", json!({"headers": {"request": {"X-Token": "secret"}}})),
    ] {
        let installation =
            Installation { headers: json!({"X-Token": "secret"}), ..Installation::new().with(key, value) };
        let mut values = installation.write().report.values;
        installation.run(&writing(&[]), Some(values.clone())).assert_fails_for(key);
        values["fleet"]["settings"] = settings;
        assert_eq!(installation.check(&values, &[]), 0, "{key}");
    }
}

#[test]
fn an_invalid_setting_or_a_refused_ingress_cannot_be_accepted() {
    let installation = Installation::new();
    let mut values = installation.write().report.values;
    values["fleet"]["settings"]["blockedSourceRanges"] = json!(["office"]);
    assert_eq!(installation.check(&values, &["spec.settings.blockedSourceRanges"]), 1);
    let refused = Installation::of(&[ingress("a/one", "h.test/", &[("enable-modsecurity", "true")])]);
    refused.run(&writing(&["enable-modsecurity", "not-converted"]), None).assert_fails_for("enable-modsecurity");
}

#[test]
fn a_header_that_ingress_nginx_overwrote_is_overwritten_or_fails() {
    let convert =
        |key: &str, headers: Value| Installation { headers, ..Installation::new().with(key, "old/more") }.write();
    let headers = json!({"X-Client": "$the_real_ip", "X-Auth-User": "", "X-Real-IP": "$remote_addr"});
    let wanted = json!({"request": {"X-Client": "$remote_addr", "X-Auth-User": ""}});
    assert_eq!(convert("proxy-set-headers", headers).passing_values()["fleet"]["settings"]["headers"], wanted);
    let wanted = json!({"hide": ["X-Powered-By"], "response": {"X-Host": "$host"}});
    let output = convert("add-headers", json!({"X-Powered-By": "", "X-Host": "$host"}));
    assert_eq!(output.passing_values()["fleet"]["settings"]["headers"], wanted);
    for headers in [json!({"X-Country": "$geoip_country_code"}), json!({"Host": "a.test"})] {
        convert("proxy-set-headers", headers).assert_fails_for("proxy-set-headers");
    }
    convert("add-headers", json!({"X-Time": "$msec"})).assert_fails_for("add-headers");
}

#[test]
fn forwarded_headers_are_trusted_behind_the_proxy_protocol() {
    let both = Installation::new().with("use-proxy-protocol", "true").with("use-forwarded-headers", "true");
    assert_eq!(both.write().decisions(), ["trusted-proxies", "proxy-protocol"]);
    let output = both.with("proxy-real-ip-cidr", "10.0.0.0/8").write();
    let settings = &output.passing_values()["fleet"]["settings"];
    let peers = json!(["10.0.0.0/8"]);
    assert_eq!([&settings["proxyProtocolSourceRanges"], &settings["forwarded"]["trustedProxies"]], [&peers, &peers]);
}

#[test]
fn a_path_that_is_a_regex_through_its_neighbor_gets_use_regex_or_fails() {
    for path in ["/(api|ws)/private(.*)", "/api/v1/?", "/api/(private)"] {
        let api = ingress("a/api", "h.test/api/(.*)", &[("rewrite-target", "/$1")]);
        let mut pages = ingress("a/pages", &format!("h.test{path}"), &[]);
        let installation = Installation::of(&[api.clone(), pages.clone()]);
        installation.run(&MigrateArguments::default(), None).assert_fails_for("regex-neighbor");
        let output = installation.write();
        output.passing_values();
        assert_eq!(output.manifests, [ingress("a/pages", &format!("h.test{path}"), &[("use-regex", "true")])]);
        let other_host = ingress("a/pages", "i.test/", &[])["spec"]["rules"][0].clone();
        pages["spec"]["rules"].as_array_mut().unwrap().push(other_host);
        let output = Installation::of(&[api, pages]).write();
        output.assert_fails_for("regex-neighbor");
        assert!(output.manifests.is_empty());
    }
}

#[test]
fn an_annotation_that_was_inactive_does_not_become_active() {
    let passthrough = |value| ingress("a/one", "h.test/", &[("ssl-passthrough", value)]);
    let installation = Installation::of(&[passthrough("true")]);
    for off in [installation.clone(), installation.clone().with("--enable-ssl-passthrough", "false")] {
        off.run(&MigrateArguments::default(), None).assert_fails_for("ssl-passthrough");
        assert_eq!((off.write().code(), off.write().manifests), (0, vec![passthrough("false")]));
    }
    let on = installation.with("--enable-ssl-passthrough", "true").write();
    assert_eq!((on.code(), on.manifests), (0, Vec::new()));
    let snippet = Installation::of(&[ingress("a/one", "h.test/", &[("configuration-snippet", "return 204;")])]);
    snippet.with("allow-snippet-annotations", "false").write().assert_fails_for("configuration-snippet");
}

#[test]
fn an_ingress_outside_the_watched_namespace_stays_unserved() {
    let installation = Installation::of(&[ingress("a/one", "h.test/", &[]), ingress("b/two", "i.test/", &[])]);
    let output = installation.with("--watch-namespace", "a").write();
    assert_eq!(output.passing_values()["controller"]["watchNamespaces"], json!(["a"]));
    assert_eq!(output.report.objects.len(), 1);
}

#[test]
fn the_default_certificate_is_granted_to_the_namespace_of_the_release() {
    let installation = Installation::new().with("--default-ssl-certificate", "old/all");
    let granted = |fleet_namespace: Option<&str>| {
        let arguments = MigrateArguments { fleet_namespace: fleet_namespace.map(str::to_owned), ..writing(&[]) };
        let grants = installation.run(&arguments, None).manifests;
        Vec::from_iter(grants.iter().map(|grant| grant["spec"]["from"][0]["namespace"].as_str().unwrap().to_owned()))
    };
    let install = "helm install scalws oci://REGISTRY/charts/scalws --version VERSION";
    assert!(GUIDE.contains(&format!("{install} --namespace {} ", granted(None)[0])));
    assert_eq!((granted(Some("edge")), granted(Some("old"))), (vec!["edge".to_owned()], Vec::new()));
}

#[test]
fn a_host_in_two_namespaces_is_a_decision_whose_lines_resolve_it() {
    let installation = Installation::of(&[ingress("a/one", "h.test/a", &[]), ingress("b/two", "h.test/b", &[])]);
    let Output { mut report, .. } = installation.write();
    let decision = report.decisions.remove(0);
    assert_eq!((&*decision.about, decision.affects), ("shared-hosts", vec!["Ingress/b/two".to_owned()]));
    assert_eq!(installation.check(&report.values, &["shared-hosts"]), 1);
    let lines = manifests::values(decision.options[0].lines.as_bytes()).remove(0).unwrap();
    report.values["fleet"]["settings"] = lines["fleet"]["settings"].clone();
    assert_eq!(installation.check(&report.values, &[]), 0);
}

#[test]
fn unedited_values_answer_no_decision() {
    let external = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "a", "name": "web"},
        "spec": {"type": "ExternalName", "externalName": "web.internal"},
    });
    let annotated = |name, value| Installation::of(&[ingress("a/one", "h.test/", &[(name, value)])]);
    let mut seen = BTreeSet::new();
    for installation in [
        Installation::new().with("use-forwarded-headers", "true"),
        Installation::new().with("use-proxy-protocol", "true"),
        Installation::new().with("http-snippet", "limit_req zone=a;"),
        Installation::of(&[ingress("a/one", "h.test/", &[]), external]),
        annotated("auth-url", "http://login.sso.svc/"),
        annotated("auth-tls-secret", "pki/clients"),
        annotated("configuration-snippet", "add_header X-Frame-Options DENY;"),
    ] {
        let first = installation.write();
        let second = installation.run(&writing(&[]), Some(first.report.values.clone()));
        assert_eq!((first.code(), second.code(), second.decisions()), (1, 1, first.decisions()));
        let options = first.report.decisions.iter().flat_map(|decision| &decision.options);
        let offered = Vec::from_iter(options.filter_map(|option| option.lines.strip_prefix("--accept ")));
        assert_eq!(installation.check(&first.report.values, &offered), 0, "{}", first.text());
        seen.extend(first.decisions().into_iter().map(str::to_owned));
    }
    assert_eq!(seen.len(), 7, "{seen:?}");
}

#[test]
fn a_second_workload_of_the_installation_fails_until_it_is_accepted() {
    let mut old = Installation::new();
    old.others.push(workload("another", "--configmap=old/own --disable-catch-all"));
    assert_eq!(old.write().code(), 1);
    assert_eq!(old.run(&writing(&["workload/old/another"]), None).code(), 0);
}
