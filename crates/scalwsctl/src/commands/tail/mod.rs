//! `scalwsctl tail` streams the requests of an object or a namespace from all proxies.

mod line;
mod notices;

use std::io::{Write as _, stdout};
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use traffic_views::{Frame, Subject};

use crate::cli::TailArguments;
use crate::cli::reference::Scope;
use crate::client::{ClientError, Controller, Target, Watch};
use crate::exit_code::{FAILED, SUCCESS, USAGE};
use crate::output::{Paint, print_note, sanitize, traffic};
use notices::Notices;

pub(super) async fn run(target: &Target, arguments: &TailArguments) -> Result<u8> {
    let Some(scope) = super::watch::scope(&arguments.object, arguments.namespace.as_deref(), target) else {
        return Ok(USAGE);
    };
    let subject = Subject::Requests(arguments.filter.to_filter());
    let controller = Controller::announced(target.clone());
    let Some((watch, first)) = super::watch::start(controller, &scope, subject).await? else { return Ok(FAILED) };

    print_note(&format!("# watching {scope} on {}", traffic::proxies(first.coverage.responded)));
    if first.redacted {
        print_note(&format!("# {}", traffic::REDACTED));
    }

    let mut notices = Notices::new(scope.to_string());
    let time = arguments.time.unwrap_or(Duration::MAX);
    let result = tokio::time::timeout(time, follow(watch, first, &scope, arguments, &mut notices)).await;
    print_notices(&notices.take());
    result.unwrap_or(Ok(())).map(|()| SUCCESS)
}

/// Prints requests until the limit is reached or the reader has left.
async fn follow(
    mut watch: Watch,
    mut frame: Frame,
    scope: &Scope,
    arguments: &TailArguments,
    notices: &mut Notices,
) -> Result<()> {
    let paint = Paint::for_stdout();
    let mut remaining = arguments.limit.map_or(usize::MAX, NonZeroUsize::get);
    loop {
        print_notices(&notices.add(&frame, Instant::now()));
        for request in frame.requests.iter().take(remaining) {
            let line = line::render(request, scope.object.as_deref(), arguments.output, paint)?;
            // Standard output is flushed at the end of each line, also if it is not a terminal.
            match writeln!(stdout(), "{line}") {
                Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => return Ok(()),
                written => written.context("failed to write to standard output")?,
            }
            remaining -= 1;
        }

        if remaining == 0 || has_reader_left() {
            return Ok(());
        }
        frame = next_frame(&mut watch).await?;
    }
}

/// Waits for the next frame, also through a failover.
async fn next_frame(watch: &mut Watch) -> Result<Frame, ClientError> {
    let mut is_reconnecting = false;
    loop {
        match watch.next().await {
            Err(ClientError::Transient(_)) if is_reconnecting => {}
            Err(ClientError::Transient(why)) => {
                print_note(&format!("# {}; reconnecting", sanitize(&why)));
                is_reconnecting = true;
            }
            Ok(frame) if is_reconnecting => {
                print_note("# reconnected");
                return Ok(frame);
            }
            result => return result,
        }
    }
}

/// Detects a closed pipe without writing, so that `tail | head` ends although no further request arrives.
fn has_reader_left() -> bool {
    let stdout = stdout();
    // `poll` reports errors and hangups even if it is asked for no event.
    let mut polled = [PollFd::new(&stdout, PollFlags::empty())];
    poll(&mut polled, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
}

fn print_notices(notices: &[String]) {
    for notice in notices {
        print_note(&format!("# {notice}"));
    }
}
