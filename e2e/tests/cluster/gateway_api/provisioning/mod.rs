//! The controller creates and repairs the objects of a Gateway's own fleet, and serves only that Gateway's pods.

mod enrollment;
mod fixture;
mod namespaces;

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use pki::Ca;
use serde_json::{Value, json};

use fixture::{Fixture, OWNED, PROVISION, Request, text};

/// Returns the values of one field in a list of objects.
fn column(list: &Value, field: &str) -> Vec<String> {
    list.as_array().into_iter().flatten().map(|item| text(&item[field])).collect()
}

/// Adds the autoscaler and the internal Service to the template of the class, or removes them.
fn set_optional_objects(fixture: &Fixture, is_enabled: bool) -> Result<()> {
    let metric =
        json!({ "metric": { "name": "requests" }, "target": { "type": "AverageValue", "averageValue": 1000 } });
    let autoscaling = json!({
        "maxReplicas": 9, "metrics": [{ "type": "Pods", "pods": metric }],
        "behavior": { "scaleDown": { "stabilizationWindowSeconds": 600 } },
    });
    let [autoscaling, internal] =
        [autoscaling, json!({ "annotations": { "scheme": "internal" } })].map(|it| is_enabled.then_some(it));
    let patch = json!({ "spec": { "replicas": 3, "autoscaling": autoscaling, "internalService": internal } });
    fixture.kubectl(&format!("patch proxyfleettemplate own --namespace=scalws --type=merge --patch={patch}")).map(drop)
}

#[test]
fn optional_objects_follow_the_template_and_an_autoscaler_takes_over_the_running_replicas() -> Result<()> {
    let Some(mut fixture) = Fixture::start("the optional objects of a Gateway")? else { return Ok(()) };
    set_optional_objects(&fixture, false)?;
    fixture.run(&[PROVISION])?;
    let (name, other) = (fixture.gateway("team", "web")?, fixture.gateway("team", "other")?);
    fixture.until_provisioned("team", &name)?;
    let internal = || fixture.get("service", "team", &format!("{name}-internal"));
    let [autoscaler, deployment] = ["hpa", "deployment"].map(|kind| {
        let (fixture, name) = (&fixture, &name);
        move || fixture.get(kind, "team", name)
    });
    ensure!(internal()?.is_null() && autoscaler()?.is_null(), "an optional object exists by default");

    set_optional_objects(&fixture, true)?;
    fixture.until("both exist", || Ok(!internal()?.is_null() && !autoscaler()?.is_null()))?;
    let replicas = deployment()?["spec"]["replicas"].clone();
    ensure!(replicas == 3, "enabling the autoscaler left {replicas} replicas");
    let managers = fixture.kubectl(&format!("get deployment {name} --namespace=team --show-managed-fields -ojson"))?;
    let managers = serde_json::from_str::<Value>(&managers)?["metadata"]["managedFields"].take();
    let has_replicas = |entry: &&Value| entry["fieldsV1"]["f:spec"]["f:replicas"].is_object();
    let managers: Value = managers.as_array().into_iter().flatten().filter(has_replicas).cloned().collect();
    ensure!(column(&managers, "manager") == ["scalws-replicas-handover"], "{managers}");

    fixture.kubectl(&format!("scale deployment {name} --namespace=team --replicas=5"))?;
    fixture.patch(&format!("hpa {name}"), &json!({ "spec": { "maxReplicas": 99 } }))?;
    fixture.kubectl(&format!("delete service {name}-internal --namespace=team"))?;
    fixture.until("both are repaired", || Ok(autoscaler()?["spec"]["maxReplicas"] == 9 && !internal()?.is_null()))?;
    let annotations = json!({ "scheme": "public" });
    fixture.patch("gateway web", &json!({ "spec": { "infrastructure": { "annotations": annotations } } }))?;
    fixture
        .until("the annotation is applied", || Ok(autoscaler()?["metadata"]["annotations"]["scheme"] == "public"))?;
    ensure!(internal()?["metadata"]["annotations"]["scheme"] == "internal", "the Gateway changed the internal Service");
    ensure!(deployment()?["spec"]["replicas"] == 5, "the controller reset the replicas of an autoscaler");

    for (service, ip) in [(format!("{name}-internal"), "10.1.0.1"), (name.clone(), "192.0.2.1")] {
        let status = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": ip }] } } });
        fixture.patch(&format!("service {service} --subresource=status"), &status)?;
    }
    let addresses =
        || Ok::<_, anyhow::Error>(column(&fixture.get("gateway", "team", "web")?["status"]["addresses"], "value"));
    fixture.until("only the first Service has its address published", || Ok(addresses()? == ["192.0.2.1"]))?;

    fixture.until("the other Gateway has an autoscaler", || Ok(!fixture.get("hpa", "team", &other)?.is_null()))?;
    fixture.patch(&format!("hpa {other}"), &json!({ "metadata": { "ownerReferences": null } }))?;
    set_optional_objects(&fixture, false)?;
    fixture.until("both are deleted and the template sets the replicas", || {
        Ok(internal()?.is_null() && autoscaler()?.is_null() && deployment()?["spec"]["replicas"] == 3)
    })?;
    // The controller writes the Deployment after all deletions.
    fixture.patch("gateway other", &json!({ "spec": { "infrastructure": { "annotations": annotations } } }))?;
    let applied = || Ok(fixture.get("deployment", "team", &other)?["metadata"]["annotations"]["scheme"] == "public");
    fixture.until("the other Gateway is reconciled", applied)?;
    ensure!(!fixture.get("hpa", "team", &other)?.is_null(), "an autoscaler without an owner was deleted");
    Ok(())
}

