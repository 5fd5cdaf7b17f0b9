//! Decides who sees what of the traffic views. Nothing else in the controller removes a field from them.

use std::net::{IpAddr, SocketAddr};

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
            self.restrict_cause(cause, &[&*backend]);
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
        }
        self.restrict_cause(cause, &Vec::from_iter(retried.iter().chain([&*backend])));
        for backend in retried.iter_mut().chain([backend]) {
            self.hide_endpoint(backend);
        }
    }

    /// Restricts the cause of a failure at these backends, which can describe their endpoints and certificates.
    fn restrict_cause(&self, cause: &mut Option<String>, backends: &[&Backend]) {
        if !self.sees_private || backends.iter().any(|backend| self.is_foreign(backend)) {
            *cause = None;
        }
        if self.namespace().is_none() {
            return;
        }
        let Some(text) = cause else { return };

        // Any other endpoint is that of a subrequest, such as another namespace's authentication service.
        let is_other = |address: SocketAddr| backends.iter().all(|backend| backend.address != Some(address));
        let restricted = text.split_inclusive([' ', '(']).map(|word| {
            let bare = word.trim_end_matches([' ', '(', ')', ':', ',', ';']);
            let is_hidden = bare.parse().is_ok_and(is_other) || bare.parse::<IpAddr>().is_ok();
            if is_hidden { word.replace(bare, "an endpoint") } else { word.to_owned() }
        });
        *text = restricted.collect();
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

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use traffic_views::Filter;

    use super::*;

    fn tenant(sees_private: bool) -> Viewer {
        Viewer { account: Account::Namespace("shop".to_owned()), sees_private }
    }

    /// Returns all that `viewer` sees of requests to two pods of a Service.
    fn seen(viewer: &Viewer, service: &str) -> (RecentFailures, Frame) {
        let entries = ["10.9.0.1:80", "10.9.0.2:80"].map(|address| {
            let backend = json!({ "service": service, "address": address, "pod": "the-pod" });
            json!({
                "backend": backend, "retried": [backend], "count": 1, "requests": 1, "client": "192.0.2.7",
                "path": "/the-path", "cause": "the-cause", "example": { "path": "/the-path", "cause": "the-cause" },
            })
        });
        let all = json!({ "groups": entries, "ejections": entries, "requests": entries, "rates": entries });

        let collected = Collected { failures: serde_json::from_value(all.clone()).unwrap(), ..Collected::default() };
        (viewer.failures(&collected), viewer.frame(serde_json::from_value(all).unwrap()))
    }

    #[test]
    fn each_caller_sees_only_its_own_fields() {
        let words = ["/the-path", "192.0.2.7", "the-cause", "the-pod", "10.9.0."];
        let administrator = Viewer { account: Account::Administrators, sees_private: true };
        let anonymous = Viewer { account: Account::Anonymous, sees_private: false };

        for (viewer, service, visible) in [
            (administrator, "bank/vault", &words[..]),
            (anonymous, "bank/vault", &words[3..]),
            (tenant(true), "shop/web", &words[..]),
            (tenant(false), "shop/web", &words[3..]),
            (tenant(true), "bank/vault", &words[..2]),
            (tenant(true), "shopping/web", &words[..2]),
            (tenant(false), "bank/vault", &[]),
        ] {
            let (failures, frame) = seen(&viewer, service);
            let text = Value::to_string(&json!([failures, frame]));
            let found: Vec<_> = words.into_iter().filter(|word| text.contains(word)).collect();
            assert_eq!(found, visible, "{viewer:?} {service}");
            assert_eq!([failures.redacted, frame.redacted], [!viewer.sees_private; 2]);
        }
    }

    #[test]
    fn a_tenant_cannot_count_the_pods_of_another_namespace() {
        let (RecentFailures { failures, .. }, frame) = seen(&tenant(true), "bank/vault");
        assert_eq!((failures.groups[0].count, frame.rates[0].requests), (2, 2));
        assert_eq!(failures.ejections, []);
    }

    #[test]
    fn a_cause_tells_a_tenant_no_endpoint_of_a_subrequest() {
        let own = Backend { service: Some("shop/web".to_owned()), address: "10.1.0.1:80".parse().ok(), pod: None };
        let mut cause = Some("10.1.0.1:80: reset; failed to connect to 10.9.0.1:80: refused ([fd00::9]:80)".to_owned());
        tenant(true).restrict_cause(&mut cause, &[&own]);
        assert_eq!(cause.unwrap(), "10.1.0.1:80: reset; failed to connect to an endpoint: refused (an endpoint)");
    }

    #[test]
    fn a_cause_tells_a_tenant_no_address_without_a_port() {
        let mut cause = Some("10.9.0.1 belongs to another namespace; valid for IpAddress(fd00::9)".to_owned());
        tenant(true).restrict_cause(&mut cause, &[]);
        assert_eq!(cause.unwrap(), "an endpoint belongs to another namespace; valid for IpAddress(an endpoint)");
    }

    #[test]
    fn a_filter_on_a_private_field_needs_the_right_to_see_it() {
        let by_path = Filter { path_prefix: Some("/".to_owned()), ..Filter::default() };
        let by_client = Filter { client: "192.0.2.0/24".parse().ok(), ..Filter::default() };
        let by_errors = Filter { errors: true, ..Filter::default() };

        for (filter, is_private) in [(by_path, true), (by_client, true), (by_errors, false)] {
            let subject = Subject::Requests(filter);
            assert_eq!(tenant(false).denial(&subject).is_some(), is_private, "{subject:?}");
            assert_eq!(tenant(true).denial(&subject), None);
        }
    }
}
