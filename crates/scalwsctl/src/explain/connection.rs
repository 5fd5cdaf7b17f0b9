//! Explains listener selection, host selection and the TLS handshake.

use config::{
    Action, Body, CertificateName, ClientAuth, ClientVerify, HostName, HostTls, Kind, ListenerBody, ListenerName,
    ListenerProtocol, ObjectRef, RouteAction, State, TypedName, UnknownName,
};
use k8s_openapi::jiff::Timestamp;
use router::Reason;
use status::display_name;

use super::{Condition, Explainer, Need, Outcome, Resources, Stage, StepResult};

const NO_CERTIFICATE: &str = "no valid client certificate";

impl Resources {
    /// Selects the listener by scheme. The port only breaks ties, because a Service may map any port to it: the public
    /// port is tried first, then the proxy's own, and then the scheme's default.
    pub(super) fn listener(
        &self,
        https: bool,
        port: Option<u16>,
    ) -> Option<(ListenerName, &ListenerBody, &[ObjectRef])> {
        let default_port = if https { self.default_ports.1 } else { self.default_ports.0 };
        let listeners = self.all().filter_map(|loaded| match (&loaded.name, &loaded.state) {
            (TypedName::Listener(name), State::Live(Body::Listener(body))) => Some((*name, body, &loaded.origin[..])),
            _ => None,
        });

        let of_scheme =
            listeners.filter(|(_, body, _)| body.protocol != ListenerProtocol::Raw && body.is_https() == https);
        of_scheme.min_by_key(|(name, body, _)| {
            let public = body.options.public_port.unwrap_or(name.port);
            let wanted = port.unwrap_or(default_port);
            (public != wanted, name.port != wanted, public != default_port)
        })
    }
}

impl<'a> Explainer<'a> {
    /// Selects and records the listener.
    pub(super) fn listener(&mut self, port: Option<u16>) -> StepResult<(ListenerName, &'a ListenerBody)> {
        let scheme = if self.https { "https" } else { "http" };
        let Some((name, body, origin)) = self.resources.listener(self.https, port) else {
            return Err(Outcome::closed(format!("the fleet has no listener for {scheme}")));
        };

        let detail = if body.options.tls_offloaded {
            "https; a load balancer terminates TLS"
        } else if body.options.http3 {
            "https; also HTTP/3 on the UDP port with this number"
        } else {
            scheme
        };
        self.record(Stage::Listener, name, origin, detail);
        self.blocked = router::Networks::new(&body.options.blocked);
        Ok((name, body))
    }

    /// Succeeds if the connection proceeds to a route, and returns whether as a stream. `name` is the matched host.
    pub(super) fn connect(&mut self, listener: &ListenerBody, name: Option<&HostName>) -> StepResult<bool> {
        let Some(name) = name else {
            return if self.request.tls {
                self.fall_back(listener, listener.unknown_name).and(Ok(false))
            } else {
                Ok(false)
            };
        };
        let (origin, body) = self.resources.get(Kind::Host, name);
        let Ok(Body::Host(host)) = body else {
            self.record(Stage::Host, display_name(&name.domain), origin, "not served");
            return if self.request.tls { Err(Outcome::closed(self.why_not_served(name))) } else { Ok(false) };
        };
        let what = if host.options == translate::GATEWAY_LISTENER { "a Gateway listener, " } else { "" };
        let owner = match &*host.owner {
            status::OTHER_NAMESPACE => "another namespace".to_owned(),
            owner => format!("namespace {owner}"),
        };
        self.record(Stage::Host, display_name(&name.domain), origin, format!("{what}owned by {owner}"));
        match &host.tls {
            _ if !self.request.tls => Ok(false),
            Some(HostTls::Terminate { certificates, fallback, client_auth }) => {
                if !self.certificates(certificates, "the host's certificate") {
                    self.fall_back(listener, *fallback)?;
                }
                if let Some(auth) = client_auth
                    && auth.fail_handshake
                {
                    self.require_certificate(auth, origin, Outcome::closed(NO_CERTIFICATE));
                }
                Ok(false)
            }
            Some(HostTls::Passthrough { pool, policies }) => {
                self.record(Stage::Tls, "passthrough", origin, "the backend terminates TLS, so paths are ignored");
                let action = Action::Stream(Vec::new());
                self.admit_stream(&RouteAction { policies: policies.clone(), ..RouteAction::of(action) })?;
                Err(self.stream(pool))
            }
            Some(HostTls::Stream { terminate: None }) => {
                self.record(Stage::Tls, "passthrough", origin, "the backend terminates TLS");
                Ok(true)
            }
            Some(HostTls::Stream { terminate: Some(certificates) }) => {
                let has_certificate = self.certificates(certificates, "the host's certificate");
                has_certificate.then_some(true).ok_or_else(|| Outcome::closed("the listener has no certificate"))
            }
            None => Err(Outcome::closed("the host does not accept TLS handshakes")),
        }
    }

