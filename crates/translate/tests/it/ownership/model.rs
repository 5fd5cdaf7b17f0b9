//! The rule of host ownership, written without the engine. `docs/reference/hosts.md` explains it.

use std::collections::{BTreeMap, BTreeSet};

/// A name, a wildcard (`*.x` of an Ingress, `**.x` of the Gateway API), `*`, or a TCP port.
pub(super) type Host = &'static str;
pub(super) type Namespace = &'static str;
pub(super) type Table = BTreeMap<Host, Namespace>;

pub(super) const TCP_PORT: Host = "tcp/9000";
const PUBLIC_SUFFIXES: [Host; 1] = ["**.org"];

#[derive(Clone, Debug)]
pub(super) struct Object {
    pub(super) namespace: Namespace,
    pub(super) name: String,
    /// Unique.
    pub(super) created: usize,
    pub(super) spec: Spec,
}

#[derive(Clone, Debug)]
pub(super) enum Spec {
    Ingress(Vec<Host>),
    /// An Ingress that only answers an ACME token.
    Solver(Host),
    /// The hostnames and ports of the listeners, which admit all namespaces.
    Gateway(Vec<(Host, u16)>),
    Route {
        gateway: (Namespace, String),
        hostname: Host,
        prefix: &'static str,
    },
}

struct Claim {
    /// The creation time of the object or its Gateway, whichever is later, and then that of the object.
    age: (usize, bool, usize),
    host: Host,
    namespace: Namespace,
    /// The namespace that is served too if `namespace` owns the host.
    grants: Namespace,
    /// The hostname of the listener that delegates `host`, or else `host` itself.
    via: Host,
    is_solver: bool,
}

/// Returns whether every name of `host` is one of `wildcard`.
pub(super) fn covers(wildcard: Host, host: Host) -> bool {
    match (wildcard.strip_prefix("**"), wildcard.strip_prefix("*.")) {
        (Some(suffix), _) => host.ends_with(suffix),
        (_, Some(parent)) => !host.starts_with("**") && host.split_once('.').is_some_and(|(_, rest)| rest == parent),
        _ => wildcard == host || (wildcard == "*" && host != TCP_PORT),
    }
}

/// Returns all claims, oldest first.
fn claims(objects: &[Object]) -> Vec<Claim> {
    let mut all = Vec::new();
    for Object { namespace, created, spec, .. } in objects {
        let is_solver = matches!(spec, Spec::Solver(_));
        let age = (*created, false, *created);
        let own = |host| Claim { age, host, namespace, grants: namespace, via: host, is_solver };
        match spec {
            Spec::Ingress(hosts) => all.extend(hosts.iter().copied().map(own)),
            Spec::Solver(host) => all.push(own(host)),
            Spec::Gateway(listeners) => all.extend(listeners.iter().map(|(host, _)| own(host))),
            Spec::Route { gateway, hostname, .. } => {
                let parent = objects.iter().find(|one| (one.namespace, &one.name) == (gateway.0, &gateway.1));
                let Some(Object { spec: Spec::Gateway(listeners), created: since, .. }) = parent else { continue };
                let age = (*created.max(since), true, *created);
                let mut of_listeners = Vec::new();
                for (listener, _) in listeners.iter().filter(|(listener, _)| *listener != TCP_PORT) {
                    let is_narrower = covers(listener, hostname);
                    let host = if is_narrower { hostname } else { listener };
                    // A listener with a hostname delegates it. A route claims only a name that it lists.
                    if *listener != "*" && (is_narrower || covers(hostname, listener)) {
                        all.push(Claim {
                            age,
                            host,
                            namespace: gateway.0,
                            grants: namespace,
                            via: listener,
                            is_solver,
                        });
                    }
                    if is_narrower && *host != "*" {
                        of_listeners.push(Claim { age, host, namespace, grants: gateway.0, via: host, is_solver });
                    }
                }
                all.extend(of_listeners);
            }
        }
    }
    all.sort_by_key(|claim| claim.age);
    all
}

/// Returns the namespaces of the most specific entry of `tenancy.domains`. Each entry is a domain.
fn assigned(domains: &[(Host, Vec<Namespace>)], host: Host) -> Option<&[Namespace]> {
    let entries = domains.iter().filter(|(domain, _)| host == *domain || host.ends_with(&format!(".{domain}")));
    entries.max_by_key(|(domain, _)| domain.len()).map(|(_, namespaces)| &namespaces[..])
}

