//! Only a live pod of a declared and served fleet may enroll or keep a stream.

use std::fs;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use e2e::cluster::{API_RELAY, API_SERVER, CONTROLLER_RBAC, ControlPlane, DISCOVERY_TIMEOUT, Pod, Settings};
use e2e::http_client::{connected_agents, get};
use e2e::machine::network::Network;
use e2e::process::send;
use e2e::replicas::proxy::Proxy;
use e2e::replicas::relay::{Relay, RelayMode};
use futures_util::{StreamExt as _, TryStreamExt as _};
use pki::{AgentIdentity, Ca, bundle_from_pem};
use prost::Message as _;
use proto::codec::SmallBuffers;
use proto::v1::enrollment_client::EnrollmentClient;
use proto::v1::{EnrollRequest, EnrollResponse};
use push::grpc::client::{self, ClientError, Credentials};
use push::grpc::tls;
use rustix::process::Signal;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use zeroize::Zeroizing;

const CONTROLLER: &str = "127.0.0.1";
const ENROLL: u16 = 9443;
const PUSH: u16 = 9444;
/// The timeout for operations that should be immediate, with a margin for slow machines.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The time within which a revoked agent must be disconnected.
const REVOKED: Duration = Duration::from_secs(10);
/// The API server caches token reviews for 10 s.
const KEPT: Duration = Duration::from_secs(30);
const AUDIENCE: &[&str] = &["--audience", "scalws.io/agent"];

const CLASS: &str = "
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: edge}
spec:
  controller: scalws.io/ingress-controller
  parameters: {apiGroup: scalws.io, kind: ProxyFleet, scope: Namespace, namespace: proxies, name: edge}
";

/// A controller with the fleets `proxies/edge`, which an IngressClass refers to, and `tenant/edge`, which none does.
struct Fixture {
    pod: Pod,
    mode: Relay,
    plane: ControlPlane,
    dir: TempDir,
    runtime: Runtime,
}

fn owned_by(kind: &str, name: &str, uid: &str) -> Value {
    json!([{ "apiVersion": "apps/v1", "kind": kind, "name": name, "uid": uid, "controller": true, "blockOwnerDeletion": true }])
}

fn template() -> Value {
    let containers = json!([{ "name": "agent", "image": "localhost/agent:1" }]);
    json!({
        "metadata": { "labels": { "app": "edge" } }, "spec": { "serviceAccountName": "edge", "containers": containers },
    })
}

/// Returns a Deployment or ReplicaSet. No controller manager runs to act on it.
fn workload(kind: &str, namespace: &str, name: &str, owners: Value) -> Value {
    let spec = json!({ "replicas": 1, "selector": { "matchLabels": { "app": "edge" } }, "template": template() });
    let metadata = json!({ "name": name, "namespace": namespace, "ownerReferences": owners });
    json!({ "apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec })
}

/// A pod with the labels, the service account and the image of the fleet's pods.
fn pod(namespace: &str, name: &str, owners: Value) -> Value {
    let mut pod = template();
    pod["apiVersion"] = json!("v1");
    pod["kind"] = json!("Pod");
    pod["metadata"] = json!({
        "name": name, "namespace": namespace, "labels": { "app": "edge" }, "ownerReferences": owners,
    });
    pod
}

/// A fleet of the Deployment `edge`.
fn fleet(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": { "name": name, "namespace": namespace },
        "spec": {
            "workload": { "kind": "Deployment", "name": "edge" },
            "listeners": [
                { "name": "http", "port": 8080, "protocol": "HTTP" }, { "name": "https", "port": 8443, "protocol": "HTTPS" },
            ],
        },
    })
}

/// Points the fleet `proxies/edge` at another Deployment.
fn redeclare(plane: &ControlPlane, workload: &str) -> Result<()> {
    let patch = format!(r#"{{"spec": {{"workload": {{"name": "{workload}"}}}}}}"#);
    let of = ["patch", "proxyfleet", "edge", "--namespace", "proxies", "--type", "merge", "--patch", &patch];
    plane.kubectl(&of).map(drop)
}

/// Creates a Deployment and a ReplicaSet, and returns the owner references for their pods.
fn deploy(plane: &ControlPlane, namespace: &str, name: &str) -> Result<Value> {
    let deployment = plane.create(&workload("Deployment", namespace, name, json!([])))?;
    let set = format!("{name}-1");
    let owners = owned_by("Deployment", name, &deployment);
    let uid = plane.create(&workload("ReplicaSet", namespace, &set, owners))?;
    Ok(owned_by("ReplicaSet", &set, &uid))
}

/// Signs a copy of `token` with the API server's key, issued `age` ago and valid for ten minutes.
fn aged(plane: &ControlPlane, token: &str, age: Duration) -> Result<String> {
    let mut parts = token.split('.');
    let (head, claims) = parts.next().zip(parts.next()).context("a token has three parts")?;
    let mut claims: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims)?)?;
    let signed_at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.saturating_sub(age).as_secs();
    (claims["iat"], claims["nbf"], claims["exp"]) = (signed_at.into(), signed_at.into(), (signed_at + 600).into());
    let signed = format!("{head}.{}", BASE64_URL_SAFE_NO_PAD.encode(claims.to_string()));
    let key = PrivateKeyDer::from_pem_file(plane.keys().join("sa.key"))?;
    let random = SystemRandom::new();
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.secret_der());
    let key = key.map_err(|why| anyhow::anyhow!("the key of service accounts: {why}"))?;
    let signature = key.sign(&random, signed.as_bytes()).map_err(|_| anyhow::anyhow!("it does not sign"))?;
    Ok(format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
}

