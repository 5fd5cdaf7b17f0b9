//! Reaches the tenant API through the API server's Service proxy, with a token that covers one namespace.

use http::{Method, Request, StatusCode, header};
use http_body_util::BodyExt as _;
use kube::Client;
use serde_json::json;
use status::{TENANT_AUDIENCE, TENANT_TOKEN_HEADER};

use super::ClientError;
use super::cluster::{Cluster, list, text};
use super::connection::Response;

/// The end of the name under which the chart's Role allows the Service proxy.
const SERVICE_SUFFIX: &str = "-tenants:https";
/// The shortest lifetime that the API server accepts, in seconds.
const TOKEN_SECONDS: u64 = 600;
/// The API server selects a random replica for each request, and only the leader serves it.
const ATTEMPTS: usize = 20;

/// A client for the status of one namespace.
pub(crate) struct TenantApi {
    client: Client,
    /// The path of the Service proxy.
    base: String,
    token: String,
}

impl TenantApi {
    /// Returns `None` if the user may reach no tenant API.
    pub(super) async fn open(cluster: &Cluster, namespace: &str) -> Result<Option<TenantApi>, ClientError> {
        // The user may list nothing in the controller's namespace, but the rule that allows the proxy names the Service.
        let home = cluster.presumed_namespace().await;
        let path = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
        let review = cluster.create(path, json!({ "namespace": home })).await?;
        let rules = list(&review["status"]["resourceRules"]).iter();
        let mut names = rules.flat_map(|rule| list(&rule["resourceNames"])).map(text);
        let Some(service) = names.find(|name| name.ends_with(SERVICE_SUFFIX)) else { return Ok(None) };
        let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/default/token");
        let spec = json!({ "audiences": [TENANT_AUDIENCE], "expirationSeconds": TOKEN_SECONDS });
        let request = cluster.create(&path, spec).await.map_err(|error| match error {
            ClientError::Forbidden(why) | ClientError::NotFound(why) => ClientError::Permanent(format!(
                "you need the role `edit` in namespace {namespace}; select your namespace with -n ({why})"
            )),
            error => error,
        })?;
        let base = format!("/api/v1/namespaces/{home}/services/{service}/proxy");
        Ok(Some(TenantApi { client: cluster.client(), base, token: text(&request["status"]["token"]).to_owned() }))
    }

    pub(super) async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Response, ClientError> {
        let mut response = self.send_once(&method, path, &body).await?;
        for _ in 1..ATTEMPTS {
            if response.status != StatusCode::MISDIRECTED_REQUEST {
                break;
            }
            response = self.send_once(&method, path, &body).await?;
        }
        // The next connection has a new token.
        if matches!(response.status, StatusCode::UNAUTHORIZED | StatusCode::TOO_MANY_REQUESTS | StatusCode::BAD_GATEWAY)
        {
            return Err(ClientError::Transient(response.to_error().to_string()));
        }
        Ok(response)
    }

    async fn send_once(&self, method: &Method, path: &str, body: &[u8]) -> Result<Response, ClientError> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.base))
            .header(TENANT_TOKEN_HEADER, &self.token)
            .header(header::CONTENT_TYPE, "application/json")
            .body(body.to_vec().into())
            .map_err(|error| ClientError::Permanent(format!("invalid request path {path}: {error}")))?;
        let broken = |error: kube::Error| ClientError::Transient(format!("the tenant API did not respond: {error}"));
        let (head, body) = self.client.send(request).await.map_err(broken)?.into_parts();
        Ok(Response { status: head.status, body: body.collect().await.map_err(broken)?.to_bytes() })
    }
}
