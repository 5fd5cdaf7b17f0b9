//! Tests the migration report on in-memory objects.

mod completeness;
mod input;

use serde_json::{Value, json};
use translate::annotations::{Treatment, entries, entry};
use translate::{NamespacedName, ObjectId, ObjectKind};

use super::differences::{GLOBAL, PER_INGRESS};
use super::dry_run::DISPENSABLE;
use super::report::Compatibility::{self, Differs, NeedsDecision, NotChecked, Refused, Same};
use super::report::Report;
use super::{Inventory, MigrateArguments, Nginx, render};
use crate::output::Paint;

pub(super) const GUIDE: &str = concat!(
    include_str!("../../../../../docs/guides/migrate-from-ingress-nginx.md"),
    include_str!("../../../../../docs/guides/migrate-differences.md"),
    include_str!("../../../../../docs/guides/migrate-cut-over.md"),
);

/// `at` is a host with a path.
pub(super) fn ingress(name: &str, at: &str, annotations: &[(&str, &str)]) -> Value {
    let ((namespace, name), (host, path)) = (name.split_once('/').unwrap(), at.split_at(at.find('/').unwrap()));
    let annotations = Value::from_iter(
        annotations.iter().map(|(name, value)| (format!("nginx.ingress.kubernetes.io/{name}"), *value)),
    );
    let path = json!({"path": path, "pathType": "Prefix", "backend": backend()});
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"namespace": namespace, "name": name, "annotations": annotations},
        "spec": {"ingressClassName": "nginx", "rules": [{"host": host, "http": {"paths": [path]}}]},
    })
}

fn backend() -> Value {
    json!({"service": {"name": "web", "port": {"name": "http"}}})
}

fn one(annotations: &[(&str, &str)]) -> Value {
    ingress("a/one", "h.test/", annotations)
}

fn with(mut ingress: Value, field: &str, value: Value) -> Value {
    ingress["spec"][field] = value;
    ingress
}

pub(super) fn config_map(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "old", "name": name}, "data": data})
}

pub(super) fn workload(name: &str, flags: &str) -> Value {
    let args = Vec::from_iter(["/nginx-ingress-controller"].into_iter().chain(flags.split_whitespace()));
    json!({"kind": "Deployment", "metadata": {"namespace": "old", "name": name}, "spec": {"template": {"spec": {"containers": [{"args": args}]}}}})
}

pub(super) fn inventory(objects: &[Value]) -> Inventory {
    let mut inventory = Inventory::default();
    for object in objects.iter() {
        inventory.add(object.clone());
    }
    inventory
}

fn assess(inventory: &Inventory, overrides: Option<Value>) -> Report {
    assess_with(inventory, &MigrateArguments::default(), overrides, false)
}

fn assess_with(inventory: &Inventory, arguments: &MigrateArguments, overrides: Option<Value>, acme: bool) -> Report {
    let nginx = Nginx::find(inventory, arguments).unwrap();
    let overrides = overrides.map(|settings| json!({"fleet": {"settings": settings}}));
    super::assess(inventory, &nginx, &super::convert(inventory, &nginx, arguments, overrides), acme).unwrap()
}

fn report(objects: &[Value]) -> Report {
    assess(&inventory(objects), None)
}

fn of_keys(data: Value) -> Report {
    report(&[config_map("ingress-nginx-controller", data), one(&[])])
}

pub(super) fn text(report: &Report, wide: bool) -> String {
    render::text(report, &render::values(report).unwrap(), wide, Paint::plain())
}

/// Returns the most severe remark on a topic, from the first Ingress or the settings.
fn reported(report: &Report, about: &str) -> Option<Compatibility> {
    let remarks = report.objects[0].remarks.iter().chain(&report.settings);
    remarks.filter(|remark| remark.about == about).map(|remark| remark.result).min()
}

