//! Finds the leading controller replica in a cluster and connects to it by port forwarding.

use std::error::Error;
use std::time::Duration;

use http::{Request, header, request};
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};
use serde_json::Value;
use tokio::sync::OnceCell;

use super::{ClientError, Connection, kubeconfig, with_timeout};
use crate::cli::{TargetArguments, reference};

/// The query that selects every object of the chart.
pub const CHART_SELECTOR: &str = "labelSelector=app.kubernetes.io/name%3Dscalws";
/// The namespace to search if the user cannot list Deployments cluster-wide.
const DEFAULT_NAMESPACE: &str = "scalws-system";
/// The number of objects per list page.
const PAGE: usize = 250;
/// How often the Lease is polled while a request is in flight.
const LEASE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A client for one cluster.
pub struct Cluster {
    /// The context and API server host, for display.
    pub name: String,
    pub(super) flags: String,
    client: Client,
    controller_namespace: Option<String>,
    installation: OnceCell<Installation>,
}

/// The controller Deployment in a cluster.
#[derive(Clone, Debug)]
pub struct Installation {
    /// The namespace of the Deployment.
    pub namespace: String,
    /// The name of both the Deployment and the Lease.
    pub name: String,
    /// The Deployment at the time of discovery.
    pub deployment: Value,
}

impl Installation {
    /// Returns the value of a controller flag, without any `NAMESPACE/` prefix.
    pub fn flag(&self, flag: &str) -> Option<&str> {
        self.values_of(flag).first()?.rsplit('/').next()
    }

    /// Returns every value of a controller flag.
    pub fn values_of(&self, flag: &str) -> Vec<&str> {
        let mut values = Vec::new();
        let mut arguments = self.arguments();
        while let Some(argument) = arguments.next() {
            if argument == flag {
                values.extend(arguments.next());
            } else {
                values.extend(argument.strip_prefix(flag).and_then(|rest| rest.strip_prefix('=')));
            }
        }
        values
    }

    /// Returns whether the controller has a flag that takes no value.
    pub fn has(&self, flag: &str) -> bool {
        self.arguments().any(|argument| argument == flag)
    }

    /// Leaves out the arguments of sidecars, which may have flags of the same name.
    fn arguments(&self) -> impl Iterator<Item = &str> {
        let containers = list(&self.deployment["spec"]["template"]["spec"]["containers"]);
        let controller = containers.iter().filter(|container| container["name"] == "controller");
        controller.flat_map(|container| list(&container["args"])).map(text)
    }
}

/// Returns a string field, or `""` if it is missing.
pub fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

/// Returns an array field, or an empty slice if it is missing.
pub fn list(field: &Value) -> &[Value] {
    field.as_array().map_or(&[], Vec::as_slice)
}

