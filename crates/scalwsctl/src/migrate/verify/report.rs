//! Groups the differences, decides whether the comparison is conclusive, and renders the result.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::client::Outcome;
use super::compare::{self, Difference, Severity};
use super::request::Request;
use crate::exit_code::{FAILED, SUCCESS, UNKNOWN};
use crate::output::{Paint, count, sanitize};

/// The number of differences below each heading, unless the output is wide. Exposures are never truncated.
const SHOWN_MAX: usize = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Conclusion {
    Same,
    Differs,
    #[default]
    Inconclusive,
}

/// The requests that show one difference, shortest first.
#[derive(Debug, Serialize)]
pub(super) struct Group {
    #[serde(flatten)]
    pub(super) difference: Difference,
    pub(super) requests: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    pub(super) result: Conclusion,
    /// The number of requests to each installation.
    pub(super) sent: usize,
    /// The number of requests with a difference.
    pub(super) differing: usize,
    pub(super) differences: Vec<Group>,
    /// Why the absence of differences would prove nothing.
    pub(super) problems: Vec<String>,
    pub(super) notes: Vec<String>,
    #[serde(skip)]
    requests: BTreeMap<Difference, Vec<String>>,
    #[serde(skip)]
    old: Responses,
    #[serde(skip)]
    new: Responses,
    /// The requests to which neither installation responded, by the errors.
    #[serde(skip)]
    unanswered: BTreeMap<String, Vec<String>>,
}

/// What one installation has returned.
#[derive(Debug, Default)]
struct Responses {
    statuses: BTreeSet<u16>,
    last_error: String,
}

impl Report {
    pub(super) fn add(&mut self, request: &Request, old: &Outcome, new: &Outcome) {
        self.sent += 1;
        for (responses, outcome) in [(&mut self.old, old), (&mut self.new, new)] {
            match outcome {
                Ok(response) => responses.statuses.extend([response.status.as_u16()]),
                Err(error) => responses.last_error.clone_from(error),
            }
        }
        if let (Err(old), Err(new)) = (old, new) {
            self.unanswered.entry(format!("old: {old}; new: {new}")).or_default().push(request.to_string());
            return;
        }
        let differences = compare::differences(request, old, new);
        self.differing += usize::from(!differences.is_empty());
        for difference in differences {
            self.requests.entry(difference).or_default().push(request.to_string());
        }
    }

    /// Fills in the differences and the result after the last request.
    pub(super) fn finish(&mut self) {
        for (difference, mut requests) in std::mem::take(&mut self.requests) {
            requests.sort_by_key(|request| (request.len(), request.clone()));
            self.differences.push(Group { difference, requests });
        }
        self.add_problems();
        // An old installation that never responds may be denying this client, which is what the new one must do too.
        let is_exposed = self.differences.iter().any(|group| group.difference.severity == Severity::Exposed);
        let both_responded = !self.old.statuses.is_empty() && !self.new.statuses.is_empty();
        if is_exposed || (both_responded && !self.differences.is_empty()) {
            self.result = Conclusion::Differs;
        } else if self.problems.is_empty() {
            self.result = Conclusion::Same;
        }
    }

    fn add_problems(&mut self) {
        if self.sent == 0 {
            self.problems.push("found no request to send; check the input, --class and --namespace".to_owned());
            return;
        }
        for (flag, Responses { statuses, last_error }) in [("--old", &self.old), ("--new", &self.new)] {
            if statuses.is_empty() {
                self.problems.push(format!(
                    "{flag} never responded ({last_error}); the address is wrong, or it is closed to this machine"
                ));
            } else if statuses.iter().all(|status| matches!(status, 400 | 403 | 404 | 500..)) {
                self.problems.push(format!(
                    "{flag} returned only 400, 403, 404 or 5xx; check that it serves these hosts to this machine"
                ));
            }
        }
        for (errors, requests) in &self.unanswered {
            let example = requests.first().map_or("", String::as_str);
            let requests = count(requests.len(), "request");
            self.problems.push(format!("neither installation responded to {requests}, such as {example} ({errors})"));
        }
    }

    pub(super) fn exit_code(&self) -> u8 {
        match self.result {
            Conclusion::Same => SUCCESS,
            Conclusion::Differs => FAILED,
            Conclusion::Inconclusive => UNKNOWN,
        }
    }

    pub(super) fn text(&self, wide: bool, paint: Paint) -> String {
        let mut out = String::new();
        for groups in self.differences.chunk_by(|one, next| one.difference.severity == next.difference.severity) {
            let (heading, limit) = match groups[0].difference.severity {
                Severity::Exposed => (paint.bad("DENIED BY THE OLD INSTALLATION, BUT NOT BY THE NEW ONE"), usize::MAX),
                Severity::Changed => (paint.warn("DIFFERENT RESPONSES"), SHOWN_MAX),
                Severity::Header => (paint.warn("DIFFERENT SECURITY HEADERS"), SHOWN_MAX),
            };
            let shown = if wide { groups.len() } else { groups.len().min(limit) };
            out += &format!("{heading}\n");
            out.extend(groups[..shown].iter().map(|group| group.text(wide)));
            if shown < groups.len() {
                out += &format!("  and {} more (-o wide)\n", groups.len() - shown);
            }
            out.push('\n');
        }
        out.extend(self.notes.iter().map(|note| format!("note: {}\n", sanitize(note))));
        out.extend(self.problems.iter().map(|problem| format!("{} {}\n", paint.warn("warning:"), sanitize(problem))));
        let sent = count(self.sent, "request");
        out + &match self.result {
            Conclusion::Same => paint.good(&format!("No differences in {sent}.")),
            Conclusion::Differs => paint.bad(&format!("The responses differ for {} of {sent}.", self.differing)),
            Conclusion::Inconclusive => paint.warn("The comparison is inconclusive."),
        }
    }
}

impl Group {
    fn text(&self, wide: bool) -> String {
        let Difference { aspect, old, new, .. } = &self.difference;
        let shown = if wide { self.requests.len() } else { 1 };
        let mut lines = Vec::from_iter(self.requests.iter().take(shown).map(|request| format!("  {request}")));
        if let (Some(last), more @ 1..) = (lines.last_mut(), self.requests.len().saturating_sub(shown)) {
            *last += &format!(" and {more} more");
        }
        lines.extend([format!("    old {aspect}: {old}"), format!("    new {aspect}: {new}")]);
        lines.iter().map(|line| sanitize(line) + "\n").collect()
    }
}
