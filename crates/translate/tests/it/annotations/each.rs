//! Each annotation behaves as its row in the table specifies.

use serde_json::json;
use translate::annotations::{Entry, OnInvalid, Treatment, entries};
use translate::{Reason, Served};

use super::fixture::{Annotations, Fixture, Outcome, loaded};
use super::values::{BAD_FOR_ALL, almost, context, good, set};

/// Annotations that affect the whole host or the route of another Ingress.
const SHARED: [&str; 6] =
    ["rewrite-target", "use-regex", "server-alias", "ssl-passthrough", "auth-tls-secret", "canary"];

fn supported() -> impl Iterator<Item = (&'static Entry, OnInvalid)> {
    entries().filter_map(|entry| match entry.treatment {
        Treatment::Supported(on_invalid) => Some((entry, on_invalid)),
        _ => None,
    })
}

fn one(name: &str, value: &str) -> Annotations {
    [(name.to_owned(), value.to_owned())].into()
}

fn assert_others_untouched(annotations: &Annotations, outcome: &Outcome, plain: &Outcome) {
    assert_eq!(outcome.named("victim"), plain.named("victim"), "{annotations:?} reaches another namespace");
    if !SHARED.iter().any(|name| annotations.contains_key(*name)) {
        assert_eq!(outcome.named("neighbor"), plain.named("neighbor"), "{annotations:?} reaches its neighbor");
    }
}

#[test]
fn a_good_value_changes_the_configuration_of_its_ingress_alone() {
    let tenancy =
        json!({"unverifiedBackends": ["tenant"], "allowedResponseHeaders": ["X-Team"], "globalAuthOptOut": ["tenant"]});
    for (entry, _) in supported() {
        let mut fixture = match entry.name {
            "enable-global-auth" => {
                Fixture::new(&json!({"tenancy": tenancy, "globalAuth": {"url": "http://sso.example.com/"}}))
            }
            _ => Fixture::permissive(),
        };
        let annotations = set(entry, good(entry));
        let (plain, without, with) =
            (fixture.with(&Annotations::new()), fixture.with(&context(entry)), fixture.with(&annotations));
        assert_eq!(with.draft.served, Served::Full, "{annotations:?}: {:?}", with.draft.findings);
        with.config.resources.values().for_each(|resource| drop(loaded(resource)));
        assert_eq!(with.config == without.config, good(entry) == entry.default, "{annotations:?} has no effect");
        assert_others_untouched(&annotations, &with, &plain);
    }
}

#[test]
fn line_endings_and_no_break_spaces_around_values_and_list_entries_are_ignored() {
    let mut fixture = Fixture::permissive();
    for (entry, _) in supported() {
        let separator = match entry.class.unwrap().name {
            "BOOL" | "INT" => continue,
            "CIDR" | "HDRS" | "CODES" | "HOSTS" | "ORIGINS" | "TIMES" | "LIST" => ",",
            "WORDS" | "VERSIONS" => " ",
            _ => "",
        };
        // A list of CORS names is sent as it is written, so both forms have one space after each comma.
        let entries = if separator.is_empty() { vec![good(entry)] } else { vec![good(entry); 2] };
        let plain = fixture.with(&set(entry, &entries.join(&format!("{separator} "))));
        for space in ["\r\n", "\u{a0}"] {
            let value = format!("{space}{}{space}", entries.join(&format!("{separator}{space}")));
            let outcome = fixture.with(&set(entry, &value));
            assert_eq!(outcome.config, plain.config, "{}: {value:?}", entry.name);
            assert_eq!(outcome.draft.served, Served::Full, "{}: {value:?}", entry.name);
        }
    }
}

#[test]
fn documented_defaults_are_correct() {
    let mut fixture = Fixture::permissive();
    for (entry, _) in supported().filter(|(entry, _)| !entry.default.is_empty()) {
        let (without, with) = (fixture.with(&context(entry)), fixture.with(&set(entry, entry.default)));
        assert_eq!(with.config, without.config, "{}: {:?} is not its default", entry.name, entry.default);
    }
}

