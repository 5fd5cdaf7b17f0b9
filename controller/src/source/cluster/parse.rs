//! Parses API server responses into items and events, dropping unused fields.

use std::borrow::Cow;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use translate::objects::LAST_APPLIED;
use translate::{NamespacedName, Object, ObjectKind};
use zeroize::Zeroizing;

use super::cache::{Item, ObjectVersion, Watched};
use super::failure::{Failure, FailureKind};
use super::types::Event;
use crate::source::stored::Stored;
use crate::source::version::{Uid, Version};

/// The nesting that is kept of an object that is too deep for serde_json.
const DEPTH_MAX: usize = 64;

#[derive(Deserialize)]
struct Metadata<'a> {
    #[serde(borrow, default)]
    name: Cow<'a, str>,
    #[serde(borrow, default)]
    namespace: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    uid: Cow<'a, str>,
    #[serde(borrow, default, rename = "resourceVersion")]
    version: Cow<'a, str>,
    #[serde(borrow, default, rename = "continue")]
    continue_token: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    annotations: Option<Annotations<'a>>,
    #[serde(borrow, default, rename = "managedFields")]
    writers: Option<Vec<Writer<'a>>>,
}

/// An entry of `managedFields`.
#[derive(Deserialize)]
struct Writer<'a> {
    #[serde(borrow, default)]
    time: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    manager: Cow<'a, str>,
    #[serde(borrow, default)]
    subresource: Cow<'a, str>,
}

/// Marks the bookmark that completes a streaming list.
#[derive(Deserialize)]
struct Annotations<'a> {
    #[serde(borrow, default, rename = "k8s.io/initial-events-end")]
    initial_end: Option<Cow<'a, str>>,
}

#[derive(Deserialize)]
struct Head<'a> {
    #[serde(borrow)]
    metadata: Metadata<'a>,
}

#[derive(Deserialize)]
struct List<'a> {
    #[serde(borrow)]
    metadata: Metadata<'a>,
    #[serde(borrow, default)]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow, rename = "type")]
    event: Cow<'a, str>,
    #[serde(borrow)]
    object: &'a RawValue,
}

/// A `meta/v1` Status.
#[derive(Default, Deserialize)]
struct Status {
    #[serde(default)]
    code: u16,
    #[serde(default)]
    reason: Option<String>,
    #[serde(default)]
    message: Option<String>,
    #[serde(default)]
    details: Option<Details>,
}

#[derive(Deserialize)]
struct Details {
    #[serde(default, rename = "retryAfterSeconds")]
    retry_after_seconds: Option<u64>,
}

/// A page of a list.
#[derive(Debug)]
pub(super) struct Page<T> {
    pub(super) objects: Vec<T>,
    pub(super) version: Version,
    pub(super) continue_token: Option<String>,
}

/// The requested kind and API version.
#[derive(Clone, Debug)]
pub(super) struct TypeMeta {
    pub(super) kind: &'static str,
    pub(super) api_version: String,
}

fn broken(what: &str, error: &serde_json::Error) -> Failure {
    // Report only the position. The error text could quote a Secret.
    let place = format!("line {} column {}", error.line(), error.column());
    Failure::new(FailureKind::Broken, format!("failed to parse {what}: {:?} at {place}", error.classify()))
}

fn page<T>(body: &[u8], one: impl Fn(&RawValue) -> Result<T, Failure>) -> Result<Page<T>, Failure> {
    let list: List<'_> = serde_json::from_slice(body).map_err(|error| broken("the list", &error))?;
    let objects = list.items.unwrap_or_default().into_iter().map(one).collect::<Result<_, _>>()?;
    let continue_token = list.metadata.continue_token.filter(|token| !token.is_empty()).map(Cow::into_owned);
    Ok(Page { objects, version: Version::from(&*list.metadata.version), continue_token })
}

/// Parses a page of objects.
pub(super) fn items<T: Decode>(type_meta: &TypeMeta, body: &[u8]) -> Result<Page<Item<T>>, Failure> {
    page(body, |raw| item(type_meta, raw.get()))
}