/// Every method of every service that the protocol has, and some that it does not have.
fn methods() -> Result<Vec<String>> {
    let descriptors = prost_types::FileDescriptorSet::decode(proto::DESCRIPTORS)?;
    let services =
        descriptors.file.iter().flat_map(|file| file.service.iter().map(|service| (file.package(), service)));
    let known = services.flat_map(|(package, service)| {
        service.method.iter().map(move |method| format!("/{package}.{}/{}", service.name(), method.name()))
    });
    let others = ["/scalws.push.v1.Push/Other", "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", "/"];
    Ok(known.chain(others.map(str::to_owned)).collect())
}

fn start(what: &str, arguments: &[&str]) -> Result<Option<Fixture>> {
    let Some(plane) = ControlPlane::start(what, &Settings::default())? else { return Ok(None) };
    let runtime = plane.enter()?;
    plane.apply(CONTROLLER_RBAC)?;
    plane.define_fleets()?;
    for namespace in ["proxies", "tenant"] {
        plane.kubectl(&["create", "namespace", namespace])?;
        plane.kubectl(&["create", "serviceaccount", "edge", "--namespace", namespace])?;
        plane.create(&fleet(namespace, "edge"))?;
    }
    plane.apply(CLASS)?;
    let mode = Relay::start(runtime.handle(), API_RELAY.parse()?, API_SERVER.parse()?)?;
    let pod = controller(&plane, &runtime, arguments)?;
    let fixture = Fixture { pod, mode, plane, dir: tempfile::tempdir()?, runtime };
    fixture.pod.until(TIMEOUT, "the controller is ready", || Ok(fixture.pod.is_healthy()))?;
    fixture.pod.until(DISCOVERY_TIMEOUT, "it leads, and has the fleets", || {
        Ok(fixture.pod.metric("scalws_controller_leader", "")? == 1.0 && fixture.has_fleet("proxies/edge")?)
    })?;
    Ok(Some(fixture))
}

fn controller(plane: &ControlPlane, runtime: &Runtime, arguments: &[&str]) -> Result<Pod> {
    let own = plane.kubectl(&["create", "token", "scalws-controller", "--namespace", "scalws"])?;
    let arguments = [&["--agent-auth", "pod-token"], arguments].concat();
    Pod::start(runtime.handle(), plane, API_RELAY.parse()?, own.trim(), &arguments)
}

impl Fixture {
    fn has_fleet(&self, name: &str) -> Result<bool> {
        let config = self.pod.view("/debug/config")?;
        Ok(config["fleets"].as_array().context("no fleets")?.iter().any(|fleet| fleet["name"] == name))
    }

    fn results(&self, result: &str) -> Result<f64> {
        self.pod.metric("scalws_controller_enrollments_total", &format!("result=\"{result}\""))
    }

    fn enroll(&self, token: &str) -> Result<Result<Credentials, ClientError>> {
        self.enroll_at(ENROLL, &self.pod.ca_bundle()?, token)
    }

    fn enroll_at(&self, port: u16, ca_bundle: &str, token: &str) -> Result<Result<Credentials, ClientError>> {
        let ca_bundle = bundle_from_pem(ca_bundle)?;
        let address = format!("{CONTROLLER}:{port}");
        Ok(self.runtime.block_on(client::enroll(&address, &ca_bundle, Zeroizing::new(token.to_owned()))))
    }

    /// Returns the published CA bundle.
    fn bundle(&self) -> Result<String> {
        let get = ["get", "configmap", "ca-bundle", "--namespace", "scalws", "--output", r"jsonpath={.data.ca\.crt}"];
        self.plane.kubectl(&get)
    }

    /// Returns the size of the CA bundle, whether it contains `known`, and whether `known` is the signing CA.
    fn trusts(&self, known: &str) -> Result<(usize, bool, bool)> {
        let (bundle, known) = (bundle_from_pem(&self.bundle()?)?, bundle_from_pem(known)?);
        Ok((bundle.len(), bundle.contains(&known[0]), bundle[0] == known[0]))
    }