#[test]
fn an_invalid_value_is_reported_once_and_handled_as_documented() {
    let mut fixture = Fixture::permissive();
    let plain = fixture.with(&Annotations::new());
    let mut tried = 0;
    for (entry, on_invalid) in supported() {
        let without = fixture.with(&context(entry));
        let empty = ["", " \n"].iter().filter(|_| on_invalid == OnInvalid::Guard);
        for value in almost(entry).iter().chain(&BAD_FOR_ALL).chain(empty) {
            let annotations = set(entry, value);
            let outcome = fixture.with(&annotations);
            let mut warnings = outcome.warnings();
            warnings.retain(|finding| finding.field.ends_with(&format!("/{}]", entry.name)));
            let [finding] = warnings[..] else { panic!("{annotations:?}: not one warning but {warnings:?}") };
            assert_names_annotation_and_value_once(&finding.to_string(), entry, value);
            let refuses = matches!(on_invalid, OnInvalid::Refuse | OnInvalid::Guard);
            assert_eq!(
                (outcome.is_disabled(), finding.reason == Reason::Rejected),
                (refuses, refuses),
                "{annotations:?}"
            );
            if on_invalid == OnInvalid::Default {
                assert_eq!(outcome.config, without.config, "{annotations:?} is not as the default");
            }
            assert_others_untouched(&annotations, &outcome, &plain);
            tried += 1;
        }
    }
    eprintln!("{tried} bad values of {} annotations", supported().count());
}

#[test]
fn a_bad_origin_allows_nothing_and_leaves_the_valid_ones() {
    let mut fixture = Fixture::permissive();
    let entry = translate::annotations::entry("cors-allow-origin").unwrap();
    let plain = fixture.with(&Annotations::new());
    let valid = fixture.with(&set(entry, "https://a.test"));
    for value in
        almost(entry).iter().chain(&["https:// *", "*, b", "https://shop.co m", "https://*.shop\t.test", "not null"])
    {
        let alone = if value.starts_with("https://a.test,") { &valid } else { &plain };
        assert_eq!(fixture.with(&set(entry, value)).config, alone.config, "{value}");
        if !value.starts_with("https://a.test,") {
            assert_eq!(fixture.with(&set(entry, &format!("{value}, https://a.test"))).config, valid.config, "{value}");
        }
    }
}

#[test]
fn a_missing_prerequisite_is_reported_and_auth_fails_closed() {
    let mut fixture = Fixture::permissive();
    for (entry, _) in supported().filter(|(entry, _)| !entry.needs.is_empty()) {
        let outcome = fixture.with(&one(entry.name, entry.class.unwrap().example));
        assert!(
            outcome.warnings().iter().any(|finding| finding.message.to_string().contains(entry.needs)),
            "{}",
            entry.name
        );
        assert_eq!(outcome.is_disabled(), entry.name.starts_with("auth-"), "{}", entry.name);
    }
}

#[test]
fn unsupported_annotations_are_reported_without_their_values() {
    for lenient in [false, true] {
        let mut fixture =
            Fixture::new(&json!({"tenancy": {"ignoreSnippets": [if lenient { "tenant" } else { "other" }]}}));
        let plain = fixture.with(&Annotations::new());
        for entry in entries().filter(|entry| entry.class.is_none()) {
            let outcome = fixture.with(&one(entry.name, "hunter2"));
            let refuses = entry.treatment == Treatment::Refused || (entry.treatment == Treatment::Snippet && !lenient);
            assert_eq!((outcome.is_disabled(), outcome.config != plain.config), (refuses, refuses), "{}", entry.name);
            assert_eq!(outcome.warnings().is_empty(), entry.treatment == Treatment::Harmless, "{}", entry.name);
            assert!(
                outcome.draft.findings.iter().any(|finding| finding.message.to_string().contains(entry.meaning)),
                "{}",
                entry.name
            );
            assert!(
                !format!("{:?}{:?}", outcome.draft, outcome.config).contains("hunter2"),
                "{} is repeated",
                entry.name
            );
            assert_eq!(fixture.with(&one(entry.name, "false")).config, plain.config, "{} is switched off", entry.name);
        }
    }
}

