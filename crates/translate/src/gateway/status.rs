//! The status of Gateways and routes reports that the Gateway API is not served yet.

use std::sync::Arc;

use crate::model::{Condition, Draft, Finding, Served, reasons};
use crate::objects::{GatewayObject, GatewayObjectSpec, Object};

const REASON: &str = "NotSupportedYet";
const MESSAGE: &str = "the Gateway API is not supported yet; use an Ingress";

/// Returns the draft of a Gateway or route, and `None` for other kinds. It depends on no other object.
pub(crate) fn draft(object: &Object) -> Option<Arc<Draft>> {
    let Object::Gateway(object) = object else { return None };
    let conditions = match (&object.spec, object.parents()) {
        (GatewayObjectSpec::Gateway(_), _) => vec![refused(None)],
        (_, Some(parents)) => parents.iter().map(|parent| refused(Some(object.parent_name(parent)))).collect(),
        _ => return None,
    };
    // A route without parents has no place for a condition, but must not appear to be served.
    let finding = || Finding::warning(reasons::REJECTED, "kind", MESSAGE);
    let findings = if conditions.is_empty() { vec![finding()] } else { Vec::new() };
    Some(Arc::new(Draft {
        findings,
        conditions,
        served: Served::Refused,
        fleets: Vec::new(),
        resources: Vec::new(),
        uncertified: Box::default(),
    }))
}

fn refused(parent: Option<String>) -> Condition {
    Condition { kind: "Accepted", status: false, reason: REASON, message: MESSAGE.to_owned(), parent }
}

impl GatewayObject {
    /// Formats a parent of this route for [`Condition::parent`]: `namespace/gateway#section`.
    pub fn parent_name(&self, parent: &gateway_types::ParentReference) -> String {
        let namespace = parent.namespace.as_deref().unwrap_or(self.metadata.namespace());
        let section = parent.section_name.as_ref().map_or(String::new(), |section| format!("#{section}"));
        format!("{namespace}/{}{section}", parent.name)
    }
}
