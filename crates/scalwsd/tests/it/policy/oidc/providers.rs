//! A login takes claims from the UserInfo endpoint, forwards and refreshes tokens, and ends the provider's session.

use config::Mirror;
use futures_util::future::join_all;

use super::*;
use crate::client::within;

#[tokio::test]
async fn a_claim_that_the_id_token_lacks_comes_from_the_user_info_of_the_same_user() {
    let provider = Provider::start().await;
    provider.state().metadata["userinfo_endpoint"] = json!("https://id.example/userinfo");
    let mut site = Site::new(&provider).await;
    site.set("requiredClaims", json!([{"claim": "groups", "values": ["staff"]}])).await;
    Browser::new().log_in(&site, &provider).await;
    assert_eq!(provider.requests_for("/userinfo"), 0);

    provider.state().claims = json!({"groups": null});
    for (user_info, statuses) in [
        ((200, json!({"sub": "ali", "groups": ["staff"]})), [302, 200]),
        ((200, json!({"sub": "other", "groups": ["staff"]})), [503, 401]),
        ((200, json!({"groups": ["staff"]})), [503, 401]),
        ((500, Value::Null), [503, 401]),
        ((401, json!({"sub": "ali", "groups": ["staff"]})), [302, 403]),
    ] {
        provider.state().user_info = user_info.clone();
        let mut browser = Browser::new();
        assert_eq!(
            [browser.log_in(&site, &provider).await.status, browser.call(&site).await],
            statuses,
            "{user_info:?}"
        );
    }
}

#[tokio::test]
async fn a_logout_gives_the_provider_the_id_token_and_returns_to_the_application() {
    let provider = Provider::start().await;
    provider.state().metadata["end_session_endpoint"] = json!("https://id.example/end");
    let site = Site::new(&provider).await;
    let mut browser = Browser::new();
    let reply = browser.log_in(&site, &provider).await;
    let for_every_request = lines(&reply, "set-cookie").into_iter().filter(|line| line.contains("; Path=/;"));
    assert!(for_every_request.map(str::len).sum::<usize>() < 400, "{reply:?}");

    let reply = browser.open(&site, &format!("{LOGOUT}?rd=/app/bye")).await;
    let sent = parameters(location(&reply).strip_prefix("https://id.example/end?").unwrap());
    assert_eq!(sent["id_token_hint"], provider.state().last_id_token);
    assert_eq!(
        [&sent["client_id"], &sent["post_logout_redirect_uri"]],
        ["shop", &format!("https://a.example{CALLBACK}")]
    );
    assert_eq!(browser.cookies, BTreeMap::new());

    let back = browser.open(&site, &format!("{CALLBACK}?state={}", sent["state"])).await;
    assert_eq!(location(&back), "https://a.example/app/bye");
}

#[tokio::test]
async fn a_logout_never_sends_the_planted_id_token_of_another_user() {
    let provider = Provider::start().await;
    provider.state().metadata["end_session_endpoint"] = json!("https://id.example/end");
    let site = Site::new(&provider).await;
    let mut victim = Browser::new();
    victim.log_in(&site, &provider).await;
    provider.state().claims = json!({"sub": "other"});
    let mut other = Browser::new();
    other.log_in(&site, &provider).await;

    // A sibling domain can set any cookie whose name does not start with `__Host-`.
    let (name, id_token) = other.cookies.into_iter().find(|(name, _)| name.starts_with("__Secure-")).unwrap();
    assert!(victim.cookies.insert(name, id_token).is_some());

    let reply = victim.open(&site, LOGOUT).await;
    let sent = parameters(location(&reply).strip_prefix("https://id.example/end?").unwrap());
    assert_eq!(sent.get("id_token_hint"), None);
}

#[tokio::test]
async fn a_logout_url_replaces_the_endpoint_and_the_parameters_that_it_has() {
    let (_provider, mut site, mut browser) = logged_in().await;
    site.set("logoutUrl", json!("https://out.example/?logout_uri=x&post_logout_redirect_uri=&state=")).await;
    let expected = "https://out.example/?logout_uri=x&post_logout_redirect_uri=&state=&client_id=shop";
    assert_eq!(location(&browser.open(&site, LOGOUT).await), expected);
}

#[tokio::test]
async fn a_logout_from_another_origin_needs_confirmation() {
    let (_provider, site, mut browser) = logged_in().await;
    for method in ["GET", "POST"] {
        let reply = browser.send(&site, &format!("{method} {LOGOUT}"), &["Sec-Fetch-Site: same-site"]).await;
        assert!(reply.body.contains("<form method=\"post\">"), "{reply:?}");
        assert_eq!(browser.call(&site).await, 200);
    }
    browser.send(&site, &format!("POST {LOGOUT}"), &["Sec-Fetch-Site: same-origin"]).await;
    assert_eq!(browser.call(&site).await, 401);
}

async fn forwarding(provider: &Provider, kind: &str) -> Site {
    let mut site = Site::new(provider).await;
    site.set("forwardToken", json!(kind)).await;
    site
}

/// Returns the token that the backend gets, if the request is admitted.
async fn forwarded(browser: &mut Browser, site: &Site) -> Option<String> {
    let reply = browser.send(site, "GET /app", &["Authorization: Bearer own"]).await;
    (reply.status == 200).then(|| reply.upstream_header("authorization").concat().replace("Bearer ", ""))
}

