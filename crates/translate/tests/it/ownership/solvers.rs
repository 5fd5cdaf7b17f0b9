//! An Ingress that answers ACME tokens shares its host with routes, and takes no other request from them.

use config::limits::POLICIES_MAX;
use serde_json::{Value, json};
use translate::Engine;

use super::shared_gateway::{below, in_every_order, matched, on_port, only_on, shared};
use super::{HOST, deletes, hostless, ingress, puts, restart_after, route, start, step, with};
use crate::support::gateway_api::manifest;
use crate::support::proxy::{Outcome, Proxy, Request, Response};
use crate::support::shared_hosts::TOKEN_PATH;
use crate::support::{assert_consistent, object, prefixed, shared_hosts};

fn solver(namespace: &str) -> Value {
    shared_hosts::solver(namespace, "solver", 9, HOST)
}

fn send(engine: &Engine, tls: bool, path: &str) -> Response {
    Proxy::new(&engine.translation()).send(Request { tls, host: HOST, path, ca: None })
}

fn answers_token(engine: &Engine) -> bool {
    send(engine, false, TOKEN_PATH).route.is_some_and(|(source, _)| source.name == "solver")
}

/// Returns the messages of the findings about the host of an object.
fn conflicts(engine: &Engine, value: &Value) -> String {
    let draft = &engine.translation().drafts[&object(value.clone()).id()];
    let messages = draft.findings.iter().map(|finding| finding.message.to_string());
    messages.filter(|message| message.contains(HOST)).collect()
}

/// Returns shared Gateways with their routes, each with the namespaces whose solvers are served.
fn layouts() -> Vec<(Vec<Value>, &'static [&'static str])> {
    let gateway = |http, https| shared(&[on_port(80, http), on_port(443, https)]);
    let app = || route("shop", 2, HOST);
    let redirect = || only_on(80, hostless(route("infra", 1, HOST)));
    let third = || hostless(route("third", 1, HOST));
    let wildcard = Some("*.x.io");
    vec![
        // The application has both ports.
        (vec![gateway(None, Some(HOST)), redirect(), app()], &["infra", "shop"]),
        (vec![gateway(None, None), redirect(), below("/app", app())], &["infra", "shop"]),
        (vec![gateway(Some(HOST), Some(HOST)), app()], &["infra", "shop"]),
        (vec![gateway(wildcard, wildcard), app()], &["infra", "shop"]),
        // A route without hostnames has the HTTP port.
        (vec![gateway(None, Some(HOST)), redirect(), only_on(443, app())], &["infra"]),
        (vec![gateway(None, None), redirect(), only_on(443, app())], &["infra", "shop"]),
        (vec![gateway(None, None), third(), only_on(443, app())], &["infra", "shop"]),
        // Only the solver names the host.
        (vec![gateway(wildcard, wildcard), hostless(app())], &["infra"]),
        (vec![gateway(None, None), hostless(route("infra", 1, HOST))], &["infra"]),
        (vec![gateway(None, None), hostless(app())], &["infra", "shop"]),
        (vec![gateway(None, None), redirect(), only_on(443, hostless(app()))], &["infra"]),
        (vec![gateway(None, None), third(), below("/app", route("shop", 2, "*.x.io"))], &["shop"]),
        (vec![gateway(None, wildcard), third(), below("/app", route("shop", 2, "*.x.io"))], &["infra"]),
    ]
}

