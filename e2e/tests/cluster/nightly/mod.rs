//! These tests run only in `cargo xtask nightly`.

mod api_server_outage;
mod canary_releases;
mod coraza;
mod external_service;
mod fault_pairs;
mod idle_requests;
mod keycloak;
mod login_browser;
mod login_manifests;
mod migration;
mod missed_events;
mod oauth2_proxy;
mod oidc_provider;
mod outage;
mod quick_start;
mod release_artifacts;
mod soak;
mod upgrade;
