//! A class that names a ProxyFleetTemplate gives each Gateway its own fleet, within the limits of the template.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use translate::objects::ServiceType;
use translate::{
    Change, Draft, Engine, FleetName, GatewayStatus, Infrastructure, NamespacedName, ObjectId, ObjectKind, Served,
    Settings, translate,
};

use crate::support::gateway_api::{fleet_template, manifest, template_class};
use crate::support::{assert_consistent, object};

struct Fixture(Engine);

impl Fixture {
    /// `spec` is merged into a template that has only a pod.
    fn new(spec: &Value) -> Fixture {
        let settings = Settings { builtin_classes: false, opens_ports: false, ..Settings::local(80, 443) };
        let mut fixture = Fixture(Engine::new(settings));
        fixture.put([template_class("scalws"), fleet_template(spec)]);
        fixture
    }

    fn put(&mut self, values: impl IntoIterator<Item = Value>) -> translate::Delta {
        let delta = self.0.apply(values.into_iter().map(|value| Change::Put(object(value))).collect());
        assert_eq!(self.0.translation(), translate(self.0.cluster()));
        assert_consistent(&self.0.translation());
        delta
    }

    fn draft(&self, kind: ObjectKind, name: &str) -> Arc<Draft> {
        let (namespace, name) = name.split_once('/').unwrap();
        self.0.translation().drafts[&ObjectId::new(kind, NamespacedName::new(namespace, name))].clone()
    }

    /// Returns what is created for a Gateway, or the reason and message of its first false condition.
    fn infrastructure(&self, name: &str) -> Result<Infrastructure, String> {
        let draft = self.draft(ObjectKind::Gateway, name);
        let GatewayStatus::Gateway { infrastructure, .. } = &draft.gateway.as_ref().unwrap().status else { panic!() };
        infrastructure.as_deref().cloned().ok_or_else(|| {
            let condition = draft.conditions.iter().find(|condition| !condition.status).unwrap();
            format!("{}: {}", condition.reason, condition.message)
        })
    }

    fn resources(&self, gateway: &str) -> String {
        let fleet = &self.0.translation().fleets[&self.infrastructure(gateway).unwrap().fleet];
        fleet.resources.keys().map(|id| format!("{id}\n")).collect()
    }
}

fn listener(name: &str, port: u16, hostname: Option<&str>) -> Value {
    json!({"name": name, "port": port, "protocol": "HTTP", "hostname": hostname, "allowedRoutes": {"namespaces": {"from": "All"}}})
}

/// `fields` are added to a spec with one listener on port 80.
fn gateway(name: &str, created: usize, fields: &Value) -> Value {
    let (namespace, name) = name.split_once('/').unwrap();
    let mut spec = json!({"gatewayClassName": "scalws", "listeners": [listener("http", 80, None)]});
    spec.as_object_mut().unwrap().extend(fields.as_object().cloned().unwrap_or_default());
    let mut gateway = manifest("Gateway", namespace, name, created, spec);
    gateway["metadata"]["uid"] = json!(format!("uid-{created}"));
    gateway
}

fn route(namespace: &str, created: usize, gateway: &str, hostname: &str) -> Value {
    let (parent_namespace, name) = gateway.split_once('/').unwrap();
    let redirect = json!({"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}});
    let spec = json!({
        "parentRefs": [{"namespace": parent_namespace, "name": name}], "hostnames": [hostname],
        "rules": [{"filters": [redirect]}],
    });
    manifest("HTTPRoute", namespace, "route", created, spec)
}

fn service(namespace: &str, name: &str, created: usize) -> Value {
    let mut service =
        manifest("Service", namespace, name, created, json!({"ports": [{"port": 80}], "clusterIP": "10.0.0.1"}));
    service["apiVersion"] = json!("v1");
    service
}

#[test]
fn each_fleet_has_only_the_routes_of_its_gateway() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.put([gateway("a/web", 0, &Value::Null), gateway("b/web", 1, &Value::Null)]);
    fixture.put([route("a", 2, "a/web", "same.example"), route("b", 3, "b/web", "same.example")]);
    for (own, other) in [("a", "b"), ("b", "a")] {
        let resources = fixture.resources(&format!("{own}/web"));
        assert!(
            resources.contains(&format!("/{own}/route")) && !resources.contains(&format!("/{other}/route")),
            "{resources}"
        );
        assert_eq!(fixture.draft(ObjectKind::HttpRoute, &format!("{own}/route")).served, Served::Full);
    }
}

#[test]
fn routes_of_several_namespaces_merge_on_a_gateway_with_its_own_fleet() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.put([gateway("infra/web", 0, &Value::Null), route("a", 1, "infra/web", "*.example.com")]);
    fixture.put([route("b", 2, "infra/web", "shop.example.com"), route("c", 3, "infra/web", "shop.example.com")]);
    for namespace in ["a", "b", "c"] {
        let draft = fixture.draft(ObjectKind::HttpRoute, &format!("{namespace}/route"));
        assert_eq!(draft.served, Served::Full, "{:?}", draft.findings);
    }
}

