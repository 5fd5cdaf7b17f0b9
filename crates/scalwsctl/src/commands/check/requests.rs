//! Names the objects whose requests fail most.

use traffic_views::{FailingObject, FailingObjects};

use super::snapshot::Fetched;
use super::{Check, Finding};
use crate::cli::reference;
use crate::client::{ClientError, Target};
use crate::commands::suggestion;
use crate::output::{count, traffic};

const CHECK: Check = Check("requests");

/// Returns warnings at most, because one team's backend must not fail the pipeline that checks the installation.
pub(super) fn evaluate(fetched: &Fetched<FailingObjects>, target: &Target) -> Vec<Finding> {
    let view = match fetched {
        Ok(view) => view,
        // The controller is of an older release, which the check of the versions reports.
        Err(ClientError::NotFound(_)) => return Vec::new(),
        Err(error) => return vec![CHECK.warning(format!("recent failures are unknown: {error}"), "try again")],
    };
    // The check of the agents reports a fleet without proxies.
    if view.coverage.proxies == 0 {
        return Vec::new();
    }

    let missing: String = traffic::missing_proxies(view.coverage).iter().map(|note| format!("; {note}")).collect();
    if view.coverage.responded == 0 {
        return vec![CHECK.warning(format!("recent failures are unknown{missing}"), suggestion("agents", target))];
    }

    let mut findings: Vec<_> = view.objects.iter().map(|object| failing(object, target)).collect();
    if let Some(first) = findings.first_mut() {
        first.message += &missing;
        if FailingObject::may_omit(&view.objects) {
            first.message += "; more objects may fail than are listed, see `scalwsctl why namespace/NAME`";
        }
    }
    let window = traffic::failure_window();
    CHECK.or_ok(findings, format!("no request failed because of a proxy or a backend in {window}{missing}"))
}

fn failing(failing: &FailingObject, target: &Target) -> Finding {
    let requests = count(usize::try_from(failing.count).unwrap_or(usize::MAX), "request");
    let window = traffic::failure_window();
    let message = format!("{}: {requests} failed in {window}, mostly with {}", failing.object, failing.reason);

    // A tenant's own proxy can report any name, and the command is meant to be pasted into a shell.
    let object = reference::object(&failing.object, None, "");
    CHECK.warning(message, object.map(|object| suggestion(&format!("why {object}"), target)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use traffic_views::Coverage;

    use super::super::{Outcome, render};
    use super::*;
    use crate::output::Paint;

    fn view(objects: &[&str], responded: usize) -> Fetched<FailingObjects> {
        let failing =
            |object: &&str| FailingObject { object: (*object).to_owned(), reason: "no_endpoints".to_owned(), count: 9 };
        let coverage = Coverage { proxies: 2, asked: 2, responded };
        Ok(FailingObjects { objects: objects.iter().map(failing).collect(), coverage })
    }

    #[test]
    fn a_failing_object_is_a_warning_with_a_command_that_is_safe_to_paste() {
        let findings = evaluate(&view(&["Ingress/shop/web", "Ingress/a/b; id\x1b"], 1), &Target::Up("s".into()));
        let expected = "\
warning  requests      Ingress/shop/web: 9 requests failed in the last 10 minutes, mostly with no_endpoints; 1 of 2 proxies did not respond
                       -> scalwsctl why Ingress/shop/web --state s
warning  requests      Ingress/a/b; id\u{fffd}: 9 requests failed in the last 10 minutes, mostly with no_endpoints

Passed with 2 warnings.
";
        assert_eq!(render(&findings, false, Paint::plain()), expected);
    }

    #[test]
    fn a_list_that_has_reached_a_limit_says_so() {
        let says_so = |objects: &[&str]| {
            let findings = evaluate(&view(objects, 2), &Target::Up("s".into()));
            render(&findings, false, Paint::plain()).contains("more objects may fail")
        };
        assert!(says_so(&["Ingress/shop/web"; 5]));
        assert!(!says_so(&["Ingress/shop/web"; 4]));

        let spread: Vec<_> = (0..20).map(|number| format!("Ingress/team-{number}/web")).collect();
        let spread: Vec<_> = spread.iter().map(String::as_str).collect();
        assert!(says_so(&spread));
        assert!(!says_so(&spread[1..]));
    }

    #[test]
    fn an_unavailable_view_neither_passes_nor_changes_the_exit_code() {
        let outcomes = |fetched| -> Vec<_> {
            evaluate(&fetched, &Target::Up("s".into())).iter().map(|finding| finding.outcome).collect()
        };
        assert_eq!(outcomes(view(&[], 2)), [Outcome::Ok]);
        assert_eq!(outcomes(view(&[], 0)), [Outcome::Warning]);
        assert_eq!(outcomes(Err(ClientError::Transient("busy".to_owned()))), [Outcome::Warning]);
        assert_eq!(outcomes(Err(ClientError::NotFound("older".to_owned()))), []);
    }
}
