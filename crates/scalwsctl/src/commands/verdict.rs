//! The verdict on one object that follows from its status.

use status::{EventType, ObjectStatus, Served};

/// What becomes of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// Nothing of it is served.
    Refused,
    /// It is served in part, or something about it is wrong.
    Degraded,
    /// It is not known yet.
    Unsettled,
    /// All is well.
    Accepted,
}

impl Verdict {
    /// In one word.
    pub fn word(self) -> &'static str {
        match self {
            Verdict::Refused => "refused",
            Verdict::Degraded => "degraded",
            Verdict::Unsettled => "unsettled",
            Verdict::Accepted => "accepted",
        }
    }
}

/// What people are told of an object.
pub trait Judged {
    /// The first rule that holds; the rules are those of `e2e/cases/README.md`, section "Verdicts".
    fn verdict(&self) -> Verdict;
    /// The verdict in one word for people, who want to know too that nobody asked us to serve the object.
    fn word(&self) -> &'static str;
    /// Whether it belongs to another controller, or to none.
    fn is_not_ours(&self) -> bool;
    /// Why it is not simply accepted: reason and message, each pair once, the worst first.
    fn reasons(&self) -> Vec<(String, String)>;
}

impl Judged for ObjectStatus {
    fn verdict(&self) -> Verdict {
        let any = |kind: &str, status: &str| self.conditions.iter().any(|c| c.kind == kind && c.status == status);
        let mut accepted = self.conditions.iter().filter(|c| c.kind == "Accepted").peekable();
        let refused = accepted.peek().is_some() && accepted.all(|c| c.status == "False");
        let mut warnings = self.events.iter().filter(|e| e.kind == EventType::Warning).peekable();
        let warned = warnings.peek().is_some();
        // A body that stopped a proxy is disabled everywhere; what that leaves of the object, the controller knows.
        let disabled = self.served == Some(Served::Refused) && self.events.iter().any(|e| e.reason == "Quarantined");
        if refused || disabled || warnings.any(|e| matches!(e.reason.as_str(), "Rejected" | "Refused" | "Invalid")) {
            Verdict::Refused
        } else if warned || any("Accepted", "False") || any("ResolvedRefs", "False") || any("PartiallyInvalid", "True")
        {
            Verdict::Degraded
        } else if any("Programmed", "False") || any("Accepted", "Unknown") {
            Verdict::Unsettled
        } else {
            Verdict::Accepted
        }
    }

    fn word(&self) -> &'static str {
        if self.is_not_ours() { "not ours" } else { self.verdict().word() }
    }

    fn is_not_ours(&self) -> bool {
        self.served == Some(Served::NotOurs) && self.verdict() == Verdict::Accepted
    }

    fn reasons(&self) -> Vec<(String, String)> {
        let mut out: Vec<(String, String)> = Vec::new();
        let warnings = self.events.iter().filter(|e| e.kind == EventType::Warning).map(|e| (&e.reason, &e.message));
        let wrong = self.conditions.iter().filter(|c| match c.kind.as_str() {
            "Accepted" | "ResolvedRefs" | "Programmed" => c.status != "True",
            "PartiallyInvalid" | "Conflicted" => c.status == "True",
            _ => false,
        });
        let mut pairs: Vec<_> = warnings.chain(wrong.map(|c| (&c.reason, &c.message))).collect();
        pairs.sort_by_key(|(reason, _)| !matches!(reason.as_str(), "Rejected" | "Refused" | "Invalid"));
        for (reason, message) in pairs {
            let pair = (reason.clone(), message.clone());
            if !out.contains(&pair) {
                out.push(pair);
            }
        }
        // What is live nowhere for a reason of its own is no fault of the proxies.
        if let Some(late) = self.liveness.as_ref().filter(|on| on.live < on.of && (on.live > 0 || out.is_empty())) {
            let named = &late.lagging[..late.lagging.len().min(3)];
            let others = (late.of - late.live).saturating_sub(named.len());
            let others = if others > 0 { format!(" and {others} more") } else { String::new() };
            out.push(("Lagging".to_owned(), format!("not live on {}{others}", named.join(", "))));
        }
        if self.is_not_ours() {
            let message = "its class is none of ours, so another controller or nobody serves it";
            out.push(("NotOurs".to_owned(), message.to_owned()));
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(json: &str) -> ObjectStatus {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn the_rules_hold_in_their_order() {
        let cases = [
            (r#"{"events":[{"type":"Warning","reason":"Rejected","message":""}]}"#, Verdict::Refused),
            (r#"{"conditions":[{"type":"Accepted","status":"False"}]}"#, Verdict::Refused),
            (
                r#"{"conditions":[{"type":"Accepted","status":"False"},{"type":"Accepted","status":"True"}]}"#,
                Verdict::Degraded,
            ),
            (r#"{"events":[{"type":"Warning","reason":"PathConflict","message":""}]}"#, Verdict::Degraded),
            (
                r#"{"served":"refused","events":[{"type":"Warning","reason":"Quarantined","message":""}]}"#,
                Verdict::Refused,
            ),
            (
                r#"{"served":"partly","events":[{"type":"Warning","reason":"Quarantined","message":""}]}"#,
                Verdict::Degraded,
            ),
            (r#"{"conditions":[{"type":"ResolvedRefs","status":"False"}]}"#, Verdict::Degraded),
            (r#"{"conditions":[{"type":"PartiallyInvalid","status":"True"}]}"#, Verdict::Degraded),
            (r#"{"conditions":[{"type":"Programmed","status":"False"}]}"#, Verdict::Unsettled),
            (r#"{"conditions":[{"type":"Accepted","status":"Unknown"}]}"#, Verdict::Unsettled),
            (r#"{"events":[{"type":"Normal","reason":"Rejected","message":""}]}"#, Verdict::Accepted),
            (r"{}", Verdict::Accepted),
        ];
        for (json, verdict) in cases {
            assert_eq!(object(json).verdict(), verdict, "{json}");
        }
    }

    #[test]
    fn reasons_come_once_and_the_worst_first() {
        let seen = object(
            r#"{"events":[{"type":"Warning","reason":"A","message":"m"},{"type":"Warning","reason":"A","message":"m"},
                {"type":"Warning","reason":"Rejected","message":"n"},{"type":"Normal","reason":"B","message":""}]}"#,
        );
        let reasons: Vec<String> = seen.reasons().into_iter().map(|(r, m)| format!("{r} {m}")).collect();
        assert_eq!(reasons, ["Rejected n", "A m"]);
    }
}