#[test]
fn objects_follow_the_gateway_and_the_ca_and_only_owned_fields_are_repaired() -> Result<()> {
    let Some(mut fixture) = Fixture::start("the objects of a Gateway at a real API server")? else { return Ok(()) };
    fixture.run(&[PROVISION])?;
    let long = "long.".repeat(50) + "web";
    let (name, gateway) = (fixture.gateway("team", &long)?, format!("gateway {long}"));
    fixture.until_provisioned("team", &name)?;
    let get = |resource| fixture.get(resource, "team", &name);
    let uid = fixture.get("gateway", "team", &long)?["metadata"]["uid"].clone();
    for resource in OWNED {
        let owners = get(resource)?["metadata"]["ownerReferences"].clone();
        ensure!(owners[0]["uid"] == uid && owners[0]["controller"] == true, "{resource}: {owners}");
    }
    let ca_bundle = || fixture.plane.ca_bundle("team", &name);
    fixture.until("it has the CA bundle", || Ok(ca_bundle()? == fixture.plane.ca_bundle("scalws", "ca-bundle")?))?;
    ensure!(fixture.get("configmap", "team", "ca-bundle")?.is_null(), "a ConfigMap would outlive the Gateway");

    let listeners = json!([{ "name": "other", "port": 81, "protocol": "HTTP" }]);
    fixture.patch(&gateway, &json!({ "spec": { "listeners": listeners } }))?;
    fixture.until("the port is replaced", || Ok(column(&get("service")?["spec"]["ports"], "name") == ["tcp-81"]))?;
    let next = Ca::generate("next", SystemTime::now(), Duration::from_secs(365 * 24 * 3600))?;
    let secret = json!({ "stringData": { "ca.crt": next.certificate_pem, "ca.key": *next.key_pem } }).to_string();
    fixture.plane.kubectl(&["patch", "secret", "ca", "--namespace=scalws", "--patch", &secret])?;
    fixture.until("the CA bundle follows the CA", || Ok(ca_bundle()?.trim() == next.certificate_pem.trim()))?;
    ensure!(get("deployment")?["metadata"]["generation"] == 1, "a listener or the CA changed the Deployment");

    let image = |deployment: &Value| deployment["spec"]["template"]["spec"]["containers"][0]["image"].clone();
    let original = image(&get("deployment")?);
    fixture.kubectl(&format!("scale deployment {name} --namespace=team --replicas=3"))?;
    fixture.kubectl(&format!("rollout restart deployment {name} --namespace=team"))?;
    fixture.kubectl(&format!("set image deployment {name} --namespace=team scalwsd=localhost/other:1"))?;
    // Without the label, the watch no longer covers the Service.
    let metadata = json!({ "labels": { "scalws.io/gateway-fleet": null }, "annotations": { "foreign": "kept" } });
    fixture.patch(&format!("service {name}"), &json!({ "metadata": metadata }))?;
    fixture.patch(&format!("serviceaccount {name}"), &json!({ "automountServiceAccountToken": null }))?;
    fixture.kubectl(&format!("delete configmap,poddisruptionbudget {name} --namespace=team"))?;
    fixture.until("everything is repaired", || {
        Ok(image(&get("deployment")?) == original
            && get("service")?["metadata"]["labels"]["scalws.io/gateway-fleet"] == name
            && get("serviceaccount")?["automountServiceAccountToken"] == false
            && !(get("configmap")?.is_null() || get("poddisruptionbudget")?.is_null()))
    })?;
    let spec = get("deployment")?["spec"].clone();
    let restarted = &spec["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"];
    ensure!(spec["replicas"] == 3 && restarted.is_string(), "a foreign field was reset: {spec}");
    ensure!(get("service")?["metadata"]["annotations"]["foreign"] == "kept", "a foreign annotation was removed");

    let edit = json!([{ "op": "replace", "path": "/spec/ports/0/port", "value": 82 }]).to_string();
    fixture.plane.kubectl(&["patch", "service", &name, "--namespace=team", "--type=json", "--patch", &edit])?;
    let ports = || Ok::<_, anyhow::Error>(get("service")?["spec"]["ports"].clone());
    fixture.until("the port is restored", || Ok(ports()?[0]["port"] == 81 && ports()?[1].is_null()))?;

    for value in [json!("blue"), Value::Null] {
        fixture.patch(&gateway, &json!({ "spec": { "infrastructure": { "labels": { "color": value } } } }))?;
        for resource in OWNED {
            let has = || Ok(get(resource)?["metadata"]["labels"]["color"] == value);
            fixture.until(&format!("the label of {resource} is {value}"), has)?;
        }
    }
    let listeners = json!([{ "name": "other", "port": 83, "protocol": "HTTP" }]);
    fixture.patch(&gateway, &json!({ "spec": { "listeners": listeners } }))?;
    fixture.until("a restored port is removed with its listener", || Ok(column(&ports()?, "name") == ["tcp-83"]))?;
    Ok(())
}