/// Parses a page of a metadata-only list.
pub(super) fn versions(body: &[u8]) -> Result<Page<ObjectVersion>, Failure> {
    page(body, |raw| object_version(metadata(raw.get())?))
}

/// Parses one line of a watch.
pub(super) fn event<T: Decode>(type_meta: &TypeMeta, line: &[u8]) -> Result<Event<T>, Failure> {
    let line: Line<'_> = serde_json::from_slice(line).map_err(|error| broken("an event", &error))?;
    let object = line.object.get();
    match &*line.event {
        "ADDED" | "MODIFIED" => item(type_meta, object).map(Event::Put),
        "DELETED" => object_version(metadata(object)?).map(Event::Deleted),
        "BOOKMARK" => {
            let head: Head<'_> = serde_json::from_str(object).map_err(|error| broken("a bookmark", &error))?;
            let initial_end = head.metadata.annotations.and_then(|marks| marks.initial_end).as_deref() == Some("true");
            Ok(Event::Bookmark { version: Version::from(&*head.metadata.version), initial_end })
        }
        "ERROR" => Err(failure(0, None, object.as_bytes())),
        _ => Err(Failure::new(FailureKind::Broken, "unknown watch event type")),
    }
}

/// Parses an error response. A `code` of 0 is taken from the body.
pub(super) fn failure(code: u16, retry_after_s: Option<u64>, body: &[u8]) -> Failure {
    let status: Status = serde_json::from_slice(body).unwrap_or_default();
    let code = if code == 0 { status.code } else { code };
    let details = status.details.and_then(|details| details.retry_after_seconds).filter(|seconds| *seconds > 0);
    let message = status.message.or(status.reason).unwrap_or_else(|| "no reason was given".to_owned());
    // The message never contains object data, but an intermediate proxy may send a long one.
    let message: String = message.chars().map(|c| if c.is_control() { ' ' } else { c }).take(400).collect();
    Failure::from_status(code, retry_after_s.or(details), &message)
}

fn metadata(json: &str) -> Result<Metadata<'_>, Failure> {
    serde_json::from_str(json).map(|Head { metadata }| metadata).map_err(|error| broken("an object", &error))
}

fn object_version(Metadata { name, namespace, uid, version, .. }: Metadata<'_>) -> Result<ObjectVersion, Failure> {
    if name.is_empty() {
        return Err(Failure::new(FailureKind::Broken, "an object without a name"));
    }
    Ok(ObjectVersion {
        key: NamespacedName::new(namespace.unwrap_or_default(), name),
        uid: Uid::from(&*uid),
        version: Version::from(&*version),
    })
}

fn item<T: Decode>(type_meta: &TypeMeta, json: &str) -> Result<Item<T>, Failure> {
    let metadata = metadata(json)?;
    let mut written = None;
    let mut latest = None;
    for writer in metadata.writers.iter().flatten() {
        let second =
            writer.time.as_ref().and_then(|time| u32::try_from(time.parse::<Timestamp>().ok()?.as_second()).ok());
        written = written.max(second);
        if writer.subresource.is_empty() {
            latest = latest.max(second.map(|second| (second, &*writer.manager)));
        }
    }
    let writer = latest.map(|(second, manager)| (config::text::sanitize(manager, 128).into(), second));
    let ObjectVersion { key, uid, version } = object_version(metadata)?;
    let decode = |json: &str| T::decode(type_meta.kind, &type_meta.api_version, json);
    let object = decode(json).or_else(|_| decode(&truncate_nesting(json)))?;
    let stored = ObjectKind::parse(type_meta.kind)
        .is_some_and(Stored::has_status)
        .then(|| Stored::read(&type_meta.api_version, json))
        .flatten()
        .map(Arc::new);
    Ok(Item { key, uid, version, written, writer, object, stored })
}

/// Replaces the arrays and objects below [`DEPTH_MAX`] in valid JSON with a string.
///
/// The API server stores 10,000 levels in `managedFields` and in fields without a schema, but serde_json reads only
/// 128. One such object would otherwise fail every list of its kind.
fn truncate_nesting(json: &str) -> Zeroizing<String> {
    let mut out = Zeroizing::new(String::with_capacity(json.len()));
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut is_escaped = false;
    for c in json.chars() {
        let before = depth;
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => in_string = !in_string,
            '{' | '[' if !in_string => depth += 1,
            '}' | ']' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        if before <= DEPTH_MAX && depth <= DEPTH_MAX {
            out.push(c);
        } else if before <= DEPTH_MAX {
            out.push_str("\"nested too deeply\"");
        }
    }
    out
}

