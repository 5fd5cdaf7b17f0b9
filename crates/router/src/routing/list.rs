//! Holds matches in key order, and skips those of a long list that a request cannot satisfy.

use std::sync::Arc;

use super::entry::Entry;
use super::prefilter::Prefilter;
use super::request::Request;

/// Fewer matches are tried one by one, which spares small hosts the memory of a [`Prefilter`].
const PREFILTERED_MIN: usize = 16;

/// A non-empty, ordered list of matches; usually one.
#[derive(Debug)]
pub(crate) enum List<F> {
    One(Entry<F>),
    Many(Arc<[Entry<F>]>),
    Prefiltered(Arc<(Vec<Entry<F>>, Prefilter)>),
}

impl<F> Clone for List<F> {
    fn clone(&self) -> List<F> {
        match self {
            List::One(entry) => List::One(entry.clone()),
            List::Many(entries) => List::Many(Arc::clone(entries)),
            List::Prefiltered(list) => List::Prefiltered(Arc::clone(list)),
        }
    }
}

impl<F> List<F> {
    /// Returns `None` if there are no entries. They must be in order.
    pub(crate) fn of(mut entries: Vec<Entry<F>>) -> Option<List<F>> {
        if entries.len() <= 1 {
            return entries.pop().map(List::One);
        }
        if entries.len() >= PREFILTERED_MIN
            && let Some(prefilter) = Prefilter::new(entries.iter().map(Entry::rule))
        {
            entries.shrink_to_fit();
            return Some(List::Prefiltered(Arc::new((entries, prefilter))));
        }
        Some(List::Many(entries.into()))
    }

    pub(crate) fn entries(&self) -> &[Entry<F>] {
        match self {
            List::One(entry) => std::slice::from_ref(entry),
            List::Many(entries) => entries,
            List::Prefiltered(list) => &list.0,
        }
    }

    /// Returns the entries that precede `best`, in order. It may leave out those that cannot match the request.
    pub(crate) fn candidates<'t>(
        &'t self,
        request: &Request<'_>,
        best: Option<&Entry<F>>,
    ) -> impl Iterator<Item = &'t Entry<F>> + use<'t, F> {
        let all = self.entries();
        let entries = &all[..best.map_or(all.len(), |best| all.partition_point(|entry| entry.order(best).is_lt()))];
        let candidates = match self {
            List::Prefiltered(list) if !entries.is_empty() => list.1.candidates(request),
            List::One(_) | List::Many(_) | List::Prefiltered(_) => None,
        };

        let mut start = 0;
        std::iter::from_fn(move || {
            let position = match &candidates {
                Some(candidates) => candidates.first_from(start)?,
                None => start,
            };
            start = position + 1;
            entries.get(position)
        })
    }
}
