//! An object that is malformed, is rejected by the proxies or crashes them must affect only itself.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::http_client::get;
use e2e::process::{Options, TIMEOUT, Up, events_in};
use e2e::shop::{Shop, ingress};
use http::StatusCode;
use testkit::until;

/// The number of valid Ingresses.
const GOOD: usize = 200;
/// The time within which unrelated changes must be live.
const OTHERS: Duration = Duration::from_secs(2);

fn full_shop() -> Result<Shop> {
    let shop = Shop::copy()?;
    for number in 0..GOOD {
        let name = format!("good-{number}");
        shop.write(&format!("shop/{name}.yaml"), &ingress("shop", &name, &format!("{name}.example.com"), "web", 80))?;
    }
    Ok(shop)
}

/// Adds an unrelated Ingress and returns the time until it is served.
async fn unrelated_change(shop: &Shop, up: &Up, turn: usize) -> Result<Duration> {
    let (name, host) = (format!("other-{turn}"), format!("other-{turn}.example.com"));
    let start = Instant::now();
    shop.write(&format!("shop/{name}.yaml"), &ingress("shop", &name, &host, "assets", 8080))?;
    // Connections are spread over both proxies, so require several successes in a row.
    let mut right = 0;
    let mut deadline = testkit::Deadline::after(TIMEOUT);
    while right < 6 {
        // A crash can abort the request. Check the backend, because the example's catch-all also returns 200.
        let response = get(up.file().http, &host, "/").await.map(|reply| reply.echo("service"));
        right = if matches!(response.as_deref(), Ok("shop/assets")) { right + 1 } else { 0 };
        ensure!(!deadline.has_passed(), "{host} still returns {response:?}\n{}", up.logs());
    }
    Ok(start.elapsed())
}

/// Returns an Ingress to a Service whose name triggers a fault in proxies built with the `poison` feature.
pub(crate) fn poisoned(service: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: {service}, namespace: shop}}\nspec:\n  ports:\n  - {{port: 80, \
         targetPort: 8080}}\n---\n{}",
        ingress("shop", "poison", "poison.example.com", service, 80)
    )
}

