//! What one Ingress brings to a host that it claims.

use std::sync::Arc;

use config::{CertificateName, ClientAuth, Domain, UrlTemplate};

use super::Purpose;
use crate::claims::PathKind;
use crate::held::SecretFile;
use crate::parse::{DomainClaim, Parsed, Route};
use crate::paths;
use crate::tls::TlsChoices;

/// What an Ingress brings to a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    /// It has a rule for the host. Naming it in `spec.tls`, or solving an ACME challenge for it, is none.
    pub(crate) has_rule: bool,
    /// None: no TLS; empty: TLS, but no usable certificate.
    pub(crate) certificates: Option<Vec<CertificateName>>,
    pub(crate) wishes: Option<Arc<Wishes>>,
}

/// What an Ingress says that concerns all who share the host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wishes {
    /// Sorted.
    pub(crate) topics: Vec<Topic>,
    pub(crate) client_auth: Option<(ClientAuth, SecretFile)>,
    pub(crate) app_root: Option<UrlTemplate>,
    pub(crate) names: Vec<(Domain, Purpose)>,
    /// Of each expression that is served and more than text: its beginning, and its length as it is written.
    pub(crate) expressions: Vec<(String, usize)>,
    /// The beginnings of the expressions that cannot be built, and of guarded paths that only look like one.
    pub(crate) unbuilt: Vec<String>,
    /// What the paths begin with that not everybody may use, in lower case.
    pub(crate) guarded: Vec<String>,
}

/// What claimants are indexed by, so that the oldest of each is found at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Regex,
    /// See [`Wishes::unbuilt`].
    Unbuilt,
    AppRoot,
    Names,
    ClientAuth,
    /// It asks for client certificates in a way that cannot be honoured.
    BrokenClientAuth,
    Passthrough,
    /// It has access control, or is refused and so may have.
    Guarded,
}

impl Offer {
    pub(crate) fn new(parsed: &Parsed, choices: Option<&TlsChoices>, domain: &Domain, claim: &DomainClaim) -> Offer {
        let has_rule = parsed.has_rule(claim);
        let wishes = choices.filter(|_| has_rule && !claim.weak).map(|choices| wishes(parsed, choices, domain, claim));
        Offer {
            has_rule,
            certificates: choices.and_then(|choices| choices.certificates.get(domain)).cloned(),
            wishes: wishes.filter(|wishes| !wishes.topics.is_empty()).map(Arc::new),
        }
    }
}

/// A refused Ingress keeps what decides which requests are its own, and what protects; it loses what would serve.
fn wishes(parsed: &Parsed, choices: &TlsChoices, domain: &Domain, claim: &DomainClaim) -> Wishes {
    let (annotations, referents) = (&parsed.annotations, choices.referents());
    let served = annotations.refusals.is_empty() && referents.refusals.is_empty();
    let guarded = !served || annotations.access.keeps_out();
    let mut wishes = Wishes {
        app_root: annotations.routing.app_root.clone().filter(|_| served),
        client_auth: referents.client_auth.clone(),
        names: claim.names.to_vec(),
        ..Wishes::default()
    };
    for route in &claim.routes {
        match route.expression.as_deref() {
            Some(one) if one.text.is_err() => wishes.unbuilt.push(one.beginning.clone()),
            Some(one) if !one.is_plain => wishes.expressions.push((one.beginning.clone(), route.path.len())),
            None if guarded && paths::looks_like_one(route.written()) => {
                wishes.unbuilt.push(paths::beginning(route.written()))
            }
            _ => {}
        }
    }
    // An exact path has nothing below it.
    let wide = claim.routes.iter().filter(|route| guarded && route.kind != PathKind::Exact);
    wishes.guarded = wide.map(Route::beginning).collect();
    let asks_for_certificates = annotations.access.client_certificates.is_some()
        || annotations.refusals.iter().any(|refusal| refusal.annotation.contains("/auth-tls-"));
    let can_pass = !domain.is_any() && claim.root().is_some();
    let topics = [
        (Topic::Regex, claim.routes.iter().any(|route| route.expression.is_some())),
        (Topic::Unbuilt, !wishes.unbuilt.is_empty()),
        (Topic::AppRoot, wishes.app_root.is_some()),
        (Topic::Names, !wishes.names.is_empty()),
        (Topic::ClientAuth, wishes.client_auth.is_some()),
        (Topic::BrokenClientAuth, asks_for_certificates && wishes.client_auth.is_none()),
        (Topic::Passthrough, served && annotations.routing.passthrough && can_pass),
        (Topic::Guarded, guarded),
    ];
    wishes.topics = topics.into_iter().filter_map(|(topic, holds)| holds.then_some(topic)).collect();
    wishes
}
