//! Implements external authentication: a request is allowed only if a subrequest succeeds.

mod cache;
mod cache_control;
mod envoy;
mod envoy_messages;
mod ext_authz;
mod response_store;

use std::borrow::Cow;
use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::text::changeable_header;
use config::{AuthMethod, ExtAuthz, ExternalAuth, Piece, PolicyName, Template, UrlTemplate};
use http::header::{
    CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue, LOCATION, PROXY_AUTHORIZATION, SET_COOKIE, TRAILER,
    WWW_AUTHENTICATE,
};
use http::{Method, Request, StatusCode};
use router::{Reason, RequestInfo};

use self::cache::Cache;
pub(super) use self::response_store::ResponseStore;
use super::header_changes::read_file;
use super::{Denial, PolicyInput};
use crate::clock;
use crate::protocol::body::UnreadBody;
use crate::protocol::headers::{self, HeaderEdits, X_REQUEST_ID};
use crate::resource::{Fault, Keys};
use crate::upstream::{Pool, Pools};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Services built for other proxies trust these headers. Even a trusted peer may relay them from the client.
const FORWARD_AUTH_HEADERS: [&str; 3] = ["x-forwarded-method", "x-forwarded-uri", "x-forwarded-url"];

/// The runtime form of [`ExternalAuth`].
pub(super) struct External {
    policy: Arc<PolicyName>,
    service: Service,
    /// For each `auth-url` subrequest, or for all calls to an authorization service about one request.
    timeout: Duration,
    target: Template,
    method: Method,
    /// The defaults, then the policy's headers. The last value for a name wins, and empty values are omitted.
    request_headers: Box<[(HeaderName, Template)]>,
    response_headers: Box<[HeaderName]>,
    signin: Option<UrlTemplate>,
    always_set_cookie: bool,
    cache: Option<Box<Cache>>,
    ext_authz: Option<Box<(ExtAuthz, HeaderEdits)>>,
}

/// Omits the request headers, whose values may be credentials.
impl fmt::Debug for External {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("External").field("service", &self.service).finish_non_exhaustive()
    }
}

#[derive(Debug)]
enum Service {
    /// A pool, if it is live.
    Pool(Option<Arc<Pool>>),
    /// A route of the request's own host.
    OwnHost,
}

/// The data collected from authentication responses.
#[derive(Debug, Default)]
pub(super) struct AuthOutput {
    /// The request ID, shared with the backend and the access log.
    pub(super) id: Option<HeaderValue>,
    /// Headers for the backend from tokens and `auth-url` services. They override `edits`.
    identity: Vec<(HeaderName, HeaderValue)>,
    /// The headers that carry claims in any of the route's policies. No service gets the client's values.
    pub(super) claim_names: Vec<HeaderName>,
    /// The changes made by a route's filters and by their services, in order.
    pub(super) edits: Vec<HeaderEdits>,
    /// The policies whose `ext_authz` services have admitted the request.
    authorized_by: Vec<Arc<PolicyName>>,
    pub(super) for_client: Vec<ClientHeader>,
}

/// A header that a service adds to the response to the client.
#[derive(Debug)]
pub(super) struct ClientHeader {
    pub(super) name: HeaderName,
    pub(super) value: HeaderValue,
    /// Whether it is also sent with error responses.
    pub(super) always: bool,
}

impl AuthOutput {
    /// Adds the headers for a token's claims, except those that already have a value.
    pub(super) fn add_claims(&mut self, claims: Vec<(HeaderName, HeaderValue)>) {
        for (name, value) in claims {
            if self.identity.iter().all(|(earlier, _)| *earlier != name) {
                self.identity.push((name, value));
            }
        }
    }

    pub(super) fn apply_edits(&self, headers: &mut HeaderMap) {
        for edits in &self.edits {
            edits.apply(headers);
        }
    }

    pub(super) fn set_identity(&self, headers: &mut HeaderMap) {
        HeaderEdits::replacing(&self.identity).apply(headers);
    }
}

impl External {
    pub(super) fn build(
        policy: &PolicyName,
        auth: &ExternalAuth,
        pools: &Pools,
        keys: &Keys,
        store: &Arc<ResponseStore>,
    ) -> Result<External, Fault> {
        let name = |text: &str| headers::parse_name(text).map_err(|why| Fault::invalid(format!("external: {why}")));

        let secret_headers = match &auth.secret_headers {
            Some(digest) => read_file("external.secretHeaders", digest, keys)?,
            None => Vec::new(),
        };
        let mut request_headers = Vec::new();
        if auth.ext_authz.is_none() {
            for (text, value) in default_headers(auth) {
                request_headers.push((name(text)?, value));
            }
        }
        for (text, value) in auth.request_headers.iter().chain(&secret_headers) {
            request_headers.push((name(text)?, value.clone()));
        }

        let changeable = auth.response_headers.iter().filter(|text| changeable_header(text).is_ok());
        let response_headers = changeable.map(|text| name(text)).collect::<Result<_, _>>()?;

        let mut ext_authz = None;
        if let Some(settings) = &auth.ext_authz {
            let changes = HeaderEdits::compile(&settings.request_headers).map_err(Fault::invalid)?;
            ext_authz = Some(Box::new((settings.clone(), changes)));
        }

        let service = match &auth.pool {
            Some(pool) => Service::Pool(pools.get(&pool.to_name()).cloned()),
            None => Service::OwnHost,
        };
        let method = match auth.method {
            AuthMethod::Get => Method::GET,
            AuthMethod::Head => Method::HEAD,
            AuthMethod::Post => Method::POST,
        };
        Ok(External {
            policy: Arc::new(policy.clone()),
            service,
            timeout: auth.timeout_ms.map_or(DEFAULT_TIMEOUT, |ms| Duration::from_millis(ms.into())),
            target: auth.target.clone(),
            method,
            request_headers: request_headers.into(),
            response_headers,
            signin: auth.signin.clone(),
            always_set_cookie: auth.always_set_cookie,
            cache: auth.cache.as_ref().map(|settings| Box::new(Cache::new(policy, settings, store))),
            ext_authz,
        })
    }

