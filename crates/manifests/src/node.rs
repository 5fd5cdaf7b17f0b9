//! Builds a JSON value from YAML as kubectl does, where that differs from the YAML specification.
//!
//! - A number without a fraction is an integer, however it is written. Helm renders 10485760 as `1.048576e+07`.
//! - A merge key (`<<`) overrides the keys above it, and the keys below it override the merge key.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

const MERGE_KEY: &str = "<<";

/// The field of a list that has its objects.
pub(crate) const ITEMS: &str = "items";

/// A YAML document. The parser must pass on merge keys and duplicate keys. No error quotes the file.
///
/// If [`ITEMS`] is an array, each entry is a string for [`from_json`], so that a large list is never one tree in memory.
pub(crate) struct Root(pub(crate) Value);

impl<'de> Deserialize<'de> for Root {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Root, D::Error> {
        Node::Root.deserialize(deserializer).map(Root)
    }
}

/// Parses the text of a serialized value. The parser of [`Value`] itself would misread a key that it reserves.
pub(crate) fn from_json(text: &str) -> Value {
    Node::Other.deserialize(&mut serde_json::Deserializer::from_str(text)).unwrap_or_default()
}

/// The position of a node in its document.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Node {
    Root,
    /// The value of [`ITEMS`] in the root.
    Items,
    Other,
}

impl Node {
    fn of_field(self, key: &str) -> Node {
        if self == Node::Root && key == ITEMS { Node::Items } else { Node::Other }
    }

    /// Returns an entry of this node in the form that [`Root`] describes.
    fn stored(self, entry: Value) -> Value {
        if self == Node::Items { entry.to_string().into() } else { entry }
    }
}

impl<'de> DeserializeSeed<'de> for Node {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Node {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a scalar, a list or a mapping")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_i128<E: Error>(self, number: i128) -> Result<Value, E> {
        self.visit_f64(number as f64)
    }

    fn visit_u128<E: Error>(self, number: u128) -> Result<Value, E> {
        self.visit_f64(number as f64)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        // A whole number is displayed without a fraction or an exponent.
        Ok(number.to_string().parse::<i64>().map_or(number.into(), Value::from))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = access.next_element_seed(Node::Other)? {
            entries.push(self.stored(entry));
        }
        Ok(Value::Array(entries))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut mapping = Mapping::default();
        while let Some(key) = access.next_key_seed(NewKey(&mapping))? {
            let value = access.next_value_seed(self.of_field(&key))?;
            if key == MERGE_KEY {
                mapping.merge(value, self).map_err(A::Error::custom)?;
            } else {
                mapping.only_merged.remove(&key);
                mapping.entries.insert(key, value);
            }
        }
        Ok(Value::Object(mapping.entries))
    }
}

/// The part of a mapping that has been read.
#[derive(Default)]
struct Mapping {
    entries: Map<String, Value>,
    /// The keys that are not written in the mapping itself, so that writing one is no duplicate.
    only_merged: BTreeSet<String>,
}

impl Mapping {
    /// Applies the value of a merge key to the mapping `node`. In a list of mappings, the first one with a key wins.
    fn merge(&mut self, value: Value, node: Node) -> Result<(), &'static str> {
        let sources = match value {
            Value::Array(sources) => sources,
            Value::Null => Vec::new(),
            source => vec![source],
        };
        for source in sources.into_iter().rev() {
            let Value::Object(source) = source else {
                return Err("the value of << must be a mapping or a list of mappings");
            };
            for (key, mut value) in source {
                for entry in value.as_array_mut().into_iter().flatten() {
                    *entry = node.of_field(&key).stored(entry.take());
                }
                if self.entries.insert(key.clone(), value).is_none() {
                    self.only_merged.insert(key);
                }
            }
        }
        Ok(())
    }
}

/// Reads a key that a mapping does not have yet. The parser adds the location to an error from here.
struct NewKey<'a>(&'a Mapping);

impl<'de> DeserializeSeed<'de> for NewKey<'_> {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        let NewKey(mapping) = self;
        let key = String::deserialize(deserializer)?;
        if mapping.entries.contains_key(&key) && !mapping.only_merged.contains(&key) {
            return Err(D::Error::custom("duplicate key in a mapping; remove one"));
        }
        Ok(key)
    }
}
