//! Decides who sees what of the traffic views. Nothing else in the controller removes a field from them.

use traffic_views::{Backend, BackendRates, Example, FailureGroup, Failures, Frame, RecentFailures, Request, Subject};

use super::is_in;
use crate::traffic::merge::Sum;
use crate::traffic::{Account, Collected};

/// A caller of the traffic views.
#[derive(Clone, Debug)]
pub(in crate::admin) struct Viewer {
    pub(in crate::admin) account: Account,
    /// Whether the caller may see paths, client addresses and causes.
    pub(in crate::admin) sees_private: bool,
}

impl Viewer {
    /// Returns the only namespace that the caller may see, if it is a tenant.
    pub(in crate::admin) fn namespace(&self) -> Option<&str> {
        match &self.account {
            Account::Namespace(namespace) => Some(namespace),
            Account::Administrators | Account::Anonymous => None,
        }
    }

    /// Returns why the caller may not watch a subject. Whether a filter matches reveals the field that it tests.
    pub(in crate::admin) fn denial(&self, subject: &Subject) -> Option<&'static str> {
        let is_private = matches!(subject, Subject::Requests(filter) if filter.is_private());
        let why = "a filter on the path or the client address needs a token that is not bound to a pod; \
            use `scalwsctl`, or `kubectl create token` without --bound-object-kind";
        (is_private && !self.sees_private).then_some(why)
    }

    pub(in crate::admin) fn failures(&self, collected: &Collected) -> RecentFailures {
        let Failures { mut groups, mut ejections, omitted } = collected.failures.clone();
        ejections.retain(|ejection| !self.is_foreign(&ejection.backend));

        for FailureGroup { backend, example, .. } in &mut groups {
            let Example { time_ms: _, duration_ms: _, request_id: _, path, cause } = example;
            // A cause can quote the address of the endpoint.
            if !self.sees_private || self.is_foreign(backend) {
                *cause = None;
            }
            if !self.sees_private {
                *path = None;
            }
            self.hide_endpoint(backend);
        }

        // Separate groups would tell how many pods another namespace runs.
        let mut sum = Sum::default();
        sum.add(groups);
        sum.omit(omitted);
        let (groups, omitted) = sum.finish();

        let failures = Failures { groups, ejections, omitted };
        RecentFailures { failures, coverage: collected.coverage, redacted: !self.sees_private }
    }

    pub(in crate::admin) fn frame(&self, mut frame: Frame) -> Frame {
        for request in &mut frame.requests {
            self.restrict_request(request);
        }

        for BackendRates { backend, requests: _, errors: _, latency: _ } in &mut frame.rates {
            self.hide_endpoint(backend);
        }
        let mut sum = Sum::default();
        sum.add(frame.rates);
        sum.omit(frame.dropped);
        let (rates, dropped) = sum.finish();

        Frame { rates, dropped, redacted: !self.sees_private, ..frame }
    }

    fn restrict_request(&self, request: &mut Request) {
        // Every field is listed, so that a new one is not shown without a decision.
        let Request {
            path,
            client,
            cause,
            backend,
            retried,
            time_ms: _,
            proxy: _,
            object: _,
            request_id: _,
            method: _,
            status: _,
            grpc_status: _,
            duration_us: _,
            reason: _,
        } = request;

        if !self.sees_private {
            *path = None;
            *client = None;
            *cause = None;
        }
        for backend in retried.iter_mut().chain([backend]) {
            if self.is_foreign(backend) {
                *cause = None;
            }
            self.hide_endpoint(backend);
        }
    }

    /// Returns whether the caller is a tenant, and the backend is not known to be a Service of its namespace.
    fn is_foreign(&self, backend: &Backend) -> bool {
        let Some(namespace) = self.namespace() else { return false };
        backend.service.as_ref().map_or(backend.address.is_some(), |service| !is_in(service, namespace))
    }

    /// Leaves only the name of another namespace's Service, which the tenant's route names anyway.
    fn hide_endpoint(&self, backend: &mut Backend) {
        if self.is_foreign(backend) {
            *backend = Backend { service: backend.service.take(), ..Backend::default() };
        }
    }
}
