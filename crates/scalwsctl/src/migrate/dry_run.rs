//! Translates the Ingresses for an in-memory fleet and turns the findings into a report.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::json;
use translate::annotations::{Treatment, entry};
use translate::objects::{PortRef, ProxySettings};
use translate::{
    BUILTIN_CLASS, Cause, Change, ClusterState, Finding, NamespacedName, Object, ObjectId, ObjectKind, Reason,
    Settings, Severity, translate,
};

use super::backend_tls;
use super::differences::{self, IngressIndex};
use super::ingress::NginxIngress;
use super::inventory::Inventory;
use super::nginx::{Ingresses, Nginx};
use super::placeholders::{Need, placeholder, references};
use super::plan::{FLEET, Plan};
use super::report::{Compatibility, IngressReport, Remark, Report, Summary};
use crate::cli::ACME_NAMESPACE;
use crate::output::progress;

/// Annotations without which the same clients get the same responses.
pub(super) const DISPENSABLE: &[&str] = &[
    "auth-cache-key",
    "auth-cache-duration",
    "connection-proxy-header",
    "enable-opentracing",
    "proxy-ssl-ciphers",
    "ssl-ciphers",
    "upstream-hash-by-subset",
    "upstream-hash-by-subset-size",
];

/// Builds the report for the inventory with `plan` applied. `acme` switches ACME on.
pub(super) fn run(inventory: &Inventory, nginx: &Nginx, plan: &Plan, acme: bool) -> Result<Report> {
    let values = plan.values.clone();
    let mut setting_remarks = plan.settings.clone();
    let settings: ProxySettings = serde_json::from_value(values["fleet"]["settings"].clone())?;
    let Ingresses { selected, invalid, mut left_out } = nginx.converted_ingresses(inventory, plan);
    let unrendered = nginx.unrendered(inventory, &mut left_out);
    let (cluster_state, assumed) = cluster_state(inventory, plan, &selected, &settings, acme)?;
    let fleet_id = ObjectId::new(ObjectKind::ProxyFleet, NamespacedName::new(FLEET.0, FLEET.1));
    progress::show("translating");
    let translation = translate(&cluster_state);
    let of_fleet = translation.drafts.get(&fleet_id).into_iter().flat_map(|draft| &draft.findings);
    let unusable = of_fleet.filter(|finding| finding.reason == Reason::SettingInvalid);
    setting_remarks.extend(
        unusable.map(|finding| Remark::new(Compatibility::Refused, &finding.field, finding.message.to_string())),
    );

    let index = IngressIndex::of(&selected, &settings);
    let reports = progress::track("assessing Ingresses", selected.iter()).map(|ingress| {
        let mut remarks = BTreeSet::from_iter(differences::for_ingress(ingress, &index, &settings));
        let planned = plan.remarks.get(ingress.key()).map_or(&[][..], Vec::as_slice);
        let with_advice = |remark: Remark| {
            let own = plan.advice.range((ingress.key().clone(), "")..).take_while(|((key, _), _)| key == ingress.key());
            let advice = own.filter(|((_, name), _)| *name == remark.about).map(|(_, advice)| advice.clone()).next();
            Remark { message: advice.unwrap_or(remark.message), ..remark }
        };
        remarks.extend(planned.iter().cloned());
        let own = [ObjectId::new(ObjectKind::Ingress, ingress.key().clone())];
        let ids = plan.replaced.get(ingress.key()).map_or(&own[..], Vec::as_slice);
        for draft in ids.iter().filter_map(|id| translation.drafts.get(id)) {
            remarks.extend(
                draft
                    .findings
                    .iter()
                    // The remarks on backend TLS below say the same.
                    .filter(|finding| !backend_tls::REASONS.contains(&finding.reason))
                    .map(|finding| remark(finding, index.shares_a_host(ingress), &settings.ingress.annotations_prefix))
                    .map(with_advice),
            );
            remarks.extend(backend_tls::remarks(ingress, index.inherits_tls(ingress), draft, &translation));
            remarks.extend(draft.certificate_requests.iter().map(|request| {
                let text = format!(
                    "no Secret covers {}, so a certificate is ordered if acme.domains allows it",
                    request.host.host
                );
                Remark::new(Compatibility::Differs, "acme", text)
            }));
        }
        remarks
            .extend(references(ingress).iter().filter(|(id, _)| assumed.contains(id)).map(|(id, _)| not_checked(id)));
        IngressReport::new(ingress.key(), remarks)
    });
    let invalid = invalid.iter().map(|(name, why)| {
        IngressReport::new(name, [Remark::new(Compatibility::Refused, "ManifestInvalid", why)].into())
    });
    let missing = nginx.config_map.iter().filter(|name| inventory.data(name).is_none());
    let missing = missing.map(|name| format!("ConfigMap {name} is missing or forbidden, so its settings are unknown"));
    let variables = nginx.settings_with_variables(inventory).into_iter();
    let variables =
        variables.map(|name| format!("{name} has a variable; substitute it, as with: flux envsubst --strict"));
    let mut report = Report {
        classes: nginx.classes.clone(),
        config_map: nginx.config_map.as_ref().map(ToString::to_string),
        values,
        settings: setting_remarks.into_iter().collect(),
        everywhere: differences::global(&settings),
        objects: reports.chain(invalid).collect(),
        left_out,
        unrendered,
        unread: inventory.unread.iter().cloned().chain(missing).chain(variables).collect(),
        unchecked: nginx.unchecked(inventory),
        other_files: inventory.other_files,
        other_gateways: inventory.other_gateways.clone(),
        decisions: plan.decisions.clone(),
        written: Vec::new(),
        summary: Summary::default(),
    };
    report.count();
    Ok(report)
}

