//! Lists the objects that a Gateway can have, by kind and name.

use crate::source::cluster::{Kind, OWNED_KINDS};

/// One of the objects of a Gateway.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) kind: &'static Kind,
    /// What follows the workload name in the object's name. The admission policy of the chart has the same suffixes.
    pub(super) suffix: &'static str,
}

/// The slots in the order of creation.
pub(super) static SLOTS: [Slot; 7] = {
    let [config_map, account, service, deployment, autoscaler, budget] = &OWNED_KINDS;
    [
        Slot { kind: config_map, suffix: "" },
        Slot { kind: account, suffix: "" },
        Slot { kind: service, suffix: "" },
        Slot { kind: service, suffix: "-internal" },
        Slot { kind: deployment, suffix: "" },
        Slot { kind: autoscaler, suffix: "" },
        Slot { kind: budget, suffix: "" },
    ]
};

/// Returns an object's index in [`SLOTS`] and its name without the suffix. A workload name ends with a hash, so it
/// never has a suffix itself.
pub(super) fn find<'a>(kind: &Kind, name: &'a str) -> Option<(usize, &'a str)> {
    let mut of_kind = SLOTS.iter().enumerate().rev().filter(|(_, slot)| slot.kind == kind);
    of_kind.find_map(|(index, slot)| Some((index, name.strip_suffix(slot.suffix)?)))
}
