//! Validates a transfer against the local state and derives the journal transaction.

use std::collections::BTreeSet;

use proxy_api::Digest;
use proxy_api::packed::{Changes, Digests, Resources};
use proxy_api::record::{RecordError, check_body};
use push::agent_session::Transfer;

/// The reason for which a transfer does not apply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TransferError {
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

/// Takes the effective changes out of a transfer, or returns the reason to reject it.
///
/// `absent` has the resources that are in the journal but not in the tree.
pub(super) fn plan(
    transfer: &mut Transfer,
    tree: &Resources,
    absent: &Resources,
    keys: &BTreeSet<Digest>,
) -> Result<Changes, TransferError> {
    if tree.current_root() != transfer.base_root {
        return Err(TransferError::BaseLost);
    }

    let mut puts = std::mem::take(&mut transfer.puts);
    let included: BTreeSet<Digest> = transfer.blobs.iter().map(|(digest, _)| *digest).collect();
    let mut missing = BTreeSet::new();
    for put in puts.packed() {
        check_body(&put.key().to_key(), &put.body()).map_err(TransferError::Body)?;
        missing.extend(put.secrets().filter(|d| !included.contains(d) && !keys.contains(d)));
    }
    if !missing.is_empty() {
        return Err(TransferError::SecretsMissing(missing.into_iter().collect()));
    }

    let removed = transfer.removes.drain(..).filter(|key| tree.get(key).is_some());
    // Remove absent resources from the journal unless the transfer puts them again.
    let removed = removed.chain(absent.packed().map(|resource| resource.key().to_key()));
    let removes: BTreeSet<_> = removed.filter(|key| puts.get(key).is_none()).collect();
    if puts.root_over(tree, &removes) != transfer.root {
        return Err(TransferError::BaseLost);
    }

    puts.retain(|put| tree.same_key(put).or_else(|| absent.same_key(put)) != Some(put));
    Ok(Changes { puts, removes })
}