/// Returns the fleet, the Ingresses and their referenced objects, and the IDs of the placeholders among them.
pub(super) fn cluster_state(
    inventory: &Inventory,
    plan: &Plan,
    ingresses: &[NginxIngress],
    settings: &ProxySettings,
    acme: bool,
) -> Result<(ClusterState, BTreeSet<ObjectId>)> {
    // Loopback endpoints occur only in directories for `up --echo`; an API server rejects them.
    let mut cluster_state = ClusterState::new(Settings {
        allow_loopback_endpoints: true,
        acme_namespace: acme.then(|| ACME_NAMESPACE.to_owned()),
        ..Settings::local(80, 443)
    });
    let mut put = |object: Object| cluster_state.apply(&Change::Put(object.into()));
    put(Object::from_value(json!({
        "apiVersion": "scalws.io/v1alpha1", "kind": "ProxyFleet", "metadata": { "namespace": FLEET.0, "name": FLEET.1 },
        "spec": { "workload": { "kind": "Deployment", "name": "proxies" }, "settings": plan.values["fleet"]["settings"] },
    }))?);
    let mut needs: BTreeMap<ObjectId, BTreeSet<Need>> = BTreeMap::new();
    for ingress in ingresses {
        let mut moved = ingress.object.clone();
        moved.spec.ingress_class_name = Some(BUILTIN_CLASS.into());
        if !plan.replaced.contains_key(ingress.key()) {
            put(Object::Ingress(moved));
        }
        for (id, need) in references(ingress) {
            needs.entry(id).or_default().extend([need]);
        }
    }
    let existing = inventory.all(ObjectKind::RoutePolicy).chain(inventory.all(ObjectKind::ReferenceGrant));
    existing.filter_map(|(_, object)| Object::from_value(object).ok()).for_each(&mut put);
    for object in &plan.objects {
        put(Object::from_value(object.clone())?);
    }
    if let Some(backend) = &settings.default_backend {
        let id = ObjectId::new(ObjectKind::Service, NamespacedName::new(FLEET.0, &backend.service_name));
        needs
            .entry(id)
            .or_default()
            .insert(Need::Port(PortRef { name: "".into(), number: backend.port.unwrap_or(80) }));
    }
    let mut assumed = BTreeSet::new();
    for (id, needs) in needs.into_iter().filter(|(id, _)| !inventory.absent.contains(id)) {
        if let Some(Ok(object)) = inventory.get(&id).map(Object::from_value) {
            put(object);
        } else if let Ok(object) = Object::from_value(placeholder(&id, &needs)?) {
            put(object);
            assumed.insert(id);
        }
    }
    let is_placeholder = |slice: &translate::objects::EndpointSlice| {
        slice.service().is_some_and(|name| assumed.contains(&ObjectId::new(ObjectKind::Service, name)))
    };
    let slices = inventory.all(ObjectKind::EndpointSlice).filter_map(|(_, slice)| Object::from_value(slice).ok());
    slices.filter(|object| matches!(object, Object::EndpointSlice(slice) if !is_placeholder(slice))).for_each(put);
    Ok((cluster_state, assumed))
}

fn not_checked(id: &ObjectId) -> Remark {
    Remark::new(
        Compatibility::NotChecked,
        id.kind().as_str(),
        format!("{} is unavailable and assumed to be valid", id.key()),
    )
}