    /// Checks that enrollment is rejected for one of `reasons`, without revealing the reason to the caller.
    fn is_refused(&self, what: &str, token: &str, reasons: &[&str]) -> Result<()> {
        let count = || reasons.iter().map(|reason| self.results(reason)).sum::<Result<f64>>();
        let (before, enrolled) = (count()?, self.results("enrolled")?);
        match self.enroll(token)? {
            Ok(_) => bail!("{what}: it got a certificate\n{}", self.pod.log()),
            Err(ClientError::Refused(printed)) => {
                ensure!(printed == "enrollment refused", "{what}: got {printed:?}")
            }
            Err(other) => bail!("{what}: {other}"),
        }
        let why = || format!("{what}: not refused for {reasons:?}\n{}", self.pod.log());
        ensure!(reasons.is_empty() || count()? > before, why());
        ensure!(self.results("enrolled")? == enrolled, "{what}: counted as enrolled");
        Ok(())
    }

    /// Calls a method with an optional bearer token. Returns the rejection message, or `None` for a TLS failure.
    fn call(&self, port: u16, method: &str, own: Option<&Credentials>, token: Option<&str>) -> Result<Option<String>> {
        let own = own.map(|own| (&*own.chain, &*own.key));
        let config = tls::client(&bundle_from_pem(&self.pod.ca_bundle()?)?, own)?;
        let mut request = tonic::Request::new(EnrollRequest::default());
        if let Some(token) = token {
            request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
        }

        // One thread, because hyper can lose a request that one thread sends while another sees the connection close
        // (hyperium/hyper#4122).
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let address = format!("{CONTROLLER}:{port}");
            let Ok(channel) = client::channel(&address, config).await else { return Ok(None) };
            let mut client = tonic::client::Grpc::new(channel);
            if client.ready().await.is_err() {
                return Ok(None);
            }
            let codec = SmallBuffers::<EnrollRequest, EnrollResponse>::default();
            match client.unary(request, method.parse()?, codec).await {
                Ok(_) => bail!("{method} on port {port} succeeded"),
                // In TLS 1.3 the client can finish its handshake before the server verifies the client certificate.
                Err(status) if std::error::Error::source(&status).is_some() => Ok(None),
                Err(status) => Ok(Some(status.message().to_owned())),
            }
        })
    }

    /// Returns the number of restarts of class and fleet watches.
    fn watches(&self) -> Result<f64> {
        let of = |kind| self.pod.metric("scalws_controller_watch_restarts_total", &format!("kind=\"{kind}\""));
        ["IngressClass", "GatewayClass", "ProxyFleet"].into_iter().map(of).sum()
    }

    fn connected(&self) -> Result<usize> {
        self.runtime.block_on(connected_agents(&self.pod.socket()))
    }

    fn proxy(&self, bundle: &str, token: &str) -> Result<Proxy> {
        let ca_bundle = self.dir.path().join("ca.crt");
        fs::write(&ca_bundle, bundle)?;
        Proxy::start(self.dir.path(), &[CONTROLLER.to_owned()], [ENROLL, PUSH], &ca_bundle, token)
    }
}