#[test]
fn a_gateway_that_is_created_again_has_another_fleet_and_other_objects() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.put([gateway("a/web", 0, &Value::Null)]);
    let old = fixture.infrastructure("a/web").unwrap().fleet;
    let delta = fixture.put([gateway("a/web", 1, &Value::Null)]);
    let new = fixture.infrastructure("a/web").unwrap().fleet;
    assert!(delta.fleets[&old].ended && delta.fleets[&old].puts.is_empty());
    assert_ne!(old.workload_name(), new.workload_name());
    let declared = fixture.0.cluster().fleets();
    assert!(declared.contains_key(&new) && !declared.contains_key(&old));
}

#[test]
fn object_names_are_unique_dns_labels_that_no_proxy_fleet_may_use() {
    let long = "x".repeat(250);
    let names = ["a.b".to_owned(), "a-b".to_owned(), "1".to_owned(), format!("{long}1"), format!("{long}2")];
    let fleets = names.each_ref().map(|name| FleetName::of_gateway(&NamespacedName::new("a", name), "uid"));
    assert_eq!(fleets.iter().map(FleetName::workload_name).collect::<BTreeSet<_>>().len(), names.len());
    for (fleet, name) in fleets.iter().zip(&names) {
        assert_eq!(fleet.gateway(), Some(NamespacedName::new("a", name)));
        let mut fixture = Fixture::new(&json!({}));
        // Decoding checks that the name of the workload is a DNS label.
        fixture.put([json!({
            "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": {"namespace": "a", "name": "thief"},
            "spec": {"workload": {"kind": "Deployment", "name": fleet.workload_name()}},
        })]);
        assert_eq!(fixture.draft(ObjectKind::ProxyFleet, "a/thief").served, Served::Refused);
        assert!(!fixture.0.cluster().fleets().contains_key(&FleetName::new("a", "thief")));
    }
}

#[test]
fn no_class_can_name_the_fleet_of_a_gateway() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.put([gateway("a/web", 0, &Value::Null)]);
    let (fleet, before) = (fixture.infrastructure("a/web").unwrap().fleet, fixture.resources("a/web"));
    let mut class = template_class("other");
    class["spec"]["parametersRef"] =
        json!({"group": "scalws.io", "kind": "ProxyFleet", "namespace": "a", "name": &*fleet.name});
    let parameters = json!({"apiGroup": "scalws.io", "kind": "ProxyFleet", "scope": "Namespace", "namespace": "a", "name": &*fleet.name});
    let networking = |kind: &str, spec: Value| json!({"apiVersion": "networking.k8s.io/v1", "kind": kind, "metadata": {"name": "other"}, "spec": spec});
    fixture.put([
        class,
        gateway("b/web", 1, &json!({"gatewayClassName": "other", "listeners": [listener("other", 81, None)]})),
        networking("IngressClass", json!({"controller": translate::INGRESS_CONTROLLER, "parameters": parameters})),
        networking(
            "Ingress",
            json!({"ingressClassName": "other", "defaultBackend": {"service": {"name": "s", "port": {"number": 80}}}}),
        ),
    ]);
    assert_eq!(fixture.resources("a/web"), before);
}

