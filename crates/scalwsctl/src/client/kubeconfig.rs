//! Loads the configuration of the Kubernetes client as kubectl does.

use std::env;
use std::error::Error;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderValue, header};
use kube::Config;
use kube::config::{Cluster, Kubeconfig, KubeconfigError};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::forward_proxy;
use crate::cli::TargetArguments;

const USER_AGENT: &str = concat!("scalwsctl/", env!("CARGO_PKG_VERSION"));

fn has_kubeconfig() -> bool {
    env::var_os("KUBECONFIG").is_some_and(|files| !files.is_empty())
        || env::home_dir().is_some_and(|home| home.join(".kube/config").exists())
}

/// Returns whether a kubeconfig or an in-cluster environment exists.
pub(super) fn is_configured() -> bool {
    has_kubeconfig() || env::var_os("KUBERNETES_SERVICE_HOST").is_some()
}

/// Returns the configuration and the name of its context, which a pod's ServiceAccount does not have.
pub(super) fn load(arguments: &TargetArguments) -> Result<(Config, Option<String>), Box<dyn Error>> {
    let kubeconfig = match &arguments.kubeconfig {
        Some(file) => Some(Kubeconfig::read_from(file)?),
        None if arguments.context.is_some() || has_kubeconfig() || !is_configured() => Some(Kubeconfig::read()?),
        None => None,
    };

    let (mut config, context) = match kubeconfig {
        Some(kubeconfig) => {
            let context = arguments.context.clone().or_else(|| kubeconfig.current_context.clone());
            let context = context.ok_or(KubeconfigError::CurrentContextNotSet)?;
            (of_context(kubeconfig, &context)?, Some(context))
        }
        None => (Config::incluster()?, None),
    };

    if config.proxy_url.is_none() {
        config.proxy_url = forward_proxy::from_variables(&config.cluster_url, |name| env::var(name).ok())?;
    }
    config.headers.push((header::USER_AGENT, HeaderValue::from_static(USER_AGENT)));
    Ok((config, context))
}

/// Replaces [`Config::from_custom_kubeconfig`], which fails for a `NO_PROXY` that kubectl accepts, such as one with a
/// trailing comma, and lets that variable override `proxy-url`.
fn of_context(kubeconfig: Kubeconfig, name: &str) -> Result<Config, Box<dyn Error>> {
    let context = kubeconfig.contexts.into_iter().find(|context| context.name == name);
    let context = context.and_then(|named| named.context).ok_or(KubeconfigError::LoadContext(name.to_owned()))?;
    let cluster = kubeconfig.clusters.into_iter().find(|cluster| cluster.name == context.cluster);
    let cluster =
        cluster.and_then(|named| named.cluster).ok_or(KubeconfigError::LoadClusterOfContext(context.cluster))?;

    let user = kubeconfig.auth_infos.into_iter().find(|user| Some(&user.name) == context.user.as_ref());
    let mut auth_info = user.and_then(|named| named.auth_info).unwrap_or_default();
    if let Some(exec) = &mut auth_info.exec
        && exec.provide_cluster_info
    {
        exec.cluster = Some((&cluster).try_into()?);
    }

    let server = cluster.server.as_deref().ok_or(KubeconfigError::MissingClusterUrl)?;
    let mut config = Config::new(server.parse().map_err(KubeconfigError::ParseClusterUrl)?);
    config.auth_info = auth_info;
    config.root_cert = certificate_authority(&cluster)?;
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or_default();
    config.tls_server_name = cluster.tls_server_name;
    if let Some(namespace) = context.namespace {
        config.default_namespace = namespace;
    }
    if let Some(proxy) = cluster.proxy_url.filter(|proxy| !proxy.is_empty()) {
        config.proxy_url = Some(forward_proxy::parse("proxy-url", &proxy)?);
    }
    Ok(config)
}

/// Returns the DER certificates that a cluster is verified with, or `None` for those of the system.
fn certificate_authority(cluster: &Cluster) -> Result<Option<Vec<Vec<u8>>>, String> {
    let pem = if let Some(data) = &cluster.certificate_authority_data {
        BASE64_STANDARD.decode(data).map_err(|error| format!("certificate-authority-data is not base64: {error}"))?
    } else if let Some(file) = &cluster.certificate_authority {
        std::fs::read(file).map_err(|error| format!("failed to read the certificate-authority {file}: {error}"))?
    } else {
        return Ok(None);
    };

    let certificates = CertificateDer::pem_slice_iter(&pem).map(|certificate| certificate.map(|der| der.to_vec()));
    let certificates: Result<Vec<Vec<u8>>, _> = certificates.collect();
    certificates.map(Some).map_err(|error| format!("the certificate authority is not PEM: {error}"))
}
