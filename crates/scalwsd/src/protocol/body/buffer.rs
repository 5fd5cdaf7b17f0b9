//! Stores a body in memory and in an unlinked temporary file, within the quotas of its namespace.

use std::collections::VecDeque;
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
/// The bytes of each body that are not charged to a quota. It is the `client_body_buffer_size` of ingress-nginx.
pub(crate) const FREE_BYTES: usize = 8 << 10;
/// The minimum size of the first segment, so that tiny frames are not forwarded as tiny frames.
const SEGMENT_MIN: usize = 256;
/// Files are charged in multiples of this size, which also limits their number.
const FILE_UNIT: u64 = 256 << 10;
/// The maximum bytes read from a file at once.
const READ_BYTES: u64 = 64 << 10;

/// A buffer that is charged to a quota until its last reference is dropped.
///
/// It grows by adding segments, because reallocating would copy a large body a second time.
#[derive(Debug)]
pub(super) struct MemoryBuffer {
    /// Each segment is full before the next is used.
    segments: Vec<Vec<u8>>,
    share: QuotaShare,
    max_bytes: usize,
}

impl MemoryBuffer {
    pub(super) fn new(share: QuotaShare, max_bytes: usize) -> MemoryBuffer {
        MemoryBuffer { segments: Vec::new(), share, max_bytes }
    }

    pub(super) fn len(&self) -> usize {
        self.segments.iter().map(Vec::len).sum()
    }

    /// Appends all of `more`, or returns `false`. Capacity depends on bytes received, never on a declared length.
    pub(super) fn push(&mut self, mut more: &[u8]) -> bool {
        let needed = self.len() + more.len();
        let reserved = self.segments.iter().map(Vec::capacity).sum();
        if needed > reserved {
            let capacity = needed.max(SEGMENT_MIN).next_power_of_two().min(self.max_bytes);
            if capacity < needed || !self.share.grow_to(capacity.saturating_sub(FREE_BYTES) as u64) {
                return false;
            }
            self.segments.push(Vec::with_capacity(capacity - reserved));
        }
        for segment in &mut self.segments {
            let (part, rest) = more.split_at(more.len().min(segment.capacity() - segment.len()));
            segment.extend_from_slice(part);
            more = rest;
        }
        true
    }

    /// Returns the bytes from `offset` to the end of its segment, which are empty only at the end of the buffer.
    pub(super) fn chunk_at(&self, mut offset: usize) -> &[u8] {
        for segment in &self.segments {
            if offset < segment.len() {
                return &segment[offset..];
            }
            offset -= segment.len();
        }
        &[]
    }

    /// Returns the content in one piece, which takes a copy if there are several segments.
    pub(super) fn freeze(mut self) -> Bytes {
        if self.segments.len() > 1 {
            self.segments = vec![self.segments.concat()];
        }
        self.into_segments().pop_front().unwrap_or_default()
    }

    fn into_segments(self) -> VecDeque<Bytes> {
        let share = Arc::new(self.share);
        let used = self.segments.into_iter().filter(|bytes| !bytes.is_empty());
        used.map(|bytes| Bytes::from_owner(Segment { bytes, _share: Arc::clone(&share) })).collect()
    }
}

/// A part of a [`MemoryBuffer`] that keeps the whole buffer charged.
struct Segment {
    bytes: Vec<u8>,
    _share: Arc<QuotaShare>,
}

impl AsRef<[u8]> for Segment {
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
    /// Appends `memory` and `data`. After an error, the content is unchanged.
    fn append(&mut self, account: &Account, memory: &MemoryBuffer, data: &[u8]) -> io::Result<()> {
        let buffers = &account.buffers;
        let (file, _) = match &self.file {
            Some(file) => file,
            None => {
                self.file.insert((tempfile::tempfile_in(&buffers.directory)?, buffers.budget.pin(Cost::DESCRIPTOR)))
            }
        };
        let mut end = self.length;
        for part in memory.segments.iter().map(Vec::as_slice).chain([data]) {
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
        self.file.length == 0 && self.memory.len() == 0
    }

    /// Returns the writer, and whether all of `data` was appended. Otherwise none of it was.
    ///
    /// # Errors
    /// Fails if the runtime is shutting down.
    pub(super) async fn append(mut self, data: &Bytes) -> io::Result<(BodyWriter, bool)> {
        if self.memory.push(data) {
            return Ok((self, true));
        }
        let length = self.file.length + (self.memory.len() + data.len()) as u64;
        if !self.file.share.grow_to(length.next_multiple_of(FILE_UNIT)) {
            let namespace = &*self.account.namespace;
            tracing::warn!(namespace, repeats = true, "the namespace has used up its share of --buffer-size-mib");
            return Ok((self, false));
        }
        let data = data.clone();
        let writing = spawn_blocking(move || {
            let written = self.file.append(&self.account, &self.memory, &data);
            match &written {
                Ok(()) => self.memory.segments.iter_mut().for_each(Vec::clear),
                Err(error) => tracing::warn!(%error, repeats = true, "failed to write a request body to --buffer-dir"),
            }
            (self, written.is_ok())
        });
        Ok(writing.await?)
    }

    pub(super) fn finish(self) -> BodyReader {
        let file = (self.file.length > 0).then(|| Box::new(FileReader::new(Arc::new(self.file), 0)));
        BodyReader { file, memory: self.memory.into_segments() }
    }
}

/// The unread part of a stored body. Clones share the storage.
#[derive(Clone, Debug, Default)]
pub(super) struct BodyReader {
    /// `None` once the file has been read.
    file: Option<Box<FileReader>>,
    memory: VecDeque<Bytes>,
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
        BodyReader { file: None, memory: [memory].into() }
    }
}

