//! Writes log lines in batches on a dedicated thread, so that a request neither waits for the disk nor wakes a thread.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use parking_lot::Mutex;

/// The maximum bytes that wait to be written.
const PENDING_MAX: usize = 8 << 20;
/// The pause after a write, during which lines accumulate.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// A cloneable handle to the thread, which ends when all handles are dropped.
#[derive(Clone, Debug)]
pub(super) struct Writer {
    pending: Arc<Mutex<Vec<u8>>>,
    /// Each message requests a write. The thread drops its sender, if it has one, when that write is done.
    requests: Sender<Option<Sender<()>>>,
}

impl Writer {
    pub(super) fn start(mut out: Box<dyn Write + Send>) -> io::Result<Writer> {
        let pending = Arc::default();
        let (requests, received) = mpsc::channel();
        let lines = Arc::clone(&pending);
        std::thread::Builder::new().name("access-log".to_owned()).spawn(move || {
            if let Err(error) = write_batches(&received, &lines, &mut out) {
                tracing::error!(%error, "failed to write the access log; disabling it");
                // Every further line is counted as dropped.
                drop(received);
                *lines.lock() = Vec::new();
            }
        })?;
        Ok(Writer { pending, requests })
    }

    /// Queues a line with its line break. Returns `false` if it is dropped.
    pub(super) fn push(&self, line: &[u8]) -> bool {
        let mut pending = self.pending.lock();
        let is_taken = pending.len() < PENDING_MAX && (!pending.is_empty() || self.requests.send(None).is_ok());
        if is_taken {
            pending.extend_from_slice(line);
        }
        is_taken
    }

    /// Blocks until the queued lines are written, or for `limit`.
    pub(super) fn flush(&self, limit: Duration) {
        let (sender, done) = mpsc::channel();
        if self.requests.send(Some(sender)).is_ok() {
            let _dropped = done.recv_timeout(limit);
        }
    }
}

fn write_batches(
    requests: &Receiver<Option<Sender<()>>>,
    pending: &Mutex<Vec<u8>>,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut batch = Vec::new();
    while let Ok(waiting) = requests.recv() {
        std::mem::swap(&mut batch, &mut pending.lock());
        out.write_all(&batch).and_then(|()| out.flush())?;
        drop(waiting);
        // A burst does not keep its memory.
        batch.shrink_to(2 * batch.len());
        batch.clear();
        std::thread::sleep(BATCH_INTERVAL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn a_stalled_output_drops_whole_lines_and_loses_none_that_was_queued() {
        let (mut reader, out) = io::pipe().unwrap();
        let (writer, line) = (Writer::start(Box::new(out)).unwrap(), [b'x'; 1 << 10]);
        let offered = 3 * PENDING_MAX / line.len();
        let queued = (0..offered).filter(|_| writer.push(&line)).count();
        assert!((offered / 3..offered).contains(&queued), "{queued}");
        drop(writer);
        assert_eq!(reader.read_to_end(&mut Vec::new()).unwrap(), queued * line.len());
    }

    #[test]
    fn flush_returns_after_the_write() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let writer = Writer::start(Box::new(file.reopen().unwrap())).unwrap();
        for expected in ["a\n", "a\na\n"] {
            assert!(writer.push(b"a\n"));
            writer.flush(Duration::from_secs(60));
            assert_eq!(std::fs::read_to_string(file.path()).unwrap(), expected);
        }
    }
}
