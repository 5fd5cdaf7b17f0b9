//! Defines what is stored for one host, and its encoding as the data of a Secret. Times are Unix seconds.

use std::collections::BTreeMap;

use config::Leaf;
use serde::{Deserialize, Serialize};
use translate::objects::Secret;
use translate::{AcmeChallenge, AcmeHost, SecretBytes};

/// The data of a Secret. All values are text.
pub(super) type Data = BTreeMap<String, SecretBytes>;

const CHAIN: &str = "tls.crt";
const KEY: &str = "tls.key";
const ORDER_KEY: &str = "order.key";

/// Everything that is stored for a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) host: AcmeHost,
    pub(super) state: State,
    pub(super) certificate: Option<Certificate>,
    /// The private key of the open order, in PEM. Watches discard it.
    pub(super) order_key: Option<SecretBytes>,
}

/// A certificate that translation would serve for the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Certificate {
    pub(super) chain: SecretBytes,
    key: SecretBytes,
    pub(super) leaf: Leaf,
}

/// The progress of orders and renewals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    /// When this was written.
    pub(super) saved_at: i64,
    /// The directory that the order and the failures belong to.
    pub(super) directory: String,
    pub(super) order: Option<OpenOrder>,
    /// The recent orders that count against the namespace's cap.
    pub(super) ordered_at: Vec<i64>,
    /// How often the CA has rejected an order since the last issuance.
    pub(super) failures: u32,
    /// How often in a row the CA has been unavailable.
    pub(super) outages: u32,
    pub(super) retry_at: i64,
    /// Why the last attempt failed.
    pub(super) error: Option<String>,
    /// The directory that issued the certificate.
    pub(super) issued_by: Option<String>,
    pub(super) issued_at: i64,
    /// The time that was chosen from the CA's renewal window (RFC 9773).
    pub(super) renew_at: Option<i64>,
    /// When to ask for the renewal window again.
    pub(super) check_at: i64,
    /// Since when no object has needed the certificate.
    pub(super) unused_since: Option<i64>,
}

/// An order that the CA has created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenOrder {
    pub(super) url: String,
    pub(super) created_at: i64,
    /// The challenge that the proxies must serve.
    pub(super) challenge: Option<AcmeChallenge>,
}

/// The value under [`Secret::ACME_STATE`].
#[derive(Serialize, Deserialize)]
pub(super) struct Summary {
    #[serde(flatten)]
    pub(super) host: AcmeHost,
    #[serde(flatten)]
    pub(super) state: State,
}

impl Summary {
    /// Returns `None` unless `data` belongs in a Secret with this name. Other Secrets are never changed or deleted.
    pub(super) fn decode(name: &str, data: &Data) -> Option<Summary> {
        let summary: Summary = serde_json::from_slice(data.get(Secret::ACME_STATE)?.as_slice()).ok()?;
        (summary.host.secret_name() == name).then_some(summary)
    }
}

impl Certificate {
    /// Checks a chain and its key as translation does. The error never contains key material.
    pub(super) fn new(host: &AcmeHost, chain: SecretBytes, key: SecretBytes) -> Result<Certificate, String> {
        let data = [(CHAIN.to_owned(), chain.clone()), (KEY.to_owned(), key.clone())].into();
        let leaf = translate::leaf_of(&Secret { data, ..Secret::default() })?;
        if !leaf.covers(&host.host) {
            return Err(format!("it does not cover {}", host.host));
        }
        Ok(Certificate { chain, key, leaf })
    }
}

impl Record {
    /// Decodes the data of a host's Secret. Parts that are missing or damaged are left out, and so get replaced.
    pub(super) fn decode(host: &AcmeHost, data: &Data) -> Record {
        let pair = data.get(CHAIN).cloned().zip(data.get(KEY).cloned());
        Record {
            host: host.clone(),
            state: Summary::decode(&host.secret_name(), data).map(|summary| summary.state).unwrap_or_default(),
            certificate: pair.and_then(|(chain, key)| Certificate::new(host, chain, key).ok()),
            order_key: data.get(ORDER_KEY).cloned(),
        }
    }

    pub(super) fn encode(&self) -> serde_json::Result<Data> {
        let summary = Summary { host: self.host.clone(), state: self.state.clone() };
        let order = self.state.order.as_ref();
        let challenge = order.and_then(|order| order.challenge.as_ref()).map(serde_json::to_vec).transpose()?;
        let values = [
            (Secret::ACME_STATE, Some(SecretBytes::new(serde_json::to_vec(&summary)?))),
            (Secret::ACME_CHALLENGE, challenge.map(SecretBytes::new)),
            (ORDER_KEY, order.and(self.order_key.clone())),
            (CHAIN, self.certificate.as_ref().map(|certificate| certificate.chain.clone())),
            (KEY, self.certificate.as_ref().map(|certificate| certificate.key.clone())),
        ];
        Ok(values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect())
    }
}