#[test]
fn only_a_live_pod_of_a_fleet_that_is_declared_and_served_gets_a_certificate() -> Result<()> {
    let Some(fixture) = start("tokens of pods at a real API server, good ones and bad ones", &[])? else {
        return Ok(());
    };
    let plane = &fixture.plane;
    let owners = deploy(plane, "proxies", "edge")?;
    let uid = plane.create(&pod("proxies", "edge-1-a", owners.clone()))?;
    let good = plane.pod_token("proxies", "edge", "edge-1-a")?;

    fixture.is_refused("no token", "", &[])?;
    fixture.is_refused("a malformed token", "let me in", &["not_authenticated"])?;
    let (head, _) = good.rsplit_once('.').context("a token has a signature")?;
    fixture.is_refused("a token with another signature", &format!("{head}.AAAA"), &["not_authenticated"])?;
    let ended = aged(plane, &good, Duration::from_secs(3_600))?;
    fixture.is_refused("the pod's token, which has expired", &ended, &["not_authenticated"])?;
    let of_pod = ["--bound-object-kind", "Pod", "--bound-object-name", "edge-1-a"];
    let for_api = plane.token("proxies", "edge", &of_pod)?;
    fixture.is_refused("the pod's token for the API server", &for_api, &["not_authenticated"])?;
    let for_other = plane.token("proxies", "edge", &[&["--audience", "vault"], &of_pod[..]].concat())?;
    fixture.is_refused("the pod's token for another audience", &for_other, &["not_authenticated"])?;
    let unbound = plane.token("proxies", "edge", AUDIENCE)?;
    fixture.is_refused("a token of the service account, of no pod", &unbound, &["not_pod_bound"])?;

    plane.create(&pod("proxies", "labelled", json!([])))?;
    let token = plane.pod_token("proxies", "edge", "labelled")?;
    fixture.is_refused("a pod that has the fleet's labels and service account", &token, &["no_workload"])?;
    plane.create(&pod(
        "proxies",
        "forged",
        owned_by("ReplicaSet", "edge-1", "00000000-0000-0000-0000-000000000000"),
    ))?;
    let token = plane.pod_token("proxies", "edge", "forged")?;
    fixture.is_refused("a pod that names the fleet's ReplicaSet with another UID", &token, &["no_workload"])?;
    let others = deploy(plane, "proxies", "other")?;
    plane.create(&pod("proxies", "other-1-a", others))?;
    let token = plane.pod_token("proxies", "edge", "other-1-a")?;
    fixture.is_refused("a pod of a workload beside the fleet's", &token, &["not_declared"])?;
    let tenants = deploy(plane, "tenant", "edge")?;
    plane.create(&pod("tenant", "edge-1-a", tenants))?;
    let token = plane.pod_token("tenant", "edge", "edge-1-a")?;
    fixture.is_refused("a pod of a fleet that no class names", &token, &["no_consent"])?;
    plane.create(&fleet("proxies", "twin"))?;
    fixture.pod.until(TIMEOUT, "the second fleet exists", || fixture.has_fleet("proxies/twin"))?;
    fixture.is_refused("a pod whose workload two fleets declare", &good, &["ambiguous"])?;
    plane.kubectl(&["delete", "proxyfleet", "twin", "--namespace", "proxies"])?;
    fixture.pod.until(TIMEOUT, "the twin is gone", || Ok(!fixture.has_fleet("proxies/twin")?))?;
    let mut ending = pod("proxies", "ending", owners.clone());
    ending["metadata"]["finalizers"] = json!(["test.scalws.io/held"]);
    plane.create(&ending)?;
    let token = plane.pod_token("proxies", "edge", "ending")?;
    plane.kubectl(&["delete", "pod", "ending", "--namespace", "proxies", "--wait=false"])?;
    fixture.is_refused("a pod that is ending", &token, &["pod_ended"])?;
    plane.create(&pod("proxies", "ended", owners.clone()))?;
    let token = plane.pod_token("proxies", "edge", "ended")?;
    let ended = r#"{"status": {"phase": "Failed"}}"#;
    plane.kubectl(&["patch", "pod", "ended", "--namespace", "proxies", "--subresource", "status", "--patch", ended])?;
    fixture.is_refused("a terminated pod", &token, &["pod_ended"])?;
    plane.create(&pod("proxies", "gone", owners))?;
    let token = plane.pod_token("proxies", "edge", "gone")?;
    plane.kubectl(&["delete", "pod", "gone", "--namespace", "proxies", "--force", "--grace-period=0"])?;
    fixture.is_refused("a pod that is gone", &token, &["not_authenticated", "no_pod"])?;

    // As a control, a re-signed token that has not expired is accepted.
    let fresh = aged(plane, &good, Duration::ZERO)?;
    fixture.enroll(&fresh)?.with_context(|| format!("a fresh token of that key\n{}", fixture.pod.log()))?;
    let credentials = fixture.enroll(&good)?.map_err(|error| anyhow::anyhow!("{error}\n{}", fixture.pod.log()))?;
    let leaf = credentials.chain.first().context("an empty chain")?;
    let agent = AgentIdentity::from_certificate(leaf)?;
    let expected = format!("spiffe://scalws.local/fleet/proxies/edge/pod/{uid}");
    ensure!(agent.spiffe_id() == expected, "{} instead of {expected}", agent.spiffe_id());
    let log = fixture.pod.log();
    ensure!(!log.contains(&good) && !log.contains(head), "a token is in the log");
    Ok(())
}

#[test]
fn forged_and_expired_tokens_that_name_a_pod_do_not_spend_its_token_reviews() -> Result<()> {
    let Some(fixture) = start("a flood of forged tokens at a real API server", &[])? else { return Ok(()) };
    let plane = &fixture.plane;
    plane.create(&pod("proxies", "edge-1-a", deploy(plane, "proxies", "edge")?))?;
    let good = plane.pod_token("proxies", "edge", "edge-1-a")?;
    fixture.enroll(&good)?.with_context(|| fixture.pod.log())?;
    let claims = good.rsplit_once('.').context("a token has a signature")?.0;
    // Every token differs, so that none is a cached rejection.
    let forged = |n: u8| Ok(format!("{claims}.{}", BASE64_URL_SAFE_NO_PAD.encode([n; 64])));
    let expired = |n: u8| aged(plane, &good, Duration::from_secs(3_600 + u64::from(n)));
    let kinds: [&dyn Fn(u8) -> Result<String>; 2] = [&forged, &expired];
    let (address, ca_bundle) = (format!("{CONTROLLER}:{ENROLL}"), bundle_from_pem(&fixture.pod.ca_bundle()?)?);
    let (csr, began) = (bytes::Bytes::from(client::key_and_request()?.1), Instant::now());
    for kind in kinds {
        let throttled = fixture.results("throttled")?;
        let tokens = (0..=u8::MAX).map(kind).collect::<Result<Vec<_>>>()?;
        // Reusing connections keeps the flood above the rate limit on a slow machine.
        let connect = || {
            anyhow::Ok(EnrollmentClient::new(
                fixture.runtime.block_on(client::channel(&address, tls::client(&ca_bundle, None)?))?,
            ))
        };
        let clients = (0..16).map(|_| connect()).collect::<Result<Vec<_>>>()?;
        // The flood comes from the pod's own address, and the pod enrolls after every 16 attempts.
        let attempts = tokens.chunks(16).flat_map(|tokens| tokens.iter().chain([&good])).zip(clients.iter().cycle());
        let attempts = attempts.map(async |(token, client)| {
            let result =
                client.clone().enroll(EnrollRequest { csr: csr.clone(), token: token.clone() }).await.map(drop);
            ensure!(result.is_ok() == (*token == good), "valid token: {}, result: {result:?}", *token == good);
            Ok(())
        });
        let attempts = futures_util::stream::iter(attempts).buffer_unordered(32);
        fixture.runtime.block_on(attempts.try_collect::<()>()).with_context(|| fixture.pod.log())?;
        ensure!(fixture.results("throttled")? > throttled, "the flood did not exhaust any budget");
    }
    let (reviewed, budget) = (fixture.results("not_authenticated")?, 40.0 + 20.0 * began.elapsed().as_secs_f64());
    ensure!(reviewed <= budget, "{reviewed} invalid tokens were reviewed, but their budget is {budget}");
    Ok(())
}

