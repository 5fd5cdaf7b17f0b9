//! These types model object metadata and names.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{BuildHasher, Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use compact_str::CompactString;
use foldhash::quality::FixedState;
use jiff::civil::{DateTime, date};
use serde::{Deserialize, Deserializer};

/// A namespace and name, cheap to clone. The namespace is empty for cluster-scoped kinds.
#[derive(Clone, PartialEq, Eq)]
pub struct NamespacedName(Arc<NameParts>);

/// The parts of a [`NamespacedName`]. Strings of up to 24 bytes are stored inline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameParts {
    /// Cached, because a name is the key of a dozen tables.
    hash: u64,
    /// The namespace.
    pub namespace: CompactString,
    /// The name.
    pub name: CompactString,
}

impl NamespacedName {
    /// Creates a name.
    pub fn new(namespace: impl AsRef<str>, name: impl AsRef<str>) -> NamespacedName {
        NamespacedName::of(namespace.as_ref().into(), name.as_ref().into())
    }

    fn of(namespace: CompactString, name: CompactString) -> NamespacedName {
        let hash = FixedState::default().hash_one((&namespace, &name));
        NamespacedName(Arc::new(NameParts { hash, namespace, name }))
    }
}

impl Default for NamespacedName {
    fn default() -> NamespacedName {
        NamespacedName::new("", "")
    }
}

impl Hash for NamespacedName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0.hash);
    }
}

impl Ord for NamespacedName {
    fn cmp(&self, other: &NamespacedName) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) {
            return Ordering::Equal;
        }
        self.namespace.cmp(&other.namespace).then_with(|| self.name.cmp(&other.name))
    }
}

impl PartialOrd for NamespacedName {
    fn partial_cmp(&self, other: &NamespacedName) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Deref for NamespacedName {
    type Target = NameParts;

    fn deref(&self) -> &NameParts {
        &self.0
    }
}

impl fmt::Debug for NamespacedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

impl fmt::Display for NamespacedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The creation time of an object that has none: the end of the year 9999.
pub const NO_TIME: i64 = 253_402_300_799;

fn no_time() -> i64 {
    NO_TIME
}

/// The `metadata` of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "RawMeta")]
pub struct ObjectMeta {
    /// Namespace and name.
    pub key: NamespacedName,
    /// The UID; empty without an API server.
    pub uid: Box<str>,
    /// The creation time in Unix seconds. Objects without one get [`NO_TIME`], which makes them the newest.
    pub creation_timestamp: i64,
    /// The generation of its spec; 0 without an API server.
    pub generation: i64,
    /// Set while the object is being deleted and waits for its finalizers, in Unix seconds.
    pub deletion_timestamp: Option<u32>,
    /// Whether this is a [stand-in](super::Object::stand_in). No manifest can set it.
    pub is_quarantined: bool,
    /// Labels.
    pub labels: StringMap,
    /// Annotations.
    pub annotations: StringMap,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawMeta {
    #[serde(default)]
    name: CompactString,
    #[serde(default, deserialize_with = "or_default")]
    namespace: CompactString,
    #[serde(default, deserialize_with = "or_default")]
    uid: Box<str>,
    #[serde(default = "no_time", deserialize_with = "timestamp")]
    creation_timestamp: i64,
    #[serde(default, deserialize_with = "or_default")]
    generation: i64,
    #[serde(default = "no_time", deserialize_with = "timestamp")]
    deletion_timestamp: i64,
    #[serde(default, deserialize_with = "or_default")]
    labels: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "or_default")]
    annotations: BTreeMap<String, String>,
}

impl From<RawMeta> for ObjectMeta {
    fn from(written: RawMeta) -> ObjectMeta {
        let is_terminating = written.deletion_timestamp != NO_TIME;
        ObjectMeta {
            key: NamespacedName::of(written.namespace, written.name),
            uid: written.uid,
            creation_timestamp: written.creation_timestamp,
            generation: written.generation,
            deletion_timestamp: is_terminating.then(|| written.deletion_timestamp.try_into().unwrap_or(u32::MAX)),
            is_quarantined: false,
            labels: written.labels.into(),
            annotations: written.annotations.into(),
        }
    }
}