    /// Sends the subrequest and evaluates its response.
    pub(super) async fn check(
        &self,
        input: &PolicyInput<'_>,
        body: &mut UnreadBody,
        auth_output: &mut AuthOutput,
    ) -> Result<(), Denial> {
        if let Some((settings, changes)) = self.ext_authz.as_deref() {
            auth_output.edits.push(changes.clone());
            return Box::pin(self.authorize(settings, input, body, auth_output)).await;
        }

        let headers = self.call(input, auth_output).await?;

        // A rewrite can turn `//app/admin` into `/admin`, so the service must also admit the path that was routed.
        if input.rewrites_path {
            let path = router::merged_path(input.info.path);
            if path != input.info.path {
                let target = input.info.query().map_or_else(|| path.clone(), |query| format!("{path}?{query}"));
                let info = RequestInfo { target: &target, path: &path, captures: None, ..input.info };
                Box::pin(self.call(&PolicyInput { info, ..*input }, auth_output)).await?;
            }
        }

        auth_output.identity.extend(self.identity(&headers));
        Ok(())
    }

    /// Returns the headers of a response that admits the request.
    async fn call(&self, input: &PolicyInput<'_>, auth_output: &mut AuthOutput) -> Result<HeaderMap, Denial> {
        let (pool, request) = self.subrequest(input, auth_output)?;
        let (status, headers) = self.fetch(pool, request, input).await?;

        for cookie in headers.get_all(SET_COOKIE) {
            let header = ClientHeader { name: SET_COOKIE, value: cookie.clone(), always: self.always_set_cookie };
            auth_output.for_client.push(header);
        }

        if !status.is_success() {
            return Err(self.denial(status, &headers, &input.info));
        }
        Ok(headers)
    }

    /// Returns the response to a subrequest, from the cache or else from the service.
    async fn fetch(
        &self,
        pool: &Pool,
        request: Request<Bytes>,
        PolicyInput { info, route, .. }: &PolicyInput<'_>,
    ) -> Result<(StatusCode, HeaderMap), Denial> {
        let lookup = self.cache.as_ref().and_then(|cache| cache.lookup(info, *route, &request));
        // A key that exceeded the budget is incomplete.
        info.budget.check()?;
        if let Some(response) = lookup.as_ref().and_then(|lookup| lookup.get(clock::now_ms())) {
            return Ok(response);
        }

        let (response, body) = pool.send(request, self.timeout).await.map_err(failed)?.into_parts();
        body.discard(pool.budget());
        if let Some(lookup) = lookup {
            lookup.insert(response.status, &response.headers, &self.response_headers, clock::now_ms());
        }
        Ok((response.status, response.headers))
    }

