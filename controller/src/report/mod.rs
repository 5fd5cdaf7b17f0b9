//! What is known of objects and agents, and what is said of it: statuses, events, log lines.
//!
//! Findings come from the translation, verdicts from the agents. `health` judges agents by them, `liveness` objects.

mod agents;
pub(crate) mod certificates;
mod document;
pub(crate) mod events;
mod health;
mod liveness;
mod marks;
mod objects;
mod proxy_fleets;
mod roster;
mod stream;
pub(crate) mod subjects;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use config::{Kind, Name, ObjectRef, ResourceId};
use push::server_session::Role;
use translate::few::Set;
use translate::{BackendRef, Change, Delta, Draft, FleetName, Members, ObjectId};

pub use agents::{Agent, AgentNews, Refusal};
pub(crate) use document::TROUBLES;
pub use liveness::Desired;
use marks::Marks;
pub use roster::{ExpectedPods, ProxyPod};
pub use stream::Stream;

use crate::ca::Told;
use manifests::{FileFinding, display_path};

/// Kinds that are always in the status document, whether they are ours or not.
const LISTED_KINDS: [&str; 7] = ["Ingress", "Gateway", "HTTPRoute", "GRPCRoute", "TLSRoute", "TCPRoute", "UDPRoute"];

/// What a fleet has published.
#[derive(Clone, Debug, Default)]
pub struct FleetReport {
    /// The present epoch and generation.
    pub version: push::Version,
    /// The root of the present configuration, in short form for people.
    pub root: String,
    /// The member version.
    pub member_version: u64,
    /// Its agents, by name.
    pub agents: BTreeMap<String, Agent>,
    /// Where the connected ones of them stand.
    standing: agents::Standing,
    /// Resources that killed a proxy and are claims only, by `kind/name`.
    pub quarantined: BTreeMap<String, BTreeSet<ObjectRef>>,
    /// Of those, whose proxy they stopped.
    pub stopped: BTreeMap<String, String>,
    /// For each generation that not every agent has: the objects that it changed.
    waiting: BTreeMap<u64, Waiting>,
    /// When the generations of this epoch were published.
    generations: Marks<{ objects::GENERATIONS }>,
    /// When the member versions were.
    member_versions: Marks<{ objects::GENERATIONS }>,
    /// The generation with which an object came to mean something else. Its resources do not always tell: it may have lost one, or won
    /// a path because another object went.
    redrafted: HashMap<ObjectId, u64>,
    /// Whether it is known which pods it has.
    has_expected_pods: bool,
}

impl FleetReport {
    /// Whether a resource killed a proxy and is claims only.
    fn is_quarantined(&self, id: &ResourceId) -> bool {
        // Mostly none is, and then its name need not be written out.
        !self.quarantined.is_empty() && self.quarantined.contains_key(&id.to_string())
    }
}

#[derive(Clone, Debug, Default)]
struct Waiting {
    published_at_us: u64,
    objects: BTreeSet<ObjectId>,
}

/// Everything that is known.
#[derive(Clone, Debug, Default)]
pub struct Report {
    drafts: BTreeMap<ObjectId, Arc<Draft>>,
    /// Objects whose draft has a warning, or is refused.
    warned: BTreeSet<ObjectId>,
    /// Objects in force, of all kinds, with the `metadata.generation` that their drafts speak of.
    in_force: BTreeMap<ObjectId, i64>,
    /// Generations of objects whose translation is not published yet.
    coming: Vec<(ObjectId, i64)>,
    objects_by_kind: BTreeMap<String, usize>,
    /// Objects whose last change the translation could not take.
    faults: BTreeSet<ObjectId>,
    backends: BTreeMap<BackendRef, Members>,
    certificates: certificates::Certificates,
    /// Findings of files, by the path relative to the folder.
    files: BTreeMap<String, Vec<FileFinding>>,
    /// Files with a finding about an object.
    files_about: BTreeMap<ObjectId, BTreeSet<String>>,
    /// For each resource, the objects that need it. Only looked up.
    users: HashMap<(FleetName, ResourceId), Set<ObjectId>>,
    fleets: BTreeMap<FleetName, FleetReport>,
    /// Every ProxyFleet in force.
    proxy_fleets: BTreeSet<ObjectId>,
    /// What this controller is; none without an election.
    role: Option<Role>,
    /// The time of the last [`Report::review`].
    reviewed_us: u64,
    /// Whether proxies of each namespace are told whom to trust.
    trust: Told,
    /// What is needed to write statuses.
    subjects: subjects::Subjects,
    held: Option<String>,
    /// The stream that ended last did so because its agent did not answer.
    lost_in_silence: bool,
    /// Raised by everything above.
    revision: u64,
}

