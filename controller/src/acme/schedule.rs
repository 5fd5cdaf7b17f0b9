//! Decides the next step for a host from its record: when to order, retry, renew and clean up. Times are Unix seconds.

use k8s_openapi::jiff::Timestamp;
use status::AcmeState;

use super::error::{CaError, ErrorKind};
use super::quota::{SKEW_MAX, is_recent};
use super::record::{Certificate, Record, State};

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
const RETRY_DELAY_MAX: i64 = 4 * HOUR;
/// How much shorter delays are while the CA is unavailable. Those attempts use up no rate limit.
const OUTAGE_DIVISOR: i64 = 24;

/// The CA and the timing, in seconds.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) directory: String,
    pub(super) secret_wait: i64,
    pub(super) retry_delay: i64,
    pub(super) cleanup_after: i64,
}

/// Whether a host should have a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    /// No object asks for it.
    Unused,
    /// The domain policy forbids orders, for this reason.
    Denied(String),
    /// The first order waits until `not_before` for a Secret.
    Requested { not_before: i64 },
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing until this time, or until the record changes.
    Wait(Option<i64>),
    Save(Box<State>),
    /// Place an order, or resume the open one.
    Order,
    /// Ask the CA for the renewal window.
    CheckRenewal,
    Delete,
}

impl Settings {
    /// Returns the next step. `is_stored` is whether the record exists in the store.
    pub(super) fn next(&self, record: &Record, is_stored: bool, demand: &Demand, now: i64) -> Step {
        let state = &record.state;
        let updated = self.updated(&record.state, demand, now);
        if is_stored && updated != *state {
            return Step::Save(Box::new(updated));
        }
        let at = |time: i64, step| if time <= now { step } else { Step::Wait(Some(time)) };
        let renew_at = self.renewal_time(record);
        match demand {
            Demand::Unused => state.unused_since.map_or(Step::Wait(None), |since| {
                let grace = if renew_at.is_some() { self.cleanup_after } else { self.cleanup_after.min(DAY) };
                at(since.saturating_add(grace), Step::Delete)
            }),
            Demand::Denied(_) => Step::Wait(renew_at.filter(|time| *time > now)),
            Demand::Requested { .. } if state.order.is_some() => at(state.retry_at, Step::Order),
            Demand::Requested { not_before } => match renew_at {
                Some(time) if now < time && state.check_at < time => at(state.check_at, Step::CheckRenewal),
                time => at(time.unwrap_or(*not_before).max(state.retry_at), Step::Order),
            },
        }
    }

    /// Returns the state after the changes that need no request to the CA.
    fn updated(&self, state: &State, demand: &Demand, now: i64) -> State {
        let mut new = state.clone();
        if new.directory != self.directory {
            new = State { directory: self.directory.clone(), ..without_attempts(new) };
        }
        // A clock that was ahead must not postpone anything until that date.
        if new.saved_at > now + SKEW_MAX {
            let issued_at = new.issued_at.min(now);
            new = State {
                saved_at: now,
                retry_at: now,
                check_at: now,
                issued_at,
                unused_since: None,
                error: None,
                ..new
            };
            new.order.iter_mut().for_each(|order| order.created_at = now);
        }
        new.unused_since = (*demand == Demand::Unused).then(|| new.unused_since.unwrap_or(now));
        // The order stays, so that an object that comes back does not cause another.
        if !matches!(demand, Demand::Requested { .. })
            && let Some(order) = new.order.as_mut()
        {
            order.challenge = None;
        }
        new
    }

    /// Returns when the certificate is due for renewal, or `None` if there is none.
    pub(super) fn renewal_time(&self, record: &Record) -> Option<i64> {
        let leaf = &record.certificate.as_ref()?.leaf;
        let state = &record.state;
        if state.issued_by.as_ref().is_some_and(|directory| *directory != self.directory) {
            return Some(state.issued_at);
        }
        let lifetime = leaf.not_after - leaf.not_before;
        let by_lifetime = || leaf.not_after - lifetime / 3 - jitter(record, lifetime / 30);
        // A wrong window must neither let the certificate expire nor cause a stream of renewals.
        let earliest = state.issued_at.saturating_add((lifetime / 3).clamp(2, HOUR));
        Some(state.renew_at.unwrap_or_else(by_lifetime).min(leaf.not_after - lifetime / 5).max(earliest))
    }

