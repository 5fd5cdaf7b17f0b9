//! Keeps the CA in a Secret that the first replica creates, all replicas poll and the leader rotates.

mod bundle;
mod contents;
pub(crate) mod metrics;
mod rotation;
pub(crate) mod server_certificate;
pub(crate) mod service_certificate;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use arc_swap::ArcSwap;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::PostParams;
use kube::{Api, Client};
use pki::Ca;
use pki::ca_dir::CERTIFICATE;
use push::server_session::Role;
use tokio::sync::watch;

pub use rotation::{Lifetimes, RotationState, Step, may_sign, plan};

use crate::fleets::declared::Declared;
use crate::leader::election::Term;
use crate::report::SharedReport;
use crate::source::api_server::Named;
use bundle::BundlePublisher;
use contents::Contents;

/// Much shorter than a rotation step.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);
const MAX_FOLLOWER_INTERVAL: Duration = Duration::from_secs(30);
const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout per request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Attempts to read or create the Secret while racing with other replicas.
const TRIES: usize = 5;

/// The location and lifetimes of the CA.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The CA Secret.
    pub secret: Named,
    /// The ConfigMap in which to publish the CA bundle, if any.
    pub config_map: Option<Named>,
    /// The certificate lifetimes.
    pub lifetimes: Lifetimes,
}

impl Settings {
    /// Validates the lifetimes.
    ///
    /// # Errors
    /// Fails if a CA could expire before its rotation completes.
    pub fn check(&self) -> anyhow::Result<()> {
        let Lifetimes { ca, certificate } = self.lifetimes;
        if certificate * 8 > ca {
            bail!(
                "--certificate-lifetime {certificate:?} must be at most an eighth of --ca-lifetime {ca:?} to leave \
                 time for CA rotation"
            );
        }
        Ok(())
    }
}

/// The time at which the cached CA was last known to be current.
#[derive(Debug)]
pub(crate) struct LastSync {
    at: ArcSwap<SystemTime>,
    lifetimes: Lifetimes,
}

impl LastSync {
    pub(crate) fn new(at: SystemTime, lifetimes: Lifetimes) -> LastSync {
        LastSync { at: ArcSwap::from_pointee(at), lifetimes }
    }

    /// Returns whether the cached CA is recent enough to sign with.
    pub(crate) fn may_sign(&self) -> bool {
        may_sign(SystemTime::now(), **self.at.load(), self.lifetimes)
    }

    fn touch(&self) {
        self.at.store(Arc::new(SystemTime::now()));
    }
}

/// Syncs the active CA with its Secret.
pub struct CaSync {
    client: Client,
    settings: Settings,
    contents: Contents,
    ca: Arc<ArcSwap<Ca>>,
    last_sync: Arc<LastSync>,
    /// The CA bundle in PEM format, once this replica has synced it as the leader.
    bundle: watch::Sender<Option<Arc<str>>>,
    /// The last error that was logged.
    reported: Option<String>,
}

impl CaSync {
    /// Reads the CA from the Secret, which it creates if it is missing.
    pub(crate) async fn open(client: Client, settings: Settings) -> anyhow::Result<CaSync> {
        settings.check()?;
        let Named { namespace, name } = settings.secret.clone();
        let what = || format!("--ca-secret {namespace}/{name}");
        let api: Api<Secret> = Api::namespaced(client.clone(), &namespace);
        for tries_left in (0..TRIES).rev() {
            let contents = match with_timeout(api.get_opt(&name)).await.with_context(what)? {
                Some(mut secret) => Contents::read(&mut secret).with_context(|| {
                    format!(
                        "{}: fix the Secret, or stop all controllers and delete it and the CA bundle ConfigMap to get \
                         a new CA and re-enroll all agents",
                        what()
                    )
                })?,
                // The Secret may just have been deleted. Give the leader time to restore the CA that agents trust.
                None if tries_left > 0 && bundle_exists(&client, &settings).await => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
                None => {
                    let contents = Contents::generate(SystemTime::now(), settings.lifetimes.ca).with_context(what)?;
                    let secret = contents.secret(&namespace, &name);
                    match with_timeout(api.create(&PostParams::default(), &secret)).await {
                        Ok(_) => tracing::info!(secret = %format_args!("{namespace}/{name}"), "created a new CA"),
                        // Another replica created it first.
                        Err(error) if is_conflict(&error) => continue,
                        Err(error) => return Err(error).with_context(what),
                    }
                    contents
                }
            };
            let ca = contents.ca().with_context(what)?.with_lifetime(settings.lifetimes.certificate);
            let ca = Arc::new(ArcSwap::from_pointee(ca));
            let last_sync = Arc::new(LastSync::new(SystemTime::now(), settings.lifetimes));
            let bundle = watch::Sender::new(None);
            return Ok(CaSync { client, settings, contents, ca, last_sync, bundle, reported: None });
        }
        bail!("{}: the Secret is repeatedly created and deleted; find the client that deletes it", what())
    }

    /// Returns a handle that always holds the active CA.
    pub(crate) fn ca(&self) -> Arc<ArcSwap<Ca>> {
        Arc::clone(&self.ca)
    }

    pub(crate) fn last_sync(&self) -> Arc<LastSync> {
        Arc::clone(&self.last_sync)
    }

    /// Subscribes to the CA bundle that may be published.
    pub(crate) fn bundle(&self) -> watch::Receiver<Option<Arc<str>>> {
        self.bundle.subscribe()
    }

