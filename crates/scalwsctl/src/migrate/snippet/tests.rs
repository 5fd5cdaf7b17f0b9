//! Tests what is not converted and what `--write` produces. The comparison with nginx is in
//! `e2e/tests/cluster/ingress`.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use testkit::Rng;

use super::blocks;
use super::conversion::{Context, Scope};
use crate::cli::MigrateArguments;
use crate::migrate::inventory::Inventory;
use crate::migrate::nginx::Nginx;
use crate::migrate::report::Compatibility::{Differs, NeedsDecision, Refused, Same};
use crate::migrate::report::Report;
use crate::migrate::{assess, convert, write};

const PREFIX: &str = "nginx.ingress.kubernetes.io";
const AUTH_URL: (&str, &str) = ("auth-url", "http://auth.test/");

/// Each of `paths` is a host with a path.
fn ingress(name: &str, paths: &[&str], annotations: &[(&str, &str)]) -> Value {
    let annotations = Value::from_iter(annotations.iter().map(|(name, value)| (format!("{PREFIX}/{name}"), *value)));
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let rules = Value::from_iter(paths.iter().map(|at| {
        let (host, path) = at.split_at(at.find('/').unwrap());
        json!({"host": host, "http": {"paths": [{"path": path, "pathType": "Prefix", "backend": backend}]}})
    }));
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"namespace": "a", "name": name, "annotations": annotations},
        "spec": {"ingressClassName": "nginx", "rules": rules},
    })
}

fn one(annotations: &[(&str, &str)]) -> Value {
    ingress("one", &["h.test/"], annotations)
}

fn config_map(data: Value) -> Value {
    json!({"kind": "ConfigMap", "metadata": {"namespace": "old", "name": "ingress-nginx-controller"}, "data": data})
}

struct Output {
    report: Report,
    files: BTreeMap<String, String>,
}

impl Output {
    fn of(objects: &[Value], arguments: &MigrateArguments) -> Output {
        let mut inventory = Inventory::default();
        for object in objects.iter() {
            inventory.add(object.clone());
        }
        let nginx = Nginx::find(&inventory, arguments).unwrap();
        let plan = convert(&inventory, &nginx, arguments, None);
        let report = assess(&inventory, &nginx, &plan, false).unwrap();
        Output { files: write::files(&inventory, &plan, &report).unwrap(), report }
    }

    fn objects(&self) -> Vec<Value> {
        let files = self.files.iter().filter(|(name, _)| name.starts_with("manifests/"));
        files.flat_map(|(_, text)| manifests::values(text.as_bytes())).map(Result::unwrap).collect()
    }

    fn remarks(&self) -> String {
        format!("{:?}", self.report.objects)
    }
}

fn writing() -> MigrateArguments {
    MigrateArguments { write: Some("out".into()), ..MigrateArguments::default() }
}

fn written(objects: &[Value]) -> Output {
    Output::of(objects, &writing())
}

