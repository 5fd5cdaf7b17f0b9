//! Waits until the initial configuration is live, then prints the banner.

use std::time::Duration;

use status::{Document, Held, WaitAnswer, WaitRequest};
use tokio::time::Instant;

use super::banner;
use super::plan::Plan;
use crate::client::{Controller, Target};
use crate::commands::verdict::{Judged as _, Verdict};

/// How long to wait before logging the lagging agents.
const PATIENCE: Duration = Duration::from_secs(10);
/// The delay between attempts.
const RETRY: Duration = Duration::from_millis(50);

/// Logs the reason for any delay, and returns after printing the banner.
pub async fn announce(plan: Plan) {
    let mut controller = Controller::at(Target::Up(plan.state.clone()));
    let mut last = String::new();
    loop {
        let text = match controller.wait(WaitRequest::default(), Instant::now() + PATIENCE).await {
            Ok(answer) if answer.live => {
                let unwell = unwell(&mut controller).await;
                banner::print(&plan, unwell.as_deref()).await;
                return;
            }
            Ok(WaitAnswer { held: Some(Held { message }), .. }) => {
                format!("updates are paused: {message} (scalwsctl confirm --state {})", plan.state.display())
            }
            Ok(answer) => {
                let names: Vec<String> = answer.lagging.iter().map(|l| format!("{}: {}", l.agent, l.why)).collect();
                format!("not live yet: {}", names.join("; "))
            }
            // The controller is starting or restarting. The supervisor logs restarts.
            Err(_) => String::new(),
        };
        if !text.is_empty() && text != last {
            plan.log.say(&text);
            last = text;
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// How many objects are not well, in words. None when all are, or when the controller does not say.
async fn unwell(controller: &mut Controller) -> Option<String> {
    let document: Document = controller.get("/v1/status").await.ok()?.read().ok()?;
    let count = |wanted: Verdict| document.objects.iter().filter(|object| object.verdict() == wanted).count();
    let (refused, degraded) = (count(Verdict::Refused), count(Verdict::Degraded));
    (refused + degraded > 0).then(|| format!("{refused} refused, {degraded} degraded"))
}
