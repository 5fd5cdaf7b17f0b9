//! Reaches the tenant API through the API server's Service proxy, with a token that covers one namespace.

use http::{Method, Request, StatusCode, header, request};
use http_body_util::BodyExt as _;
use kube::Client;
use serde_json::json;
use status::{TENANT_AUDIENCE, TENANT_TOKEN_HEADER};

use super::ClientError;
use super::cluster::{Cluster, list, text};
use super::connection::{Body, Response};

/// The end of the name under which the chart's Role allows the Service proxy.
const SERVICE_SUFFIX: &str = "-tenants:https";
const RULES_REVIEWS: &str = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
/// The shortest lifetime that the API server accepts, in seconds.
const TOKEN_SECONDS: u64 = 600;
/// The API server selects a random replica for each request, and only the leader serves it.
const ATTEMPTS: usize = 20;

/// A client for the status of one namespace.
pub(crate) struct TenantApi {
    client: Client,
    /// The path of the Service proxy.
    base: String,
    /// The user name of the ServiceAccount as which the proxy is used, if the user may not use it directly.
    impersonated: Option<String>,
    token: String,
}

impl TenantApi {
    /// Returns `None` if the user may reach no tenant API.
    pub(super) async fn open(cluster: &Cluster, namespace: &str) -> Result<Option<TenantApi>, ClientError> {
        let needs_edit = |error| match error {
            ClientError::Forbidden(why) | ClientError::NotFound(why) => ClientError::Permanent(format!(
                "you need the role `edit` in namespace {namespace}; select your namespace with -n ({why})"
            )),
            error => error,
        };

        let home = cluster.presumed_namespace().await;
        let mut impersonated = None;
        let mut service = find_service(cluster, home, None).await?;
        if service.is_none() {
            // By default only ServiceAccounts may use the proxy, and the role `edit` may impersonate them.
            impersonated = Some(format!("system:serviceaccount:{namespace}:default"));
            service = find_service(cluster, home, impersonated.as_deref()).await.map_err(needs_edit)?;
        }
        let Some(service) = service else { return Ok(None) };

        let post = Request::post(format!("/api/v1/namespaces/{namespace}/serviceaccounts/default/token"));
        let spec = json!({ "audiences": [TENANT_AUDIENCE], "expirationSeconds": TOKEN_SECONDS });
        let token_request = cluster.create(post, spec).await.map_err(needs_edit)?;
        Ok(Some(TenantApi {
            client: cluster.client(),
            base: format!("/api/v1/namespaces/{home}/services/{service}/proxy"),
            impersonated,
            token: text(&token_request["status"]["token"]).to_owned(),
        }))
    }

    pub(super) async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Response, ClientError> {
        Response::collect(self.start(method, path, &body).await?).await
    }

    /// Sends a request to the leader, and returns as soon as the response head has arrived.
    pub(super) async fn start(
        &self,
        method: Method,
        path: &str,
        body: &[u8],
    ) -> Result<http::Response<Body>, ClientError> {
        let mut response = self.send_once(&method, path, body).await?;
        for _ in 1..ATTEMPTS {
            if response.status() != StatusCode::MISDIRECTED_REQUEST {
                break;
            }
            // An unread body would keep the connection to the API server from being reused.
            Response::collect(response).await?;
            response = self.send_once(&method, path, body).await?;
        }
        // The next connection has a new token.
        if matches!(
            response.status(),
            StatusCode::UNAUTHORIZED | StatusCode::TOO_MANY_REQUESTS | StatusCode::BAD_GATEWAY
        ) {
            return Err(ClientError::Transient(Response::collect(response).await?.to_error().to_string()));
        }
        Ok(response)
    }

    async fn send_once(&self, method: &Method, path: &str, body: &[u8]) -> Result<http::Response<Body>, ClientError> {
        let request = request_as(self.impersonated.as_deref())
            .method(method)
            .uri(format!("{}{path}", self.base))
            .header(TENANT_TOKEN_HEADER, &self.token)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body.to_vec().into())
            .map_err(|error| ClientError::Permanent(format!("invalid request path {path}: {error}")))?;
        let broken = |error: kube::Error| ClientError::Transient(format!("the tenant API did not respond: {error}"));
        let response = self.client.send(request).await.map_err(broken)?;
        Ok(response.map(|body| body.map_err(broken).boxed_unsync()))
    }
}

/// Returns the name under which the user, or the `impersonated` one, may proxy to the tenant API in `home`.
async fn find_service(
    cluster: &Cluster,
    home: &str,
    impersonated: Option<&str>,
) -> Result<Option<String>, ClientError> {
    // The user may list nothing in the controller's namespace, but the rule that allows the proxy names the Service.
    let post = request_as(impersonated).method(Method::POST).uri(RULES_REVIEWS);
    let review = cluster.create(post, json!({ "namespace": home })).await?;

    let rules = list(&review["status"]["resourceRules"]).iter();
    let mut names = rules.flat_map(|rule| list(&rule["resourceNames"])).map(text);
    Ok(names.find(|name| name.ends_with(SERVICE_SUFFIX)).map(str::to_owned))
}

fn request_as(impersonated: Option<&str>) -> request::Builder {
    match impersonated {
        Some(user) => Request::builder().header("impersonate-user", user),
        None => Request::builder(),
    }
}