#[test]
fn a_solver_gets_its_token_and_changes_no_other_request_on_either_port() {
    let below_token = format!("{TOKEN_PATH}/x");
    let others = |engine: &Engine| {
        let paths = ["/", "/app", "/.well-known/acme-challenge/other", &below_token];
        let requests = paths.into_iter().flat_map(|path| [(false, path), (true, path)]).chain([(true, TOKEN_PATH)]);
        let responses = requests.map(|(tls, path)| send(engine, tls, path));
        Vec::from_iter(responses.map(|response| (response.route, response.outcome)))
    };

    for (objects, namespaces) in layouts() {
        for namespace in namespaces {
            let context = format!("{namespace} in {}", json!(objects));
            let solver = [solver(namespace)];
            let mut engine = start(&objects);
            let before = others(&engine);

            step(&mut engine, puts(&solver));
            assert_consistent(&engine.translation());
            for engine in [&engine, &restart_after(&engine, Vec::new())] {
                assert!(answers_token(engine), "{context}");
                assert_eq!(others(engine), before, "{context}");
                assert_eq!(conflicts(engine, &solver[0]), "", "{context}");
                assert!(engine.hosts().iter().all(|row| row.waiting.is_empty()), "{context}");
            }

            step(&mut engine, deletes(&solver));
            assert_eq!(others(&engine), before, "{context}");
        }
    }
}

#[test]
fn a_solver_and_the_routes_share_the_host_in_every_order() {
    let gateway = shared(&[on_port(80, None), on_port(443, Some(HOST))]);
    let objects = [gateway, hostless(route("infra", 0, HOST)), below("/app", route("shop", 0, HOST)), solver("infra")];
    in_every_order(&objects, |engine, context| {
        assert!(answers_token(engine), "{context}");
        assert_eq!(["/app", "/other"].map(|path| matched(engine, path)), ["shop", "infra"], "{context}");
    });
}

#[test]
fn a_solver_of_the_gateways_namespace_keeps_no_name_from_a_newer_route() {
    let mut engine = start(&[shared(&[on_port(80, None)]), solver("infra")]);
    assert!(answers_token(&engine));
    assert!(engine.hosts().iter().all(|row| row.owner.is_ok()));

    step(&mut engine, puts(&[route("shop", 10, HOST)]));
    assert!(answers_token(&engine));
    assert_eq!(matched(&engine, "/"), "shop");
}

#[test]
fn a_solver_of_the_gateways_namespace_is_refused_on_a_name_that_another_namespace_owns_or_has_released() {
    let of_shop = [with(super::gateway("shop", 1, None), &["spec", "listeners"], json!([on_port(443, Some(HOST))]))];
    let mut engine = start(&[shared(&[on_port(80, None)]), of_shop[0].clone(), solver("infra")]);
    assert!(!answers_token(&engine));

    step(&mut engine, deletes(&of_shop));
    assert!(!answers_token(&engine));
    super::end_reservations(&mut engine);
    assert!(answers_token(&engine));
}

#[test]
fn a_solver_follows_the_listener_without_a_hostname_as_it_comes_and_goes() {
    let gateway = [shared(&[on_port(80, None)])];
    let mut engine = start(&[solver("infra"), hostless(route("infra", 1, HOST))]);
    for (changes, other) in [(puts(&gateway), "infra"), (deletes(&gateway), "")] {
        step(&mut engine, changes);
        assert!(answers_token(&engine));
        assert_eq!(matched(&engine, "/"), other);
    }
}

#[test]
fn a_solver_takes_no_other_method_from_the_routes() {
    let engine = start(&[shared(&[on_port(80, Some(HOST))]), route("shop", 1, HOST), solver("infra")]);
    let proxy = Proxy::new(&engine.translation());
    let namespaces = ["GET", "POST", "DELETE"].map(|method| proxy.namespace_of(method, HOST, TOKEN_PATH).unwrap());
    assert_eq!(namespaces, ["infra", "shop", "shop"]);
}

#[test]
fn a_solver_keeps_its_own_access_control_and_a_rejected_one_closes_only_its_token() {
    for (annotations, outcome) in [
        (json!({"allowlist-source-range": "10.0.0.0/8"}), Outcome::Denied),
        (json!({"server-snippet": "deny all;"}), Outcome::Status(503)),
    ] {
        let solver = with(solver("infra"), &["metadata", "annotations"], prefixed(&annotations));
        let engine = start(&[shared(&[on_port(80, Some(HOST))]), route("shop", 1, HOST), solver]);
        assert!(answers_token(&engine), "{annotations}");
        assert_eq!(send(&engine, false, TOKEN_PATH).outcome, outcome, "{annotations}");
        assert_eq!(matched(&engine, "/"), "shop", "{annotations}");
    }
}

