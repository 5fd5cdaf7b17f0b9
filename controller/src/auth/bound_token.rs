//! Maps a bound ServiceAccount token to a fleet, given its TokenReview, its pod and the pod's owners.
//!
//! The checks do no I/O and reject incomplete or ambiguous input (KEP-1205, KEP-4193; TokenReview v1).

use std::time::SystemTime;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use k8s_openapi::api::authentication::v1::TokenReviewStatus;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use serde_json::Value;
use translate::{FleetName, NamespacedName};

use crate::fleets::declared::{Declared, WorkloadKind};

/// The audience that an agent's token must have.
pub const AUDIENCE: &str = "scalws.io/agent";

/// Keys in `status.user.extra` of a TokenReview.
const POD_NAME: &str = "authentication.kubernetes.io/pod-name";
const POD_UID: &str = "authentication.kubernetes.io/pod-uid";
const NODE_NAME: &str = "authentication.kubernetes.io/node-name";

/// The reason for rejecting a token. It is logged but never sent to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the error messages document the variants")]
pub enum Rejection {
    #[error("the token is invalid or expired")]
    NotAuthenticated,
    #[error("the token is not for the audience {AUDIENCE}")]
    Audience,
    #[error("the token is not a ServiceAccount token")]
    NotServiceAccount,
    #[error("the token is not bound to a pod")]
    NotPodBound,
    #[error("no pod has this name and UID")]
    NoPod,
    #[error("the pod is terminating or has terminated")]
    PodEnded,
    #[error("the pod runs as another service account")]
    OtherServiceAccount,
    #[error("the pod runs on another node")]
    OtherNode,
    #[error("no Deployment, DaemonSet or StatefulSet controls the pod")]
    NoWorkload,
    #[error("no ProxyFleet or Gateway in the pod's namespace declares its workload")]
    NotDeclared,
    #[error("the controller has not completed its initial sync; see its /readyz")]
    NotSynced,
    #[error("the pod's Deployment is not controlled by the Gateway that it is named after")]
    OtherGateway,
    #[error("several ProxyFleets declare the pod's workload")]
    Ambiguous,
    #[error("no IngressClass or GatewayClass names the fleet in its parameters")]
    NoConsent,
    #[error("TokenReview rate limit exceeded")]
    Throttled,
    #[error("the API server is unavailable")]
    Unavailable,
}

impl Rejection {
    /// Returns the value of the `result` metric label.
    pub fn label(self) -> &'static str {
        match self {
            Rejection::NotAuthenticated => "not_authenticated",
            Rejection::Audience => "audience",
            Rejection::NotServiceAccount => "not_service_account",
            Rejection::NotPodBound => "not_pod_bound",
            Rejection::NoPod => "no_pod",
            Rejection::PodEnded => "pod_ended",
            Rejection::OtherServiceAccount => "other_service_account",
            Rejection::OtherNode => "other_node",
            Rejection::NoWorkload => "no_workload",
            Rejection::NotDeclared => "not_declared",
            Rejection::OtherGateway => "other_gateway",
            Rejection::Ambiguous => "ambiguous",
            Rejection::NoConsent => "no_consent",
            Rejection::Throttled => "throttled",
            Rejection::Unavailable | Rejection::NotSynced => "unavailable",
        }
    }

    /// Returns whether the rejection depends only on the token, not on the cluster state.
    pub fn is_permanent(self) -> bool {
        use Rejection::{Audience, NotAuthenticated, NotPodBound, NotServiceAccount};
        matches!(self, NotAuthenticated | Audience | NotServiceAccount | NotPodBound)
    }
}

/// The claims of a token that the API server has verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundToken {
    /// The namespace of the ServiceAccount and the pod.
    pub namespace: String,
    /// The ServiceAccount name.
    pub service_account: String,
    /// The pod name.
    pub pod: String,
    /// The pod UID.
    pub uid: String,
    /// The node name, reported since Kubernetes 1.30.
    pub node: Option<String>,
}

/// Returns the namespace and pod UID that a token claims, without verifying them. Returns `None` if it has expired.
pub fn claimed(token: &str, now: SystemTime) -> Option<(String, String)> {
    let of = kubernetes_claims(token, now)?;
    Some((of.get("namespace")?.as_str()?.to_owned(), of.get("pod")?.get("uid")?.as_str()?.to_owned()))
}

/// Returns the claim `kubernetes.io` of a token that has not expired, without verifying it.
pub(super) fn kubernetes_claims(token: &str, now: SystemTime) -> Option<Value> {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    if claims.get("exp")?.as_u64()? <= now.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs() {
        return None;
    }
    claims.get("kubernetes.io").cloned()
}

/// Returns the namespace and name of the ServiceAccount that a TokenReview authenticated for `wanted`.
pub(super) fn service_account<'a>(
    status: &'a TokenReviewStatus,
    wanted: &str,
) -> Result<(&'a str, &'a str), Rejection> {
    if status.authenticated != Some(true) || status.error.as_ref().is_some_and(|error| !error.is_empty()) {
        return Err(Rejection::NotAuthenticated);
    }
    // An authenticator without audience support leaves this empty. Such a token is meant for the API server.
    if !status.audiences.iter().flatten().any(|audience| audience == wanted) {
        return Err(Rejection::Audience);
    }
    let user = status.user.as_ref().ok_or(Rejection::NotServiceAccount)?;
    let name = user.username.as_deref().and_then(|name| name.strip_prefix("system:serviceaccount:"));
    let (namespace, service_account) =
        name.and_then(|name| name.split_once(':')).ok_or(Rejection::NotServiceAccount)?;
    if !is_name(namespace) || !is_name(service_account) {
        return Err(Rejection::NotServiceAccount);
    }
    Ok((namespace, service_account))
}