#[test]
fn an_unsupported_directive_is_named_and_nothing_of_its_snippet_is_converted() {
    let (location, server, auth) = ("configuration-snippet", "server-snippet", "auth-snippet");
    for (name, text, wanted) in [
        (location, "sub_filter a hunter2;", "`sub_filter`: response bodies"),
        (location, "access_by_lua_block { ngx.exit(403) }", "`access_by_lua_block`: Lua"),
        (location, "rewrite ^/a/(.*) /$1 break;", "`rewrite`: only redirects"),
        (location, "rewrite ^/a/(.*) /b/$1 permanent;", "`rewrite`: capture groups"),
        (location, "return 302 https://$http_x_to/;", "`return`: the host"),
        (location, "add_header X-A $upstream_addr;", "`add_header`: the variable $upstream_addr"),
        (location, "proxy_set_header X-A a$hunter2;", "`proxy_set_header`: a variable"),
        (location, "proxy_set_header Host hunter2;", "upstream-vhost"),
        (location, "more_set_headers -s 404 'A: hunter2';", "`more_set_headers`: options"),
        (location, "set $proxy_upstream_name hunter2;", "`set`"),
        (location, "if ($args ~ hunter2) { return 403; }", "`if`"),
        (location, "if ($request_uri ~ /a%2f) { return 403; }", "`if`: a rule cannot test the query"),
        (location, "if ($uri ~ ^/(?!hunter2)) { return 403; }", "`if`: the regex"),
        (location, "if ($http_a) { add_header B c; }", "`add_header`: headers cannot depend"),
        (location, "set $a 1; if ($http_b) { set $a 2; } add_header C $a;", "depends on a condition"),
        (location, "if ($http_a ~ [a-z&&b]) { return 403; }", "`if`: the regex"),
        (location, "if ($request_method ~ ^(PROP|DELETE)) { return 405; }", "a list of methods"),
        (location, "satisfy any;", "`satisfy`"),
        (location, "deny hunter2", "syntax error"),
        (server, "location /a { proxy_set_header A b; proxy_pass http://hunter2; }", "`proxy_pass`"),
        (server, "location / { deny all; }", "the same location"),
        (auth, "if ($uri = /a) { return 200; }", "authentication cannot be skipped"),
    ] {
        let output = written(&[one(&[AUTH_URL, (name, &format!("server_tokens off;\n{text}"))])]);
        let remarks = output.remarks();
        assert!(remarks.contains("cannot be converted: line 2: ") && remarks.contains(wanted), "{text}: {remarks}");
        assert!(!remarks.contains("hunter2"), "{remarks}");
        assert_eq!((output.report.objects[0].result, output.objects()), (Refused, Vec::new()), "{text}");
    }
}

#[test]
fn a_header_that_a_snippet_clears_is_never_read_from_the_client() {
    let (clear, read) = ("more_clear_input_headers X-User;", "proxy_set_header X-Remote $http_x_user;");
    let both = format!("{clear} {read}");
    for annotations in [
        vec![("configuration-snippet", both.as_str())],
        vec![("server-snippet", clear), ("configuration-snippet", read)],
        vec![("configuration-snippet", clear), ("auth-snippet", read), AUTH_URL],
    ] {
        let output = written(&[one(&annotations)]);
        assert_eq!(output.report.objects[0].result, Refused, "{annotations:?}");
        assert!(output.remarks().contains("X-Remote reads a header"), "{}", output.remarks());
    }
}

#[test]
fn escaped_angle_brackets_stay_literal() {
    let objects = written(&[one(&[("configuration-snippet", r"if ($http_a ~ \<b\.\>) { return 403; }")])]).objects();
    assert_eq!(objects[0]["spec"]["rules"][0]["when"][0]["header"]["regex"], json!([r"<b\.>"]));
}

#[test]
fn without_write_a_convertible_snippet_is_refused_with_advice() {
    let input = [one(&[("configuration-snippet", "# only a comment")])];
    let before = Output::of(&input, &MigrateArguments::default());
    assert!(before.report.objects[0].result == Refused && before.remarks().contains("--write` converts"));
    let after = written(&input);
    assert_eq!((after.report.objects[0].result, after.objects().len()), (Same, 1), "{}", after.remarks());
}

#[test]
fn the_output_only_adds_annotations_and_converts_to_itself() {
    let text = "more_set_headers \"X-A: on\";  \n\n\t# é: 'a' \\\nadd_header X-B \"a\n  b\";\n";
    let mut input = one(&[("configuration-snippet", text), ("proxy-buffering", "off"), ("limit-rps", "10")]);
    let clean = input.clone();
    input["status"] = json!({"loadBalancer": {}});
    input["metadata"]["resourceVersion"] = json!("7");
    input["metadata"]["managedFields"] = json!([{"manager": "helm"}]);
    input["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"] = json!("{}");
    let output = written(&[input, ingress("plain", &["i.test/"], &[])]);
    assert_eq!(output.report.summary.same, 2, "{}", output.remarks());
    assert_eq!(Vec::from_iter(output.files.keys()), ["decisions.md", "manifests/a.yaml", "values.yaml"]);
    assert_eq!(output.report.values["fleet"]["settings"]["tenancy"]["allowedResponseHeaders"], json!(["X-A", "X-B"]));
    // kubectl reads YAML 1.1, in which these words are booleans.
    assert!(
        !output.files["manifests/a.yaml"].contains(": off\n") && !output.files["manifests/a.yaml"].contains(": on\n")
    );
    let [policy, mut converted] = <[Value; 2]>::try_from(output.objects()).unwrap();
    assert_eq!(written(&[policy.clone(), converted.clone()]).files, output.files);
    let annotations = converted["metadata"]["annotations"].as_object_mut().unwrap();
    assert_eq!(annotations.remove("scalws.io/policy").as_ref(), Some(&policy["metadata"]["name"]));
    annotations.remove("scalws.io/replaces-snippets").unwrap();
    assert_eq!(converted, clean);
}

