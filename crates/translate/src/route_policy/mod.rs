//! The RoutePolicies of a namespace are compiled together, because they share its size limits (ADR 0021).
//!
//! [`references`] reads their Secrets and ConfigMaps, and [`compile`] builds their resources. Ingresses and routes use
//! the result through [`crate::references::route_policy`], so a policy that nothing uses is sent to no proxy.

mod claim_rules;
mod compile;
mod external_auth;
mod fields;
mod forwarding;
mod oidc;
mod references;
mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;

use gateway_types::ParentReference;

use self::compile::ReferencedFiles;
use self::references::FileReader;
pub(crate) use self::references::PolicyReferences;
use crate::model::{
    ConditionReason, Draft, DraftParts, Finding, GatewayStatus, ParentDraft, PolicyContents, Reason, Served, condition,
    shorten,
};
use crate::objects::{
    DecodedRoutePolicy, GatewayObject, GatewayObjectSpec, NamespacedName, Object, ObjectId, RoutePolicySpec,
};
use crate::references::grant::{GrantView, Referrer};
use crate::references::route_policy::{Compiled, RoutePolicy, TargetPolicies, redirect_uri_note};
use crate::references::subrequest::SubrequestTarget;
use crate::tenancy::cost;

/// The limit for the specs of all policies in a namespace, as compact JSON.
const NAMESPACE_BYTES_MAX: usize = 1 << 20;
/// The limit for the memory of all their compiled regexes.
const NAMESPACE_REGEX_BYTES_MAX: usize = 16 << 20;

/// Read access to what policies refer to.
pub(crate) trait TargetView: GrantView {
    fn target(&self, id: &ObjectId) -> Option<&GatewayObject>;
}

/// The policies of one namespace.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespacePolicies {
    pub(crate) by_name: BTreeMap<NamespacedName, Arc<RoutePolicy>>,
    pub(crate) by_target: BTreeMap<ObjectId, TargetPolicies>,
    pub(crate) drafts: BTreeMap<ObjectId, Arc<Draft>>,
    pub(crate) contents: PolicyContents,
    compilations: BTreeMap<NamespacedName, Arc<Compilation>>,
}

/// The result of the compiler with its inputs, so that a change of one policy does not compile the others again.
#[derive(Debug)]
struct Compilation {
    object: Arc<Object>,
    files: ReferencedFiles,
    result: Result<Arc<Compiled>, Finding<ConditionReason>>,
    contents: PolicyContents,
}

impl Compilation {
    fn new(object: &Arc<Object>, spec: &RoutePolicySpec, files: ReferencedFiles) -> Compilation {
        let mut result = compile::compile(&object.id(), spec, &files);
        let mut contents = PolicyContents::new();
        if let Ok(Compiled { resource: Some(policy), .. }) = &mut result {
            policy.move_contents(&mut contents);
        }
        Compilation { object: Arc::clone(object), files, result: result.map(Arc::new), contents }
    }
}

/// Returns the parts of an object if it is a RoutePolicy.
pub(crate) fn decoded(object: &Object) -> Option<(&GatewayObject, &DecodedRoutePolicy)> {
    match object {
        Object::Gateway(whole @ GatewayObject { spec: GatewayObjectSpec::RoutePolicy(policy), .. }) => {
            Some((whole, policy))
        }
        _ => None,
    }
}

