//! Takes one order from its creation to its certificate (RFC 8555 section 7.4).
//!
//! An attempt may be cancelled at any point. It stores whatever the next one needs before the CA acts on it, and
//! otherwise continues from the CA's own state, so an order yields at most one certificate.

use std::time::Duration;

use anyhow::Context as _;
use config::ChallengeBody;
use instant_acme::{
    Account, AuthorizationState, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType,
    Identifier, NewOrder, Order, OrderStatus, Problem, RetryPolicy,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use status::AcmeState;
use tokio::time::Instant;
use translate::{AcmeChallenge, SecretBytes};
use zeroize::Zeroizing;

use super::context::{Context, Loaded, now};
use super::error::{CaError, ErrorKind};
use super::record::{Certificate, OpenOrder, Record};

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(120));
/// How long proxies may take to acknowledge a challenge before they are named.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// How long an order may stay pending without an error, in retry delays. That is 10 minutes by default.
const VALIDATION_RETRY_DELAYS: i64 = 5;

/// Why an attempt ended without a certificate.
pub(super) enum Fault {
    /// It is stored, with a backoff.
    Ca(CaError),
    /// The store has failed or the record has changed, so it must be read again.
    Local(anyhow::Error),
}

impl From<anyhow::Error> for Fault {
    fn from(error: anyhow::Error) -> Fault {
        Fault::Local(error)
    }
}

impl From<instant_acme::Error> for Fault {
    fn from(error: instant_acme::Error) -> Fault {
        Fault::Ca(error.into())
    }
}

fn fault(kind: ErrorKind, message: &str) -> Fault {
    Fault::Ca(CaError::new(kind, message))
}

fn rejection(problem: &Problem) -> Fault {
    Fault::Ca(CaError { kind: ErrorKind::Rejected, ..CaError::of_problem(problem) })
}

fn challenge_error(authorization: &AuthorizationState) -> Option<Problem> {
    authorization.challenges.iter().find_map(|challenge| challenge.error.clone())
}

impl Record {
    /// Returns the ID by which the CA knows the certificate (RFC 9773 section 4.1).
    pub(super) fn certificate_id(&self) -> Option<CertificateIdentifier<'static>> {
        let leaf = CertificateDer::from_pem_slice(self.certificate.as_ref()?.chain.as_slice()).ok()?;
        CertificateIdentifier::try_from(&leaf).ok().map(CertificateIdentifier::into_owned)
    }
}

/// One attempt to complete the order of a host.
pub(super) struct Attempt<'a> {
    pub(super) context: &'a Context,
    pub(super) account: &'a Account,
    pub(super) loaded: &'a mut Loaded,
}

