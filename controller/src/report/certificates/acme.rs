//! Tracks the hosts that use ACME: who asks for each, its Secret, and the state of its order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{Kind, ListenerName, ResourceId};
use status::{AcmeState, AcmeStatus, Event, EventType, Lagging};
use translate::{CertificateRequest, Change, Draft, FleetName, Object, ObjectId, ObjectKind};

use crate::fleets::Fleets;
use crate::report::Report;
use crate::report::objects::liveness::NotApplied;

/// The reasons of Events. Their messages differ for each attempt, and each is written.
pub(crate) const REASONS: [&str; 5] =
    ["CertificatePending", "CertificateIssued", "CertificateStalled", "CertificateFailed", "CertificateDenied"];

/// The state of a host's order, which only the leader knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) state: AcmeState,
    pub(crate) message: String,
    pub(crate) is_renewal_failing: bool,
    /// False for a certificate that was issued long ago.
    pub(crate) has_event: bool,
}

/// What the ACME driver needs to know about a host.
#[derive(Debug)]
pub(crate) struct HostInputs {
    /// The name of the Secret.
    pub(crate) name: String,
    pub(crate) request: Option<CertificateRequest>,
    pub(crate) secret: Option<Arc<Object>>,
}

#[derive(Clone, Debug, Default)]
struct Host {
    requests: BTreeMap<ObjectId, CertificateRequest>,
    secret: Option<Arc<Object>>,
    progress: Option<Progress>,
}

/// The hosts by the name of their Secret.
#[derive(Clone, Debug, Default)]
pub(crate) struct AcmeHosts {
    /// The namespace of the Secrets, or `None` if ACME is off.
    pub(in crate::report) namespace: Option<String>,
    hosts: BTreeMap<String, Host>,
    /// The hosts whose inputs have changed, or `None` while no driver runs.
    changed: Option<BTreeSet<String>>,
}

impl AcmeHosts {
    fn update(&mut self, name: String, change: impl FnOnce(&mut Host)) {
        let host = self.hosts.entry(name.clone()).or_default();
        change(host);
        if host.requests.is_empty() {
            host.progress = None;
            if host.secret.is_none() {
                self.hosts.remove(&name);
            }
        }
        if let Some(changed) = &mut self.changed {
            changed.insert(name);
        }
    }

    pub(in crate::report) fn object_changed(&mut self, id: &ObjectId, change: &Change) {
        if id.kind() == ObjectKind::Secret && self.namespace.as_deref() == Some(&*id.key().namespace) {
            let secret = if let Change::Put(secret) = change { Some(Arc::clone(secret)) } else { None };
            self.update(id.key().name.to_string(), |host| host.secret = secret);
        }
    }

    pub(in crate::report) fn redrafted(&mut self, object: &ObjectId, old: Option<&Draft>, new: Option<&Draft>) {
        let [old, new] = [old, new].map(|draft| draft.map_or(&[][..], |draft| &draft.certificate_requests));
        for request in new.iter().filter(|request| old.binary_search(request).is_err()) {
            self.update(request.host.secret_name(), |host| drop(host.requests.insert(object.clone(), request.clone())));
        }
        for gone in old.iter().filter(|old| new.binary_search_by(|new| new.host.cmp(&old.host)).is_err()) {
            self.update(gone.host.secret_name(), |host| drop(host.requests.remove(object)));
        }
    }

    fn take_changed(&mut self) -> Vec<HostInputs> {
        let names = self.changed.replace(BTreeSet::new()).unwrap_or_else(|| self.hosts.keys().cloned().collect());
        let inputs = names.into_iter().map(|name| {
            let host = self.hosts.get(&name);
            // The greatest is one that awaits a Secret, if any does.
            let request = host.and_then(|host| host.requests.values().max().cloned());
            HostInputs { name, request, secret: host.and_then(|host| host.secret.clone()) }
        });
        inputs.collect()
    }

    fn stop_tracking(&mut self) {
        self.changed = None;
        self.hosts.values_mut().for_each(|host| host.progress = None);
    }

    pub(crate) fn has_requests(&self, fleet: &FleetName) -> bool {
        self.hosts.values().flat_map(|host| host.requests.values()).any(|request| request.host.fleet == *fleet)
    }

    pub(crate) fn count(&self, which: impl Fn(&Progress) -> bool) -> u64 {
        self.hosts.values().filter(|host| host.progress.as_ref().is_some_and(&which)).count() as u64
    }

    /// Returns the namespace of each host whose renewal is failing, once for each namespace that asks for the host.
    pub(in crate::report) fn failing_renewals(&self) -> impl Iterator<Item = &str> {
        let is_failing = |host: &&Host| host.progress.as_ref().is_some_and(|progress| progress.is_renewal_failing);
        let failing = self.hosts.values().filter(is_failing);
        failing.flat_map(|host| BTreeSet::from_iter(host.requests.keys().map(|object| &*object.key().namespace)))
    }

