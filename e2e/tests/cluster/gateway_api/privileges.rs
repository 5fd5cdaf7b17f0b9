//! Neither the owner of a Gateway nor a thief of the controller's token can gain privileges through a fleet per
//! Gateway.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use e2e::cluster::{API_SERVER, ControlPlane, Pod, Settings, gateway_api_crds, helm};
use e2e::operator::Operator;
use serde_json::{Value, json};
use testkit::until;

use super::attacks::{ATTACKS, TENANT_ATTACKS};

/// The rendered chart without fleets per Gateway, and with them in the namespaces `shop` and `blog`.
const DISABLED: &str = include_str!("../../../../charts/scalws/snapshots/defaults.yaml");
const ENABLED: &str = include_str!("../../../../charts/scalws/snapshots/everything.yaml");
const AS_CONTROLLER: &str = "--as=system:serviceaccount:scalws-system:scalws-controller";
const KINDS: [&str; 6] =
    ["ConfigMap", "Deployment", "HorizontalPodAutoscaler", "PodDisruptionBudget", "Service", "ServiceAccount"];
/// The number of objects of a Gateway, which has two Services.
const OBJECTS: usize = KINDS.len() + 1;
const TIMEOUT: Duration = Duration::from_secs(60);
/// A well-formed name that no object has.
const UNUSED: &str = "gw-other-0123456789";

/// Starts an API server with the CRDs and the default release.
fn start(what: &str) -> Result<Option<ControlPlane>> {
    let Some(crds) = gateway_api_crds(what, "v1.7.0/standard") else { return Ok(None) };
    let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(None) };
    plane.install_crds(&crds)?;
    plane.install_crds(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../charts/scalws-crds/templates"))?;
    for namespace in ["scalws-system", "shop", "blog", "monitoring"] {
        plane.kubectl(&["create", "namespace", namespace])?;
    }
    install(&plane, DISABLED)?;
    Ok(Some(plane))
}

fn install(plane: &ControlPlane, release: &str) -> Result<()> {
    let mut objects = serde_saphyr::from_multiple::<Value>(release)?;
    objects.retain(|object| !object.is_null() && object["apiVersion"] != "monitoring.coreos.com/v1");
    plane.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string())?;
    plane.delete_webhook()
}

/// Returns whether RBAC lets the controller create or patch any of the kinds in a namespace.
fn can_write(plane: &ControlPlane, namespace: &str) -> bool {
    let is_allowed = |verb, kind| plane.kubectl(&["auth", "can-i", verb, kind, "-n", namespace, AS_CONTROLLER]).is_ok();
    KINDS.iter().any(|kind| is_allowed("create", kind) || is_allowed("patch", kind))
}

fn gateway(name: &str, mut spec: Value) -> Value {
    spec["gatewayClassName"] = "dedicated".into();
    spec["listeners"] = json!([{ "name": "http", "port": 80, "protocol": "HTTP" }]);
    let metadata = json!({ "name": name, "namespace": "shop" });
    json!({ "apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": metadata, "spec": spec })
}

fn list(plane: &ControlPlane, kinds: &str) -> Result<Vec<Value>> {
    let list: Value = serde_json::from_str(&plane.kubectl(&["get", kinds, "--namespace=shop", "--output=json"])?)?;
    Ok(list["items"].as_array().context("no items")?.clone())
}

/// Returns the objects that were created for a Gateway.
fn owned_by<'a>(objects: &'a [Value], gateway: &Value) -> Vec<&'a Value> {
    objects.iter().filter(|object| object["metadata"]["ownerReferences"][0]["name"] == *gateway).collect()
}

fn is_internal(object: &Value) -> bool {
    object["metadata"]["name"].as_str().is_some_and(|name| name.ends_with("-internal"))
}

/// Sets the field at a JSON pointer, whose parent must exist.
fn set(object: &mut Value, pointer: &str, value: Value) -> Result<()> {
    let pointer = pointer.replace("AGENT", "POD/containers/1").replace("POD", "/spec/template/spec");
    let pointer = pointer.replace("META", "/spec/template/metadata");
    let (parent, key) = pointer.rsplit_once('/').context("not a pointer")?;
    match object.pointer_mut(parent) {
        Some(Value::Array(items)) if key == "-" => items.push(value),
        Some(Value::Array(items)) => items[key.parse::<usize>()?] = value,
        Some(Value::Object(fields)) => drop(fields.insert(key.replace("~1", "/"), value)),
        _ => bail!("no {parent} in {object}"),
    }
    Ok(())
}