#[test]
fn a_policy_has_no_namespace_if_its_ingress_has_none_and_replaces_no_other_policy() {
    let mut input = one(&[("configuration-snippet", "deny 10.0.0.1;")]);
    let other = json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy",
        "metadata": {"namespace": "a", "name": "one-snippets"}, "spec": {"maxBodyBytes": 1},
    });
    assert_eq!(written(&[input.clone(), other]).objects()[0]["metadata"]["name"], "one-snippets-2");
    input["metadata"].as_object_mut().unwrap().remove("namespace");
    assert_eq!(written(&[input]).objects()[0]["metadata"], json!({"name": "one-snippets"}));
}

#[test]
fn a_directive_becomes_an_annotation_only_where_nginx_serves_the_same() {
    let annotation = |annotations: &[(&str, &str)], name: &str| {
        let output = written(&[one(annotations)]);
        assert_ne!(output.report.objects[0].result, Refused, "{}", output.remarks());
        output.objects().pop().unwrap()["metadata"]["annotations"][format!("{PREFIX}/{name}")].clone()
    };
    let text = "client_max_body_size 100M; proxy_read_timeout 1h30m;";
    assert_eq!(annotation(&[("configuration-snippet", text)], "proxy-body-size"), "100m");
    assert_eq!(annotation(&[("configuration-snippet", text)], "proxy-read-timeout"), "5400");
    assert_eq!(annotation(&[("configuration-snippet", text), ("proxy-body-size", "2m")], "proxy-body-size"), "2m");
    assert_eq!(annotation(&[("server-snippet", text)], "proxy-body-size"), Value::Null);
    let either = [("configuration-snippet", "allow 10.0.0.0/8; deny all;"), ("satisfy", "any"), AUTH_URL];
    assert_eq!(annotation(&either, "whitelist-source-range"), "10.0.0.0/8");
}

#[test]
fn a_server_snippet_is_converted_for_all_ingresses_of_its_host_or_for_none() {
    let owner = |text| ingress("one", &["h.test/a"], &[("server-snippet", text)]);
    let other = ingress("two", &["h.test/b", "i.test/"], &[]);
    let different = ingress("two", &["h.test/b"], &[("server-snippet", "deny 10.0.0.1;")]);
    for (input, wanted) in [
        ([owner("add_header A b;"), other.clone()], "other hosts of a/two"),
        ([owner("location = /c { return 200; }"), other.clone()], "no Ingress of h.test has a path"),
        ([owner("deny 10.0.0.2;"), different], "different snippets"),
    ] {
        let output = written(&input);
        assert!(output.remarks().contains(wanted) && output.objects().is_empty(), "{}", output.remarks());
    }
    let objects = written(&[owner("location ~ secret { deny all; }"), other]).objects();
    assert_eq!(objects[1]["spec"]["rules"][0]["when"][0], json!({"host": {"exact": ["h.test"]}}), "{objects:?}");
}

#[test]
fn a_server_snippet_changes_no_namespace_that_does_not_have_it() {
    let snippet = [("server-snippet", "return 302 https://other.test/;")];
    let mut tenant = ingress("two", &["h.test/b"], &snippet);
    tenant["metadata"]["namespace"] = json!("b");
    let output = written(&[one(&[]), tenant.clone()]);
    assert!(
        output.remarks().contains("a/one of another namespace") && output.objects().is_empty(),
        "{}",
        output.remarks()
    );
    assert_eq!(written(&[one(&snippet), tenant]).objects().len(), 4);
}

