//! Creates clients for the Kubernetes API server.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use http::{HeaderValue, header};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};

/// How long a TCP and TLS handshake with the API server may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Names the controller in audit logs. The API server also takes the default field manager from it.
const USER_AGENT: &str = concat!("scalws-controller/", env!("CARGO_PKG_VERSION"));

/// The flags that select the API server and credentials.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct ApiServer {
    /// The kubeconfig to use [default: the pod's service account; outside a pod $KUBECONFIG, then ~/.kube/config].
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// The kubeconfig context to use [default: the current context].
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
}

impl ApiServer {
    /// Returns a client with its own connection pool. The caller handles timeouts and retries.
    ///
    /// # Errors
    /// Fails if there is no valid configuration. No request is sent.
    pub async fn client(&self) -> Result<Client> {
        Ok(self.connections().await?.client)
    }

    /// Like [`ApiServer::client`], but the caller can replace the pool.
    ///
    /// # Errors
    /// Fails if there is no valid configuration.
    pub async fn connections(&self) -> Result<Connections> {
        let mut config = self.config().await?;
        config.connect_timeout = Some(CONNECT_TIMEOUT);
        config.read_timeout = None;
        config.write_timeout = None;
        config.default_retry = false;
        Connections::new(config).context("failed to create the Kubernetes client")
    }

    async fn config(&self) -> Result<Config> {
        let options = KubeConfigOptions { context: self.context.clone(), ..KubeConfigOptions::default() };
        if let Some(path) = &self.kubeconfig {
            let file = || format!("failed to load the kubeconfig {}", path.display());
            let kubeconfig = Kubeconfig::read_from(path).with_context(file)?;
            return Config::from_custom_kubeconfig(kubeconfig, &options).await.with_context(file);
        }
        // `--context` implies a kubeconfig, even in a pod.
        if self.context.is_none() && std::env::var_os("KUBERNETES_SERVICE_HOST").is_some() {
            return Config::incluster().context("failed to load the in-cluster configuration");
        }
        let config = Config::from_kubeconfig(&options).await;
        match &self.context {
            Some(context) => config.with_context(|| {
                format!(
                    "failed to load --context {context} from KUBECONFIG or \
                 ~/.kube/config"
                )
            }),
            None => config.context(
                "no API server is configured: pass --kubeconfig, set KUBECONFIG, or run in a pod with a \
                     service account",
            ),
        }
    }
}

/// A client whose connection pool can be replaced.
#[derive(Clone)]
pub struct Connections {
    config: Config,
    client: Client,
}

impl Connections {
    /// Creates a client.
    ///
    /// # Errors
    /// Fails if `config` is invalid.
    pub fn new(mut config: Config) -> kube::Result<Connections> {
        config.headers.push((header::USER_AGENT, HeaderValue::from_static(USER_AGENT)));
        let client = Client::try_from(config.clone())?;
        Ok(Connections { config, client })
    }

    /// Returns the current client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Replaces the pool. After one connection has timed out, the idle ones may be dead too.
    pub fn reconnect(&mut self) {
        if let Ok(client) = Client::try_from(self.config.clone()) {
            self.client = client;
        }
    }
}

/// An object reference, parsed from `namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Named {
    /// The namespace.
    pub namespace: String,
    /// The name.
    pub name: String,
}

impl std::str::FromStr for Named {
    type Err = String;

    fn from_str(text: &str) -> Result<Named, String> {
        let is_name = |part: &str| {
            let inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'-' | b'.');
            (1..=253).contains(&part.len()) && part.bytes().all(inner)
        };
        match text.split_once('/') {
            Some((namespace, name)) if is_name(namespace) && is_name(name) => {
                Ok(Named { namespace: namespace.to_owned(), name: name.to_owned() })
            }
            _ => Err("expected namespace/name, such as scalws/default".to_owned()),
        }
    }
}
