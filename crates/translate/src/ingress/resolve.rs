//! Annotations are resolved against the Secrets, ConfigMaps and RoutePolicies that they refer to.
//!
//! A missing or invalid object rejects the whole Ingress until it is fixed.

use std::sync::Arc;

use config::{
    AuthExemption, BasicAuth, CertificateName, ClientAuth, Domain, ExternalAuth, Leaf, Level, Network, PolicyBody,
    PoolName, Template,
};

use super::parse::Parsed;
use super::{canary, object_ref};
use crate::annotations::{Annotations, Basic, ClientCertificates, External, POLICY};
use crate::fleet_rules::FleetView;
use crate::grammar::variables::header_template;
use crate::model::{Finding, Reason, SecretFile, SharedResources, annotation_field};
use crate::objects::{NamespacedName, ObjectKind, ProxySettings, StringMap};
use crate::references::certificate::{self, CertificateState};
use crate::references::files::{self, Files};
use crate::references::forward_settings::ForwardSettings;
use crate::references::grant::Referrer;
use crate::references::policy::Policy;
use crate::references::policy_chain::PolicyChain;
use crate::references::pool::{Server, TlsVerification};
use crate::references::route_policy::Compiled;
use crate::references::subrequest::{SubrequestTarget, reachable};
use crate::tenancy::required_policies;

/// The values that annotations take from referenced objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ResolvedAnnotations {
    /// Additional to the rejections from parsing.
    pub(crate) rejections: Vec<Finding>,
    pub(crate) findings: Vec<Finding>,
    /// Set whenever it is valid, even on a rejected Ingress, because it protects the whole host.
    pub(crate) client_auth: Option<(ClientAuth, SecretFile)>,
    /// The hosts on which `ssl-passthrough` has no Service port to forward to, sorted.
    pub(crate) hosts_without_passthrough_backend: Vec<Domain>,
    pub(crate) response_headers: Vec<(String, String)>,
    pub(crate) backend_ca_bundle: Option<SecretFile>,
    /// See [`Files::pinned`].
    pub(crate) backend_pinned: Option<Arc<[Leaf]>>,
    pub(crate) backend_certificate: Option<CertificateName>,
    /// The pool of `mirror-target`, if that is allowed.
    pub(crate) mirror: Option<(PoolName, SharedResources)>,
    /// All routes use one policy, so that they share its rate limits.
    pub(crate) policy: Option<Policy>,
    /// The RoutePolicies, in order.
    pub(crate) route_policies: Vec<(Level, Arc<Compiled>)>,
}

impl ResolvedAnnotations {
    /// Returns the forwarding settings of the RoutePolicies, in order.
    pub(crate) fn forwarding(&self) -> impl Iterator<Item = (Level, &ForwardSettings)> + Clone {
        self.route_policies.iter().map(|(level, policy)| (*level, &policy.forwarding))
    }

    /// Adds the policies of the Ingress to those of its fleet. `exemption` applies to all of them.
    pub(crate) fn chain<'a>(&'a self, mut chain: PolicyChain<'a>, exemption: Option<AuthExemption>) -> PolicyChain<'a> {
        chain.global_auth_exemption = chain.global_auth_exemption.max(exemption);
        for (_, policy) in &self.route_policies {
            chain.push_outer(policy, exemption);
        }
        chain.outer.extend(&self.policy);
        chain.exempt(self.policy.as_ref(), exemption);
        chain
    }
}

/// The result for an Ingress without annotations.
pub(crate) static NONE: ResolvedAnnotations = ResolvedAnnotations {
    rejections: Vec::new(),
    findings: Vec::new(),
    client_auth: None,
    hosts_without_passthrough_backend: Vec::new(),
    response_headers: Vec::new(),
    backend_ca_bundle: None,
    backend_pinned: None,
    backend_certificate: None,
    mirror: None,
    policy: None,
    route_policies: Vec::new(),
};

/// Resolves the annotations of an Ingress. Returns `None` instead of [`NONE`] to save memory.
pub(crate) fn resolve(view: &dyn FleetView, parsed: &Parsed) -> Option<Box<ResolvedAnnotations>> {
    let settings = &view.rules(parsed.fleet.as_ref()?)?.settings;
    let mut resolver = Resolver { view, parsed, settings, found: NONE.clone() };
    // A canary inherits these settings from its main Ingress.
    if parsed.annotations.routing.canary.is_none() {
        resolver.all();
    }
    (resolver.found != NONE).then(|| Box::new(resolver.found))
}

