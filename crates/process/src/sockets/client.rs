//! Requests listening sockets from the keeper over a persistent connection.

use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::UnixStream;

use super::protocol::{LINE_LIMIT, Port, Request, Response};
use super::{KeeperError, Transport};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to the keeper. Dropping it releases its ports after a grace period.
///
/// After an `unreachable` error, the next request reconnects.
#[derive(Debug)]
pub struct Client {
    path: PathBuf,
    stream: Option<UnixStream>,
}

impl Client {
    /// Connects to the keeper's Unix socket.
    ///
    /// # Errors
    /// Fails if the keeper is unreachable.
    pub async fn connect(path: impl AsRef<Path>) -> Result<Client, KeeperError> {
        let path = path.as_ref().to_owned();
        let stream = open(&path).await?;
        Ok(Client { path, stream: Some(stream) })
    }

    /// Returns the non-blocking, close-on-exec socket for a port.
    ///
    /// # Errors
    /// Fails if the keeper is unreachable or cannot bind the port.
    pub async fn listen(&mut self, transport: Transport, port: u16) -> Result<OwnedFd, KeeperError> {
        match self.call(Request::Listen(Port { transport, port })).await? {
            (Response::Ok { .. }, Some(socket)) => Ok(socket),
            (Response::Ok { .. }, None) => Err(KeeperError::unreachable("the response has no socket")),
            (Response::Error(error), _) => Err(error),
        }
    }

    /// Releases a port. Close the socket first.
    ///
    /// # Errors
    /// Fails if the keeper is unreachable or rejects the request.
    pub async fn release(&mut self, transport: Transport, port: u16) -> Result<(), KeeperError> {
        match self.call(Request::Release(Port { transport, port })).await? {
            (Response::Ok { .. }, _) => Ok(()),
            (Response::Error(error), _) => Err(error),
        }
    }

    async fn call(&mut self, request: Request) -> Result<(Response, Option<OwnedFd>), KeeperError> {
        // Take the stream, so that a canceled call cannot leave its response for the next one.
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => open(&self.path).await?,
        };
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, exchange(&mut stream, request))
            .await
            .map_err(|_| KeeperError::unreachable("timed out after 5 s"))?
            .map_err(KeeperError::unreachable)?;
        self.stream = Some(stream);
        Ok(response)
    }
}

async fn open(path: &Path) -> Result<UnixStream, KeeperError> {
    UnixStream::connect(path).await.map_err(|e| KeeperError::unreachable(format!("{}: {e}", path.display())))
}

async fn exchange(stream: &mut UnixStream, request: Request) -> io::Result<(Response, Option<OwnedFd>)> {
    let mut line = serde_json::to_vec(&request).map_err(io::Error::other)?;
    line.push(b'\n');
    stream.write_all(&line).await?;
    let mut response = Vec::new();
    let mut socket = None;
    while response.last() != Some(&b'\n') {
        stream.readable().await?;
        match stream.try_io(Interest::READABLE, || receive(stream, &mut response, &mut socket)) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) if response.len() > LINE_LIMIT => return Err(io::Error::other("response too long")),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok((serde_json::from_slice(&response).map_err(io::Error::other)?, socket))
}

fn receive(stream: &UnixStream, response: &mut Vec<u8>, socket: &mut Option<OwnedFd>) -> io::Result<usize> {
    let mut bytes = [0; 512];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut buffers = [IoSliceMut::new(&mut bytes)];
    let received = rustix::net::recvmsg(stream, &mut buffers, &mut control, RecvFlags::CMSG_CLOEXEC)?;
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(mut rights) = message {
            *socket = rights.next().or(socket.take());
        }
    }
    response.extend_from_slice(&bytes[..received.bytes]);
    Ok(received.bytes)
}