    /// Returns the headers of a response that are copied to the backend request.
    fn identity(&self, response: &HeaderMap) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
        self.response_headers.iter().flat_map(|name| {
            let values = response.get_all(name).iter().filter(|value| !value.is_empty());
            values.map(|value| (name.clone(), value.clone()))
        })
    }

    fn denial(&self, status: StatusCode, headers: &HeaderMap, info: &RequestInfo<'_>) -> Denial {
        let deny = |ours| Denial::new(Reason::External, ours, format!("the authentication service returned {status}"));
        match (status, &self.signin) {
            (StatusCode::UNAUTHORIZED, Some(signin)) => HeaderValue::try_from(info.url(signin))
                .map_or_else(failed, |location| deny(StatusCode::FOUND).with(LOCATION, [&location])),
            (StatusCode::UNAUTHORIZED, None) => deny(status).with(WWW_AUTHENTICATE, headers.get_all(WWW_AUTHENTICATE)),
            (StatusCode::FORBIDDEN, _) => deny(status),
            _ => failed(format_args!("the service returned {status}")),
        }
    }

    fn subrequest<'a>(
        &'a self,
        input: &PolicyInput<'a>,
        auth_output: &mut AuthOutput,
    ) -> Result<(&'a Pool, Request<Bytes>), Denial> {
        let sanitized = sanitized_headers(input, &auth_output.claim_names, &mut auth_output.id);
        // The service must see the same path as the backend: `/public/../admin` is `/admin` for both.
        let resolved = router::upstream_target(None, None, &input.info, 0).map_err(failed)?;
        let info =
            RequestInfo { target: resolved.as_deref().unwrap_or(input.info.target), headers: &sanitized, ..input.info };

        let target = info.target(&self.target);
        let path = subrequest_path(&target, &info)?;
        let subrequest =
            RequestInfo { method: self.method.as_str(), target: &target, path: &path, captures: None, ..info };
        let mut request = Request::builder().method(&self.method).uri(&target).body(Bytes::new()).map_err(failed)?;
        *request.headers_mut() = self.headers(&info)?;
        request.headers_mut().extend(input.source.client_headers(input.info.headers));
        input.source.mark_authentication(request.headers_mut(), &self.policy.namespace);

        let pool = match &self.service {
            Service::Pool(pool) => pool.as_deref().ok_or_else(|| failed("the service's pool is not live"))?,
            Service::OwnHost => input
                .host
                .route_subrequest(&subrequest, input, &auth_output.authorized_by, &mut request)
                .map_err(failed)?,
        };
        info.budget.check()?;
        Ok((pool, request))
    }

    fn headers(&self, info: &RequestInfo<'_>) -> Result<HeaderMap, Denial> {
        let mut headers = info.headers.clone();
        // There is no body.
        for name in &[CONTENT_LENGTH, TRAILER] {
            headers.remove(name);
        }
        self.header_edits(info)?.apply(&mut headers);
        Ok(headers)
    }

    /// Expands the headers that are set on the subrequest.
    fn header_edits(&self, info: &RequestInfo<'_>) -> Result<HeaderEdits, Denial> {
        let mut edits = HeaderEdits::default();
        for (name, value) in &self.request_headers {
            let value = HeaderValue::from_str(&info.text(value)).map_err(failed)?;
            edits.set(name.clone(), if value.is_empty() { None } else { Some(value) });
        }
        Ok(edits)
    }
}

/// Returns the normalized path of a subrequest's `target`. Fails if it has dot segments.
fn subrequest_path<'t>(target: &'t str, info: &RequestInfo<'_>) -> Result<Cow<'t, str>, Denial> {
    let path = router::normalize(target.split('?').next().unwrap_or_default()).map_err(failed)?;
    if router::upstream_target(None, None, &RequestInfo { target, path: &path, ..*info }, 0) != Ok(None) {
        return Err(failed("the subrequest path contains dot segments"));
    }
    Ok(path)
}

/// Returns the headers that ingress-nginx sends to authentication services.
fn default_headers(auth: &ExternalAuth) -> [(&str, Template); 7] {
    let mut url = Template::own_origin();
    url.push(Piece::Target);
    [
        ("host", auth.host.as_ref().map_or_else(|| Template(vec![Piece::Host, Piece::Port]), Template::text)),
        // Normalized, so that `A.example.` cannot bypass the service's rule for `a.example`.
        ("x-forwarded-host", Template(vec![Piece::Host, Piece::Port])),
        ("x-original-url", url),
        ("x-original-uri", Template(vec![Piece::Target])),
        ("x-original-method", Template(vec![Piece::Method])),
        ("x-auth-request-redirect", Template(vec![Piece::Target])),
        ("x-sent-from", Template::text("nginx-ingress-controller")),
    ]
}

/// Returns the headers that a backend would receive, without those that could spoof the original URL or method.
fn sanitized_headers(input: &PolicyInput<'_>, reserved: &[HeaderName], id: &mut Option<HeaderValue>) -> HeaderMap {
    let mut headers = input.info.headers.clone();
    headers::remove_where(&mut headers, |name| {
        let original = name.get(..10).is_some_and(|front| ["x-original", "x_original"].contains(&front));
        original || FORWARD_AUTH_HEADERS.contains(&name)
    });
    forwarded_headers(headers, input, reserved, id)
}

/// Changes the client's `headers` as for a backend, and removes the `reserved` ones.
fn forwarded_headers(
    mut headers: HeaderMap,
    input: &PolicyInput<'_>,
    reserved: &[HeaderName],
    id: &mut Option<HeaderValue>,
) -> HeaderMap {
    HeaderEdits::removing(reserved).apply(&mut headers);

    // All subrequests of a request have the same ID.
    if let Some(id) = id.take() {
        headers.insert(X_REQUEST_ID, id);
    }
    let keep_te = false;
    *id = Some(headers::prepare_request(&mut headers, input.source, keep_te));

    // These credentials are addressed to the proxy, which delegates their verification (RFC 9110 section 11.7.2).
    for credentials in input.info.headers.get_all(PROXY_AUTHORIZATION) {
        headers.append(PROXY_AUTHORIZATION, credentials.clone());
    }
    input.source.pass_certificate(&mut headers);
    headers
}

fn failed(why: impl Display) -> Denial {
    Denial::new(
        Reason::ExternalError,
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("external authentication failed: {why}"),
    )
}