#[test]
fn with_acme_a_host_without_a_secret_differs_unless_cert_manager_has_it() {
    let plain = with(one(&[]), "tls", json!([{"hosts": ["h.test"]}]));
    let mut managed = plain.clone();
    managed["metadata"]["annotations"]["cert-manager.io/issuer"] = json!("ca");
    for (ingress, acme, wanted) in [(&plain, true, Some(Differs)), (&plain, false, None), (&managed, true, None)] {
        let inventory = inventory(std::slice::from_ref(ingress));
        let report = assess_with(&inventory, &MigrateArguments::default(), None, acme);
        assert_eq!(reported(&report, "acme"), wanted, "{ingress}");
    }
}

#[test]
fn every_warning_refusal_and_difference_of_the_table_appears() {
    let example = |name| entry(name).and_then(|entry| entry.class).map_or("true", |class| class.example);
    let overrides = json!({"globalAuth": {"url": "http://auth.test/"}});
    for entry in entries() {
        let mut input = vec![(entry.name, example(entry.name))];
        input.extend(match entry.name {
            "enable-global-auth" => Some((entry.name, "false")),
            "auth-url" => Some((entry.name, "https://auth.test/")),
            "denylist-source-range" => Some(("satisfy", "any")),
            "auth-tls-match-cn" => Some(("auth-tls-verify-client", "optional_no_ca")),
            _ => None,
        });
        let report = assess(&inventory(&[one(&input)]), Some(overrides.clone()));
        let (result, words) = match entry.treatment {
            Treatment::Supported(_) if entry.difference.is_empty() => continue,
            Treatment::Supported(_) => (None, entry.difference),
            Treatment::Harmless => (Some(Same), entry.meaning),
            Treatment::Ignored if DISPENSABLE.contains(&entry.name) => (Some(Differs), entry.meaning),
            Treatment::Ignored => (Some(NeedsDecision), entry.meaning),
            Treatment::Snippet if ["auth-snippet", "configuration-snippet", "server-snippet"].contains(&entry.name) => {
                continue;
            }
            Treatment::Snippet | Treatment::Refused => (Some(Refused), entry.meaning),
        };
        let shown = Vec::from_iter(text(&report, true).split_whitespace()).join(" ");
        assert!(
            shown.contains(words) && reported(&report, entry.name).is_some(),
            "{} is not reported: {shown}",
            entry.name
        );
        assert!(result.is_none_or(|result| result == report.objects[0].result), "{}: {shown}", entry.name);
    }
}

#[test]
fn an_inapplicable_difference_is_not_reported() {
    for input in [
        ("backend-protocol", "HTTP"),
        ("backend-protocol", "grpc"),
        ("enable-cors", "false"),
        ("auth-url", "http://auth.a.svc/"),
    ] {
        let report = report(&[one(&[input]), ingress("a/two", "h.test/two", &[])]);
        assert_eq!((reported(&report, input.0), report.exit_code(true)), (None, 0), "{}", text(&report, true));
    }
}

#[test]
fn every_difference_without_an_annotation_is_found_and_is_in_the_guide() {
    let cases = [
        ("shared-host", vec![one(&[]), ingress("b/two", "h.test/b", &[])]),
        ("equal-age", vec![one(&[]), ingress("a/two", "h.test/", &[])]),
        ("trailing-slash", vec![ingress("a/one", "h.test/foo/", &[])]),
        (
            "regex-neighbor",
            vec![ingress("a/one", "h.test/v1.0", &[]), ingress("a/two", "h.test/b", &[("rewrite-target", "/")])],
        ),
        ("default-backend-beside-rules", vec![with(one(&[]), "defaultBackend", backend())]),
        ("tls-host-without-rule", vec![with(one(&[]), "tls", json!([{"hosts": ["h.test", "i.test"]}]))]),
        ("shared-service", vec![one(&[]), ingress("a/two", "i.test/", &[("upstream-hash-by", "$host")])]),
        ("exempt-paths", vec![ingress("a/one", "h.test/.well-known/acme-challenge", &[("use-regex", "true")])]),
        ("no-class", vec![with(one(&[]), "ingressClassName", Value::Null)]),
    ];
    assert_eq!(cases.len(), PER_INGRESS.len());
    for (name, objects) in cases {
        let report = report(&objects);
        let found =
            PER_INGRESS.iter().map(|difference| difference.name).filter(|name| reported(&report, name).is_some());
        assert_eq!(Vec::from_iter(found), [name]);
    }
    for (name, text) in
        PER_INGRESS.iter().map(|one| (one.name, one.text)).chain(GLOBAL.iter().map(|one| (one.name, one.text)))
    {
        assert!(GUIDE.contains(&format!("| `{name}` | {text} |")), "the guide lacks the text of {name}: {text}");
    }
}

