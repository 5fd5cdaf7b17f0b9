//! Decoding accepts and rejects the same objects as the API server.

use serde_json::{Value, json};
use translate::objects::GatewayObjectSpec;
use translate::{DecodeError, Object};

fn ingress(spec: Value) -> Value {
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "p", "namespace": "demo"}, "spec": spec})
}

fn path(path: Value) -> Value {
    ingress(json!({"rules": [{"host": "h.x.io", "http": {"paths": [path]}}]}))
}

fn web() -> Value {
    json!({"service": {"name": "web", "port": {"number": 80}}})
}

fn fault(value: Value) -> (String, String) {
    match Object::from_value(value.clone()) {
        Err(DecodeError::Invalid { field, why, .. }) => (field, why),
        other => panic!("{value}: {other:?}"),
    }
}

#[test]
fn errors_name_their_field() {
    let cases = [
        (json!({"kind": "Ingress"}), "apiVersion"),
        (json!({"apiVersion": "v1"}), "kind"),
        (json!({"apiVersion": "v1", "kind": "Service", "metadata": {}}), "metadata.name"),
        (json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "Web"}}), "metadata.name"),
        (
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s", "namespace": "a/b"}}),
            "metadata.namespace",
        ),
        (
            json!({"apiVersion": "networking.k8s.io/v1beta1", "kind": "Ingress", "metadata": {"name": "p"}}),
            "apiVersion",
        ),
        (ingress(json!({})), "spec"),
        (ingress(json!({"rules": [{"host": "10.0.0.1"}]})), "spec.rules[0].host"),
        (ingress(json!({"rules": [{"host": "Upper.x.io"}]})), "spec.rules[0].host"),
        (ingress(json!({"rules": [{"host": "a.*.x.io"}]})), "spec.rules[0].host"),
        (ingress(json!({"rules": [{"host": "*"}]})), "spec.rules[0].host"),
        (ingress(json!({"rules": [{"http": {"paths": []}}]})), "spec.rules[0].http.paths"),
        (ingress(json!({"rules": [{}], "tls": [{"hosts": ["x_y"]}]})), "spec.tls[0].hosts[0]"),
        (path(json!({"path": "/", "backend": web()})), "spec.rules[0].http.paths[0].pathType"),
        (path(json!({"path": "x", "pathType": "Prefix", "backend": web()})), "spec.rules[0].http.paths[0].path"),
        (path(json!({"path": "/a/../b", "pathType": "Exact", "backend": web()})), "spec.rules[0].http.paths[0].path"),
        (path(json!({"path": "/", "pathType": "Prefix"})), "spec.rules[0].http.paths[0].backend"),
        (path(json!({"path": "/", "pathType": "Prefix", "backend": {}})), "spec.rules[0].http.paths[0].backend"),
        (
            path(
                json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": "80"}}}}),
            ),
            "spec.rules[0].http.paths[0].backend.service.port.number",
        ),
        (
            path(
                json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 70000}}}}),
            ),
            "spec.rules[0].http.paths[0].backend.service.port.number",
        ),
        (
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "data": {"tls.key": "%%%"}}),
            "data.tls.key",
        ),
        (
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "s", "labels": {"a": true}}}),
            "metadata.labels.a",
        ),
        (
            json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": "e"}, "addressType": "IPv4",
                "endpoints": [{"addresses": ["fd00::1"]}]}),
            "endpoints[0].addresses[0]",
        ),
        (
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": {"type": "ExternalName"}}),
            "spec.externalName",
        ),
        (
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
                "metadata": {"name": "p", "creationTimestamp": "yesterday"}, "spec": {"rules": [{}]}}),
            "metadata.creationTimestamp",
        ),
    ];
    for (value, field) in cases {
        let shown = value.to_string();
        assert_eq!(fault(value).0, field, "{shown}");
    }
}

fn route(spec: Value) -> Value {
    json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "r"}, "spec": spec})
}

fn annotated(value: Value) -> Value {
    let mut object = ingress(json!({"rules": [{}]}));
    object["metadata"]["annotations"] = json!({"example.com/buffering": value});
    object
}

