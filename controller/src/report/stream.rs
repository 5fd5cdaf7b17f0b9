//! The status document as it is written out: never the whole of it in memory, and no publication waits for it.

use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

use crate::hub::Hub;

/// The [`status::Document`] of a hub, put together while it is serialised.
#[derive(Clone, Copy, Debug)]
pub struct Stream<'a>(pub &'a Hub);

/// A list that is made while it is written.
struct Lazy<F>(F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for Lazy<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0())
    }
}

impl Serialize for Stream<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let hub = self.0;
        let head = hub.read(|report| report.document(hub.now_us()));
        let mut document = serializer.serialize_struct("Document", 5)?;
        document.serialize_field("fleets", &head.fleets)?;
        document.serialize_field("objects", &Lazy(|| hub.object_statuses()))?;
        document.serialize_field("backends", &Lazy(|| hub.backend_statuses()))?;
        match &head.held {
            Some(held) => document.serialize_field("held", held)?,
            None => document.skip_field("held")?,
        }
        document.serialize_field("files", &head.files)?;
        document.end()
    }
}