#[test]
fn an_agent_is_disconnected_when_its_pod_workload_fleet_or_class_is_removed() -> Result<()> {
    let Some(fixture) = start("a proxy at a real API server whose pod, fleet and class go", &[])? else {
        return Ok(());
    };
    let (began, before) = (Instant::now(), fixture.watches()?);
    let plane = &fixture.plane;
    let owners = deploy(plane, "proxies", "edge")?;
    plane.create(&pod("proxies", "edge-1-a", owners.clone()))?;
    let token = plane.pod_token("proxies", "edge", "edge-1-a")?;
    let proxy = fixture.proxy(&fixture.pod.ca_bundle()?, &token)?;
    let has_stream = |has: bool| fixture.connected().map(|connected| (connected == 1) == has);
    let printed = || proxy.logs();
    fixture.pod.until(TIMEOUT, "the proxy is served", || has_stream(true)).with_context(printed)?;

    plane.kubectl(&["delete", "ingressclass", "edge"])?;
    let took =
        fixture.pod.until(REVOKED, "without a class it has no stream", || has_stream(false)).with_context(printed)?;
    eprintln!("class gone: stream ended after {:.1} s", took.as_secs_f64());
    plane.apply(CLASS)?;
    fixture.pod.until(TIMEOUT, "with the class it is served again", || has_stream(true)).with_context(printed)?;

    plane.kubectl(&["delete", "proxyfleet", "edge", "--namespace", "proxies"])?;
    let took =
        fixture.pod.until(REVOKED, "without a fleet it has no stream", || has_stream(false)).with_context(printed)?;
    eprintln!("fleet gone: stream ended after {:.1} s", took.as_secs_f64());
    plane.create(&fleet("proxies", "edge"))?;
    fixture.pod.until(TIMEOUT, "with the fleet it is served again", || has_stream(true)).with_context(printed)?;

    redeclare(plane, "other")?;
    let took = fixture.pod.until(REVOKED, "a pod of the old workload has no stream", || has_stream(false));
    eprintln!("workload replaced: stream ended after {:.1} s", took.with_context(printed)?.as_secs_f64());
    redeclare(plane, "edge")?;
    fixture.pod.until(TIMEOUT, "with its workload it is served again", || has_stream(true)).with_context(printed)?;

    // A ReplicaSet orphans a pod like this when its labels are changed.
    let own = |owners: &Value| {
        let patch = json!({ "metadata": { "ownerReferences": owners } }).to_string();
        plane.kubectl(&["patch", "pod", "edge-1-a", "--namespace", "proxies", "--type", "merge", "--patch", &patch])
    };
    own(&Value::Null)?;
    let took =
        fixture.pod.until(REVOKED, "a pod of no workload has no stream", || has_stream(false)).with_context(printed)?;
    eprintln!("pod released: stream ended after {:.1} s", took.as_secs_f64());
    own(&owners)?;
    fixture.pod.until(TIMEOUT, "with its owner it is served again", || has_stream(true)).with_context(printed)?;
    let per_second = (fixture.watches()? - before) / began.elapsed().as_secs_f64();
    eprintln!("watches of classes and fleets: {per_second:.2} a second");
    ensure!(per_second < 1.5, "{per_second} watches a second");

    let credentials = fixture.enroll(&token)?.map_err(|error| anyhow::anyhow!("{error}\n{}", fixture.pod.log()))?;
    plane.kubectl(&["delete", "pod", "edge-1-a", "--namespace", "proxies", "--force", "--grace-period=0"])?;
    let took =
        fixture.pod.until(REVOKED, "without a pod it has no stream", || has_stream(false)).with_context(printed)?;
    eprintln!("pod gone: stream ended after {:.1} s", took.as_secs_f64());
    // The certificate has not expired, but its pod is gone.
    let address = format!("{CONTROLLER}:{PUSH}");
    match fixture.runtime.block_on(client::connect(&address, &credentials)) {
        Ok(_) => bail!("a certificate of a pod that is gone opens a stream\n{}", fixture.pod.log()),
        Err(error) => ensure!(matches!(&error, ClientError::Refused(printed) if printed == "not permitted"), "{error}"),
    }
    fixture.pod.until(KEPT, "its token is refused", || {
        Ok(matches!(fixture.enroll(&token)?, Err(ClientError::Refused(printed)) if printed == "enrollment refused"))
    })?;
    ensure!(has_stream(false)?, "it has a stream again\n{}", proxy.logs());
    Ok(())
}

