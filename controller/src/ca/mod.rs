//! The authority of the controllers in a Secret: made by whoever comes first, followed by all, replaced in time by the leader.

mod contents;
pub(crate) mod metrics;
mod rotation;
pub(crate) mod server_certificate;
mod trust;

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

pub use rotation::{Held, Lifetimes, Step, may_sign, plan};

use crate::fleets::declared::Declared;
use crate::leader::election::Term;
use crate::report::SharedReport;
use crate::source::api_server::Named;
use contents::Contents;
use trust::Trust;

/// How often the Secret is looked at: a new authority is announced for much longer before anything depends on it.
const LOOK: Duration = Duration::from_secs(5);
/// The least time between two looks.
const PAUSE: Duration = Duration::from_millis(500);
/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How often making it is tried while another replica makes it too, or is to make it again.
const TRIES: usize = 5;

/// Where the authority is, and how long things are valid.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The Secret.
    pub secret: Named,
    /// The ConfigMap that has its certificates for everybody to read, here and where other fleets are; none: nobody writes one.
    pub trust: Option<Named>,
    /// How long things are valid.
    pub lifetimes: Lifetimes,
}

impl Settings {
    /// Whether the lifetimes fit together.
    ///
    /// # Errors
    /// When an authority would end before the next one signs everything.
    pub fn check(&self) -> anyhow::Result<()> {
        let Lifetimes { authority, certificate } = self.lifetimes;
        if certificate * 8 > authority {
            bail!(
                "--certificate-lifetime {certificate:?} has to be at most an eighth of --ca-lifetime {authority:?}: an \
                 authority is replaced in half of its life, and each step of that takes as long as a certificate"
            );
        }
        Ok(())
    }
}

/// When we last saw what the Secret holds.
#[derive(Debug)]
pub(crate) struct Seen {
    at: ArcSwap<SystemTime>,
    lifetimes: Lifetimes,
}

impl Seen {
    pub(crate) fn new(at: SystemTime, lifetimes: Lifetimes) -> Seen {
        Seen { at: ArcSwap::from_pointee(at), lifetimes }
    }

    /// Whether that is not too long ago to sign with what we know.
    pub(crate) fn may_sign(&self) -> bool {
        may_sign(SystemTime::now(), **self.at.load(), self.lifetimes)
    }

    fn just_now(&self) {
        self.at.store(Arc::new(SystemTime::now()));
    }
}

/// The authority in the Secret.
pub struct Keeper {
    client: Client,
    settings: Settings,
    contents: Contents,
    authority: Arc<ArcSwap<Ca>>,
    seen: Arc<Seen>,
    /// What is wrong, as it was said last.
    said: Option<String>,
}

impl Keeper {
    /// Reads the authority, or makes it when there is no Secret.
    ///
    /// # Errors
    /// When there is none that can be used, and none can be made.
    pub(crate) async fn open(client: Client, settings: Settings) -> anyhow::Result<Keeper> {
        settings.check()?;
        let Named { namespace, name } = settings.secret.clone();
        let what = || format!("--ca-secret {namespace}/{name}");
        let api: Api<Secret> = Api::namespaced(client.clone(), &namespace);
        for tries_left in (0..TRIES).rev() {
            let contents = match within(api.get_opt(&name)).await.with_context(what)? {
                Some(mut secret) => Contents::read(&mut secret).with_context(|| {
                    format!(
                        "{}: mend the Secret; for a new authority, with which every agent enrolls anew, stop all controllers and \
                         delete it and the ConfigMap of --ca-configmap",
                        what()
                    )
                })?,
                // The Secret may have been deleted a moment ago: then the leader makes it again, with the authority that agents know.
                None if tries_left > 0 && is_trusted_already(&client, &settings).await => {
                    tokio::time::sleep(LOOK).await;
                    continue;
                }
                None => {
                    let contents =
                        Contents::mint(SystemTime::now(), settings.lifetimes.authority).with_context(what)?;
                    let secret = contents.secret(&namespace, &name);
                    match within(api.create(&PostParams::default(), &secret)).await {
                        Ok(_) => tracing::info!(secret = %format_args!("{namespace}/{name}"), "made a new authority"),
                        // Another replica was first: its authority counts.
                        Err(error) if is_conflict(&error) => continue,
                        Err(error) => return Err(error).with_context(what),
                    }
                    contents
                }
            };
            let authority = contents.authority().with_context(what)?.with_lifetime(settings.lifetimes.certificate);
            let authority = Arc::new(ArcSwap::from_pointee(authority));
            let seen = Arc::new(Seen::new(SystemTime::now(), settings.lifetimes));
            return Ok(Keeper { client, settings, contents, authority, seen, said: None });
        }
        bail!("{}: it comes and goes; look who deletes it", what())
    }

    /// The authority, and every later one.
    pub(crate) fn authority(&self) -> Arc<ArcSwap<Ca>> {
        Arc::clone(&self.authority)
    }

