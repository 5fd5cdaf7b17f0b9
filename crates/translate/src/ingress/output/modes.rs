//! The modes of a host may block an Ingress or change how it is served.

use config::{Disabled, HostTls, UpstreamProtocol};

use super::Builder;
use super::host::ServedHost;
use crate::ingress::annotations::Rejection;
use crate::ingress::path_claims::PathKind;
use crate::ingress::policies;
use crate::model::{Finding, reasons, shorten};
use crate::objects::NamespacedName;
use crate::references::pool;

impl Builder<'_> {
    /// Returns whether the Ingress relies on the TLS mode of its hosts. If so, it must not serve the catch-all.
    pub(super) fn relies_on_host_tls(&self) -> bool {
        let annotations = &self.parsed.annotations;
        let mut hosts = self.parsed.hosts().filter_map(|key| self.view.host(&key));
        annotations.routing.passthrough
            || annotations.access.client_certificates.is_some()
            || hosts.any(|host| host.namespace() == &*self.parsed.key.namespace && host.modes().client_auth.is_some())
    }

    /// Returns why the Ingress is not served on a host.
    pub(super) fn disabled(&mut self, site: ServedHost<'_>) -> Option<Disabled> {
        if let Some(Rejection { annotation, why }) = self.rejections().next() {
            let message = if annotation.is_empty() { why.clone() } else { format!("{annotation}: {why}") };
            return Some(Disabled { code: "AnnotationRefused".to_owned(), message });
        }
        let why = self.passthrough_conflict(site).or_else(|| self.client_auth_conflict(site));
        let why = why.filter(|_| self.parsed.has_rule(site.claim))?;
        let message = format!("the Ingress returns 503 on host {}: {why}", site.name);
        (self.partial, self.blocked) = (true, true);
        self.report(Finding::warning(reasons::TLS_MODE_CONFLICT, site.claim.field.to_string(), message.clone()));
        Some(Disabled { code: reasons::TLS_MODE_CONFLICT.to_owned(), message })
    }

    fn passthrough_conflict(&self, site: ServedHost<'_>) -> Option<String> {
        let (modes, annotations) = (site.host.modes(), &self.parsed.annotations);
        let why = match (&modes.passthrough, &modes.passthrough_blocked_by) {
            (Some(passing), _) if *passing == self.parsed.key => return None,
            (Some(passing), _) if annotations.routing.passthrough || annotations.access.restricts_clients() => {
                format!(
                    "ssl-passthrough of Ingress {passing} takes all TLS connections, bypassing this Ingress and its access control; use another host"
                )
            }
            _ if !annotations.routing.passthrough => return None,
            _ if site.non_owner => format!(
                "ssl-passthrough is reserved for the owner of the host, Ingress {}; use another host",
                site.host.owner.source
            ),
            (_, Some(protected)) if site.claim.root().is_some() => {
                format!(
                    "ssl-passthrough would bypass the older Ingress {protected}, which has access control or is rejected; use another host"
                )
            }
            _ => {
                "ssl-passthrough requires a named host with the path / or a default backend; add such a rule".to_owned()
            }
        };
        Some(why)
    }

    fn client_auth_conflict(&self, site: ServedHost<'_>) -> Option<String> {
        // A newer Ingress may rely on the client certificates, so it fails closed. An older one keeps working.
        if let Some(older) =
            site.host.modes().invalid_client_auth.as_ref().filter(|broken| broken.created < self.parsed.created)
        {
            return Some(format!(
                "the older Ingress {} requires client certificates for the whole host, but its configuration is \
                 invalid; fix its auth-tls-secret",
                older.source
            ));
        }
        let (own, _) = self.resolved.client_auth.as_ref()?;
        let decides = match &site.host.modes().client_auth {
            Some((_, auth, _)) if auth == own => return None,
            Some((source, ..)) => source,
            None => &site.host.owner.source,
        };
        Some(format!(
            "client certificate settings apply to the whole host and conflict with those of Ingress {decides}; use \
             the same auth-tls-secret and other auth-tls-* annotations on both, or use another host"
        ))
    }

    /// Returns the passthrough configuration of a host, or `None` if the backend is missing.
    pub(super) fn passthrough(&mut self, site: ServedHost<'_>) -> Option<HostTls> {
        let annotations = &self.parsed.annotations;
        let target = self.backend(site.claim.root()?)?;
        let options = pool::PoolOptions {
            protocol: UpstreamProtocol::Raw,
            cluster_ip: annotations.upstream.service_upstream,
            ..pool::PoolOptions::default()
        };
        let pool = pool::of_service(&mut self.shared, &target.service, &target.info, target.port, &options);
        let mut policies = Vec::new();
        for policy in
            policies::of_route(&self.rules?.policies, &annotations.access, self.resolved.policy.as_ref(), false)
        {
            self.shared.extend(&policy.shared);
            policies.push(policy.name.clone());
        }
        Some(HostTls::Passthrough { pool, policies })
    }

    /// Reports the modes that other Ingresses have set for the host.
    pub(super) fn report_modes(&mut self, site: ServedHost<'_>) {
        if site.claim.weak || !self.parsed.has_rule(site.claim) {
            return;
        }
        let (modes, name, field) = (site.host.modes(), site.name, || site.claim.field.to_string());
        if let Some(mode) = modes.regex.as_ref().filter(|mode| mode.cause != self.parsed.key)
            && site.claim.routes.iter().any(|route| route.expression.is_none() && route.kind != PathKind::Default)
        {
            let message = format!(
                "Ingress {} has use-regex or rewrite-target, so all paths of host {name} are case-insensitive prefix \
                 matches regardless of pathType, longest first",
                mode.cause
            );
            self.report(Finding::note(reasons::REGEX_MODE, field(), message));
        }
        if let Some((source, ..)) = modes.client_auth.as_ref().filter(|_| self.resolved.client_auth.is_none()) {
            let message = format!(
                "all paths of host {name} request client certificates because Ingress {source} sets auth-tls-secret"
            );
            self.report(Finding::note(reasons::CLIENT_CERTIFICATES, field(), message));
        }
        if let Some(source) = modes.invalid_client_auth.as_ref().map(|claimant| &claimant.source) {
            let message = format!(
                "host {name} is served without client certificates because auth-tls-secret of Ingress {source} \
                 cannot be applied; fix it, and also set it here if these paths need it"
            );
            self.report(Finding::warning(reasons::CLIENT_CERTIFICATES, field(), message));
        }
        if let Some(passing) = &modes.passthrough {
            self.report_passthrough(site, passing);
        }
        self.report_app_root(site);
    }

    fn report_passthrough(&mut self, site: ServedHost<'_>, passing: &NamespacedName) {
        let root = site.claim.root().filter(|_| *passing == self.parsed.key);
        if root.is_some() && self.parsed.annotations.access.limits.is_some() {
            let what = "the limit-* annotations apply only to plain HTTP, because the proxy cannot see encrypted requests; enforce limits in the backend";
            self.report_annotation("ssl-passthrough", Finding::warning, reasons::PASSTHROUGH, what);
        }
        for route in site.claim.routes.iter().filter(|route| root.is_none_or(|root| root.service != route.service)) {
            let message = format!(
                "path {:?} has no effect over TLS: ssl-passthrough of Ingress {passing} sends all connections for host {} to the backend of /; use another host",
                shorten(route.written()),
                site.name
            );
            self.partial = true;
            self.report(Finding::warning(reasons::PASSTHROUGH, route.field.to_string(), message));
        }
    }

    fn report_app_root(&mut self, site: ServedHost<'_>) {
        let Some(own) = &self.parsed.annotations.routing.app_root else { return };
        let decides = match &site.host.modes().app_root {
            Some((_, url)) if url == own => return,
            Some((source, _)) => source,
            None => &site.host.owner.source,
        };
        let what =
            format!("ignored: Ingress {decides} controls the path / of host {}; remove this annotation", site.name);
        self.report_annotation("app-root", Finding::warning, reasons::PATH_CONFLICT, &what);
    }
}