    /// Records the live certificates and returns whether there are any.
    fn certificates(&mut self, names: &[CertificateName], what: &str) -> bool {
        let before = self.steps.len();
        for name in names {
            if name.namespace == status::OTHER_NAMESPACE {
                self.record(Stage::Tls, name, &[], what);
                continue;
            }
            let (origin, Ok(Body::Certificate(body))) = self.resources.get(Kind::Certificate, name) else { continue };
            let end = body.leaf().ok().and_then(|leaf| Timestamp::from_second(leaf.not_after).ok());
            self.record(Stage::Tls, name, origin, end.map_or(what.to_owned(), |end| format!("{what}, until {end}")));
        }
        self.steps.len() > before
    }

    fn fall_back(&mut self, listener: &ListenerBody, fallback: UnknownName) -> StepResult {
        if fallback != UnknownName::Default {
            return Err(Outcome::closed("the host has no certificate, and the fleet rejects such handshakes"));
        }
        if listener.default_certificate.is_none() {
            self.record(Stage::Tls, "default", &[], "a self-signed certificate generated by the proxy");
        } else if !self.certificates(listener.default_certificate.as_slice(), "the default certificate") {
            return Err(Outcome::closed("the default certificate is not live"));
        }
        Ok(())
    }

    pub(super) fn why_not_served(&self, name: &HostName) -> String {
        format!("the host is not served: {}", self.resources.get(Kind::Host, name).1.err().unwrap_or_default())
    }

    /// Adds the conditions on the client certificate that are checked for each request.
    pub(super) fn certificate_conditions(&mut self, name: &HostName) {
        if !self.request.tls {
            return;
        }
        let (origin, Ok(Body::Host(host))) = self.resources.get(Kind::Host, name) else { return };
        let Some(HostTls::Terminate { client_auth: Some(auth), .. }) = &host.tls else { return };
        if !auth.fail_handshake {
            self.require_certificate(auth, origin, Outcome::response(Reason::ClientCertificate, 400, NO_CERTIFICATE));
        }
        if let Some(subject) = &auth.subject {
            self.record(Stage::Tls, "client subject", origin, format!("must match {subject}"));
            let otherwise = Outcome::response(Reason::ClientCertificate, 403, "the subject does not match");
            self.conditions.push(Condition { any_of: vec![Need::Subject], otherwise });
        }
    }

    fn require_certificate(&mut self, auth: &ClientAuth, origin: &[ObjectRef], otherwise: Outcome) {
        let (detail, any_of) = match auth.verify {
            ClientVerify::Required => ("required", vec![Need::Certificate]),
            ClientVerify::Optional => ("verified if presented", vec![Need::Certificate, Need::NoCertificate]),
            ClientVerify::ReportOnly => ("only reported to the backend", Vec::new()),
        };
        self.record(Stage::Tls, "client certificate", origin, detail);
        if !any_of.is_empty() {
            self.conditions.push(Condition { any_of, otherwise });
        }
    }
}
