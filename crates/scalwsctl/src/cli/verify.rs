//! Defines the arguments of `scalwsctl migrate verify`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use translate::NamespacedName;

use super::migrate::{MigrateArguments, config_map};
use super::{Format, duration, reference};

/// `scalwsctl migrate`, with or without a subcommand.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub struct MigrateCommand {
    /// The subcommand.
    #[command(subcommand)]
    pub subcommand: Option<MigrateSubcommand>,
    /// The arguments that apply without a subcommand.
    #[command(flatten)]
    pub arguments: MigrateArguments,
}

/// The subcommands of `scalwsctl migrate`.
#[derive(Debug, Subcommand)]
pub enum MigrateSubcommand {
    /// Send the same requests to ingress-nginx and ScalWS, and list how the responses differ.
    #[command(after_help = "\
Derives requests from the Ingresses of ingress-nginx, or reads them from its access log.
Compares status, redirect, certificate, media type and security headers.
Requests that only the old installation denies are listed first.
Sends only GET, HEAD and OPTIONS, without credentials or logged queries, and follows no redirect.
IP allow lists apply to this machine, so run it from outside their ranges too.

Examples:
  scalwsctl migrate verify --cluster --old 203.0.113.10 --new 203.0.113.20
  scalwsctl migrate verify manifests/ -n shop --old localhost:8080,8443 --new localhost:9080,9443
  kubectl -n ingress-nginx logs deploy/ingress-nginx-controller |
    scalwsctl migrate verify --cluster --access-log - --old 203.0.113.10 --new 203.0.113.20 -o json

Exit codes: 0 no differences, 1 differences, 2 invalid arguments or several installations match,
4 inconclusive: input was unreadable, nothing was compared, or an installation was unreachable.")]
    Verify(Box<VerifyArguments>),
}

/// Arguments of `scalwsctl migrate verify`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("input").required(true).multiple(true))]
pub struct VerifyArguments {
    /// The address of ingress-nginx: HOST for ports 80 and 443, or HOST:HTTP_PORT,HTTPS_PORT.
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    pub old: Address,
    /// The address of ScalWS, in the same form.
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    pub new: Address,
    /// Manifest directory or file, or - for standard input.
    #[arg(value_name = "DIR", group = "input", conflicts_with = "cluster")]
    pub manifests: Option<PathBuf>,
    /// Read the Ingresses from a cluster.
    #[arg(long, group = "input")]
    pub cluster: bool,
    /// Send the requests of this log, or of standard input for -: JSON lines, or the default format of ingress-nginx.
    /// That format has no host, so it also needs DIR or --cluster.
    #[arg(long, value_name = "FILE", group = "input")]
    pub access_log: Option<PathBuf>,
    /// Path to the kubeconfig [default: KUBECONFIG, ~/.kube/config, or the pod's service account].
    #[arg(long, value_name = "FILE", conflicts_with = "manifests")]
    pub kubeconfig: Option<PathBuf>,
    /// Kubeconfig context [default: the current context].
    #[arg(long, value_name = "NAME", conflicts_with = "manifests")]
    pub context: Option<String>,
    /// Ingress class of the old installation; can be repeated [default: the ingress-nginx classes].
    #[arg(long, value_name = "NAME")]
    pub class: Vec<String>,
    /// The ingress-nginx ConfigMap [default: discovered from its flags, name or labels].
    #[arg(long, value_name = "NS/NAME", value_parser = config_map)]
    pub configmap: Option<NamespacedName>,
    /// Send requests only for the hosts of this namespace's Ingresses.
    #[arg(short, long, value_name = "NS", value_parser = reference::name)]
    pub namespace: Option<String>,
    /// Use only this scheme [default: both].
    #[arg(long, value_enum)]
    pub scheme: Option<Scheme>,
    /// Requests per second to each installation, 1 to 1000.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rate: u32,
    /// Time limit for each request.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration)]
    pub timeout: Duration,
    /// Output format; `wide` lists every request that differs.
    #[arg(short, long, value_enum, default_value_t = Format::Text)]
    pub output: Format,
}

impl VerifyArguments {
    /// Returns the arguments with which `migrate` reads the same objects.
    pub fn source(&self) -> MigrateArguments {
        MigrateArguments {
            manifests: Vec::from_iter(self.manifests.clone()),
            cluster: self.cluster,
            kubeconfig: self.kubeconfig.clone(),
            context: self.context.clone(),
            class: self.class.clone(),
            configmap: self.configmap.clone(),
            ..MigrateArguments::default()
        }
    }
}

/// The scheme of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Scheme {
    /// HTTP over TLS.
    Https,
    /// Plain HTTP.
    Http,
}

/// Where an installation accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A DNS name, or an IP address without brackets.
    pub host: String,
    /// The HTTP port.
    pub http: u16,
    /// The HTTPS port.
    pub https: u16,
}

fn address(text: &str) -> Result<Address, String> {
    let parse = || {
        let (host, http, https) = match text.split_once(',') {
            Some((rest, https)) => rest.rsplit_once(':').map(|(host, http)| (host, http, https))?,
            None => (text, "80", "443"),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']');
        rustls::pki_types::ServerName::try_from(host).ok()?;
        Some(Address { host: host.to_owned(), http: http.parse().ok()?, https: https.parse().ok()? })
    };
    parse().ok_or_else(|| "expected HOST or HOST:HTTP_PORT,HTTPS_PORT, such as localhost:8080,8443".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_both_ports_or_none() {
        for (text, host, http, https) in [
            ("lb.example.com", "lb.example.com", 80, 443),
            ("192.0.2.1:8080,8443", "192.0.2.1", 8080, 8443),
            ("2001:db8::1", "2001:db8::1", 80, 443),
            ("[::1]:1,2", "::1", 1, 2),
        ] {
            assert_eq!(address(text), Ok(Address { host: host.to_owned(), http, https }));
        }
        for bad in ["", "localhost:8080", "[::1]:80", "https://example.com", "a,1", "a:1,", "a:1,65536"] {
            assert!(address(bad).is_err(), "{bad}");
        }
    }
}