#[tokio::test]
async fn the_backend_gets_the_chosen_token_and_never_one_of_another_session() {
    let provider = Provider::start().await;
    for kind in ["access", "id"] {
        let site = forwarding(&provider, kind).await;
        let mut first = Browser::new();
        first.log_in(&site, &provider).await;
        let issued =
            if kind == "id" { provider.state().last_id_token.clone() } else { provider.state().access_token() };
        assert_eq!(forwarded(&mut first, &site).await, Some(issued));

        provider.state().claims = json!({"sub": kind});
        let mut second = Browser::new();
        second.log_in(&site, &provider).await;
        second.cookies.extend(first.cookies.into_iter().filter(|(name, _)| name.ends_with("-t0")));
        assert_eq!(forwarded(&mut second, &site).await, None);
    }
}

#[tokio::test]
async fn a_mirror_does_not_get_the_forwarded_token() {
    let provider = Provider::start().await;
    let mut site = forwarding(&provider, "access").await;
    let mut forward = forward_to("app");
    let mirror = Mirror { pool: pool_name("auth"), host: None, target: None, fraction: None, without_body: false };
    forward.options.mirrors.push(mirror);
    let route = RouteAction { policies: vec![login_name("t", "sso")], ..act(Action::Forward(forward)) };
    site.guarded.routes(vec![("/app", route)]).await;
    let mut browser = Browser::new();
    browser.log_in(&site, &provider).await;

    let token = provider.state().access_token();
    assert_eq!(forwarded(&mut browser, &site).await.as_ref(), Some(&token));
    let copy = within(site.guarded.requested.recv()).await.unwrap();
    assert!(!copy.contains(&token), "{copy}");
}

#[tokio::test]
async fn parallel_requests_share_one_refresh_and_a_failed_one_changes_no_cookie() {
    let provider = Provider::start().await;
    let site = forwarding(&provider, "access").await;
    let other_site = forwarding(&provider, "access").await;
    provider.state().expires_in = 2;
    let mut browser = Browser::new();
    browser.log_in(&site, &provider).await;
    let first = provider.state().access_token();
    provider.state().expires_in = 3600;

    let mut tabs = vec![browser.clone(); 10];
    until_async(Duration::from_secs(10), "every tab has a new token", async || {
        let tokens = join_all(tabs.iter_mut().map(|tab| forwarded(tab, &site))).await;
        assert!(tokens.iter().all(Option::is_some), "{tokens:?}");
        !tokens.contains(&Some(first.clone()))
    })
    .await;
    assert_eq!(provider.requests_for("/token"), 2);

    // The provider has rotated the refresh token, so another proxy cannot use the old cookie.
    let reply = browser.send(&other_site, "GET /app", &[]).await;
    assert_eq!((reply.status, lines(&reply, "set-cookie").len()), (401, 0));
    let current = provider.state().access_token();
    assert_eq!(forwarded(&mut tabs[0], &other_site).await, Some(current));
}

#[tokio::test]
async fn a_session_ends_with_its_token_also_for_a_policy_that_forwards_none() {
    let provider = Provider::start().await;
    let mut site = forwarding(&provider, "access").await;
    site.oidc["forwardToken"] = Value::Null;
    sessions::add_admin(&mut site, "t").await;
    provider.state().claims = json!({"groups": ["admins"]});
    provider.state().expires_in = 4;
    let mut browser = Browser::new();
    browser.log_in(&site, &provider).await;
    assert_eq!(browser.open(&site, "/admin").await.upstream_header("authorization"), [""; 0]);

    provider.state().failure = Some(400);
    let has_ended = async || browser.send(&site, "GET /admin", &[]).await.status == 401;
    until_async(Duration::from_secs(10), "the session ends", has_ended).await;
}

#[tokio::test]
async fn a_token_that_cannot_be_forwarded_fails_the_login_instead_of_starting_another() {
    let provider = Provider::start().await;
    let site = forwarding(&provider, "id").await;
    for (bytes, status) in [(10_000, 302), (12_000, 503)] {
        provider.state().claims = json!({"unused": "a".repeat(bytes)});
        assert_eq!(Browser::new().log_in(&site, &provider).await.status, status, "{bytes}");
    }

    provider.state().expires_in = 0;
    assert_eq!(Browser::new().log_in(&forwarding(&provider, "access").await, &provider).await.status, 503);
}

#[tokio::test]
async fn the_log_has_the_subject_and_the_error_of_the_provider_whose_text_the_page_escapes() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let provider = Provider::start().await;
    let site =
        Site::on(Guarded::on(Fixture::with_log(Destination::File(log.path().into())).await).await, &provider).await;
    let mut browser = Browser::new();
    let callback = browser.start_login(&site, &provider, "/app").await;
    let error = "error=invalid_scope&error_description=%3Cscript%3EAADSTS%0A&unused=";
    let reply = browser.open(&site, &callback.replace("code=", error)).await;
    assert!(
        reply.body.contains("invalid_scope (&quot;&lt;script&gt;AADSTS") && reply.body.contains(LOGOUT),
        "{reply:?}"
    );

    browser.open(&site, &callback).await;
    browser.call(&site).await;
    until(|| {
        let text = std::fs::read_to_string(log.path()).unwrap();
        text.contains(r#"invalid_scope (\"<script>AADSTS"#) && text.matches(r#""subject":"ali""#).count() == 2
    })
    .await;
}
