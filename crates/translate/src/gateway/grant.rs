//! A reference to another namespace needs a ReferenceGrant there (GEP-709).

use gateway_types::{GROUP, GrantFrom, GrantTo, ObjectReference};

use super::problem::Problem;
use crate::objects::{GatewayObject, GatewayObjectSpec, NamespacedName, ObjectId};
use crate::references::ReferenceView;

/// Read access to referenced objects and the grants for them.
pub(crate) trait GrantView: ReferenceView {
    /// Returns the grants in namespace `to` that mention namespace `from`.
    fn grants(&self, from: &str, to: &str) -> Vec<&GatewayObject>;
}

/// Returns the name that a reference in `from` resolves to.
pub(crate) fn target(from: &ObjectId, namespace: Option<&str>, name: &str) -> NamespacedName {
    NamespacedName::new(namespace.unwrap_or(&from.key().namespace), name)
}

/// Returns the kind of a reference to the core group, or `None` for another group.
pub(crate) fn core_kind<'a>(group: Option<&str>, kind: Option<&'a str>, default: &'a str) -> Option<&'a str> {
    group.is_none_or(str::is_empty).then(|| kind.unwrap_or(default))
}

/// Returns the Secret that a reference in `from` names, or `None` if it names another kind.
pub(crate) fn secret(from: &ObjectId, reference: &ObjectReference) -> Option<NamespacedName> {
    let kind = core_kind(reference.group.as_deref(), reference.kind.as_deref(), "Secret");
    (kind == Some("Secret")).then(|| target(from, reference.namespace.as_deref(), &reference.name))
}

/// Checks that `from` may refer to an object of the core group. The error does not reveal whether it exists.
pub(crate) fn check(
    view: &dyn GrantView,
    from: &ObjectId,
    kind: &str,
    to: &NamespacedName,
    field: &str,
) -> Result<(), Problem> {
    let own = &*from.key().namespace;
    let is_source = |one: &GrantFrom| one.group == GROUP && one.kind == from.kind() && one.namespace == own;
    let is_target = |one: &GrantTo| {
        one.group.is_empty() && one.kind == kind && one.name.as_deref().is_none_or(|name| *name == *to.name)
    };
    if *own == *to.namespace {
        return Ok(());
    }
    let mut grants = view.grants(own, &to.namespace);
    grants.retain(|grant| {
        matches!(&grant.spec, GatewayObjectSpec::ReferenceGrant(spec) if spec.from.iter().any(is_source) && spec.to.iter().any(is_target))
    });
    // An unknown field may restrict a grant.
    let fix = match grants.iter().min_by_key(|grant| grant.unknown.len()).map(|grant| (grant, grant.unknown.first())) {
        Some((_, None)) => return Ok(()),
        Some((grant, Some(field))) => {
            format!("remove the unknown field {field} from ReferenceGrant {}", grant.metadata.key)
        }
        None => format!("create one in namespace {} from kind {} in namespace {own}", to.namespace, from.kind()),
    };
    let message = format!("no valid ReferenceGrant allows the reference to {kind} {to}; {fix}");
    Err(Problem::new("RefNotPermitted", field, message))
}
