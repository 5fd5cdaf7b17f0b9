//! A deserializer that records the fields that a type asks for.

use std::cell::RefCell;

use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};

/// A field's name as `Struct.field`, and its JSON pointer. Each list has the single index 0.
pub(super) type Field = (String, String);

/// Returns every field of `T` at every depth.
pub(super) fn of<T: DeserializeOwned>() -> Result<Vec<Field>, Error> {
    let fields = RefCell::default();
    T::deserialize(Recorder { pointer: String::new(), fields: &fields })?;
    Ok(fields.into_inner())
}

struct Recorder<'a> {
    pointer: String,
    fields: &'a RefCell<Vec<Field>>,
}

impl Recorder<'_> {
    fn child(&self, segment: &str) -> Self {
        Recorder { pointer: format!("{}/{segment}", self.pointer), fields: self.fields }
    }
}

impl IntoDeserializer<'_> for Recorder<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Recorder<'_> {
    type Error = Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let named = fields.iter().map(|field| (format!("{name}.{field}"), self.child(field).pointer));
        self.fields.borrow_mut().extend(named);
        visitor.visit_map(MapDeserializer::new(fields.iter().map(|field| (*field, self.child(field)))))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(SeqDeserializer::new(std::iter::once(self.child("0"))))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(MapDeserializer::new(std::iter::empty::<(&str, &str)>()))
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str("")
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str("")
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(false)
    }

    /// The remaining types in the specs are integers.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u8(0)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char bytes byte_buf unit unit_struct newtype_struct tuple tuple_struct
        enum identifier ignored_any
    }
}