/// Tries to create a copy of `object` for another workload name, as the controller.
fn create_copy(plane: &ControlPlane, object: &Value, name: &str) -> Result<String> {
    let old = object["metadata"]["name"].as_str().context("no name")?.trim_end_matches("-internal");
    let mut copy: Value = serde_json::from_str(&object.to_string().replace(old, name))?;
    // The API server assigns these.
    for field in [
        "/metadata/resourceVersion",
        "/spec/clusterIP",
        "/spec/clusterIPs",
        "/spec/healthCheckNodePort",
        "/spec/ports/0/nodePort",
    ] {
        copy.pointer_mut(field).map(Value::take);
    }
    plane.kubectl_stdin(&copy.to_string(), &["create", "--filename=-", "--dry-run=server", AS_CONTROLLER])
}

/// Tries to overwrite the stored object with `object`, as the controller.
fn overwrite(plane: &ControlPlane, object: &Value) -> Result<String> {
    let fields = object.as_object().context("not an object")?.iter();
    let patch =
        Value::from_iter(fields.map(|(key, value)| json!({ "op": "add", "path": format!("/{key}"), "value": value })));
    let arguments =
        ["patch", "--filename=-", "--type=json", "--patch", &patch.to_string(), "--dry-run=server", AS_CONTROLLER];
    plane.kubectl_stdin(&object.to_string(), &arguments)
}

/// Returns whether the policy denied a write with a message that contains `reason`.
fn is_denied(result: &Result<String>, reason: &str) -> bool {
    let error = result.as_ref().err().map(ToString::to_string).unwrap_or_default();
    let message = error.split_once("denied request: ").map(|(_, message)| message);
    message.is_some_and(|message| message.contains(reason) && !message.contains("resulted in error"))
}

fn the_controller_cannot_deviate(plane: &ControlPlane, objects: &[&Value]) -> Result<()> {
    for object in objects {
        create_copy(plane, object, UNUSED)?;
        overwrite(plane, object)?;
        let result = create_copy(plane, object, "default-0123456789");
        ensure!(is_denied(&result, "the name must be"), "{result:?}");
    }
    let attacks: Vec<(String, String, Value)> = serde_saphyr::from_str(ATTACKS)?;
    for (kind, reason, fields) in attacks {
        let is_target =
            |object: &&&Value| if is_internal(object) { kind == "Internal" } else { object["kind"] == kind };
        let mut object = (*objects.iter().find(is_target).context("no such object")?).clone();
        let name = object["metadata"]["labels"]["scalws.io/gateway-fleet"].to_string();
        for (pointer, value) in fields.as_object().context("no fields")? {
            set(&mut object, pointer, serde_json::from_str(&value.to_string().replace("\"NAME\"", &name))?)?;
        }
        let created = create_copy(plane, &object, UNUSED);
        ensure!(is_denied(&created, &reason), "creating a {kind} with {fields}: {created:?}");
        // The selector of a Deployment and the class of a Service are immutable, so such updates do not reach the
        // policy.
        if (&*kind, &*reason) != ("Deployment", "selector") && fields.get("/spec/loadBalancerClass").is_none() {
            let updated = overwrite(plane, &object);
            ensure!(is_denied(&updated, &reason), "updating a {kind} with {fields}: {updated:?}");
        }
    }
    // The policy names only autoscaling/v2.
    let autoscaler =
        objects.iter().find(|object| object["kind"] == "HorizontalPodAutoscaler").context("no autoscaler")?;
    let spec = json!({ "scaleTargetRef": autoscaler["spec"]["scaleTargetRef"], "minReplicas": 2, "maxReplicas": 7 });
    let mut v1 = json!({ "apiVersion": "autoscaling/v1", "kind": autoscaler["kind"], "spec": spec });
    v1["metadata"] = autoscaler["metadata"].clone();
    let result = create_copy(plane, &v1, UNUSED);
    ensure!(is_denied(&result, "must target"), "{result:?}");
    Ok(())
}

