//! Waits until the first world is live and says what is served where.

use std::time::Duration;

use status::{Document, Held, WaitAnswer, WaitRequest};
use tokio::time::Instant;

use super::banner;
use super::plan::Plan;
use crate::client::{Controller, Target};
use crate::commands::verdict::{Judged as _, Verdict};

/// How long to wait before it is said who lags.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long to pause while the controller does not answer yet.
const RETRY: Duration = Duration::from_millis(50);

/// Says it once, then ends.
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
                format!("held: {message} (scalwsctl confirm --state {})", plan.state.display())
            }
            Ok(answer) => {
                let names: Vec<String> = answer.lagging.iter().map(|l| format!("{}: {}", l.agent, l.why)).collect();
                format!("not live yet: {}", names.join("; "))
            }
            // It is starting, or dies and is restarted, which is said elsewhere.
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
