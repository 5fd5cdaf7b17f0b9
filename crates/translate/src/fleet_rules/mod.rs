//! `ProxyFleet.spec.settings` is compiled once into the rules that apply to every Ingress and route of the fleet.

mod headers;

use std::sync::Arc;

use config::{Domain, Network};

pub(crate) use self::headers::FleetHeaders;
use crate::annotations::{self, Annotations, External};
use crate::cluster::{FleetName, FleetSettings};
use crate::model::{Finding, PolicyContents, Reason, SecretFile};
use crate::objects::{BadSetting, NamespacedName, ObjectId, ProxyFleet, ProxySettings, StringMap};
use crate::references::files;
use crate::references::grant::GrantView;
use crate::references::policy_chain::FleetPolicies;
use crate::tenancy::domains::Domains;

/// Read access to fleets.
pub(crate) trait FleetView: GrantView {
    /// Returns the listener ports of a fleet, or `None` if it is missing or rejected.
    fn fleet(&self, name: &FleetName) -> Option<&FleetSettings>;
    /// Returns the rules of a fleet, or `None` if it is missing or rejected.
    fn rules(&self, name: &FleetName) -> Option<&Rules>;
    /// Returns the `defaultAllowSourceRanges` of a fleet.
    fn default_allow_list(&self, name: &FleetName) -> &[Network];
}

/// The default address lists of a fleet. Every Ingress and route reads the fleet's [`Rules`], so the lists are
/// not part of those.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DefaultLists {
    /// For the Ingresses that copy the list into their own policy.
    pub(crate) allow: Vec<Network>,
    pub(crate) contents: PolicyContents,
}

/// The settings that apply to all Ingresses and routes of a fleet.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rules {
    /// Without `blockedSourceRanges`, which only the listeners have. Blocking an address is urgent, and a change of
    /// these rules translates every Ingress and route again. The same holds for the [`DefaultLists`].
    pub(crate) settings: ProxySettings,
    /// The public HTTP port.
    pub(crate) http_port: u16,
    /// The public HTTPS port, used in redirects.
    pub(crate) https_port: u16,
    /// The Service and port for unmatched requests and error pages.
    pub(crate) default_backend: Option<(NamespacedName, Option<u16>)>,
    pub(crate) policies: FleetPolicies,
    pub(crate) request_headers: FleetHeaders,
    pub(crate) response_headers: FleetHeaders,
    pub(crate) domains: Domains,
    pub(crate) global_auth: Option<External>,
    /// The invalid settings.
    pub(crate) bad: Vec<BadSetting>,
    /// Rejects every Ingress if an access control setting is invalid.
    pub(crate) closed: Option<Finding>,
    /// Shared by all Ingresses without annotations.
    pub(crate) plain: Arc<Annotations>,
}

impl Rules {
    /// Compiles the settings of `origin`, a ProxyFleet or a template. `public` is the default for `publicPorts`.
    pub(crate) fn new(
        origin: &ObjectId,
        mut settings: ProxySettings,
        bad: &[BadSetting],
        public: FleetSettings,
    ) -> Rules {
        let kind = origin.kind();
        let name = origin.key();
        let mut bad = bad.to_vec();
        match subrequest_cas(&settings) {
            Ok(file) => settings.tenancy.subrequest_ca_file = file,
            Err(setting) => bad.push(setting),
        }

        let global_auth = settings.global_auth.as_ref().map(External::global).transpose().unwrap_or_else(|faults| {
            bad.splice(0..0, faults);
            None
        });
        let closed = bad.iter().find(|setting| setting.guards).map(|setting| {
            let field = &setting.field;
            let message =
                format!("access control setting {field} of {kind} {name} is invalid; contact the fleet owner");
            Finding::warning(Reason::Rejected, "spec", message)
        });
        let mut plain = annotations::read(&StringMap::default(), "", &settings);
        plain.rejections.extend(closed.clone());
        let backend = settings.default_backend.as_ref();
        let default_backend =
            backend.map(|backend| (NamespacedName::new(&name.namespace, &backend.service_name), backend.port));
        plain.upstream.fall_back_on(default_backend.as_ref());
        let auth = global_auth.as_ref().map(|external| (external.server.as_ref(), &external.auth));
        Rules {
            http_port: settings.public_ports.http.unwrap_or(public.http_port),
            https_port: settings.public_ports.https.unwrap_or(public.https_port),
            default_backend,
            policies: FleetPolicies::new(&origin.reference(), &settings, auth),
            request_headers: FleetHeaders::new("request", &settings.headers.request, &[], &mut bad),
            response_headers: FleetHeaders::new(
                "response",
                &settings.headers.response,
                &settings.headers.hide,
                &mut bad,
            ),
            domains: Domains::new(&settings.tenancy),
            global_auth,
            bad,
            closed,
            plain: Arc::new(plain),
            settings: ProxySettings { blocked_source_ranges: Vec::new(), ..settings },
        }
    }

    /// Removes the addresses of the default lists, so that only the presence of each list remains.
    pub(crate) fn take_default_lists(&mut self) -> DefaultLists {
        self.settings.default_deny_source_ranges = Vec::new();
        let allow = std::mem::take(&mut self.settings.default_allow_source_ranges);
        DefaultLists { allow, contents: self.policies.take_lists() }
    }

    /// Returns whether `crossNamespacePaths` lets namespaces that nobody has named add paths to a host.
    pub(crate) fn shares_host(&self, host: &Domain) -> bool {
        self.settings.tenancy.cross_namespace_paths && !self.domains.find(host).is_explicit()
    }

    /// Parses the annotations of an Ingress in `namespace`.
    pub(crate) fn annotations(&self, texts: &StringMap, namespace: &str) -> Arc<Annotations> {
        if !annotations::any(texts, &self.settings) {
            return Arc::clone(&self.plain);
        }
        let mut read = annotations::read(texts, namespace, &self.settings);
        read.rejections.extend(self.closed.clone());
        read.upstream.fall_back_on(self.default_backend.as_ref());
        Arc::new(read)
    }
}

/// Parses `tenancy.subrequestCAs`. Without them, the requests that need them fail, and no other.
fn subrequest_cas(settings: &ProxySettings) -> Result<Option<SecretFile>, BadSetting> {
    let pem = &settings.tenancy.subrequest_cas;
    let bad = |why| BadSetting { field: "spec.settings.tenancy.subrequestCAs".to_owned(), why, guards: false };
    if pem.is_empty() {
        return Ok(None);
    }
    if pem.contains("PRIVATE KEY") {
        return Err(bad("the value has a private key; remove it, and replace the key".to_owned()));
    }
    let file = files::ca_bundle(pem.as_bytes(), None);
    file.map(Some).map_err(|why| bad(format!("the value must be CA certificates in PEM, as in {why}")))
}

/// Returns the first setting for which every Ingress and route of the fleet would return 503, or its logins would fail.
pub fn invalid_access_control(fleet: &ProxyFleet) -> Option<BadSetting> {
    let of_global_auth = fleet.spec.settings.global_auth.as_ref().and_then(|auth| External::global(auth).err());
    let mut all = of_global_auth.into_iter().flatten().chain(fleet.bad_settings.iter().cloned());
    all.find(|setting| setting.guards).or_else(|| subrequest_cas(&fleet.spec.settings).err())
}
