//! With `--namespace`, a namespace without the controller's RoleBinding affects only itself.

use anyhow::{Result, ensure};

use super::fixture::{Fixture, PROVISION};

const ACCOUNT: &str = "--serviceaccount=scalws:scalws-controller";
const ROLES: [&str; 2] = ["scalws-controller", "scalws-controller-watch-gateway-fleets"];
/// The rules that a RoleBinding cannot grant.
const CLUSTER_SCOPED: &str = "
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: cluster-scoped}
rules:
- {apiGroups: ['*'], resources: [namespaces, ingressclasses, gatewayclasses], verbs: [list, watch]}
- {apiGroups: ['*'], resources: [gatewayclasses/status], verbs: [patch]}
";

fn bind(fixture: &Fixture, namespace: &str) -> Result<()> {
    for role in ROLES {
        fixture
            .kubectl(&format!("create rolebinding {role} --namespace={namespace} --clusterrole={role} {ACCOUNT}"))?;
    }
    Ok(())
}

fn until_excluded(fixture: &Fixture) -> Result<()> {
    let controller = fixture.controller()?;
    fixture.until("/readyz succeeds and names only the namespace", || {
        let Ok((status, text)) = controller.readyz() else { return Ok(false) };
        let is_named = text.contains("namespace blog is not served") && text.contains("HTTP 403");
        Ok(status == 200 && is_named && text.lines().count() == 2)
    })?;
    fixture.until("its Gateway is not active", || Ok(!controller.objects()?.contains("Gateway/blog/web")))
}

#[test]
fn a_namespace_without_the_role_binding_affects_only_itself_and_recovers() -> Result<()> {
    let Some(mut fixture) = Fixture::start("a watched namespace without a RoleBinding")? else { return Ok(()) };
    fixture.kubectl(&format!("delete clusterrolebinding {}", ROLES.join(" ")))?;
    fixture.plane.apply(CLUSTER_SCOPED)?;
    fixture.kubectl(&format!("create clusterrolebinding cluster-scoped --clusterrole=cluster-scoped {ACCOUNT}"))?;
    // The RoleBinding `scalws-controller` in this namespace is for leader election.
    for role in ROLES {
        fixture
            .kubectl(&format!("create rolebinding {role}-watch --namespace=scalws --clusterrole={role} {ACCOUNT}"))?;
    }
    bind(&fixture, "team")?;
    fixture.kubectl("create namespace blog")?;
    fixture.grant("blog")?;
    let (team, blog) = (fixture.gateway("team", "web")?, fixture.gateway("blog", "web")?);

    fixture.run(&[PROVISION, "--namespace=scalws", "--namespace=team", "--namespace=blog"])?;
    until_excluded(&fixture)?;
    // Only a leader that has verified its cache provisions.
    fixture.until_provisioned("team", &team)?;
    let controller = fixture.controller()?;
    let waiting = || controller.metric("scalws_controller_watches", "kind=\"Ingress\",state=\"waiting\"");
    fixture.until("the metric of ScalwsWatchFailing shows it", || Ok(waiting()? == 1.0))?;
    let why = controller.view("/v1/objects/Gateway/blog/web")?.to_string();
    ensure!(why.contains("helm upgrade"), "{why}");
    ensure!(controller.log().contains("access to a namespace is forbidden"), "{}", controller.log());

    bind(&fixture, "blog")?;
    fixture.until_provisioned("blog", &blog)?;
    fixture.until("the controller is healthy", || Ok(controller.is_healthy()))?;

    fixture.kubectl("delete rolebinding scalws-controller --namespace=blog")?;
    until_excluded(&fixture)?;
    let late = fixture.gateway("team", "late")?;
    fixture.until_provisioned("team", &late)?;
    ensure!(!fixture.get("deployment", "blog", &blog)?.is_null(), "the Deployment of an unknown Gateway was deleted");
    Ok(())
}