#[test]
fn a_failure_appears_on_its_gateway_delays_no_other_and_ends_with_its_cause() -> Result<()> {
    let Some(mut fixture) = Fixture::start("Gateways whose objects cannot be created")? else { return Ok(()) };
    fixture.kubectl("create namespace closed")?;
    let (taken, forbidden) = (fixture.gateway("team", "taken")?, fixture.gateway("closed", "forbidden")?);
    fixture.kubectl(&format!("create serviceaccount {taken} --namespace=team"))?;
    // Our label makes it visible to the watch, but only the owner counts.
    fixture.kubectl(&format!("label serviceaccount {taken} --namespace=team scalws.io/gateway-fleet={taken}"))?;
    let foreign = fixture.get("serviceaccount", "team", &taken)?;
    fixture.run(&[])?;
    fixture.until_programmed("team", "taken", "NoResources", PROVISION)?;
    ensure!(fixture.get("configmap", "team", &taken)?.is_null(), "an object was created without the flag");

    fixture.run(&[PROVISION])?;
    fixture.until_programmed("team", "taken", "NoResources", &format!("ServiceAccount {taken}: it exists"))?;
    fixture.until_programmed("closed", "forbidden", "NoResources", "is forbidden")?;
    let healthy = fixture.gateway("team", "healthy")?;
    fixture.until_programmed("team", "healthy", "AddressNotAssigned", &healthy)?;
    let failed = || fixture.controller()?.metric("scalws_controller_provision_failed_gateways", "");
    ensure!(failed()? == 2.0, "{} Gateways count as failed", failed()?);
    let events = || fixture.kubectl("events --namespace=closed --for=gateway/forbidden");
    fixture.until("the failure is an Event", || Ok(events()?.contains("ProvisioningFailed")))?;
    ensure!(fixture.get("serviceaccount", "team", &taken)? == foreign, "a foreign object was modified");
    ensure!(fixture.get("deployment", "team", &taken)?.is_null(), "pods would run as a foreign account");

    fixture.until_provisioned("team", &healthy)?;
    let quota = json!([{ "type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "quota" }]);
    fixture
        .patch(&format!("deployment {healthy} --subresource=status"), &json!({ "status": { "conditions": quota } }))?;
    fixture.until_programmed("team", "healthy", "NoResources", "failed to create pods: quota")?;

    fixture.kubectl(&format!("delete serviceaccount {taken} --namespace=team"))?;
    fixture.grant("closed")?;
    fixture.until_programmed("team", "taken", "AddressNotAssigned", &taken)?;
    fixture.until_programmed("closed", "forbidden", "AddressNotAssigned", &forbidden)?;
    ensure!(failed()? == 1.0, "{} Gateways count as failed", failed()?);
    let accounts = r#"kind="ServiceAccount",result="created""#;
    let created = fixture.controller()?.metric("scalws_controller_provision_writes_total", accounts)?;
    ensure!(created == 3.0, "{created} ServiceAccounts count as created");
    Ok(())
}

#[test]
fn a_deployment_is_deleted_when_its_gateway_leaves_or_orphans_it_but_not_when_its_template_is_missing() -> Result<()> {
    let Some(mut fixture) = Fixture::start("Gateways that leave their class")? else { return Ok(()) };
    fixture.run(&[PROVISION])?;
    let mut names = Vec::new();
    for gateway in ["moved", "orphaning", "unobserved", "staying"] {
        names.push(fixture.gateway("team", gateway)?);
        fixture.until_provisioned("team", &names[names.len() - 1])?;
    }
    let uid = |fixture: &Fixture, index: usize| -> Result<Value> {
        Ok(fixture.get("deployment", "team", &names[index])?["metadata"]["uid"].clone())
    };
    let class = |name: &str| json!({ "spec": { "gatewayClassName": name } });
    let staying = uid(&fixture, 3)?;
    fixture.patch("gateway moved", &class("elsewhere"))?;
    fixture.until("the Deployment of the moved Gateway is deleted", || Ok(uid(&fixture, 0)?.is_null()))?;
    ensure!(!fixture.get("service", "team", &names[0])?.is_null(), "the Gateway lost its address");
    fixture.patch("gateway moved", &class("own"))?;
    fixture.until("the Gateway has a Deployment again", || Ok(!uid(&fixture, 0)?.is_null()))?;

    // After `delete --cascade=orphan`, a finalizer can keep the Gateway, and so its fleet, in existence.
    let orphaned = uid(&fixture, 1)?;
    fixture.patch(&format!("deployment {}", names[1]), &json!({ "metadata": { "ownerReferences": null } }))?;
    fixture.until("the orphan is deleted", || Ok(uid(&fixture, 1)? != orphaned))?;
    fixture.patch("gateway moved", &json!({ "metadata": { "finalizers": ["example.com/forever"] } }))?;
    fixture.kubectl("delete gateway moved --namespace=team --wait=false")?;
    fixture.until("the Deployment of the terminating Gateway is deleted", || Ok(uid(&fixture, 0)?.is_null()))?;

    let mut template = fixture.get("proxyfleettemplate", "scalws", "own")?;
    fixture.kubectl("delete proxyfleettemplate own --namespace=scalws")?;
    fixture.until_programmed("team", "staying", "Invalid", "")?;
    fixture.run(&[])?;
    fixture.patch("gateway unobserved", &class("elsewhere"))?;
    template["metadata"] = json!({ "namespace": "scalws", "name": "own" });
    fixture.plane.create(&template)?;
    fixture.run(&[PROVISION])?;
    fixture.until("a new leader deletes the Deployment", || Ok(uid(&fixture, 2)?.is_null()))?;
    ensure!(uid(&fixture, 3)? == staying, "a missing template stopped the pods of a Gateway");
    Ok(())
}

/// The controller relies on this behavior of the API server, which its documentation does not state.
#[test]
fn an_apply_with_resource_version_1_creates_an_object_but_never_modifies_one() -> Result<()> {
    let Some(fixture) = Fixture::start("the precondition for creating an object")? else { return Ok(()) };
    let apply = |value: &str| {
        let metadata = json!({ "namespace": "team", "name": "a", "resourceVersion": "1" });
        let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "a": value } });
        fixture.plane.kubectl_stdin(&map.to_string(), &["apply", "--server-side", "--force-conflicts", "--filename=-"])
    };
    apply("first")?;
    ensure!(apply("second").is_err_and(|error| format!("{error:#}").contains("has been modified")));
    ensure!(fixture.get("configmap", "team", "a")?["data"]["a"] == "first");
    Ok(())
}

