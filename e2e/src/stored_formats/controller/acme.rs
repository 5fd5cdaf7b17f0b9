//! Checks that a controller resumes from recorded ACME accounts, certificates and orders.

use std::convert::Infallible;
use std::fs;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::scenario::{ISSUED, Mode, PENDING, REFUSED, acme_ingresses};
use super::store::Store;
use crate::shop::Pair;
use crate::stored_formats::json::{ensure_whole, fields, remove, text};
use crate::stored_formats::sandbox::{SOCKET, Sandbox};

/// The keys of a host's Secret with its progress and its challenge.
pub(super) const STATE: &str = translate::objects::Secret::ACME_STATE;
const CHALLENGE: &str = translate::objects::Secret::ACME_CHALLENGE;

/// Returns the values of a host's Secret, or null.
pub(super) fn record_of<'a>(acme: &'a Value, host: &str) -> &'a Value {
    fields(acme).map(|(_, record)| record).find(|record| record[STATE]["host"] == host).unwrap_or(&Value::Null)
}

/// An ACME CA at the recorded URL. It keeps the protected header of each signed request and never responds to one, so
/// that no order advances.
#[derive(Clone)]
pub(super) struct SilentCa {
    url: String,
    headers: Arc<Mutex<Vec<Value>>>,
}

impl SilentCa {
    /// Starts the CA, which runs as long as the sandbox.
    pub(super) fn start(sandbox: &Sandbox, mode: Mode) -> Result<SilentCa> {
        let (ip, address) = mode.acme_address();
        let pair = Pair::new(&ip.to_string())?;
        fs::write(sandbox.path("acme-ca.crt"), &pair.certificate)?;
        let chain = vec![CertificateDer::from_pem_slice(pair.certificate.as_bytes())?];
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(pair.key.as_bytes())?)?;

        let listener = sandbox.runtime.block_on(TcpListener::bind(address)).with_context(|| address.to_string())?;
        let ca = SilentCa { url: format!("https://{address}"), headers: Arc::default() };
        sandbox.runtime.spawn(ca.clone().serve(listener, TlsAcceptor::from(Arc::new(config))));
        Ok(ca)
    }

    async fn serve(self, listener: TcpListener, acceptor: TlsAcceptor) {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            let ca = self.clone();
            let service = service_fn(move |request| ca.clone().respond(request));
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }

    async fn respond(self, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
        if request.method() == Method::POST {
            let signed: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
            let header = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text(&signed["protected"]))?)?;
            self.headers.lock().push(header);
            match std::future::pending::<Infallible>().await {}
        }

        let url = |path: &str| format!("{}/{path}", self.url);
        let directory = json!({ "newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("order") });
        Ok(Response::builder().header("replay-nonce", "nonce").body(directory.to_string().into())?)
    }

    /// Checks that the controller serves the pending challenge, and asks the CA for nothing but the pending order.
    pub(super) fn ensure_order_resumes(&self, sandbox: &Sandbox, recorded: &Value) -> Result<()> {
        let order = &record_of(recorded, PENDING)[STATE]["order"];
        let config = sandbox.get(SOCKET, "/debug/config")?.to_string();
        ensure!(config.contains(order["challenge"]["token"].as_str().context("no token")?), "no challenge is served");

        sandbox.until("the controller asks for the order", || Ok(!self.headers.lock().is_empty()))?;
        for header in self.headers.lock().iter() {
            ensure!(header["url"] == order["url"], "the pending order is {}, but the CA got {header}", order["url"]);
            let is_signer = |(_, account): (_, &Value)| account["account.json"]["id"] == text(&header["kid"]);
            ensure!(fields(recorded).any(is_signer), "no recorded account has signed {header}");
        }
        Ok(())
    }
}

/// Deletes the Ingresses, so that the controller writes each record again with the time since which it is unused.
pub(super) fn ensure_records_survive_a_write(sandbox: &Sandbox, store: &dyn Store, recorded: &Value) -> Result<()> {
    acme_ingresses().iter().try_for_each(|ingress| store.delete(ingress))?;
    sandbox.until("the records are written", || {
        let acme = store.data()?.acme;
        Ok([ISSUED, PENDING, REFUSED].iter().all(|host| record_of(&acme, host)[STATE]["unused_since"].is_number()))
    })?;

    // The challenge of an unused host is withdrawn.
    let mut expected = recorded.clone();
    for record in expected.as_object_mut().into_iter().flat_map(|all| all.values_mut()) {
        remove(record, CHALLENGE);
        if let Some(state) = record.get_mut(STATE) {
            remove(state, "saved_at");
            remove(state, "unused_since");
            remove(&mut state["order"], "challenge");
        }
    }
    ensure_whole("acme", &expected, &store.data()?.acme)
}