#[test]
fn approximations_are_reported_as_differences() {
    for text in [
        "return 444;",
        "gzip on;",
        "expires 1d;",
        "proxy_set_header X-Forwarded-Proto https;",
        "if ($request_uri ~ ^/admin) { return 403; }",
        "rewrite ^/.well-known/host-meta /public.php?service=host-meta last;",
        "if ($request_method = OPTIONS) { add_header Access-Control-Max-Age 5; return 204; }",
    ] {
        let output = written(&[one(&[("configuration-snippet", text)])]);
        assert_eq!(output.report.objects[0].result, Differs, "{text}: {}", output.remarks());
    }
}

#[test]
fn a_directive_is_dropped_only_on_request() {
    let input = [one(&[("configuration-snippet", "sub_filter a b; sub_filter_once on; deny 10.0.0.1;")])];
    let refused = written(&input);
    assert!(refused.files["decisions.md"].contains("--omit 'sub_filter*'") && refused.report.summary.refused == 1);
    let output = Output::of(&input, &MigrateArguments { omit: vec!["sub_filter*".to_owned()], ..writing() });
    assert_eq!((output.report.objects[0].result, output.objects().len()), (Differs, 2));
}

#[test]
fn a_second_conversion_never_drops_rules_silently() {
    let input = one(&[("configuration-snippet", "sub_filter a b; deny 10.0.0.1;"), ("server-snippet", "# nothing")]);
    let first = Output::of(&[input], &MigrateArguments { omit: vec!["sub_filter".to_owned()], ..writing() });
    assert_eq!(written(&first.objects()).report.objects[0].result, Refused);
}

#[test]
fn an_ingress_without_paths_is_converted_if_its_snippet_responds_to_every_request() {
    let convert = |text: &str| {
        let mut input = one(&[("server-snippet", text)]);
        input["spec"]["rules"] = json!([{"host": "h.test"}]);
        written(&[input])
    };
    for text in ["return 301 https://i.test$request_uri;", "rewrite ^/(.*)$ https://i.test/$1 permanent;"] {
        let output = convert(text);
        assert_eq!(output.report.objects[0].result, Differs, "{text}: {}", output.remarks());
        let objects = output.objects();
        assert_eq!(objects[0]["spec"]["rules"][0]["redirect"]["statusCode"], 301);
        assert_eq!(written(&objects).objects(), objects);
    }
    let conditional = convert("rewrite ^/old$ https://i.test/ permanent;");
    assert_eq!((conditional.report.objects[0].result, conditional.objects()), (Refused, Vec::new()));
}

#[test]
fn config_map_snippets_become_fleet_headers() {
    let headers = "more_set_headers 'X-A: b'; proxy_hide_header X-Powered-By;";
    let data = json!({"server-snippet": headers, "http-snippet": "map $a $b { default 0; }"});
    let report = Output::of(&[one(&[]), config_map(data)], &MigrateArguments::default()).report;
    assert_eq!(
        report.values["fleet"]["settings"]["headers"],
        json!({"hide": ["X-Powered-By"], "response": {"X-A": "b"}})
    );
    assert_eq!(report.exit_code(false), 0, "{:?}", report.settings);
    let report = written(&[one(&[]), config_map(json!({"location-snippet": "deny 10.0.0.1;"}))]).report;
    assert_eq!(report.summary.settings_refused, 1);
}

