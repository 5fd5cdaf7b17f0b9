//! Bounds the large objects of one kind that a cache holds for each namespace (ADR 0098).
//!
//! Budgets apply only in translation, and a cache holds an object whether or not it is served.

use std::collections::BTreeMap;

use translate::NamespacedName;

/// Objects up to this size are always held.
const ORDINARY_BYTES: usize = 8 << 10;
/// The limit for the others, which is more than the default budget can serve.
const NAMESPACE_BYTES_MAX: usize = 32 << 20;

/// The sizes of the large objects that are held, and of those that were refused.
#[derive(Debug, Default)]
pub(super) struct LargeObjects {
    held: BTreeMap<NamespacedName, usize>,
    refused: BTreeMap<NamespacedName, usize>,
    /// Refused objects for which there is room again.
    reloads: Vec<NamespacedName>,
}

fn of_namespace<'a>(
    sizes: &'a BTreeMap<NamespacedName, usize>,
    namespace: &'a str,
) -> impl Iterator<Item = (&'a NamespacedName, &'a usize)> {
    sizes.range(NamespacedName::new(namespace, "")..).take_while(move |(key, _)| key.namespace == namespace)
}

impl LargeObjects {
    /// Accounts for a new version of an object. One that `is_cached` gets half as much room again, so that new objects
    /// cannot stop its updates.
    ///
    /// # Errors
    /// Fails with a message for its owner if there is no room. The previous version then stays in the account.
    pub(super) fn admit(&mut self, key: &NamespacedName, bytes: usize, is_cached: bool) -> Result<(), String> {
        if bytes <= ORDINARY_BYTES {
            self.remove(key);
            return Ok(());
        }
        let old = self.held.get(key).copied().unwrap_or(0);
        let limit = if is_cached { NAMESPACE_BYTES_MAX / 2 * 3 } else { NAMESPACE_BYTES_MAX };
        let excess = (self.bytes_in(&key.namespace) - old + bytes).saturating_sub(limit);
        if bytes > old && excess > 0 {
            self.refused.insert(key.clone(), bytes);
            return Err(format!(
                "its {} KiB put the objects of this kind that are above {} KiB in namespace {} {} KiB over their limit \
                 of {} MiB; remove or shrink some",
                bytes >> 10,
                ORDINARY_BYTES >> 10,
                key.namespace,
                excess.div_ceil(1 << 10),
                limit >> 20
            ));
        }
        self.refused.remove(key);
        self.held.insert(key.clone(), bytes);
        if bytes < old {
            self.find_reloads(&key.namespace);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, key: &NamespacedName) {
        self.refused.remove(key);
        if self.held.remove(key).is_some() {
            self.find_reloads(&key.namespace);
        }
    }

    /// Removes the objects that a list no longer has.
    pub(super) fn retain(&mut self, exists: impl Fn(&NamespacedName) -> bool) {
        let gone: Vec<_> = self.refused.keys().chain(self.held.keys()).filter(|key| !exists(key)).cloned().collect();
        gone.iter().for_each(|key| self.remove(key));
    }

    /// Takes the names of the objects to read again.
    pub(super) fn take_reloads(&mut self) -> Vec<NamespacedName> {
        std::mem::take(&mut self.reloads)
    }

    fn bytes_in(&self, namespace: &str) -> usize {
        of_namespace(&self.held, namespace).map(|(_, bytes)| bytes).sum()
    }

    fn find_reloads(&mut self, namespace: &str) {
        let mut room = NAMESPACE_BYTES_MAX.saturating_sub(self.bytes_in(namespace));
        for (key, bytes) in of_namespace(&self.refused, namespace) {
            let Some(left) = room.checked_sub(*bytes) else { continue };
            room = left;
            self.reloads.push(key.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_namespace_refuses_only_its_new_large_objects_until_there_is_room() {
        let mut objects = LargeObjects::default();
        let key = NamespacedName::new;
        assert_eq!(objects.admit(&key("a", "old"), 32 << 20, false), Ok(()));
        let refusal = objects.admit(&key("a", "new"), 1 << 20, false).unwrap_err();
        assert!(refusal.contains("in namespace a 1024 KiB over their limit of 32 MiB"), "{refusal}");
        assert_eq!(objects.admit(&key("a", "ordinary"), 8 << 10, false), Ok(()));
        assert_eq!(objects.admit(&key("b", "new"), 1 << 20, false), Ok(()));
        assert_eq!(objects.admit(&key("a", "old"), 48 << 20, true), Ok(()));
        assert!(objects.admit(&key("a", "old"), 49 << 20, true).is_err());
        assert_eq!(objects.take_reloads(), []);

        objects.retain(|name| *name != key("a", "old"));
        assert_eq!(objects.take_reloads(), [key("a", "new")]);
    }
}