#[test]
fn methods_reject_misused_tokens_and_certificates_of_deleted_pods() -> Result<()> {
    let what = "every method of a controller at a real API server, with tokens and certificates of pods";
    let Some(fixture) = start(what, &[])? else { return Ok(()) };
    let plane = &fixture.plane;
    let owners = deploy(plane, "proxies", "edge")?;
    plane.create(&pod("proxies", "edge-1-a", owners.clone()))?;
    plane.create(&pod("proxies", "edge-1-b", owners))?;
    let (token, other) =
        (plane.pod_token("proxies", "edge", "edge-1-a")?, plane.pod_token("proxies", "edge", "edge-1-b")?);
    let good = fixture.enroll(&token)?.with_context(|| fixture.pod.log())?;
    let gone = fixture.enroll(&other)?.with_context(|| fixture.pod.log())?;
    // The same identity, signed by another CA.
    let minted = Ca::generate("another", SystemTime::now(), Duration::from_secs(3_600))?;
    let other_ca = Ca::from_pem(&minted.certificate_pem, &minted.key_pem)?;
    let (key, request) = client::key_and_request()?;
    let agent = AgentIdentity::from_certificate(good.chain.first().context("an empty chain")?)?;
    let signed = other_ca.sign(&request, &agent, SystemTime::now())?;
    let foreign = Credentials { chain: signed.chain, key: key.into(), ..good.clone() };
    plane.kubectl(&["delete", "pod", "edge-1-b", "--namespace", "proxies", "--force", "--grace-period=0"])?;
    let sync = "/scalws.push.v1.Push/Sync";
    fixture.pod.until(REVOKED, "the certificate of the pod that is gone opens nothing", || {
        let connected = fixture.runtime.block_on(client::connect(&format!("{CONTROLLER}:{PUSH}"), &gone));
        Ok(matches!(connected, Err(ClientError::Refused(printed)) if printed == "not permitted"))
    })?;

    let mut calls = 0;
    let all = methods()?;
    ensure!(all.iter().any(|method| method == sync) && all.len() > 4, "{all:?}");
    for method in &all {
        let credentials = [
            ("nothing", None, None),
            ("a pod's token", None, Some(&*token)),
            ("another CA's certificate and a pod's token", Some(&foreign), Some(&*token)),
            ("the certificate of a pod that is gone", Some(&gone), None),
            ("a deleted pod's certificate and a live pod's token", Some(&gone), Some(&*token)),
        ];
        for (what, own, token) in credentials {
            let printed = fixture.call(PUSH, method, own, token).with_context(|| format!("{method}, {what}"))?;
            let fixed =
                printed.as_deref().is_none_or(|printed| printed == "not permitted" || printed == "no credentials");
            ensure!(fixed, "{method}, {what}: got {printed:?}");
            // The enrollment listener must ignore a token in the headers.
            let printed = fixture.call(ENROLL, method, own, token).with_context(|| format!("{method}, {what}"))?;
            let expected = if method.ends_with("/Enroll") { "enrollment refused" } else { "not permitted" };
            ensure!(printed.as_deref() == Some(expected), "{method} on the enrollment port, {what}: got {printed:?}");
            calls += 2;
        }
        if method != sync {
            let printed = fixture.call(PUSH, method, Some(&good), Some(&token))?;
            ensure!(printed.as_deref() == Some("not permitted"), "{method}, a valid certificate: got {printed:?}");
        }
    }
    // As a control, the valid certificate opens a stream.
    fixture.runtime.block_on(client::connect(&format!("{CONTROLLER}:{PUSH}"), &good))?;
    eprintln!("{calls} calls of {} methods without valid credentials, all rejected", all.len());
    Ok(())
}

