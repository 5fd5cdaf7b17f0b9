//! Builds the runtime form of a decoded resource, or reports why it is not live.

use std::sync::Arc;

use config::{
    Action, Body, HostBody, HostTls, ListenerBody, ListenerProtocol, Loaded, MemberSource, Name, PoolBody, RouteAction,
    Share, TypedName, UnknownName,
};
use router::Fragment;

use super::{Batch, State};
use crate::budget::BackendId;
use crate::policy::RateLimitStore;
use crate::protocol::body::{Account, Buffers};
use crate::resource::{Fault, Keys};
use crate::snapshot::{Handshake, Host, Listener, ListenerOptions, Protocol, route};
use crate::tls::Tls;
use crate::tls::ca_bundle::CaBundle;
use crate::tls::certificate::{self, Candidates};
use crate::tls::client_auth::ClientAuth;
use crate::upstream::dns::Resolver;
use crate::upstream::member_sets::Members;
use crate::upstream::{Fallback, MemberTls, OtherServers, OutlierMetrics, Pool, Restriction};

/// The dependencies needed to build resources.
#[derive(Debug)]
pub struct Builder {
    /// TLS settings.
    pub tls: Arc<Tls>,
    /// Member sets.
    pub members: Arc<Members>,
    /// Resolves the DNS names of pools.
    pub resolver: Arc<Resolver>,
    /// Secrets.
    pub keys: Keys,
    /// The quotas for buffering bodies.
    pub buffers: Arc<Buffers>,
    /// Counts the ejections of members.
    pub outliers: Arc<OutlierMetrics>,
    /// Counts fleet-wide rate limits.
    pub rate_limit_store: Arc<RateLimitStore>,
}

impl Builder {
    /// Builds one resource into `state`. A fragment that is not live keeps its claims, which return 503.
    pub(crate) fn build(&self, loaded: Loaded, state: &mut State, batch: &mut Batch) -> Result<(), Fault> {
        let Loaded { id, name, claims, state: body, .. } = loaded;
        let (body, fault) = match body {
            config::State::Live(body) => (Some(body), None),
            config::State::NotLive { code, message } => (None, Some(Fault { code, message })),
            // Translation has already reported the reason, so this is not a fault.
            config::State::Disabled(_) => (None, None),
        };
        let built = match (name, body) {
            (TypedName::Listener(name), Some(Body::Listener(body))) => {
                let built = self.listener(&body, state).map(Arc::new);
                state.set_listener(name, built.as_ref().ok().cloned());
                built.map(drop)
            }
            (TypedName::Listener(name), _) => {
                state.set_listener(name, None);
                Ok(())
            }
            (TypedName::Certificate(name), Some(Body::Certificate(body))) => {
                state.certificates.remove(&name);
                certificate::load(&body, &self.keys).map(|certificate| {
                    state.certificates.insert(name, certificate);
                })
            }
            (TypedName::Certificate(name), _) => {
                state.certificates.remove(&name);
                Ok(())
            }
            (TypedName::Pool(name), Some(Body::Pool(body))) => {
                state.remove_pool(&id.name);
                self.pool(&id.name, &name.namespace, &body, state).map(|pool| {
                    state.pools.insert(id.name, Arc::new(pool));
                })
            }
            (TypedName::Pool(_), _) => {
                state.remove_pool(&id.name);
                Ok(())
            }
            (TypedName::Policy(name), Some(Body::Policy(body))) => {
                state.policies.build(&name, &body, &state.pools, &self.keys, &self.rate_limit_store)
            }
            (TypedName::Policy(name), _) => {
                state.policies.remove(&name);
                Ok(())
            }
            (TypedName::Challenge(name), body) => {
                let response = if let Some(Body::Challenge(body)) = body { Some(body.key_authorization) } else { None };
                state.snapshot.challenges.set(name, response);
                Ok(())
            }
            (TypedName::Host(name), body) => {
                let built = match body {
                    Some(Body::Host(body)) => self.host(&body, state).map(|tls| Host::Live(tls, body.options)),
                    _ => Ok(Host::NotLive),
                };
                let host = built.as_ref().map_or(Host::NotLive, Host::clone);
                batch.router.push(router::Change::Host(name, host));
                built.map(drop)
            }
            (TypedName::Fragment(_), body) => {
                let body = match &body {
                    Some(Body::Fragment(body)) => Some(body),
                    _ => None,
                };
                // `config::load` returns claims for every fragment.
                claims.map_or(Ok(()), |claims| fragment(id.name, claims, body, state, batch))
            }
        };
        fault.map_or(built, Err)
    }