#[test]
fn the_service_has_the_ports_of_the_gateway_and_its_listener_sets() {
    let mut fixture = Fixture::new(&json!({}));
    let dns = json!({"name": "dns", "port": 80, "protocol": "UDP"});
    let listeners =
        json!([listener("http", 80, None), listener("agent", 9446, None), listener("probes", 9447, None), dns]);
    fixture.put([gateway(
        "a/web",
        0,
        &json!({"listeners": listeners, "allowedListeners": {"namespaces": {"from": "Same"}}}),
    )]);
    let set = |namespace, port| {
        let spec = json!({"parentRef": {"namespace": "a", "name": "web"}, "listeners": [listener("more", port, None)]});
        manifest("ListenerSet", namespace, "set", 1, spec)
    };
    fixture.put([set("a", 8080), set("b", 8081)]);
    let ports = fixture.infrastructure("a/web").unwrap().service.ports;
    let ports: Vec<_> = ports.iter().map(|port| (port.port, port.is_udp, port.target_port)).collect();
    assert_eq!(
        ports,
        [(80, false, 80), (80, true, 80), (8080, false, 8080), (9446, false, 65446), (9447, false, 65447)]
    );
}

/// Returns the ports of the Service of Gateway `a/web`, such as `443/UDP>443`.
fn service_ports(fixture: &Fixture) -> Vec<String> {
    let ports = fixture.infrastructure("a/web").unwrap().service.ports;
    let transport = |is_udp| if is_udp { "UDP" } else { "TCP" };
    ports.iter().map(|port| format!("{}/{}>{}", port.port, transport(port.is_udp), port.target_port)).collect()
}

/// Returns the messages of the findings about the port of a listener.
fn port_findings(fixture: &Fixture, kind: ObjectKind, name: &str) -> Vec<String> {
    let draft = fixture.draft(kind, name);
    let findings = draft.findings.iter().filter(|finding| finding.field.ends_with("].port"));
    findings.map(|finding| finding.message.to_string()).collect()
}

fn listener_on(port: u16, protocol: &str) -> Value {
    json!({"name": format!("{}-{port}", protocol.to_lowercase()), "port": port, "protocol": protocol})
}

#[test]
fn with_http3_each_https_port_of_the_service_also_has_udp_and_no_listener_of_the_gateway_takes_it() {
    let mut fixture = Fixture::new(&json!({"settings": {"tls": {"http3": true}}}));
    let passthrough = json!({"name": "tls", "port": 444, "protocol": "TLS", "tls": {"mode": "Passthrough"}});
    let listeners = json!([
        listener_on(443, "UDP"),
        listener_on(443, "HTTPS"),
        listener_on(9446, "HTTPS"),
        listener_on(65446, "UDP"),
        listener_on(444, "UDP"),
        passthrough,
    ]);
    fixture.put([gateway("a/web", 0, &json!({"listeners": listeners}))]);
    assert_eq!(
        service_ports(&fixture),
        ["443/TCP>443", "443/UDP>443", "444/TCP>444", "444/UDP>444", "9446/TCP>65446", "9446/UDP>65446"]
    );
    let resources = fixture.resources("a/web");
    assert!(resources.contains("udp/444") && !resources.contains("udp/443"), "{resources}");
    let findings = port_findings(&fixture, ObjectKind::Gateway, "a/web");
    assert!(
        findings[0].contains("HTTP/3 on UDP port 443") && findings[1].contains("65446 is reserved"),
        "{findings:?}"
    );

    fixture.put([fleet_template(&json!({}))]);
    assert_eq!(port_findings(&fixture, ObjectKind::Gateway, "a/web"), [""; 0]);
    assert!(fixture.resources("a/web").contains("udp/443"));
}

