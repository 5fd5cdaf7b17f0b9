//! `scalwsctl explain` lists the RoutePolicies of a route and predicts what they do.

use anyhow::{Result, ensure};
use e2e::operator::Operator;
use e2e::shop::{Shop, ingress};

const POLICIES: &str = "
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: paths, namespace: shop}
spec:
  requestHeaders: {set: [{name: X-Key, value: hunter2}]}
  rules:
  - {when: [{path: {prefix: [/a/private]}}], respond: {statusCode: 404}}
  - {when: [{path: {exact: [/old]}}], redirect: {statusCode: 301, url: 'https://new.test$request_uri'}}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: tokens, namespace: shop}
spec:
  satisfy: Any
  allowSourceRanges: [10.0.0.0/8]
  jwt:
    issuer: https://id.test
    audiences: [shop]
    jwks: {url: 'https://id.test/keys'}
    claimsToHeaders: [{claim: sub, header: X-User}]
";

#[test]
fn explain_lists_each_policy_with_its_source_and_evaluates_its_rules() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    let annotated = "metadata: {annotations: {scalws.io/policy: 'paths,tokens'}, ";
    let ingress = ingress("shop", "guarded", "a.test", "web", 80).replacen("metadata: {", annotated, 1);
    shop.write("shop/guarded.yaml", &format!("{ingress}---{POLICIES}"))?;
    let listed =
        ["1 of 2 RoutePolicy/shop/paths 2 rules, request headers", "2 of 2 RoutePolicy/shop/tokens allow list, JWT"];
    for (request, code, wanted) in [
        ("a.test", 0, "if the bearer token is valid; otherwise the request gets 401"),
        ("a.test", 0, "issuer https://id.test, audience shop, keys from id.test; sub sets x-user"),
        ("a.test --client-ip 10.0.0.1", 0, "no credentials are required"),
        ("a.test/a/private", 1, "rules RoutePolicy/shop/paths rules[0] matches"),
        ("a.test/a%5Cprivate", 1, "gets 400"),
        ("a.test/old?a", 0, "gets 301 to https://new.test/old?a"),
    ] {
        let line = format!("explain {request} --dir {} --echo -o wide", shop.manifests().display());
        let text = operator.run(&line, code, &[])?.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_complete = text.contains(wanted) && listed.iter().all(|row| text.contains(row));
        ensure!(is_complete && !text.contains("hunter2"), "{request}: {text}");
    }
    Ok(())
}

#[test]
fn explain_names_the_policy_whose_rule_waits_for_a_verified_header() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    let annotated = "metadata: {annotations: {scalws.io/policy: 'paths,tokens'}, ";
    let ingress = ingress("shop", "guarded", "a.test", "web", 80).replacen("metadata: {", annotated, 1);
    let policies = POLICIES.replace("{path: {exact: [/old]}}", "{header: {name: X-User, exact: [viewer]}}");
    shop.write("shop/guarded.yaml", &format!("{ingress}---{policies}"))?;

    let line = format!("explain a.test --dir {} --echo -o wide", shop.manifests().display());
    let text = operator.run(&line, 0, &[])?.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(text.contains("rules RoutePolicy/shop/paths a rule tests an identity header"), "{text}");
    ensure!(!text.contains("paths no rule matches"), "{text}");
    Ok(())
}

const FIREWALL: &str = "
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: firewall, namespace: shop}
spec:
  externalAuth: {backendRef: {name: web, port: 80}, forwardBody: {maxBytes: 1024}, timeoutMilliseconds: 500}
";

#[test]
fn explain_says_what_an_external_service_gets() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    let annotated = "metadata: {annotations: {scalws.io/policy: firewall}, ";
    let ingress = ingress("shop", "guarded", "a.test", "web", 80).replacen("metadata: {", annotated, 1);
    shop.write("shop/guarded.yaml", &format!("{ingress}---{FIREWALL}"))?;
    let line = format!("explain a.test --dir {} --echo -o wide", shop.manifests().display());
    let text = operator.run(&line, 0, &[])?.split_whitespace().collect::<Vec<_>>().join(" ");
    let wanted = "times out after 500ms; the service gets the body, and more than 1024 bytes return 413";
    ensure!(text.contains(wanted) && text.contains("gets the status that the service chooses"), "{text}");
    Ok(())
}

#[test]
fn explain_shows_how_long_an_auth_url_is_cached() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    let annotations = ["url: 'http://id.test/'", "cache-key: $host", "cache-duration: '200 10m, 401 90s'"];
    let annotations = annotations.map(|it| format!("nginx.ingress.kubernetes.io/auth-{it}")).join(", ");
    let annotated = format!("metadata: {{annotations: {{{annotations}}}, ");
    let ingress = ingress("shop", "cached", "a.test", "web", 80).replacen("metadata: {", &annotated, 1);
    shop.write("shop/cached.yaml", &ingress)?;
    let line = format!("explain a.test --dir {} --echo -o wide", shop.manifests().display());
    operator.run(&line, 0, &["caches 200 for 10m, 401 for 90s"]).map(drop)
}