    fn listener(&self, body: &ListenerBody, state: &State) -> Result<Listener, Fault> {
        let protocol = match body.protocol {
            ListenerProtocol::Http => Protocol::Http,
            ListenerProtocol::Raw => Protocol::Raw,
            ListenerProtocol::Tls => {
                let default = match &body.default_certificate {
                    None => Some(self.tls.self_signed().map_err(Fault::invalid)?),
                    // A default certificate that is not live is not replaced by another one.
                    Some(name) => candidates(std::slice::from_ref(name), state),
                };
                let termination = self.tls.termination(body, default).map_err(|e| Fault::invalid(e.to_string()))?;
                let unknown = match body.unknown_name {
                    UnknownName::Default => Handshake::Terminate { certificates: None, client_auth: None },
                    UnknownName::Refuse => Handshake::Refuse,
                    UnknownName::Close => Handshake::Close,
                };
                Protocol::Tls(Box::new(termination), unknown)
            }
        };
        Ok(Listener { protocol, options: ListenerOptions::build(&body.options).map_err(Fault::invalid)? })
    }

    fn host(&self, body: &HostBody, state: &State) -> Result<Option<Handshake>, Fault> {
        Ok(Some(match &body.tls {
            None => return Ok(None),
            Some(HostTls::Terminate { certificates: names, fallback, client_auth }) => {
                let client_auth = client_auth.as_ref().map(|auth| self.client_auth(auth)).transpose()?;
                // With client authentication, the default certificate never replaces a configured one.
                let falls_back = *fallback == UnknownName::Default && (client_auth.is_none() || names.is_empty());
                match candidates(names, state) {
                    None if *fallback == UnknownName::Close => Handshake::Close,
                    None if !falls_back => Handshake::Refuse,
                    certificates => Handshake::Terminate { certificates, client_auth },
                }
            }
            Some(HostTls::Stream { terminate }) => match terminate.as_ref().map(|names| candidates(names, state)) {
                Some(None) => Handshake::Close,
                certificates => Handshake::Stream { terminate: certificates.flatten() },
            },
            Some(HostTls::Passthrough { pool, policies }) => {
                if !state.pools.contains_key(&pool.to_name())
                    || policies.iter().any(|name| state.policies.get(name).is_none())
                {
                    return Ok(Some(Handshake::Refuse));
                }
                let action = Action::Stream(vec![Share::Pool { name: pool.clone(), weight: 1 }]);
                let action = RouteAction { policies: policies.clone(), ..RouteAction::of(action) };
                let route = route::build_one(&action, &state.pools, &state.policies).map_err(Fault::invalid)?;
                Handshake::Passthrough(Arc::new(route))
            }
        }))
    }

    fn client_auth(&self, auth: &config::ClientAuth) -> Result<Arc<ClientAuth>, Fault> {
        let ca_bundle = CaBundle::load(&auth.ca_bundle, &self.keys, self.tls.provider())?;
        ClientAuth::build(auth, ca_bundle).map(Arc::new).map_err(Fault::invalid)
    }

