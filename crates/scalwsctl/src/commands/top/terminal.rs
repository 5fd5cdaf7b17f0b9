//! Runs a full-screen view: redraws it for each update, and handles the keys.

use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures_util::{Stream, StreamExt as _};
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use ratatui::{DefaultTerminal, Frame};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::client::ClientError;

/// How often the screen is redrawn without an update.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// The age at which data is marked stale.
pub(super) const STALE: Duration = Duration::from_secs(3);
/// How many rows Page Up and Page Down move.
const PAGE: isize = 10;

/// What `top` shows.
pub(super) trait View {
    /// What the controller sends about once a second.
    type Update;

    /// Takes a response of the controller that `source` describes.
    fn take(&mut self, source: String, response: Result<Self::Update, ClientError>);
    /// Moves the selection by `rows`.
    fn select(&mut self, rows: isize);
    /// Draws the screen. `age` is the time since the last update.
    fn draw(&mut self, frame: &mut Frame<'_>, age: Duration);
}

/// Shows `view` until the user quits.
pub(super) async fn show<V: View>(
    view: V,
    responses: impl Stream<Item = (String, Result<V::Update, ClientError>)>,
) -> Result<()> {
    let mut terminal = ratatui::try_init().context("failed to initialize the terminal")?;
    let result = event_loop(view, responses, &mut terminal).await;
    ratatui::restore();
    result
}

async fn event_loop<V: View>(
    mut view: V,
    responses: impl Stream<Item = (String, Result<V::Update, ClientError>)>,
    terminal: &mut DefaultTerminal,
) -> Result<()> {
    let mut responses = pin!(responses);
    let (typed, mut events) = mpsc::channel(16);
    std::thread::spawn(move || while event::read().is_ok_and(|event| typed.blocking_send(event).is_ok()) {});
    let mut terminated = signal(SignalKind::terminate())?;
    let mut last_update = Instant::now();
    loop {
        terminal.draw(|frame| view.draw(frame, last_update.elapsed()))?;
        tokio::select! {
            Some((source, response)) = responses.next() => {
                if response.is_ok() {
                    last_update = Instant::now();
                }
                view.take(source, response);
            }
            event = events.recv() => match event {
                Some(Event::Key(key)) => match key.code {
                    KeyCode::Char('q') | KeyCode::Esc => return Ok(()),
                    KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return Ok(()),
                    KeyCode::Down | KeyCode::Char('j') => view.select(1),
                    KeyCode::Up | KeyCode::Char('k') => view.select(-1),
                    KeyCode::PageDown => view.select(PAGE),
                    KeyCode::PageUp => view.select(-PAGE),
                    _ => {}
                },
                Some(_) => {}
                None => return Ok(()),
            },
            _ = terminated.recv() => return Ok(()),
            // Keep updating the displayed age while the controller is unresponsive.
            () = tokio::time::sleep(REDRAW_INTERVAL) => {}
        }
    }
}