fn gateway_policy(mut spec: Value, section: Option<&str>) -> Value {
    let group = "gateway.networking.k8s.io";
    spec["targetRefs"] = json!([{"group": group, "kind": "Gateway", "name": "g", "sectionName": section}]);
    manifest("RoutePolicy", "infra", "edge", 0, spec)
}

#[test]
fn the_allow_list_of_the_gateway_applies_to_every_solver_for_as_long_as_it_exists() {
    let policy = [gateway_policy(json!({"allowSourceRanges": ["10.0.0.0/8"]}), None)];
    for (objects, namespaces) in layouts() {
        for namespace in namespaces {
            let context = format!("{namespace} in {}", json!(objects));
            let mut engine = start(&objects);
            step(&mut engine, puts(&[solver(namespace)]));
            let open = send(&engine, false, TOKEN_PATH).outcome;
            assert_ne!(open, Outcome::Denied, "{context}");

            step(&mut engine, puts(&policy));
            assert_consistent(&engine.translation());
            assert!(answers_token(&engine), "{context}");
            assert_eq!(send(&engine, false, TOKEN_PATH).outcome, Outcome::Denied, "{context}");

            step(&mut engine, deletes(&policy));
            assert_eq!(send(&engine, false, TOKEN_PATH).outcome, open, "{context}");
        }
    }
}

#[test]
fn a_solver_gets_the_same_response_as_a_route_under_any_policy_of_the_gateway() {
    let gateway = shared(&[on_port(80, None), on_port(443, None)]);
    let section = |index: usize| gateway["spec"]["listeners"][index]["name"].as_str();
    let allow = || json!({"allowSourceRanges": ["10.0.0.0/8"]});
    let keys = json!({"url": "https://id.example.com/keys"});
    let jwt = json!({"jwt": {"issuer": "https://id.example.com", "audiences": ["shop"], "jwks": keys}});
    for (policy, is_denied, is_closed) in [
        (gateway_policy(allow(), section(0)), true, false),
        (gateway_policy(allow(), section(1)), false, false),
        (gateway_policy(jwt, None), false, false),
        (gateway_policy(allow(), Some("missing")), false, true),
        (gateway_policy(json!({"allowSourceRanges": ["invalid"]}), None), false, true),
    ] {
        let token_route = below("/.well-known/acme-challenge", route("shop", 1, HOST));
        let mut engine = start(&[gateway.clone(), token_route, policy.clone()]);
        assert_eq!(send(&engine, false, TOKEN_PATH).outcome == Outcome::Denied, is_denied, "{policy}");

        step(&mut engine, puts(&[solver("shop")]));
        assert!(answers_token(&engine), "{policy}");
        assert_eq!(send(&engine, false, TOKEN_PATH).outcome == Outcome::Denied, is_denied, "{policy}");
        assert_eq!(conflicts(&engine, &solver("shop")).contains("the solver returns 503"), is_closed, "{policy}");
    }
}

#[test]
fn a_solver_needs_the_policy_that_the_fleet_requires_for_the_gateway() {
    let tenancy = json!({"requiredPolicies": [{"gateway": "infra/g", "policy": "infra/staff"}]});
    let required = [shared_hosts::fleet(&tenancy)];
    let staff = [manifest("RoutePolicy", "infra", "staff", 0, json!({"allowSourceRanges": ["10.0.0.0/8"]}))];
    for (objects, namespaces) in layouts() {
        for namespace in namespaces {
            let context = format!("{namespace} in {}", json!(objects));
            let mut engine = start(&objects);
            step(&mut engine, puts(&[solver(namespace)]));

            step(&mut engine, puts(&required));
            let message = conflicts(&engine, &solver(namespace));
            assert!(message.contains("the fleet requires RoutePolicy infra/staff"), "{message:?}: {context}");
            assert_eq!(send(&engine, false, TOKEN_PATH).outcome, Outcome::Status(503), "{context}");

            step(&mut engine, puts(&staff));
            assert_consistent(&engine.translation());
            assert!(answers_token(&engine), "{context}");
            assert_eq!(send(&engine, false, TOKEN_PATH).outcome, Outcome::Denied, "{context}");
        }
    }
}

