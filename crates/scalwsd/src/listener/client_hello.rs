//! Reading a ClientHello, in however many pieces it comes, and keeping its bytes for a member that may get them.

use std::io::{self, ErrorKind, Read};

use rustls::server::{Accepted, Acceptor};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The most bytes that are read for one.
const BYTES_MAX: usize = 64 * 1024;

/// The ClientHello, and all bytes that were taken from the stream. Nothing is written, but the alert for one that is none.
pub(super) async fn read(stream: &mut TcpStream) -> io::Result<(Accepted, Vec<u8>)> {
    let (mut acceptor, mut taken) = (Acceptor::default(), Vec::new());
    while taken.len() < BYTES_MAX {
        stream.readable().await?;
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

/// Reads what is there, and keeps a copy.
struct TeeReader<'a> {
    stream: &'a TcpStream,
    taken: &'a mut Vec<u8>,
}

impl Read for TeeReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.stream.try_read(buffer)?;
        self.taken.extend_from_slice(&buffer[..read]);
        Ok(read)
    }
}