/// Returns the owners of the wildcards that keep others from `host`, with the nearest last.
fn above(owners: &Table, host: Host) -> Vec<(Host, Namespace)> {
    let mut wildcards = Vec::from_iter(owners.clone());
    wildcards.retain(|(one, _)| ![host, "*"].contains(one) && !PUBLIC_SUFFIXES.contains(one) && covers(one, host));
    wildcards.sort_by_key(|(one, _)| (one.matches('.').count(), !one.starts_with("**")));
    wildcards
}

/// Returns the namespace whose listener without a hostname has the HTTP port.
fn catch_all_listener(table: &Table, claims: &[Claim], objects: &[Object]) -> Option<Namespace> {
    let mut claimants = claims.iter().filter(|claim| claim.host == "*").map(|claim| claim.namespace);
    let holder = claimants.clone().find(|namespace| table.get("*") == Some(namespace));
    let owner = holder.or(claimants.next())?;

    let has_port = |object: &&Object| match &object.spec {
        Spec::Ingress(hosts) => hosts.contains(&"*"),
        Spec::Gateway(listeners) => listeners.contains(&("*", 80)),
        Spec::Solver(_) | Spec::Route { .. } => false,
    };
    let oldest = objects.iter().filter(|one| one.namespace == owner).filter(has_port).min_by_key(|one| one.created)?;
    matches!(oldest.spec, Spec::Gateway(_)).then_some(owner)
}

/// Removes the claims of that namespace's solvers for the names that it has no other tie to, and no wildcard covers.
fn drop_solvers(claims: &mut Vec<Claim>, namespace: Namespace, is_free: impl Fn(Host) -> bool) {
    let blocks = |claim: &&Claim| {
        let is_wildcard = claim.host.starts_with('*') && claim.host != "*";
        is_wildcard || (claim.namespace == namespace && !claim.is_solver && claim.host != "*")
    };
    let blocked: Vec<_> = claims.iter().filter(blocks).map(|claim| claim.host).collect();
    claims.retain(|claim| {
        let is_blocked = blocked.iter().any(|host| covers(host, claim.host));
        !(claim.is_solver && claim.namespace == namespace && is_free(claim.host) && !is_blocked)
    });
}

/// Returns the owner of each host, and writes it to `table`. That also has the rows without an owner in `previous`.
pub(super) fn step(
    table: &mut Table,
    previous: &Table,
    objects: &[Object],
    domains: &[(Host, Vec<Namespace>)],
) -> Table {
    let mut claims = claims(objects);
    if let Some(namespace) = catch_all_listener(table, &claims, objects) {
        let is_free = |host| assigned(domains, host).is_none() && previous.get(host) != Some(&namespace);
        drop_solvers(&mut claims, namespace, is_free);
    }
    claims.retain(|claim| assigned(domains, claim.host).is_none_or(|names| names.contains(&claim.namespace)));
    // A namespace keeps a host while it has a claim.
    let mut owners = table.clone();
    owners.retain(|host, namespace| claims.iter().any(|claim| (claim.host, claim.namespace) == (host, namespace)));
    // A released row does not count below a wildcard that another namespace has kept.
    let mut kept = owners.clone();
    kept.retain(|host, _| previous.contains_key(host));
    owners.retain(|host, own| kept.contains_key(host) || above(&kept, host).iter().all(|(_, other)| other == own));
    // The oldest claim gets a free host, unless the nearest wildcard already belongs to another namespace.
    for claim in &claims {
        let nearest = above(&owners, claim.host).pop();
        if assigned(domains, claim.host).is_some() || nearest.is_none_or(|(_, owner)| owner == claim.namespace) {
            owners.entry(claim.host).or_insert(claim.namespace);
        }
    }
    table.extend(&owners);
    owners
}

/// Returns the namespaces that may get the requests for an owned name: those that its owner grants it, or a wildcard
/// above it, and the Gateways on which those have a route with a hostname for it.
pub(super) fn recipients(owners: &Table, objects: &[Object], name: Host) -> BTreeSet<Namespace> {
    let owner = owners[name];
    let is_own = |host: Host| host != "*" && covers(host, name) && owners.get(host) == Some(&owner);
    // The owner's listener admits the route, even if the route's namespace owns a wildcard between the two.
    let grants_name = |claim: &Claim| is_own(claim.host) || (covers(claim.host, name) && is_own(claim.via));
    let claims = claims(objects).into_iter().filter(|claim| claim.namespace == owner && grants_name(claim));
    let granted: BTreeSet<_> = claims.map(|claim| claim.grants).chain([owner]).collect();

    let mut recipients = granted.clone();
    for Object { namespace, spec, .. } in objects {
        if let Spec::Route { gateway, hostname, .. } = spec
            && granted.contains(namespace)
            && *hostname != "*"
            && covers(hostname, name)
        {
            recipients.insert(gateway.0);
        }
    }
    recipients
}