    /// Returns the hosts that a selected object asks for and that have no certificate yet.
    pub(crate) fn without_certificate(&self, is_selected: impl Fn(&ObjectId) -> bool) -> impl Iterator<Item = Lagging> {
        self.hosts.values().filter_map(move |host| {
            let (_, request) = host.requests.iter().find(|(object, _)| is_selected(object))?;
            if matches!(host.secret.as_deref(), Some(Object::Secret(secret)) if secret.data.contains_key("tls.crt")) {
                return None;
            }
            let why = host.progress.as_ref().map_or("the order has not begun", |progress| &progress.message);
            Some(Lagging { agent: format!("host {}", request.host.host), why: why.to_owned(), reason: None })
        })
    }

    /// Returns the objects with a host whose state is a warning.
    pub(in crate::report) fn troubled(&self) -> impl Iterator<Item = &ObjectId> {
        let is_troubled = |host: &&Host| host.progress.as_ref().is_some_and(|progress| progress.state.is_warning());
        self.hosts.values().filter(is_troubled).flat_map(|host| host.requests.keys())
    }
}

impl Report {
    /// Returns the hosts that have changed since the last call, or all of them on the first.
    pub(crate) fn take_changed_acme_hosts(&mut self) -> Vec<HostInputs> {
        self.acme.edit_silently().take_changed()
    }

    /// Drops the state of all orders at the end of a leadership term.
    pub(crate) fn stop_acme_orders(&mut self) {
        self.acme.edit().stop_tracking();
    }

    /// Sets the state of a host that an object asks for. Returns whether the state or its message is new.
    pub(crate) fn set_acme_progress(&mut self, name: &str, progress: Progress) -> bool {
        let Some(host) = self.acme.hosts.get(name) else { return false };
        if self.acme.changed.is_none() || host.requests.is_empty() {
            return false;
        }
        let is_new =
            host.progress.as_ref().is_none_or(|old| (old.state, &old.message) != (progress.state, &progress.message));
        if is_new {
            for object in host.requests.keys() {
                self.status_targets.edit().mark_dirty(object);
            }
        }
        if let Some(host) = self.acme.edit_if(is_new).hosts.get_mut(name) {
            host.progress = Some(progress);
        }
        is_new
    }

    /// Returns why the CA might not get the response to a challenge. All ready proxies, at least one, must serve it.
    pub(crate) fn challenge_obstacle(
        &self,
        fleet: &FleetName,
        challenge: &ResourceId,
        desired: &Fleets,
        now_us: u64,
    ) -> Option<String> {
        let mut resources = vec![challenge.clone()];
        if desired.generation_of(fleet, challenge).is_none() {
            return Some("the challenge has not been published yet".to_owned());
        }
        // A Gateway's own fleet has only the ports of its listeners, and its pods are ready before its load balancer.
        if let Some(gateway) = fleet.gateway() {
            let listener = ResourceId { kind: Kind::Listener, name: ListenerName::tcp(80).to_name() };
            if desired.generation_of(fleet, &listener).is_none() {
                return Some(format!("Gateway {gateway} needs an HTTP listener on port 80"));
            }
            if self.addresses_of(&ObjectId::new(ObjectKind::Gateway, gateway.clone())).is_none_or(<[_]>::is_empty) {
                return Some(format!("Gateway {gateway} has no address yet"));
            }
            resources.push(listener);
        }
        if self.awaits_pod_list(fleet, desired) {
            return Some(format!("the pods of fleet {fleet} have not been listed yet"));
        }
        let (NotApplied::NoProxy(why)
        | NotApplied::Down(why)
        | NotApplied::Lagging(why)
        | NotApplied::Rejected(why)
        | NotApplied::NotLive(why)) = self.not_applied(fleet, &resources, None, desired, now_us)?;
        Some(why)
    }

    fn acme_progress(&self, object: &ObjectId) -> impl Iterator<Item = (&str, &Progress)> {
        let requests = self.objects.drafts.get(object).map_or(&[][..], |draft| &draft.certificate_requests);
        // Two listeners can ask for one host.
        requests.chunk_by(|a, b| a.host == b.host).filter_map(|requests| {
            let host = &requests.first()?.host;
            Some((host.host.as_str(), self.acme.hosts.get(&host.secret_name())?.progress.as_ref()?))
        })
    }

    pub(in crate::report) fn acme_statuses(&self, object: &ObjectId) -> Vec<AcmeStatus> {
        let status = |(host, progress): (&str, &Progress)| AcmeStatus {
            host: host.to_owned(),
            state: progress.state,
            message: progress.message.clone(),
        };
        self.acme_progress(object).map(status).collect()
    }

    pub(in crate::report) fn acme_events(&self, object: &ObjectId) -> impl Iterator<Item = Event> {
        let [pending, issued, stalled, failed, denied] = REASONS;
        self.acme_progress(object).filter(|(_, progress)| progress.has_event).map(move |(host, progress)| {
            let reason = match progress.state {
                AcmeState::Waiting | AcmeState::Ordering => pending,
                AcmeState::Issued => issued,
                AcmeState::Stalled => stalled,
                AcmeState::Failed => failed,
                AcmeState::Denied => denied,
            };
            let kind = if progress.state.is_warning() { EventType::Warning } else { EventType::Normal };
            Event::new(kind, reason, format!("host {host}: {}", progress.message))
        })
    }
}