    fn pool(&self, name: &Name, namespace: &str, body: &PoolBody, state: &State) -> Result<Pool, Fault> {
        let live = |name: &config::CertificateName| {
            let missing = || Fault::missing(format!("client certificate {} is not live", name.to_name()));
            state.certificates.get(name).map(|certificate| Arc::clone(&certificate.certified)).ok_or_else(missing)
        };
        let tls = body.tls.as_ref().map(|tls| {
            let certificate = tls.client_certificate.as_ref().map(live).transpose()?;
            let is_restricted = body.restriction.is_some();
            MemberTls::build(tls, body.protocol, namespace, is_restricted, certificate, &self.keys).map(Box::new)
        });
        let tls = tls.transpose()?;
        let other_servers = self.other_servers(namespace, body)?;
        let targets = match &body.members {
            MemberSource::Set(name) => self.members.targets(name.to_name().as_str()),
            MemberSource::Dns { host, port } => self.resolver.targets(namespace, host, *port),
        };
        let fallback = match &body.members {
            MemberSource::Set(name) if self.members.freshness.is_tracked() => Some(Fallback {
                cluster_ip: self.members.targets(name.fallback().to_name().as_str()),
                freshness: Arc::clone(&self.members.freshness),
            }),
            _ => None,
        };
        let restriction = body.restriction.as_ref();
        let restriction = restriction.map(|config| Box::new(Restriction::new(config, Arc::clone(&self.members.known))));
        let account = Account { buffers: Arc::clone(&self.buffers), namespace: namespace.into() };
        let service: Arc<str> = name.as_str().split('/').take(2).collect::<Vec<_>>().join("/").into();
        Ok(Pool {
            id: BackendId::new(namespace, &service),
            service,
            protocol: body.protocol,
            targets,
            fallback,
            restriction,
            other_servers,
            tls,
            account,
            tcp_timeout: self.members.tcp_timeout(),
            outliers: Arc::clone(&self.outliers),
        })
    }

    fn other_servers(&self, namespace: &str, body: &PoolBody) -> Result<Option<Box<OtherServers>>, Fault> {
        let Some((others, tls)) = body.other_servers.as_ref().zip(body.tls.as_ref()) else { return Ok(None) };
        let build_tls =
            |is_restricted| MemberTls::build(tls, body.protocol, namespace, is_restricted, None, &self.keys);
        Ok(Some(Box::new(OtherServers {
            resolver: Arc::clone(&self.resolver),
            trusted_hosts: others.trusted_hosts.clone(),
            trusted_tls: build_tls(false)?,
            restriction: Restriction::new(&others.restriction, Arc::clone(&self.members.known)),
            restricted_tls: build_tls(true)?,
        })))
    }
}

/// Returns the live certificates among `names`, or `None` if there are none.
fn candidates(names: &[config::CertificateName], state: &State) -> Option<Arc<Candidates>> {
    let mut live = Candidates::default();
    for name in names {
        if let Some(certificate) = state.certificates.get(name) {
            live.push(&name.namespace, certificate.clone());
        }
    }
    (!live.is_empty()).then(|| Arc::new(live))
}

fn fragment(
    name: Name,
    claims: config::Claims,
    body: Option<&config::FragmentBody>,
    state: &mut State,
    batch: &mut Batch,
) -> Result<(), Fault> {
    let built = body.map(|body| {
        #[cfg(all(feature = "poison", debug_assertions))]
        crate::reload::poison::trigger(body)?;
        route::build(&claims, body, &state.pools, &state.policies)
    });
    let (routes, fault) = match built {
        Some(Ok(routes)) => (Some(routes), None),
        Some(Err(why)) => (None, Some(Fault::invalid(why))),
        None => (None, None),
    };
    let series = state.series.of_fragment(&name, routes.iter().flatten().flat_map(|route| route.services()));
    let fragment = Fragment::new(name, claims, route::Routes::new(routes, series));
    let unbuilt = fragment.unbuilt().first().map(|u| Fault::invalid(format!("matches[{}]: {}", u.claim, u.why)));
    batch.router.push(router::Change::Fragment(fragment));
    fault.or(unbuilt).map_or(Ok(()), Err)
}