#[test]
fn a_type_error_names_the_field_the_value_and_what_to_write() {
    let port = |port: Value| ingress(json!({"defaultBackend": {"service": {"name": "web", "port": port}}}));
    let slice = |address_type: Value| {
        json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": "e"},
            "addressType": address_type})
    };
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"ports": [{"port": 80, "targetPort": true}]}});
    for (object, expected) in [
        (annotated(json!(true)), "annotations.example.com/buffering: true: expected a string; put it in quotes, "),
        (annotated(json!(10)), "annotations.example.com/buffering: 10: expected a string; put it in quotes"),
        (annotated(json!({"a": 1})), "buffering: a mapping: expected a string; put it in quotes if it starts with"),
        (port(json!({"number": "80"})), r#"port.number: "80": expected an integer, without quotes or a unit"#),
        (port(json!({"number": 70_000})), "port.number: 70000: expected an integer from 0 to 65535"),
        (port(json!({"number": "x, expected a map"})), "expected an integer, without quotes or a unit"),
        (port(json!(80)), "service.port: 80: expected a mapping of `name: value` lines"),
        (ingress(json!({"tls": {"hosts": []}})), "spec.tls: a mapping: expected a list; start each entry with a dash"),
        (ingress(json!({"defaultBackend": [web()]})), "spec.defaultBackend: a list: expected a mapping; remove the"),
        (ingress(json!({"defaultBackend": {"service": {}}})), "service.name: not set: the field is required"),
        (route(json!({"hostnames": "a.test"})), r#"spec.hostnames: "a.test": expected a list"#),
        (route(json!({"hostnames": [null]})), "spec.hostnames[0]: null: expected a string; fill it in or remove it"),
        (slice(json!("ipv4")), r#"addressType: "ipv4": expected one of `IPv4`, `IPv6`, `FQDN`"#),
        (slice(json!(4)), "addressType: 4: expected one of `IPv4`, `IPv6`, `FQDN`"),
        (service, "targetPort: true: expected the number or the name of a port"),
    ] {
        let message = Object::from_value(object).unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn a_name_that_is_a_number_needs_quotes() {
    for field in ["name", "namespace"] {
        let mut object = ingress(json!({}));
        object["metadata"][field] = json!(2024);
        let message = Object::from_value(object).unwrap_err().to_string();
        assert!(
            message.ends_with(&format!("metadata.{field}: 2024: expected a string; put it in quotes")),
            "{message}"
        );
    }
}

#[test]
fn a_list_in_place_of_a_mapping_is_not_read_by_position() {
    let allowed = json!({"namespaces": {"from": "Selector", "selector": []}});
    let listener = json!({"name": "l", "port": 80, "protocol": "HTTP", "allowedRoutes": allowed});
    let mut gateway = route(json!({"gatewayClassName": "c", "listeners": [listener]}));
    gateway["kind"] = json!("Gateway");
    let message = Object::from_value(gateway).unwrap_err().to_string();
    assert!(message.contains("namespaces.selector: a list: expected a mapping"), "{message}");

    for (field, list) in [("cors", json!([["*"]])), ("timeouts", json!([30])), ("requestHeaders", json!([]))] {
        let policy = json!({"apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy", "metadata": {"name": "p"},
            "spec": {field: list}});
        let Ok(Object::Gateway(object)) = Object::from_value(policy) else { panic!("{field} is not decoded") };
        let GatewayObjectSpec::RoutePolicy(policy) = object.spec else { panic!("{field} is not a policy") };
        let message = "a list: expected a mapping; remove the dash or the brackets".to_owned();
        assert_eq!(policy.fault, Some((format!("spec.{field}"), message)));
    }
}

/// Returns the JSON pointer to every field below `schema`, with one entry in each list.
fn fields(pointer: &str, schema: &Value) -> Vec<String> {
    let mut found = vec![pointer.to_owned()];
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        found.extend(fields(&format!("{pointer}/{name}"), field));
    }
    if schema["items"].is_object() {
        found.extend(fields(&format!("{pointer}/0"), &schema["items"]));
    }
    found
}

#[test]
fn no_type_error_in_a_route_policy_names_a_rust_type() {
    let definition = json!(translate::objects::route_policy_definition());
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let known = ["a string;", "true or false", "an integer", "a number of ", "a list;", "a mapping", "`", "one of `"];
    let mut errors = 0;
    for pointer in fields("", schema) {
        for wrong in [json!(true), json!(-1), json!(0.5), json!("x"), json!([7]), json!({"a": 1, "b": 2})] {
            let wrap = |inner, name: &str| if name == "0" { json!([inner]) } else { json!({name: inner}) };
            let spec = pointer.rsplit('/').filter(|name| !name.is_empty()).fold(wrong, wrap);
            let policy = json!({"apiVersion": "scalws.io/v1alpha1", "kind": "RoutePolicy", "metadata": {"name": "p"}, "spec": spec});
            let Ok(Object::Gateway(object)) = Object::from_value(policy) else { panic!("{pointer} is not decoded") };
            let GatewayObjectSpec::RoutePolicy(policy) = object.spec else { panic!("{pointer} is not a policy") };
            let Some((field, message)) = policy.fault else { continue };

            let is_known = known.iter().any(|start| message.contains(&format!("expected {start}")));
            assert!(is_known || message.ends_with("the field is required"), "{field}: {message}");
            errors += 1;
        }
    }
    assert!(errors > 500, "only {errors} errors");
}

#[test]
fn a_key_without_a_value_is_what_the_api_server_stores() {
    let config_map = |value: Value| {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c", "labels": {"a": value}},
            "data": {"ca.crt": value}})
    };
    let selecting = |labels: Value| {
        let allowed = json!({"namespaces": {"from": "Selector", "selector": {"matchLabels": labels}}});
        let listener = json!({"name": "l", "port": 80, "protocol": "HTTP", "allowedRoutes": allowed});
        let mut gateway = route(json!({"gatewayClassName": "c", "listeners": [listener]}));
        gateway["kind"] = json!("Gateway");
        gateway
    };
    for (written, stored) in [
        (annotated(Value::Null), annotated(json!(""))),
        (config_map(Value::Null), config_map(json!(""))),
        (ingress(json!({"rules": [null], "tls": [null]})), ingress(json!({"rules": [{}], "tls": [{}]}))),
        (selecting(json!({"a": null, "b": "c"})), selecting(json!({"b": "c"}))),
    ] {
        assert_eq!(Object::from_value(written).unwrap(), Object::from_value(stored).unwrap());
    }
}

#[test]
fn other_kinds_are_ignored() {
    for (version, kind) in
        [("apps/v1", "Deployment"), ("example.com/v1", "Ingress"), ("v1", "Pod"), ("serving.knative.dev/v1", "Service")]
    {
        let value = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "x"}});
        assert!(matches!(Object::from_value(value), Err(DecodeError::UnknownKind { .. })), "{version} {kind}");
    }
}

