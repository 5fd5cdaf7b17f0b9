//! Sends commands to the pipeline thread, and receives its replies.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::mpsc::Sender;

use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use translate::webhook::{Lookup, References};
use translate::{Change, Engine, FleetName, HostOwner, ObjectId, OwnerTable};

use super::safeguards::{SharedState, StoredState};
use crate::fleets::Target;

/// The result of a rescan.
#[derive(Clone, Debug)]
pub enum Scan {
    /// These versions include everything that the scan found.
    Published(Vec<Target>),
    /// The mass-deletion guard paused updates for this reason.
    Paused(String),
}

/// A debug endpoint that the pipeline thread serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DebugView {
    /// The active objects and the ignored kinds.
    Objects,
    /// The published resources of each fleet.
    Config,
}

/// Bounds the commands that tenants can leave in the queue of a busy pipeline.
pub(super) const CONTESTED_HOSTS_QUEUED_MAX: usize = 256;

/// A request to the pipeline thread. See the methods of [`WorkerHandle`].
#[derive(Debug)]
pub(super) enum Command {
    Rescan(oneshot::Sender<Scan>),
    CatchUp(oneshot::Sender<Scan>),
    Confirm(oneshot::Sender<Scan>),
    Debug(DebugView, oneshot::Sender<Value>),
    Apply(Change),
    RestoreOwnerTable(OwnerTable, oneshot::Sender<()>),
    OwnerTable(oneshot::Sender<OwnerTable>),
    RestoreState(Option<StoredState>, oneshot::Sender<()>),
    Promote(Option<String>, oneshot::Sender<Vec<FleetName>>),
    Snapshot(oneshot::Sender<Engine>),
    HostOwners(Option<Vec<ObjectId>>, oneshot::Sender<Vec<HostOwner>>),
    ContestedHosts(ObjectId, OwnedSemaphorePermit, oneshot::Sender<BTreeSet<String>>),
    LookUp(Box<References>, OwnedSemaphorePermit, oneshot::Sender<Option<Lookup>>),
}

/// The pipeline thread has exited because the process is shutting down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the controller is stopping")]
pub struct Stopped;

/// Sends commands to the pipeline thread.
#[derive(Clone, Debug)]
pub struct WorkerHandle {
    pub(super) commands: Sender<Command>,
    pub(super) wake: Arc<OwnedFd>,
    pub(super) owner_table_version: watch::Receiver<Option<u64>>,
    pub(super) shared_state: watch::Receiver<SharedState>,
    /// Has [`CONTESTED_HOSTS_QUEUED_MAX`] permits.
    pub(super) contested_hosts_queued: Arc<Semaphore>,
}

impl WorkerHandle {
    async fn request<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Result<T, Stopped> {
        let (reply, receiver) = oneshot::channel();
        self.send(command(reply))?;
        receiver.await.map_err(|_| Stopped)
    }

    fn send(&self, command: Command) -> Result<(), Stopped> {
        self.commands.send(command).map_err(|_| Stopped)?;
        rustix::io::write(&self.wake, &1u64.to_ne_bytes()).map(drop).map_err(|_| Stopped)
    }

    /// Publishes a change to an object that is not from the source.
    pub(crate) fn apply(&self, change: Change) -> Result<(), Stopped> {
        self.send(Command::Apply(change))
    }

    /// Applies the owner table that another replica has stored, and publishes the result.
    pub(crate) async fn restore_owner_table(&self, table: OwnerTable) -> Result<(), Stopped> {
        self.request(|reply| Command::RestoreOwnerTable(table, reply)).await
    }

    /// Applies the state that a leader has stored, and publishes the result. `None` means that there is no store.
    pub(crate) async fn restore_state(&self, state: Option<StoredState>) -> Result<(), Stopped> {
        self.request(|reply| Command::RestoreState(state, reply)).await
    }

    /// Releases the settings that are being tried or were rolled back, of one fleet or all. Returns those fleets.
    pub(crate) async fn promote(&self, fleet: Option<String>) -> Result<Vec<FleetName>, Stopped> {
        self.request(|reply| Command::Promote(fleet, reply)).await
    }

    /// Waits until the changes that have arrived are published. Unlike a rescan, it lists nothing at an API server.
    pub(crate) async fn catch_up(&self) -> Result<Scan, Stopped> {
        self.request(Command::CatchUp).await
    }

    /// Returns a copy of the engine, which shares its memory with the original.
    pub(crate) async fn snapshot(&self) -> Result<Engine, Stopped> {
        self.request(Command::Snapshot).await
    }

    pub(crate) async fn owner_table(&self) -> Result<OwnerTable, Stopped> {
        self.request(Command::OwnerTable).await
    }

    /// Returns the version of the owner table, which is `None` before the first publication.
    pub(crate) fn owner_table_version(&self) -> watch::Receiver<Option<u64>> {
        self.owner_table_version.clone()
    }

    /// Lists the hosts that some objects claim, or all hosts.
    pub(crate) async fn host_owners(&self, objects: Option<Vec<ObjectId>>) -> Result<Vec<HostOwner>, Stopped> {
        self.request(|reply| Command::HostOwners(objects, reply)).await
    }

    /// See [`translate::Engine::contested_hosts`]. Returns `None` if too many such commands are queued.
    pub(crate) async fn contested_hosts(&self, object: ObjectId) -> Option<BTreeSet<String>> {
        let permit = Arc::clone(&self.contested_hosts_queued).try_acquire_owned().ok()?;
        self.request(|reply| Command::ContestedHosts(object, permit, reply)).await.ok()
    }

    /// Looks up the references of an object between two batches. `permit` is held while the command is queued.
    pub(crate) async fn look_up(&self, references: References, permit: OwnedSemaphorePermit) -> Option<Lookup> {
        self.request(|reply| Command::LookUp(Box::new(references), permit, reply)).await.ok()?
    }

    /// Rereads the whole source and publishes the result.
    ///
    /// # Errors
    /// Fails during shutdown.
    pub async fn rescan(&self) -> Result<Scan, Stopped> {
        self.request(Command::Rescan).await
    }

    /// Approves and publishes paused deletions.
    ///
    /// # Errors
    /// Fails during shutdown.
    pub async fn confirm(&self) -> Result<Scan, Stopped> {
        self.request(Command::Confirm).await
    }

    /// Returns a debug view as JSON.
    ///
    /// # Errors
    /// Fails during shutdown.
    pub async fn debug(&self, view: DebugView) -> Result<Value, Stopped> {
        self.request(|reply| Command::Debug(view, reply)).await
    }
}
