//! Some annotations affect a whole host; this index finds the oldest Ingress that requests each of them.

use std::sync::Arc;

use config::{ClientAuth, Domain, UrlTemplate};

use crate::collections::{Map, Table};
use crate::model::{Claimant, HostKey, SecretFile};

/// What an Ingress says that concerns all who share the host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wishes {
    /// Sorted.
    pub(crate) topics: Vec<Topic>,
    pub(crate) client_auth: Option<(ClientAuth, SecretFile)>,
    pub(crate) app_root: Option<UrlTemplate>,
    pub(crate) names: Vec<(Domain, Purpose)>,
    /// Of each expression that is served and more than text: its beginning, and its length as it is written.
    pub(crate) expressions: Vec<(String, usize)>,
    /// The beginnings of the expressions that cannot be built, and of guarded paths that only look like one.
    pub(crate) unbuilt: Vec<String>,
    /// What the paths begin with that not everybody may use, in lower case.
    pub(crate) guarded: Vec<String>,
}

/// What claimants are indexed by, so that the oldest of each is found at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Regex,
    /// See [`Wishes::unbuilt`].
    Unbuilt,
    AppRoot,
    Names,
    ClientAuth,
    /// It asks for client certificates in a way that cannot be honoured.
    BrokenClientAuth,
    Passthrough,
    /// It has access control, or is refused and so may have.
    Guarded,
}

/// What a further name of a host is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    /// It redirects to the host (`from-to-www-redirect`).
    Twin,
    /// It serves what the host serves (`server-alias`).
    Alias,
}

/// The requests of one namespace for one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct NamespaceRequests(Map<Topic, Map<Claimant, Arc<Wishes>>>);

impl NamespaceRequests {
    /// Those who say something about a topic, the oldest first.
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
