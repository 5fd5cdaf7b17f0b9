//! The kind of a tenant's token decides what the traffic views show. It needs no nodes, and so skips the Service proxy.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use e2e::http_client::{Connection, get};
use e2e::replicas::HTTP;
use e2e::replicas::controller::Replica;
use e2e::replicas::environment::Environment;
use e2e::shop::ingress;
use e2e::watch_stream::WatchStream;
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use status::{TENANT_AUDIENCE, TENANT_TOKEN_HEADER};
use testkit::until_async;
use traffic_views::RecentFailures;

use super::LIMIT;

const ADDRESS: &str = "127.0.0.1:9447";
const PATH: &str = "/private-path";

const OBJECTS: &str = "
{apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: nginx}, spec: {controller: scalws.io/ingress-controller}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: web, namespace: shop}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web, namespace: shop},
 spec: {serviceAccountName: web, containers: [{name: web, image: localhost/web:1}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {ports: [{port: 80}]}}
";

struct Caller {
    ca: String,
    token: String,
}

impl Caller {
    async fn connect(&self) -> Result<Connection> {
        Connection::open_tls_at(ADDRESS.parse::<SocketAddr>()?, "scalws-controller.scalws.svc", &self.ca).await
    }

    async fn get(&self, path: &str) -> Result<(u16, Value)> {
        let request = http::Request::get(path).header("host", "localhost").header(TENANT_TOKEN_HEADER, &self.token);
        let reply = self.connect().await?.request(request.body(Default::default())?).await?;
        Ok((reply.status.as_u16(), serde_json::from_slice(&reply.body)?))
    }

    async fn tail(&self, filter: Value) -> Result<WatchStream> {
        WatchStream::open(self.connect().await?, &self.token, &json!({ "subject": { "requests": filter } })).await
    }
}

#[test]
fn only_a_token_that_is_not_bound_to_a_pod_sees_paths_and_streams_end_with_the_leadership() -> Result<()> {
    let Some(mut environment) = Environment::start("the tokens of tenants", 1, ["8s", "5s", "1s"])? else {
        return Ok(());
    };
    environment.config.more.push(format!("--tenant-listen={ADDRESS}"));
    environment.plane.apply(&format!("{OBJECTS}---\n{}", ingress("shop", "web", "shop.test", "web", 80)))?;
    let replica = Replica::start(environment.runtime.handle(), 1, &environment.config)?;
    let _proxy = environment.start_proxy(1)?;

    let caller = |binding: &[&str]| -> Result<Caller> {
        let token = environment.plane.token("shop", "web", &[&["--audience", TENANT_AUDIENCE], binding].concat())?;
        Ok(Caller { ca: fs::read_to_string(&environment.ca_file)?, token })
    };
    let person = caller(&[])?;
    let pod = caller(&["--bound-object-kind=Pod", "--bound-object-name=web"])?;
    let mut stream = environment.runtime.block_on(views(&person, &pod)).with_context(|| replica.logs())?;

    let lost = r#"--patch={"spec":{"holderIdentity":"another","leaseDurationSeconds":3600}}"#;
    environment.plane.kubectl(&["patch", "lease/scalws-controller", "--namespace=scalws", "--type=merge", lost])?;
    let end = environment.runtime.block_on(stream.find(|_| false)).err().context("no frame is wanted")?;
    ensure!(end.to_string() == "the watch has ended", "{end:#}\n{}", replica.logs());
    ensure!(!fs::read_to_string(replica.log())?.contains(PATH), "the controller has logged a path");
    Ok(())
}

/// Returns a stream that is still open.
async fn views(person: &Caller, pod: &Caller) -> Result<WatchStream> {
    let fails = async || get(HTTP, "shop.test", PATH).await.is_ok_and(|reply| reply.status == 503);
    until_async(LIMIT, "the route is live", fails).await;

    let refusal = pod.tail(json!({ "pathPrefix": "/" })).await.err().context("a pod may filter by path")?.to_string();
    ensure!(refusal.starts_with("403") && refusal.contains("not bound to a pod"), "{refusal}");
    for path in ["/v1/failures?namespace=bank", "/v1/failures?object=Ingress/bank/vault", "/v1/failing-objects"] {
        ensure!(person.get(path).await?.0 == 403, "{path}");
    }

    let mut of_pod = pod.tail(json!({})).await?;
    let mut of_person = try_join_all((0..7).map(|_| person.tail(json!({})))).await?;
    let refusal = person.tail(json!({})).await.err().context("a ninth stream was admitted")?.to_string();
    ensure!(refusal.starts_with("429"), "{refusal}");
    of_pod.find(|frame| frame.coverage.responded == 1).await?;
    ensure!(fails().await);

    for (caller, stream, sees_private) in [(person, &mut of_person[0], true), (pod, &mut of_pod, false)] {
        let frame = stream.find(|frame| !frame.requests.is_empty()).await?;
        let shown = [frame.requests[0].path.is_some(), frame.requests[0].client.is_some(), !frame.redacted];
        ensure!(shown == [sees_private; 3], "{frame:?}");

        // The streams leave room for the other requests of the namespace.
        let found: RecentFailures = serde_json::from_value(caller.get("/v1/failures").await?.1)?;
        let example = &found.failures.groups.first().context("no failure")?.example;
        ensure!([example.path.is_some(), !found.redacted] == [sees_private; 2], "{found:?}");
    }
    Ok(of_pod)
}