struct Resolver<'a> {
    view: &'a dyn FleetView,
    parsed: &'a Parsed,
    settings: &'a ProxySettings,
    found: ResolvedAnnotations,
}

impl<'a> Resolver<'a> {
    fn all(&mut self) {
        let Annotations { access, routing, upstream, .. } = &*self.parsed.annotations;
        self.found.client_auth = self.of("auth-tls-secret", &access.client_certificates, Self::client_auth);
        self.of("custom-headers", &routing.custom_headers, Self::response_headers);
        self.of("proxy-ssl-secret", upstream.tls.as_ref().and_then(|tls| tls.secret.as_ref()), Self::backend_tls);
        self.of("mirror-target", &upstream.mirror, |resolver, mirror| resolver.mirror(&mirror.server));
        for key in &access.policies {
            let level = if access.policies_of_fleet.contains(key) { Level::Fleet } else { Level::Route };
            match self.route_policy(key, level) {
                Ok(policy) => self.found.route_policies.push((level, policy)),
                Err(finding) if required_policies::all(&self.settings.tenancy).any(|required| required == *key) => {
                    // This finding has no cause, because the owner of the Ingress cannot create the fleet's policy.
                    let missing = || Finding::bad_reference(required_policies::missing(key));
                    let finding = if self.view.route_policy(key).is_none() { missing() } else { finding };
                    self.reject("spec", finding);
                }
                Err(finding) => self.reject(&annotation_field(POLICY), finding),
            }
        }
        self.policies();
        if routing.passthrough && self.parsed.annotations.rejections.is_empty() {
            let hosts = self.parsed.domains.iter();
            let hosts = hosts.filter(|(_, claim)| {
                claim.root().is_some_and(|root| canary::target(self.view, self.parsed, root).is_none())
            });
            self.found.hosts_without_passthrough_backend = hosts.map(|(domain, _)| domain.clone()).collect();
        }
        if routing.passthrough && access.global_auth && self.settings.global_auth.is_some() {
            let why = "the fleet's external authentication cannot be enforced on passthrough connections; remove \
                       this annotation, or see enable-global-auth";
            self.refuse("ssl-passthrough", Finding::bad_reference(why));
        }
    }

    /// Resolves an annotation if it is set. An error rejects the Ingress.
    fn of<V, T>(
        &mut self,
        annotation: &str,
        value: impl IntoIterator<Item = V>,
        resolve: impl FnOnce(&mut Self, V) -> Result<T, Finding>,
    ) -> Option<T> {
        resolve(self, value.into_iter().next()?).map_err(|finding| self.refuse(annotation, finding)).ok()
    }

    /// Rejects the Ingress for the annotation `name`, which has no prefix.
    fn refuse(&mut self, name: &str, finding: Finding) {
        self.reject(&self.field(name), finding);
    }

    fn reject(&mut self, field: &str, finding: Finding) {
        self.found.rejections.push(finding.with_reason(Reason::Rejected).at(field));
    }

    fn field(&self, name: &str) -> String {
        annotation_field(&format!("{}/{name}", self.settings.ingress.annotations_prefix))
    }

