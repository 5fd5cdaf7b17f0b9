//! `shop` uses every command and endpoint, and must learn nothing about `bank` that its Events do not say.

use anyhow::{Result, ensure};
use controller::source::api_server::ApiServer;
use futures_util::future::join_all;
use http_body_util::BodyExt as _;
use serde_json::json;
use status::{TENANT_AUDIENCE, TENANT_TOKEN_HEADER};
use testkit::until;

use super::{Fixture, LIMIT, Team};

const PROXY: &str = "/api/v1/namespaces/scalws-system/services/https:scalws-tenants:https/proxy";

/// Fails if a text has a name or address of `bank`, or of the installation, other than in an Event of `shop`.
fn reveals_nothing(fixture: &Fixture, what: &str, text: &str) -> Result<()> {
    let events = fixture.shop.kubectl("get events --output=jsonpath={.items[*].message}")?;
    for secret in ["vault", "198.18.7", "node-1", "BEGIN CERTIFICATE", "deny list"] {
        ensure!(!events.contains(secret), "an Event has {secret:?}, so this check proves nothing: {events}");
        ensure!(!text.contains(secret), "{what} reveals {secret:?}:\n{text}");
    }
    Ok(())
}

/// A client of the tenant API.
struct Caller {
    client: kube::Client,
    token: String,
}

impl Caller {
    fn new(fixture: &Fixture, team: &Team, audience: &str) -> Result<Caller> {
        let server = ApiServer { kubeconfig: Some(team.dir.path().join("config")), context: None };
        let token = team.kubectl(&format!("create token default --audience={audience}"))?.trim().to_owned();
        Ok(Caller { client: fixture.runtime.block_on(server.client())?, token })
    }