#[test]
fn chosen_settings_decide_what_is_refused() {
    let shared = inventory(&[one(&[]), ingress("b/two", "h.test/b", &[])]);
    let code = |tenancy| assess(&shared, Some(json!({"tenancy": tenancy}))).exit_code(false);
    assert_eq!([code(json!({})), code(json!({"crossNamespacePaths": true}))], [1, 0]);
    assert_eq!(code(json!({"crossNamespacePaths": true, "typo": 1})), 1);
    let guarded = inventory(&[one(&[("whitelist-source-range", "10.0.0.0/8")]), ingress("b/two", "h.test/b", &[])]);
    let report = assess(&guarded, Some(json!({"tenancy": {"crossNamespacePaths": true}})));
    assert_eq!(report.objects[1].result, Refused, "a dropped path: {}", text(&report, true));
}

#[test]
fn unavailable_objects_are_not_checked_and_absent_objects_refuse_the_ingress() {
    for form in ["auth-file", "auth-map"] {
        let input = [
            ("auth-type", "basic"),
            ("auth-secret", "users"),
            ("auth-secret-type", form),
            ("auth-tls-secret", "a/ca"),
            ("backend-protocol", "HTTPS"),
            ("proxy-ssl-secret", "a/ca"),
            ("custom-headers", "a/more"),
            ("default-backend", "pages"),
        ];
        let mut inventory = inventory(&[with(one(&input), "tls", json!([{"secretName": "pair"}]))]);
        let report = assess(&inventory, None);
        let remarks = &report.objects[0].remarks;
        assert_eq!(remarks.iter().filter(|remark| remark.result == NotChecked).count(), 6, "{remarks:#?}");
        for remark in remarks.iter().filter(|remark| remark.result != NotChecked && remark.about != "backend-tls") {
            assert!(
                entry(&remark.about).is_some_and(|entry| entry.difference == remark.message),
                "a placeholder is invalid: {remark:?}"
            );
        }
        inventory.absent.insert(ObjectId::new(ObjectKind::Secret, NamespacedName::new("a", "users")));
        assert_eq!(reported(&assess(&inventory, None), "auth-secret"), Some(Refused));
    }
}

#[test]
fn every_ingress_with_a_verified_server_is_named() {
    let https = ("backend-protocol", "https");
    for objects in [
        vec![one(&[https])],
        vec![one(&[("backend-protocol", "GRPCS"), ("proxy-ssl-verify", "off")])],
        vec![one(&[https, ("server-snippet", "x")])],
        vec![one(&[("auth-url", "https://auth.test/")])],
        vec![one(&[("mirror-target", "https://copy.test/")])],
        vec![one(&[("canary", "true")]), ingress("a/two", "h.test/", &[https])],
    ] {
        let shown = text(&report(&objects), false);
        assert!(shown.contains("BACKEND TLS\n  Ingress/a/one"), "{shown}");
    }
    assert!(text(&report(&[one(&[https])]), false).contains("web.a.svc"));
}

