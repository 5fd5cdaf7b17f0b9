//! Removes from a response whatever it would tell a tenant about other namespaces.
//!
//! An object's conditions and Events stay, because its owner can read them anyway. Other free text can quote any
//! object, so it is cut or replaced.

pub(super) mod traffic;

use config::{
    Action, Body, CertificateName, HostTls, Kind, ListenerOptions, Loaded, MemberSource, ResourceId, State, TypedName,
};
use status::{
    AgentLiveness, ChangeRecord, Effect, EffectKind, NotLiveReason, OTHER_NAMESPACE, ObjectStatus, WaitResponse, Why,
    namespace_of,
};

use super::wait::NOT_OURS;

pub(super) const STALE: &str = "the controller may be missing changes; an administrator can see why";

pub(super) fn stale_reason(reason: Option<String>) -> Option<String> {
    reason.map(|_| STALE.to_owned())
}

/// Returns why a proxy is behind, without the text of agents and proxies, which includes the names of resources.
///
/// A reason with fields is never formatted as it is, so that a new field is not shown without a decision.
fn summary(reason: &NotLiveReason) -> String {
    match *reason {
        NotLiveReason::EndpointsRejected { .. }
        | NotLiveReason::ResourceFailed { .. }
        | NotLiveReason::ListenerClosed { .. } => "the proxy cannot serve a resource; see the Events".to_owned(),
        NotLiveReason::GenerationRejected { generation, .. } => format!("the agent rejected generation {generation}"),
        NotLiveReason::ConfigurationRejected { .. } => "the agent rejected the configuration".to_owned(),
        NotLiveReason::ProxyDown => "scalwsd is not serving".to_owned(),
        NotLiveReason::OldVersion { applied, needed, .. } => {
            NotLiveReason::OldVersion { applied, needed, rejection: None }.to_string()
        }
        NotLiveReason::OldGeneration { applied, needed } => {
            NotLiveReason::OldGeneration { applied, needed }.to_string()
        }
        NotLiveReason::TooFewAgents { missing, wanted } => NotLiveReason::TooFewAgents { missing, wanted }.to_string(),

        NotLiveReason::AgentOutdated
        | NotLiveReason::AgentDisconnected
        | NotLiveReason::AgentSilent
        | NotLiveReason::FailuresTruncated
        | NotLiveReason::NothingAcknowledged
        | NotLiveReason::WaitsForTrial
        | NotLiveReason::OldEndpoints
        | NotLiveReason::ConfigurationOverdue
        | NotLiveReason::EndpointsOverdue
        | NotLiveReason::ObjectRejected
        | NotLiveReason::NewestVersionInvalid
        | NotLiveReason::NoConfiguration
        | NotLiveReason::Quarantined
        | NotLiveReason::RolloutInProgress
        | NotLiveReason::RolloutStalled
        | NotLiveReason::PodsNotListed
        | NotLiveReason::NoProxy
        | NotLiveReason::NoFleet
        | NotLiveReason::AgentUnknown => reason.to_string(),
    }
}

/// Returns whether `namespace/name` is in `namespace`.
fn is_in(name: &str, namespace: &str) -> bool {
    name.split('/').next() == Some(namespace)
}

pub(super) fn agents(agents: &mut [AgentLiveness]) {
    for agent in agents {
        agent.node.clear();
        agent.why = agent.reason.as_ref().map(summary).unwrap_or_default();
    }
}

fn object(mut object: ObjectStatus, namespace: &str) -> ObjectStatus {
    object.certificates.retain(|certificate| is_in(&certificate.secret, namespace));
    if let Some(liveness) = &mut object.liveness {
        liveness.why = liveness.reason.as_ref().map(summary);
    }
    // The reason for a route tells whether a Gateway of another namespace exists, and its class.
    if object.not_ours.is_some() && !object.reference.starts_with("Ingress/") {
        object.not_ours = Some(NOT_OURS.to_owned());
    }
    object
}

pub(super) fn why(mut why: Why, namespace: &str) -> Why {
    agents(&mut why.agents);
    why.backends.retain(|backend| is_in(&backend.service, namespace));
    Why { object: object(why.object, namespace), stale_reason: stale_reason(why.stale_reason), ..why }
}

pub(super) fn wait(mut response: WaitResponse, namespace: &str) -> WaitResponse {
    // Otherwise the entries are about the caller's certificates or ProxyFleets.
    if !response.generations.is_empty() {
        for lagging in &mut response.lagging {
            "proxy".clone_into(&mut lagging.agent);
            lagging.why = lagging.reason.as_ref().map(summary).unwrap_or_default();
        }
    }
    let troubles = response.troubles.into_iter().map(|trouble| object(trouble, namespace)).collect();
    WaitResponse { troubles, generations: Default::default(), left_out: Vec::new(), ..response }
}

/// Returns a change with its effects on the namespace. A change of another namespace is anonymous, and omitted unless
/// it has such an effect.
pub(super) fn change(change: ChangeRecord, namespace: &str) -> Option<ChangeRecord> {
    let is_own = namespace_of(&change.object) == namespace;
    let own = change.effects.iter().filter(|effect| namespace_of(&effect.object) == namespace).map(|effect| {
        let effect = Effect { fleet: String::new(), ..effect.clone() };
        if is_own && !effect.spans_namespaces {
            return effect;
        }
        let message = "changed; the details involve another namespace or the fleet".to_owned();
        Effect { kind: EffectKind::Changed, message, ..effect }
    });

    let mut effects: Vec<_> = own.collect();
    let omitted = if effects.len() == change.effects.len() { change.omitted } else { 0 };
    effects.dedup();

    if is_own {
        return Some(ChangeRecord { effects, omitted, fleets: Vec::new(), ..change });
    }
    if effects.is_empty() {
        return None;
    }

    let ChangeRecord { time, age_ms, live_after_ms, .. } = change;
    let object = "an object outside the namespace".to_owned();
    let action = "changed".to_owned();
    Some(ChangeRecord { time, age_ms, live_after_ms, object, action, effects, ..ChangeRecord::default() })
}