    /// Sends a request such as `GET /v1/routes` until it reaches the leader, and returns the status and the body.
    async fn send(&self, line: &str) -> Result<(u16, String)> {
        let mut parts = line.splitn(3, ' ');
        let [method, path, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
        for _ in 0..100 {
            let request = http::Request::builder().method(method).uri(format!("{PROXY}{path}"));
            let request = request.header(TENANT_TOKEN_HEADER, &self.token).body(body.as_bytes().to_vec().into())?;
            let (head, body) = self.client.send(request).await?.into_parts();
            if head.status != 421 {
                return Ok((head.status.as_u16(), String::from_utf8(body.collect().await?.to_bytes().into())?));
            }
        }
        anyhow::bail!("{line} never reached the leader")
    }
}

pub(super) fn the_roles_cover_routes_and_policies_only(fixture: &Fixture) -> Result<()> {
    for role in ["view", "admin"] {
        let line = format!("create rolebinding {role} --clusterrole={role} --user={role} --namespace=shop");
        fixture.release.plane.kubectl(&line.split(' ').collect::<Vec<_>>())?;
    }
    let users = ["view", "system:serviceaccount:shop:developer", "admin"];
    for (action, expected) in [
        ("list httproutes", [true, true, true]),
        ("list routepolicies", [true, true, true]),
        ("patch tcproutes", [false, true, true]),
        ("delete routepolicies", [false, true, true]),
        ("create referencegrants", [false, false, true]),
        ("create gateways", [false; 3]),
        ("create proxyfleets", [false; 3]),
        ("patch httproutes --subresource=status", [false; 3]),
        ("create pods --subresource=portforward --namespace=scalws-system", [false; 3]),
        ("get services/https:scalws-agents:metrics --subresource=proxy --namespace=scalws-system", [false; 3]),
    ] {
        let allowed = users.map(|user| {
            let line = format!("auth can-i --namespace=shop --as={user} {action}");
            fixture.release.plane.kubectl(&line.split(' ').collect::<Vec<_>>()).is_ok()
        });
        ensure!(allowed == expected, "{action}: {users:?} get {allowed:?}");
    }
    Ok(())
}

pub(super) fn every_command_works_and_reveals_nothing(fixture: &Fixture) -> Result<()> {
    let url = "https://shop.apps.example.com";
    for (line, code, wanted) in [
        (
            "wait --timeout 3m",
            0,
            &[
                "Ingress/shop/late",
                "warning: HTTPRoute/shop/lost is ignored",
                "warning: HTTPRoute/shop/web: Service shop/web:80 has no ready",
            ][..],
        ),
        ("wait httproute/web --strict", 0, &["live"]),
        ("wait httproute/web --replicas 2 --timeout 2s", 1, &["1 of 2 agents"]),
        ("routes", 0, &["shop.apps.example.com", "bank/shared:80", "staff", "not served"]),
        ("why httproute/web", 0, &["NoEndpoints"]),
        ("why ingress/late", 1, &["HostConflict"]),
        ("why ingress/vaul", 1, &["no status"]),
        ("history", 0, &["HTTPRoute/shop/web"]),
        (&format!("explain {url}/"), 1, &["\"address\""]),
        (&format!("explain {url}/ --client-ip 10.0.0.1"), 1, &["no_endpoints"]),
        (&format!("explain {url}/pay --client-ip 10.0.0.1"), 0, &["bank/shared"]),
        ("explain http://taken.example.com/", 1, &["nothing of namespace shop"]),
    ] {
        let output = fixture.shop.cli.run(&format!("{line} -o json"), code, &[])?;
        let text = fixture.shop.cli.command(&format!("{line} -o wide"))?.output()?;
        let all = output + &String::from_utf8(text.stdout)? + &String::from_utf8(text.stderr)?;
        ensure!(wanted.iter().all(|text| all.contains(text)), "`{line}` did not print {wanted:?}:\n{all}");
        reveals_nothing(fixture, line, &all)?;
    }
    for (line, code) in
        [("routes -n bank", 1), ("why ingress/vault -n bank", 4), ("wait -n bank", 1), ("history -n bank", 1)]
    {
        fixture.shop.cli.run(line, code, &["role `edit` in namespace bank"])?;
    }
    std::fs::write(fixture.shop.cli.home().join("a.yaml"), "{apiVersion: v1, kind: Service, metadata: {name: a}}")?;
    for (line, code) in
        [("diff -f a.yaml", 4), ("status", 1), ("routes -A", 1), ("hosts", 1), ("agents", 1), ("confirm", 1)]
    {
        fixture.shop.cli.run(line, code, &["forbidden"])?;
    }
    ensure!(fixture.shop.kubectl("scalws routes")?.contains("HTTPRoute/shop/web"), "the plugin lists no route");
    ensure!(fixture.shop.kubectl("scalws why --help")?.contains("Usage: kubectl scalws why"), "the usage is wrong");
    // The same words do show for their owner.
    fixture.bank.cli.run("explain https://vault.apps.example.com -o wide", 1, &["vault-tls", "vault-policy"]).map(drop)
}

pub(super) fn every_endpoint_reveals_nothing(fixture: &Fixture) -> Result<()> {
    let caller = Caller::new(fixture, &fixture.shop, TENANT_AUDIENCE)?;
    let send = |line: &str| fixture.runtime.block_on(caller.send(line));
    let allowed = [
        "GET /v1/hosts/shop.apps.example.com",
        "GET /v1/hosts/vault.apps.example.com",
        "GET /v1/hosts/taken.example.com",
        "GET /v1/hosts/login.example.com",
        "GET /v1/routes?q=a",
        "GET /v1/history",
        "GET /v1/history?host=vault.apps.example.com",
        "GET /v1/objects/HTTPRoute/shop/web",
        "GET /v1/failures?object=HTTPRoute/shop/web",
        r#"POST /v1/wait {"timeout_ms":30000,"agents":["vault"]}"#,
    ];
    let denied = [
        "GET /v1/objects/Ingress/bank/vault",
        "GET /v1/objects/ProxyFleet/scalws-system/default",
        "GET /v1/routes?namespace=bank",
        "GET /v1/history?namespace=bank",
        "GET /v1/history?object=Ingress/bank/vault",
        r#"POST /v1/wait {"timeout_ms":1,"namespace":"bank"}"#,
        "GET /v1/failures?namespace=bank",
        "GET /v1/failing-objects",
        r#"POST /v1/watch {"namespace":"bank"}"#,
        "GET /v1/status",
        "GET /v1/overview",
        "GET /v1/search?q=a",
        "GET /v1/owners",
        "POST /v1/diff []",
        "POST /v1/confirm",
        "POST /v1/promote",
        "GET /debug/config",
        "GET /metrics",
        "GET /",
    ];
    for (line, expected) in allowed.map(|line| (line, 200)).into_iter().chain(denied.map(|line| (line, 403))) {
        let (status, body) = send(line)?;
        ensure!(status == expected, "{line}: {status} {body}");
        reveals_nothing(fixture, line, &body)?;
    }
    for (existing, absent) in [
        ("GET /v1/objects/Ingress/bank/vault", "GET /v1/objects/Ingress/nobody/nothing"),
        ("GET /v1/hosts/vault.apps.example.com", "GET /v1/hosts/absent.apps.example.com"),
    ] {
        let [existing, absent] = [existing, absent].map(|line| send(line).map(|(_, body)| without_times(&body)));
        ensure!(existing? == absent?, "a response tells whether something of another namespace exists");
    }
    let mut other = Caller::new(fixture, &fixture.shop, "scalws.io/agent")?;
    for token in [
        other.token.clone(),
        fixture.shop.kubectl("create token default")?,
        format!("{}x", caller.token),
        String::new(),
    ] {
        token.trim().clone_into(&mut other.token);
        let (status, body) = fixture.runtime.block_on(other.send("GET /v1/routes"))?;
        ensure!(status == 401, "{status} {body}");
    }
    Ok(())
}

fn without_times(text: &str) -> String {
    text.replace(|c: char| c.is_ascii_digit(), "")
}

pub(super) fn one_namespace_cannot_crowd_out_another(fixture: &Fixture) -> Result<()> {
    let greedy = Caller::new(fixture, &fixture.bank, TENANT_AUDIENCE)?;
    let modest = Caller::new(fixture, &fixture.shop, TENANT_AUDIENCE)?;
    let wait = format!("POST /v1/wait {}", json!({ "timeout_ms": 5000, "replicas": 9 }));
    let flood = join_all((0..40).map(|_| greedy.send(&wait)));
    let others = join_all((0..10).map(|_| modest.send("GET /v1/routes")));
    let (flood, others) = fixture.runtime.block_on(async { tokio::join!(flood, others) });
    let statuses = |all: Vec<Result<(u16, String)>>| all.into_iter().map(|it| Ok(it?.0)).collect::<Result<Vec<_>>>();
    let flood = statuses(flood)?;
    let others = statuses(others)?;
    ensure!(flood.contains(&429) && flood.contains(&408) && others == [200; 10], "{flood:?} {others:?}");
    Ok(())
}

pub(super) fn costly_requests_are_refused(fixture: &Fixture) -> Result<()> {
    let caller = Caller::new(fixture, &fixture.shop, TENANT_AUDIENCE)?;
    let status = |line: &str| fixture.runtime.block_on(caller.send(line)).map(|(status, _)| status);
    let wait = format!("POST /v1/wait {}", json!({ "timeout_ms": 1, "kinds": vec![""; 10_000] }));
    ensure!(status(&wait)? == 400, "a wait may list any number of kinds");

    let headers: Vec<_> = (0..16).map(|at| json!({ "name": format!("h{at}"), "value": "v".repeat(4000) })).collect();
    let route = |number: usize| {
        let matches: Vec<_> =
            (0..5).map(|at| json!({ "path": { "value": format!("/{number}/{at}") }, "headers": headers })).collect();
        json!({
            "apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute",
            "metadata": { "name": format!("large-{number}"), "labels": { "large": "yes" } },
            "spec": { "parentRefs": [{ "name": "public", "namespace": "bank" }], "hostnames": ["large.apps.example.com"],
                "rules": [{ "matches": matches, "backendRefs": [{ "name": "web", "port": 80 }] }] },
        })
    };
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": (0..15).map(route).collect::<Vec<_>>() });
    fixture.release.plane.kubectl_stdin(&list.to_string(), &["create", "--namespace=shop", "--filename=-"])?;
    until(LIMIT, "the host is too large", || Ok(status("GET /v1/hosts/large.apps.example.com")? == 422))?;
    fixture.shop.kubectl("delete httproutes --selector=large").map(drop)
}

pub(super) fn a_change_of_a_shared_policy_reveals_nothing(fixture: &Fixture) -> Result<()> {
    fixture.bank.kubectl(
        r#"patch routepolicy vault-policy --type=merge --patch={"spec":{"denySourceRanges":["198.18.0.0/16"]}}"#,
    )?;
    fixture.bank.cli.run("wait --timeout 3m", 0, &[])?;
    fixture.bank.cli.run("history", 0, &["a wider deny list"])?;
    // Leaving the Gateway ends the protection, in a change of the tenant's own.
    fixture.shop.kubectl(r#"patch httproute web --type=json --patch=[{"op":"remove","path":"/spec/parentRefs/0"}]"#)?;
    fixture.shop.cli.run("wait --timeout 3m", 0, &[])?;
    let history = fixture.shop.cli.run("history -o json", 0, &["outside the namespace"])?;
    reveals_nothing(fixture, "the history", &history)
}

pub(super) fn a_host_that_changes_hands_reveals_nothing(fixture: &Fixture) -> Result<()> {
    let setting = r#"--patch={"spec":{"settings":{"tenancy":{"hostReservationSeconds":0}}}}"#;
    fixture.release.plane.kubectl(&[
        "patch",
        "proxyfleet/default",
        "--namespace=scalws-system",
        "--type=merge",
        setting,
    ])?;
    fixture.bank.kubectl("delete ingress first")?;
    fixture.shop.cli.run("wait --strict --timeout 3m", 0, &[])?;
    let history = fixture.shop.cli.run("history --host taken.example.com -o json", 0, &["outside the namespace"])?;
    reveals_nothing(fixture, "the history", &history)
}