#[test]
fn more_gateways_need_no_more_watches_no_polling_and_no_request_after_a_restart() -> Result<()> {
    let Some(mut fixture) = Fixture::start("the requests for many Gateways")? else { return Ok(()) };
    set_optional_objects(&fixture, true)?;
    fixture.run(&[PROVISION])?;
    fixture.until_provisioned("team", &fixture.gateway("team", "web")?)?;
    let is_watch = |request: &Request| request.verb == "watch";
    // Short watches are renewed all the time, so only the others can be counted.
    let watches = |fixture: &Fixture| -> Result<_> {
        let all: Vec<_> = fixture.requests()?.into_iter().filter(is_watch).collect();
        let is_owned = |resource: &str| OWNED.contains(&resource) || resource == "horizontalpodautoscalers";
        let of_owned = all.iter().filter(|it| it.has_selector && is_owned(&it.resource)).count();
        Ok((of_owned, all.into_iter().collect::<BTreeSet<_>>()))
    };
    fixture.idle_requests()?;
    let of_one = watches(&fixture)?;
    ensure!(of_one.0 == OWNED.len() + 1, "{of_one:#?}");

    let namespaces: Vec<_> = (0..10).map(|number| format!("team-{number}")).collect();
    let mut names = Vec::new();
    for namespace in &namespaces {
        fixture.kubectl(&format!("create namespace {namespace}"))?;
        fixture.grant(namespace)?;
        names.push(fixture.gateway(namespace, "web")?);
    }
    for (namespace, name) in namespaces.iter().zip(&names) {
        fixture.until_provisioned(namespace, name)?;
    }
    // Status and Events are written in the background.
    let is_for_owned =
        |it: &Request| it.namespace.starts_with("team") && !["gateways", "events"].contains(&&*it.resource);
    let idle = fixture.idle_requests()?;
    ensure!(!idle.iter().any(is_for_owned), "an idle controller polls: {idle:#?}");
    let of_eleven = watches(&fixture)?;
    ensure!(of_eleven.1 == of_one.1, "with one Gateway: {of_one:#?}\nwith eleven: {of_eleven:#?}");
    // Each may have timed out once on a slow machine.
    ensure!(of_eleven.0 <= 2 * of_one.0, "{} watches of owned objects", of_eleven.0);

    let before = fixture.requests()?.len();
    fixture.run(&[PROVISION])?;
    let last = fixture.gateway("team", "last")?;
    fixture.until_provisioned("team", &last)?;
    fixture.idle_requests()?;
    let mut repeated = fixture.requests()?.split_off(before);
    repeated.retain(|request| is_for_owned(request) && !request.name.starts_with(&last));
    ensure!(repeated.is_empty(), "requests for unchanged Gateways: {repeated:#?}");
    Ok(())
}