/// A [`Watched`] type that can be read from the API server's JSON.
pub(crate) trait Decode: Watched + Send + Sync + 'static {
    /// The outer error fails the whole request. The inner one marks only this object as invalid.
    fn decode(kind: &str, api_version: &str, json: &str) -> Result<Result<Arc<Self>, String>, Failure>;
}

impl Decode for Object {
    fn decode(kind: &str, api_version: &str, json: &str) -> Result<Result<Arc<Object>, String>, Failure> {
        let mut json = serde_json::Deserializer::from_str(json);
        let Value::Object(mut fields) =
            Trimmed::Object.deserialize(&mut json).map_err(|error| broken("an object", &error))?
        else {
            return Err(Failure::new(FailureKind::Broken, "expected a JSON object"));
        };
        // Lists of built-in kinds omit these fields from their items.
        fields.insert("kind".to_owned(), kind.into());
        fields.insert("apiVersion".to_owned(), api_version.into());
        // A panic on one object must not affect the others.
        Ok(match catch_unwind(AssertUnwindSafe(|| Object::from_value(Value::Object(fields)))) {
            Ok(Ok(object)) => Ok(Arc::new(object)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("the controller panicked while parsing this object; please report this bug".to_owned()),
        })
    }
}

/// Deserializes an object without its large unused fields.
#[derive(Clone, Copy)]
enum Trimmed {
    Object,
    Metadata,
    Annotations,
}

impl<'de> DeserializeSeed<'de> for Trimmed {
    type Value = Value;

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Trimmed {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key::<String>()? {
            let value = match (self, name.as_str()) {
                (Trimmed::Metadata, "managedFields") | (Trimmed::Annotations, LAST_APPLIED) => {
                    map.next_value::<IgnoredAny>()?;
                    continue;
                }
                (Trimmed::Object, "metadata") => map.next_value_seed(Trimmed::Metadata)?,
                (Trimmed::Metadata, "annotations") => map.next_value_seed(Trimmed::Annotations)?,
                _ => map.next_value()?,
            };
            fields.insert(name, value);
        }
        Ok(Value::Object(fields))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn type_meta(kind: &'static str) -> TypeMeta {
        TypeMeta { kind, api_version: "v1".to_owned() }
    }

    #[test]
    fn a_change_was_written_at_the_newest_managed_time_unless_that_did_not_move() {
        let mut cache = super::super::cache::Cache::new("ConfigMap");
        let reported = [(1, "10"), (2, "10"), (3, "42"), (4, "no time")].map(|(version, second)| {
            let times = ["05", second].map(|second| serde_json::json!({"time": format!("1970-01-01T00:00:{second}Z")}));
            let version = format!("{version}");
            let metadata =
                serde_json::json!({"name": "a", "namespace": "n", "resourceVersion": version, "managedFields": times});
            let object = serde_json::json!({"metadata": metadata, "data": {"ca.crt": version}});
            cache.put(item::<Object>(&type_meta("ConfigMap"), &object.to_string()).unwrap());
            cache.take_written()
        });
        assert_eq!(reported, [Some(10), None, Some(42), None]);
    }

    #[test]
    fn unused_fields_are_dropped() {
        let body =
            br#"{"kind":"ConfigMapList","apiVersion":"v1","metadata":{"resourceVersion":"12","continue":"t"},"items":[
            {"metadata":{"name":"a","namespace":"n","uid":"u","resourceVersion":"7","managedFields":[{"manager":"m"}],
             "annotations":{"kubectl.kubernetes.io/last-applied-configuration":"secret","x":"y"}},"data":{"ca.crt":"v","k":"v"}}]}"#;
        let page = items::<Object>(&type_meta("ConfigMap"), body).unwrap();
        assert_eq!((page.version, page.continue_token.as_deref()), (Version::Number(12), Some("t")));
        let object = page.objects[0].object.as_ref().unwrap();
        let annotations: Vec<_> = object.metadata().annotations.iter().collect();
        assert_eq!(annotations, [("x", "y")]);
        assert_eq!(page.objects[0].version, Version::Number(7));
        let Object::ConfigMap(map) = &**object else { panic!("{object:?}") };
        assert_eq!(map.data.iter().collect::<Vec<_>>(), [(&"ca.crt".to_owned(), &"v".to_owned())]);
    }