#[test]
fn a_proxy_that_is_slow_or_disconnected_when_its_class_is_deleted_still_removes_its_routes() -> Result<()> {
    const RELAY: &str = "127.0.0.1:9445";
    let Some(fixture) = start("a proxy at a real API server that misses the deletion of its class", &[])? else {
        return Ok(());
    };
    let Fixture { plane, pod: controller, runtime, dir, .. } = &fixture;
    let owners = deploy(plane, "proxies", "edge")?;
    plane.create(&pod("proxies", "edge-1-a", owners.clone()))?;
    plane.apply(&e2e::shop::ingress("tenant", "shop", "shop.example", "missing", 80).replace("nginx", "edge"))?;
    let token = plane.pod_token("proxies", "edge", "edge-1-a")?;
    let address = RELAY.parse()?;
    let relay = Relay::start(runtime.handle(), address, format!("{CONTROLLER}:{PUSH}").parse()?)?;
    let ca_file = dir.path().join("ca.crt");
    fs::write(&ca_file, controller.ca_bundle()?)?;
    let proxy = Proxy::start(dir.path(), &[CONTROLLER.to_owned()], [ENROLL, address.port()], &ca_file, &token)?;
    let wait = |what: &str, holds: &dyn Fn() -> Result<bool>| {
        controller.until(TIMEOUT, what, holds).with_context(|| proxy.logs())
    };
    let responds = |status: u16| runtime.block_on(get(8080, "shop.example", "/")).is_ok_and(|it| it.status == status);

    for is_disconnected in [true, false] {
        plane.apply(CLASS)?;
        wait("the route is served", &|| Ok(responds(503)))?;
        if is_disconnected {
            relay.set(RelayMode::Cut);
            plane.kubectl(&["delete", "ingressclass", "edge"])?;
            wait("the controller sees the deletion", &|| Ok(fixture.enroll(&token)?.is_err()))?;
            wait("the agent fails to reconnect", &|| Ok(proxy.logs().contains("failed to connect")))?;
            ensure!(responds(503), "the fault did not delay the push");
            relay.set(RelayMode::Open);
        } else {
            // One check covers all agents, so the revocation of a second one shows that it ran.
            plane.create(&pod("proxies", "edge-1-b", owners.clone()))?;
            let token = plane.pod_token("proxies", "edge", "edge-1-b")?;
            let network = Network::new(true).context("failed to create a network namespace")?;
            let hosts = [CONTROLLER.to_owned()];
            let _second = Proxy::start_in(Some(&network), dir.path(), &hosts, [ENROLL, PUSH], &ca_file, &token, None)?;
            wait("both agents are connected", &|| Ok(fixture.connected()? == 2))?;
            let worker = proxy.worker()?.pid;
            send(worker, Signal::STOP)?;
            plane.kubectl(&["delete", "ingressclass", "edge"])?;
            wait("the controller sees the deletion", &|| Ok(fixture.enroll(&token)?.is_err()))?;
            plane.kubectl(&["delete", "pod", "edge-1-b", "--namespace", "proxies", "--force", "--grace-period=0"])?;
            wait("the second agent is revoked", &|| Ok(fixture.connected()? < 2))?;
            ensure!(fixture.connected()? == 1, "the agent was revoked before its ACK");
            send(worker, Signal::CONT)?;
        }
        wait("the route is removed", &|| Ok(responds(404)))?;
        controller.until(REVOKED, "the agent is revoked after its ACK", || Ok(fixture.connected()? == 0))?;
    }
    Ok(())
}

#[test]
fn revocation_is_timely_even_when_watches_hang() -> Result<()> {
    let what = "a class, a fleet and a pod that go while the controller's connections to a real API server are dead";
    let Some(fixture) = start(what, &[])? else { return Ok(()) };
    let plane = &fixture.plane;
    let owners = deploy(plane, "proxies", "edge")?;
    plane.create(&pod("proxies", "edge-1-a", owners))?;
    let token = plane.pod_token("proxies", "edge", "edge-1-a")?;
    let proxy = fixture.proxy(&fixture.pod.ca_bundle()?, &token)?;
    let printed = || proxy.logs();
    let served = |when: &str| fixture.pod.until(TIMEOUT, when, || Ok(fixture.connected()? == 1)).with_context(printed);
    served("the proxy is served")?;

    // The fault can also cost the leadership, so check the logged reason for the disconnect.
    let unseen = |what: &str, reason: &str, withdraw: &dyn Fn() -> Result<()>| -> Result<()> {
        let reasons = || fixture.pod.log().matches(reason).count();
        let before = reasons();
        fixture.mode.blackhole_existing();
        withdraw()?;
        let took = fixture.pod.until(REVOKED, &format!("{what}: the disconnect is logged"), || Ok(reasons() > before));
        eprintln!("{what}, unseen: stream ended after {:.1} s", took.with_context(printed)?.as_secs_f64());
        Ok(())
    };
    let revoked = "its pod or fleet was deleted";
    unseen("class gone", revoked, &|| plane.kubectl(&["delete", "ingressclass", "edge"]).map(drop))?;
    plane.apply(CLASS)?;
    served("with the class it is served again")?;
    unseen("workload replaced", revoked, &|| redeclare(plane, "other"))?;
    redeclare(plane, "edge")?;
    served("with its workload it is served again")?;
    unseen("fleet gone", "fleet removed", &|| {
        plane.kubectl(&["delete", "proxyfleet", "edge", "--namespace", "proxies"]).map(drop)
    })?;
    plane.create(&fleet("proxies", "edge"))?;
    served("with the fleet it is served again")?;
    unseen("pod gone", revoked, &|| {
        let pod = ["delete", "pod", "edge-1-a", "--namespace", "proxies", "--force", "--grace-period=0"];
        plane.kubectl(&pod).map(drop)
    })
}

/// A two-minute CA and 10 s certificates. The steps before the rotation take 20 to 30 s.
const SHORT: [&str; 8] = [
    "--ca-secret",
    "scalws/ca",
    "--ca-configmap",
    "scalws/ca-bundle",
    "--ca-lifetime",
    "120s",
    "--certificate-lifetime",
    "10s",
];