#[test]
fn misspelled_access_control_fails_closed_and_other_typos_warn() {
    let mut fixture = Fixture::permissive();
    for (entry, _) in supported().filter(|(_, on_invalid)| *on_invalid == OnInvalid::Guard) {
        let name = entry.name;
        let dropped = (0..name.len()).map(|at| format!("{}{}", &name[..at], &name[at + 1..]));
        for typo in dropped.chain([format!("{name}s"), name.to_uppercase(), name.replace('-', "_")]) {
            assert!(fixture.with(&one(&typo, good(entry))).is_disabled(), "{typo} is served without protection");
        }
    }
    for (name, hint) in
        [("proxy-buffers-size", "proxy-buffer-size?"), ("enable-websockets", "WebSocket"), ("hsts", "annotations.md")]
    {
        let outcome = fixture.with(&one(name, "true"));
        assert!(
            !outcome.is_disabled() && outcome.warnings()[0].message.to_string().contains(hint),
            "{name}: {:?}",
            outcome.draft
        );
    }
}

#[test]
fn credentials_in_a_bad_url_are_not_repeated() {
    let mut fixture = Fixture::permissive();
    for url in
        ["https://ops:hunter2@a.test/", "https://a.test/?token=hunter2;", "https://a.test/?mail=a@b&token=hunter2;"]
    {
        let outcome = fixture.with(&one("auth-url", url));
        assert!(
            outcome.is_disabled() && !format!("{:?}{:?}", outcome.draft, outcome.config).contains("hunter2"),
            "{url}"
        );
    }
}

/// Asserts that `message` has the name once, the value or its offending part once, and the expected format.
fn assert_names_annotation_and_value_once(message: &str, entry: &Entry, value: &str) {
    let class = entry.class.unwrap();
    let rest = message.strip_prefix(&format!("annotation {}: \"", entry.name)).expect(message);
    let (quoted, rest) = rest.split_once("\" is ").expect(message);
    let quoted = quoted.trim_end_matches('…');
    let first_line = format!("{:?}", value.split_inclusive('\n').next().unwrap_or_default());
    let is_part = rest.starts_with("not a ") && !quoted.is_empty() && first_line.contains(quoted);
    assert!(is_part || first_line == format!("\"{quoted}\""), "{value:?} is not in {message:?}");
    let format = format!("; expected {}, for example {:?}", class.allowed, class.example);
    assert!(rest.contains(&format) || rest.starts_with("not a valid CIDR;"), "no format in {message:?}");
    let rest = rest.replace(&format, "");
    let repeats = rest.contains(entry.name) || rest.contains('"') || (quoted.len() > 2 && rest.contains(quoted));
    assert!(!repeats, "the name or value is repeated in {message:?}");
}

#[test]
fn every_finding_names_its_annotation_once() {
    let mut fixture = Fixture::permissive();
    for entry in entries() {
        for finding in fixture.with(&one(entry.name, "missing")).draft.findings {
            if finding.field.ends_with(&format!("/{}]", entry.name)) {
                assert_eq!(finding.to_string().matches(entry.name).count(), 1, "{finding}");
            }
        }
    }
}

#[test]
fn an_invalid_allow_list_reports_the_entry_and_the_consequence() {
    let outcome = Fixture::permissive().with(&one("whitelist-source-range", "192.0.2.0/24, 10.0.0.0/33"));
    assert_eq!(
        outcome.warnings().iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            r#"annotation whitelist-source-range: "10.0.0.0/33" is not a valid CIDR; the Ingress returns 503 until this is fixed"#
        ]
    );
}