    /// Returns whether renewal is due and has failed or cannot be attempted.
    pub(super) fn is_renewal_failing(&self, record: &Record, is_blocked: bool, now: i64) -> bool {
        (is_blocked || record.state.error.is_some()) && self.renewal_time(record).is_some_and(|time| time <= now)
    }

    /// Records a failed attempt and schedules the next. The certificate is kept.
    pub(super) fn fail(&self, record: &mut Record, error: CaError, now: i64) {
        let (count, divisor) = match error.kind {
            ErrorKind::Unavailable => (record.state.outages, OUTAGE_DIVISOR),
            ErrorKind::RateLimited | ErrorKind::Rejected => (record.state.failures, 1),
        };
        let delay = ((self.retry_delay << count.min(16)).min(RETRY_DELAY_MAX.max(self.retry_delay)) / divisor).max(1);
        let asked = error.retry_after.map_or(0, |after| seconds(after) + 1);
        let retry_at = now + delay.max(asked) + jitter(record, delay / 4);
        let state = &mut record.state;
        match error.kind {
            ErrorKind::Unavailable => state.outages = count.saturating_add(1),
            _ => (state.failures, state.outages) = (count.saturating_add(1), 0),
        }
        // Some failures of an order look like an outage, so no order is retried forever.
        state.order.take_if(|order| error.kind == ErrorKind::Rejected || order.created_at < now - DAY);
        state.directory = self.directory.clone();
        state.retry_at = retry_at;
        state.error = Some(error.message);
    }

    /// Records a new certificate.
    pub(super) fn issue(&self, record: &mut Record, certificate: Certificate, now: i64) {
        let issued_by = Some(self.directory.clone());
        let state = without_attempts(record.state.clone());
        record.state = State { issued_by, issued_at: now, renew_at: None, check_at: now, ..state };
        record.certificate = Some(certificate);
    }

    /// Records the CA's renewal window, if it sent one, and when to ask again (RFC 9773 sections 4.2 and 4.3).
    pub(super) fn advise(&self, record: &mut Record, window: Option<(i64, i64)>, after: Option<i64>, now: i64) {
        // The same window always yields the same time.
        if let Some((start, end)) = window.filter(|(start, end)| start < end) {
            record.state.renew_at = Some(start + jitter(record, end - start));
        }
        record.state.check_at = now + after.unwrap_or(self.retry_delay * 30).max(self.retry_delay / 2).clamp(1, DAY);
    }

    /// Describes a host that is waiting, or `None` if nobody asks for it.
    pub(super) fn describe(&self, record: &Record, demand: &Demand) -> Option<(AcmeState, String)> {
        let expiry = record.certificate.as_ref().map(|certificate| format_time(certificate.leaf.not_after));
        let current = expiry.as_ref().map(|time| format!("; the current certificate expires at {time}"));
        let state = &record.state;
        let current = current.unwrap_or_default();
        Some(match (demand, &state.error, expiry.zip(self.renewal_time(record))) {
            (Demand::Unused, ..) => return None,
            (Demand::Denied(why), ..) => (AcmeState::Denied, format!("{why}{current}")),
            (_, Some(error), _) => {
                (AcmeState::Failed, format!("{error}; the next attempt is at {}{current}", format_time(state.retry_at)))
            }
            (.., Some((expiry, renewal))) => {
                let renewal = format_time(renewal);
                (AcmeState::Issued, format!("the certificate expires at {expiry}; renewal is planned for {renewal}"))
            }
            (Demand::Requested { not_before }, ..) => {
                let time = format_time(*not_before);
                (AcmeState::Waiting, format!("a certificate is ordered at {time} unless its Secret is created first"))
            }
        })
    }
}

fn without_attempts(state: State) -> State {
    State { order: None, failures: 0, outages: 0, retry_at: 0, error: None, ..state }
}

impl State {
    /// Counts an order against the namespace's cap.
    pub(super) fn count_order(&mut self, now: i64) {
        self.ordered_at.retain(|time| is_recent(*time, now));
        self.ordered_at.push(now);
    }
}

/// Returns a number from 0 to below `range` that is spread evenly over hosts and is the same on every replica.
fn jitter(record: &Record, range: i64) -> i64 {
    let mut bytes = [0; 8];
    blake3::Hasher::new().update(record.host.secret_name().as_bytes()).finalize_xof().fill(&mut bytes);
    i64::from_le_bytes(bytes).rem_euclid(range.max(1))
}