#[test]
fn a_listener_set_takes_neither_the_http3_port_nor_the_udp_port_of_an_older_object() {
    let mut fixture = Fixture::new(&json!({"settings": {"tls": {"http3": true}}}));
    let put_gateway = |fixture: &mut Fixture, listeners: Value| {
        let fields = json!({"listeners": listeners, "allowedListeners": {"namespaces": {"from": "All"}}});
        fixture.put([gateway("a/web", 0, &fields)]);
    };
    put_gateway(&mut fixture, json!([listener_on(443, "HTTPS"), listener_on(53, "UDP")]));
    let listeners = [listener_on(443, "UDP"), listener_on(53, "HTTPS")];
    let spec = json!({"parentRef": {"namespace": "a", "name": "web"}, "listeners": listeners});
    fixture.put([manifest("ListenerSet", "b", "set", 1, spec)]);

    assert_eq!(service_ports(&fixture), ["53/TCP>53", "53/UDP>53", "443/TCP>443", "443/UDP>443"]);
    let resources = fixture.resources("a/web");
    assert!(resources.contains("udp/53") && !resources.contains("udp/443"), "{resources}");
    assert_eq!(port_findings(&fixture, ObjectKind::Gateway, "a/web"), [""; 0]);
    let findings = port_findings(&fixture, ObjectKind::ListenerSet, "b/set");
    assert!(matches!(&findings[..], [one] if one.contains("HTTP/3 on UDP port 443")), "{findings:?}");

    put_gateway(&mut fixture, json!([listener_on(80, "HTTP")]));
    let resources = fixture.resources("a/web");
    assert!(resources.contains("udp/443") && !resources.contains("udp/53"), "{resources}");
    assert_eq!(port_findings(&fixture, ObjectKind::ListenerSet, "b/set"), [""; 0]);
}

#[test]
fn a_gateway_without_a_usable_listener_gets_no_objects_but_its_proxies_lose_their_routes() {
    let mut fixture = Fixture::new(&json!({}));
    fixture.put([gateway("a/web", 0, &Value::Null), route("a", 1, "a/web", "a.example")]);
    let fleet = fixture.infrastructure("a/web").unwrap().fleet;
    fixture.put([gateway("a/web", 0, &json!({"listeners": [{"name": "x", "port": 1, "protocol": "x.io/Y"}]}))]);
    assert!(fixture.infrastructure("a/web").unwrap_err().starts_with("ListenersNotValid"));
    let kinds: Vec<_> = fixture.0.translation().fleets[&fleet].resources.keys().map(|id| id.kind).collect();
    assert_eq!(
        kinds,
        [config::Kind::Listener, config::Kind::Policy],
        "a fleet without resources would not be published"
    );
}

#[test]
fn the_template_limits_namespaces_and_numbers_and_a_served_gateway_keeps_its_place() {
    let mut fixture =
        Fixture::new(&json!({"limits": {"namespaces": ["a", "b", "c"], "gateways": 2, "gatewaysPerNamespace": 1}}));
    let names = ["d/one", "a/one", "a/two", "b/one", "c/one"];
    fixture.put(names.iter().enumerate().map(|(at, name)| gateway(name, at + 1, &Value::Null)));
    for (name, limit) in
        [("d/one", "limits.namespaces "), ("a/two", "limits.gatewaysPerNamespace "), ("c/one", "limits.gateways ")]
    {
        let why = fixture.infrastructure(name).unwrap_err();
        assert!(why.contains(limit), "{why}");
    }
    let served = ["a/one", "b/one"].map(|name| fixture.infrastructure(name).unwrap().fleet);
    fixture.put(served.iter().map(|fleet| service(&fleet.namespace, &fleet.workload_name(), 6)));
    fixture.put([gateway("c/oldest", 0, &Value::Null)]);
    let fleets: Vec<_> = fixture.0.cluster().fleets().into_keys().filter(|name| name.gateway().is_some()).collect();
    assert_eq!(fleets, served);
    assert_eq!(fixture.0.cluster().addresses()[&served[0]], Ok(vec!["10.0.0.1".to_owned()]));
}

#[test]
fn the_gateways_of_a_namespace_share_one_budget() {
    let budget = |bytes: u64| json!({"settings": {"tenancy": {"budget": {"namespaceBytes": bytes}}}});
    let mut fixture = Fixture::new(&budget(256 << 10));
    let mut pairs = Vec::new();
    for number in 10..40 {
        let mut route = route("a", 0, &format!("a/g{number}"), "a.example");
        route["metadata"]["name"] = json!(format!("r{number}"));
        pairs.extend([gateway(&format!("a/g{number}"), 0, &Value::Null), route]);
    }
    fixture.put(pairs);
    fixture.put([gateway("b/web", 1, &Value::Null), route("b", 2, "b/web", "b.example")]);
    let is_served = |fixture: &Fixture, route| fixture.draft(ObjectKind::HttpRoute, route).served == Served::Full;
    assert_eq!(["a/r10", "a/r39", "b/route"].map(|route| is_served(&fixture, route)), [true, false, true]);
    fixture.put([fleet_template(&budget(1 << 20))]);
    assert!(is_served(&fixture, "a/r39"));
}

