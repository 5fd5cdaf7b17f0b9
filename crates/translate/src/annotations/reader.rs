//! The reader hands out annotation values and reports those that are invalid, unused or unknown.

use std::collections::BTreeMap;

use super::own::{self, POLICY, REPLACES_SNIPPETS, snippet_digest};
use super::table::{Annotation, Entry, OnInvalid, Treatment, entries, entry};
use crate::grammar::classes::{Bool, Grammar, Reference};
use crate::grammar::message::{SHOWN_MAX, describe};
use crate::model::{Cause, Finding, Reason, annotation_field};
use crate::objects::{FINDINGS_MAX, NamespacedName, ProxySettings, StringMap};

/// Prefixes of other controllers that are often confused with ingress-nginx.
const FOREIGN_PREFIXES: [&str; 2] = ["nginx.org/", "nginx.com/"];
/// The prefix of ingress-nginx before 0.9.
const OLD_PREFIX: &str = "ingress.kubernetes.io/";

/// The prefix of this controller's own annotations.
pub(super) const OWN_PREFIX: &str = "scalws.io/";

/// Tracks which annotations have been read, and collects their findings.
pub(super) struct Reader<'a> {
    pub(super) namespace: &'a str,
    pub(super) settings: &'a ProxySettings,
    texts: &'a StringMap,
    /// By name without prefix.
    all: BTreeMap<&'a str, &'a str>,
    taken: Vec<&'static str>,
    rejections: Vec<Finding>,
    findings: Vec<Finding>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(texts: &'a StringMap, namespace: &'a str, settings: &'a ProxySettings) -> Reader<'a> {
        let prefix = settings.ingress.annotations_prefix.as_str();
        let all = texts.iter().filter_map(|(name, text)| Some((name.strip_prefix(prefix)?.strip_prefix('/')?, text)));
        Reader {
            namespace,
            settings,
            texts,
            all: all.collect(),
            taken: Vec::new(),
            rejections: Vec::new(),
            findings: Vec::new(),
        }
    }

    pub(super) fn has<G>(&self, annotation: &Annotation<G>) -> bool {
        self.text(&annotation.entry).is_some()
    }

    /// Returns whether an annotation is set and valid, without reporting it.
    pub(super) fn is_valid<G: Grammar>(&self, annotation: &Annotation<G>) -> bool {
        self.text(&annotation.entry).is_some_and(|text| G::read(text).is_ok())
    }

    /// Returns the raw value. An empty value counts as absent, unless that would turn off access control.
    fn text(&self, entry: &Entry) -> Option<&'a str> {
        let guards = matches!(entry.treatment, Treatment::Supported(OnInvalid::Guard));
        self.all.get(entry.name).copied().filter(|text| guards || !text.trim().is_empty())
    }

    /// Parses an annotation. Returns `None` if it is absent or invalid, and reports the latter.
    pub(super) fn take<G: Grammar>(&mut self, annotation: &Annotation<G>) -> Option<G::Value> {
        let entry = &annotation.entry;
        let text = self.text(entry)?;
        self.taken.push(entry.name);
        let why = match G::read(text) {
            Ok(value) => return Some(value),
            Err(error) => describe(&error, text, G::CLASS),
        };
        match entry.treatment {
            Treatment::Supported(OnInvalid::Default) => {
                self.warn(Reason::AnnotationInvalid, entry.name, &format!("{why}; using the default"))
            }
            Treatment::Supported(OnInvalid::Off) => {
                self.warn(Reason::AnnotationInvalid, entry.name, &format!("{why}; the feature is disabled"))
            }
            Treatment::Supported(OnInvalid::Skip) => {
                self.warn(Reason::AnnotationInvalid, entry.name, &format!("{why}; only valid entries apply"))
            }
            _ => self.refuse_name(entry.name, why),
        }
        None
    }

    /// Returns all valid entries of a list, even if it is too long.
    pub(super) fn valid_entries<G: Grammar<Value = Vec<T>>, T>(
        &self,
        annotation: &Annotation<G>,
        is_separator: fn(char) -> bool,
    ) -> Vec<T> {
        let texts = self.text(&annotation.entry).unwrap_or_default().split(is_separator).map(str::trim);
        texts.filter_map(|one| G::read(one).ok()).flatten().collect()
    }

    /// Reads a boolean that defaults to false.
    pub(super) fn on(&mut self, annotation: &Annotation<Bool>) -> bool {
        self.take(annotation).unwrap_or(false)
    }

    /// Reads a reference to a Secret or ConfigMap. A reference to another namespace rejects the Ingress.
    pub(super) fn object(&mut self, annotation: &Annotation<Reference>) -> Option<NamespacedName> {
        let (namespace, name) = self.take(annotation)?;
        if let Some(other) = namespace.filter(|namespace| namespace != self.namespace) {
            self.refuse(annotation, &format!("{other}/{name} is in another namespace; copy it to {}", self.namespace));
            return None;
        }
        Some(NamespacedName::new(self.namespace, name))
    }

    /// Reads the names of the RoutePolicies. An invalid value rejects the Ingress.
    pub(super) fn policies(&mut self) -> Vec<NamespacedName> {
        let read = own::policies(self.texts, self.namespace);
        read.map_err(|why| self.reject(POLICY, why)).unwrap_or_default()
    }

    pub(super) fn refuse<G>(&mut self, annotation: &Annotation<G>, why: &str) {
        self.refuse_name(annotation.entry.name, why.to_owned());
    }

    /// Reports that a valid value has no effect.
    pub(super) fn ignore<G>(&mut self, annotation: &Annotation<G>, why: &str) {
        self.ignore_name(annotation.entry.name, why);
    }

    /// Reports that a valid value has no effect without `prerequisite`.
    pub(super) fn lacks(&mut self, entry: &Entry, prerequisite: &str) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(lacks_prerequisite(&self.full(entry.name), prerequisite));
        }
    }

    fn ignore_name(&mut self, name: &str, why: &str) {
        self.warn(Reason::AnnotationIgnored, name, &format!("ignored: {why}"));
    }

    fn full(&self, name: &str) -> String {
        format!("{}/{}", self.settings.ingress.annotations_prefix, config::text::sanitize(name, SHOWN_MAX))
    }

    fn refuse_name(&mut self, name: &str, why: String) {
        if self.rejections.len() < FINDINGS_MAX {
            self.reject(&self.full(name), why);
        }
    }

    fn reject(&mut self, key: &str, why: String) {
        self.rejections.push(Finding::warning(Reason::Rejected, annotation_field(key), why));
    }

    fn warn(&mut self, reason: Reason, name: &str, what: &str) {
        self.report(Finding::warning, reason, &self.full(name), what);
    }

    fn report(&mut self, make: fn(Reason, String, String) -> Finding, reason: Reason, full: &str, what: &str) {
        if self.findings.len() < FINDINGS_MAX {
            self.findings.push(make(reason, annotation_field(full), what.to_owned()));
        }
    }

    /// Reports every annotation that was not read.
    pub(super) fn finish(mut self) -> (Vec<Finding>, Vec<Finding>) {
        let left: Vec<&str> = self.all.keys().copied().filter(|name| !self.taken.contains(name)).collect();
        for name in left {
            match entry(name) {
                Some(entry) => self.report_unused(entry),
                None if self.uses_own_prefix() => {}
                None => self.unknown(name),
            }
        }
        self.refuse_unknown_own();
        self.report_foreign();
        (self.rejections, self.findings)
    }

    fn report_unused(&mut self, entry: &Entry) {
        let Some(text) = self.text(entry) else { return };
        let switched_off = text == "off" || Bool::read(text) == Ok(false);
        let replaced = own::replaced_digest(self.texts, entry.name);
        match entry.treatment {
            Treatment::Harmless => {
                let what = format!("not needed: {}", entry.meaning);
                self.report(Finding::note, Reason::AnnotationIgnored, &self.full(entry.name), &what);
            }
            _ if switched_off => {}
            Treatment::Ignored => self.ignore_name(entry.name, entry.meaning),
            Treatment::Snippet if replaced.is_some_and(|digest| digest == snippet_digest(text)) => {}
            Treatment::Snippet if self.settings.tenancy.ignore_snippets.contains(self.namespace) => {
                self.ignore_name(entry.name, entry.meaning);
            }
            Treatment::Snippet if replaced.is_some() => {
                let why = "the snippet has changed since it was converted, so its RoutePolicy is out of date; run \
                           `scalwsctl migrate --write` again, or update the policy and remove the snippet";
                self.refuse_name(entry.name, why.to_owned());
            }
            // The value is never shown: snippets often hold credentials.
            Treatment::Snippet | Treatment::Refused => self.refuse_name(entry.name, entry.meaning.to_owned()),
            // The prerequisite is present, but is turned off or has been reported already.
            Treatment::Supported(_)
                if super::entry(entry.needs).is_some_and(|required| self.text(required).is_some()) => {}
            Treatment::Supported(_) if entry.name.starts_with("auth-") => {
                self.refuse_name(
                    entry.name,
                    format!("has no effect without {}; add that annotation or remove this one", entry.needs),
                );
            }
            Treatment::Supported(_) => self.lacks(entry, entry.needs),
        }
    }

    fn unknown(&mut self, name: &str) {
        if self.findings.len() >= FINDINGS_MAX && !self.rejections.is_empty() {
            return;
        }
        let spelled = name.to_ascii_lowercase().replace('_', "-");
        let distances = entries().filter(|entry| entry.name.len().abs_diff(spelled.len()) <= 2);
        let distances = distances.map(|entry| (strsim::osa_distance(&spelled, entry.name), entry));
        let meant = distances.filter(|(distance, _)| *distance <= 2).min_by_key(|(distance, _)| *distance);
        let hint = match meant {
            Some((_, entry)) => format!("did you mean {}?", entry.name),
            None if spelled.contains("websocket") => "WebSocket needs no annotation".to_owned(),
            None => "see docs/reference/annotations.md".to_owned(),
        };
        if controls_access(&spelled) || meant.is_some_and(|(_, entry)| controls_access(entry.name)) {
            self.refuse_name(name, format!("unknown name that resembles an access control annotation ({hint})"));
        } else {
            self.warn(Reason::AnnotationUnknown, name, &format!("unknown and ignored; {hint}"));
        }
    }

    fn uses_own_prefix(&self) -> bool {
        OWN_PREFIX.strip_suffix('/') == Some(&self.settings.ingress.annotations_prefix)
    }

    /// A newer release may define such an annotation as access control, so ignoring it could expose the backend.
    fn refuse_unknown_own(&mut self) {
        let is_configured = self.uses_own_prefix();
        let is_unknown = |rest| !is_configured || entry(rest).is_none();
        let names = self.texts.iter().map(|(name, _)| name).filter(|name| ![POLICY, REPLACES_SNIPPETS].contains(name));
        for name in names.filter(|name| name.strip_prefix(OWN_PREFIX).is_some_and(is_unknown)).take(FINDINGS_MAX) {
            let why =
                format!("{OWN_PREFIX} defines no such annotation in this release; remove it or upgrade the controller");
            self.reject(&config::text::sanitize(name, SHOWN_MAX), why);
        }
    }

    /// Notes annotations of similar controllers. ingress-nginx ignores them too.
    fn report_foreign(&mut self) {
        let prefix = &self.settings.ingress.annotations_prefix;
        let mut names = self.texts.iter().map(|(name, _)| name).filter(|name| !name.starts_with(prefix));
        // Charts often write an annotation under both prefixes.
        let doubled = |name: &str| name.strip_prefix(OLD_PREFIX).is_some_and(|name| self.all.contains_key(name));
        if let Some(name) = names.find(|name| is_foreign(name) && !doubled(name)) {
            let what = format!("ignored because of its prefix; use {prefix}/");
            self.report(Finding::note, Reason::AnnotationUnknown, &config::text::sanitize(name, SHOWN_MAX), &what);
        }
    }
}

/// Returns the warning for the annotation `key`, which has no effect without `prerequisite`.
pub(crate) fn lacks_prerequisite(key: &str, prerequisite: &str) -> Finding {
    let message = format!("ignored: requires {prerequisite}");
    Finding::warning(Reason::AnnotationIgnored, annotation_field(key), message).with_cause(Cause::LacksPrerequisite)
}

pub(super) fn is_foreign(name: &str) -> bool {
    FOREIGN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || name.strip_prefix(OLD_PREFIX).and_then(entry).is_some()
}

fn controls_access(name: &str) -> bool {
    let prefixes = ["auth-", "whitelist", "allowlist", "denylist", "blocklist", "blacklist", "satisfy"];
    prefixes.iter().any(|prefix| name.starts_with(prefix)) || name.contains("source-range")
}