#[test]
fn every_documented_key_is_converted_to_its_setting() {
    let input = "ssl-redirect=false force-ssl-redirect=true preserve-trailing-slash=true proxy-body-size=2M proxy-connect-timeout=600 \
        proxy-send-timeout=7 proxy-read-timeout=8 proxy-next-upstream=http_502 proxy-next-upstream-tries=2 proxy-next-upstream-timeout=9 \
        proxy-request-buffering=off proxy-buffering=on load-balance=round_robin service-upstream=true custom-http-errors=404,503 \
        whitelist-source-range=10.0.0.0/8 denylist-source-range=10.0.0.1 enable-opentelemetry=true opentelemetry-trust-incoming-span=false \
        http-redirect-code=301 no-tls-redirect-locations=/a no-auth-locations= limit-req-status-code=429 limit-conn-status-code=429 \
        block-cidrs=::1 global-auth-url=http://auth.test/ global-auth-method=POST global-auth-signin=https://auth.test/in \
        global-auth-signin-redirect-param=to global-auth-response-headers=X-User global-allowed-response-headers=X-A,X-B \
        ssl-reject-handshake=true ssl-protocols=TLSv1.1,TLSv1.3 use-http2=false hsts=false hsts-max-age=5 hsts-include-subdomains=false \
        hsts-preload=true use-forwarded-headers=false enable-real-ip=true proxy-real-ip-cidr=10.0.0.0/24 forwarded-for-header=X-Client \
        compute-full-forwarded-for=true enable-underscores-in-headers=true proxy-set-headers=old/more add-headers=old/more \
        hide-headers=Server log-format-upstream={} disable-access-log=false otlp-collector-host=otel.test otel-service-name=edge \
        otel-sampler=TraceIdRatioBased otel-sampler-ratio=0.25 use-proxy-protocol=false keep-alive=620 \
        upstream-keepalive-timeout=4 \
        client-header-timeout=10 client-body-timeout=10 large-client-header-buffers=4,32k proxy-buffer-size=128k \
        block-user-agents=~*bot use-gzip=true enable-brotli=true gzip-types=text/css brotli-types=text/css gzip-min-length=9 \
        brotli-min-length=9";
    let flags = "--configmap=$(POD_NAMESPACE)/own --annotations-prefix x.test --default-ssl-certificate=old/all --default-backend-service=scalws-system/pages";
    let data = Value::from_iter(input.split(' ').map(|pair| pair.split_once('=').unwrap()));
    let report =
        report(&[workload("w", flags), config_map("own", data), config_map("more", json!({"X-A": "a"})), one(&[])]);
    let settings = &report.values["fleet"]["settings"];
    for row in translate::objects::settings_markdown().lines().skip(2) {
        let cells = Vec::from_iter(row.split('|').map(|cell| cell.trim().replace('`', "")));
        let value = settings.pointer(&format!("/{}", cells[1].replace('.', "/")));
        for name in cells[5].split_terminator(", ") {
            assert!(reported(&report, name).is_some(), "no remark for {name}");
            assert!(value.is_some() || cells[1] == "proxyProtocolSourceRanges", "{name} does not lead to {}", cells[1]);
        }
    }
    let read = [
        "/ingress/defaults/proxyBodySizeBytes",
        "/ingress/defaults/proxyConnectTimeoutSeconds",
        "/tls/versions",
        "/noAuthPaths",
    ];
    assert_eq!(json!(read.map(|at| settings.pointer(at))), json!([2_097_152, 75, ["TLSv1.3"], []]));
    let tracing = json!({ "endpoint": "http://otel.test:4317", "protocol": "grpc", "serviceName": "edge",
        "sampler": "parentbased_traceidratio", "sampleRatio": 0.25 });
    assert_eq!(report.values["tracing"], tracing);
    let keys =
        json!({"otlp-collector-host": "10.0.0.1", "otlp-collector-port": "1", "otel-sampler-parent-based": "false"});
    let tracing = json!({ "endpoint": "http://10.0.0.1:1", "protocol": "grpc", "sampler": "always_on" });
    assert_eq!(of_keys(keys).values["tracing"], tracing);
    assert_eq!(report.exit_code(false), 0, "{}", text(&report, true));
    let proxied = of_keys(json!({"use-proxy-protocol": "true"})).values;
    assert_eq!(proxied["fleet"]["settings"]["proxyProtocolSourceRanges"], json!(["0.0.0.0/0", "::/0"]));
}

