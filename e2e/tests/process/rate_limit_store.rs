//! A fleet-wide rate limit is reported if, and only if, its proxies have no store.

use anyhow::{Result, ensure};
use e2e::operator::Operator;
use e2e::process::Options;
use e2e::shop::{Shop, ingress};

const WARNING: &str = "RateLimitStoreMissing";

/// Returns a policy and an Ingress that uses it.
fn limited(name: &str, is_fleet_wide: bool) -> String {
    let policy = format!(
        "{{apiVersion: scalws.io/v1alpha1, kind: RoutePolicy, metadata: {{name: {name}, namespace: shop}}, \
         spec: {{limits: {{fleetWide: {is_fleet_wide}, rates: [{{requests: 10}}]}}}}}}"
    );
    let metadata = format!("metadata: {{annotations: {{scalws.io/policy: {name}}}, ");
    let ingress = ingress("shop", name, &format!("{name}.test"), "web", 80).replacen("metadata: {", &metadata, 1);
    format!("{policy}\n---\n{ingress}")
}

/// Returns the policies that have the warning, and the output of `check`.
fn reported(variables: Vec<(String, String)>) -> Result<(Vec<&'static str>, String)> {
    let shop = Shop::copy()?;
    shop.write("shop/shared.yaml", &limited("shared", true))?;
    shop.write("shop/local.yaml", &limited("local", false))?;
    let up = shop.up(&Options { replicas: 1, variables, ..Options::default() })?;
    up.wait()?;

    let mut warned = Vec::new();
    for policy in ["RoutePolicy/shop/shared", "RoutePolicy/shop/local"] {
        if up.events(policy)?.iter().any(|event| event.contains(WARNING)) {
            warned.push(policy);
        }
    }
    let check = Operator::new(None)?.run(&format!("check --state {}", shop.state().display()), 0, &[])?;
    up.stop()?;
    Ok((warned, check))
}

#[test]
fn without_a_store_the_policy_gets_a_warning_and_check_names_it() -> Result<()> {
    let (warned, check) = reported(Vec::new())?;
    ensure!(warned == ["RoutePolicy/shop/shared"], "{warned:?}");
    ensure!(check.contains("RoutePolicy/shop/shared has limits.fleetWide"), "{check}");
    ensure!(check.contains("fleet.rateLimitStore.url") && !check.contains("shop/local"), "{check}");
    Ok(())
}

#[test]
fn a_store_that_is_only_down_is_not_reported_as_missing() -> Result<()> {
    let store = ("SCALWS_RATE_LIMIT_STORE".to_owned(), "redis://127.0.0.1:1".to_owned());
    let (warned, check) = reported(vec![store])?;
    ensure!(warned.is_empty(), "{warned:?}");
    ensure!(!check.contains("fleetWide"), "{check}");
    Ok(())
}