/// Encodes a query parameter value.
pub fn escaped(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

/// Returns the object's `namespace/name`.
pub fn named(object: &Value) -> String {
    format!("{}/{}", text(&object["metadata"]["namespace"]), text(&object["metadata"]["name"]))
}

/// Returns the pod that holds a Lease, or `""`. The holder identity is `<hostname>_<number>`.
pub(super) fn holder(lease: &Value) -> &str {
    text(&lease["spec"]["holderIdentity"]).split('_').next().unwrap_or_default()
}

impl Cluster {
    pub(crate) async fn open(arguments: &TargetArguments) -> Result<Cluster, ClientError> {
        let unusable = |error: &dyn Error| {
            // Later lines quote the file, which contains credentials.
            let why = error.to_string().lines().next().unwrap_or_default().to_owned();
            ClientError::Permanent(format!("failed to load the kubeconfig: {why}; see `kubectl config get-contexts`"))
        };
        let (mut config, context) = kubeconfig::load(arguments).map_err(|error| unusable(&*error))?;
        // Each command retries up to its own deadline and reports the last error.
        config.default_retry = false;
        let host = config.cluster_url.host().unwrap_or_default();
        // The whole URL of a proxy may contain a password.
        let proxy = config.proxy_url.as_ref().and_then(|proxy| proxy.host());
        let through = proxy.map(|proxy| format!(" through the proxy {proxy}")).unwrap_or_default();
        let name = format!("{} ({host}{through})", context.as_deref().unwrap_or("of this pod"));
        let flags = [
            arguments.kubeconfig.as_ref().map(|file| format!("--kubeconfig {}", file.display())),
            context.map(|context| format!("--context {context}")),
            arguments.controller_namespace.as_ref().map(|namespace| format!("--controller-namespace {namespace}")),
        ];
        Ok(Cluster {
            name,
            flags: flags.into_iter().flatten().collect::<Vec<_>>().join(" "),
            client: Client::try_from(config).map_err(|error| unusable(&error))?,
            controller_namespace: arguments.controller_namespace.clone(),
            installation: OnceCell::new(),
        })
    }

    /// Returns the context's namespace.
    pub fn namespace(&self) -> &str {
        self.client.default_namespace()
    }

    /// Returns the API server's response to `GET path` as text.
    ///
    /// # Errors
    /// Fails on an error response, a connection failure or a timeout.
    pub async fn read(&self, path: &str) -> Result<String, ClientError> {
        let request = Request::get(path).body(Vec::new()).map_err(invalid_request)?;
        self.call_api(self.client.request_text(request)).await
    }

    /// Returns the object at `path`.
    ///
    /// # Errors
    /// See [`Cluster::read`].
    pub async fn get(&self, path: &str) -> Result<Value, ClientError> {
        let request = Request::get(path).body(Vec::new()).map_err(invalid_request)?;
        self.call_api(self.client.request(request)).await
    }

    /// Returns the items of the list at `path`.
    ///
    /// # Errors
    /// See [`Cluster::read`].
    pub async fn items(&self, path: &str) -> Result<Vec<Value>, ClientError> {
        Ok(list(&self.get(path).await?["items"]).to_vec())
    }

    /// Passes each item of a list to `visit`, one page at a time. `query` must end in `?` or `&`.
    ///
    /// # Errors
    /// See [`Cluster::read`].
    pub async fn for_each(&self, query: &str, mut visit: impl FnMut(Value)) -> Result<(), ClientError> {
        let mut next = String::new();
        loop {
            let mut page = self.get(&format!("{query}limit={PAGE}&continue={next}")).await?;
            let items = page.get_mut("items").and_then(Value::as_array_mut).map(std::mem::take);
            for item in items.unwrap_or_default() {
                let Value::Object(mut item) = item else { continue };
                // List items carry no `kind` or `apiVersion`.
                item.insert("kind".to_owned(), text(&page["kind"]).trim_end_matches("List").into());
                item.insert("apiVersion".to_owned(), page["apiVersion"].clone());
                if let Some(metadata) = item.get_mut("metadata").and_then(|metadata| metadata.as_object_mut()) {
                    metadata.remove("managedFields");
                }
                visit(item.into());
            }
            next = escaped(text(&page["metadata"]["continue"]));
            if next.is_empty() {
                return Ok(());
            }
        }
    }

    /// Returns whether a SubjectAccessReview with this `spec` is allowed.
    ///
    /// # Errors
    /// See [`Cluster::read`].
    pub async fn allows(&self, spec: Value) -> Result<bool, ClientError> {
        let post = Request::post("/apis/authorization.k8s.io/v1/subjectaccessreviews");
        Ok(self.create(post, spec).await?["status"]["allowed"] == true)
    }

    /// Posts a review or a request with this `spec`, and returns the result.
    pub(super) async fn create(&self, post: request::Builder, spec: Value) -> Result<Value, ClientError> {
        let request = post
            .header(header::CONTENT_TYPE, "application/json")
            .body(serde_json::json!({ "spec": spec }).to_string().into_bytes())
            .map_err(invalid_request)?;
        self.call_api(self.client.request(request)).await
    }

    pub(super) fn client(&self) -> Client {
        self.client.clone()
    }

    /// Returns the namespace of the controller, or the most likely one if the user may not look for it.
    pub(super) async fn presumed_namespace(&self) -> &str {
        let found = self.installation().await.ok().map(|installation| installation.namespace.as_str());
        found.or(self.controller_namespace.as_deref()).unwrap_or(DEFAULT_NAMESPACE)
    }

    async fn call_api<T>(&self, call: impl Future<Output = kube::Result<T>>) -> Result<T, ClientError> {
        let server = format!("the API server of {}", self.name);
        let failed = |error| match error {
            kube::Error::Api(status) => match status.code {
                401 => ClientError::Permanent(format!("{server} rejected your credentials; log in again")),
                403 => ClientError::Forbidden(status.message),
                404 => ClientError::NotFound(status.message),
                code => ClientError::Transient(format!("{server} returned {code}: {}", status.message)),
            },
            error => {
                let cause = anyhow::Error::from(error).root_cause().to_string();
                ClientError::Transient(format!("{server} cannot be reached: {cause}"))
            }
        };
        with_timeout(&server, async { call.await.map_err(failed) }).await
    }

    /// Finds the controller Deployment by its labels. A recreated Lease has no labels to search by.
    ///
    /// # Errors
    /// Fails unless there is exactly one installation.
    pub async fn installation(&self) -> Result<&Installation, ClientError> {
        let find = || async {
            match &self.deployments().await?[..] {
                [deployment] => Ok(Installation {
                    namespace: text(&deployment["metadata"]["namespace"]).to_owned(),
                    name: text(&deployment["metadata"]["name"]).to_owned(),
                    deployment: deployment.clone(),
                }),
                [] => Err(ClientError::NotFound(format!(
                    "no controller found in cluster {}; install the scalws chart, or check --context and \
                     --controller-namespace",
                    self.name
                ))),
                several => Err(ClientError::Permanent(format!(
                    "found several installations ({}); select one with --controller-namespace",
                    several.iter().map(named).collect::<Vec<_>>().join(", ")
                ))),
            }
        };
        self.installation.get_or_try_init(find).await
    }

    async fn deployments(&self) -> Result<Vec<Value>, ClientError> {
        let query = format!("deployments?{CHART_SELECTOR},app.kubernetes.io/component%3Dcontroller");
        let only = |namespace: &str| format!("/apis/apps/v1/namespaces/{namespace}/{query}");
        if let Some(namespace) = &self.controller_namespace {
            return self.items(&only(namespace)).await;
        }
        match self.items(&format!("/apis/apps/v1/{query}")).await {
            // A tenant could impersonate the controller in the context's namespace, so do not search there.
            Err(ClientError::Forbidden(_)) => self.items(&only(DEFAULT_NAMESPACE)).await,
            found => found,
        }
    }

    /// Returns the leader election Lease.
    ///
    /// # Errors
    /// See [`Cluster::installation`] and [`Cluster::read`].
    pub async fn lease(&self) -> Result<Value, ClientError> {
        let Installation { namespace, name, .. } = self.installation().await?;
        self.get(&format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}")).await
    }

    /// Returns the name of the pod that holds the Lease.
    ///
    /// # Errors
    /// Fails if the Lease is unreadable or has no holder.
    pub async fn leader(&self) -> Result<String, ClientError> {
        let Installation { namespace, name, .. } = self.installation().await?;
        let lease = self.lease().await?;
        reference::name(holder(&lease))
            .map_err(|_| ClientError::Transient(format!("no leader: Lease {namespace}/{name} has no holder")))
    }

    /// Resolves when another pod holds the Lease. A connection to a failed node would otherwise hang.
    pub(super) async fn leader_changed(&self, pod: &str) -> ClientError {
        loop {
            tokio::time::sleep(LEASE_POLL_INTERVAL).await;
            if self.leader().await.is_ok_and(|leader| leader != pod) {
                return ClientError::Transient(format!("{pod} is no longer the leader"));
            }
        }
    }

    /// Connects to the status API of the holder of the Lease, and returns the name of its pod.
    pub(super) async fn forward_to_leader(&self) -> Result<(Connection, String), ClientError> {
        let pod = self.leader().await?;
        let connection = tokio::select! {
            connection = self.forward(&pod) => connection?,
            error = self.leader_changed(&pod) => return Err(error),
        };
        Ok((connection, pod))
    }

    /// Connects to the status API of a controller pod.
    ///
    /// # Errors
    /// Fails if port forwarding fails.
    pub async fn forward(&self, pod: &str) -> Result<Connection, ClientError> {
        let namespace = &self.installation().await?.namespace;
        let peer = format!("port {} of controller {namespace}/{pod}", status::PORT);
        let pods = Api::<Pod>::namespaced(self.client.clone(), namespace);
        let unreached = |why: &str| ClientError::Transient(format!("{peer} cannot be reached: {why}"));
        let mut forwarder = match self.call_api(pods.portforward(pod, &[status::PORT])).await {
            // The Lease may still name a deleted pod.
            Err(ClientError::NotFound(why) | ClientError::Transient(why)) => return Err(unreached(&why)),
            forwarder => forwarder?,
        };
        let stream = forwarder.take_stream(status::PORT).ok_or_else(|| unreached("the port was not forwarded"))?;
        let mut connection = Connection::over(stream, peer).await?;
        connection.forwarder = Some(forwarder);
        Ok(connection)
    }
}

fn invalid_request(error: http::Error) -> ClientError {
    ClientError::Permanent(format!("invalid request: {error}"))
}