#[test]
fn unconverted_keys_are_reported_and_security_keys_fail() {
    for (key, value, result) in [
        ("use-forwarded-headers", "true", NeedsDecision),
        ("whitelist-source-range", "10.0.0.0/8,office", Refused),
        ("block-user-agents", "bot", Same),
        ("block-user-agents", "~bot(?!ok)", Refused),
        ("http-snippet", "x", Refused),
        ("enable-modsecurity", "true", Refused),
        ("enable-modsecurity", "false", Same),
        ("proxy-read-timeout", "60s", Differs),
        ("proxy-read-timeout", "-1", NeedsDecision),
        ("use-gzip", "true", Same),
        ("otlp-collector-host", "me:secret@otel", NeedsDecision),
        ("otel-sampler", "AlwaysOff", Same),
        ("of-tomorrow", "1", NeedsDecision),
        ("worker-processes", "4", Same),
    ] {
        let report = of_keys(json!({key: value}));
        assert_eq!(reported(&report, key), Some(result), "{key}");
        assert_eq!(
            [false, true].map(|strict| report.exit_code(strict) == 1),
            [result < Differs, result != Same],
            "{key}"
        );
        assert!(!report.values.to_string().contains(".0.0.0/"), "{key}: {}", report.values);
    }
}

#[test]
fn a_setting_that_is_not_converted_as_written_names_the_value_that_applies() {
    for (key, value, instead) in [
        ("keep-alive", "0", "the default 75 applies"),
        ("client-header-timeout", "2m", "the default 60 applies"),
        ("client-body-timeout", "2m", "the default 60 applies"),
        ("custom-http-errors", "302", "the default [] applies"),
        ("large-client-header-buffers", "4 256k", "524288 bytes applies"),
        ("proxy-buffer-size", "2m", "1048576 bytes applies"),
        ("proxy-body-size", "10MB", r#""10MB" must be an integer with an optional suffix k, m or g"#),
        ("proxy-buffer-size", "8KB", r#""8KB" must be an integer with an optional suffix k, m or g"#),
        ("hsts-max-age", "1y", r#""1y" must be a non-negative integer without a unit;"#),
        ("keep-alive-requests", "100", "no limit"),
        ("enable-ocsp", "true", "no OCSP response is stapled"),
        ("log-format-upstream", "$status", "accessLogFormat: IngressNginx applies"),
        ("log-format-upstream", "{}", "accessLogFormat: JSON applies"),
        ("enable-real-ip", "true", "the peer's address is the client address"),
    ] {
        let remarks = of_keys(json!({key: value})).settings;
        assert!(remarks.iter().any(|remark| remark.about == key && remark.message.contains(instead)), "{remarks:#?}");
    }
}

#[test]
fn line_endings_and_no_break_spaces_in_a_list_are_ignored() {
    let lists = |space: &str| {
        let list = |first: &str, second: &str| format!("{first},{space}{second}{space}");
        json!({
            "whitelist-source-range": list("10.0.0.0/8", "192.0.2.0/24"),
            "block-cidrs": list("10.1.0.0/16", "10.2.0.0/16"),
            "use-forwarded-headers": "true",
            "proxy-real-ip-cidr": list("10.3.0.0/16", "10.4.0.0/16"),
            "hide-headers": list("X-A", "X-B"),
            "custom-http-errors": list("404", "503"),
            "proxy-next-upstream": format!("error{space}timeout"),
        })
    };
    let plain = of_keys(lists(" ")).values;
    assert_eq!(plain["fleet"]["settings"]["defaultAllowSourceRanges"], json!(["10.0.0.0/8", "192.0.2.0/24"]));
    for space in ["\r\n", "\u{a0}"] {
        assert_eq!(of_keys(lists(space)).values, plain, "{space:?}");
    }
}

#[test]
fn a_value_is_converted_as_ingress_nginx_reads_it_and_gets_a_remark() {
    let with = |key: &str, value: Option<&str>| of_keys(json!({"proxy-real-ip-cidr": "10.0.0.0/8", key: value}));
    for (key, written, in_effect) in [
        ("ssl-redirect", "off", None),
        ("ssl-redirect", "fALSE", None),
        ("ssl-redirect", "false\n", None),
        ("ssl-redirect", "", Some("false")),
        ("hsts", "off", None),
        ("use-forwarded-headers", "on", None),
        ("use-proxy-protocol", "on", None),
        ("disable-access-log", "on", None),
        ("enable-modsecurity", "on", None),
        ("proxy-read-timeout", "3600\n", None),
        ("proxy-read-timeout", "0120", Some("80")),
        ("proxy-next-upstream-tries", "", Some("0")),
        ("http-redirect-code", "303", None),
        ("custom-http-errors", "404 503", None),
        ("custom-http-errors", "404, 200,x", Some("404")),
    ] {
        let [report, expected] = [Some(written), in_effect].map(|value| with(key, value));
        assert_eq!(report.values, expected.values, "{key}: {written:?}");
        assert_eq!(report.exit_code(false), expected.exit_code(false), "{key}: {written:?}");
        let remark = report.settings.iter().find(|remark| remark.message.contains(&format!("{written:?}")));
        assert_eq!(remark.map(|remark| (&*remark.about, remark.result)), Some((key, Differs)), "{written:?}");
    }
    let switches = of_keys(json!({"proxy-buffering": "on", "proxy-request-buffering": "off"})).values;
    let expected = json!({"proxyBuffering": true, "proxyRequestBuffering": false});
    assert_eq!(switches["fleet"]["settings"]["ingress"]["defaults"], expected);
}

#[test]
fn only_a_value_that_ingress_nginx_accepts_opts_out_of_global_auth() {
    for (value, namespaces) in [("false", json!(["a"])), ("off", Value::Null)] {
        let keys = config_map("ingress-nginx-controller", json!({"global-auth-url": "https://sso.test/"}));
        let values = report(&[keys, one(&[("enable-global-auth", value)])]).values;
        assert_eq!(values["fleet"]["settings"]["tenancy"]["globalAuthOptOut"], namespaces, "{value}");
    }
}

#[test]
fn compression_keys_become_one_setting() {
    for (keys, expected) in [
        (json!({"use-gzip": "false", "gzip-types": "*"}), Value::Null),
        (json!({"enable-brotli": "true"}), json!({"encodings": ["br"]})),
        (
            json!({"use-gzip": "true", "gzip-types": "Text/CSS", "gzip-min-length": "100", "enable-brotli": "true",
                "brotli-types": "font/ttf text/css", "brotli-min-length": "20"}),
            json!({"encodings": ["br", "gzip"], "types": ["font/ttf", "text/css", "text/html"], "minBytes": 20}),
        ),
    ] {
        assert_eq!(of_keys(keys).values["fleet"]["settings"]["compression"], expected);
    }
}

#[test]
fn secrets_in_other_namespaces_get_grants_unless_ingress_nginx_refused_them() {
    let client_ca = [("auth-tls-secret", "pki/clients")];
    let convert = |keys: Value, write: bool| {
        let inventory = inventory(&[
            workload("w", "--configmap=old/own --default-ssl-certificate=old/all"),
            config_map("own", keys),
            one(&client_ca),
            ingress("a/two", "i.test/", &client_ca),
        ]);
        let arguments = MigrateArguments { write: write.then(|| "out".into()), ..MigrateArguments::default() };
        let plan = super::convert(&inventory, &Nginx::find(&inventory, &arguments).unwrap(), &arguments, None);
        let grants = plan.objects.iter().filter(|object| object["kind"] == "ReferenceGrant");
        let names = Vec::from_iter(grants.map(|grant| grant["metadata"]["name"].clone()));
        (json!(names), reported(&assess_with(&inventory, &arguments, None, false), "auth-tls-secret"))
    };
    assert_eq!(convert(json!({}), false), (json!([]), Some(Refused)));
    assert_eq!(convert(json!({}), true), (json!(["proxyfleet.scalws-system.all", "ingress.a.clients"]), Some(Differs)));
    let refusing = json!({"allow-cross-namespace-resources": "false"});
    assert_eq!(convert(refusing, true), (json!(["proxyfleet.scalws-system.all"]), Some(Refused)));
}

#[test]
fn no_secret_and_no_snippet_is_printed() {
    let keys = json!({
        "server-snippet": "hunter2", "ssl-session-ticket-key": "hunter2", "of-tomorrow": "hunter2", "proxy-set-headers": "old/more",
        "global-auth-url": "http://auth.test/?token=hunter2", "global-auth-signin": "https://me:hunter2@auth.test/",
    });
    let mut malformed = ingress("a/three", "j.test/", &[]);
    malformed["metadata"]["annotations"] = json!("server-snippet hunter2");
    let report = report(&[
        config_map("ingress-nginx-controller", keys),
        config_map("more", json!({"X-Api-Key": "hunter2"})),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": "a", "name": "users"}, "stringData": {"auth": "me:hunter2"}}),
        one(&[("configuration-snippet", "hunter2"), ("auth-url", "http://me:hunter2@auth.test/")]),
        ingress("a/two", "i.test/", &[("auth-type", "basic"), ("auth-secret", "users")]),
        malformed,
    ]);
    assert_eq!(report.objects.len(), 3);
    assert!(!json!(report).to_string().contains("hunter2"), "{}", text(&report, true));
}

#[test]
fn only_one_installation_is_selected() {
    let class = |name: &str, controller: &str, default: &str| {
        let annotations = json!({"ingressclass.kubernetes.io/is-default-class": default});
        json!({"kind": "IngressClass", "metadata": {"name": name, "annotations": annotations}, "spec": {"controller": controller}})
    };
    let of = |name: &str, class: Value| with(ingress(name, "h.test/", &[]), "ingressClassName", class);
    let mut annotated = of("a/annotated", Value::Null);
    annotated["metadata"]["annotations"] = json!({"kubernetes.io/ingress.class": "inner"});
    let inventory = inventory(&[
        workload("outer", "--configmap=old/outer"),
        workload("inner", "--configmap=old/inner --controller-class=k8s.io/inner"),
        class("nginx", "k8s.io/ingress-nginx", "true"),
        class("inner", "k8s.io/inner", "false"),
        of("a/field", json!("nginx")),
        of("a/none", Value::Null),
        annotated,
    ]);
    let selected = |class: &[&str]| {
        let arguments =
            MigrateArguments { class: class.iter().map(ToString::to_string).collect(), ..MigrateArguments::default() };
        let ingresses = Nginx::find(&inventory, &arguments).map(|nginx| nginx.ingresses(&inventory).selected);
        ingresses.map(|all| Vec::from_iter(all.iter().map(|one| one.key().name.to_string())))
    };
    assert!(selected(&[]).unwrap_err().0.contains("--configmap old/inner --class inner, or "));
    assert_eq!(selected(&["nginx"]).unwrap(), ["field", "none"]);
    assert_eq!(selected(&["inner"]).unwrap(), ["annotated"]);
    assert_eq!(report(&[]).exit_code(false), 4, "finding nothing passes");
}

#[test]
fn a_large_report_is_short_but_lists_every_refused_ingress() {
    let input = |n: usize| {
        if n.is_multiple_of(50) { ("server-snippet", "x") } else { [("affinity", "cookie"), ("limit-rps", "5")][n % 2] }
    };
    let report =
        report(&Vec::from_iter((0..2000).map(|n| ingress(&format!("n{n}/web"), &format!("h{n}.test/"), &[input(n)]))));
    let shown = text(&report, false);
    assert!(shown.lines().count() < 150 && shown.contains("1000 work the same, 960 differ, 40 refused"), "{shown}");
    assert!((0..2000).step_by(50).all(|n| shown.contains(&format!("Ingress/n{n}/web"))), "{shown}");
    assert_eq!(text(&report, true).matches("Ingress/n").count(), 2000);
}

#[test]
fn the_guide_matches_the_example_output() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/ingress-nginx");
    let shown = text(&assess(&Inventory::read(&[directory]).unwrap(), None), false);
    let quoted = GUIDE.split("```").find(|block| block.starts_with("text\n")).unwrap();
    assert!(quoted.lines().count() > 5 && quoted.lines().skip(1).all(|line| shown.contains(line)), "{shown}");
}

#[test]
fn objects_that_query_the_metrics_of_ingress_nginx_need_a_decision() {
    let query = json!({"any": [{"query": "sum(rate(nginx_ingress_controller_requests[1m]))"}]});
    let canary = |provider: &str, metric: Value| json!({"provider": provider, "ingressRef": {"name": "one"}, "analysis": {"metrics": [metric]}});
    let builtin = json!({"name": "request-success-rate"});
    for (kind, spec, is_reported) in [
        ("AnalysisTemplate", query.clone(), true),
        ("MetricTemplate", query.clone(), true),
        ("ScaledObject", query.clone(), true),
        ("HorizontalPodAutoscaler", query.clone(), true),
        ("PrometheusRule", query, true),
        ("PrometheusRule", json!({"expr": "scalwsd_route_requests_total"}), false),
        ("Canary", canary("nginx", builtin.clone()), true),
        ("Canary", canary("", builtin.clone()), true),
        ("Canary", canary("skipper", builtin), false),
        ("Canary", canary("nginx", json!({"name": "request-duration", "templateRef": {"name": "own"}})), true),
        ("Canary", canary("nginx", json!({"name": "latency", "templateRef": {"name": "own"}})), false),
    ] {
        let user = json!({"kind": kind, "metadata": {"namespace": "b", "name": "x"}, "spec": spec});
        let inventory = inventory(&[one(&[]), user]);
        let report = assess(&inventory, None);
        assert_eq!(reported(&report, "nginx-metrics"), is_reported.then_some(NeedsDecision), "{kind} {spec}");
        assert_eq!(text(&report, false).contains(&format!("{kind}/b/x")), is_reported, "{kind} {spec}");
        let is_for_releases = matches!(kind, "Canary" | "MetricTemplate" | "AnalysisTemplate");
        let guide = if is_for_releases { "canary-releases.md" } else { "migrate-differences.md" };
        assert_eq!(text(&report, false).contains(guide), is_reported, "{kind} {spec}");

        let of_a = MigrateArguments { namespace: Some("a".to_owned()), ..MigrateArguments::default() };
        assert_eq!(reported(&assess_with(&inventory, &of_a, None, false), "nginx-metrics"), None);
    }
}

#[test]
fn a_login_host_that_other_namespaces_use_is_assigned_in_the_values() {
    let url = "https://sso.test/auth";
    let login = ingress("platform/sso", "sso.test/", &[]);
    let app = |name| ingress(name, "h.test/", &[("auth-url", url)]);
    let global = config_map("ingress-nginx-controller", json!({"global-auth-url": url}));
    let entries = json!([{"host": "sso.test", "namespaces": ["platform"]}]);
    for (user, wanted) in [(app("a/app"), &entries), (global, &entries), (app("platform/app"), &Value::Null)] {
        let report = report(&[login.clone(), user]);
        assert_eq!(&report.values["fleet"]["settings"]["tenancy"]["domains"], wanted);
        assert!(report.objects.iter().all(|object| object.result != Refused), "{}", text(&report, true));
    }

    let edited = assess(&inventory(&[login, app("a/app")]), Some(json!({})));
    assert!(edited.objects.iter().any(|object| object.result == Refused));
    assert!(text(&edited, true).contains("tenancy.domains"));
}
