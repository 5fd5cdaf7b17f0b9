//! Finds the objects that query the metrics of ingress-nginx, and so get no data after a migration.

use serde_json::Value;

use super::report::{Compatibility, Remark};
use crate::client::cluster::{list, text};

/// The topic of the remarks, which `--accept` takes.
const TOPIC: &str = "nginx-metrics";
const METRIC_PREFIX: &str = "nginx_ingress_controller_";
/// The checks for which Flagger has built-in queries.
const FLAGGER_CHECKS: [&str; 2] = ["request-success-rate", "request-duration"];

const FOR_RELEASES: &str = "use the templates in docs/guides/canary-releases.md";
const FOR_QUERIES: &str = "see the table of metrics in docs/guides/migrate-differences.md";

/// A kind whose objects may query metrics.
pub(super) struct QueryingKind {
    name: &'static str,
    /// The API path that lists it in all namespaces.
    pub(super) path: &'static str,
    /// What happens without data.
    consequence: &'static str,
    advice: &'static str,
}

/// The kinds of Flagger, Argo Rollouts, KEDA, Kubernetes and the Prometheus Operator.
pub(super) const KINDS: [QueryingKind; 7] = [
    QueryingKind {
        name: "Canary",
        path: "/apis/flagger.app/v1beta1/canaries",
        consequence: "its releases halt",
        advice: FOR_RELEASES,
    },
    QueryingKind {
        name: "MetricTemplate",
        path: "/apis/flagger.app/v1beta1/metrictemplates",
        consequence: "the releases that use it halt",
        advice: FOR_RELEASES,
    },
    QueryingKind {
        name: "AnalysisTemplate",
        path: "/apis/argoproj.io/v1alpha1/analysistemplates",
        consequence: "its analyses get no data",
        advice: FOR_RELEASES,
    },
    QueryingKind {
        name: "ClusterAnalysisTemplate",
        path: "/apis/argoproj.io/v1alpha1/clusteranalysistemplates",
        consequence: "its analyses get no data",
        advice: FOR_RELEASES,
    },
    QueryingKind {
        name: "ScaledObject",
        path: "/apis/keda.sh/v1alpha1/scaledobjects",
        consequence: "its workload no longer scales with traffic",
        advice: FOR_QUERIES,
    },
    QueryingKind {
        name: "HorizontalPodAutoscaler",
        path: "/apis/autoscaling/v2/horizontalpodautoscalers",
        consequence: "its workload no longer scales with traffic",
        advice: FOR_QUERIES,
    },
    QueryingKind {
        name: "PrometheusRule",
        path: "/apis/monitoring.coreos.com/v1/prometheusrules",
        consequence: "its rules get no data",
        advice: FOR_QUERIES,
    },
];

/// An object that queries the metrics of ingress-nginx.
pub(super) struct MetricUser {
    /// Empty if the object has none.
    pub(super) namespace: String,
    pub(super) remark: Remark,
}

impl MetricUser {
    /// Returns `None` for any other object.
    pub(super) fn of(object: &Value) -> Option<MetricUser> {
        let QueryingKind { name: kind, consequence, advice, .. } =
            KINDS.iter().find(|kind| object["kind"] == kind.name)?;
        let spec = &object["spec"];
        if !spec.to_string().contains(METRIC_PREFIX) && !has_builtin_flagger_check(spec) {
            return None;
        }

        let namespace = text(&object["metadata"]["namespace"]).to_owned();
        let name = text(&object["metadata"]["name"]);
        let reference =
            if namespace.is_empty() { format!("{kind}/{name}") } else { format!("{kind}/{namespace}/{name}") };
        let message = format!("{reference} queries {METRIC_PREFIX}*, so {consequence}; {advice}");
        Some(MetricUser { namespace, remark: Remark::new(Compatibility::NeedsDecision, TOPIC, message) })
    }
}

/// Returns whether the spec of a Canary leaves a query for ingress-nginx to Flagger.
fn has_builtin_flagger_check(spec: &Value) -> bool {
    // The default provider is a flag of Flagger, which we cannot see.
    let is_nginx = match text(&spec["provider"]) {
        "" => spec["ingressRef"].is_object(),
        provider => provider == "nginx",
    };
    // Flagger runs the built-in query for these names even if the metric has a `templateRef`.
    let is_builtin = |metric: &Value| FLAGGER_CHECKS.contains(&text(&metric["name"]));
    is_nginx && list(&spec["analysis"]["metrics"]).iter().any(is_builtin)
}
