//! Runs the steps of one host for as long as its request is unchanged.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use status::AcmeState;
use tokio::sync::watch;
use translate::{AcmeHost, CertificateRequest, Object};

use super::context::{Context, Loaded, now};
use super::error::{CaError, ErrorKind};
use super::order::{Attempt, Fault};
use super::record::{Certificate, Data, Record};
use super::schedule::{Demand, Step, format_time, seconds};

/// How often to check whether updates are still paused.
const PAUSED_INTERVAL: Duration = Duration::from_secs(2);
/// The longest sleep, in seconds. The monotonic clock does not follow changes of the wall clock.
const SLEEP_MAX: i64 = 600;
/// How often an attempt is repeated at once because the CA rejected several nonces in a row.
const NONCE_RETRIES: usize = 3;

/// Returns the data of a watched Secret.
pub(super) fn data_of(secret: Option<&Object>) -> Option<&Data> {
    match secret? {
        Object::Secret(secret) => Some(&secret.data),
        _ => None,
    }
}

/// The task of one host.
pub(super) struct HostTask {
    context: Arc<Context>,
    host: AcmeHost,
    demand: Demand,
}

impl HostTask {
    pub(super) fn new(context: Arc<Context>, host: AcmeHost, request: Option<&CertificateRequest>) -> HostTask {
        let demand = match request.map(|request| (request, context.policy.check(&host.namespace, &host.host))) {
            None => Demand::Unused,
            Some((_, Err(why))) => Demand::Denied(why),
            Some((request, Ok(()))) => {
                let wait = if request.awaits_secret { context.settings.secret_wait } else { 0 };
                Demand::Requested { not_before: now() + wait }
            }
        };
        HostTask { context, host, demand }
    }

    /// `secret` is the host's Secret as translation sees it. The store is read only when a step is due.
    pub(super) async fn run(mut self, mut secret: watch::Receiver<Option<Arc<Object>>>) {
        let mut failures = 0;
        loop {
            if let Demand::Requested { not_before } = &mut self.demand {
                // The clock may have been set back.
                *not_before = (*not_before).min(now() + self.context.settings.secret_wait);
            }
            let watched = secret.borrow_and_update().clone();
            let data = data_of(watched.as_deref());
            let record = Record::decode(&self.host, data.unwrap_or(&Data::new()));
            // After a step, the watch may still deliver an older version. That one is due too, and so gets read again.
            let until = match self.context.settings.next(&record, data.is_some(), &self.demand, now()) {
                Step::Wait(until) => self.wait(&record, until),
                _ => match self.advance().await {
                    Ok(until) => {
                        failures = 0;
                        until
                    }
                    Err(error) => {
                        // One failure is usually a conflict with the previous task or leader.
                        if failures > 0 {
                            self.context.report(&record, AcmeState::Failed, format!("{error:#}; retrying"));
                        }
                        tokio::time::sleep(Duration::from_secs(1 << failures)).await;
                        failures = (failures + 1).min(6);
                        continue;
                    }
                },
            };
            let timer = until.map(|until| Duration::from_secs((until - now()).clamp(0, SLEEP_MAX).unsigned_abs()));
            tokio::select! {
                changed = secret.changed() => if changed.is_err() { return },
                Some(()) = OptionFuture::from(timer.map(tokio::time::sleep)) => {}
            }
        }
    }

    fn wait(&self, record: &Record, until: Option<i64>) -> Option<i64> {
        if let Some((state, message)) = self.context.settings.describe(record, &self.demand) {
            self.context.report(record, state, message);
        }
        until
    }

    /// Runs all steps that are due, and returns when the next one is.
    async fn advance(&self) -> anyhow::Result<Option<i64>> {
        let context = &*self.context;
        let mut loaded = context.load(&self.host).await?;
        loop {
            context.check_term()?;
            match context.settings.next(&loaded.record, loaded.entry.exists(), &self.demand, now()) {
                Step::Wait(until) => return Ok(self.wait(&loaded.record, until)),
                Step::Save(state) => loaded.record.state = *state,
                Step::CheckRenewal => self.check_renewal(&mut loaded.record).await,
                // While deletions are paused, it is unknown who owns a host.
                Step::Order | Step::Delete if context.is_paused() => {
                    let message = "nothing is ordered while updates are paused; see `scalwsctl status`".to_owned();
                    let state =
                        if loaded.record.certificate.is_some() { AcmeState::Stalled } else { AcmeState::Waiting };
                    context.report(&loaded.record, state, message);
                    while context.is_paused() {
                        tokio::time::sleep(PAUSED_INTERVAL).await;
                    }
                    return Ok(Some(now()));
                }
                Step::Order => {
                    if let Some(until) = self.order(&mut loaded).await? {
                        return Ok(Some(until));
                    }
                }
                Step::Delete => return self.delete(&loaded).await.map(|()| None),
            }
            context.save(&mut loaded).await?;
        }
    }