/// Removes the settings of other namespaces from a resource, and so its references to their policies, certificates and
/// endpoints.
pub(super) fn resource(loaded: &mut Loaded, own: &str) {
    // A route of the tenant names the Service of each pool.
    let is_pool = loaded.id.kind == Kind::Pool;
    loaded
        .origin
        .retain(|origin| origin.namespace == own || is_pool && origin.kind == translate::ObjectKind::Service.as_str());
    loaded.claims.iter_mut().for_each(|claims| claims.trusted.clear());
    match &mut loaded.state {
        State::NotLive { message, .. } | State::Disabled(config::Disabled { message, .. }) => {
            "see the Events".clone_into(message);
        }
        State::Live(Body::Listener(listener)) => {
            let ListenerOptions { public_port, tls_offloaded, .. } = listener.options;
            listener.options = ListenerOptions { public_port, tls_offloaded, ..ListenerOptions::default() };
            listener.default_certificate.iter_mut().for_each(|name| certificate(name, own));
        }
        State::Live(Body::Host(host)) => {
            if let Some(HostTls::Terminate { certificates, .. } | HostTls::Stream { terminate: Some(certificates) }) =
                &mut host.tls
            {
                for name in certificates.iter_mut() {
                    certificate(name, own);
                }
                certificates.dedup();
            }
            match &mut host.tls {
                Some(HostTls::Terminate { client_auth: Some(auth), .. }) if host.owner != own => auth.subject = None,
                Some(HostTls::Passthrough { pool, .. }) if pool.namespace != own => host.tls = None,
                Some(HostTls::Passthrough { policies, .. }) => policies.retain(|policy| policy.namespace == own),
                _ => {}
            }
            if host.owner != own {
                OTHER_NAMESPACE.clone_into(&mut host.owner);
            }
        }
        State::Live(Body::Fragment(fragment)) => {
            for route in &mut fragment.actions {
                route.policies.retain(|policy| policy.namespace == own);
                route.auth_exemptions.retain(|(policy, _)| policy.namespace == own);
                for source in &mut route.sources {
                    source.policy.take_if(|(namespace, _)| namespace != own);
                }
                if let Action::Forward(forward) = &mut route.action {
                    forward.options.error_pages.take_if(|pages| pages.pool.namespace != own);
                }
            }
        }
        State::Live(Body::Pool(pool)) => {
            pool.restriction = None;
            // The pool of a subrequest has the caller's namespace, and the endpoints of the target.
            let has_other_members = matches!(&pool.members, MemberSource::Set(set) if set.namespace != own);
            if let TypedName::Pool(name) = &loaded.name
                && (name.namespace != own || has_other_members)
            {
                pool.members = MemberSource::Dns { host: format!("{OTHER_NAMESPACE}.invalid"), port: name.port };
                pool.tls = None;
            }
            if let Some(tls) = &mut pool.tls {
                tls.client_certificate.take_if(|certificate| certificate.namespace != own);
            }
        }
        State::Live(Body::Certificate(_) | Body::Policy(_) | Body::Challenge(_)) => {}
    }
}

/// Makes a reference to another namespace's certificate dangle, because its chain can name other hosts.
fn certificate(name: &mut CertificateName, own: &str) {
    if name.namespace != own {
        name.namespace = OTHER_NAMESPACE.into();
        name.name = "certificate".into();
    }
}

/// Returns whether [`certificate`] replaced this reference.
pub(super) fn is_hidden(id: &ResourceId) -> bool {
    id.kind == Kind::Certificate
        && CertificateName::from_name(&id.name).is_ok_and(|name| name.namespace == OTHER_NAMESPACE)
}

#[cfg(test)]
mod tests {
    use status::Lagging;

    use super::*;

    #[test]
    fn a_tenant_sees_no_text_of_an_agent_or_proxy() {
        const RESOURCE: &str = "the proxy cannot serve a resource; see the Events";
        let text = || "private".to_owned();
        let cases = [
            (NotLiveReason::EndpointsRejected { set: text(), message: text() }, RESOURCE),
            (NotLiveReason::ResourceFailed { resource: text(), code: text(), message: text() }, RESOURCE),
            (NotLiveReason::ListenerClosed { resource: text(), message: text() }, RESOURCE),
            (
                NotLiveReason::GenerationRejected { generation: 7, code: text(), message: text() },
                "the agent rejected generation 7",
            ),
            (
                NotLiveReason::ConfigurationRejected { code: text(), message: text() },
                "the agent rejected the configuration",
            ),
            (
                NotLiveReason::OldVersion { applied: (3, 6), needed: (3, 7), rejection: Some(text()) },
                "the proxy runs 3.6 of 3.7",
            ),
        ];

        for (reason, expected) in cases {
            let lagging = vec![Lagging::new(text(), reason)];
            let response = wait(WaitResponse { lagging, generations: [(text(), 7)].into(), ..Default::default() }, "a");

            let json = serde_json::to_value(&response).unwrap();
            assert_eq!(json["lagging"], serde_json::json!([{ "agent": "proxy", "why": expected }]));
        }
    }

    #[test]
    fn a_text_without_a_reason_is_hidden() {
        let mut listed = [AgentLiveness { why: "private".to_owned(), ..AgentLiveness::default() }];
        agents(&mut listed);
        assert_eq!(listed[0].why, "");
    }
}
