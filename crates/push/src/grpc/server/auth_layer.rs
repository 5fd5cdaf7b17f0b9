//! Restricts a gRPC server to a single method and enforces client authentication.

use std::future::{Ready, ready};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::SystemTime;

use futures_util::future::Either;
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

use super::accept::{ClientCertificate, Peer};

/// The method that a listener allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// `Push/Sync`, which requires an unexpired agent certificate.
    Sync,
    /// `Enrollment/Enroll`, which requires no certificate. The handler checks the token.
    Enroll,
}

impl Method {
    /// Returns the HTTP request path.
    pub fn path(self) -> &'static str {
        match self {
            Method::Sync => crate::grpc::SYNC_PATH,
            Method::Enroll => "/scalws.push.v1.Enrollment/Enroll",
        }
    }
}

/// Rejects all gRPC methods except one.
#[derive(Clone, Copy, Debug)]
pub(super) struct AllowOnly(pub(super) Method);

impl<S> Layer<S> for AllowOnly {
    type Service = Guarded<S>;

    fn layer(&self, inner: S) -> Guarded<S> {
        Guarded { inner, method: self.0 }
    }
}

/// A server behind [`AllowOnly`].
#[derive(Clone, Debug)]
pub(super) struct Guarded<S> {
    inner: S,
    method: Method,
}

/// Errors are fixed strings so that they reveal nothing to unauthenticated clients.
pub(super) fn check(method: Method, request: &mut Request<Body>, now: SystemTime) -> Result<(), Status> {
    let peer = request.extensions().get::<Peer>().ok_or_else(|| Status::unauthenticated("no credentials"))?;
    match method {
        Method::Enroll => {}
        Method::Sync => {
            let Some(verified) = peer.verified.clone() else {
                return Err(Status::unauthenticated("no credentials"));
            };
            if verified.not_after <= now {
                return Err(Status::unauthenticated("certificate expired"));
            }
            request.extensions_mut().insert::<ClientCertificate>(verified);
        }
    }

    if request.uri().path() != method.path() {
        return Err(Status::permission_denied("not permitted"));
    }
    Ok(())
}

impl<S> Service<Request<Body>> for Guarded<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<Pin<Box<S::Future>>, Ready<Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        match check(self.method, &mut request, SystemTime::now()) {
            Ok(()) => Either::Left(Box::pin(self.inner.call(request))),
            Err(status) => Either::Right(ready(Ok(status.into_http()))),
        }
    }
}