#[test]
fn switching_classes_neither_frees_a_place_nor_displaces_another_gateway() {
    let mut fixture = Fixture::new(&json!({"limits": {"gateways": 1}}));
    let (tenant, parked) = (gateway("a/web", 0, &Value::Null), gateway("a/web", 0, &json!({"gatewayClassName": "x"})));
    fixture.put([tenant.clone()]);
    let unlabelled = service("a", &fixture.infrastructure("a/web").unwrap().fleet.workload_name(), 1);
    let mut labelled = unlabelled.clone();
    labelled["metadata"]["labels"] = json!({"gateway.networking.k8s.io/gateway-class-name": "scalws"});
    fixture.put([labelled, parked, gateway("b/web", 2, &Value::Null)]);
    assert!(fixture.infrastructure("b/web").unwrap_err().contains("at most 1"));
    fixture.put([unlabelled]);
    fixture.put([service("b", &fixture.infrastructure("b/web").unwrap().fleet.workload_name(), 3)]);
    fixture.put([tenant, fleet_template(&json!({"limits": {"gateways": 0}}))]);
    assert!(fixture.infrastructure("b/web").is_ok());
}

#[test]
fn an_address_belongs_to_the_namespace_that_has_it_or_else_to_the_oldest_gateway() {
    let mut fixture = Fixture::new(&json!({"limits": {"addresses": ["192.0.2.0/24"]}}));
    let asking = |name, created| gateway(name, created, &json!({"addresses": [{"value": "192.0.2.1"}]}));
    fixture.put([asking("a/web", 1), asking("b/web", 2)]);
    assert!(fixture.infrastructure("b/web").unwrap_err().contains("another namespace"));
    let mut assigned = service("a", &fixture.infrastructure("a/web").unwrap().fleet.workload_name(), 3);
    assigned["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
    // The address may also have been assigned without a request.
    fixture.put([assigned, gateway("a/web", 1, &Value::Null), asking("c/older", 0)]);
    assert_eq!(["a/web", "b/web", "c/older"].map(|name| fixture.infrastructure(name).is_ok()), [true, false, false]);
}

#[test]
fn nothing_is_created_for_a_gateway_that_is_being_deleted() {
    let mut fixture = Fixture::new(&json!({}));
    for (timestamp, expected) in [(Value::Null, true), (json!("2024-01-02T00:00:00Z"), false)] {
        let mut gateway = gateway("a/web", 0, &Value::Null);
        gateway["metadata"]["deletionTimestamp"] = timestamp;
        fixture.put([gateway]);
        let status = fixture.draft(ObjectKind::Gateway, "a/web").gateway.clone().unwrap().status;
        assert_eq!(matches!(status, GatewayStatus::Gateway { infrastructure: Some(_), .. }), expected);
    }
}

#[test]
fn parameters_set_only_replicas_resources_and_allowed_service_fields() {
    let mut fixture = Fixture::new(&json!({"replicas": 2, "limits": {"replicas": 5, "serviceTypes": ["ClusterIP"]}}));
    let reference = json!({"group": "scalws.io", "kind": "ProxyFleetTemplate", "name": "own"});
    fixture.put([gateway("a/web", 0, &json!({"infrastructure": {"parametersRef": reference}}))]);
    assert!(fixture.infrastructure("a/web").unwrap_err().contains("a/own does not exist"));
    let mut with = |spec: Value| {
        let metadata = json!({"namespace": "a", "name": "own"});
        fixture.put([json!({"apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleetTemplate", "metadata": metadata, "spec": spec})]);
        fixture.infrastructure("a/web")
    };
    for (spec, field) in [
        (json!({"pod": {"spec": {"serviceAccountName": "admin"}}}), "spec.pod "),
        (json!({"limits": {"labels": ["*"]}}), "spec.limits "),
        (json!({"settings": {}}), "spec.settings "),
        (json!({"replicas": 6}), "spec.replicas "),
        (json!({"service": {"type": "NodePort"}}), "spec.service.type "),
        (json!({"service": {"loadBalancerClass": "public"}}), "spec.service.loadBalancerClass "),
        (json!({"service": {"annotations": {"a": "b"}}}), "spec.service.annotations "),
        (json!({"service": {"labels": {"a": "b"}}}), "spec.service.labels "),
        (json!({"service": {"loadBalancerSourceRanges": ["::/0"]}}), "spec.service.loadBalancerSourceRanges "),
        (json!({"service": {"ipFamilyPolicy": "SingleStack"}}), "spec.service.ipFamilyPolicy "),
        (json!({"service": {"ipFamilies": ["IPv6"]}}), "spec.service.ipFamilies "),
        (json!({"strategy": {"type": "Recreate"}}), "spec.strategy "),
        (json!({"podDisruptionBudget": {"maxUnavailable": 0}}), "spec.podDisruptionBudget "),
        (json!({"autoscaling": {"maxReplicas": 100}}), "spec.autoscaling "),
        (json!({"internalService": {}}), "spec.internalService "),
    ] {
        let why = with(spec).unwrap_err();
        assert!(why.starts_with("InvalidParameters") && why.contains(field), "{why}");
    }
    assert_eq!(with(json!({})).unwrap().replicas, Some(2));
    let resources = json!({"limits": {"memory": "1Gi", "example.com/gpu": 1}, "claims": [{"name": "x"}]});
    let own = with(json!({"replicas": 5, "resources": resources, "service": {"type": "ClusterIP"}})).unwrap();
    assert_eq!(
        (own.replicas, own.service.kind, own.service.external_traffic_policy),
        (Some(5), ServiceType::ClusterIP, None)
    );
    assert_eq!(json!(own.resources), json!({"requests": {}, "limits": {"memory": "1Gi"}}));
}

#[test]
fn a_gateway_with_its_own_replicas_has_no_autoscaler_and_no_gateway_changes_the_internal_service() {
    let mut fixture = Fixture::new(&json!({
        "replicas": 2, "autoscaling": {"maxReplicas": 4}, "service": {"loadBalancerClass": "public"},
        "internalService": {"type": "ClusterIP", "annotations": {"scheme": "internal"}},
        "limits": {"addresses": ["192.0.2.0/24"]},
    }));
    let reference = json!({"group": "scalws.io", "kind": "ProxyFleetTemplate", "name": "own"});
    let fields = json!({"infrastructure": {"parametersRef": reference}, "addresses": [{"value": "192.0.2.1"}]});
    let parameters = json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleetTemplate", "metadata": {"namespace": "a", "name": "own"},
        "spec": {"replicas": 3, "service": {"type": "LoadBalancer", "externalTrafficPolicy": "Cluster"}},
    });
    fixture.put([gateway("a/plain", 0, &Value::Null), gateway("a/fixed", 1, &fields), parameters]);
    let [plain, fixed] = ["a/plain", "a/fixed"].map(|name| fixture.infrastructure(name).unwrap());
    assert_eq!((plain.replicas, json!(plain.autoscaling.as_deref())), (None, json!({"maxReplicas": 4})));
    assert_eq!((fixed.replicas, fixed.autoscaling), (Some(3), None));
    assert_eq!(fixed.internal_service, plain.internal_service);
    let internal = plain.internal_service.unwrap();
    assert_eq!((internal.kind, internal.ports), (ServiceType::ClusterIP, plain.service.ports));
}

