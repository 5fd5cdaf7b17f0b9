//! `scalwsctl wait` blocks until every agent has sent an ACK or NACK for the current cluster state.

use std::time::Duration;

use anyhow::{Context as _, Result};
use status::{WaitAnswer, WaitRequest};
use tokio::time::Instant;

use super::{DONE, FAILED, HELD, columns, held, table};
use crate::cli::{Format, WaitArguments};
use crate::client::{ClientError, Controller, Target};
use crate::output::{Paint, clean, count, say, show};

/// The minimum time left for a retry. A shorter attempt would replace a useful response with "still reading".
const LEAST: Duration = Duration::from_millis(250);
/// How far past the deadline a response may arrive.
const GRACE: Duration = Duration::from_secs(2);

pub(super) async fn run(target: &Target, arguments: &WaitArguments) -> Result<u8> {
    let answer = last_answer(target, arguments).await?;
    if answer.live || matches!(arguments.output, Format::Json | Format::Yaml) {
        show(arguments.output, &answer, |wide, paint| arrived(&answer, wide, paint))?;
    }
    if let Some(why) = &answer.held {
        say(&format!("updates are paused: {}", held(&why.message, target)));
        return Ok(HELD);
    }
    if !answer.live {
        let who = who_lags(&answer, arguments.output == Format::Wide);
        say(&format!("not live after {:?}:\n{}", arguments.timeout, who.trim_end()));
        return Ok(FAILED);
    }
    Ok(if arguments.strict && (answer.unserved > 0 || answer.objects == 0) { FAILED } else { DONE })
}

/// Retries until a final response or the timeout. A retry waits for a newer state, which includes the original one.
async fn last_answer(target: &Target, arguments: &WaitArguments) -> Result<WaitAnswer> {
    let end = Instant::now() + arguments.timeout;
    let mut controller = Controller::announced(target.clone());
    let request = WaitRequest {
        replicas: arguments.replicas.unwrap_or_default(),
        kinds: arguments.kinds.clone(),
        namespace: arguments.namespaces.namespace.clone(),
        ..WaitRequest::default()
    };
    loop {
        let asked = tokio::time::timeout_at(end + GRACE, controller.wait(request.clone(), end)).await;
        match asked.unwrap_or_else(|_| Err(ClientError::Passing("timed out waiting for a response".to_owned()))) {
            Ok(answer) if answer.live || answer.held.is_some() => return Ok(answer),
            Err(error @ (ClientError::Forbidden(_) | ClientError::Lasting(_))) => return Err(error.into()),
            last if Instant::now() + controller.pause() + LEAST >= end => {
                // Use the full timeout even if the controller never appears.
                tokio::time::sleep_until(end).await;
                return last.with_context(|| format!("not known to be live after {:?}", arguments.timeout));
            }
            _ => tokio::time::sleep(controller.pause()).await,
        }
    }
}

/// Renders the result of a completed wait.
fn arrived(answer: &WaitAnswer, wide: bool, paint: Paint) -> String {
    let objects = count(answer.objects, "object");
    let mut left_out = answer.left_out.iter().map(|agent| format!("  {}\n", clean(agent))).collect();
    let rest = columns::shorten(&mut left_out, wide, |_| false);
    let verdict = match (answer.unserved, answer.objects) {
        (0, 0) => "nothing to wait for: no matching object belongs to this controller".to_owned(),
        (0, _) => format!("{}: {objects}", paint.good("live")),
        (unserved, _) => {
            let head = paint.bad(&format!("NOT SERVED IN FULL: {unserved} of {objects}"));
            let table = table::objects(&answer.troubles, wide, paint);
            let rest = match unserved.saturating_sub(answer.troubles.len()) {
                0 => String::new(),
                more => format!("`scalwsctl status -o wide` lists {more} more"),
            };
            format!("{head}; waiting longer will not help\n{table}{rest}")
        }
    };
    if left_out.is_empty() {
        return verdict;
    }
    let head = paint.fair("These proxies were skipped because they are neither connected nor known to be ready:");
    format!("{}\n{head}\n{}{rest}", verdict.trim_end(), left_out.concat())
}

fn who_lags(answer: &WaitAnswer, wide: bool) -> String {
    if answer.lagging.is_empty() {
        return "  the controller reported no lagging agents".to_owned();
    }
    let mut lines =
        answer.lagging.iter().map(|one| format!("  {}: {}\n", clean(&one.agent), clean(&one.why))).collect();
    let rest = columns::shorten(&mut lines, wide, |_| false);
    lines.concat() + &rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waits_until_the_timeout_if_up_is_not_running() {
        let state = tempfile::tempdir().unwrap();
        let start = Instant::now();
        let arguments = WaitArguments { timeout: Duration::from_millis(120), ..WaitArguments::default() };
        assert!(run(&Target::Up(state.path().into()), &arguments).await.is_err());
        assert!(start.elapsed() >= arguments.timeout, "{:?}", start.elapsed());
    }

    #[test]
    fn lagging_agents_are_listed() {
        let answer: WaitAnswer =
            serde_json::from_str(r#"{"live":false,"lagging":[{"agent":"replica-1","why":"not connected"}]}"#).unwrap();
        assert_eq!(who_lags(&answer, false), "  replica-1: not connected\n");
    }

    #[test]
    fn live_requires_at_least_one_object_and_all_objects_served() {
        let said = |objects, unserved| {
            arrived(&WaitAnswer { live: true, objects, unserved, ..WaitAnswer::default() }, false, Paint::plain())
        };
        assert_eq!(said(3, 0), "live: 3 objects");
        assert!(!said(3, 1).contains("live") && !said(0, 0).contains("live"));
        let answer = WaitAnswer { live: true, objects: 1, left_out: vec!["lost".to_owned()], ..WaitAnswer::default() };
        assert!(arrived(&answer, false, Paint::plain()).ends_with(":\n  lost\n"));
    }
}