/// Checks that both proxies return 503 for the bad Ingress and serve the others.
async fn ensure_isolated(up: &Up) -> Result<()> {
    for _ in 0..6 {
        assert_eq!(get(up.file().http, "poison.example.com", "/").await?.status, StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(get(up.file().http, "good-7.example.com", "/").await?.echo("service"), "shop/web");
    }
    Ok(())
}

/// Returns the number of crashes of each proxy.
fn crashes(up: &Up) -> [usize; 2] {
    ["proxy-0", "proxy-1"].map(|name| up.logs().matches(&format!("restarted scalwsd of {name} ")).count())
}

/// Checks that only the bad Ingress has a Warning, and that it contains `word`.
fn ensure_owner_warned(up: &Up, word: &str) -> Result<()> {
    let status = up.status()?;
    let events = events_in(&status, "Ingress/shop/poison")?;
    ensure!(
        events.iter().any(|e| e.starts_with("Warning ") && e.contains(word)),
        "no Warning contains {word:?} (is scalwsd built with the `poison` feature?): {events:?}"
    );
    for number in 0..GOOD {
        let events = events_in(&status, &format!("Ingress/shop/good-{number}"))?;
        ensure!(events.iter().all(|e| !e.starts_with("Warning ")), "good-{number} is blamed: {events:?}");
    }
    Ok(())
}

async fn median_latency(shop: &Shop, up: &Up, turns: std::ops::Range<usize>) -> Result<Duration> {
    let mut took = Vec::new();
    for turn in turns {
        took.push(unrelated_change(shop, up, turn).await?);
    }
    took.sort();
    Ok(took[took.len() / 2])
}

async fn poison_is_isolated(service: &str, word: &str, most: usize) -> Result<()> {
    let shop = full_shop()?;
    let began = Instant::now();
    let up = shop.up(&Options::default())?;
    // To find the cause of a crash, a proxy loads the configuration three more times. The start shows what that costs.
    let limit = if most == 0 { OTHERS } else { OTHERS + 2 * began.elapsed() };
    let before = median_latency(&shop, &up, 0..5).await?;
    shop.write("shop/poison.yaml", &poisoned(service))?;
    for turn in 5..8 {
        let mut deadline = testkit::Deadline::after(limit);
        let took = unrelated_change(&shop, &up, turn).await?;
        ensure!(!deadline.has_passed(), "with the poison others waited {took:?}, without it {before:?}\n{}", up.logs());
    }
    up.wait()?;
    ensure_owner_warned(&up, word)?;
    ensure_isolated(&up).await?;
    let died = crashes(&up);
    // One proxy loads a change first. If it finds the cause of its crash quickly, the other never gets the resource.
    let worst = died[0].max(died[1]);
    ensure!((most.min(1)..=most).contains(&worst), "crashes: {died:?}\n{}", up.logs());
    let after = median_latency(&shop, &up, 8..13).await?;
    ensure!(after < before * 3 + Duration::from_millis(100), "others take {after:?} now, {before:?} before");

    // The quarantine must survive a restart of each process.
    for (program, argument) in [("scalws-controller", ""), ("scalws-agent", "proxy-0"), ("scalwsd", "/r1")] {
        up.restart(program, argument)?;
        up.wait()?;
    }
    unrelated_change(&shop, &up, 13).await?;
    up.wait()?;
    // One restart of the second proxy was this test's.
    let [first, second] = crashes(&up);
    for (before, after) in [(died[0], first), (died[1], second - 1)] {
        // A new leader learns the quarantine from an agent that has crashed, and another agent may connect before it.
        let limit = if before == 0 { most } else { before };
        ensure!(after <= limit, "the poison killed again\n{}", up.logs());
    }
    ensure_owner_warned(&up, word)?;
    ensure_isolated(&up).await?;

    shop.write("shop/poison.yaml", &ingress("shop", "poison", "poison.example.com", "web", 80))?;
    up.wait()?;
    for _ in 0..6 {
        assert_eq!(
            get(up.file().http, "poison.example.com", "/").await?.echo("service"),
            "shop/web",
            "the fixed Ingress is not served"
        );
    }
    ensure!(
        up.events("Ingress/shop/poison")?.iter().all(|e| !e.starts_with("Warning ")),
        "the fixed Ingress still has a Warning"
    );
    // Only the injected panic is allowed.
    ensure!(service.ends_with("panic") || !up.logs().contains("panicked"), "{}", up.logs());
    up.stop()
}

/// Waits until both proxies return `status` for a host.
async fn both_answer(up: &Up, host: &str, status: StatusCode) -> Result<()> {
    let mut deadline = testkit::Deadline::after(OTHERS);
    let mut right = 0;
    while right < 6 {
        let response = get(up.file().http, host, "/").await.map(|reply| reply.status);
        right = if response.as_ref().is_ok_and(|response| *response == status) { right + 1 } else { 0 };
        ensure!(!deadline.has_passed(), "{host} returns {response:?} after {OTHERS:?}\n{}", up.logs());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_resource_is_quarantined_while_members_still_update() -> Result<()> {
    let (shop, limit) = (full_shop()?, "6000".to_owned());
    let options = Options { variables: vec![("SCALWS_TEST_LOAD_LIMIT_MS".to_owned(), limit)], ..Options::default() };
    let up = shop.up(&options)?;
    unrelated_change(&shop, &up, 0).await?;
    let ready = shop.read("shop/assets.yaml")?;
    let none = ready.replace("ready: true", "ready: false");
    ensure!(none != ready, "the example has no ready endpoints");
    shop.write("shop/poison.yaml", &poisoned("scalws-test-hang"))?;
    // While the reload hangs, the old configuration serves with up-to-date endpoints.
    for _ in 0..2 {
        shop.write("shop/assets.yaml", &none)?;
        both_answer(&up, "other-0.example.com", StatusCode::SERVICE_UNAVAILABLE).await?;
        shop.write("shop/assets.yaml", &ready)?;
        both_answer(&up, "other-0.example.com", StatusCode::OK).await?;
    }
    ensure!(crashes(&up) == [0, 0], "it did not hang for as long as it may: {:?}", crashes(&up));
    // The reload and two check processes must each time out first.
    until(Duration::from_secs(60), "the hanging resource is quarantined", || {
        Ok(events_in(&up.status()?, "Ingress/shop/poison")
            .is_ok_and(|events| events.iter().any(|e| e.contains("crashed a proxy"))))
    })?;
    up.wait()?;
    ensure_owner_warned(&up, "crashed a proxy")?;
    ensure_isolated(&up).await?;
    let died = crashes(&up);
    ensure!(died.iter().all(|died| *died <= 2) && died != [0, 0], "crashes: {died:?}\n{}", up.logs());
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crashing_resource_is_quarantined_at_startup() -> Result<()> {
    let shop = full_shop()?;
    shop.write("shop/poison.yaml", &poisoned("scalws-test-abort"))?;
    let up = shop.up(&Options::default())?;
    ensure_owner_warned(&up, "crashed a proxy")?;
    ensure_isolated(&up).await?;
    let died = crashes(&up);
    ensure!(died.iter().all(|died| *died <= 2) && died != [0, 0], "crashes: {died:?}\n{}", up.logs());
    up.stop()
}

/// For each kind: a reference, a valid manifest, and a replacement that makes it malformed.
const MALFORMED: [(&str, &str, &str, &str); 7] = [
    (
        "Ingress/shop/bad",
        "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: bad, namespace: shop}\nspec:\n  \
         ingressClassName: bad\n  rules: [{host: \
         bad.example.com, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: bad, port: {number: \
         80}}}}]}}]\n",
        "pathType: Prefix",
        "pathType: [Prefix]",
    ),
    (
        "IngressClass//bad",
        "apiVersion: networking.k8s.io/v1\nkind: IngressClass\nmetadata: {name: bad}\nspec: {controller: \
         scalws.io/ingress-controller}\n",
        "controller: scalws",
        "controller: 7, x: scalws",
    ),
    (
        "Service/shop/bad",
        "apiVersion: v1\nkind: Service\nmetadata: {name: bad, namespace: shop}\nspec: {ports: [{port: 80, targetPort: \
         19080}]}\n",
        "port: 80",
        "port: many",
    ),
    (
        "EndpointSlice/shop/bad",
        "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata: {name: bad, namespace: shop, labels: \
         {kubernetes.io/service-name: bad}}\naddressType: IPv4\nports: [{port: 19080}]\nendpoints: [{addresses: \
         [ADDRESS]}]\n",
        "endpoints: [",
        "endpoints: none #",
    ),
    (
        "Secret/shop/bad",
        "apiVersion: v1\nkind: Secret\nmetadata: {name: bad, namespace: shop}\ndata: {password: aHVudGVyMg==}\n",
        "aHVudGVyMg==",
        "'%%%'",
    ),
    (
        "ConfigMap/shop/bad",
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: bad, namespace: shop}\ndata: {a: b}\n",
        "data: {a: b}",
        "data: [1, 2]",
    ),
    (
        "Namespace//bad",
        "apiVersion: v1\nkind: Namespace\nmetadata: {name: bad, labels: {a: b}}\n",
        "labels: {a: b}",
        "labels: [a]",
    ),
];

fn file_of(reference: &str) -> String {
    format!("shop/bad-{}.yaml", reference.split('/').next().unwrap_or_default().to_lowercase())
}

/// These tests measure latency.
mod serial {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_rejected_resource_affects_only_its_owner() -> Result<()> {
        poison_is_isolated("scalws-test-refuse", "rejected", 0).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_crashing_resource_is_quarantined_after_at_most_two_crashes() -> Result<()> {
        poison_is_isolated("scalws-test-abort", "crashed a proxy", 2).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_panicking_resource_is_quarantined() -> Result<()> {
        poison_is_isolated("scalws-test-panic", "crashed a proxy", 2).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn malformed_objects_are_reported_and_isolated() -> Result<()> {
        let shop = full_shop()?;
        let up = shop.up(&Options::default())?;
        let assets = shop.read("shop/assets.yaml")?;
        let address = assets.split(['[', ']']).find(|part| part.starts_with("127.")).context("no address")?;
        let good = |text: &str| text.replace("ADDRESS", address);
        let before = median_latency(&shop, &up, 0..5).await?;
        // Round 0 creates malformed objects. Round 1 corrupts valid ones, which keep their last good version.
        for round in 0..2_usize {
            for (reference, text, word, wrong) in MALFORMED {
                ensure!(text.contains(word), "{reference}");
                shop.write(&file_of(reference), &good(text).replace(word, wrong))?;
            }
            let turns = 5 + 10 * round..10 + 10 * round;
            let took = median_latency(&shop, &up, turns).await?;
            ensure!(
                took < OTHERS && took < before * 3 + Duration::from_millis(100),
                "{took:?}, without them {before:?}"
            );
            up.wait()?;
            let status = up.status()?;
            for (reference, ..) in MALFORMED {
                for place in [reference.to_owned(), format!("File//{}", file_of(reference))] {
                    let events = events_in(&status, &place)?;
                    let reported = events.iter().any(|e| e.starts_with("Warning ") && e.contains(reference));
                    ensure!(reported, "{place}: {events:?}");
                }
            }
            // Without a last good version, the example's catch-all serves the host.
            let expected = if round == 0 { "blog/lost-and-found" } else { "shop/assets" };
            assert_eq!(get(up.file().http, "bad.example.com", "/").await?.echo("service"), expected);
            assert_eq!(get(up.file().http, "good-199.example.com", "/").await?.echo("service"), "shop/web");

            for (reference, text, ..) in MALFORMED {
                shop.write(&file_of(reference), &good(text))?;
            }
            up.wait()?;
            let status = up.status()?;
            for (reference, ..) in MALFORMED {
                ensure!(
                    events_in(&status, &format!("File//{}", file_of(reference))).is_err(),
                    "{reference} is still reported"
                );
            }
            assert_eq!(get(up.file().http, "bad.example.com", "/").await?.echo("service"), "shop/assets", "fixed");
        }
        ensure!(!up.logs().contains("panicked"), "{}", up.logs());
        up.stop()
    }
}