impl ObjectMeta {
    /// Returns the name.
    pub fn name(&self) -> &str {
        &self.key.name
    }

    /// Returns the namespace, which is empty for cluster-scoped kinds.
    pub fn namespace(&self) -> &str {
        &self.key.namespace
    }
}

/// A compact, immutable string map for labels and annotations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StringMap(Box<[(Box<str>, Box<str>)]>);

impl StringMap {
    /// Returns the value of `name`.
    pub fn get(&self, name: &str) -> Option<&str> {
        let at = self.0.binary_search_by(|(known, _)| (**known).cmp(name)).ok()?;
        Some(&self.0[at].1)
    }

    /// Iterates over the entries, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, text)| (&**name, &**text))
    }
}

impl From<BTreeMap<String, String>> for StringMap {
    fn from(texts: BTreeMap<String, String>) -> StringMap {
        StringMap(texts.into_iter().map(|(name, text)| (name.into_boxed_str(), text.into_boxed_str())).collect())
    }
}

/// A null is the same as an absent field everywhere in the Kubernetes API.
pub(super) fn or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}

fn timestamp<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    let Some(text) = Option::<String>::deserialize(deserializer)? else { return Ok(NO_TIME) };
    parse_timestamp(&text).ok_or_else(|| serde::de::Error::custom("expected a time such as 2026-01-31T12:00:00Z"))
}

/// Parses an RFC 3339 timestamp into Unix seconds. Fractions are truncated and a leap second is clamped.
pub(super) fn parse_timestamp(text: &str) -> Option<i64> {
    // jiff alone accepts more than RFC 3339, and its `Timestamp` ends before `NO_TIME`.
    let has_layout = |text: &str, layout: &str| {
        text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(layout.bytes())
    };
    let text = text.to_ascii_uppercase().replace(' ', "T");
    let (local, mut zone) = text.split_at_checked(19).filter(|(local, _)| has_layout(local, "0000-00-00T00:00:00"))?;
    let number = |digits: &str| digits.parse::<i64>().ok();
    if let Some(fraction) = zone.strip_prefix('.') {
        zone = fraction.strip_prefix(|c: char| c.is_ascii_digit())?.trim_start_matches(|c: char| c.is_ascii_digit());
    }
    let offset = match zone.split_at_checked(1)? {
        ("Z", "") => 0,
        (sign @ ("+" | "-"), time) if has_layout(time, "00:00") => {
            (number(&time[..2])? * 3600 + number(&time[3..])? * 60) * if sign == "+" { 1 } else { -1 }
        }
        _ => return None,
    };
    let minute: DateTime = local[..16].parse().ok()?;
    Some(minute.duration_since(date(1970, 1, 1).into()).as_secs() + number(&local[17..])?.min(59) - offset)
}

#[cfg(test)]
mod tests {
    use super::{NO_TIME, parse_timestamp};

    #[test]
    fn times_are_seconds_since_1970() {
        assert_eq!(parse_timestamp("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(parse_timestamp("2024-02-29T12:30:15Z"), Some(1_709_209_815));
        assert_eq!(parse_timestamp("2024-02-29T13:30:15.25+01:00"), Some(1_709_209_815));
        assert_eq!(parse_timestamp("1969-12-31T23:59:59Z"), Some(-1));
        assert_eq!(parse_timestamp("9999-12-31T23:59:59Z"), Some(NO_TIME), "no time is younger than all of them");
    }

    #[test]
    fn invalid_timestamps_are_rejected() {
        for text in
            ["", "2024", "2024-02-30T00:00:00Z", "2024-13-01T00:00:00Z", "2024-01-01T24:00:00Z", "2024-01-01T00:00:00"]
        {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }
}