#[test]
fn only_the_allowed_labels_and_annotations_are_passed_on() {
    let keys = [
        "app.kubernetes.io/component",
        "app.kubernetes.io/part-of",
        "container.apparmor.security.beta.kubernetes.io/agent",
        "example.com/team",
        "gateway.networking.k8s.io/gateway-name",
        "scalws.io/gateway-fleet",
        "team",
    ];
    let asked: serde_json::Map<_, _> = keys.iter().map(|key| ((*key).to_owned(), json!("x"))).collect();
    for (patterns, expected) in [
        (json!([]), ""),
        (json!(["team"]), "team"),
        (json!(["*"]), "example.com/team team"),
        (json!(["app.kubernetes.io/*", "scalws.io/*", "gateway.*"]), "app.kubernetes.io/part-of"),
    ] {
        let mut fixture = Fixture::new(&json!({"limits": {"labels": patterns}}));
        fixture.put([gateway("a/web", 0, &json!({"infrastructure": {"labels": asked, "annotations": asked}}))]);
        let Infrastructure { labels, annotations, .. } = fixture.infrastructure("a/web").unwrap();
        assert_eq!(fixture.draft(ObjectKind::Gateway, "a/web").findings.len(), 2 * keys.len() - labels.len());
        assert_eq!(labels.into_keys().collect::<Vec<_>>().join(" "), expected);
        assert!(annotations.is_empty());
    }
}