pub(super) fn seconds(duration: std::time::Duration) -> i64 {
    i64::from(u32::try_from(duration.as_secs()).unwrap_or(u32::MAX))
}

pub(super) fn format_time(time: i64) -> String {
    format!("{:.0}", Timestamp::from_second(time).unwrap_or(Timestamp::MAX))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use translate::{AcmeChallenge, AcmeHost, FleetName, SecretBytes};

    use super::super::record::{Data, OpenOrder};
    use super::*;

    const REQUESTED: Demand = Demand::Requested { not_before: 0 };

    fn settings() -> Settings {
        Settings { directory: "https://ca/".to_owned(), secret_wait: 60, retry_delay: 120, cleanup_after: 7 * DAY }
    }

    fn empty(host: &str) -> Record {
        let host = AcmeHost { fleet: FleetName::new("a", "b"), namespace: "c".to_owned(), host: host.parse().unwrap() };
        let mut record = Record::decode(&host, &Data::new());
        record.state.directory = settings().directory;
        record
    }

    /// Returns a record with a certificate that is valid from 0 to `lifetime`.
    fn issued(host: &str, lifetime: i64) -> Record {
        let (mut record, pair) = (empty(host), rcgen::generate_simple_self_signed([host.to_owned()]).unwrap());
        let [chain, key] = [pair.cert.pem(), pair.signing_key.serialize_pem()].map(|pem| SecretBytes::new(pem.into()));
        let mut certificate = Certificate::new(&record.host, chain, key).unwrap();
        (certificate.leaf.not_before, certificate.leaf.not_after) = (0, lifetime);
        settings().issue(&mut record, certificate, 0);
        record
    }

    fn open_order(record: &mut Record) {
        let (host, token, key_authorization) = (record.host.clone(), "t".to_owned(), "t.k".to_owned());
        let challenge = Some(AcmeChallenge { host, token, key_authorization });
        record.state.order = Some(OpenOrder { url: "https://ca/1".to_owned(), created_at: 0, challenge });
    }

    fn save(settings: &Settings, record: &mut Record, demand: &Demand, now: i64) {
        let Step::Save(state) = settings.next(record, true, demand, now) else { panic!("nothing to save") };
        record.state = *state;
    }

    #[test]
    fn a_named_secret_is_awaited_only_before_the_first_order() {
        let (demand, mut record) = (Demand::Requested { not_before: 60 }, empty("h.test"));
        assert_eq!(settings().next(&record, false, &demand, 59), Step::Wait(Some(60)));
        assert_eq!(settings().next(&record, false, &demand, 60), Step::Order);
        open_order(&mut record);
        assert_eq!(settings().next(&record, true, &demand, 0), Step::Order, "a new leader resumes at once");
    }

    #[test]
    fn without_a_window_renewals_spread_just_before_two_thirds_of_the_lifetime() {
        let times: Vec<_> = (0..20).map(|n| settings().renewal_time(&issued(&format!("{n}.test"), 90 * DAY))).collect();
        assert!(times.iter().all(|time| (57 * DAY..=60 * DAY).contains(&time.unwrap())), "{times:?}");
        assert!(times.iter().max().unwrap().unwrap() - times.iter().min().unwrap().unwrap() > DAY, "{times:?}");
    }

    #[test]
    fn renewal_follows_the_window_within_safe_bounds() {
        let (settings, mut record) = (settings(), issued("h.test", 90 * DAY));
        assert_eq!(settings.next(&record, true, &REQUESTED, 0), Step::CheckRenewal);
        for (window, wanted) in [
            ((10 * DAY, 11 * DAY), 10 * DAY..11 * DAY),
            ((5 * DAY, DAY), 10 * DAY..11 * DAY),
            ((70 * DAY, 71 * DAY), 70 * DAY..71 * DAY),
            ((100 * DAY, 101 * DAY), 72 * DAY..72 * DAY + 1),
            ((-DAY, 0), HOUR..HOUR + 1),
        ] {
            settings.advise(&mut record, Some(window), Some(0), 0);
            assert!(wanted.contains(&settings.renewal_time(&record).unwrap()), "{window:?}");
            assert_eq!(settings.next(&record, true, &REQUESTED, 1), Step::Wait(Some(60)), "polling is limited");
        }
        assert_eq!(settings.next(&record, true, &REQUESTED, HOUR), Step::Order);
    }

    #[test]
    fn rejections_stay_within_five_attempts_an_hour_and_keep_the_certificate() {
        let (settings, mut record) = (settings(), issued("h.test", 90 * DAY));
        let (certificate, mut attempts) = (record.certificate.clone(), vec![80 * DAY]);
        for index in 0..40 {
            open_order(&mut record);
            settings.fail(&mut record, CaError::new(ErrorKind::Rejected, "no"), attempts[index]);
            let Step::Wait(Some(next)) = settings.next(&record, true, &REQUESTED, attempts[index]) else { panic!() };
            attempts.push(next);
            assert!(record.state.order.is_none() && settings.is_renewal_failing(&record, false, next));
        }
        assert!(attempts[5] - attempts[0] > HOUR, "{attempts:?}");
        assert!(attempts.windows(2).all(|pair| pair[1] - pair[0] <= 5 * HOUR), "{attempts:?}");
        assert_eq!(record.certificate, certificate);
    }

    #[test]
    fn an_outage_keeps_the_order_for_a_day_and_retry_after_is_honored() {
        let (settings, mut record) = (settings(), empty("h.test"));
        open_order(&mut record);
        let error = CaError::new(ErrorKind::Unavailable, "down");
        settings.fail(&mut record, error.clone(), 0);
        assert_eq!((record.state.retry_at, record.state.order.is_some()), (5, true));
        settings.fail(&mut record, CaError { retry_after: Some(Duration::from_secs(9_000)), ..error.clone() }, 5);
        assert!(record.state.retry_at > 9_005);
        assert_eq!(Record::decode(&record.host, &record.encode().unwrap()), record, "it survives a restart");
        settings.fail(&mut record, error, DAY + 1);
        assert!(record.state.order.is_none());
    }

    #[test]
    fn an_unused_record_loses_its_challenge_at_once_and_is_deleted_after_the_grace_period() {
        let (settings, mut record) = (settings(), issued("h.test", 90 * DAY));
        open_order(&mut record);
        save(&settings, &mut record, &Demand::Unused, 100);
        assert!(record.state.order.as_ref().is_some_and(|order| order.challenge.is_none()));
        assert_eq!(settings.next(&record, true, &Demand::Unused, 200), Step::Wait(Some(100 + 7 * DAY)));
        assert_eq!(settings.next(&record, true, &Demand::Unused, 100 + 7 * DAY), Step::Delete);
        save(&settings, &mut record, &REQUESTED, 300);
        assert_eq!(record.state.unused_since, None);
    }

    #[test]
    fn times_from_a_clock_that_was_ahead_do_not_postpone_renewal() {
        let (settings, mut record) = (settings(), issued("h.test", 90 * DAY));
        settings.fail(&mut record, CaError::new(ErrorKind::Rejected, "no"), 100 * DAY);
        (record.state.saved_at, record.state.issued_at, record.state.check_at) = (100 * DAY, 100 * DAY, 101 * DAY);
        save(&settings, &mut record, &REQUESTED, DAY);
        assert_eq!(settings.next(&record, true, &REQUESTED, DAY), Step::CheckRenewal);
        assert_eq!(settings.next(&record, true, &REQUESTED, 60 * DAY), Step::Order);
    }

    #[test]
    fn a_denied_host_is_neither_renewed_nor_deleted() {
        let (denied, record) = (Demand::Denied(String::new()), issued("h.test", 90 * DAY));
        assert_eq!(settings().next(&record, true, &denied, 100 * DAY), Step::Wait(None));
        assert_eq!(settings().next(&empty("h.test"), false, &denied, 0), Step::Wait(None));
    }

    #[test]
    fn another_directory_replaces_the_certificate_without_the_old_backoff() {
        let mut record = issued("h.test", 90 * DAY);
        settings().fail(&mut record, CaError::new(ErrorKind::Rejected, "no"), 10);
        open_order(&mut record);
        let production = Settings { directory: "https://other/".to_owned(), ..settings() };
        save(&production, &mut record, &REQUESTED, 11);
        assert!(record.state.order.is_none() && record.certificate.is_some());
        assert_eq!(production.next(&record, true, &REQUESTED, 11), Step::Order);
    }
}