#[test]
fn the_ca_secret_is_shared_restored_and_rotated() -> Result<()> {
    let what = "the lifecycle of the CA Secret";
    let Some(fixture) = start(what, &SHORT)? else { return Ok(()) };
    let plane = &fixture.plane;
    let ports = ["--enroll-port", "9543", "--push-port", "9544"];
    let second = controller(plane, &fixture.runtime, &[&SHORT[..], &ports].concat())?;
    fixture
        .pod
        .until(TIMEOUT, "the other replica is ready", || Ok(second.is_healthy()))
        .with_context(|| second.log())?;
    fixture
        .pod
        .until(TIMEOUT, "the CA bundle is published", || Ok(fixture.bundle().is_ok_and(|text| !text.is_empty())))?;
    let first = fixture.bundle()?;
    let owners = deploy(plane, "proxies", "edge")?;
    plane.create(&pod("proxies", "edge-1-a", owners))?;
    let token = plane.pod_token("proxies", "edge", "edge-1-a")?;
    for port in [ENROLL, 9543] {
        fixture.enroll_at(port, &first, &token)?.with_context(|| format!("port {port}: {}", fixture.pod.log()))?;
    }
    let proxy = fixture.proxy(&first, &token)?;
    let printed = || proxy.logs();
    let served = || Ok(fixture.connected()? == 1);
    fixture.pod.until(TIMEOUT, "the proxy is served", served).with_context(printed)?;

    // A deleted Secret must be restored, because a new CA would lock out all agents.
    let secret = ["secret", "ca", "--namespace", "scalws"];
    plane.kubectl(&[&["delete"], &secret[..]].concat())?;
    let get = [&["get"], &secret[..], &["--output", r"jsonpath={.data.ca\.key}"]].concat();
    fixture
        .pod
        .until(TIMEOUT, "the Secret is restored", || Ok(plane.kubectl(&get).is_ok_and(|text| !text.is_empty())))?;
    let key = plane.kubectl(&get)?;
    plane.kubectl(&[&["patch"], &secret[..], &["--patch", r#"{"data": {"ca.key": "Tk8gS0VZ"}}"#]].concat())?;
    fixture.pod.until(TIMEOUT, "the invalid Secret is logged", || {
        Ok(fixture.pod.log().contains("invalid contents") && second.log().contains("ca.key cannot be used"))
    })?;
    fixture.enroll_at(ENROLL, &first, &token)?.context("an invalid Secret replaced the active CA")?;
    plane
        .kubectl(&[&["patch"], &secret[..], &["--patch", &format!(r#"{{"data": {{"ca.key": "{key}"}}}}"#)]].concat())?;

    let life = Duration::from_secs(120);
    fixture.pod.until(life, "the next one is announced, and the first signs", || {
        Ok(fixture.trusts(&first)? == (2, true, true))
    })?;
    fixture.pod.until(life, "the next one signs, and the first is trusted", || {
        Ok(fixture.trusts(&first)? == (2, true, false))
    })?;
    fixture.pod.until(life, "the next one is alone", || Ok(fixture.trusts(&first)? == (1, false, false)))?;
    let next = fixture.bundle()?;
    for port in [ENROLL, 9543] {
        fixture.enroll_at(port, &next, &token)?.with_context(|| format!("port {port}: {}", fixture.pod.log()))?;
        ensure!(
            fixture.enroll_at(port, &first, &token)?.is_err(),
            "port {port} still presents a certificate of the first CA"
        );
    }
    // The agent that enrolled under the first CA has never restarted.
    fixture.pod.until(TIMEOUT, "the proxy is served under the next one", served).with_context(printed)?;
    let ends = fixture.pod.metric("scalws_controller_ca_expiration_timestamp_seconds", "")?;
    ensure!(ends > 1.7e9, "wrong CA expiration metric: {ends}");
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs_f64();
    for (whose, pod) in [("one", &fixture.pod), ("the other", &second)] {
        let ends = pod.metric("scalws_controller_certificate_expiration_timestamp_seconds", "")?;
        let left = ends - now;
        ensure!((12.0 * 3600.0..=24.0 * 3600.0).contains(&left), "{whose} controller's certificate: {left} s are left");
    }
    // A controller that cannot read the Secret may have an outdated CA, so it must stop signing.
    fixture.mode.set(RelayMode::Silent);
    let unsure = || second.metric("scalws_controller_enrollments_total", "result=\"ca_stale\"");
    let took = fixture.pod.until(TIMEOUT, "a controller that cannot read the Secret stops signing", || {
        ensure!(fixture.enroll_at(9543, &next, &token)?.is_err(), "it signs without the API server");
        Ok(unsure()? > 0.0)
    })?;
    eprintln!("partitioned: stopped signing after {:.1} s", took.as_secs_f64());
    for log in [fixture.pod.log(), second.log(), proxy.logs()] {
        ensure!(!log.contains("PRIVATE KEY") && !log.contains(&key), "a key is in a log");
    }
    Ok(())
}