/// Compiles the policies of a namespace. `previous` only saves work.
pub(crate) fn build(
    view: &dyn TargetView,
    namespace: &str,
    mut objects: Vec<&Arc<Object>>,
    previous: Option<&NamespacePolicies>,
) -> NamespacePolicies {
    objects.sort_by_key(|object| (object.metadata().creation_timestamp, object.key().clone()));
    let mut all = NamespacePolicies::default();
    let mut reader = FileReader::new(view, namespace);
    let mut total_bytes = 0;
    let mut regex_bytes = 0;
    for object in objects {
        let Some((whole, policy)) = decoded(object) else { continue };
        let key = object.key();
        let spec = &policy.spec;
        let mut findings = Vec::new();
        let (files, bad_reference) = reader.read(spec, &mut findings);
        if policy.bytes <= DecodedRoutePolicy::BYTES_MAX {
            total_bytes += policy.bytes;
        }
        let has_regex = rules::has_regex(&spec.rules);
        let check_regexes = |total| {
            if has_regex && total > NAMESPACE_REGEX_BYTES_MAX {
                Err(above_namespace_limit("16 MiB of compiled regexes"))
            } else {
                Ok(())
            }
        };
        let own = check_decoded(whole, policy, total_bytes).and(check_regexes(regex_bytes)).and_then(|()| {
            let old = previous.and_then(|previous| previous.compilations.get(key));
            let old = old.filter(|old| Arc::ptr_eq(&old.object, object) && old.files == files);
            let compilation = old.cloned().unwrap_or_else(|| Arc::new(Compilation::new(object, spec, files)));
            let result = compilation.result.clone();
            all.contents.extend(compilation.contents.clone());
            all.compilations.insert(key.clone(), compilation);
            // The regexes of an invalid policy may have been compiled too.
            regex_bytes += result.as_ref().map_or_else(|_| cost::policy_regexes(spec) as usize, |it| it.regex_bytes);
            let compiled = result?;
            check_regexes(regex_bytes).map(|()| compiled)
        });
        let mut issuers = spec.jwt.iter().flat_map(|jwt| jwt.issuers());
        if let Some((at, _)) = issuers.find(|(_, it)| it.jwks.url.trim_start().starts_with("http://")) {
            let message = "the keys are fetched without TLS, so whoever can intercept that request can forge tokens; \
                           use https://, a ConfigMap or a Secret";
            findings.push(Finding::warning(Reason::KeysUnencrypted, format!("{at}.jwks.url"), message));
        }
        let compiled = match (&own, &bad_reference) {
            (Ok(compiled), None) => Ok(Arc::clone(compiled)),
            (Err(problem), _) | (Ok(_), Some(problem)) => Err(problem.clone()),
        };
        let servers = compiled.iter().flat_map(|compiled| &compiled.servers);
        let target = |server| SubrequestTarget::new(view, Referrer::route_policy(namespace), server);
        let mut targets: Vec<_> = servers.map(|(field, server)| (field.clone(), target(server))).collect();
        if let Ok(compiled) = &compiled
            && let Some((server, pool)) = &compiled.provider
        {
            targets.push((oidc::ISSUER_FIELD.to_owned(), target(server).with_provider(pool.clone())));
        }
        let login = compiled.as_ref().ok().and_then(|compiled| compiled.login());
        findings.extend(login.map(|login| redirect_uri_note(login, std::iter::once("HOST"))));
        let result = Arc::new(RoutePolicy { key: key.clone(), compiled, targets });
        // An invalid policy keeps its targets, so that they fail closed.
        for (target, section) in object.policy_targets() {
            let by_section = &mut all.by_target.entry(target).or_default().by_section;
            by_section.entry(section).or_default().push(Arc::clone(&result));
        }
        // The invalid part of a policy may be its access control.
        let closed = if spec.controls_access() || own.is_err() { missing_sections(view, object) } else { Vec::new() };
        for (target, why) in &closed {
            all.by_target.entry(target.clone()).or_default().missing_section.get_or_insert_with(|| why.clone());
        }
        all.by_name.insert(key.clone(), result);
        all.drafts.insert(object.id(), draft(view, (whole, policy), own.err(), bad_reference, &closed, findings));
    }
    all
}

/// Returns the targets that lack a listener or rule that `policy` names, each with a message. A target that the policy
/// also names as a whole loses nothing, and is left out.
fn missing_sections(view: &dyn TargetView, policy: &Object) -> Vec<(ObjectId, String)> {
    let targets = policy.policy_targets();
    let mut missing = Vec::new();
    for (target, section) in &targets {
        let Some((object, section)) = view.target(target).zip(section.as_deref()) else { continue };
        if object.has_section(section) || targets.contains(&(target.clone(), None)) {
            continue;
        }
        let what = if target.kind().is_route() { "rule" } else { "listener" };
        let why = format!(
            "RoutePolicy {} protects the {what} {:?}, which {} {} does not have; restore the name, or correct the \
             policy's sectionName",
            policy.key(),
            shorten(section),
            target.kind(),
            target.key()
        );
        missing.push((target.clone(), why));
    }
    missing
}

fn above_namespace_limit(limit: &str) -> Finding<ConditionReason> {
    let message = format!("this policy and the older ones of its namespace exceed {limit}; remove or shorten some");
    Finding::new(ConditionReason::TooLarge, "spec", message)
}

