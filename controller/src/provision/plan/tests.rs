//! Tests what each input of the plan may and may not change.

use std::sync::Arc;

use translate::objects::{Quantities, Resources, ServiceType, TrafficPolicy};
use translate::{FleetName, NamespacedName};

use super::*;

fn infrastructure(name: &str) -> Infrastructure {
    let gateway = NamespacedName::new("team", name);
    let pod = json!({
        "metadata": { "labels": { "tier": "edge" } },
        "spec": {
            "serviceAccountName": "shared", "serviceAccount": "shared", "automountServiceAccountToken": true,
            "containers": [{ "name": "scalwsd", "resources": { "limits": { "cpu": 1 } } }, { "name": "agent" }],
            "volumes": [{ "name": "ca-bundle", "secret": { "secretName": "other" } }, { "name": "volume", "emptyDir": {} }],
            "topologySpreadConstraints": [{ "topologyKey": "zone", "labelSelector": { "matchLabels": { "a": "b" } } }],
        },
    });
    Infrastructure {
        fleet: FleetName::of_gateway(&gateway, "u-1"),
        gateway,
        uid: "u-1".to_owned(),
        class: "own".to_owned(),
        labels: BTreeMap::new(),
        annotations: BTreeMap::new(),
        pod: Arc::new(pod.as_object().unwrap().clone()),
        replicas: None,
        resources: None,
        strategy: None,
        pod_disruption_budget: None,
        autoscaling: None,
        internal_service: None,
        service: GatewayService {
            kind: ServiceType::LoadBalancer,
            external_traffic_policy: Some(TrafficPolicy::Local),
            load_balancer_class: None,
            load_balancer_source_ranges: Vec::new(),
            ip_family_policy: None,
            ip_families: Vec::new(),
            address: None,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            ports: vec![GatewayPort { port: 53, is_udp: false, target_port: 53 }],
        },
    }
}

/// Returns the kind and suffix of each slot, such as `Service-internal`.
fn slots() -> impl Iterator<Item = String> {
    SLOTS.iter().map(|slot| format!("{}{}", slot.kind.name, slot.suffix))
}

fn planned(infrastructure: &Infrastructure, slot: &str) -> Value {
    slots().zip(objects(infrastructure, "ca")).find(|(name, _)| name == slot).unwrap().1.unwrap()
}

/// Returns the slots whose digests differ from those of the unchanged input.
fn changed_by(ca_bundle: &str, change: impl FnOnce(&mut Infrastructure)) -> Vec<String> {
    let mut after = infrastructure("web");
    change(&mut after);
    let digest = |object: &Option<Value>| object.as_ref().map(|it| it["metadata"]["annotations"][DIGEST].clone());
    let pairs = objects(&infrastructure("web"), "ca").into_iter().zip(objects(&after, ca_bundle));
    slots().zip(pairs).filter(|(_, (old, new))| digest(old) != digest(new)).map(|(slot, _)| slot).collect()
}

#[test]
fn listeners_and_addresses_change_only_the_service_and_the_ca_only_the_config_map() {
    assert_eq!(changed_by("ca", |_| {}), [""; 0]);
    assert_eq!(changed_by("next", |_| {}), ["ConfigMap"]);
    assert_eq!(changed_by("ca", |it| it.service.ports.clear()), ["Service"]);
    assert_eq!(changed_by("ca", |it| it.service.address = "192.0.2.1".parse().ok()), ["Service"]);
    assert_eq!(changed_by("ca", |it| drop(it.service.annotations.insert("a".into(), "b".into()))), ["Service"]);
    assert_eq!(changed_by("ca", |it| it.replicas = Some(2)), ["Deployment"]);
    assert_eq!(changed_by("ca", |it| it.autoscaling = Some(Arc::default())), ["HorizontalPodAutoscaler"]);
    assert_eq!(changed_by("ca", |it| it.internal_service = Some(it.service.clone())), ["Service-internal"]);
}

