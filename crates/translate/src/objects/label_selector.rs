//! A label selector chooses Namespaces.

use gateway_types::{LabelRequirement, LabelSelector};

use super::StringMap;

/// The label that the API server sets on every Namespace.
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

/// Returns whether a Namespace with these labels meets all requirements of `selector`.
pub(crate) fn selects(selector: &LabelSelector, namespace: &str, labels: &StringMap) -> bool {
    let label = |key: &str| if key == NAME_LABEL { Some(namespace) } else { labels.get(key) };
    let holds = |LabelRequirement { key, operator, values }: &LabelRequirement| {
        let is_listed = label(key).is_some_and(|value| values.iter().any(|listed| listed == value));
        match operator.as_str() {
            "In" => is_listed,
            "NotIn" => !is_listed,
            operator => label(key).is_some() == (operator == "Exists"),
        }
    };
    selector.match_labels.iter().all(|(key, value)| label(key) == Some(value))
        && selector.match_expressions.iter().all(holds)
}
