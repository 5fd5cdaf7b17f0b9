//! A pod gets the configuration of the Gateway that owns its Deployment, for as long as that Gateway exists.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::http_client::connected_agents;
use e2e::replicas::proxy::Proxy;
use pki::{AgentIdentity, bundle_from_pem};
use push::grpc::client::{self, ClientError, Credentials};
use serde_json::json;
use zeroize::Zeroizing;

use super::column;
use super::fixture::{Fixture, PROVISION};

/// The time within which a revoked agent must be disconnected.
const REVOKED: Duration = Duration::from_secs(10);

impl Fixture {
    /// Creates a ReplicaSet and a pod of a Deployment, as the controller manager would, and returns the pod's token.
    fn pod(&self, deployment: &str, suffix: &str, account: &str) -> Result<String> {
        let object = self.get("deployment", "team", deployment)?;
        let (name, mut template) = (format!("{deployment}-{suffix}"), object["spec"]["template"].clone());
        template["spec"]["serviceAccountName"] = account.into();
        template["spec"]["serviceAccount"] = account.into();
        let set = json!({ "selector": object["spec"]["selector"], "template": template });
        let mut owner = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": deployment, "uid": object["metadata"]["uid"] });
        for (version, kind, spec) in [("apps/v1", "ReplicaSet", &set), ("v1", "Pod", &template["spec"])] {
            owner["controller"] = true.into();
            let labels = &template["metadata"]["labels"];
            let metadata = json!({ "namespace": "team", "name": name, "labels": labels, "ownerReferences": [owner] });
            let uid = self
                .plane
                .create(&json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec }))?;
            owner = json!({ "apiVersion": version, "kind": kind, "name": name, "uid": uid });
        }
        self.plane.pod_token("team", account, &name)
    }

    fn enroll(&self, token: &str) -> Result<Result<Credentials, ClientError>> {
        let ca_bundle = bundle_from_pem(&self.plane.ca_bundle("scalws", "ca-bundle")?)?;
        Ok(self.runtime.block_on(client::enroll("127.0.0.1:9443", &ca_bundle, Zeroizing::new(token.to_owned()))))
    }

    /// Checks that a token is rejected, and for which reason.
    fn ensure_rejected(&self, token: &str, reason: &str) -> Result<()> {
        let count =
            || self.controller()?.metric("scalws_controller_enrollments_total", &format!("result=\"{reason}\""));
        let (before, result) = (count()?, self.enroll(token)?.map(drop));
        ensure!(result.is_err() && count()? > before, "not {reason}: {result:?}\n{}", self.controller()?.log());
        Ok(())
    }

    /// Starts a proxy that trusts the CA bundle in a Gateway's ConfigMap.
    fn proxy(&self, name: &str, token: &str) -> Result<Proxy> {
        let dir = self.dir.path().join(&name[name.len() - 10..]);
        fs::create_dir(&dir)?;
        fs::write(dir.join("ca.crt"), self.plane.ca_bundle("team", name)?)?;
        Proxy::start(&dir, &["127.0.0.1".to_owned()], [9443, 9444], &dir.join("ca.crt"), token)
    }

    fn connected(&self) -> Result<usize> {
        self.runtime.block_on(connected_agents(&self.controller()?.socket()))
    }

    /// Sets the address of a Service, as a load balancer would.
    fn assign(&self, service: &str, ip: &str) -> Result<()> {
        let status = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": ip }] } } });
        self.patch(&format!("service {service} --subresource=status"), &status)
    }
}