#[test]
fn a_static_address_must_be_one_ip_in_an_allowed_network() {
    let mut fixture = Fixture::new(&json!({"limits": {"addresses": ["192.0.2.0/24", "invalid"]}}));
    assert_eq!(fixture.draft(ObjectKind::GatewayClass, "/scalws").served, Served::Partly);
    let mut with = |addresses: Value| {
        fixture.put([gateway("a/web", 0, &json!({"addresses": addresses}))]);
        fixture.infrastructure("a/web").map(|own| own.service.address.map(|ip| ip.to_string()))
    };
    assert_eq!(with(json!([{"type": "IPAddress"}])), Ok(None));
    assert_eq!(with(json!([{"value": "::ffff:192.0.2.1"}])), Ok(Some("192.0.2.1".to_owned())));
    for (addresses, reason) in [
        (json!([{"value": "10.96.0.1"}]), "AddressNotUsable"),
        (json!([{"value": "192.0.2.1"}, {"value": "192.0.2.2"}]), "AddressNotUsable"),
        (json!([{"type": "Hostname", "value": "a.example"}]), "AddressNotUsable"),
        (json!([{"value": "10.96.0.1"}, {"type": "x.io/Y", "value": "192.0.2.1"}]), "UnsupportedAddress"),
    ] {
        let why = with(addresses).unwrap_err();
        assert!(why.starts_with(reason), "{why}");
    }
}

#[test]
fn the_access_control_of_the_template_applies_and_its_namespace_gives_no_secret_or_backend() {
    let settings = json!({"defaultDenySourceRanges": ["10.0.0.0/8"], "defaultBackend": {"serviceName": "s"}, "tls": {"defaultCertificate": "s"}});
    let mut fixture = Fixture::new(&json!({"settings": settings}));
    fixture.put([gateway("a/web", 0, &Value::Null), route("a", 1, "a/web", "a.example"), service("scalws", "s", 0)]);
    let resources = fixture.resources("a/web");
    assert!(resources.contains("fleet-deny") && !resources.contains("pool"), "{resources}");
    fixture.put([fleet_template(&json!({"settings": {"blockedSourceRanges": ["192.0.2.0/24"]}}))]);
    let translation = fixture.0.translation();
    let mut resources = translation.fleets.values().flat_map(|fleet| fleet.resources.values());
    assert!(resources.any(|one| String::from_utf8_lossy(&one.bytes).contains(r#""blocked":["192.0.2.0/24"]"#)));
    fixture.put([fleet_template(&json!({"settings": {"blockedSourceRanges": ["invalid"]}}))]);
    assert_eq!(fixture.draft(ObjectKind::HttpRoute, "a/route").served, Served::Refused);
}

#[test]
fn without_a_cluster_the_gateways_of_a_template_share_the_default_fleet() {
    let mut fixture = Fixture(Engine::new(Settings::local(80, 443)));
    let reference = json!({"group": "scalws.io", "kind": "ProxyFleetTemplate", "name": "own"});
    fixture
        .put([template_class("scalws"), gateway("a/web", 0, &json!({"infrastructure": {"parametersRef": reference}}))]);
    let draft = fixture.draft(ObjectKind::Gateway, "a/web");
    assert_eq!((draft.served, &draft.fleets[..]), (Served::Full, &[FleetName::new("scalws", "default")][..]));
}