impl Report {
    /// How often something changed.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether this controller leads: only then it hears the agents.
    pub fn leads(&self) -> bool {
        self.role.as_ref().is_none_or(|role| *role == Role::Leading)
    }

    /// Notes what this controller is. No agent owed it an answer before it led.
    pub fn set_role(&mut self, role: Role, now_us: u64) {
        if !self.leads() {
            self.fleets
                .values_mut()
                .flat_map(|fleet| fleet.agents.values_mut())
                .for_each(|agent| agent.came_us = now_us);
        }
        self.role = Some(role);
        self.revision += 1;
    }

    /// Whether an object asks to be served by us, or may do so and cannot be read.
    pub fn is_ours(&self, object: &ObjectId) -> bool {
        self.drafts.contains_key(object) && !self.is_foreign(object)
            || self.faults.contains(object)
            || self.files_about.contains_key(object)
    }

    /// The fleets that an object is for.
    pub fn fleets_of(&self, object: &ObjectId) -> &[FleetName] {
        self.drafts.get(object).map_or(&[], |draft| &draft.fleets)
    }

    /// Why the world is held, if it is.
    pub fn held(&self) -> Option<&str> {
        self.held.as_deref()
    }

    /// The fleets.
    pub fn fleets(&self) -> &BTreeMap<FleetName, FleetReport> {
        &self.fleets
    }

    /// Whether any agent has a stream.
    pub fn is_anyone_connected(&self) -> bool {
        self.fleets.values().any(|fleet| !fleet.standing.is_empty())
    }

    /// Whether any agent is known, connected or not. Those of a fleet that ended are not.
    pub fn knows_an_agent(&self) -> bool {
        self.fleets.values().any(|fleet| !fleet.agents.is_empty())
    }

    /// Whether nobody has a stream, and the last to have one did not end it: as when the network to all of them is cut.
    pub fn is_cut_off(&self) -> bool {
        self.lost_in_silence && !self.is_anyone_connected()
    }

    /// How many objects of each kind are in force.
    pub fn objects_by_kind(&self) -> &BTreeMap<String, usize> {
        &self.objects_by_kind
    }

