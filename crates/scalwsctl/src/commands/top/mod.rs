//! `scalwsctl top` shows the agents, or the backend pods of an object, and redraws the terminal every second.

mod backends;
mod rates;
mod screen;
mod terminal;

use std::io::{IsTerminal as _, stdout};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures_util::stream::unfold;
use traffic_views::Subject;

use crate::cli::reference::Scope;
use crate::cli::{Format, TopArguments};
use crate::client::{ClientError, Controller, Target, Watch, with_timeout};
use crate::exit_code::{FAILED, SUCCESS, USAGE};
use crate::output::{format_duration, print_note, show};
use backends::Backends;
use rates::Window;
use screen::Screen;
use terminal::View as _;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the frames of a new watch may cover no time. They never do while no proxy responds.
const START_DELAY_MAX: Duration = Duration::from_secs(5);

pub(super) async fn run(target: &Target, arguments: &TopArguments) -> Result<u8> {
    if arguments.object.is_empty() && arguments.namespace.is_none() {
        show_agents(target).await?;
        return Ok(SUCCESS);
    }
    let Some(scope) = super::watch::scope(&arguments.object, arguments.namespace.as_deref(), target) else {
        return Ok(USAGE);
    };

    // The first frame is empty.
    let controller = Controller::at(target.clone());
    let Some((watch, _)) = super::watch::start(controller, &scope, Subject::Rates).await? else { return Ok(FAILED) };
    if stdout().is_terminal() && matches!(arguments.output, Format::Text | Format::Wide) {
        show_backends(watch, &scope, arguments.window).await?;
    } else {
        print_backends(watch, &scope, arguments).await?;
    }
    Ok(SUCCESS)
}

async fn show_agents(target: &Target) -> Result<()> {
    ensure!(stdout().is_terminal(), "`top` needs a terminal; use `scalwsctl agents` for one-time output");
    let mut controller = Controller::at(target.clone());
    let mut screen = Screen::default();
    // Connect before entering the alternate screen, so that errors stay visible.
    let first = controller.with_retries(Controller::overview).await?;
    screen.take(controller.source(), Ok(first));

    let responses = unfold(controller, async |mut controller| {
        tokio::time::sleep(POLL_INTERVAL).await;
        let response = with_timeout("the controller", controller.overview()).await;
        Some(((controller.source(), response), controller))
    });
    terminal::show(screen, responses).await
}

async fn show_backends(watch: Watch, scope: &Scope, window: Duration) -> Result<()> {
    let screen = Backends::new(watch.source(), scope.to_string(), Window::new(window));
    let responses = unfold(watch, async |mut watch| {
        let response = watch.next().await;
        if response.is_err() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Some(((watch.source(), response), watch))
    });
    terminal::show(screen, responses).await
}

/// Prints one table at the end of the window.
async fn print_backends(mut watch: Watch, scope: &Scope, arguments: &TopArguments) -> Result<()> {
    print_note(&format!("# {}", watch.source()));
    print_note(&format!("# measuring {scope} for {}", format_duration(arguments.window)));

    let mut window = Window::new(Duration::MAX);
    // Ending at the frame that is nearest to the end of the window keeps jitter from adding a second.
    let wanted = arguments.window.saturating_sub(POLL_INTERVAL / 2);
    let deadline = Instant::now() + arguments.window + START_DELAY_MAX;
    while window.covered() < wanted && Instant::now() < deadline {
        let frame = match watch.next().await {
            Err(ClientError::Transient(_)) => watch.next().await?,
            result => result?,
        };
        window.add(frame, Instant::now());
    }

    let summary = window.summary();
    show(arguments.output, &summary, |_, paint| summary.render(&scope.to_string(), paint))
}