fn remark(finding: &Finding, shares_a_host: bool, prefix: &str) -> Remark {
    let annotation = finding.annotation().map(|name| name.strip_prefix(&format!("{prefix}/")).unwrap_or(name));
    let result = match finding.severity {
        Severity::Note => Compatibility::Same,
        Severity::Warning => match compatibility(finding.reason, shares_a_host) {
            Compatibility::Differs if annotation.is_some_and(|name| is_lost(name, finding)) => {
                Compatibility::NeedsDecision
            }
            result => result,
        },
    };
    let Some(name) = annotation else {
        return Remark::new(result, finding.reason.as_str(), finding.message.to_string());
    };
    let same = if finding.reason == Reason::AnnotationUnknown { " (ingress-nginx 1.15 ignores it too)" } else { "" };
    Remark::new(result, name, format!("{}{same}", finding.message))
}

/// Rates a warning by its reason.
fn compatibility(reason: Reason, shares_a_host: bool) -> Compatibility {
    match reason {
        // These problems also exist under ingress-nginx.
        Reason::ServiceNotFound | Reason::PortNotFound | Reason::SecretMissing => Compatibility::Same,
        // Traffic that ingress-nginx serves is no longer served.
        Reason::Rejected
        | Reason::HostConflict
        | Reason::HostInvalid
        | Reason::PathInvalid
        | Reason::TooLarge
        | Reason::TlsModeConflict
        | Reason::BudgetExceeded
        | Reason::ExternalNameRefused
        | Reason::AuthHostShared => Compatibility::Refused,
        // Within one namespace, the older Ingress also wins under ingress-nginx.
        Reason::PathConflict if shares_a_host => Compatibility::Refused,
        Reason::MoreFindings
        | Reason::NoClass
        | Reason::ListenersFixed
        | Reason::SettingInvalid
        | Reason::Merged
        | Reason::PolicyDetached
        | Reason::PolicyRequired
        | Reason::RedirectUri
        | Reason::PathConflict
        | Reason::RegexMode
        | Reason::PathLiteral
        | Reason::ClientCertificates
        | Reason::Passthrough
        | Reason::PathReplaced
        | Reason::CanaryUnused
        | Reason::DefaultBackendNotServed
        | Reason::PortByTarget
        | Reason::BackendCaMissing
        | Reason::BackendNameMismatch
        | Reason::BackendNameDefault
        | Reason::ResourceBackendUnsupported
        | Reason::EndpointRefused
        | Reason::EndpointPortMismatch
        | Reason::CertificateInvalid
        | Reason::CertificateMismatch
        | Reason::CertificateConflict
        | Reason::CertificateDefault
        | Reason::RedirectedToHttps
        | Reason::AnnotationUnknown
        | Reason::AnnotationIgnored
        | Reason::AnnotationInvalid
        | Reason::ListenerInvalid
        | Reason::NotAttached
        | Reason::RuleInvalid
        | Reason::NoBackend
        | Reason::ReferenceInvalid
        | Reason::FieldIgnored
        | Reason::KeysUnencrypted
        | Reason::NoIdentityHeaders => Compatibility::Differs,
    }
}

/// Returns whether a warning may mean that an annotation no longer does what it did under ingress-nginx.
fn is_lost(annotation: &str, finding: &Finding) -> bool {
    // ingress-nginx also ignores an annotation without its prerequisite.
    let lacks_prerequisite = match finding.cause.as_deref() {
        Some(Cause::LacksPrerequisite) => true,
        Some(Cause::Missing(_) | Cause::NotGranted(_)) | None => false,
    };
    // Only `tenancy.ignoreSnippets` ignores a snippet, so the owner has decided.
    let is_snippet = entry(annotation).is_some_and(|entry| entry.treatment == Treatment::Snippet);
    !(lacks_prerequisite || is_snippet || DISPENSABLE.contains(&annotation))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_annotation_is_lost_unless_it_lacks_a_prerequisite_whatever_the_message() {
        let rate = |message: &str, cause| {
            let finding = Finding {
                severity: Severity::Warning,
                reason: Reason::AnnotationIgnored,
                field: "metadata.annotations[prefix/session-cookie-name]".to_owned(),
                cause,
                message: message.to_owned().into(),
            };
            remark(&finding, false, "prefix").result
        };

        assert_eq!(rate("any words", Some(Box::new(Cause::LacksPrerequisite))), Compatibility::Differs);
        assert_eq!(rate("ignored: requires affinity", None), Compatibility::NeedsDecision);
    }
}