#[test]
fn the_autoscaler_targets_the_deployment_of_its_gateway() {
    let spec = json!({ "maxReplicas": 4, "metrics": null, "scaleTargetRef": { "name": "database" } });
    let web = Infrastructure { autoscaling: spec.as_object().cloned().map(Arc::new), ..infrastructure("web") };
    let target = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": web.fleet.workload_name() });
    assert_eq!(planned(&web, "HorizontalPodAutoscaler")["spec"], json!({ "maxReplicas": 4, "scaleTargetRef": target }));
}

#[test]
fn the_labels_and_annotations_of_a_gateway_do_not_reach_the_internal_service() {
    let mut web = infrastructure("web");
    web.service.annotations.insert("scheme".into(), "internal".into());
    web.internal_service = Some(web.service.clone());
    let before = planned(&web, "Service-internal");
    assert_eq!(before, planned(&web, "Service"));
    web.annotations = ["scheme", "pool"].map(|key| (key.into(), "public".into())).into();
    web.labels = web.annotations.clone();
    assert_eq!(planned(&web, "Service")["metadata"]["annotations"]["scheme"], "public");
    assert_eq!(planned(&web, "Service-internal"), before);
}

#[test]
fn the_gateway_owns_every_object_and_cannot_override_the_labels_that_select_it() {
    let mut hostile = infrastructure("web");
    let keys = own_labels(&hostile).map(|(key, _)| key).into_iter().chain(["tier", "free", DIGEST].map(String::from));
    hostile.labels = keys.map(|key| (key, "tenant".to_owned())).collect();
    hostile.annotations = hostile.labels.clone();
    let pod = planned(&hostile, "Deployment")["spec"]["template"].clone();
    hostile.autoscaling = Some(Arc::default());
    let all: Vec<_> = objects(&hostile, "ca").into_iter().flatten().collect();
    for metadata in all.iter().chain([&pod]).map(|object| &object["metadata"]) {
        assert!(own_labels(&hostile).iter().all(|(key, value)| metadata["labels"][key] == *value), "{metadata}");
        assert_eq!([&metadata["labels"]["free"], &metadata["annotations"]["free"]], ["tenant"; 2]);
    }
    assert_eq!(pod["metadata"]["labels"]["tier"], "edge", "the template wins");
    let owner = json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "name": "web", "uid": "u-1", "controller": true,
    });
    for object in &all {
        assert_eq!(object["metadata"]["ownerReferences"], json!([owner]));
        assert_ne!(object["metadata"]["annotations"][DIGEST], "tenant");
    }
    let [service, deployment, budget] = ["Service", "Deployment", "PodDisruptionBudget"]
        .map(|slot| planned(&hostile, slot)["spec"]["selector"].clone());
    let spread = &pod["spec"]["topologySpreadConstraints"][0]["labelSelector"];
    let selector = json!({ GATEWAY_FLEET_LABEL: hostile.fleet.workload_name() });
    assert_eq!([&service, &deployment["matchLabels"], &budget["matchLabels"], &spread["matchLabels"]], [&selector; 4]);
}

#[test]
fn the_template_sets_the_strategy_the_budget_and_service_fields_but_no_selector() {
    let object = |value: Value| value.as_object().cloned().map(Arc::new);
    let mut web = infrastructure("web");
    web.strategy = object(json!({ "type": "Recreate" }));
    web.pod_disruption_budget = object(json!({ "minAvailable": "50%", "selector": {} }));
    web.service.labels = [("tier", "edge"), (GATEWAY_FLEET_LABEL, "other")].map(|(k, v)| (k.into(), v.into())).into();
    web.service.load_balancer_source_ranges = vec!["192.0.2.0/24".to_owned()];
    web.service.ip_families = vec!["IPv6".to_owned()];
    let [deployment, budget, service] =
        ["Deployment", "PodDisruptionBudget", "Service"].map(|kind| planned(&web, kind));
    assert_eq!(deployment["spec"]["strategy"], json!({ "type": "Recreate" }));
    assert_eq!(budget["spec"], json!({ "minAvailable": "50%", "selector": deployment["spec"]["selector"] }));
    assert_eq!(service["spec"]["loadBalancerSourceRanges"], json!(["192.0.2.0/24"]));
    assert_eq!(service["spec"]["ipFamilies"], json!(["IPv6"]));
    let mut labels = deployment["metadata"]["labels"].clone();
    assert!(labels.get("tier").is_none());
    labels["tier"] = "edge".into();
    assert_eq!(service["metadata"]["labels"], labels);
}

