//! The modes of a host may block an Ingress or change how it is served.

use config::{Disabled, Domain, HostTls, UpstreamProtocol};

use super::Builder;
use super::host::ServedHost;

use crate::ingress::hosts::Closure;
use crate::ingress::path_claims::PathKind;
use crate::model::{Finding, Reason, shorten};
use crate::objects::NamespacedName;
use crate::references::pool;
use crate::tenancy::required_policies;

impl Builder<'_> {
    /// Returns whether serving the default backend for unknown hosts would bypass what protects the Ingress's hosts.
    pub(super) fn default_backend_would_bypass(&self) -> bool {
        let mut hosts = self.parsed.hosts().filter(|key| !key.domain.is_any()).filter_map(|key| self.view.host(&key));
        self.parsed.annotations.routing.passthrough
            || self.rejections().next().is_some()
            || self.missing_required_policy(&Domain::any()).is_some()
            || hosts.any(|host| {
                let modes = host.modes();
                match &modes.reservations {
                    _ if host.belongs_to(&self.parsed.key.namespace) => modes.protected,
                    Some(reservations) if host.admits(&self.parsed.key.namespace) => {
                        reservations.non_owner_protected || modes.client_auth.is_some() || modes.closed.is_some()
                    }
                    // The protected paths of a namespace that lost the host are not known here.
                    _ => true,
                }
            })
    }

    /// Returns a policy that the fleet requires for `name`, and that no host of the Ingress itself has brought.
    pub(super) fn missing_required_policy(&self, name: &Domain) -> Option<NamespacedName> {
        let mut required = required_policies::of_host(&self.rules?.settings.tenancy, name, true);
        required.find(|policy| !self.parsed.annotations.access.policies.contains(policy))
    }

    /// Returns why the Ingress is not served on an alias that another Ingress has added to its host.
    pub(super) fn disabled_on_alias(&mut self, site: ServedHost<'_>) -> Option<Disabled> {
        let policy = self.missing_required_policy(site.name)?;
        let message = format!(
            "the paths return 503 on the alias {}, because the fleet requires RoutePolicy {policy} there; add the \
             alias to this Ingress too, which applies the policy",
            site.name
        );
        self.partial = true;
        self.report(Finding::warning(Reason::PolicyRequired, site.claim.field.to_string(), message.clone()));
        Some(Disabled { code: Reason::PolicyRequired.to_string(), message })
    }

    /// Returns why the Ingress is not served on a host.
    pub(super) fn disabled(&mut self, site: ServedHost<'_>) -> Option<Disabled> {
        if let Some(rejection) = self.rejections().next() {
            let why = &rejection.message;
            let Some(annotation) = rejection.annotation() else {
                return Some(Disabled { code: Reason::Rejected.to_string(), message: why.to_string() });
            };
            return Some(Disabled { code: "AnnotationRefused".to_owned(), message: format!("{annotation}: {why}") });
        }
        let why =
            self.closure(site).or_else(|| self.passthrough_conflict(site)).or_else(|| self.client_auth_conflict(site));
        if !self.parsed.has_rule(site.claim) {
            return None;
        }
        let why = why?;
        let message = format!("the Ingress returns 503 on host {}: {why}", site.name);
        self.partial = true;
        self.blocked = true;
        self.report(Finding::warning(Reason::TlsModeConflict, site.claim.field.to_string(), message.clone()));
        Some(Disabled { code: Reason::TlsModeConflict.to_string(), message })
    }

    fn closure(&self, site: ServedHost<'_>) -> Option<String> {
        let (cause, closure) = site.host.modes().closed.as_ref().filter(|(cause, _)| *cause != self.parsed.key)?;
        Some(match closure {
            Closure::ClientAuth => format!(
                "Ingress {cause} requires client certificates for the whole host, but its settings cannot be applied; \
                 fix its auth-tls-* annotations or their Secret"
            ),
            Closure::Passthrough => format!(
                "Ingress {cause} sets ssl-passthrough for the whole host, but is rejected or has no backend; fix it"
            ),
            Closure::BlocksPassthrough => format!(
                "ssl-passthrough for the host would bypass the older Ingress {cause}, which is rejected; fix or \
                 delete it"
            ),
        })
    }

    fn passthrough_conflict(&self, site: ServedHost<'_>) -> Option<String> {
        let modes = site.host.modes();
        let annotations = &self.parsed.annotations;
        let why = match (&modes.passthrough, &modes.passthrough_blocked_by) {
            (Some(passing), _) if *passing == self.parsed.key => return None,
            (Some(passing), _) if annotations.routing.passthrough || annotations.access.restricts_clients() => {
                format!(
                    "ssl-passthrough of Ingress {passing} takes all TLS connections, bypassing this Ingress and its \
                     access control; use another host"
                )
            }
            _ if !annotations.routing.passthrough => return None,
            _ if site.non_owner => format!(
                "ssl-passthrough is reserved for the owner of the host, Ingress {}; use another host",
                site.host.owner.source
            ),
            (_, Some(protected)) if site.claim.root().is_some() => {
                format!(
                    "ssl-passthrough would bypass the older Ingress {protected}, which has access control; use \
                     another host"
                )
            }
            _ => {
                "ssl-passthrough requires a named host with the path / or a default backend; add such a rule".to_owned()
            }
        };
        Some(why)
    }

    fn client_auth_conflict(&self, site: ServedHost<'_>) -> Option<String> {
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
        let mut chain = self.resolved.chain(annotations.access.fleet_chain(&self.rules?.policies), None);
        chain.is_stream = true;
        let policies = chain.names(&mut self.shared);
        Some(HostTls::Passthrough { pool, policies })
    }

    /// Reports the modes that other Ingresses have set for the host.
    pub(super) fn report_modes(&mut self, site: ServedHost<'_>) {
        if site.claim.weak || !self.parsed.has_rule(site.claim) {
            return;
        }
        let modes = site.host.modes();
        let name = site.name;
        let field = || site.claim.field.to_string();
        if let Some(cause) = modes.regex.as_ref().filter(|cause| **cause != self.parsed.key)
            && site.claim.routes.iter().any(|route| route.expression.is_none() && route.kind != PathKind::Default)
        {
            let message = format!(
                "Ingress {cause} has use-regex or rewrite-target, so all paths of host {name} are case-insensitive \
                 prefix matches regardless of pathType, longest first"
            );
            self.report(Finding::note(Reason::RegexMode, field(), message));
        }
        if self.resolved.client_auth.is_none()
            && let Some((source, ..)) = modes.client_auth.as_ref()
        {
            let message = format!(
                "all paths of host {name} request client certificates because Ingress {source} sets auth-tls-secret"
            );
            self.report(Finding::note(Reason::ClientCertificates, field(), message));
        }
        if let Some(passing) = &modes.passthrough {
            self.report_passthrough(site, passing);
        }
        self.report_app_root(site);
        self.report_offloaded_tls(site);
    }

    /// Reports the annotations that need the client's handshake, if a load balancer terminates TLS.
    fn report_offloaded_tls(&mut self, site: ServedHost<'_>) {
        let Some(rules) = self.rules else { return };
        if !rules.settings.tls.offloaded_ports.contains(&rules.https_port) {
            return;
        }

        let why = format!(
            "a load balancer terminates TLS on port {}; use a fleet without tls.offloadedPorts",
            rules.https_port
        );
        if self.resolved.client_auth.is_some() {
            let what =
                format!("host {} gets no client certificates, and returns 403 if it requires them: {why}", site.name);
            self.report_annotation("auth-tls-secret", Finding::warning, Reason::TlsModeConflict, &what);
        }
        if self.parsed.annotations.routing.passthrough {
            let what = format!("host {} gets HTTP requests instead of TLS connections: {why}", site.name);
            self.report_annotation("ssl-passthrough", Finding::warning, Reason::TlsModeConflict, &what);
        }
    }

    fn report_passthrough(&mut self, site: ServedHost<'_>, passing: &NamespacedName) {
        let root = if *passing == self.parsed.key { site.claim.root() } else { None };
        if root.is_some() && self.parsed.annotations.access.limits.is_some() {
            let what = "the limit-* annotations apply only to plain HTTP, because the proxy cannot see encrypted \
                 requests; enforce limits in the backend";
            self.report_annotation("ssl-passthrough", Finding::warning, Reason::Passthrough, what);
        }
        for route in site.claim.routes.iter().filter(|route| root.is_none_or(|root| root.service != route.service)) {
            let message = format!(
                "path {:?} has no effect over TLS: ssl-passthrough of Ingress {passing} sends all connections for \
                 host {} to the backend of /; use another host",
                shorten(route.written()),
                site.name
            );
            self.partial = true;
            self.report(Finding::warning(Reason::Passthrough, route.field.to_string(), message));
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
        self.report_annotation("app-root", Finding::warning, Reason::PathConflict, &what);
    }
}
