//! Renders an explanation as text: outcomes, steps, then warnings.

use router::Reason;
use status::AgentLiveness;

use super::Report;
use crate::explain::{Branch, Condition, Need, Outcome, Stage, Step};
use crate::output::columns::{self, cell};
use crate::output::{Paint, sanitize};

/// The maximum list length without `-o wide`.
const MAX_ITEMS: usize = 4;

pub(super) fn render(report: &Report, request_line: &str, wide: bool, paint: Paint) -> String {
    let explanation = &report.explanation;
    let mut out = sanitize(&format!("{request_line}, at fleet {}", report.fleet)) + "\n";
    for Branch { share, outcome } in &explanation.outcomes {
        let percent =
            if explanation.outcomes.len() > 1 { format!("{}%: ", (share * 1e5).round() / 1e3) } else { String::new() };
        let style = if outcome.is_error() { Paint::bad } else { Paint::good };
        out += &format!("  {percent}{}\n", style(paint, &sanitize(&sentence(outcome, wide))));
    }
    out.extend(explanation.conditions.iter().map(|it| format!("  {}\n", paint.warn(&sanitize(&condition(it))))));
    out += &format!("\n{}\n", steps(&explanation.steps, wide, paint));
    let warnings = report.warnings.iter().map(|it| format!("{} of {}: {}", it.reason, it.object, it.message));
    out.extend(truncate(warnings, wide).iter().map(|line| paint.warn(&sanitize(line)) + "\n"));
    let refused = report.refused.iter().map(|object| format!("{object} is NOT LIVE: it is refused"));
    out.extend(truncate(refused, wide).iter().map(|line| paint.bad(&sanitize(line)) + "\n"));
    let is_served = report.refused.is_empty() && !explanation.outcomes.iter().any(|branch| branch.outcome.is_error());
    out.extend(report.agents.as_ref().map(|agents| liveness(agents, is_served, wide, paint)));
    out.extend(
        report
            .stale_reason
            .as_ref()
            .map(|stale_reason| format!("{}: {}\n", paint.warn("UNCERTAIN"), sanitize(stale_reason))),
    );
    if let Some(namespace) = &report.namespace {
        let note = format!(
            "Only namespace {namespace} is considered. The fleet and other namespaces may add routes and policies."
        );
        out += &format!("{}\n", paint.warn(&sanitize(&note)));
    }
    out
}

fn truncate(all: impl Iterator<Item = String>, wide: bool) -> Vec<String> {
    let mut all: Vec<String> = all.collect();
    if !wide && all.len() > MAX_ITEMS {
        let rest = all.split_off(MAX_ITEMS).len();
        all.push(format!("and {rest} more (-o wide)"));
    }
    all
}

fn sentence(outcome: &Outcome, wide: bool) -> String {
    let listed = |endpoints: &[String]| truncate(endpoints.iter().cloned(), wide).join(", ");
    match outcome {
        Outcome::Forward { pool, endpoints, host, target, instead_of } => {
            let error = instead_of
                .as_ref()
                .map(|own| format!("{}; for the error page it ", sentence(own, wide)))
                .unwrap_or_default();
            format!("{error}goes to {pool} ({}) as {target} with Host {host}", listed(endpoints))
        }
        Outcome::Stream { pool, endpoints } => format!("is forwarded to {pool} ({})", listed(endpoints)),
        Outcome::Redirect { status, location } => format!("gets {status} to {location}"),
        Outcome::Response { status, reason, why } => format!("gets {status}: {why} [{reason}]"),
        Outcome::Closed { why } => format!("gets no response: {why}"),
    }
}

fn condition(Condition { any_of, otherwise }: &Condition) -> String {
    let needs = any_of.iter().map(|need| match need {
        Need::Certificate => "the client's certificate is trusted",
        Need::NoCertificate => "it presents none",
        Need::Subject => "the subject of the client's certificate matches",
        Need::WithinLimits => "the client is within the limits",
        Need::NoMatchingRule => "no rule matches the verified identity",
        Need::Password => "the username and password are valid",
        Need::Session => "the user has logged in",
        Need::Token => "the bearer token is valid",
        Need::Approval => "the authentication service allows it",
    });
    let otherwise = match otherwise {
        Outcome::Response { status, reason, .. } if *reason == Reason::Oidc.code() => {
            format!("gets 302 to the provider if it is a page navigation, or else {status} [{reason}]")
        }
        Outcome::Response { status, reason, .. } if *reason == Reason::External.code() => {
            format!("gets the status that the service chooses, such as {status} [{reason}]")
        }
        Outcome::Response { status, reason, .. } => format!("gets {status} [{reason}]"),
        other => sentence(other, false),
    };
    format!("if {}; otherwise the request {otherwise}", needs.collect::<Vec<_>>().join(" or "))
}

