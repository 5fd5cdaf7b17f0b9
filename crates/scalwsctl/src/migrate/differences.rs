//! Lists the intentional differences from ingress-nginx and detects the Ingresses they affect.

use std::collections::{BTreeMap, BTreeSet};

use translate::NamespacedName;
use translate::annotations::{Entry, entry};
use translate::objects::ProxySettings;

use super::ingress::{Location, NginxIngress};
use super::report::{Compatibility, Remark};

/// A difference that is not tied to an annotation. The migration guide quotes each `text` verbatim.
pub(super) struct Difference<Predicate> {
    pub(super) name: &'static str,
    pub(super) text: &'static str,
    applies: Predicate,
}

type Global = Difference<fn(&ProxySettings) -> bool>;
type PerIngress = Difference<fn(&NginxIngress, &IngressIndex<'_>) -> bool>;

/// Differences that affect every Ingress.
pub(super) const GLOBAL: [Global; 7] = [
    Global {
        name: "balancing",
        text: "round robin skips an endpoint that is busier than others; set ingress.defaults.roundRobin for strict \
             turns",
        applies: |settings| !settings.ingress.defaults.round_robin,
    },
    Global {
        name: "forwarded-headers",
        text: "X-Forwarded headers are honored and forwarded only from forwarded.trustedProxies; X-Forwarded-Host \
         never changes the Host",
        applies: |_| true,
    },
    Global {
        name: "ambiguous-paths",
        text: "a path returns 400 if a backend could interpret it (through %2F, //, ; or %0A) as that of a route \
         with other access control or in another namespace; within a namespace, case and a trailing slash count too",
        applies: |_| true,
    },
    Global {
        name: "unmatched-paths",
        text: "a path that matches no rule skips the redirect and authentication of the host's oldest Ingress",
        applies: |_| true,
    },
    Global {
        name: "refusal",
        text: "the admission webhook fails open: an invalid Ingress that is admitted gets an Event and returns 503, \
         and its previous version is not kept",
        applies: |_| true,
    },
    Global {
        name: "rate-limits",
        text: "rate limits count per proxy, as they did per nginx replica, so they change with the number of replicas; \
         a RoutePolicy with limits.fleetWide counts across the fleet",
        applies: |_| true,
    },
    Global {
        name: "monitoring",
        text: "metric names differ, and the proxy's own error responses are plain text",
        applies: |_| true,
    },
];

/// Differences that affect only some Ingresses.
pub(super) const PER_INGRESS: [PerIngress; 9] = [
    PerIngress {
        name: "shared-host",
        text: "a host belongs to the namespace of its oldest Ingress; other namespaces can add paths only with \
         tenancy.crossNamespacePaths, and never control its certificate, client certificates or regex mode",
        applies: |ingress, all| all.shares_a_host(ingress),
    },
    PerIngress {
        name: "equal-age",
        text: "if two Ingresses created in the same second conflict over a path or a host's certificate, the first by \
         name wins instead of the last; remove one of the claims",
        applies: |ingress, all| {
            claims(ingress).iter().any(|(claim, _)| all.claimants.get(claim).is_some_and(|them| them.len() > 1))
        },
    },
    PerIngress {
        name: "trailing-slash",
        text: "there is no 301 from /foo to /foo/: a Prefix path /foo/ serves /foo itself, and an Exact one does not \
             match it",
        applies: |ingress, all| {
            ingress
                .locations()
                .any(|at| at.path.len() > 1 && at.path.ends_with('/') && !all.regex_hosts.contains(at.host))
        },
    },
    PerIngress {
        name: "regex-neighbor",
        text: "paths stay literal when another Ingress puts the host into regex mode; --write adds use-regex if they \
         have a special character other than a dot",
        applies: |ingress, all| {
            let is_special = |c| r".+*?()[]{}|^$\".contains(c);
            ingress.locations().any(|at| {
                all.regex_hosts.contains(at.host) && !ingress.is_regex(at.path) && at.path.contains(is_special)
            })
        },
    },
    PerIngress {
        name: "default-backend-beside-rules",
        text: "spec.defaultBackend in an Ingress with rules also serves unknown hosts unless another Ingress claims \
         them or its hosts have access control, and its own hosts even if an older Ingress has them; use a path / to \
         cover only one host",
        applies: |ingress, _| ingress.object.spec.default_backend.is_some() && !ingress.object.spec.rules.is_empty(),
    },
    PerIngress {
        name: "tls-host-without-rule",
        text: "a host listed only in spec.tls is claimed for the namespace and gets the certificate; ingress-nginx \
             ignored it",
        applies: |ingress, all| {
            let rules = ingress.hosts();
            // The controller does not claim these: a wildcard beside named rules, and a name below a wildcard rule.
            let only_selects_certificate = |host: &str| match host.split_once('.') {
                Some(("*", _)) => !rules.is_empty() && !rules.contains(""),
                Some((_, parent)) => rules.contains(format!("*.{parent}").as_str()),
                None => false,
            };
            let mut hosts = ingress.object.spec.tls.iter().flat_map(|tls| &tls.hosts);
            hosts.any(|host| !all.namespaces.contains_key(host.as_str()) && !only_selects_certificate(host))
        },
    },
    PerIngress {
        name: "shared-service",
        text: "canary, hashing, balancing and service-upstream annotations on another Ingress for the same Service do \
         not apply to this one; copy the ones it needs",
        applies: |ingress, all| {
            ingress
                .locations()
                .filter_map(|at| all.service_options.get(&service(ingress, &at)?))
                .any(|service_options| service_options.len() > 1)
        },
    },
    PerIngress {
        name: "exempt-paths",
        text: "noAuthPaths and ingress.noRedirectPaths do not exempt a path that is rewritten, is a regular \
             expression, or also matches non-exempt paths",
        applies: |ingress, all| {
            ingress.locations().any(|at| {
                let mut rests =
                    all.exempt.iter().filter_map(|exempt| at.path.strip_prefix(exempt.trim_end_matches('/')));
                let is_below =
                    |rest: &str| rest.starts_with('/') || (rest.is_empty() && !all.regex_hosts.contains(at.host));
                rests.any(|rest| ingress.is_regex(at.path) || !is_below(rest))
            })
        },
    },
    PerIngress {
        name: "no-class",
        text: "an Ingress without a class is served only if the fleet's class is the default; set spec.ingressClassName",
        applies: |NginxIngress { object, .. }, _| {
            object.spec.ingress_class_name.is_none()
                && object.metadata.annotations.get("kubernetes.io/ingress.class").is_none()
        },
    },
];

/// Annotations that ingress-nginx applies to every user of a Service.
const SERVICE_ANNOTATIONS: [&str; 3] = ["upstream-hash-by", "load-balance", "service-upstream"];

/// (creation time, host, (path, is exact)). Without a path, the claim is for the host's certificate.
type Claim<'a> = (i64, &'a str, Option<(&'a str, bool)>);

/// Indexes over all Ingresses, for differences that involve several.
#[derive(Default)]
pub(super) struct IngressIndex<'a> {
    /// Paths exempt from authentication or redirects.
    exempt: Vec<&'a String>,
    /// The namespaces that use each host.
    namespaces: BTreeMap<&'a str, BTreeSet<&'a str>>,
    regex_hosts: BTreeSet<&'a str>,
    /// The Ingresses that claim each path, or the Secrets offered for each host.
    claimants: BTreeMap<Claim<'a>, BTreeSet<NamespacedName>>,
    /// Per Service, the distinct ([`SERVICE_ANNOTATIONS`] values, has canary) pairs of its paths.
    service_options: BTreeMap<NamespacedName, BTreeSet<([&'a str; 3], bool)>>,
    /// Hosts and paths with TLS backends.
    with_tls: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> IngressIndex<'a> {
    pub(super) fn of(ingresses: &'a [NginxIngress], settings: &'a ProxySettings) -> IngressIndex<'a> {
        let (canaries, mains): (Vec<_>, Vec<_>) = ingresses.iter().partition(|ingress| ingress.uses("canary"));
        let shadowed: BTreeSet<_> =
            canaries.into_iter().flat_map(NginxIngress::locations).map(|at| (at.host, at.path)).collect();
        let exempt = settings.no_auth_paths.iter().chain(&settings.ingress.no_redirect_paths).collect();
        let mut all = IngressIndex { exempt, ..IngressIndex::default() };
        for ingress in mains {
            for host in ingress.hosts() {
                all.namespaces.entry(host).or_default().insert(&ingress.key().namespace);
            }
            for (claim, by) in claims(ingress) {
                all.claimants.entry(claim).or_default().insert(by);
            }
            for at in ingress.locations() {
                all.regex_hosts.extend(ingress.is_regex(at.path).then_some(at.host));
                all.with_tls.extend(ingress.has_tls_backends().then_some((at.host, at.path)));
                if let Some(service) = service(ingress, &at) {
                    let option =
                        (SERVICE_ANNOTATIONS.map(|name| ingress.value(name)), shadowed.contains(&(at.host, at.path)));
                    all.service_options.entry(service).or_default().insert(option);
                }
            }
        }
        all
    }

    /// Returns whether another namespace also uses one of the Ingress's hosts.
    pub(super) fn shares_a_host(&self, ingress: &NginxIngress) -> bool {
        ingress.hosts().iter().any(|host| self.namespaces.get(host).is_some_and(|them| them.len() > 1))
    }

    /// Returns whether this is a canary whose main Ingress uses backend TLS.
    pub(super) fn inherits_tls(&self, ingress: &NginxIngress) -> bool {
        ingress.uses("canary") && ingress.locations().any(|at| self.with_tls.contains(&(at.host, at.path)))
    }
}

fn service(ingress: &NginxIngress, at: &Location<'_>) -> Option<NamespacedName> {
    Some(NamespacedName::new(&ingress.key().namespace, &at.rule.backend.service.as_ref()?.name))
}

fn claims(ingress: &NginxIngress) -> Vec<(Claim<'_>, NamespacedName)> {
    let created = ingress.object.metadata.creation_timestamp;
    let key = ingress.key();
    let paths =
        ingress.locations().map(|at| ((created, at.host, Some((at.path, at.rule.path_type == "Exact"))), key.clone()));
    let mut claims = Vec::from_iter(paths);
    for tls in &ingress.object.spec.tls {
        let secret = NamespacedName::new(&key.namespace, tls.secret_name.as_deref().unwrap_or_default());
        claims.extend(tls.hosts.iter().map(|host| ((created, host.as_str(), None), secret.clone())));
    }
    claims
}

impl<Predicate> Difference<Predicate> {
    fn remark(&self) -> Remark {
        Remark::new(Compatibility::Differs, self.name, self.text)
    }
}

pub(super) fn global(settings: &ProxySettings) -> Vec<Remark> {
    GLOBAL.iter().filter(|difference| (difference.applies)(settings)).map(Difference::remark).collect()
}

pub(super) fn for_ingress(ingress: &NginxIngress, all: &IngressIndex<'_>, settings: &ProxySettings) -> Vec<Remark> {
    let entries =
        ingress.annotations.keys().filter_map(|name| entry(name)).filter(|entry| !entry.difference.is_empty());
    let annotated = entries.filter_map(|entry| {
        Some(Remark::new(rate_difference(entry, ingress, settings)?, entry.name, entry.difference))
    });
    PER_INGRESS
        .iter()
        .filter(|difference| (difference.applies)(ingress, all))
        .map(Difference::remark)
        .chain(annotated)
        .collect()
}

/// Rates an annotation's documented difference for this Ingress. Returns `None` if it does not apply, and `Same` if it
/// applies only in cases that another remark reports.
fn rate_difference(entry: &Entry, ingress: &NginxIngress, settings: &ProxySettings) -> Option<Compatibility> {
    let value = ingress.value(entry.name);
    let only_if = |applies: bool| applies.then_some(Compatibility::Differs);
    let same_unless = |differs: bool| only_if(differs).or(Some(Compatibility::Same));
    match entry.name {
        "enable-global-auth" => {
            (!ingress.uses(entry.name) && settings.global_auth.is_some()).then_some(Compatibility::Same)
        }
        "proxy-ssl-verify" => Some(Compatibility::Same),
        _ if !ingress.uses(entry.name) => None,
        "backend-protocol" => only_if(ingress.has_tls_backends()),
        "denylist-source-range" => only_if(ingress.value("satisfy") == "any"),
        "auth-tls-match-cn" => only_if(ingress.value("auth-tls-verify-client") == "optional_no_ca"),
        "auth-url" => only_if(!value.starts_with("http://") || value.starts_with("http://$")),
        "rewrite-target" => same_unless(value.contains('?')),
        "allowlist-source-range" | "whitelist-source-range" | "force-ssl-redirect" => Some(Compatibility::Same),
        "use-regex" | "cors-allow-origin" | "auth-secret" | "service-upstream" | "canary" => Some(Compatibility::Same),
        _ => Some(Compatibility::Differs),
    }
}
