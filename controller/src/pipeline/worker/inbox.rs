//! Receives the commands for the pipeline thread, and blocks it until there is work.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::time::Instant;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::Errno;

use crate::pipeline::handle::Command;

/// A channel with an eventfd, so that one `poll` can wait for both a command and the source.
#[derive(Debug)]
pub(super) struct Inbox {
    commands: Receiver<Command>,
    wake: Arc<OwnedFd>,
}

impl Inbox {
    /// Returns the inbox, its sender, and the eventfd to write to after each command.
    pub(super) fn new() -> io::Result<(Inbox, Sender<Command>, Arc<OwnedFd>)> {
        let wake = Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        let (sender, commands) = mpsc::channel();
        Ok((Inbox { commands, wake: Arc::clone(&wake) }, sender, wake))
    }

    pub(super) fn try_recv(&self) -> Result<Command, TryRecvError> {
        self.commands.try_recv()
    }

    /// Blocks until a command is sent, `source` is readable or `deadline` passes. A signal ends the wait early.
    pub(super) fn wait(&self, source: Option<BorrowedFd<'_>>, deadline: Option<Instant>) -> io::Result<()> {
        let timeout = deadline.map(|at| {
            let left = at.saturating_duration_since(Instant::now());
            Timespec { tv_sec: left.as_secs().cast_signed(), tv_nsec: left.subsec_nanos().into() }
        });
        let mut fds = vec![PollFd::from_borrowed_fd(self.wake.as_fd(), PollFlags::IN)];
        fds.extend(source.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)));
        match poll(&mut fds, timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }

        // Reset the eventfd before the commands are read, so that a later command ends the next wait.
        let mut count = [0; 8];
        match rustix::io::read(&self.wake, &mut count) {
            Ok(_) | Err(Errno::WOULDBLOCK | Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}
