//! Some annotations affect a whole host; this index finds the oldest Ingress that requests each of them.

use std::sync::Arc;

use config::{ClientAuth, Domain, UrlTemplate};

use crate::collections::{Map, Table};
use crate::model::{Claimant, HostKey, SecretFile};

/// The host-wide modes that one Ingress requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wishes {
    /// Sorted.
    pub(crate) topics: Vec<Topic>,
    pub(crate) client_auth: Option<(ClientAuth, SecretFile)>,
    pub(crate) app_root: Option<UrlTemplate>,
    pub(crate) names: Vec<(Domain, Purpose)>,
    /// The literal prefix and source length of each valid expression that is not plain text.
    pub(crate) expressions: Vec<(String, usize)>,
    /// The literal prefixes of invalid expressions, and of protected paths that only look like expressions.
    pub(crate) unbuilt: Vec<String>,
    /// The lowercase prefixes of paths with access control.
    pub(crate) guarded: Vec<String>,
}

/// The key by which requests are indexed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Regex,
    /// See [`ModeRequest::invalid_regexes`].
    Unbuilt,
    AppRoot,
    Names,
    ClientAuth,
    /// The client certificate settings are invalid.
    BrokenClientAuth,
    Passthrough,
    /// The Ingress has access control, or is rejected and might have.
    Guarded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    /// Redirects to the host (`from-to-www-redirect`).
    Twin,
    /// Serves the routes of the host (`server-alias`).
    Alias,
}

/// The requests of one namespace for one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceRequests(Map<Topic, Map<Claimant, Arc<Wishes>>>);

impl NamespaceRequests {
    /// Returns the requests for a mode, oldest first.
    pub(crate) fn wishing(&self, topic: Topic) -> impl Iterator<Item = (&Claimant, &Arc<Wishes>)> {
        self.0.get(&topic).into_iter().flat_map(Map::iter)
    }

    pub(crate) fn oldest(&self, topic: Topic) -> Option<&Claimant> {
        self.wishing(topic).next().map(|(claimant, _)| claimant)
    }
}

/// The requests for one host, by namespace.
pub(crate) type HostRequests = Map<Box<str>, NamespaceRequests>;

/// The requests for all hosts. Most hosts have no entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestIndex(Table<HostKey, HostRequests>);

impl RequestIndex {
    pub(crate) fn get(&self, key: &HostKey) -> Option<&HostRequests> {
        self.0.get(key)
    }

    pub(crate) fn add(&mut self, key: &HostKey, claimant: &Claimant, wishes: &Arc<Wishes>) {
        let topics = &mut self.0.or_default(key).or_default(claimant.ingress.namespace.clone()).0;
        for topic in &wishes.topics {
            topics.or_default(*topic).insert(claimant.clone(), Arc::clone(wishes));
        }
    }

    pub(crate) fn remove(&mut self, key: &HostKey, claimant: &Claimant) {
        let namespace = &claimant.ingress.namespace;
        let Some(NamespaceRequests(topics)) = self.0.get_mut(key).and_then(|host| host.get_mut(namespace)) else {
            return;
        };
        topics.iter_mut().for_each(|(_, claimants)| drop(claimants.remove(claimant)));
        if topics.values().all(Map::is_empty) {
            self.0.remove_nested(key, namespace);
        }
    }
}