const LEVELS: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec: {gatewayClassName: scalws, listeners: [{name: http, port: 80, protocol: HTTP, hostname: a.test}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: app, namespace: shop}
spec: {parentRefs: [{name: edge}], rules: [{backendRefs: [{name: web, port: 80}], retry: {attempts: 1}}]}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: defaults, namespace: shop}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: edge}]
  timeouts: {connectSeconds: 2, idleSeconds: 3600}
  retry: {attempts: 3}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: app, namespace: shop}
spec: {targetRefs: [{group: gateway.networking.k8s.io, kind: HTTPRoute, name: app}], timeouts: {idleSeconds: 0}}
";

#[test]
fn explain_names_the_level_that_supplied_each_setting() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    shop.write("shop/levels.yaml", LEVELS)?;
    let line = format!("explain a.test --dir {} --echo", shop.manifests().display());
    let text = operator.run(&line, 0, &[])?.split_whitespace().collect::<Vec<_>>().join(" ");
    for wanted in [
        "connect RoutePolicy/shop/defaults 2s; set by a policy of the Gateway",
        "idle RoutePolicy/shop/app off; set by a policy of the route",
    ] {
        ensure!(text.contains(wanted), "{wanted}: {text}");
    }
    operator.run(&format!("{line} -o wide"), 0, &["backoff 25ms; set by the route's own fields"]).map(drop)
}

#[test]
fn explain_shows_the_options_of_a_policy() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    let annotated = "metadata: {annotations: {scalws.io/policy: options}, ";
    let ingress = ingress("shop", "tuned", "a.test", "web", 80).replacen("metadata: {", annotated, 1);
    let options = [
        ("limits: {allClients: true, concurrent: 9}", "9 concurrent, for all clients together"),
        ("jwt: {issuer: i, skipAudienceCheck: true, jwks: {url: 'https://id.test/'}}", "audience NOT checked"),
        ("slowStartSeconds: 60", "slow start RoutePolicy/shop/options 1m"),
        ("ejectAfterErrors: 5", "ejection RoutePolicy/shop/options after 5 consecutive 5xx"),
        ("backendAddress: Endpoints", "backend address RoutePolicy/shop/options endpoints"),
        (
            "errorPages: {statusCodes: [503], backendRef: {name: web, port: 80}}",
            "error pages RoutePolicy/shop/options shop/web:80",
        ),
    ];
    let spec = options.map(|(field, _)| field).join(", ");
    let policy = "apiVersion: scalws.io/v1alpha1\nkind: RoutePolicy\nmetadata: {name: options, namespace: shop}";
    shop.write("shop/tuned.yaml", &format!("{ingress}---\n{policy}\nspec: {{{spec}}}\n"))?;
    let line = format!("explain a.test --dir {} --echo -o wide", shop.manifests().display());
    let text = operator.run(&line, 0, &[])?.split_whitespace().collect::<Vec<_>>().join(" ");
    for (_, wanted) in options {
        ensure!(text.contains(wanted), "{wanted}: {text}");
    }
    Ok(())
}

const INEFFECTIVE: &str = "
apiVersion: v1
kind: Service
metadata: {name: meshed, namespace: shop}
spec: {clusterIP: 10.96.0.9, ports: [{port: 80}]}
---
apiVersion: scalws.io/v1alpha1
kind: RoutePolicy
metadata: {name: mesh, namespace: shop}
spec:
  backendAddress: ClusterIP
  slowStartSeconds: 60
  ejectAfterErrors: 5
  errorPages: {statusCodes: [503], backendRef: {name: gone, port: 80}}
";

#[test]
fn explain_says_which_options_have_no_effect() -> Result<()> {
    let (shop, operator) = (Shop::copy()?, Operator::new(None)?);
    let annotated = "metadata: {annotations: {scalws.io/policy: mesh}, ";
    let ingress = ingress("shop", "meshed", "a.test", "meshed", 80).replacen("metadata: {", annotated, 1);
    shop.write("shop/meshed.yaml", &format!("{ingress}---{INEFFECTIVE}"))?;
    let line = format!("explain a.test --dir {} --echo -o wide", shop.manifests().display());
    let text = operator.run(&line, 0, &[])?.split_whitespace().collect::<Vec<_>>().join(" ");
    for wanted in [
        "slow start RoutePolicy/shop/mesh does not apply to a cluster IP",
        "ejection RoutePolicy/shop/mesh does not apply to a cluster IP",
        "error pages RoutePolicy/shop/mesh none (turned off, gRPC, or an unusable Service)",
        "ServiceNotFound of RoutePolicy/shop/mesh",
    ] {
        ensure!(text.contains(wanted), "{wanted}: {text}");
    }
    Ok(())
}