#[test]
fn pasting_the_lines_of_the_decisions_resolves_them() {
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "a", "name": "web"},
        "spec": {"type": "ExternalName", "externalName": "web.internal"},
    });
    let mut input =
        [one(&[("backend-protocol", "HTTPS")]), service, config_map(json!({"use-forwarded-headers": "true"}))];
    let Output { report, .. } = written(&input);
    assert_eq!((report.objects[0].result, report.exit_code(false)), (NeedsDecision, 1), "{:?}", report.objects);
    let topics = Vec::from_iter(report.decisions.iter().map(|decision| decision.about.as_str()));
    assert_eq!(topics, ["trusted-proxies", "backend-tls", "external-names", "not-converted"]);
    let documents = |decision: usize, option: usize| {
        let lines = report.decisions[decision].options[option].lines.replace("CIDR, CIDR", "192.0.2.0/24");
        Vec::from_iter(manifests::values(lines.as_bytes()).into_iter().map(Result::unwrap))
    };
    let (trusted, unverified) = (documents(0, 0), documents(1, 2));
    let mut settings = report.values["fleet"]["settings"].clone();
    let flags = report.decisions[2..].iter().flat_map(|decision| decision.options[0].lines.lines());
    let accept = flags.map(|flag| flag.strip_prefix("--accept ").unwrap().to_owned()).collect();
    settings["forwarded"] = trusted[0]["fleet"]["settings"]["forwarded"].clone();
    let extend = |to: &mut Value, from: &Value| to.as_object_mut().unwrap().extend(from.as_object().unwrap().clone());
    extend(&mut settings["tenancy"], &unverified[1]["fleet"]["settings"]["tenancy"]);
    extend(&mut input[0]["metadata"]["annotations"], &unverified[0]);
    let mut inventory = Inventory::default();
    for object in input.into_iter() {
        inventory.add(object);
    }
    let nginx = Nginx::find(&inventory, &writing()).unwrap();
    let values = json!({"fleet": {"settings": settings}});
    let plan = convert(&inventory, &nginx, &MigrateArguments { accept, ..writing() }, Some(values));
    let report = assess(&inventory, &nginx, &plan, false).unwrap();
    assert_eq!((report.exit_code(false), report.decisions.len()), (0, 0), "{report:?}");
}

#[test]
fn existing_files_are_never_overwritten() {
    let directory = tempfile::tempdir().unwrap();
    let files = |text: &str| BTreeMap::from([("values.yaml".to_owned(), text.to_owned())]);
    write::check_empty(directory.path()).unwrap();
    write::store(directory.path(), &files("edited")).unwrap();
    assert!(write::check_empty(directory.path()).is_err() && write::store(directory.path(), &files("new")).is_err());
    assert_eq!(std::fs::read_to_string(directory.path().join("values.yaml")).unwrap(), "edited");
}

#[test]
fn mutated_snippets_never_panic() {
    const TEXT: &str = "set $a 1; if ($http_b ~* \"c\") { set $a \"${a}é\"; } if ($a = 1) { return 301 https://i$uri; }\n\
        location ~ /d { limit_except GET { deny all; } allow ::1; return 200 'e'; } # f\n\
        rewrite ^/(.*)$ /g/$1? permanent; expires 1h; more_set_headers 'H: $host'; client_max_body_size 1m;";
    let text = Vec::from_iter(TEXT.chars());
    let alphabet = Vec::from_iter("{}();$\"'\\# \né~=*".chars());
    let convert = |text: &str, context| blocks::convert(text, Scope { context, ingress: None, omitted: &[] }).is_ok();
    let mut converted = 0;
    for seed in 0..3000 {
        let (mut rng, mut text) = (Rng::new(seed), text.clone());
        for _ in 0..=rng.below(3) {
            let at = rng.index(text.len());
            if rng.one_in(2) { text.insert(at, *rng.pick(&alphabet)) } else { _ = text.remove(at) }
        }
        let context = *rng.pick(&[Context::Server, Context::Server, Context::Location, Context::Auth]);
        converted += usize::from(convert(&String::from_iter(text), context));
    }
    assert!(converted > 50, "only {converted} mutations reach the end of the conversion");
    let doubling = "set $a a;".to_owned() + &"set $a $a$a;".repeat(64);
    let branching = "if ($http_a) { set $a $a; }".repeat(64);
    for text in ["a {".repeat(50_000), doubling, branching] {
        assert!(!convert(&text, Context::Location));
    }
}
