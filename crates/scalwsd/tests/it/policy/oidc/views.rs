//! Tests what the traffic views show of logins.

use serde_json::json;

use super::provider::Provider;
use super::{Browser, LOGOUT, Site, login_name};
use crate::views::{Observer, all_requests, cause, summary};

#[tokio::test]
async fn a_wrong_client_secret_shows_only_in_the_namespace_of_the_policy() {
    let provider = Provider::start().await;
    let mut site = Site::new(&provider).await;
    site.oidc["clientSecret"] = json!(site.guarded.fixture.write_key("wrong"));
    site.apply(&login_name("platform", "sso"), json!({})).await;
    site.protect(login_name("platform", "sso")).await;
    assert_eq!(Browser::new().log_in(&site, &provider).await.status, 503);
    assert_eq!(Browser::new().call(&site).await, 401);

    // The policy's namespace has no route.
    site.guarded.fixture.worker.proxy.sweep_views();
    let mut observer = Observer::of(&site.guarded.fixture).await;
    let of_policy = observer.failures("platform", &["RoutePolicy/platform/sso"]).await;
    assert_eq!(summary(&of_policy), ["sso oidc_error 503 x1"]);
    assert!(cause(&of_policy.groups[0]).starts_with("the provider returned invalid_client;"), "{of_policy:?}");

    let of_route = observer.failures("t", &[]).await;
    assert_eq!(summary(&of_route), ["a.example oidc 401 x1"]);
    assert_eq!(of_route.groups[0].example.cause, None);
}

#[tokio::test]
async fn a_callback_shows_only_a_standard_error_code_of_its_query() {
    let provider = Provider::start().await;
    let site = Site::new(&provider).await;
    let mut browser = Browser::new();
    let callback = browser.start_login(&site, &provider, "/app?secret").await;
    let mut observer = Observer::of(&site.guarded.fixture).await;
    observer.watch(1, "t", all_requests()).await;

    for error in ["error=access_denied&error_description=%5C%22secret%22secret&unused=", "error=secret&unused="] {
        assert_eq!(browser.open(&site, &callback.replace("code=", error)).await.status, 403);
    }
    for target in [LOGOUT, "/.scalws/oidc/t/secret/callback", "/.scalws/oidc/t/sso/secret"] {
        browser.open(&site, target).await;
    }

    let requests = observer.watch(1, "t", all_requests()).await.requests;
    assert_eq!(requests.len(), 3, "{requests:?}");
    assert_eq!(requests[0].cause.as_deref(), Some("the provider returned access_denied (\"…\")"));
    assert!(requests.iter().all(|request| request.object == "RoutePolicy/t/sso"));
    assert!(!format!("{requests:?}").contains("secret"), "{requests:?}");
}