#[test]
fn nulls_count_as_absent_and_unknown_fields_are_dropped() {
    let value = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"name": "p", "labels": null, "annotations": null, "creationTimestamp": null, "managedFields": []},
        "spec": {"ingressClassName": null, "tls": null, "rules": [{"host": null, "http": null}], "new": 1}, "status": {},
    });
    let object = Object::from_value(value).unwrap();
    assert_eq!(object.reference().to_string(), "Ingress/default/p");
}

#[test]
fn errors_hide_secret_values() {
    for data in [json!({"tls.key": "hunter2!"}), json!({"tls.key": 12345}), json!("hunter2!")] {
        let value = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "data": data});
        let error = Object::from_value(value).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("hunter2") && !error.to_string().contains("12345"), "{error}");
    }
    for annotations in [json!({"copy": {"password": "hunter2"}}), json!("password: hunter2"), json!({"pin": 12345})] {
        let value =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s", "annotations": annotations}});
        let error = Object::from_value(value).unwrap_err().to_string();
        assert!(!error.contains("hunter2") && !error.contains("12345"), "{error}");
    }
    let value =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"password": "hunter2"}});
    assert!(!format!("{:?}", Object::from_value(value).unwrap()).contains("hunter2"));
}

#[test]
fn unused_values_are_validated_and_discarded() {
    let object = |kind: &str, data: Value| {
        Object::from_value(json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "s"}, "data": data}))
    };
    let release = "QUFB".repeat(100_000);
    let secret = json!({"tls.crt": "QQ==", "tls.key": "Qg==", "release": release});
    let Ok(Object::Secret(secret)) = object("Secret", secret) else { panic!("a Secret that cannot be read") };
    assert_eq!(secret.data.keys().collect::<Vec<_>>(), ["tls.crt", "tls.key"]);
    let Ok(Object::ConfigMap(map)) = object("ConfigMap", json!({"ca.crt": "A", "dashboard.json": release})) else {
        panic!("a ConfigMap that cannot be read")
    };
    assert_eq!(map.data.keys().collect::<Vec<_>>(), ["ca.crt"]);
    assert_eq!((map.headers.is_ok(), map.bytes), (false, 400_021), "of a large ConfigMap only the size is kept");
    assert!(object("Secret", json!({"release": "%"})).is_err(), "no base64");
    assert!(object("ConfigMap", json!({"dashboard.json": 7})).is_err(), "no text");
}

#[test]
fn names_in_errors_are_truncated_and_escaped() {
    let name = format!("a\u{1b}[31m\n{}", "b".repeat(100_000));
    let labels = json!({ name.clone(): 7 });
    for value in [
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}),
        json!({"apiVersion": "networking.k8s.io/v1beta1", "kind": "Ingress", "metadata": {"name": name}}),
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": name}}),
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "labels": labels}}),
    ] {
        let text = Object::from_value(value).unwrap_err().to_string();
        assert!(text.len() < 3_000 && !text.chars().any(char::is_control), "{} {text:.300}", text.len());
    }
}