    /// Polls the Secret. As leader, also rotates the CA and publishes the bundle. Never returns.
    pub(crate) async fn run(
        mut self,
        mut role: watch::Receiver<Role>,
        term: Arc<Term>,
        mut declared: watch::Receiver<Arc<Declared>>,
        report: Arc<SharedReport>,
        expiry: metrics::ExpiryGauge,
    ) {
        let mut publisher =
            self.settings.config_map.clone().map(|named| BundlePublisher::new(self.client.clone(), named));
        loop {
            let leads = *role.borrow_and_update() == Role::Leading;
            let failure = self.sync(leads).await.err().map(|error| format!("{error:#}"));
            if let Some(error) = failure.as_ref().filter(|error| self.reported.as_ref() != Some(error)) {
                tracing::error!(
                    secret = ?self.settings.secret,
                    error,
                    "failed to sync the CA Secret; keeping the current CA"
                );
            }
            self.reported = failure;
            if let Ok(rotation_state) = self.contents.rotation_state() {
                expiry.set(rotation_state.signer.not_after);
            }
            // Never publish a bundle that may be stale.
            if !leads || self.reported.is_none() {
                let new = leads.then(|| Arc::from(self.contents.bundle_pem()));
                self.bundle.send_if_modified(|old| std::mem::replace(old, new.clone()) != new);
            }
            if leads
                && self.reported.is_none()
                && let Some(publisher) = publisher.as_mut()
            {
                let fleets = Arc::clone(&declared.borrow_and_update());
                let status = publisher.publish(&fleets, self.contents.bundle_pem(), &term).await;
                report.update(|report| report.set_ca_bundles(status));
            }
            // Bounds the request rate when ProxyFleets change constantly.
            tokio::time::sleep(MIN_INTERVAL).await;
            tokio::select! {
                () = tokio::time::sleep(poll_interval(leads, self.settings.lifetimes) - MIN_INTERVAL) => {}
                // A new leader syncs immediately, and the pods of a new fleet are waiting for the bundle.
                changed = role.changed() => if changed.is_err() { std::future::pending().await },
                Ok(()) = declared.changed() => {}
            }
        }
    }

    async fn sync(&mut self, leads: bool) -> anyhow::Result<()> {
        let Named { namespace, name } = self.settings.secret.clone();
        let api: Api<Secret> = Api::namespaced(self.client.clone(), &namespace);
        let found = with_timeout(api.get_opt(&name)).await.context("get failed")?;
        // A missing or invalid Secret cannot be rotated, so a current CA stays current.
        if self.last_sync.may_sign() {
            self.last_sync.touch();
        }
        match found {
            Some(mut secret) => {
                let contents = Contents::read(&mut secret).context("invalid contents")?;
                self.adopt(contents)?;
                self.last_sync.touch();
                if leads {
                    self.step(&api, secret).await?;
                }
            }
            // Restore the active CA. A new one would invalidate every agent certificate.
            None if leads => {
                let made =
                    with_timeout(api.create(&PostParams::default(), &self.contents.secret(&namespace, &name))).await;
                made.context("it was deleted, and create failed")?;
                tracing::warn!(secret = ?self.settings.secret, "recreated the deleted CA Secret from the active CA");
            }
            None => {}
        }
        Ok(())
    }

    async fn step(&mut self, api: &Api<Secret>, mut secret: Secret) -> anyhow::Result<()> {
        let now = SystemTime::now();
        let lifetimes = self.settings.lifetimes;
        let step = plan(now, &self.contents.rotation_state()?, lifetimes);
        let Some(after) = self.contents.after(step, now, lifetimes)? else { return Ok(()) };
        after.write(&mut secret);
        // The resourceVersion from the read turns a concurrent write into a conflict.
        with_timeout(api.replace(&self.settings.secret.name, &PostParams::default(), &secret))
            .await
            .context("update failed")?;
        tracing::info!(secret = ?self.settings.secret, ?step, "advanced the CA rotation");
        self.adopt(after)
    }

    fn adopt(&mut self, contents: Contents) -> anyhow::Result<()> {
        if contents != self.contents {
            let ca = contents.ca()?.with_lifetime(self.settings.lifetimes.certificate);
            self.ca.store(Arc::new(ca));
            self.contents = contents;
        }
        Ok(())
    }
}

/// Returns the interval between reads of the Secret. A follower only has to read it twice in the time for which it
/// [may sign](may_sign).
pub fn poll_interval(leads: bool, lifetimes: Lifetimes) -> Duration {
    if leads {
        return POLL_INTERVAL;
    }
    (lifetimes.certificate / 8).clamp(POLL_INTERVAL, MAX_FOLLOWER_INTERVAL)
}

async fn bundle_exists(client: &Client, settings: &Settings) -> bool {
    let Some(Named { namespace, name }) = &settings.config_map else { return false };
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    let map = with_timeout(api.get_opt(name)).await.ok().flatten();
    map.and_then(|map| map.data).is_some_and(|data| data.contains_key(CERTIFICATE))
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestFailed {
    #[error("the API server did not respond within {TIMEOUT:?}")]
    TimedOut,
    #[error(transparent)]
    Api(#[from] kube::Error),
}

pub(crate) async fn with_timeout<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, RequestFailed> {
    Ok(tokio::time::timeout(TIMEOUT, request).await.map_err(|_| RequestFailed::TimedOut)??)
}

fn is_conflict(error: &RequestFailed) -> bool {
    matches!(error, RequestFailed::Api(kube::Error::Api(status)) if status.code == 409)
}
