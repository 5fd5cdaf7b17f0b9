//! Registers and loads one ACME account per fleet.
//!
//! A CA reuses an account's authorizations. With a shared account, one fleet could get a certificate for the host of
//! another without any challenge.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use instant_acme::{Account, AccountCredentials, ExternalAccountKey, NewAccount};
use parking_lot::Mutex;
use tokio::time::Instant;
use translate::{FleetName, SecretBytes};
use zeroize::Zeroizing;

use super::args::AcmeArgs;
use super::error::{CaError, ErrorKind};
use super::store::Store;
use super::transport::Transport;

const CREDENTIALS: &str = "account.json";
const CONTACT: &str = "contact";
/// How long the hosts of a fleet share one failure, instead of each waiting for its own.
const FAILURE_SHARED_FOR: Duration = Duration::from_secs(1);

/// A loaded account, or the last failure and until when it applies.
type Slot = Arc<tokio::sync::Mutex<Option<Result<Account, (CaError, Instant)>>>>;

/// The accounts at one CA.
pub(super) struct Accounts {
    transport: Transport,
    directory: String,
    contact: Vec<String>,
    external: Option<ExternalAccountKey>,
    slots: Mutex<HashMap<FleetName, Slot>>,
}

impl Accounts {
    /// Reads the files that the flags name. Sends no request.
    pub(super) fn new(args: &AcmeArgs, directory: &str) -> anyhow::Result<Accounts> {
        let external = args.acme_eab_key_id.clone().zip(args.acme_eab_key_file.as_ref()).map(|(id, path)| {
            let flag = format!("--acme-eab-key-file {}", path.display());
            let text = Zeroizing::new(std::fs::read_to_string(path).with_context(|| format!("failed to read {flag}"))?);
            // Some CAs hand out standard base64. The decoder's error would quote the key.
            let text = Zeroizing::new(text.trim().trim_end_matches('=').replace('+', "-").replace('/', "_"));
            let key = BASE64_URL_SAFE_NO_PAD.decode(&*text).ok().filter(|key| !key.is_empty()).map(Zeroizing::new);
            anyhow::Ok(ExternalAccountKey::new(
                id,
                &key.with_context(|| format!("{flag} must contain a base64url key"))?,
            ))
        });
        Ok(Accounts {
            transport: Transport::new(args.acme_ca_bundle.as_deref())?,
            directory: directory.to_owned(),
            contact: args.acme_contact.clone(),
            external: external.transpose()?,
            slots: Mutex::default(),
        })
    }

    /// Drops the loaded accounts, which another leader may replace.
    pub(super) fn clear(&self) {
        self.slots.lock().clear();
    }

    fn slot(&self, fleet: &FleetName) -> Slot {
        Arc::clone(self.slots.lock().entry(fleet.clone()).or_default())
    }

    fn secret_name(&self, fleet: &FleetName) -> String {
        format!("account-{}", &blake3::hash(format!("{fleet} {}", self.directory).as_bytes()).to_hex()[..32])
    }

    /// Returns the account of a fleet, and registers it on first use.
    pub(super) async fn get(&self, store: &Store, fleet: &FleetName) -> Result<Account, CaError> {
        let slot = self.slot(fleet);
        let mut slot = slot.lock().await;
        match &*slot {
            Some(Ok(account)) => return Ok(account.clone()),
            Some(Err((error, until))) if Instant::now() < *until => {
                let retry_after = error.retry_after.map(|_| until.saturating_duration_since(Instant::now()));
                return Err(CaError { retry_after, ..error.clone() });
            }
            _ => {}
        }
        // No host is at fault, so none gets a long backoff.
        let loaded = self.load(store, fleet).await.map_err(|error| CaError {
            kind: ErrorKind::Unavailable,
            message: format!("failed to set up the ACME account: {}", error.message),
            ..error
        });
        let until = |error: &CaError| Instant::now() + error.retry_after.unwrap_or(FAILURE_SHARED_FOR);
        let shared = loaded.clone().map_err(|error| (error.clone(), until(&error)));
        *slot = if !loaded.as_ref().is_err_and(|error| error.is("badNonce")) { Some(shared) } else { None };
        loaded
    }

    async fn load(&self, store: &Store, fleet: &FleetName) -> Result<Account, CaError> {
        let local = |error: anyhow::Error| CaError::new(ErrorKind::Unavailable, &format!("{error:#}"));
        let name = self.secret_name(fleet);
        let builder = Account::builder_with_http(Box::new(self.transport.clone()));
        let entry = store.get(&name).await.map_err(local)?;
        let mut data = entry.data.clone();
        let contact = Vec::from_iter(self.contact.iter().map(String::as_str));
        data.insert(CONTACT.to_owned(), SecretBytes::new(contact.join(",").into_bytes()));
        let stored = data.get(CREDENTIALS).map(|json| serde_json::from_slice::<AccountCredentials>(json.as_slice()));
        if let Some(Ok(credentials)) = stored {
            let account = builder.from_credentials(credentials).await?;
            if data != entry.data {
                let updated = account.update_contacts(&contact).await.map_err(|error| CaError::from(error).message);
                match updated {
                    // If this fails, the next leader repeats the update.
                    Ok(()) => drop(store.set(&name, &entry, Some(data)).await),
                    Err(error) => tracing::warn!(%fleet, error, "failed to update the contact of the ACME account"),
                }
            }
            return Ok(account);
        }
        // A registration is limited, and may use up the external account key, so first find out if it can be stored.
        let entry = store.set(&name, &entry, Some(data.clone())).await.map_err(local)?;
        let new = NewAccount { contact: &contact, terms_of_service_agreed: true, only_return_existing: false };
        let (account, credentials) = builder.create(&new, self.directory.clone(), self.external.as_ref()).await?;
        let json = serde_json::to_vec(&credentials).map_err(|error| local(error.into()))?;
        data.insert(CREDENTIALS.to_owned(), SecretBytes::new(json));
        store.set(&name, &entry, Some(data)).await.map_err(local)?;
        tracing::info!(%fleet, account = config::text::sanitize(account.id(), 200), "ACME account registered");
        Ok(account)
    }

    /// Deletes the stored account of a fleet. With `id`, it does so only if that is the loaded account.
    pub(super) async fn delete(&self, store: &Store, fleet: &FleetName, id: Option<&str>) -> anyhow::Result<()> {
        let name = self.secret_name(fleet);
        let slot = self.slot(fleet);
        let mut slot = slot.lock().await;
        if id.is_some_and(|id| !matches!(&*slot, Some(Ok(account)) if account.id() == id)) {
            return Ok(());
        }
        let entry = store.get(&name).await?;
        if entry.exists() {
            store.set(&name, &entry, None).await?;
        }
        *slot = None;
        Ok(())
    }
}
