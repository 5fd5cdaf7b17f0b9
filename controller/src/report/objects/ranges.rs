//! Selects objects from a sorted collection without reading those of other kinds and namespaces.

use translate::{NamespacedName, ObjectId, ObjectKind};

/// Returns the objects of the wanted kinds, in one namespace or in all. `from` iterates from an ID on.
pub(super) fn select<'a, I: Iterator<Item = &'a ObjectId>>(
    is_wanted: fn(ObjectKind) -> bool,
    namespace: Option<&str>,
    from: impl Fn(ObjectId) -> I,
) -> impl Iterator<Item = &'a ObjectId> {
    ObjectKind::ALL.into_iter().filter(move |kind| is_wanted(*kind)).flat_map(move |kind| {
        let first = ObjectId::new(kind, NamespacedName::new(namespace.unwrap_or_default(), ""));
        from(first).take_while(move |id| id.kind() == kind && namespace.is_none_or(|own| id.key().namespace == own))
    })
}
