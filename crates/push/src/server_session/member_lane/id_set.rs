//! Stores small numbers, such as the IDs of member sets, in one bit each, because every stream needs several such sets.

#[derive(Debug, Default)]
pub(super) struct IdSet(Vec<u64>);

impl IdSet {
    pub(super) fn contains(&self, id: u32) -> bool {
        self.0.get(id as usize / 64).is_some_and(|word| (word >> (id % 64)) & 1 == 1)
    }

    pub(super) fn insert(&mut self, id: u32) {
        let at = id as usize / 64;
        if self.0.len() <= at {
            self.0.resize(at + 1, 0);
        }
        self.0[at] |= 1 << (id % 64);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().rev().all(|word| *word == 0)
    }

    /// Removes and returns the highest ID.
    pub(super) fn pop(&mut self) -> Option<u32> {
        while self.0.last() == Some(&0) {
            self.0.pop();
        }
        let id = 64 * self.0.len().checked_sub(1)? as u32 + self.0.last()?.ilog2();
        self.remove(id);
        Some(id)
    }

    pub(super) fn remove(&mut self, id: u32) {
        if let Some(word) = self.0.get_mut(id as usize / 64) {
            *word &= !(1 << (id % 64));
        }
    }
}