fn steps(steps: &[Step], wide: bool, paint: Paint) -> String {
    let mut rows = Vec::new();
    for group in steps.chunk_by(|a, b| a.stage == b.stage) {
        // Settings that come from a policy are not visible in the route's own manifest.
        let is_detail = matches!(group[0].stage, Stage::Headers | Stage::Timeouts | Stage::Retries);
        if !wide && is_detail && group.iter().all(|step| step.from.is_empty()) {
            continue;
        }
        let shown = if wide || group[0].stage != Stage::Outranked { group.len() } else { MAX_ITEMS };
        let stage = format!("{:?}", group[0].stage).to_lowercase();
        rows.extend(
            group
                .iter()
                .take(shown)
                .map(|step| [&stage, &step.name, &step.from.join(","), &step.detail].map(|text| cell(text))),
        );
        if group.len() > shown {
            rows.push([&stage, &format!("{} more", group.len() - shown), "", "(-o wide)"].map(cell));
        }
    }
    columns::render(["STEP", "NAME", "FROM", "DETAIL"], &rows, paint)
}

fn liveness(agents: &[AgentLiveness], is_served: bool, wide: bool, paint: Paint) -> String {
    let others = agents.iter().filter(|agent| !agent.live);
    let summary = match (others.clone().count(), agents.len()) {
        (_, 0) => paint.bad("NOT LIVE: the fleet has no proxy"),
        (0, all) if !is_served => format!("how {all} of {all} proxies respond"),
        (0, all) => paint.good(&format!("live on {all} of {all} proxies")),
        (without, all) => paint.bad(&format!("NOT LIVE on {without} of {all} proxies, which may respond differently")),
    };
    let lines = truncate(others.map(|agent| format!("{}: {}", agent.agent, agent.why)), wide);
    lines.iter().fold(format!("This is {summary}\n"), |out, line| out + "  " + &sanitize(line) + "\n")
}

#[cfg(test)]
mod tests {
    use super::super::Warning;
    use super::*;
    use crate::explain::Explanation;

    #[test]
    fn a_login_redirects_page_navigations() {
        let otherwise = Outcome::Response { status: 401, reason: Reason::Oidc.code(), why: String::new() };
        let text = condition(&Condition { any_of: vec![Need::Session], otherwise });
        assert!(text.contains("gets 302 to the provider if it is a page navigation, or else 401"), "{text}");
    }

    #[test]
    fn fields_are_sanitized_and_lagging_proxies_are_listed() {
        let x = || "a\x1b[2J\r\u{202e}".to_owned();
        let explanation = Explanation {
            outcomes: vec![Branch {
                share: 1.0,
                outcome: Outcome::Forward { pool: x(), endpoints: vec![x()], host: x(), target: x(), instead_of: None },
            }],
            conditions: vec![Condition {
                any_of: vec![Need::Approval],
                otherwise: Outcome::Redirect { status: 302, location: x() },
            }],
            steps: vec![Step { stage: Stage::Route, name: x(), detail: x(), from: vec![x()] }],
        };
        let warnings = vec![Warning { object: x(), reason: x(), message: x() }];
        let agents = Some(vec![AgentLiveness { agent: x(), why: x(), ..AgentLiveness::default() }]);
        let text = render(
            &Report {
                fleet: x(),
                explanation,
                warnings,
                refused: vec![x()],
                agents,
                namespace: Some(x()),
                stale_reason: Some(x()),
            },
            &x(),
            false,
            Paint::plain(),
        );
        assert_eq!(text.matches(&sanitize(&x())).count(), 18, "{text:?}");
        assert!(!text.contains('\x1b') && text.contains("NOT LIVE on 1 of 1 proxies"), "{text:?}");
    }
}
