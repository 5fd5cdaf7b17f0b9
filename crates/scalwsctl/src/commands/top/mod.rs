//! `scalwsctl top` polls the overview every second and redraws the terminal.

mod screen;

use std::io::{IsTerminal as _, stdout};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::DONE;
use crate::client::{Controller, Target, within};
use screen::Screen;

const EVERY: Duration = Duration::from_secs(1);
/// How many rows Page Up and Page Down move.
const PAGE: isize = 10;

pub(super) async fn run(target: &Target) -> Result<u8> {
    ensure!(stdout().is_terminal(), "`top` needs a terminal; use `scalwsctl agents` for one-time output");
    let mut controller = Controller::at(target.clone());
    let mut screen = Screen::default();
    // Connect before entering the alternate screen, so that errors stay visible.
    let first = controller.patiently(Controller::overview).await?;
    screen.take(controller.source(), Ok(first));
    let mut terminal = ratatui::try_init().context("failed to initialize the terminal")?;
    let ended = follow(controller, screen, &mut terminal).await;
    ratatui::restore();
    ended.map(|()| DONE)
}

async fn follow(mut controller: Controller, mut screen: Screen, terminal: &mut DefaultTerminal) -> Result<()> {
    let (answered, mut answers) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(EVERY).await;
            let answer = within("the controller", controller.overview()).await;
            if answered.send((controller.source(), answer)).await.is_err() {
                return;
            }
        }
    });
    let (typed, mut events) = mpsc::channel(16);
    std::thread::spawn(move || while event::read().is_ok_and(|event| typed.blocking_send(event).is_ok()) {});
    let mut terminated = signal(SignalKind::terminate())?;
    let mut heard = Instant::now();
    loop {
        terminal.draw(|frame| screen.draw(frame, heard.elapsed()))?;
        tokio::select! {
            Some((source, answer)) = answers.recv() => {
                if answer.is_ok() {
                    heard = Instant::now();
                }
                screen.take(source, answer);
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
            () = tokio::time::sleep(EVERY) => {}
        }
    }
}
