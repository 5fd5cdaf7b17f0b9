//! Reads a journal one line at a time, so that it is never in memory as a whole.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

const BUFFER_BYTES: usize = 16 * 1024;

/// The bytes of a journal, in a file or in memory.
pub trait Source {
    /// Reads at `offset` and returns the number of bytes read, which is 0 at the end.
    ///
    /// # Errors
    /// Returns I/O errors. A source in memory never fails.
    fn read_some(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Returns the size in bytes.
    ///
    /// # Errors
    /// Returns I/O errors.
    fn size(&self) -> io::Result<u64>;
}

impl Source for File {
    fn read_some(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buffer, offset)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }
}

impl Source for &[u8] {
    fn read_some(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        usize::try_from(offset).ok().and_then(|from| self.get(from..)).unwrap_or_default().read(buffer)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }
}

/// Opens a journal for reading. A missing file is empty.
///
/// # Errors
/// Fails if the file exists but cannot be opened.
pub fn open_or_empty(path: &Path) -> io::Result<Box<dyn Source>> {
    match File::open(path) {
        Ok(file) => Ok(Box::new(file)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Box::new(b"".as_slice())),
        Err(e) => Err(e),
    }
}

/// Reads a source sequentially.
pub(crate) struct Cursor<'a> {
    pub(crate) source: &'a dyn Source,
    pub(crate) offset: u64,
}

impl Read for Cursor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read_some(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

/// Splits a source into lines.
pub(crate) struct LineReader<'a> {
    reader: BufReader<Cursor<'a>>,
    line: Vec<u8>,
    /// The offset after the last complete line.
    pub(crate) end: u64,
}

impl<'a> LineReader<'a> {
    pub(crate) fn new(source: &'a dyn Source, offset: u64) -> LineReader<'a> {
        let reader = BufReader::with_capacity(BUFFER_BYTES, Cursor { source, offset });
        LineReader { reader, line: Vec::new(), end: offset }
    }

    /// Returns the offset and text of the next line without its newline. An incomplete last line is ignored.
    pub(crate) fn next_line(&mut self) -> io::Result<Option<(u64, &[u8])>> {
        self.line.clear();
        self.reader.read_until(b'\n', &mut self.line)?;
        let Some(line) = self.line.strip_suffix(b"\n") else { return Ok(None) };
        let offset = self.end;
        self.end += self.line.len() as u64;
        Ok(Some((offset, line)))
    }
}
