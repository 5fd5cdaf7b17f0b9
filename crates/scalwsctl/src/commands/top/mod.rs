//! `scalwsctl top` polls the overview every second and redraws the terminal.

mod screen;

use std::io::{IsTerminal as _, stdout};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::client::{Controller, Target, with_timeout};
use crate::exit_code::SUCCESS;
use screen::Screen;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How many rows Page Up and Page Down move.
const PAGE: isize = 10;

pub(super) async fn run(target: &Target) -> Result<u8> {
    ensure!(stdout().is_terminal(), "`top` needs a terminal; use `scalwsctl agents` for one-time output");
    let mut controller = Controller::at(target.clone());
    let mut screen = Screen::default();
    // Connect before entering the alternate screen, so that errors stay visible.
    let first = controller.with_retries(Controller::overview).await?;
    screen.take(controller.source(), Ok(first));
    let mut terminal = ratatui::try_init().context("failed to initialize the terminal")?;
    let result = event_loop(controller, screen, &mut terminal).await;
    ratatui::restore();
    result.map(|()| SUCCESS)
}

async fn event_loop(mut controller: Controller, mut screen: Screen, terminal: &mut DefaultTerminal) -> Result<()> {
    let (sender, mut responses) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let response = with_timeout("the controller", controller.overview()).await;
            if sender.send((controller.source(), response)).await.is_err() {
                return;
            }
        }
    });
    let (typed, mut events) = mpsc::channel(16);
    std::thread::spawn(move || while event::read().is_ok_and(|event| typed.blocking_send(event).is_ok()) {});
    let mut terminated = signal(SignalKind::terminate())?;
    let mut last_update = Instant::now();
    loop {
        terminal.draw(|frame| screen.draw(frame, last_update.elapsed()))?;
        tokio::select! {
            Some((source, response)) = responses.recv() => {
                if response.is_ok() {
                    last_update = Instant::now();
                }
                screen.take(source, response);
            }
            event = events.recv() => match event {
                Some(Event::Key(key)) => match key.code {
                    KeyCode::Char('q') | KeyCode::Esc => return Ok(()),
                    KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return Ok(()),
                    KeyCode::Down | KeyCode::Char('j') => screen.select(1),
                    KeyCode::Up | KeyCode::Char('k') => screen.select(-1),
                    KeyCode::PageDown => screen.select(PAGE),
                    KeyCode::PageUp => screen.select(-PAGE),
                    _ => {}
                },
                Some(_) => {}
                None => return Ok(()),
            },
            _ = terminated.recv() => return Ok(()),
            // Keep updating the displayed age while the controller is unresponsive.
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}
