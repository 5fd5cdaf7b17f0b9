//! A client that sends exactly what it is told, from any address, and believes every certificate.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use e2e::process::SOON;
use http_body_util::Full;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use super::Fields;
use super::certificates::Certificates;

type Stream = Either<TlsStream<TcpStream>, TcpStream>;

/// A request, with its connection.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    /// In 192.0.2.0/24 or 10.0.0.0/8.
    pub(crate) from: Ipv4Addr,
    pub(crate) port: u16,
    /// What is sent before all else, such as a header of the PROXY protocol.
    pub(crate) preface: String,
    /// None is without TLS, and an address is TLS without SNI.
    pub(crate) sni: Option<String>,
    /// The name of the client's certificate.
    pub(crate) certificate: Option<String>,
    pub(crate) h2: bool,
    pub(crate) method: String,
    pub(crate) target: String,
    pub(crate) host: String,
    pub(crate) headers: Vec<(String, String)>,
    /// As on the wire; `headers` say how it is framed.
    pub(crate) body: Bytes,
    /// How long the answer may take.
    pub(crate) patience: Duration,
}

/// An answer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    /// The headers, `@certificate` with TLS, and `@bytes` of the body with HTTP/1.1.
    pub(crate) fields: Fields,
}

impl Request {
    /// `GET` of `[http[s]://]host/target` from 192.0.2.1.
    pub(crate) fn get(url: &str) -> Request {
        let secure = url.strip_prefix("https://");
        let rest = secure.or(url.strip_prefix("http://")).unwrap_or(url);
        let (host, target) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
        Request {
            from: Ipv4Addr::new(192, 0, 2, 1),
            port: if secure.is_some() { 443 } else { 80 },
            preface: String::new(),
            sni: secure.and(host.split(':').next()).map(str::to_owned),
            certificate: None,
            h2: false,
            method: "GET".to_owned(),
            target: target.to_owned(),
            host: host.to_owned(),
            headers: Vec::new(),
            body: Bytes::new(),
            patience: SOON,
        }
    }

    pub(crate) fn header(&mut self, name: &str, value: impl ToString) {
        self.headers.push((name.to_owned(), value.to_string()));
    }

    pub(super) async fn send(&self, certificates: &Certificates) -> Result<Reply> {
        let exchange = async {
            let mut fields = Fields::default();
            let stream = self.connect(certificates, &mut fields).await?;
            if self.h2 { self.over_h2(stream, fields).await } else { self.over_h1(stream, fields).await }
        };
        tokio::time::timeout(self.patience, exchange).await?
    }

    async fn connect(&self, certificates: &Certificates, fields: &mut Fields) -> Result<Stream> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((self.from, 0).into())?;
        let mut stream = socket.connect((Ipv4Addr::new(10, 0, 0, 1), self.port).into()).await?;
        stream.set_nodelay(true)?;
        stream.write_all(self.preface.as_bytes()).await?;
        let Some(name) = self.sni.clone() else { return Ok(Either::Right(stream)) };
        let config = testkit::trust_all_client();
        let mut config = match self.certificate.as_ref().map(|name| certificates.named(name)?.der()).transpose()? {
            Some((chain, key)) => config.with_client_auth_cert(chain, key)?,
            None => config.with_no_client_auth(),
        };
        config.alpn_protocols = vec![if self.h2 { "h2" } else { "http/1.1" }.into()];
        let stream = TlsConnector::from(Arc::new(config)).connect(ServerName::try_from(name)?, stream).await?;
        let shown = stream.get_ref().1.peer_certificates().context("no certificate was shown")?;
        fields.add("@certificate", certificates.name_of(&shown[0]));
        Ok(Either::Left(stream))
    }

    async fn over_h1(&self, stream: Stream, mut fields: Fields) -> Result<Reply> {
        let mut head = format!("{} {} HTTP/1.1\r\nHost: {}\r\n", self.method, self.target, self.host);
        head.extend(self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        let message = [head.as_bytes(), b"Connection: close\r\n\r\n", &self.body].concat();
        let (mut reader, mut writer) = tokio::io::split(stream);
        // A server may answer, and reset the connection, before it has read everything.
        let writing = tokio::spawn(async move { writer.write_all(&message).await.and(writer.flush().await) });
        let mut bytes = Vec::new();
        let end = reader.read_to_end(&mut bytes).await;
        writing.abort();
        let text = String::from_utf8_lossy(&bytes);
        let (head, body) = text.split_once("\r\n\r\n").with_context(|| format!("no answer: {end:?}"))?;
        head.lines()
            .skip(1)
            .filter_map(|line| line.split_once(':'))
            .for_each(|(name, value)| fields.add(name, value.trim()));
        fields.add("@bytes", body.len());
        Ok(Reply { status: head.split_whitespace().nth(1).context("no status")?.parse()?, fields })
    }

    async fn over_h2(&self, stream: Stream, mut fields: Fields) -> Result<Reply> {
        let (mut sender, connection) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let url = format!("{}://{}{}", if self.sni.is_some() { "https" } else { "http" }, self.host, self.target);
        let request = http::Request::builder().method(self.method.as_str()).uri(url);
        let request = self.headers.iter().fold(request, |request, (name, value)| request.header(name, value));
        let answer = sender.send_request(request.body(Full::new(self.body.clone()))?).await?;
        fields.add_headers(answer.headers());
        Ok(Reply { status: answer.status().as_u16(), fields })
    }
}
