//! Before a request is read: the listener, the host, and what it does with TLS.

use config::{
    Body, CertificateName, ClientAuth, ClientVerify, HostName, HostTls, Kind, ListenerBody, ListenerName,
    ListenerProtocol, ObjectRef, PoolName, State, TypedName, UnknownName,
};
use k8s_openapi::jiff::Timestamp;

use super::{Condition, Need, Onward, Outcome, Stage, Walk};

impl<'a> Walk<'a> {
    /// The listener of the scheme. The port only chooses between several: a Service in front may map any to it.
    pub(super) fn listener(&mut self, port: Option<u16>) -> Onward<(ListenerName, &'a ListenerBody)> {
        let (protocol, scheme, usual) =
            if self.request.tls { (ListenerProtocol::Tls, "https", 443) } else { (ListenerProtocol::Http, "http", 80) };
        let listeners = self.resources.all().filter_map(|loaded| match (&loaded.name, &loaded.state) {
            (TypedName::Listener(name), State::Live(Body::Listener(body))) if body.protocol == protocol => {
                Some((*name, body, &loaded.origin))
            }
            _ => None,
        });
        let (name, body, origin) = listeners
            .min_by_key(|(name, body, _)| body.options.public_port.unwrap_or(name.port) != port.unwrap_or(usual))
            .ok_or_else(|| Outcome::closed(format!("the fleet has no listener for {scheme}")))?;
        self.say(Stage::Listener, name, origin, scheme);
        Ok((name, body))
    }

    /// Whether the connection comes to HTTP. `name` is the host that the request falls under.
    pub(super) fn connect(&mut self, listener: &ListenerBody, name: Option<&HostName>) -> Onward {
        let Some(name) = name else {
            return if self.request.tls { self.fall_back(listener, listener.unknown_name) } else { Ok(()) };
        };
        let (origin, body) = self.resources.get(Kind::Host, name);
        let Ok(Body::Host(host)) = body else {
            self.say(Stage::Host, &name.domain, origin, "not served");
            let why = format!("the host is not served: {}", body.err().unwrap_or_default());
            return Err(if self.request.tls { Outcome::closed(why) } else { Outcome::answer(503, why) });
        };
        self.say(Stage::Host, &name.domain, origin, format!("owned by namespace {}", host.owner));
        match &host.tls {
            _ if !self.request.tls => Ok(()),
            Some(HostTls::Terminate { certificates, fallback, client_auth }) => {
                if !self.certificates(certificates, "the host's certificate") {
                    self.fall_back(listener, *fallback)?;
                }
                client_auth.iter().for_each(|auth| self.client_certificate(auth, origin));
                Ok(())
            }
            Some(HostTls::Passthrough { pool, policies }) => {
                self.say(Stage::Tls, "passthrough", origin, "the backend ends TLS, so paths do not count");
                self.connection_policies(policies)?;
                Err(self.stream(pool))
            }
            Some(HostTls::Stream { .. }) | None => Err(Outcome::closed("the host takes no handshakes")),
        }
    }

    /// Says whether any of them is live.
    fn certificates(&mut self, names: &[CertificateName], what: &str) -> bool {
        let before = self.steps.len();
        for name in names {
            let (origin, Ok(Body::Certificate(body))) = self.resources.get(Kind::Certificate, name) else { continue };
            let end = body.leaf().ok().and_then(|leaf| Timestamp::from_second(leaf.not_after).ok());
            self.say(Stage::Tls, name, origin, end.map_or(what.to_owned(), |end| format!("{what}, until {end}")));
        }
        self.steps.len() > before
    }

    fn fall_back(&mut self, listener: &ListenerBody, fallback: UnknownName) -> Onward {
        if fallback == UnknownName::Refuse {
            return Err(Outcome::closed("the name has no certificate, and the fleet refuses such handshakes"));
        }
        if listener.default_certificate.is_none() {
            self.say(Stage::Tls, "default", &[], "a certificate that the proxy made, which no client trusts");
        } else if !self.certificates(listener.default_certificate.as_slice(), "the default certificate") {
            return Err(Outcome::closed("the default certificate is not live"));
        }
        Ok(())
    }

    fn client_certificate(&mut self, auth: &ClientAuth, origin: &[ObjectRef]) {
        let (detail, any_of) = match auth.verify {
            ClientVerify::Required => ("required", vec![Need::Certificate]),
            ClientVerify::Optional => ("checked if there is one", vec![Need::Certificate, Need::NoCertificate]),
            ClientVerify::ReportOnly => ("only reported to the backend", Vec::new()),
        };
        self.say(Stage::Tls, "client certificate", origin, detail);
        if !any_of.is_empty() {
            self.conditions.push(Condition { any_of, otherwise: Outcome::answer(400, "no good client certificate") });
        }
        if let Some(subject) = &auth.subject {
            self.say(Stage::Tls, "client subject", origin, format!("must match {subject}"));
            self.conditions
                .push(Condition { any_of: vec![Need::Subject], otherwise: Outcome::answer(403, "another subject") });
        }
    }

    fn stream(&mut self, pool: &PoolName) -> Outcome {
        let pool = self.pool(Stage::Pool, pool, "");
        if pool.endpoints.is_empty() {
            return Outcome::closed(pool.lack());
        }
        Outcome::Stream { pool: pool.name, endpoints: pool.endpoints }
    }
}
