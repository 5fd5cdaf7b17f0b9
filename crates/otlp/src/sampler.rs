//! Decides which traces are recorded.

use opentelemetry::trace::SpanKind;
use opentelemetry_sdk::trace::Sampler::TraceIdRatioBased;
use opentelemetry_sdk::trace::{SamplingDecision, ShouldSample};

/// One of the built-in samplers of OpenTelemetry. `always_on` has the ratio 1, and `always_off` has 0.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sampler {
    /// The fraction of traces to record, from 0 to 1.
    pub ratio: f64,
    /// Whether a span with a parent follows the parent's decision instead.
    pub parent_based: bool,
}

impl Sampler {
    /// Returns whether to record a span of a trace. `parent` is the sampled flag of its parent, if it has one.
    pub fn samples(self, trace_id: u128, parent: Option<bool>) -> bool {
        let inherited = if self.parent_based { parent } else { None };
        inherited.unwrap_or_else(|| {
            let result =
                TraceIdRatioBased(self.ratio).should_sample(None, trace_id.into(), "", &SpanKind::Internal, &[], &[]);
            result.decision == SamplingDecision::RecordAndSample
        })
    }
}