    fn files(&self, secret: &NamespacedName) -> Result<&'a Files, Finding> {
        self.view.files(secret).ok_or_else(|| Finding::missing(ObjectKind::Secret, secret).so("create it"))
    }

    fn headers(&self, name: &NamespacedName) -> Result<&'a StringMap, Finding> {
        let map =
            self.view.config_map(name).ok_or_else(|| Finding::missing(ObjectKind::ConfigMap, name).so("create it"))?;
        map.headers.as_ref().map_err(|why| Finding::unusable(ObjectKind::ConfigMap, name, why))
    }

    fn client_auth(&mut self, wanted: &ClientCertificates) -> Result<(ClientAuth, SecretFile), Finding> {
        let ClientCertificates { secret, verify, depth, subject } = wanted.clone();
        Referrer::ingress(&self.parsed.key.namespace).check(self.view, ObjectKind::Secret, &secret)?;
        let missing = || Err("ca.crt is missing; add the client CA bundle".to_owned());
        let read = self.files(&secret)?.ca_bundle.clone().unwrap_or_else(missing);
        let file = read.map_err(|why| unusable(&secret, &why))?;
        Ok((ClientAuth { ca_bundle: file.digest.clone(), verify, depth, subject, fail_handshake: false }, file))
    }

    fn response_headers(&mut self, map: &NamespacedName) -> Result<(), Finding> {
        for (key, value) in self.headers(map)?.iter() {
            let name = key.to_ascii_lowercase();
            config::text::changeable_header(&name)
                .map_err(|why| Finding::bad_reference(format!("ConfigMap {map}: {why}")))?;
            self.check_response_header(key, "ConfigMap", map)?;
            self.found.response_headers.push((name, value.to_owned()));
        }
        Ok(())
    }

    fn check_response_header(&self, name: &str, kind: &str, object: &NamespacedName) -> Result<(), Finding> {
        if self.settings.tenancy.allowed_response_headers.iter().any(|one| one.eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        Err(Finding::bad_reference(format!(
            "the header {name} of {kind} {object} is not allowed; the fleet owner must add it to \
             spec.settings.tenancy.allowedResponseHeaders"
        )))
    }

    fn route_policy(&mut self, key: &NamespacedName, level: Level) -> Result<Arc<Compiled>, Finding> {
        let view = self.view;
        let policy =
            view.route_policy(key).ok_or_else(|| Finding::missing(ObjectKind::RoutePolicy, key).so("create it"))?;
        let policy = policy.bind(&self.parsed.key.namespace, &self.settings.tenancy)?;
        // The list of allowed headers restricts tenants, not the owner of the fleet.
        if level != Level::Fleet {
            for name in &policy.response_header_names {
                self.check_response_header(name, "RoutePolicy", key)?;
            }
        }
        if self.parsed.annotations.routing.passthrough && policy.requires_http() {
            return Err(Finding::bad_reference(format!(
                "the authentication and rules of RoutePolicy {key} cannot be enforced on passthrough connections; \
                 remove ssl-passthrough, or use another policy"
            )));
        } else if self.parsed.annotations.routing.passthrough
            && (policy.has_http_settings || !policy.forwarding.values.is_empty())
        {
            let message = format!("only the address lists of RoutePolicy {key} apply to passthrough connections");
            let field = annotation_field(POLICY);
            self.found.findings.push(Finding::note(Reason::Passthrough, field, message));
        }
        Ok(policy)
    }

    fn backend_tls(&mut self, secret: &NamespacedName) -> Result<(), Finding> {
        let files = self.files(secret)?;
        self.found.backend_ca_bundle = files.ca_bundle.clone().transpose().map_err(|why| unusable(secret, &why))?;
        self.found.backend_pinned.clone_from(&files.pinned);
        if files.has_private_key {
            if let CertificateState::Invalid(why) = self.view.certificate(secret) {
                return Err(unusable(secret, why));
            }
            self.found.backend_certificate = Some(certificate::name_of(secret));
        } else if files.ca_bundle.is_none() {
            return Err(unusable(secret, "it needs ca.crt, or tls.crt and tls.key, or all three"));
        }
        Ok(())
    }

    fn policies(&mut self) {
        let access = &self.parsed.annotations.access;
        let mut shared = SharedResources::default();
        let mut body = PolicyBody {
            deny: access.deny.clone().unwrap_or_default(),
            allow: access.allow.clone().or_else(|| self.copied_allow_list()),
            limits: access.limits.clone(),
            cors: access.cors.clone(),
            basic: self.of("auth-secret", &access.basic, |resolver, basic| resolver.basic(basic, &mut shared)),
            external: self.of("auth-url", &access.external, |resolver, auth| resolver.external(auth, &mut shared)),
            ..PolicyBody::default()
        };
        if body.has_authentication() {
            body.satisfy = access.satisfy;
        }
        if body != PolicyBody::default() {
            self.found.policy = self.policy(body, shared);
        }
    }

    /// Returns the fleet's allow list if it moves into the policy of the Ingress.
    fn copied_allow_list(&self) -> Option<Vec<Network>> {
        if !self.parsed.annotations.access.address_suffices() {
            return None;
        }
        let list = self.view.default_allow_list(self.parsed.fleet.as_ref()?);
        (!list.is_empty()).then(|| list.to_vec())
    }

    fn policy(&mut self, body: PolicyBody, shared: SharedResources) -> Option<Policy> {
        let lists = [
            (body.allow.as_ref().map_or(0, Vec::len), "allowlist-source-range"),
            (body.deny.len(), "denylist-source-range"),
            (body.limits.as_ref().map_or(0, |limits| limits.exempt.len()), "limit-allowlist"),
            (body.cors.as_ref().map_or(0, |cors| cors.origins.len()), "cors-allow-origin"),
            (body.external.as_ref().map_or(0, |external| external.response_headers.len()), "auth-response-headers"),
        ];
        let (_, longest) = lists.into_iter().max().unwrap_or_default();
        let made = Policy::new(&object_ref(&self.parsed.key), "access", body, shared);
        let invalid =
            |why| Finding::bad_reference(format!("the generated policy is invalid ({why}); shorten the list"));
        made.map_err(|why| self.refuse(longest, invalid(why))).ok()?
    }

    fn basic(
        &mut self,
        Basic { secret, is_map, realm }: &Basic,
        shared: &mut SharedResources,
    ) -> Result<BasicAuth, Finding> {
        let files = self.files(secret)?;
        let users = if *is_map { &files.user_map } else { &files.htpasswd };
        let users = users.as_ref().map_err(|error| unusable(secret, &error.describe("use the auth-map type")))?;
        if users.excluded > 0 {
            let field = self.field("auth-secret");
            let message = format!(
                "{} of the users in Secret {secret} cannot log in because each needs {}",
                users.excluded,
                files::HASHES
            );
            self.found.findings.push(Finding::warning(Reason::AnnotationInvalid, field, message));
        }
        shared.file(&users.file);
        Ok(BasicAuth { realm: realm.clone(), users: users.file.digest.clone() })
    }

    fn subrequest_pool(&self, server: &Server, shared: &mut SharedResources) -> Result<PoolName, Finding> {
        let target = SubrequestTarget::new(self.view, Referrer::ingress(&self.parsed.key.namespace), server);
        let is_unverified = self.parsed.annotations.upstream.unverified;
        let verification = if is_unverified { TlsVerification::Skipped } else { TlsVerification::Required };
        target.pool(shared, &self.settings.tenancy, verification)
    }

    /// A mirror without permission is left out, because the Ingress is safe to serve without it.
    fn mirror(&mut self, server: &Server) -> Result<(), Finding> {
        reachable(server).map_err(Finding::bad_reference)?;
        let mut shared = SharedResources::default();
        match self.subrequest_pool(server, &mut shared) {
            Ok(pool) => self.found.mirror = Some((pool, shared)),
            Err(finding) => {
                let finding = finding.map_message(|why| format!("requests are not mirrored: {why}"));
                self.found
                    .findings
                    .push(finding.with_reason(Reason::AnnotationIgnored).at(self.field("mirror-target")));
            }
        }
        Ok(())
    }

    fn external(&mut self, external: &External, shared: &mut SharedResources) -> Result<ExternalAuth, Finding> {
        external.server.iter().try_for_each(reachable).map_err(Finding::bad_reference)?;
        let pool = external.server.as_ref().map(|server| self.subrequest_pool(server, shared)).transpose()?;
        let mut auth = ExternalAuth { pool, ..external.auth.clone() };
        let mut headers = self.of("auth-proxy-set-headers", &external.headers, Self::auth_headers).unwrap_or_default();
        // The headers of a required policy are for its own service, and may be credentials of the fleet's owner.
        let named = self.found.route_policies.iter().filter(|(level, _)| *level != Level::Fleet);
        // The first policy takes precedence, as it does for the headers of the backend request.
        for (name, value) in named.rev().flat_map(|(_, it)| &it.auth_request_headers) {
            headers.retain(|(other, _)| other != name);
            headers.push((name.clone(), value.clone()));
        }
        if external.headers.is_some() || !headers.is_empty() {
            let too_many =
                |_| Finding::bad_reference("the RoutePolicies change too many authRequestHeaders; remove some");
            let file = SecretFile::of_headers(&headers).map_err(too_many)?;
            shared.file(&file);
            auth.secret_headers = Some(file.digest);
        }
        Ok(auth)
    }

    /// Returns the headers of a ConfigMap. They travel as a secret file, because their values are often credentials.
    fn auth_headers(&mut self, map: &NamespacedName) -> Result<Vec<(String, Template)>, Finding> {
        let mut headers = Vec::new();
        for (key, value) in self.headers(map)?.iter() {
            let name = key.to_ascii_lowercase();
            let fault = |why| Finding::bad_reference(format!("the key {key} of ConfigMap {map} is invalid: {why}"));
            if name != "host" {
                config::text::changeable_header(&name).map_err(fault)?;
            }
            // The parse error may quote the value, which is often a credential.
            let unread = |_| fault("its value is too long or contains an unknown variable".to_owned());
            let value = (!value.is_empty()).then(|| header_template(value)).transpose().map_err(unread)?;
            headers.push((name, value.unwrap_or_default()));
        }
        SecretFile::of_headers(&headers).map_err(|why| Finding::unusable(ObjectKind::ConfigMap, map, why))?;
        Ok(headers)
    }
}

fn unusable(secret: &NamespacedName, why: &str) -> Finding {
    Finding::unusable(ObjectKind::Secret, secret, why)
}