/// Returns whether a TokenReview says anything about a pod, which it does only for a token that is bound to one.
pub(super) fn names_pod(status: &TokenReviewStatus) -> bool {
    let extra = status.user.as_ref().and_then(|user| user.extra.as_ref());
    extra.is_some_and(|extra| extra.contains_key(POD_NAME) || extra.contains_key(POD_UID))
}

/// Extracts the verified claims from a TokenReview.
///
/// # Errors
/// Fails unless the token is authenticated, has [`AUDIENCE`] and is bound to a pod.
pub fn bound(status: &TokenReviewStatus) -> Result<BoundToken, Rejection> {
    let (namespace, service_account) = service_account(status, AUDIENCE)?;
    let extra = |key: &str| match status.user.as_ref()?.extra.as_ref()?.get(key)?.as_slice() {
        [value] if is_name(value) => Some(value.clone()),
        _ => None,
    };
    let (pod, uid) = extra(POD_NAME).zip(extra(POD_UID)).ok_or(Rejection::NotPodBound)?;
    let namespace = namespace.to_owned();
    let service_account = service_account.to_owned();
    Ok(BoundToken { namespace, service_account, pod, uid, node: extra(NODE_NAME) })
}

/// Checks the pod against the token and returns its controlling owner.
///
/// # Errors
/// Fails if the pod is missing, terminating, unowned or does not match the token.
pub fn controller_of(bound: &BoundToken, pod: Option<&Pod>) -> Result<OwnerReference, Rejection> {
    let pod = pod.filter(|pod| pod.metadata.uid.as_deref() == Some(&*bound.uid)).ok_or(Rejection::NoPod)?;
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    if pod.metadata.deletion_timestamp.is_some() || matches!(phase, Some("Succeeded" | "Failed")) {
        return Err(Rejection::PodEnded);
    }
    let spec = pod.spec.as_ref().ok_or(Rejection::NoPod)?;
    if spec.service_account_name.as_deref() != Some(&*bound.service_account) {
        return Err(Rejection::OtherServiceAccount);
    }
    if let (Some(reported), Some(node)) = (&bound.node, &spec.node_name)
        && reported != node
    {
        return Err(Rejection::OtherNode);
    }
    controller(&pod.metadata)
}

/// Returns the controlling owner of an object.
///
/// # Errors
/// Fails unless there is exactly one and it is in `apps/v1`.
pub fn controller(metadata: &ObjectMeta) -> Result<OwnerReference, Rejection> {
    let mut owners = metadata.owner_references.iter().flatten().filter(|owner| owner.controller == Some(true));
    let owner = owners.next().filter(|owner| owner.api_version == "apps/v1").ok_or(Rejection::NoWorkload)?;
    // The API server allows only one controller.
    if owners.next().is_some() || !is_name(&owner.name) {
        return Err(Rejection::NoWorkload);
    }
    Ok(owner.clone())
}

/// Returns the owner's kind if a fleet can declare it as its workload.
pub fn workload_kind(owner: &OwnerReference) -> Option<WorkloadKind> {
    match owner.kind.as_str() {
        "Deployment" => Some(WorkloadKind::Deployment),
        "DaemonSet" => Some(WorkloadKind::DaemonSet),
        "StatefulSet" => Some(WorkloadKind::StatefulSet),
        _ => None,
    }
}

/// Returns the fleet that declares a workload. Only a Gateway's own fleet can declare a name that is reserved for one.
///
/// # Errors
/// Fails unless exactly one fleet declares it and a class references that fleet.
pub fn fleet(declared: &Declared, namespace: &str, kind: WorkloadKind, name: &str) -> Result<FleetName, Rejection> {
    let is_of_gateway = kind == WorkloadKind::Deployment && FleetName::is_gateway_workload(name);
    let mut fleets = declared.fleets.iter().filter(|(fleet, declaration)| {
        let workload = declaration.workload.as_ref();
        *fleet.namespace == *namespace
            && workload.is_some_and(|workload| workload.kind == kind && workload.name == name)
            && fleet.gateway().is_some() == is_of_gateway
    });
    let (fleet, declaration) = fleets.next().ok_or(Rejection::NotDeclared)?;
    if fleets.next().is_some() {
        return Err(Rejection::Ambiguous);
    }
    if !declaration.consented {
        return Err(Rejection::NoConsent);
    }
    Ok(fleet.clone())
}

/// Checks what a Gateway's own fleet requires in addition. `workload` is the metadata of the pod's Deployment.
///
/// # Errors
/// Fails unless the Gateway with the fleet's UID controls the Deployment and the pod runs as the fleet's account.
pub fn check_gateway(fleet: &FleetName, bound: &BoundToken, workload: &ObjectMeta) -> Result<(), Rejection> {
    if fleet.gateway().is_none() {
        return Ok(());
    }
    let is_gateway = |owner: &OwnerReference| {
        let group = owner.api_version.split_once('/').map(|(group, _)| group);
        (owner.controller, group, &*owner.kind) == (Some(true), Some(gateway_types::GROUP), "Gateway")
            && FleetName::of_gateway(&NamespacedName::new(&bound.namespace, &owner.name), &owner.uid) == *fleet
    };
    if !workload.owner_references.iter().flatten().any(is_gateway) {
        return Err(Rejection::OtherGateway);
    }
    if bound.service_account != fleet.workload_name() {
        return Err(Rejection::OtherServiceAccount);
    }
    Ok(())
}

/// Returns whether a name or UID is safe to use in a request path.
fn is_name(text: &str) -> bool {
    let inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || matches!(b, b'-' | b'.');
    (1..=253).contains(&text.len()) && text.bytes().all(inner) && !text.starts_with('.')
}

#[cfg(test)]
mod tests;