#[test]
fn a_solver_skips_no_policy_beyond_the_limit() {
    let gateway = shared(&[on_port(80, None)]);
    let allow_list =
        gateway_policy(json!({"allowSourceRanges": ["10.0.0.0/8"]}), gateway["spec"]["listeners"][0]["name"].as_str());
    let mut objects = vec![gateway, allow_list, route("shop", 1, HOST), solver("shop")];
    for number in 0..=POLICIES_MAX {
        let timeout = gateway_policy(json!({"timeouts": {"idleSeconds": 30}}), None);
        objects.push(with(timeout, &["metadata", "name"], json!(format!("p{number}"))));
    }

    let engine = start(&objects);
    assert!(conflicts(&engine, &solver("shop")).contains(&format!("more than {POLICIES_MAX} policies")));
    assert_eq!(send(&engine, false, TOKEN_PATH).outcome, Outcome::Status(503));
}

#[test]
fn an_ingress_that_does_more_than_answer_tokens_shares_no_host_with_routes() {
    let with_path = |path: &str| {
        let mut ingress = solver("shop");
        let paths = ingress["spec"]["rules"][0]["http"]["paths"].as_array_mut().unwrap();
        paths.push(with(paths[0].clone(), &["path"], json!(path)));
        ingress
    };
    let annotated = |annotations| with(solver("shop"), &["metadata", "annotations"], prefixed(&annotations));
    let backend = json!({"service": {"name": "o0", "port": {"number": 80}}});

    for ingress in [
        with_path("/admin"),
        with_path("/.well-known/acme-challenge"),
        with_path("/.well-known/acme-challenge/a/b"),
        with_path("/.well-known/acme-challenge/.."),
        with(solver("shop"), &["spec", "defaultBackend"], backend),
        annotated(json!({"rewrite-target": "/admin"})),
    ] {
        let engine = start(&[shared(&[on_port(80, None)]), route("shop", 1, HOST), ingress.clone()]);
        assert!(!answers_token(&engine), "{ingress}");
        assert!(conflicts(&engine, &ingress).contains("is not served over HTTP"), "{ingress}");
    }
}

#[test]
fn a_solver_of_an_unrelated_namespace_is_refused_and_told_where_to_run() {
    let as_route = below(TOKEN_PATH, only_on(80, route("certs", 9, HOST)));
    let gateway = shared(&[on_port(80, None), on_port(443, Some(HOST))]);
    for solver in [solver("certs"), as_route] {
        let engine = start(&[gateway.clone(), route("shop", 1, HOST), solver.clone()]);
        assert_eq!(matched(&engine, TOKEN_PATH), "shop", "{solver}");

        let message = conflicts(&engine, &solver);
        assert!(message.contains("create the Certificate in namespace infra"), "{message}");
        assert!(!message.contains("another host"), "{message}");
    }
}

#[test]
fn a_solver_is_refused_where_its_namespace_has_no_route_on_the_http_port_or_no_assignment() {
    let gateway = shared(&[on_port(80, Some(HOST)), on_port(443, Some(HOST))]);
    assert!(!answers_token(&start(&[gateway, only_on(443, route("shop", 1, HOST)), solver("shop")])));

    let assigned = shared_hosts::fleet(&json!({"domains": [{"host": HOST, "namespaces": ["shop"]}]}));
    assert!(!answers_token(&start(&[assigned, shared(&[on_port(80, None)]), route("shop", 1, HOST), solver("infra")])));
}

#[test]
fn a_solver_route_on_the_host_of_an_ingress_is_told_to_use_an_ingress() {
    let as_route = below(TOKEN_PATH, route("shop", 9, HOST));
    let engine = start(&[shared(&[on_port(80, None)]), ingress("shop", 1, &[HOST]), as_route.clone()]);
    let message = conflicts(&engine, &as_route);
    assert!(message.contains("solve the ACME challenge with an Ingress in namespace shop"), "{message}");
}