    #[test]
    fn an_object_that_cannot_be_read_is_named_and_stops_no_other() {
        let body = br#"{"metadata":{"resourceVersion":"1"},"items":[{"metadata":{"name":"a","namespace":"n"},"data":7},
            {"metadata":{"name":"b","namespace":"n"}}]}"#;
        let page = items::<Object>(&type_meta("ConfigMap"), body).unwrap();
        let why = page.objects[0].object.as_ref().unwrap_err();
        assert!(why.contains("ConfigMap/n/a") && why.contains("data"), "{why}");
        assert!(page.objects[1].object.is_ok());
    }

    #[test]
    fn a_deeply_nested_object_fails_no_list_and_keeps_its_other_fields() {
        for (open, close) in [("[", "]"), (r#"{"a\"]":"#, "}")] {
            let deep = format!("{}1{}", open.repeat(10_000), close.repeat(10_000));
            let spec = format!(r#"{{"deep":{deep},"targetRefs":[{{"group":"g","kind":"HTTPRoute","name":"r"}}]}}"#);
            let object = format!(r#"{{"metadata":{{"name":"a","namespace":"n"}},"spec":{spec}}}"#);
            let body = format!(r#"{{"metadata":{{"resourceVersion":"1"}},"items":[{object}]}}"#);
            let type_meta = TypeMeta { kind: "RoutePolicy", api_version: "scalws.io/v1alpha1".to_owned() };
            let page = items::<Object>(&type_meta, body.as_bytes()).unwrap();
            let policy = format!("{:?}", page.objects[0].object.as_ref().unwrap());
            assert!(policy.contains("spec.deep") && policy.contains("HTTPRoute"), "it closes its target: {policy}");
        }
    }

    #[test]
    fn events_and_errors_are_classified() {
        let read = |line: &str| event::<Object>(&type_meta("ConfigMap"), line.as_bytes());
        let bookmark = |marks: &str| {
            read(&format!(r#"{{"type":"BOOKMARK","object":{{"metadata":{{"resourceVersion":"9"{marks}}}}}}}"#)).unwrap()
        };
        assert!(matches!(bookmark(""), Event::Bookmark { initial_end: false, version: Version::Number(9) }));
        let marks = r#","annotations":{"k8s.io/initial-events-end":"true"}"#;
        assert!(matches!(bookmark(marks), Event::Bookmark { initial_end: true, .. }));
        let gone =
            read(r#"{"type":"DELETED","object":{"metadata":{"name":"a","uid":"u","resourceVersion":"3"},"data":7}}"#);
        assert!(matches!(gone.unwrap(), Event::Deleted(end) if end.key.name == "a"));
        let error = read(r#"{"type":"ERROR","object":{"kind":"Status","code":410,"message":"too old"}}"#).unwrap_err();
        assert_eq!((error.class, error.message.as_str()), (FailureKind::Expired, "HTTP 410: too old"));
        assert_eq!(read(r#"{"type":"ADDED","object":{"meta"#).unwrap_err().class, FailureKind::Broken);
        let busy = failure(503, None, br#"{"message":"later","details":{"retryAfterSeconds":2}}"#);
        assert_eq!((busy.class, busy.retry_after_ms), (FailureKind::Busy, 2000));
    }

    #[test]
    fn no_failure_repeats_a_value_of_a_secret() {
        let secret = r#"{"type":"ADDED","object":{"metadata":{"name":"a"},"data":{"k":"aGlkZGVu"}"#;
        for cut in 0..secret.len() {
            let error = event::<Object>(&type_meta("Secret"), &secret.as_bytes()[..cut]).unwrap_err();
            assert!(!error.message.contains("aGlk"), "{error}");
        }
    }
}