impl Attempt<'_> {
    /// Resumes the open order or places one, and returns its certificate.
    pub(super) async fn run(&mut self) -> Result<Certificate, Fault> {
        let record = &self.loaded.record;
        let (mut order, key) = match record.state.order.clone().zip(record.order_key.clone()) {
            Some((open, key)) => (self.account.order(open.url).await?, key),
            None => self.place().await?,
        };
        if order.state().status == OrderStatus::Pending {
            self.authorize(&mut order).await?;
            let polled = order.poll_ready(&POLLING).await;
            if matches!(polled, Err(instant_acme::Error::Timeout(_))) {
                return Err(self.unfinished_validation(&mut order).await);
            }
            check(&mut order, polled).await?;
        }
        if order.state().status == OrderStatus::Ready {
            let unusable = |_| fault(ErrorKind::Rejected, "the stored key of the order is damaged");
            let request = signing_request(&self.loaded.record, &key).map_err(unusable)?;
            self.context.check_term()?;
            order.finalize_csr(request.der()).await?;
        }
        let downloaded = match order.state().status {
            OrderStatus::Processing => order.poll_certificate(&POLLING).await.map(Some),
            _ => order.certificate().await,
        };
        let chain = SecretBytes::new(check(&mut order, downloaded).await?.unwrap_or_default().into_bytes());
        // The order is kept: another download may succeed, whereas another order is another certificate.
        let unusable =
            |why: &str| fault(ErrorKind::Unavailable, &format!("the CA sent an unusable certificate: {why}"));
        match Certificate::new(&self.loaded.record.host, chain, key) {
            Ok(certificate) if certificate.leaf.not_after > now() => Ok(certificate),
            Ok(_) => Err(unusable("it has expired")),
            Err(why) => Err(unusable(&why)),
        }
    }

    async fn place(&mut self) -> Result<(Order, SecretBytes), Fault> {
        let key = Zeroizing::new(
            rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).context("failed to generate a key")?,
        );
        let key = SecretBytes::new(key.serialize_pem().into_bytes());
        // If the store is not writable, every retry would otherwise leave an order behind.
        self.context.save(self.loaded).await?;
        let record = &mut self.loaded.record;
        let identifiers = [Identifier::Dns(record.host.host.to_string())];
        let has_window =
            record.state.renew_at.is_some() && record.state.issued_by.as_ref() == Some(&record.state.directory);
        let replaced = if has_window { record.certificate_id() } else { None };
        let replacement = match replaced {
            Some(id) => {
                Some(self.account.new_order(&NewOrder::new(&identifiers).replaces(id)).await.map_err(CaError::from))
            }
            None => None,
        };
        let order = match replacement {
            Some(Ok(order)) => order,
            Some(Err(error))
                if error.retry_after.is_some() || error.kind == ErrorKind::RateLimited || error.is("badNonce") =>
            {
                return Err(Fault::Ca(error));
            }
            // The CA may refuse `replaces`, for example after an abandoned order (RFC 9773 section 5).
            _ => self.account.new_order(&NewOrder::new(&identifiers)).await?,
        };
        if order.url().len() > 2_048 {
            return Err(fault(ErrorKind::Rejected, "the CA sent an order URL of more than 2048 bytes"));
        }
        record.state.order = Some(OpenOrder { url: order.url().to_owned(), created_at: now(), challenge: None });
        record.order_key = Some(key.clone());
        self.context.save(self.loaded).await?;
        Ok((order, key))
    }

    /// Publishes the challenge, waits for the proxies and asks for validation, as far as that is still to be done.
    async fn authorize(&mut self, order: &mut Order) -> Result<(), Fault> {
        let mut authorizations = order.authorizations();
        // An order for one name has one authorization.
        let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(()) };
        if authorization.status != AuthorizationStatus::Pending {
            return Ok(());
        }
        let no_challenge = || fault(ErrorKind::Rejected, "the CA offers no HTTP-01 challenge for this host");
        let mut offered = authorization.challenge(ChallengeType::Http01).ok_or_else(no_challenge)?;
        let body = ChallengeBody { key_authorization: offered.key_authorization().as_str().to_owned() };
        body.check(&offered.token)
            .map_err(|_| fault(ErrorKind::Unavailable, "the CA sent an invalid challenge token"))?;
        let host = self.loaded.record.host.clone();
        let token = offered.token.clone();
        let challenge = AcmeChallenge { host, token, key_authorization: body.key_authorization };
        if let Some(open) = &mut self.loaded.record.state.order
            && open.challenge.as_ref() != Some(&challenge)
        {
            open.challenge = Some(challenge.clone());
            self.context.save(self.loaded).await?;
        }
        if offered.status == ChallengeStatus::Pending {
            self.wait_for_proxies(&challenge).await?;
            self.context.check_term()?;
            offered.set_ready().await?;
        }
        Ok(())
    }

    /// Decides about an order that is still pending after polling.
    ///
    /// A CA may retry a failed validation for a day, and keep the challenge `processing` meanwhile (RFC 8555 section
    /// 8.2). Its `Retry-After` is then the time of its own next try, and no reason to delay a new order.
    async fn unfinished_validation(&self, order: &mut Order) -> Fault {
        let record = &self.loaded.record;
        let mut authorizations = order.authorizations();
        let mut authorization = authorizations.next().await.and_then(Result::ok);
        let problem = authorization.as_deref().and_then(challenge_error);

        let deadline = now() - self.context.settings.retry_delay * VALIDATION_RETRY_DELAYS;
        let is_overdue = record.state.order.as_ref().is_some_and(|open| open.created_at < deadline);
        if problem.is_none() && !is_overdue {
            return fault(ErrorKind::Unavailable, "the CA is still validating the host");
        }

        // The next order could otherwise get the same authorization. Not every CA supports this.
        if let Some(authorization) = &mut authorization
            && let Err(error) = authorization.deactivate().await
        {
            tracing::debug!(host = %record.host.host, %error, "failed to deactivate an authorization");
        }

        if let Some(problem) = problem {
            return rejection(&problem);
        }
        let message = format!(
            "the CA has not finished the validation and gives no reason; check that the DNS records of {} point to \
             the fleet, and that the CA can reach its port 80",
            record.host.host
        );
        fault(ErrorKind::Rejected, &message)
    }

    /// Waits until all ready proxies, at least one, serve the challenge. The CA may reach any of them.
    async fn wait_for_proxies(&self, AcmeChallenge { host, token, .. }: &AcmeChallenge) -> anyhow::Result<()> {
        let Attempt { context, loaded, .. } = self;
        let began = Instant::now();
        let fleets = &context.view.fleets;
        let report = &context.view.report;
        let id = host.challenge_id(token);
        let mut is_stalled = false;
        loop {
            let now_us = report.now_us();
            let why = report.read(|report| report.challenge_obstacle(&host.fleet, &id, fleets, now_us));
            let Some(why) = why else { break };
            if began.elapsed() >= STALLED_AFTER {
                let is_published = fleets.generation_of(&host.fleet, &id).is_some();
                anyhow::ensure!(is_published, "the stored challenge has not reached the configuration");
                is_stalled = true;
                let message = format!("validation waits until all ready proxies serve the challenge: {why}");
                context.report(&loaded.record, AcmeState::Stalled, message);
            }
            // Polling costs less than waking every waiting host for every ACK.
            tokio::time::sleep((began.elapsed() / 4).clamp(Duration::from_millis(20), Duration::from_secs(2))).await;
        }
        if is_stalled {
            context.report(&loaded.record, AcmeState::Ordering, "the CA is validating the host".to_owned());
        }
        Ok(())
    }
}

fn signing_request(record: &Record, key: &SecretBytes) -> Result<rcgen::CertificateSigningRequest, rcgen::Error> {
    let key = Zeroizing::new(rcgen::KeyPair::from_pem(&String::from_utf8_lossy(key.as_slice()))?);
    let mut params = rcgen::CertificateParams::new([record.host.host.to_string()])?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.serialize_request(&*key)
}

/// Returns `result` unless the order has failed. The cause of a failed validation is in the challenge.
async fn check<T>(order: &mut Order, result: Result<T, instant_acme::Error>) -> Result<T, Fault> {
    if order.state().status != OrderStatus::Invalid {
        return Ok(result?);
    }
    let of_order = order.state().error.clone();
    let mut authorizations = order.authorizations();
    let authorization = authorizations.next().await.and_then(Result::ok);
    let of_challenge = authorization.as_deref().and_then(challenge_error);
    Err(match of_challenge.or(of_order) {
        Some(problem) => rejection(&problem),
        None => fault(ErrorKind::Rejected, "the order has expired or is invalid, and the CA gives no reason"),
    })
}
