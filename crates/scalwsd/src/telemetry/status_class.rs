//! Groups HTTP statuses by their first digit, for labels.

pub(super) const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// Returns the index of a status into [`CLASSES`].
pub(super) fn class_index(status: u16) -> usize {
    usize::from(status / 100).clamp(1, 5) - 1
}
