//! Stores a body in memory and in an unlinked temporary file, within the quotas of its namespace.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, spawn_blocking};

use super::Account;
use crate::budget::{Charge, Cost, QuotaShare};

/// The maximum bytes of one request body in memory.
pub(super) const MEMORY_MAX: usize = 1 << 20;
/// The bytes of each body that are not charged to a quota. This is similar to what a request costs without a body.
const FREE_BYTES: usize = 16 << 10;
/// Files are charged in multiples of this size, which also limits their number.
const FILE_UNIT: u64 = 256 << 10;
/// The maximum bytes read from a file at once.
const READ_BYTES: u64 = 64 << 10;

/// A contiguous buffer that is charged to a quota until its last reference is dropped.
#[derive(Debug)]
pub(super) struct MemoryBuffer {
    bytes: Vec<u8>,
    share: QuotaShare,
    max_bytes: usize,
}

impl MemoryBuffer {
    pub(super) fn new(share: QuotaShare, max_bytes: usize) -> MemoryBuffer {
        MemoryBuffer { bytes: Vec::new(), share, max_bytes }
    }

    /// Appends all of `more`, or returns `false`. Capacity depends on bytes received, never on a declared length.
    pub(super) fn push(&mut self, more: &[u8]) -> bool {
        let needed = self.bytes.len() + more.len();
        let reserved = self.bytes.capacity();
        if needed > reserved {
            let capacity = needed.next_power_of_two().min(self.max_bytes);
            if capacity < needed || !self.share.grow_to(capacity.saturating_sub(FREE_BYTES) as u64) {
                return false;
            }
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(more);
        true
    }

    pub(super) fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for MemoryBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A file without a name, so that no other process can open it and a crash leaves nothing behind.
#[derive(Debug)]
struct TempFile {
    /// `None` until the first write.
    file: Option<(File, Charge)>,
    length: u64,
    share: QuotaShare,
}

impl TempFile {
    /// Appends all of `parts`. After an error, the content is unchanged.
    fn append(&mut self, account: &Account, parts: [&[u8]; 2]) -> io::Result<()> {
        let buffers = &account.buffers;
        let (file, _) = match &self.file {
            Some(file) => file,
            None => {
                self.file.insert((tempfile::tempfile_in(&buffers.directory)?, buffers.budget.pin(Cost::DESCRIPTOR)))
            }
        };
        let mut end = self.length;
        for part in parts {
            file.write_all_at(part, end)?;
            end += part.len() as u64;
        }
        self.length = end;
        Ok(())
    }

    fn read(&self, offset: u64) -> io::Result<Bytes> {
        let mut bytes = vec![0; (self.length - offset).min(READ_BYTES) as usize];
        self.file.as_ref().ok_or(io::ErrorKind::NotFound)?.0.read_exact_at(&mut bytes, offset)?;
        Ok(bytes.into())
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        // Closing frees the file's blocks, which can take long.
        if let (Some(file), Ok(runtime)) = (self.file.take(), Handle::try_current()) {
            runtime.spawn_blocking(|| drop(file));
        }
    }
}

/// A body that is being received: the content of the file, followed by that of the memory buffer.
#[derive(Debug)]
pub(super) struct BodyWriter {
    file: TempFile,
    memory: MemoryBuffer,
    account: Account,
}

impl BodyWriter {
    pub(super) fn new(account: &Account) -> BodyWriter {
        let Account { buffers, namespace } = account;
        BodyWriter {
            file: TempFile { file: None, length: 0, share: buffers.request_files.share(namespace) },
            memory: MemoryBuffer::new(buffers.requests.share(namespace), MEMORY_MAX),
            account: account.clone(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.file.length == 0 && self.memory.bytes.is_empty()
    }

    /// Returns the writer, and whether all of `data` was appended. Otherwise none of it was.
    ///
    /// # Errors
    /// Fails if the runtime is shutting down.
    pub(super) async fn append(mut self, data: &Bytes) -> io::Result<(BodyWriter, bool)> {
        if self.memory.push(data) {
            return Ok((self, true));
        }
        let length = self.file.length + (self.memory.bytes.len() + data.len()) as u64;
        if !self.file.share.grow_to(length.next_multiple_of(FILE_UNIT)) {
            let namespace = &*self.account.namespace;
            tracing::warn!(namespace, repeats = true, "the namespace has used up its share of --buffer-size-mib");
            return Ok((self, false));
        }
        let data = data.clone();
        let writing = spawn_blocking(move || {
            let written = self.file.append(&self.account, [&self.memory.bytes, &data]);
            match &written {
                Ok(()) => self.memory.bytes.clear(),
                Err(error) => tracing::warn!(%error, repeats = true, "failed to write a request body to --buffer-dir"),
            }
            (self, written.is_ok())
        });
        Ok(writing.await?)
    }

    pub(super) fn finish(self) -> BodyReader {
        let file = (self.file.length > 0).then(|| Box::new(FileReader::new(Arc::new(self.file), 0)));
        BodyReader { file, memory: self.memory.freeze() }
    }
}

/// The unread part of a stored body. Clones share the storage.
#[derive(Clone, Debug, Default)]
pub(super) struct BodyReader {
    /// `None` once the file has been read.
    file: Option<Box<FileReader>>,
    memory: Bytes,
}

#[derive(Debug)]
struct FileReader {
    file: Arc<TempFile>,
    offset: u64,
    reading: Option<JoinHandle<io::Result<Bytes>>>,
}

impl FileReader {
    fn new(file: Arc<TempFile>, offset: u64) -> FileReader {
        FileReader { file, offset, reading: None }
    }
}

impl Clone for FileReader {
    fn clone(&self) -> FileReader {
        FileReader::new(Arc::clone(&self.file), self.offset)
    }
}

impl From<Bytes> for BodyReader {
    fn from(memory: Bytes) -> BodyReader {
        BodyReader { file: None, memory }
    }
}

impl BodyReader {
    /// Returns the number of unread bytes.
    pub(super) fn remaining(&self) -> u64 {
        self.file.as_ref().map_or(0, |reader| reader.file.length - reader.offset) + self.memory.len() as u64
    }

    /// Returns the next bytes, which are empty only at the end.
    pub(super) fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let Some(reader) = &mut self.file else { return Poll::Ready(Ok(std::mem::take(&mut self.memory))) };
        let reading = reader.reading.get_or_insert_with(|| {
            let file = Arc::clone(&reader.file);
            let offset = reader.offset;
            spawn_blocking(move || file.read(offset))
        });
        let read = ready!(Pin::new(reading).poll(cx));
        reader.reading = None;
        let bytes = read??;
        reader.offset += bytes.len() as u64;
        self.file.take_if(|reader| reader.offset == reader.file.length);
        Poll::Ready(Ok(bytes))
    }
}
