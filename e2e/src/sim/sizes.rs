//! Draws tiny sizes for the protocol, so that ten routes cross every limit that only a huge cluster would reach.

use push::limits::Sizes;
use testkit::Rng;

/// Returns sizes of which about two thirds are tiny. The others keep one slow path from always hiding the next.
pub(crate) fn draw(rng: &mut Rng) -> Sizes {
    let default = Sizes::default();
    let mut pick = |default: usize, tiny: &[usize]| if rng.one_in(3) { default } else { *rng.pick(tiny) };
    Sizes {
        sent_chunk: pick(default.sent_chunk, &[200, 1_000]),
        member_window: pick(default.member_window, &[1, 150]),
        member_batch: pick(default.member_batch, &[1, 100]),
        member_part: pick(default.member_part, &[40, 200]),
        blobs: pick(default.blobs, &[1, 1, 2]),
        member_sets: pick(default.member_sets, &[1, 2]),
        history_steps: pick(default.history_steps, &[1, 3]),
        history_keys: pick(default.history_keys, &[1, 10]),
        snapshot_sets: pick(default.snapshot_sets, &[1]),
        set_states: pick(default.set_states, &[1]),
        tombstones: pick(default.tombstones, &[1, 2]),
        member_roots: pick(default.member_roots, &[1, 3]),
        bucket_digests: pick(default.bucket_digests, &[1, 3]),
        sent_versions: pick(default.sent_versions, &[1, 4]),
        stray_sets: pick(default.stray_sets, &[1, 2]),
    }
}