#[test]
fn a_gateway_is_programmed_once_its_service_has_the_address_and_a_proxy_has_acknowledged() -> Result<()> {
    let Some(mut fixture) = Fixture::start("the status of a Gateway with its own fleet")? else { return Ok(()) };
    fixture.run(&[PROVISION])?;
    let name = fixture.gateway("team", "web")?;
    let addresses =
        || Ok::<_, anyhow::Error>(column(&fixture.get("gateway", "team", "web")?["status"]["addresses"], "value"));
    fixture.until_provisioned("team", &name)?;
    fixture.until_programmed("team", "web", "AddressNotAssigned", &name)?;
    fixture.assign(&name, "192.0.2.1")?;
    fixture.until_programmed("team", "web", "Pending", &format!("ready pod of Deployment team/{name}"))?;
    let proxy = fixture.proxy(&name, &fixture.pod(&name, "a", &name)?)?;
    fixture.until_programmed("team", "web", "Programmed", "").with_context(|| proxy.logs())?;
    ensure!(addresses()? == ["192.0.2.1"], "{:?}", addresses()?);

    fixture.patch("gateway web", &json!({ "spec": { "addresses": [{ "value": "192.0.2.2" }] } }))?;
    fixture.until_programmed("team", "web", "AddressNotAssigned", "192.0.2.1")?;
    ensure!(addresses()?.is_empty(), "{:?}", addresses()?);
    let spec = || Ok::<_, anyhow::Error>(fixture.get("service", "team", &name)?["spec"].clone());
    fixture.until("the Service asks for the address", || Ok(spec()?["loadBalancerIP"] == "192.0.2.2"))?;
    ensure!(spec()?["externalIPs"].is_null(), "{}", spec()?);
    fixture.assign(&name, "192.0.2.2")?;
    fixture.until_programmed("team", "web", "Programmed", "")?;
    ensure!(addresses()? == ["192.0.2.2"], "{:?}", addresses()?);
    Ok(())
}

#[test]
fn the_pods_and_certificates_of_a_deleted_gateway_get_nothing_from_its_successor() -> Result<()> {
    let Some(mut fixture) = Fixture::start("the pods of a Gateway that is created again")? else { return Ok(()) };
    fixture.run(&[PROVISION])?;
    let (old, other) = (fixture.gateway("team", "web")?, fixture.gateway("team", "other")?);
    [&old, &other].into_iter().try_for_each(|name| fixture.until_provisioned("team", name))?;
    fixture.plane.create(&json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": { "namespace": "team", "name": "thief" },
        "spec": { "workload": { "kind": "Deployment", "name": old } },
    }))?;
    fixture
        .until("the ProxyFleet is seen", || Ok(fixture.controller()?.objects()?.contains("ProxyFleet/team/thief")))?;
    let fleet_of = |credentials: &Credentials| -> Result<String> {
        Ok(AgentIdentity::from_certificate(credentials.chain.first().context("an empty chain")?)?.fleet.name)
    };
    let token = fixture.pod(&old, "a", &old)?;
    let credentials = fixture.enroll(&token)??;
    ensure!(fleet_of(&credentials)?.starts_with("gateway_web_"), "{}", fleet_of(&credentials)?);
    fixture.ensure_rejected(&fixture.pod(&old, "b", &other)?, "other_service_account")?;
    let give = |name: &str, to: &str| {
        let owners = fixture.get("deployment", "team", to)?["metadata"]["ownerReferences"].clone();
        fixture.patch(&format!("deployment {name}"), &json!({ "metadata": { "ownerReferences": owners } }))
    };
    give(&other, &old)?;
    fixture.ensure_rejected(&fixture.pod(&other, "a", &other)?, "other_gateway")?;
    let proxy = fixture.proxy(&old, &token)?;
    fixture.until("the proxy is served", || Ok(fixture.connected()? == 1)).with_context(|| proxy.logs())?;

    // No garbage collector runs, so the objects stay.
    fixture.kubectl("delete gateway web --namespace=team")?;
    let new = fixture.gateway("team", "web")?;
    fixture.controller()?.until(REVOKED, "the stream of the old pod ends", || Ok(fixture.connected()? == 0))?;
    fixture.until_provisioned("team", &new)?;
    // Not even a forged reference to the new Gateway helps the old pods.
    give(&old, &new)?;
    fixture.ensure_rejected(&token, "not_declared")?;
    let connect = |credentials| fixture.runtime.block_on(client::connect("127.0.0.1:9444", credentials)).map(drop);
    let stream = connect(&credentials);
    ensure!(matches!(&stream, Err(ClientError::Refused(why)) if why == "not permitted"), "{stream:?}");
    ensure!(fixture.connected()? == 0, "the old pod has a stream again\n{}", proxy.logs());
    let metrics = fixture.controller()?.metric("scalws_controller_generation", &fleet_of(&credentials)?)?;
    ensure!(metrics == 0.0, "the old fleet still has metrics");

    let successor = fixture.enroll(&fixture.pod(&new, "a", &new)?)??;
    ensure!(fleet_of(&successor)? != fleet_of(&credentials)?, "both Gateways have one fleet");
    Ok(connect(&successor)?)
}
