//! Reads a possibly fragmented ClientHello and keeps its bytes for TLS passthrough.

use std::future::poll_fn;
use std::io::{self, ErrorKind, Read};

use rustls::server::{Accepted, Acceptor};
use tokio::io::AsyncWriteExt;

use crate::budget::MeteredStream;

const BYTES_MAX: usize = 64 * 1024;

/// Returns the ClientHello and all bytes consumed. Writes nothing except an alert for an invalid message.
pub(super) async fn read(stream: &mut MeteredStream) -> io::Result<(Accepted, Vec<u8>)> {
    let mut acceptor = Acceptor::default();
    let mut taken = Vec::new();
    while taken.len() < BYTES_MAX {
        poll_fn(|cx| stream.lock().poll_read_ready(cx)).await?;
        match acceptor.read_tls(&mut TeeReader { stream, taken: &mut taken }) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
            Err(error) => return Err(error),
        }
        match acceptor.accept() {
            Ok(None) => {}
            Ok(Some(hello)) => return Ok((hello, taken)),
            Err((error, mut alert)) => {
                let mut record = Vec::new();
                alert.write_all(&mut record)?;
                stream.write_all(&record).await?;
                return Err(io::Error::other(error));
            }
        }
    }
    Err(io::Error::other("the ClientHello is too long"))
}

/// Reads without blocking and keeps a copy.
struct TeeReader<'a> {
    stream: &'a MeteredStream,
    taken: &'a mut Vec<u8>,
}

impl Read for TeeReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.stream.lock().try_read(buffer)?;
        self.stream.record_read(read);
        self.taken.extend_from_slice(&buffer[..read]);
        Ok(read)
    }
}