    /// How many findings there are now, by reason.
    pub fn findings_by_reason(&self) -> BTreeMap<&'static str, usize> {
        let of_objects = self.drafts.values().flat_map(|draft| draft.findings.iter().map(|f| f.reason));
        let of_files = self.files.values().flatten().map(|f| f.reason);
        let mut counts = BTreeMap::new();
        for reason in of_objects.chain(of_files) {
            *counts.entry(reason).or_default() += 1;
        }
        counts
    }

    /// Notes why the world is held, or that it is not any more.
    pub fn set_held(&mut self, held: Option<String>) {
        if self.held == held {
            return;
        }
        match &held {
            Some(why) => tracing::warn!(why, "the world is held"),
            None => tracing::info!("the world is not held any more"),
        }
        self.held = held;
        self.revision += 1;
    }

    /// Notes what came into force, and of which objects the translation could not take the change.
    pub fn changed(&mut self, changes: &[Change], faults: &[ObjectId]) {
        for change in changes {
            let Some(id) = crate::pipeline::subject(change) else { continue };
            self.faults.remove(&id);
            self.subjects.changes(&id);
            if !self.objects_by_kind.contains_key(id.kind()) {
                self.objects_by_kind.insert(id.kind().to_owned(), 0);
            }
            let Some(count) = self.objects_by_kind.get_mut(id.kind()) else { continue };
            if let Change::Put(object) = change {
                if id.kind() == "ProxyFleet" {
                    self.proxy_fleets.insert(id.clone());
                }
                self.coming.push((id.clone(), object.metadata().generation));
                self.in_force.entry(id).or_insert_with(|| {
                    *count += 1;
                    0
                });
            } else {
                self.proxy_fleets.remove(&id);
                *count -= usize::from(self.in_force.remove(&id).is_some());
            }
            self.revision += 1;
        }
        self.faults.extend(faults.iter().cloned());
    }

    /// Notes what the translation says now. Gives the objects that had another draft before, for [`Report::redrafted`].
    pub fn translated(&mut self, delta: &Delta) -> Vec<ObjectId> {
        for (object, generation) in std::mem::take(&mut self.coming) {
            self.in_force.entry(object).and_modify(|known| *known = generation);
            self.revision += 1;
        }
        let is_few = delta.drafts.len() <= objects::TALK;
        let mut redrafted = Vec::new();
        for (reference, draft) in &delta.drafts {
            let old = match draft {
                Some(draft) => self.drafts.insert(reference.clone(), Arc::clone(draft)),
                None => self.drafts.remove(reference),
            };
            self.subjects.touch(reference);
            self.relink(reference, old.as_deref(), draft.as_deref());
            if draft.as_deref().is_some_and(objects::has_warning) {
                self.warned.insert(reference.clone());
            } else {
                self.warned.remove(reference);
            }
            redrafted.extend(old.is_some().then(|| reference.clone()));
            // Every replica translates the same; one of them says it.
            if is_few && self.leads() {
                objects::log_draft(reference, old.as_deref(), draft.as_deref());
            }
        }
        if !is_few {
            let refused = delta.drafts.values().flatten().filter(|d| d.served != translate::Served::Full).count();
            tracing::info!(objects = delta.drafts.len(), not_fully_served = refused, "statuses changed");
        }
        for (backend, members) in &delta.backends {
            match members {
                Some(members) => self.backends.insert(backend.clone(), Arc::clone(members)),
                None => self.backends.remove(backend),
            };
        }
        if !delta.is_empty() {
            self.revision += 1;
        }
        redrafted
    }

    /// Notes that these objects mean something else from the generation on that was published last.
    pub fn redrafted(&mut self, objects: Vec<ObjectId>) {
        for object in objects {
            let draft = self.drafts.get(&object);
            for (name, fleet) in &mut self.fleets {
                if draft.is_some_and(|draft| draft.fleets.contains(name)) {
                    fleet.redrafted.insert(object.clone(), fleet.version.generation);
                } else {
                    fleet.redrafted.remove(&object);
                }
            }
        }
    }

    fn relink(&mut self, object: &ObjectId, old: Option<&Draft>, new: Option<&Draft>) {
        if let (Some(old), Some(new)) = (old, new)
            && old.resources == new.resources
        {
            return;
        }
        for key in old.iter().flat_map(|draft| &draft.resources) {
            if let Some(users) = self.users.get_mut(key) {
                users.remove(object);
                if users.is_empty() {
                    self.users.remove(key);
                }
            }
        }
        for key in new.iter().flat_map(|draft| &draft.resources) {
            self.users.entry(key.clone()).or_default().insert(object.clone(), ());
        }
    }

    /// Notes what is wrong with files now.
    pub fn files(&mut self, findings: Vec<(std::path::PathBuf, Vec<FileFinding>)>) {
        for (path, findings) in findings {
            let path = display_path(&path);
            let old = self.files.get(&path).cloned().unwrap_or_default();
            if old == findings {
                continue;
            }
            for object in old.iter().filter_map(|f| f.object.as_ref()) {
                let object = ObjectId::from(object);
                if let Some(paths) = self.files_about.get_mut(&object) {
                    paths.remove(&path);
                    if paths.is_empty() {
                        self.files_about.remove(&object);
                    }
                }
            }
            for finding in &findings {
                if !old.contains(finding) {
                    let FileFinding { document, line, reason, message, .. } = finding;
                    tracing::warn!(file = %path, document, line, reason, why = message, "a manifest cannot be used");
                }
                if let Some(object) = &finding.object {
                    self.files_about.entry(object.into()).or_default().insert(path.clone());
                }
            }
            if findings.is_empty() {
                tracing::info!(file = %path, "the file has no findings any more");
                self.files.remove(&path);
            } else {
                self.files.insert(path, findings);
            }
            self.revision += 1;
        }
    }

    /// A fleet from now on.
    pub fn begin_fleet(&mut self, name: &FleetName, version: push::Version) {
        self.revision += 1;
        self.fleets.insert(name.clone(), FleetReport { version, ..FleetReport::default() });
    }

    /// No fleet from now on. What its agents say after that is about nothing.
    pub fn end_fleet(&mut self, name: &FleetName) {
        self.revision += 1;
        self.fleets.remove(name);
        self.certificates.end_fleet(name);
        // They are told to go, so that nobody is there any more is no sign of a cut network.
        self.lost_in_silence = false;
    }

    /// What is in a fleet, if it is one.
    pub fn fleet_mut(&mut self, name: &FleetName) -> Option<&mut FleetReport> {
        self.revision += 1;
        self.fleets.get_mut(name)
    }

    /// Notes a publication. `objects` are those that it changed.
    pub fn published(
        &mut self,
        name: &FleetName,
        published: &push::fleet::Published,
        now_us: u64,
        objects: BTreeSet<ObjectId>,
    ) {
        let Some(fleet) = self.fleet_mut(name) else { return };
        let grew = published.version > fleet.version;
        if published.version.epoch != fleet.version.epoch {
            // Generations begin anew.
            fleet.waiting.clear();
            fleet.redrafted.clear();
            fleet.generations = Marks::default();
        }
        fleet.generations.note(published.version.generation, now_us);
        fleet.member_versions.note(published.member_version, now_us);
        fleet.version = published.version;
        fleet.root = published.root.short();
        fleet.member_version = published.member_version;
        if grew && !objects.is_empty() {
            fleet.waiting.insert(published.version.generation, Waiting { published_at_us: now_us, objects });
            while fleet.waiting.len() > objects::GENERATIONS {
                fleet.waiting.pop_first();
            }
        }
    }

    /// The objects that need a resource (`kind/name`) of a fleet.
    pub fn users_of<'a>(&'a self, fleet: &FleetName, resource: &str) -> impl Iterator<Item = &'a ObjectId> + use<'a> {
        let id = resource.split_once('/').and_then(|(kind, name)| {
            let kind: Kind = kind.parse().ok()?;
            Some(ResourceId { kind, name: Name::from_wire(name) })
        });
        id.map(|id| self.users(fleet, &id)).into_iter().flatten()
    }

    fn users<'a>(&'a self, fleet: &FleetName, resource: &ResourceId) -> impl Iterator<Item = &'a ObjectId> + use<'a> {
        self.users.get(&(fleet.clone(), resource.clone())).into_iter().flat_map(Set::keys)
    }

    /// Objects that a change of these resources changes.
    pub fn objects_of<'a>(
        &self,
        fleet: &FleetName,
        resources: impl IntoIterator<Item = &'a ResourceId>,
    ) -> BTreeSet<ObjectId> {
        resources.into_iter().flat_map(|id| self.users(fleet, id)).cloned().collect()
    }
}
