//! Defines the ACME flags of `scalwsctl up`, which have the same names as the controller's.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

/// Stands for the ACME store when a command translates offline. No manifest can have this namespace.
pub const ACME_NAMESPACE: &str = "_acme";

/// The ACME flags of `scalwsctl up`. The controller validates their values.
#[derive(Debug, Args)]
#[command(
    next_help_heading = "Automatic certificates",
    group = ArgGroup::new("acme").multiple(true).requires_all(["acme_directory", "acme_accept_terms"])
)]
pub struct AcmeArguments {
    /// Order certificates from the ACME CA with this directory URL. The CA must reach --http on port 80 of each host.
    #[arg(long, value_name = "URL", group = "acme")]
    pub acme_directory: Option<String>,
    /// Accept the CA's terms of service.
    #[arg(long, group = "acme")]
    pub acme_accept_terms: bool,
    /// Contact address of the account; can be repeated.
    #[arg(long, value_name = "EMAIL", group = "acme")]
    pub acme_contact: Vec<String>,
    /// Private directory for account keys and certificates; created if missing. Keep it between runs
    /// [default: one per manifest directory, in $XDG_DATA_HOME/scalws/acme].
    #[arg(long, value_name = "DIR", group = "acme")]
    pub acme_store: Option<PathBuf>,
    /// PEM certificates to trust for the connection to the CA, instead of the system's roots.
    #[arg(long, value_name = "FILE", group = "acme")]
    pub acme_ca_bundle: Option<PathBuf>,
    /// Key ID for external account binding.
    #[arg(long, value_name = "ID", group = "acme", requires = "acme_eab_key_file")]
    pub acme_eab_key_id: Option<String>,
    /// File with the base64url HMAC key for external account binding.
    #[arg(long, value_name = "FILE", group = "acme", requires = "acme_eab_key_id")]
    pub acme_eab_key_file: Option<PathBuf>,
    /// Let a namespace order only for these domains and their subdomains; can be repeated. Unlisted namespaces then
    /// get no certificates.
    #[arg(long, value_name = "NAMESPACE=SUFFIX,...", group = "acme")]
    pub acme_domains: Vec<String>,
    /// Maximum number of new orders per namespace and hour [default: 50].
    #[arg(long, value_name = "N", group = "acme")]
    pub acme_orders_per_hour: Option<u32>,
}