/// Checks what is known without compiling the policy.
fn check_decoded(
    whole: &GatewayObject,
    policy: &DecodedRoutePolicy,
    total_bytes: usize,
) -> Result<(), Finding<ConditionReason>> {
    if policy.bytes > DecodedRoutePolicy::BYTES_MAX {
        let message = format!("{} bytes exceed the limit of 128 KiB; split or shorten the policy", policy.bytes);
        Err(Finding::new(ConditionReason::TooLarge, "spec", message))
    } else if let Some((field, why)) = &policy.fault {
        Err(Finding::new(ConditionReason::Invalid, field, why))
    } else if let Some(field) = whole.unknown.first() {
        Err(Finding { reason: ConditionReason::Invalid, ..Finding::unknown_field(field) })
    } else if total_bytes > NAMESPACE_BYTES_MAX {
        Err(above_namespace_limit("1 MiB"))
    } else {
        Ok(())
    }
}

/// Builds the status. `invalid` is a problem of the policy itself, and `closed` has its [`missing_sections`].
fn draft(
    view: &dyn TargetView,
    (whole, policy): (&GatewayObject, &DecodedRoutePolicy),
    invalid: Option<Finding<ConditionReason>>,
    bad_reference: Option<Finding<ConditionReason>>,
    closed: &[(ObjectId, String)],
    mut findings: Vec<Finding>,
) -> Arc<Draft> {
    let namespace = whole.metadata.namespace();
    let targets = &policy.spec.target_refs;
    let missing = targets.iter().enumerate().filter_map(|(at, target)| {
        let id = target.id(namespace)?;
        let finding = match (view.target(&id), &target.section_name) {
            (None, _) => Finding::missing(id.kind(), id.key()),
            (Some(object), Some(name)) if !object.has_section(name) => Finding::bad_reference(format!(
                "{} {} has no listener or rule named {:?}",
                id.kind(),
                id.key(),
                shorten(name)
            )),
            _ => return None,
        };
        let is_closed = closed.iter().any(|(target, _)| *target == id);
        let effect = if is_closed { "none of them is served" } else { "the policy has no effect there" };
        let finding = finding.map_message(|why| format!("{why}, so {effect}; correct the reference"));
        Some(finding.for_condition(ConditionReason::TargetNotFound, format!("spec.targetRefs[{at}]")))
    });
    let missing: Vec<_> = missing.collect();
    let with_effect = |problem: Finding<ConditionReason>| {
        problem.so("the Ingresses and routes that use the policy are not served until this is fixed")
    };
    let invalid = invalid.map(with_effect);
    let bad_reference = bad_reference.map(with_effect);
    let unusable =
        invalid.clone().or_else(|| bad_reference.clone().map(|it| Finding { reason: ConditionReason::Invalid, ..it }));
    let no_target = if missing.len() == targets.len() { missing.first() } else { None };
    let conditions = vec![
        condition("Accepted", unusable.as_ref().or(no_target)),
        condition("ResolvedRefs", bad_reference.as_ref().or(missing.first())),
    ];
    let references = bad_reference.iter().chain(&missing).map(|problem| problem.for_event(Reason::ReferenceInvalid));
    findings.splice(0..0, invalid.iter().map(|problem| problem.for_event(Reason::Rejected)).chain(references));
    let generation = whole.metadata.generation;
    let is_refused = unusable.is_some();
    let ancestors = targets.iter().enumerate().filter_map(|(at, target)| {
        let reference = ParentReference {
            kind: Some(target.id(namespace)?.kind().as_str().into()),
            name: target.name.as_str().into(),
            namespace: Some(namespace.into()),
            section_name: target.section_name.as_deref().map(Into::into),
            ..ParentReference::default()
        };
        let not_found = missing.iter().find(|problem| problem.field == format!("spec.targetRefs[{at}]"));
        let conditions = vec![condition("Accepted", unusable.as_ref().or(not_found))].into();
        Some(ParentDraft { reference, conditions, fleet: None, resources: Vec::new() })
    });
    let status = GatewayStatus::RoutePolicy(ancestors.collect());
    let mut draft = DraftParts { generation, findings, conditions, is_refused, fleets: Vec::new(), status }.finish();
    // The other warnings leave the whole policy in effect.
    if !is_refused && missing.is_empty() {
        Arc::make_mut(&mut draft).served = Served::Full;
    }
    draft
}