impl BodyReader {
    /// Returns the number of unread bytes.
    pub(super) fn remaining(&self) -> u64 {
        let in_memory: usize = self.memory.iter().map(Bytes::len).sum();
        self.file.as_ref().map_or(0, |reader| reader.file.length - reader.offset) + in_memory as u64
    }

    /// Returns the next bytes, which are empty only at the end.
    pub(super) fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let Some(reader) = &mut self.file else { return Poll::Ready(Ok(self.memory.pop_front().unwrap_or_default())) };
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::{Budget, Limits, Quota};
    use crate::protocol::body::Buffers;

    const FRAME_SIZES: [usize; 6] = [7, 256, 1_000, 16_384, 65_537, 2 << 20];

    /// The period is a prime number, so that misplaced segments change the content.
    fn content(length: usize) -> Bytes {
        (0..251).cycle().take(length).collect()
    }

    #[test]
    fn a_buffer_keeps_frames_of_any_size_in_order_up_to_its_limit() {
        for (length, frame_size) in [0, 1, 257, 100_000].into_iter().flat_map(|it| FRAME_SIZES.map(|size| (it, size))) {
            let sent = content(length);
            let mut buffer = MemoryBuffer::new(Quota::new(1 << 30).share(&"shop".into()), length);
            assert!(sent.chunks(frame_size).all(|frame| buffer.push(frame)));
            assert!(!buffer.push(b"x"));
            for offset in 0..=length {
                assert_eq!(buffer.chunk_at(offset).first(), sent.get(offset), "{length} in frames of {frame_size}");
            }
            assert!(buffer.freeze() == sent, "{length} in frames of {frame_size}");
        }
    }

    #[test]
    fn stored_bytes_never_move_and_are_charged_until_the_last_segment_is_dropped() {
        let quota = Quota::new(4 << 20);
        let namespace = "shop".into();
        let mut buffer = MemoryBuffer::new(quota.share(&namespace), MEMORY_MAX);
        assert!(buffer.push(b"x"));
        let address = buffer.chunk_at(0).as_ptr();
        while buffer.push(&[0; 1_000]) {}
        let first = buffer.into_segments().pop_front().unwrap();
        assert_eq!(first.as_ptr(), address);
        assert!(!quota.has_room(&namespace, 1 << 20));
        drop(first);
        assert!(quota.has_room(&namespace, 1 << 20));
    }

    #[tokio::test]
    async fn every_reader_gets_the_whole_body_from_file_and_memory() {
        let sent = content(2 * MEMORY_MAX + 300_000);
        for (buffer_bytes, frame_size) in FRAME_SIZES.into_iter().flat_map(|size| [(0, size), (1 << 30, size)]) {
            let budget = Budget::new(Limits { buffer_bytes, ..Limits::new(1 << 30, 100) }, Arc::default());
            let buffers = Buffers::new(budget, std::env::temp_dir(), 1 << 30);
            let mut writer = BodyWriter::new(&Account { buffers, namespace: "shop".into() });
            for frame in sent.chunks(frame_size) {
                (writer, _) = writer.append(&sent.slice_ref(frame)).await.unwrap();
            }
            let reader = writer.finish();
            for mut reader in [reader.clone(), reader] {
                let mut received = Vec::new();
                while reader.remaining() > 0 {
                    received.extend_from_slice(&std::future::poll_fn(|cx| reader.poll_read(cx)).await.unwrap());
                }
                assert!(received == sent, "frames of {frame_size} with a quota of {buffer_bytes}");
            }
        }
    }
}