fn the_controller_cannot_take_over(plane: &ControlPlane, account: &Value) -> Result<()> {
    let owners = &account["metadata"]["ownerReferences"];
    // The last one looks like the object of another Gateway API implementation.
    for (name, old_owners) in
        [("admin", &Value::Null), ("gw-admin-0000000000", &Value::Null), ("gw-admin-1111111111", owners)]
    {
        let metadata = json!({ "name": name, "namespace": "shop", "ownerReferences": old_owners });
        let mut object = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata });
        plane.create(&object)?;
        object["metadata"]["ownerReferences"] = owners.clone();
        object["automountServiceAccountToken"] = false.into();
        let result = overwrite(plane, &object);
        ensure!(is_denied(&result, if name == "admin" { "the name" } else { "not created by" }), "{name}: {result:?}");
    }
    for name in ["token", "scalws-ca", "scalws-history"] {
        let annotations = json!({ "kubernetes.io/service-account.name": "admin" });
        let metadata = json!({ "name": "NAME", "namespace": "scalws-system", "annotations": annotations });
        let secret = json!({ "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token", "metadata": metadata });
        let result = create_copy(plane, &secret, name);
        ensure!(is_denied(&result, "the only Secret"), "{name}: {result:?}");
    }
    let name = account["metadata"]["name"].as_str().context("no name")?;
    for arguments in
        [&["create", "token", name][..], &["run", "evil", "--image=evil"], &["delete", "serviceaccount", name]]
    {
        let result = plane.kubectl(&[arguments, &["--namespace=shop", AS_CONTROLLER]].concat());
        ensure!(format!("{result:?}").contains("is forbidden: User"), "{arguments:?}: {result:?}");
    }
    Ok(())
}

/// `certificates` is the namespace of the ACME store.
fn the_controller_writes_only_its_own_acme_secrets(plane: &ControlPlane) -> Result<()> {
    let secret = |namespace: &str, name: &str, label: &str, kind: &str| {
        let annotations = json!({ "kubernetes.io/service-account.name": "admin" });
        let metadata =
            json!({ "name": name, "namespace": namespace, "labels": { label: "account" }, "annotations": annotations });
        json!({ "apiVersion": "v1", "kind": "Secret", "type": kind, "metadata": metadata })
    };
    let write = |verb, secret: &Value| plane.kubectl_stdin(&secret.to_string(), &[verb, "--filename=-", AS_CONTROLLER]);
    let (label, reason) = ("scalws.io/acme", "a Secret in the ACME store");
    let own = secret("certificates", "own", label, "Opaque");
    ["create", "replace", "delete"].into_iter().try_for_each(|verb| write(verb, &own).map(drop))?;

    let token = write("create", &secret("certificates", "token", label, "kubernetes.io/service-account-token"));
    ensure!(is_denied(&token, reason), "{token:?}");
    plane.create(&secret("certificates", "foreign", "other", "Opaque"))?;
    for verb in ["replace", "delete"] {
        let result = write(verb, &secret("certificates", "foreign", label, "Opaque"));
        ensure!(is_denied(&result, reason), "{verb}: {result:?}");
    }

    let tenant = write("create", &secret("shop", "own", label, "Opaque"));
    ensure!(format!("{tenant:?}").contains("is forbidden: User"), "{tenant:?}");
    // The policy also holds if RBAC grants too much.
    let account = "--serviceaccount=scalws-system:scalws-controller";
    plane.kubectl(&["create", "rolebinding", "mistake", "--namespace=blog", "--clusterrole=cluster-admin", account])?;
    for name in ["own", "scalws-ca"] {
        let tenant = secret("blog", name, label, "Opaque");
        until(TIMEOUT, "the policy denies the write", || Ok(is_denied(&write("create", &tenant), "the only Secret")))?;
    }
    Ok(())
}

