//! Defines the flags of the validating webhook.

use std::net::SocketAddr;

use crate::source::api_server::Named;

/// The flags of the validating webhook.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Validating webhook")]
pub struct WebhookArgs {
    /// Serve the validating webhook over HTTPS on this address. Any client may call it.
    #[arg(long, value_name = "IP:PORT", requires = "webhook_service")]
    pub webhook_listen: Option<SocketAddr>,
    /// The Service through which the API server calls the webhook. The certificate is issued for NAME.NAMESPACE.svc.
    #[arg(long, value_name = "NAMESPACE/NAME", requires = "webhook_listen")]
    pub webhook_service: Option<Named>,
    /// The ValidatingWebhookConfiguration whose caBundle and service.path the leader keeps current.
    #[arg(long, value_name = "NAME", requires = "webhook_listen")]
    pub webhook_configuration: Option<String>,
}