    /// Makes one attempt and records its result, or returns when the namespace's cap allows one.
    async fn order(&self, loaded: &mut Loaded) -> anyhow::Result<Option<i64>> {
        let context = &*self.context;
        let namespace = &self.host.namespace;
        let began = now();
        let is_counted = loaded.record.certificate.is_none() && loaded.record.state.order.is_none();
        if is_counted {
            let (taken, limit) = {
                let mut quota = context.quota.lock();
                (quota.take(namespace, began), quota.limit())
            };
            if let Err(until) = taken {
                let mut message = format!(
                    "namespace {namespace} has reached its cap of {limit} orders per hour; the next is allowed at {}",
                    format_time(until)
                );
                message.extend(
                    loaded.record.state.error.iter().map(|error| format!("; the last attempt failed: {error}")),
                );
                context.report(&loaded.record, AcmeState::Waiting, message);
                return Ok(Some(until));
            }
            loaded.record.state.count_order(began);
        }
        let verb = if loaded.record.certificate.is_some() { "renewing the" } else { "ordering a" };
        context.report(&loaded.record, AcmeState::Ordering, format!("{verb} certificate"));
        let result = self.attempt(loaded).await;
        let is_rejected = matches!(&result, Err(Fault::Ca(error)) if error.kind == ErrorKind::Rejected);
        if is_counted && loaded.record.state.order.is_none() && !is_rejected {
            context.quota.lock().refund(namespace, began);
            loaded.record.state.ordered_at.pop();
        }
        match result {
            Ok(certificate) => {
                context.settings.issue(&mut loaded.record, certificate, now());
                context.metrics.issued.inc();
            }
            Err(Fault::Ca(error)) => {
                context.settings.fail(&mut loaded.record, error, now());
                context.metrics.failed.inc();
            }
            Err(Fault::Local(error)) => return Err(error),
        }
        Ok(None)
    }

    async fn attempt(&self, loaded: &mut Loaded) -> Result<Certificate, Fault> {
        let context = &*self.context;
        let fleet = &self.host.fleet;
        let mut retries = 0..NONCE_RETRIES;
        loop {
            let result = match context.accounts.get(&context.store, fleet).await {
                Ok(account) => {
                    let result = Attempt { context, account: &account, loaded }.run().await;
                    if matches!(&result, Err(Fault::Ca(error)) if error.is_account_gone) {
                        context.accounts.delete(&context.store, fleet, Some(account.id())).await?;
                    }
                    result
                }
                Err(error) => Err(Fault::Ca(error)),
            };
            match result {
                Err(Fault::Ca(error)) if error.is("badNonce") && retries.next().is_some() => {}
                result => return result,
            }
        }
    }

    /// A failure leaves the planned renewal unchanged.
    async fn check_renewal(&self, record: &mut Record) {
        let context = &*self.context;
        let advice = async {
            let Some(id) = record.certificate_id() else { return Ok(None) };
            match context.accounts.get(&context.store, &self.host.fleet).await?.renewal_info(&id).await {
                Err(instant_acme::Error::Unsupported(_)) => Ok(None),
                result => result.map(Some).map_err(CaError::from),
            }
        };
        let (window, after) = match advice.await {
            Ok(Some((info, after))) => {
                let window = info.suggested_window;
                (Some((window.start.unix_timestamp(), window.end.unix_timestamp())), Some(after))
            }
            Ok(None) => (None, Some(Duration::MAX)),
            Err(CaError { message, retry_after, .. }) => {
                tracing::debug!(host = %self.host.host, error = message, "failed to get renewal information");
                (None, retry_after)
            }
        };
        context.settings.advise(record, window, after.map(seconds), now());
    }

    async fn delete(&self, loaded: &Loaded) -> anyhow::Result<()> {
        let context = &*self.context;
        let AcmeHost { fleet, namespace, host } = &self.host;
        // The account of a shared fleet stays, because it may be bound to an external account or named by CAA records.
        if fleet.gateway().is_some() && !context.view.report.read(|report| report.acme().has_requests(fleet)) {
            context.accounts.delete(&context.store, fleet, None).await?;
        }
        context.store.set(&self.host.secret_name(), &loaded.entry, None).await?;
        tracing::info!(%host, namespace, %fleet, "unused ACME certificate deleted");
        Ok(())
    }
}
