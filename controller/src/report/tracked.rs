//! Counts the modifications of one part of the report, so that none can be made without notifying its readers.

use std::ops::Deref;

/// A value with a revision. It can be read directly, but modified only through the methods below.
#[derive(Clone, Debug, Default)]
pub(super) struct Tracked<T> {
    value: T,
    revision: u64,
}

impl<T> Tracked<T> {
    /// Returns the number of modifications so far.
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the value for modification.
    pub(super) fn edit(&mut self) -> &mut T {
        self.edit_if(true)
    }

    /// Returns the value for a modification that readers are notified of only if it `is_news`.
    pub(super) fn edit_if(&mut self, is_news: bool) -> &mut T {
        self.revision += u64::from(is_news);
        &mut self.value
    }

    /// Returns the value for bookkeeping that no status shows. A task that empties its queue must not wake itself.
    pub(super) fn edit_silently(&mut self) -> &mut T {
        self.edit_if(false)
    }
}

impl<T> Deref for Tracked<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}