fn check_reports_missing_permissions_in_the_acme_store(plane: &ControlPlane) -> Result<()> {
    // No pod runs, so other checks fail.
    let admin = Operator::new(Some(plane.kubeconfig()))?;
    admin.run("check", 1, &["ok       rbac"])?;
    plane.kubectl(&["delete", "rolebindings", "--all", "--namespace=certificates"])?;
    let missing = "not allowed to get, list, watch, create, update, delete secrets in namespace certificates";
    until(TIMEOUT, missing, || Ok(admin.run("check", 1, &[])?.contains(missing)))
}

fn the_controller_deletes_only_its_own_objects(plane: &ControlPlane, own: &str) -> Result<()> {
    let delete =
        |kind, name: &str| plane.kubectl(&["delete", kind, name, "-n", "shop", "--dry-run=server", AS_CONTROLLER]);
    delete("deployment", own)?;
    delete("hpa", own)?;
    delete("service", &format!("{own}-internal"))?;
    let result = delete("service", own);
    ensure!(is_denied(&result, "the only Service"), "{result:?}");
    plane.kubectl(&[
        "patch",
        "deployment",
        own,
        "-n",
        "shop",
        "--type=merge",
        r#"-p={"metadata":{"ownerReferences":null}}"#,
    ])?;
    delete("deployment", own)?;
    for (name, reason) in [("database", "the name"), (UNUSED, "not created by")] {
        plane.kubectl(&["create", "deployment", name, "--namespace=shop", "--image=other"])?;
        plane.kubectl(&["autoscale", "deployment", name, "--namespace=shop", "--max=2"])?;
        let internal = format!("{name}-internal");
        plane.kubectl(&["create", "service", "clusterip", &internal, "--namespace=shop", "--tcp=80"])?;
        for (kind, name) in [("deployment", name), ("hpa", name), ("service", &internal)] {
            let result = delete(kind, name);
            ensure!(is_denied(&result, reason), "{kind} {name}: {result:?}");
        }
    }
    Ok(())
}

fn disabled_objects_can_be_deleted_but_not_created(plane: &ControlPlane, objects: &[&Value]) -> Result<()> {
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/scalws");
    let values = format!("--values={chart}/snapshots/everything.values.yaml");
    let off = "--set=gatewayFleets.autoscaling.enabled=false,gatewayFleets.service.internal.enabled=false";
    let release =
        helm(&["template", "scalws", chart, "--namespace=scalws-system", "--kube-version=1.37.2", &values, off])?;
    install(plane, &release.map_err(anyhow::Error::msg)?)?;
    for object in objects.iter().filter(|object| is_internal(object) || object["kind"] == "HorizontalPodAutoscaler") {
        until(TIMEOUT, "the policy denies it", || {
            Ok(is_denied(&create_copy(plane, object, "gw-off-0123456789"), "gatewayFleets"))
        })?;
        plane.kubectl_stdin(&object.to_string(), &["delete", "--filename=-", "--dry-run=server", AS_CONTROLLER])?;
    }
    Ok(())
}

