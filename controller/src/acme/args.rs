//! Defines the flags for ACME.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use humantime::parse_duration;

use super::schedule::{Settings, seconds};
use super::store::DIRECTORY_NAMESPACE;
use crate::source::cluster::parse_namespace;

/// The CA, the store and the limits of automatic certificates.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Automatic certificates (ACME)")]
#[command(group = clap::ArgGroup::new("acme_storage").args(["acme_namespace", "acme_store"]))]
pub struct AcmeArgs {
    /// Order certificates from this ACME directory for hosts that no Secret covers, such as
    /// `https://acme-v02.api.letsencrypt.org/directory`.
    #[arg(long, value_name = "URL", value_parser = https_url, requires = "acme_accept_terms", requires = "acme_storage")]
    pub acme_directory: Option<String>,
    /// Agree to the CA's terms of service.
    #[arg(long)]
    pub acme_accept_terms: bool,
    /// An email address for the CA's notices; repeatable.
    #[arg(long, value_name = "EMAIL", value_parser = mailto)]
    pub acme_contact: Vec<String>,
    /// The PEM file with the CAs that are trusted for --acme-directory [default: those of the system].
    #[arg(long, value_name = "FILE")]
    pub acme_ca_bundle: Option<PathBuf>,
    /// The key ID for external account binding.
    #[arg(long, value_name = "ID", requires = "acme_eab_key_file")]
    pub acme_eab_key_id: Option<String>,
    /// The file with the base64url HMAC key for external account binding.
    #[arg(long, value_name = "FILE", requires = "acme_eab_key_id")]
    pub acme_eab_key_file: Option<PathBuf>,
    /// With --source cluster: store accounts, orders and certificates as Secrets in this namespace. It is watched
    /// regardless of --namespace and --secret-selector.
    #[arg(long, value_name = "NAME", value_parser = parse_namespace, requires = "acme_directory")]
    pub acme_namespace: Option<String>,
    /// With --source directory and --leader-elect=false: store them in this private directory.
    #[arg(long, value_name = "DIR", requires = "acme_directory")]
    pub acme_store: Option<PathBuf>,
    /// Let a namespace order certificates for these domains and the names below them; repeatable. Once this is set,
    /// unlisted namespaces get none. A malformed value stops all orders [default: no restriction].
    #[arg(long, value_name = "NAMESPACE=DOMAIN,...")]
    pub acme_domains: Vec<String>,
    /// The maximum number of orders per namespace and hour. Renewals do not count.
    #[arg(long, value_name = "N", default_value = "50")]
    pub acme_orders_per_hour: NonZeroU32,
    /// How long to wait for a Secret that an object names before ordering a certificate.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    pub acme_secret_wait: Duration,
    /// The delay after the CA has rejected an order. It doubles up to 4h. If the CA is unavailable, delays are 24 times
    /// shorter.
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = parse_duration)]
    pub acme_retry_delay: Duration,
    /// How long to keep a certificate that no object needs.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = parse_duration)]
    pub acme_cleanup_after: Duration,
}

impl AcmeArgs {
    /// Returns the namespace in which translation finds the store's Secrets.
    pub fn namespace(&self) -> Option<String> {
        self.acme_namespace.clone().or_else(|| self.acme_store.as_ref().map(|_| DIRECTORY_NAMESPACE.to_owned()))
    }

    pub(super) fn settings(&self) -> Option<Settings> {
        Some(Settings {
            directory: self.acme_directory.clone()?,
            secret_wait: seconds(self.acme_secret_wait),
            retry_delay: seconds(self.acme_retry_delay).max(1),
            cleanup_after: seconds(self.acme_cleanup_after),
        })
    }
}

/// RFC 8555 section 6.1 requires HTTPS.
fn https_url(text: &str) -> Result<String, String> {
    let uri: http::Uri = text.parse().map_err(|error| format!("{error}; expected https://HOST/PATH"))?;
    if uri.scheme_str() == Some("https") { Ok(text.to_owned()) } else { Err("must start with https://".to_owned()) }
}

fn mailto(text: &str) -> Result<String, String> {
    let address = text.strip_prefix("mailto:").unwrap_or(text);
    match address.split_once('@') {
        Some((user, domain)) if !user.is_empty() && domain.parse::<config::Domain>().is_ok() => {
            Ok(format!("mailto:{address}"))
        }
        _ => Err("expected one email address, such as ops@example.com".to_owned()),
    }
}