    /// Whether the authority is known well enough to sign with it.
    pub(crate) fn seen(&self) -> Arc<Seen> {
        Arc::clone(&self.seen)
    }

    /// Follows the Secret, and while we lead takes care of it and of who has to know. For ever.
    pub(crate) async fn keep(
        mut self,
        mut role: watch::Receiver<Role>,
        term: Arc<Term>,
        mut declared: watch::Receiver<Arc<Declared>>,
        report: Arc<SharedReport>,
        expiry: metrics::ExpiryGauge,
    ) {
        let mut trust = self.settings.trust.clone().map(|named| Trust::new(self.client.clone(), named));
        loop {
            let leads = *role.borrow_and_update() == Role::Leading;
            let trouble = self.look(leads).await.err().map(|error| format!("{error:#}"));
            if let Some(error) = trouble.as_ref().filter(|error| self.said.as_ref() != Some(error)) {
                tracing::error!(secret = ?self.settings.secret, error, "the authority stays as it was");
            }
            self.said = trouble;
            if let Ok(held) = self.contents.held() {
                expiry.set(held.signer.not_after);
            }
            // What is not known to be in force is told nobody.
            if let Some(trust) = trust.as_mut().filter(|_| leads && self.said.is_none()) {
                let fleets = Arc::clone(&declared.borrow_and_update());
                let status = trust.tell(&fleets, self.contents.trust(), &term).await;
                report.update(|report| report.set_ca_bundles(status));
            }
            // Whoever may change a ProxyFleet may do so all the time.
            tokio::time::sleep(PAUSE).await;
            tokio::select! {
                () = tokio::time::sleep(LOOK - PAUSE) => {}
                // A new leader looks at once, and pods of a new fleet wait for what they are to trust.
                changed = role.changed() => if changed.is_err() { std::future::pending().await },
                Ok(()) = declared.changed() => {}
            }
        }
    }

    /// One look, and the step that is due.
    async fn look(&mut self, leads: bool) -> anyhow::Result<()> {
        let Named { namespace, name } = self.settings.secret.clone();
        let api: Api<Secret> = Api::namespaced(self.client.clone(), &namespace);
        let found = within(api.get_opt(&name)).await.context("the Secret cannot be read")?;
        // What is gone or cannot be used is replaced by nobody: who knew the authority in force still does.
        if self.seen.may_sign() {
            self.seen.just_now();
        }
        match found {
            Some(mut secret) => {
                let contents = Contents::read(&mut secret).context("the Secret holds no authority")?;
                self.adopt(contents)?;
                self.seen.just_now();
                if leads {
                    self.step(&api, secret).await?;
                }
            }
            // Whoever deleted it wants it gone, or made a mistake: with a new authority every agent would be a stranger.
            None if leads => {
                let made = within(api.create(&PostParams::default(), &self.contents.secret(&namespace, &name))).await;
                made.context("the Secret is gone and cannot be made again")?;
                tracing::warn!(secret = ?self.settings.secret, "the Secret was gone; made it again with the authority in force");
            }
            None => {}
        }
        Ok(())
    }

    async fn step(&mut self, api: &Api<Secret>, mut secret: Secret) -> anyhow::Result<()> {
        let (now, lifetimes) = (SystemTime::now(), self.settings.lifetimes);
        let step = plan(now, &self.contents.held()?, lifetimes);
        let Some(after) = self.contents.after(step, now, lifetimes)? else { return Ok(()) };
        after.write(&mut secret);
        // The resourceVersion is still the one that was read: somebody else's write in between makes it a conflict.
        within(api.replace(&self.settings.secret.name, &PostParams::default(), &secret))
            .await
            .context("the Secret cannot be written")?;
        tracing::info!(secret = ?self.settings.secret, ?step, "the authority is being replaced");
        self.adopt(after)
    }

    fn adopt(&mut self, contents: Contents) -> anyhow::Result<()> {
        if contents != self.contents {
            let authority = contents.authority()?.with_lifetime(self.settings.lifetimes.certificate);
            self.authority.store(Arc::new(authority));
            self.contents = contents;
        }
        Ok(())
    }
}

/// Whether agents were told to trust an authority already.
async fn is_trusted_already(client: &Client, settings: &Settings) -> bool {
    let Some(Named { namespace, name }) = &settings.trust else { return false };
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), namespace);
    let map = within(api.get_opt(name)).await.ok().flatten();
    map.and_then(|map| map.data).is_some_and(|data| data.contains_key(CERTIFICATE))
}

/// Why a request had no usable answer.
#[derive(Debug, thiserror::Error)]
enum RequestFailed {
    #[error("the API server did not answer within {TIMEOUT:?}")]
    Silent,
    #[error(transparent)]
    Api(#[from] kube::Error),
}

async fn within<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, RequestFailed> {
    Ok(tokio::time::timeout(TIMEOUT, request).await.map_err(|_| RequestFailed::Silent)??)
}

fn is_conflict(error: &RequestFailed) -> bool {
    matches!(error, RequestFailed::Api(kube::Error::Api(status)) if status.code == 409)
}