/// The API server itself ignores the metadata in a status update of a custom resource, but not of an Ingress.
fn the_status_subresource_changes_nothing_else(plane: &ControlPlane) -> Result<()> {
    plane.kubectl(&["create", "ingress", "web", "-n", "blog", "--rule=a.test/=web:80"])?;
    // `kubectl patch` would first get the status, which the controller may not.
    let patch = |mut object: Value| {
        (object["apiVersion"], object["kind"]) = ("networking.k8s.io/v1".into(), "Ingress".into());
        object["metadata"]["name"] = "web".into();
        let apply = ["apply", "--server-side", "--subresource=status", "--validate=false", "--dry-run=server"];
        plane.kubectl_stdin(&object.to_string(), &[&apply[..], &["--filename=-", "-n", "blog", AS_CONTROLLER]].concat())
    };
    for metadata in [
        json!({ "annotations": { "added": "yes" } }),
        json!({ "labels": { "added": "yes" } }),
        json!({ "finalizers": ["example.com/forever"] }),
        json!({ "ownerReferences": [{ "apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "1" }] }),
    ] {
        until(TIMEOUT, &format!("{metadata} is denied"), || {
            Ok(is_denied(&patch(json!({ "metadata": metadata })), "only the status"))
        })?;
    }
    patch(json!({ "status": { "loadBalancer": { "ingress": [{ "ip": "192.0.2.1" }] } } }))?;
    plane.kubectl(&["delete", "ingress", "web", "-n", "blog"]).map(drop)
}

/// An administrator's additions must not make the policy deny the controller's updates.
fn foreign_fields_do_not_block_repairs(plane: &ControlPlane, controller: &Pod, name: &str) -> Result<()> {
    let containers = json!([{ "name": "agent", "image": "edited" }, { "name": "sidecar", "image": "sidecar" }]);
    let template = json!({ "metadata": { "annotations": { "added": "later" } }, "spec": { "containers": containers, "hostname": "a" } });
    let patch = json!({ "spec": { "template": template } }).to_string();
    plane.kubectl(&["patch", "deployment", name, "--namespace=shop", "--patch", &patch])?;
    let mut images = String::new();
    controller.until(TIMEOUT, "the image is repaired", || {
        images = plane.kubectl(&["get", "deployment", name, "--namespace=shop", "--output=jsonpath={.spec..image}"])?;
        Ok(!images.contains("edited"))
    })?;
    ensure!(images.contains("sidecar"), "{images}");
    Ok(())
}

fn the_policy_admits_turning_the_autoscaler_off_and_on(
    plane: &ControlPlane,
    controller: &Pod,
    name: &str,
) -> Result<()> {
    let (kind, metadata) = ("ProxyFleetTemplate", json!({ "name": "own", "namespace": "shop" }));
    let reference = json!({ "group": "scalws.io", "kind": kind, "name": "own" });
    let spec = json!({ "replicas": 3 });
    plane.create(&json!({ "apiVersion": "scalws.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec }))?;
    let get = |kind, output| plane.kubectl(&["get", kind, name, "--namespace=shop", "--ignore-not-found", output]);
    for reference in [reference, Value::Null] {
        let patch = json!({ "spec": { "infrastructure": { "parametersRef": reference } } }).to_string();
        plane.kubectl(&["patch", "gateway", "web", "--namespace=shop", "--type=merge", "--patch", &patch])?;
        controller.until(TIMEOUT, "only a Gateway without its own replicas has an autoscaler", || {
            let has_autoscaler = !get("hpa", "-oname")?.trim().is_empty();
            Ok(has_autoscaler == reference.is_null() && get("deployment", "-ojsonpath={.spec.replicas}")?.trim() == "3")
        })?;
    }
    let managers =
        plane.kubectl(&["get", "deployment", name, "--namespace=shop", "--show-managed-fields", "-ojson"])?;
    ensure!(managers.contains("scalws-replicas-handover"), "{managers}");
    Ok(())
}

fn the_owner_cannot_choose(plane: &ControlPlane, controller: &Pod) -> Result<()> {
    let attacks: Vec<(Value, Value)> = serde_saphyr::from_str(TENANT_ATTACKS)?;
    for (index, (mut spec, parameters)) in attacks.into_iter().enumerate() {
        let name = format!("attack-{index}");
        if !parameters.is_null() {
            let (kind, metadata) = ("ProxyFleetTemplate", json!({ "name": name, "namespace": "shop" }));
            plane.create(
                &json!({ "apiVersion": "scalws.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": parameters }),
            )?;
            spec["infrastructure"]["parametersRef"] = json!({ "group": "scalws.io", "kind": kind, "name": name });
        }
        plane.create(&gateway(&name, spec))?;
    }
    // This times out if only the policy stops an attack.
    let mut objects = Vec::new();
    controller.until(TIMEOUT, "each Gateway is refused or has its objects", || {
        objects = list(plane, &KINDS.join(","))?;
        Ok(list(plane, "gateways")?.iter().all(|gateway| {
            let mut conditions = gateway["status"]["conditions"].as_array().into_iter().flatten();
            conditions.any(|condition| {
                condition["type"] == "Accepted" && condition["status"] == "False"
                    || condition["reason"] == "AddressNotUsable"
            }) || owned_by(&objects, &gateway["metadata"]["name"]).len() == OBJECTS
        }))
    })?;
    for object in objects.iter().map(Value::to_string) {
        ensure!(!object.contains("evil") && !object.contains("192.0.2.66"), "{object}");
    }
    Ok(())
}

#[test]
fn neither_a_gateway_nor_the_controller_can_choose_what_runs() -> Result<()> {
    let Some(plane) = start("attacks on the workloads of Gateways")? else { return Ok(()) };
    let runtime = plane.enter()?;
    ensure!(!can_write(&plane, "shop"), "the controller can write workloads by default");
    the_status_subresource_changes_nothing_else(&plane)?;
    install(&plane, ENABLED)?;
    // Helm would delete it, because this release watches only some namespaces.
    plane.kubectl(&["delete", "clusterrolebinding", "scalws-system-scalws-controller"])?;
    let metadata = json!({ "name": "NAME", "namespace": "shop" });
    let probe = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata });
    until(TIMEOUT, "the policy is enforced", || Ok(is_denied(&create_copy(&plane, &probe, "probe"), "")))?;
    ensure!(can_write(&plane, "blog"), "the controller cannot write workloads in a listed namespace");
    let metadata = json!({ "name": "scalws-claims", "namespace": "scalws-system" });
    let claims = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "dates": "" } });
    let apply = ["apply", "--server-side", "--filename=-", AS_CONTROLLER];
    plane.kubectl_stdin(&claims.to_string(), &apply).context("the controller cannot store the dates of claims")?;
    let metadata = json!({ "name": "NAME", "namespace": "scalws-system" });
    let history = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata });
    create_copy(&plane, &history, "scalws-history").context("the controller cannot store the history")?;
    for namespace in ["kube-system", "scalws-system"] {
        ensure!(!can_write(&plane, namespace), "the controller can write workloads in {namespace}");
    }

    let arguments = [
        "--provision-gateways",
        "--agent-auth=pod-token",
        "--fleet=scalws-system/edge",
        "--lease=scalws-system/scalws-controller",
        "--ca-configmap=scalws-system/scalws-ca-bundle",
        "--namespace=scalws-system",
        "--namespace=shop",
        "--namespace=blog",
        "--ca-secret",
        "scalws-system/scalws-ca",
    ];
    let token = plane.token("scalws-system", "scalws-controller", &[])?;
    let controller = Pod::start(runtime.handle(), &plane, API_SERVER.parse()?, &token, &arguments)?;
    let infrastructure = json!({ "labels": { "team": "a", "example.com/b": "c" }, "annotations": { "note": "d" } });
    plane.create(&gateway(
        "web",
        json!({ "infrastructure": infrastructure, "addresses": [{ "value": "198.51.100.7" }] }),
    ))?;
    let mut objects = Vec::new();
    controller.until(TIMEOUT, "the policy admits the controller's own objects", || {
        objects = list(&plane, &KINDS.join(","))?;
        let has_bundle = !plane.ca_bundle("scalws-system", "scalws-ca-bundle")?.is_empty();
        Ok(has_bundle && owned_by(&objects, &"web".into()).len() == OBJECTS)
    })?;
    let objects = owned_by(&objects, &"web".into());
    let internal = &objects.iter().find(|object| is_internal(object)).context("no internal Service")?["metadata"];
    ensure!(internal["annotations"]["note"] == "private" && internal["labels"]["team"].is_null(), "{internal}");
    the_owner_cannot_choose(&plane, &controller)?;
    the_controller_cannot_deviate(&plane, &objects)?;
    let account = objects.iter().find(|object| object["kind"] == "ServiceAccount").context("no account")?;
    let name = account["metadata"]["name"].as_str().context("no name")?;
    foreign_fields_do_not_block_repairs(&plane, &controller, name)?;
    the_policy_admits_turning_the_autoscaler_off_and_on(&plane, &controller, name)?;
    drop(controller);
    the_controller_deletes_only_its_own_objects(&plane, name)?;
    disabled_objects_can_be_deleted_but_not_created(&plane, &objects)?;
    plane.kubectl(&["delete", "secret", "scalws-ca", "--namespace=scalws-system"])?;
    the_controller_cannot_take_over(&plane, account)?;
    the_controller_writes_only_its_own_acme_secrets(&plane)?;
    check_reports_missing_permissions_in_the_acme_store(&plane)
}
