//! Defines the `-o json` report and derives the exit code from it.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;

use crate::exit_code::{FAILED, SUCCESS, UNKNOWN};
use crate::repository::Unchecked;

/// How an Ingress or setting migrates, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Compatibility {
    /// Traffic that was served or blocked no longer is, so action is required.
    Refused,
    /// The owner must answer a [`Decision`] first. Whatever is neither converted nor known to be harmless gets this.
    NeedsDecision,
    /// Traffic is served, but clients or backends may notice a change.
    Differs,
    /// An input was unavailable. Used only for remarks.
    NotChecked,
    Same,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Remark {
    pub(super) result: Compatibility,
    /// An annotation, a key, the name of a difference in the guide, or the reason of an Event.
    pub(super) about: String,
    pub(super) message: String,
    /// The JSON pointer of the Helm value whose change answers the remark.
    #[serde(skip)]
    pub(super) setting: Option<String>,
}

impl Remark {
    pub(super) fn new(result: Compatibility, about: &str, message: impl Into<String>) -> Remark {
        Remark { result, about: about.to_owned(), message: message.into(), setting: None }
    }

    /// Lets a change to the Helm value at `path` answer the remark.
    pub(super) fn answered_by(self, path: &[&str]) -> Remark {
        let escaped = path.iter().map(|name| format!("/{}", name.replace('~', "~0").replace('/', "~1")));
        Remark { setting: Some(escaped.collect()), ..self }
    }
}

/// A question that only the owner can answer, because it affects security. It fails the command.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Decision {
    /// A short name, such as `trusted-proxies`.
    pub(super) about: String,
    pub(super) question: String,
    /// Ingresses as `Ingress/namespace/name`. Empty if the decision affects the whole fleet.
    pub(super) affects: Vec<String>,
    pub(super) options: Vec<DecisionOption>,
    /// The JSON pointer of the Helm value that holds the proposed answer. A change to it answers the question.
    #[serde(skip)]
    pub(super) setting: Option<String>,
}

/// One answer to a [`Decision`].
#[derive(Clone, Debug, Serialize)]
pub(super) struct DecisionOption {
    /// When to choose it, and where the lines go.
    pub(super) when: String,
    /// YAML to paste; may be empty.
    pub(super) lines: String,
}

/// The number of Ingresses with each result, and of the settings that block the migration.
#[derive(Debug, Default, Serialize)]
pub(super) struct Summary {
    pub(super) same: usize,
    pub(super) differs: usize,
    pub(super) needs_decision: usize,
    pub(super) refused: usize,
    pub(super) settings_needs_decision: usize,
    pub(super) settings_refused: usize,
}

/// The result for one Ingress.
#[derive(Debug, Serialize)]
pub(super) struct IngressReport {
    #[serde(rename = "ref")]
    pub(super) reference: String,
    pub(super) result: Compatibility,
    pub(super) remarks: BTreeSet<Remark>,
}

impl IngressReport {
    pub(super) fn new(name: &translate::NamespacedName, remarks: BTreeSet<Remark>) -> IngressReport {
        let mut report = IngressReport { reference: format!("Ingress/{name}"), result: Compatibility::Same, remarks };
        report.rate();
        report
    }

    /// Updates `result`.
    pub(super) fn rate(&mut self) {
        let worst = self.remarks.first().map(|remark| remark.result);
        self.result = worst.filter(|worst| *worst != Compatibility::NotChecked).unwrap_or(Compatibility::Same);
    }
}

/// A release whose Ingresses were not examined.
#[derive(Debug, Serialize)]
pub(super) struct Unrendered {
    #[serde(rename = "ref")]
    pub(super) reference: String,
    /// The number of Ingresses that the inline values enable.
    pub(super) ingresses: usize,
    pub(super) has_other_values: bool,
    /// Renders the chart. Words in capitals are placeholders.
    pub(super) command: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub(super) classes: BTreeSet<String>,
    pub(super) config_map: Option<String>,
    /// The Helm values used for the translation.
    pub(super) values: Value,
    pub(super) settings: BTreeSet<Remark>,
    /// Differences that affect all Ingresses.
    pub(super) everywhere: Vec<Remark>,
    pub(super) objects: Vec<IngressReport>,
    /// The number of Ingresses in each other class.
    pub(super) left_out: BTreeMap<String, usize>,
    pub(super) unread: Vec<String>,
    /// Templates, patches and objects with variables.
    pub(super) unchecked: Vec<Unchecked>,
    /// The number of files without a manifest.
    pub(super) other_files: usize,
    /// The number of routes and policies of each kind that ingress-nginx does not serve.
    pub(super) other_gateways: BTreeMap<String, usize>,
    /// Helm releases that have or may have Ingresses.
    pub(super) unrendered: Vec<Unrendered>,
    pub(super) decisions: Vec<Decision>,
    /// The files that `--write` produced, relative to its directory.
    pub(super) written: Vec<String>,
    pub(super) summary: Summary,
}

impl Report {
    /// Updates `summary`.
    pub(super) fn count(&mut self) {
        let objects = |result| self.objects.iter().filter(|object| object.result == result).count();
        let settings = |result| self.settings.iter().filter(|remark| remark.result == result).count();
        self.summary = Summary {
            same: objects(Compatibility::Same),
            differs: objects(Compatibility::Differs),
            needs_decision: objects(Compatibility::NeedsDecision),
            refused: objects(Compatibility::Refused),
            settings_needs_decision: settings(Compatibility::NeedsDecision),
            settings_refused: settings(Compatibility::Refused),
        };
    }

    pub(super) fn keep_namespace(&mut self, namespace: &str) {
        let is_in_it = |reference: &String| status::namespace_of(reference) == namespace;
        self.objects.retain(|object| is_in_it(&object.reference));
        self.decisions.retain(|decision| decision.affects.is_empty() || decision.affects.iter().any(is_in_it));
        self.count();
    }

    pub(super) fn exit_code(&self, strict: bool) -> u8 {
        match self.settings_exit_code(strict) {
            _ if self.objects.iter().any(|object| fails(object.result, strict)) => FAILED,
            _ if !self.decisions.is_empty() => FAILED,
            // A mistyped class must not pass in CI.
            SUCCESS if self.objects.is_empty() => UNKNOWN,
            SUCCESS if !self.unrendered.is_empty() => UNKNOWN,
            code => code,
        }
    }

    pub(super) fn settings_exit_code(&self, strict: bool) -> u8 {
        let is_undecided = self.decisions.iter().any(|decision| decision.setting.is_some());
        if is_undecided || self.settings.iter().any(|remark| fails(remark.result, strict)) {
            return FAILED;
        }
        if self.unread.is_empty() && self.unchecked.is_empty() { SUCCESS } else { UNKNOWN }
    }
}

fn fails(result: Compatibility, strict: bool) -> bool {
    result <= Compatibility::NeedsDecision || (strict && result == Compatibility::Differs)
}