#[test]
fn pods_use_the_account_and_the_ca_bundle_of_their_gateway() {
    let mut web = infrastructure("web");
    let name = web.fleet.workload_name();
    let spec = planned(&web, "Deployment")["spec"].clone();
    assert!(spec.get("replicas").is_none(), "an autoscaler may own it");
    let pod = &spec["template"]["spec"];
    assert_eq!((&pod["serviceAccountName"], pod.get("serviceAccount")), (&json!(name), None));
    assert_eq!(pod["automountServiceAccountToken"], false);
    let volumes = json!([{ "name": "ca-bundle", "configMap": { "name": name } }, { "name": "volume", "emptyDir": {} }]);
    assert_eq!(pod["volumes"], volumes);
    let requests = Quantities { memory: json!("1Gi"), ..Quantities::default() };
    web.resources = Some(Resources { requests, ..Resources::default() });
    let resources = json!({ "requests": { "memory": "1Gi" }, "limits": { "cpu": 1 } });
    assert_eq!(
        planned(&web, "Deployment")["spec"]["template"]["spec"]["containers"],
        json!([{ "name": "scalwsd", "resources": resources }, { "name": "agent" }])
    );
}

#[test]
fn the_service_has_a_port_per_number_and_protocol_and_at_least_one() {
    let mut web = infrastructure("web");
    web.service.address = "192.0.2.1".parse().ok();
    web.service.ports.push(GatewayPort { port: 53, is_udp: true, target_port: 1053 });
    let ports = json!([
        { "name": "tcp-53", "port": 53, "protocol": "TCP", "targetPort": 53 },
        { "name": "udp-53", "port": 53, "protocol": "UDP", "targetPort": 1053 },
    ]);
    let expected = json!({
        "type": "LoadBalancer", "externalTrafficPolicy": "Local", "loadBalancerIP": "192.0.2.1", "ports": ports,
        "selector": { GATEWAY_FLEET_LABEL: web.fleet.workload_name() },
    });
    assert_eq!(planned(&web, "Service")["spec"], expected);
    web.service.ports.clear();
    assert_eq!(planned(&web, "Service")["spec"]["ports"][0]["name"], "placeholder");
}

#[test]
fn long_names_give_valid_and_distinct_label_values() {
    let label = |name: &str| {
        let labels = planned(&infrastructure(name), "Service")["metadata"]["labels"].clone();
        assert!(labels.as_object().unwrap().values().all(|value| value.as_str().unwrap().len() <= 63), "{labels}");
        labels["gateway.networking.k8s.io/gateway-name"].clone()
    };
    assert_eq!(label(&"a".repeat(63)), "a".repeat(63));
    assert_ne!(label(&"a".repeat(64)), label(&"a".repeat(253)));
}

#[test]
fn a_pod_template_of_any_shape_is_planned_without_a_panic() {
    for odd in [json!(null), json!(7), json!([7]), json!({})] {
        let lists = json!({ "containers": odd, "volumes": odd, "topologySpreadConstraints": odd });
        for pod in [json!({ "metadata": odd, "spec": odd }), json!({ "metadata": { "labels": odd }, "spec": lists })] {
            let pod = Arc::new(pod.as_object().unwrap().clone());
            let web = Infrastructure { pod, resources: Some(Resources::default()), ..infrastructure("web") };
            let spec = &planned(&web, "Deployment")["spec"]["template"]["spec"];
            assert_eq!(spec["serviceAccountName"], web.fleet.workload_name());
        }
    }
}
