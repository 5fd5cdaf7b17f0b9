//! Finds the kinds in text that cannot be parsed, and classifies kinds by their name.

use config::text::sanitize;
use translate::{ObjectKind, spelling};

use super::group_of;

/// Returns the kind of each object in YAML text, which may be a template.
pub(super) fn written_in(yaml: &str) -> impl Iterator<Item = String> {
    let values = yaml.lines().filter_map(|line| line.strip_prefix("kind:"));
    values.map(|value| value.trim().trim_matches(['"', '\'']).to_owned())
}

/// Returns whether `kind` says what an object is, unlike an expression, a regex or a list.
pub(super) fn is_literal(kind: &str) -> bool {
    !kind.is_empty() && kind.chars().all(char::is_alphanumeric) && !kind.ends_with("List")
}

/// Returns whether a kind, ours or another gateway's, decides how requests are served.
pub(crate) fn affects_routing(kind: &str) -> bool {
    let is_policy = kind.ends_with("Policy") && !kind.ends_with("NetworkPolicy") && kind != "ImagePolicy";
    let is_ours = ObjectKind::parse(kind).is_some_and(|kind| kind.is_route() || kind.is_parent());
    is_policy
        || is_ours
        || is_traefik_route(kind)
        || matches!(kind, "Ingress" | "Middleware" | "ProxyFleet" | "ProxyFleetTemplate")
}

pub(crate) fn is_traefik_route(kind: &str) -> bool {
    matches!(kind, "IngressRoute" | "IngressRouteTCP" | "IngressRouteUDP")
}

/// Suggests a supported kind, unless the API group may be another project's, such as that of Istio's Gateway.
pub(crate) fn describe_typo(api_version: &str, kind: &str) -> Option<String> {
    let meant = spelling::closest(kind, ObjectKind::ALL.map(ObjectKind::as_str))?;
    let version = ObjectKind::parse(meant)?.api_versions()[0];

    // The group of a CustomResourceDefinition must contain a dot.
    let group = group_of(api_version);
    let is_kubernetes = !group.contains('.') || group.ends_with(".k8s.io");
    if !is_kubernetes && spelling::distance(group, group_of(version)).is_none() {
        return None;
    }
    Some(format!("{} {kind} is ignored; did you mean {version} {meant}?", sanitize(api_version, 253)))
}
