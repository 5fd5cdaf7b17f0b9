//! The proxies and `scalwsctl explain` agree on a host that a team, the Gateway's namespace and an ACME solver share.

use anyhow::{Result, ensure};
use e2e::http_client::get;
use e2e::operator::Operator;
use e2e::process::Options;
use e2e::shop::Shop;

const HOST: &str = "app.team.test";
const TOKEN_PATH: &str = "/.well-known/acme-challenge/token";

const GATEWAY: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: shared, namespace: blog}
spec:
  gatewayClassName: scalws
  listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]
";

/// Returns a route that redirects to a host with the name of its namespace.
fn route(namespace: &str, hostnames: &str, prefix: &str) -> String {
    format!(
        "
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {{name: shared, namespace: {namespace}}}
spec:
  parentRefs: [{{name: shared, namespace: blog}}]
  hostnames: [{hostnames}]
  rules:
  - matches: [{{path: {{value: {prefix}}}}}]
    filters: [{{type: RequestRedirect, requestRedirect: {{hostname: {namespace}.test}}}}]
"
    )
}

fn solver() -> String {
    format!(
        "
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {{name: solver, namespace: shop}}
spec:
  ingressClassName: nginx
  rules:
  - host: {HOST}
    http:
      paths: [{{path: {TOKEN_PATH}, pathType: Exact, backend: {{service: {{name: web, port: {{number: 80}}}}}}}}]
"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_the_gateways_namespace_and_a_solver_share_a_host_as_explain_says() -> Result<()> {
    let shop = Shop::copy()?;
    let operator = Operator::new(None)?;
    let routes = [route("shop", HOST, "/app"), route("blog", "", "/oauth2"), route("third", "'*.test'", "/third")];
    shop.remove("blog/catch-all.yaml")?;
    shop.write("shared.yaml", &format!("{GATEWAY}---{}---{}", routes.join("---"), solver()))?;
    let up = shop.up(&Options { replicas: 1, ..Options::default() })?;

    let unmatched = format!("it has exact {TOKEN_PATH} [GET], prefix /app, prefix /oauth2 [no_route]");
    for (path, status, code, wanted) in [
        ("/app", 302, 0, "gets 302 to http://shop.test"),
        ("/oauth2/start", 302, 0, "gets 302 to http://blog.test"),
        ("/third", 404, 1, unmatched.as_str()),
        (TOKEN_PATH, 200, 0, "Ingress/shop/solver"),
    ] {
        let reply = get(up.file().http, HOST, path).await?;
        ensure!(reply.status == status, "{path}: {reply:?}");
        operator.run(&format!("explain {HOST}{path} --state {}", shop.state().display()), code, &[wanted])?;
    }
    up.stop()
}
