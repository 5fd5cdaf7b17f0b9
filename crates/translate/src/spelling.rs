//! Finds the name that a misspelled one was meant to be.

/// Returns the edit distance of two names, ignoring ASCII case, if it is small enough for a typo: 1 if `known` has
/// fewer than five characters, and 2 otherwise.
pub fn distance(written: &str, known: &str) -> Option<usize> {
    let limit = if known.len() < 5 { 1 } else { 2 };
    // This also bounds the cost of a long input.
    if written.len().abs_diff(known.len()) > limit {
        return None;
    }
    let distance = strsim::osa_distance(&written.to_ascii_lowercase(), &known.to_ascii_lowercase());
    (distance <= limit).then_some(distance)
}

/// Returns the known name with the smallest [`distance`].
pub fn closest<'a>(written: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    known.into_iter().filter_map(|name| Some((distance(written, name)?, name))).min().map(|(_, name)| name)
}
