//! Validates a transfer against the local state and derives the journal transaction.

use std::collections::{BTreeMap, BTreeSet};

use proxy_api::record::{RecordError, check_body};
use proxy_api::{Digest, Key, Stored, Tree, digest};
use push::agent_session::Transfer;

/// The reason for which a transfer does not apply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// The base or the resulting root does not match.
    #[error("the transfer does not apply to the agent's current root")]
    BaseLost,
    /// Referenced secrets are in neither the volume nor the transfer.
    #[error("{} referenced secrets are missing", .0.len())]
    SecretsMissing(Vec<Digest>),
    /// A body cannot be stored in the journal.
    #[error(transparent)]
    Body(RecordError),
}

/// Returns the effective changes of a transfer by key, where `None` is a removal, or the reason to reject it.
///
/// `tree` is restored before returning. `absent` lists the keys that are in the journal but not in the tree.
pub fn plan(
    transfer: &Transfer,
    resources: &BTreeMap<Key, Stored>,
    tree: &mut Tree,
    absent: &BTreeSet<Key>,
    keys: &BTreeSet<Digest>,
) -> Result<BTreeMap<Key, Option<Stored>>, TransferError> {
    if tree.root() != transfer.base_root {
        return Err(TransferError::BaseLost);
    }
    let mut changes: BTreeMap<Key, Option<Stored>> = BTreeMap::new();
    // Remove absent resources from the journal unless the transfer puts them again.
    changes.extend(absent.iter().map(|key| (key.clone(), None)));
    changes.extend(transfer.removes.iter().map(|key| (key.clone(), None)));
    let included: BTreeSet<Digest> = transfer.blobs.iter().map(|(digest, _)| *digest).collect();
    let mut missing = BTreeSet::new();
    for put in &transfer.puts {
        check_body(&put.key, &put.body).map_err(TransferError::Body)?;
        missing.extend(put.secrets.iter().filter(|d| !included.contains(d) && !keys.contains(d)));
        let stored = Stored { body: put.body.clone(), secrets: put.secrets.as_slice().into() };
        changes.insert(put.key.clone(), Some(stored));
    }
    if !missing.is_empty() {
        return Err(TransferError::SecretsMissing(missing.into_iter().collect()));
    }
    let undo: Vec<_> = changes.keys().map(|key| (key.clone(), tree.get(key))).collect();
    apply_to_tree(tree, &changes);
    let root = tree.root();
    for (key, leaf) in undo {
        match leaf {
            Some(leaf) => tree.insert(key, leaf),
            None => tree.remove(&key),
        };
    }
    if root != transfer.root {
        return Err(TransferError::BaseLost);
    }
    changes.retain(|key, new| resources.get(key) != new.as_ref());
    Ok(changes)
}

pub(super) fn apply_to_tree(tree: &mut Tree, changes: &BTreeMap<Key, Option<Stored>>) {
    for (key, change) in changes {
        match change {
            Some(stored) => tree.insert(key.clone(), digest::leaf(key, &stored.body)),
            None => tree.remove(key),
        };
    }
}
