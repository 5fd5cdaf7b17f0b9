//! Each annotation behaves as its row in the table specifies.

use serde_json::json;
use translate::annotations::{Entry, OnBad, Treatment, entries};
use translate::{Served, reasons};

use crate::scene::{Annotations, Outcome, Scene, loaded};
use crate::values::{BAD_FOR_ALL, almost, context, good, set};

/// Annotations that affect the whole host or the route of another Ingress.
const SHARED: [&str; 6] =
    ["rewrite-target", "use-regex", "server-alias", "ssl-passthrough", "auth-tls-secret", "canary"];

fn honoured() -> impl Iterator<Item = (&'static Entry, OnBad)> {
    entries().filter_map(|entry| match entry.treatment {
        Treatment::Honoured(on_bad) => Some((entry, on_bad)),
        _ => None,
    })
}

fn one(name: &str, value: &str) -> Annotations {
    [(name.to_owned(), value.to_owned())].into()
}

fn assert_others_untouched(annotations: &Annotations, outcome: &Outcome, plain: &Outcome) {
    assert_eq!(outcome.named("victim"), plain.named("victim"), "{annotations:?} reaches another namespace");
    if !SHARED.iter().any(|name| annotations.contains_key(*name)) {
        assert_eq!(outcome.named("neighbour"), plain.named("neighbour"), "{annotations:?} reaches its neighbour");
    }
}

#[test]
fn a_good_value_changes_the_configuration_of_its_ingress_alone() {
    let tenancy =
        json!({"unverifiedBackends": ["tenant"], "allowedResponseHeaders": ["X-Team"], "globalAuthOptOut": ["tenant"]});
    for (entry, _) in honoured() {
        let mut scene = match entry.name {
            "enable-global-auth" => {
                Scene::new(&json!({"tenancy": tenancy, "globalAuth": {"url": "http://sso.example.com/"}}))
            }
            _ => Scene::generous(),
        };
        let annotations = set(entry, good(entry));
        let (plain, without, with) =
            (scene.with(&Annotations::new()), scene.with(&context(entry)), scene.with(&annotations));
        assert_eq!(with.draft.served, Served::Full, "{annotations:?}: {:?}", with.draft.findings);
        with.config.resources.values().for_each(|resource| drop(loaded(resource)));
        assert_eq!(with.config == without.config, good(entry) == entry.default, "{annotations:?} has no effect");
        assert_others_untouched(&annotations, &with, &plain);
    }
}

#[test]
fn the_default_of_the_table_is_what_holds_without_the_annotation() {
    let mut scene = Scene::generous();
    for (entry, _) in honoured().filter(|(entry, _)| !entry.default.is_empty()) {
        let (without, with) = (scene.with(&context(entry)), scene.with(&set(entry, entry.default)));
        assert_eq!(with.config, without.config, "{}: {:?} is not its default", entry.name, entry.default);
    }
}

#[test]
fn a_bad_value_is_named_once_with_the_way_out_and_leads_to_what_the_table_says() {
    let mut scene = Scene::generous();
    let plain = scene.with(&Annotations::new());
    let mut tried = 0;
    for (entry, on_bad) in honoured() {
        let without = scene.with(&context(entry));
        let empty = ["", " \n"].iter().filter(|_| on_bad == OnBad::Guard);
        for value in almost(entry).iter().chain(&BAD_FOR_ALL).chain(empty) {
            let annotations = set(entry, value);
            let outcome = scene.with(&annotations);
            let mut warnings = outcome.warnings();
            warnings.retain(|finding| finding.field.ends_with(&format!("/{}]", entry.name)));
            let [finding] = warnings[..] else { panic!("{annotations:?}: not one warning but {warnings:?}") };
            assert_names_annotation_and_value_once(&finding.to_string(), entry, value);
            let refuses = matches!(on_bad, OnBad::Refuse | OnBad::Guard);
            assert_eq!(
                (outcome.is_disabled(), finding.reason == reasons::REJECTED),
                (refuses, refuses),
                "{annotations:?}"
            );
            if on_bad == OnBad::Default {
                assert_eq!(outcome.config, without.config, "{annotations:?} is not as the default");
            }
            assert_others_untouched(&annotations, &outcome, &plain);
            tried += 1;
        }
    }
    eprintln!("{tried} bad values of {} annotations", honoured().count());
}

#[test]
fn a_bad_origin_switches_cors_off_and_does_not_open_it() {
    let mut scene = Scene::generous();
    let entry = translate::annotations::entry("cors-allow-origin").unwrap();
    let plain = scene.with(&Annotations::new());
    for value in almost(entry) {
        assert_eq!(scene.with(&set(entry, value)).config, plain.config, "{value}");
    }
}

#[test]
fn without_what_it_needs_an_annotation_is_named_and_access_control_refuses() {
    let mut scene = Scene::generous();
    for (entry, _) in honoured().filter(|(entry, _)| !entry.needs.is_empty()) {
        let outcome = scene.with(&one(entry.name, entry.class.unwrap().example));
        assert!(outcome.warnings().iter().any(|finding| finding.message.contains(entry.needs)), "{}", entry.name);
        assert_eq!(outcome.is_disabled(), entry.name.starts_with("auth-"), "{}", entry.name);
    }
}

#[test]
fn what_is_not_honoured_is_said_and_its_value_is_never_repeated() {
    for lenient in [false, true] {
        let mut scene = Scene::new(&json!({"tenancy": {"ignoreSnippets": [if lenient { "tenant" } else { "other" }]}}));
        let plain = scene.with(&Annotations::new());
        for entry in entries().filter(|entry| entry.class.is_none()) {
            let outcome = scene.with(&one(entry.name, "hunter2"));
            let refuses = entry.treatment == Treatment::Refused || (entry.treatment == Treatment::Snippet && !lenient);
            assert_eq!((outcome.is_disabled(), outcome.config != plain.config), (refuses, refuses), "{}", entry.name);
            assert_eq!(outcome.warnings().is_empty(), entry.treatment == Treatment::Harmless, "{}", entry.name);
            assert!(
                outcome.draft.findings.iter().any(|finding| finding.message.contains(entry.meaning)),
                "{}",
                entry.name
            );
            assert!(
                !format!("{:?}{:?}", outcome.draft, outcome.config).contains("hunter2"),
                "{} is repeated",
                entry.name
            );
            assert_eq!(scene.with(&one(entry.name, "false")).config, plain.config, "{} is switched off", entry.name);
        }
    }
}

#[test]
fn a_slip_in_a_name_of_access_control_refuses_and_any_other_is_named() {
    let mut scene = Scene::generous();
    for (entry, _) in honoured().filter(|(_, on_bad)| *on_bad == OnBad::Guard) {
        let name = entry.name;
        let dropped = (0..name.len()).map(|at| format!("{}{}", &name[..at], &name[at + 1..]));
        for slip in dropped.chain([format!("{name}s"), name.to_uppercase(), name.replace('-', "_")]) {
            assert!(scene.with(&one(&slip, good(entry))).is_disabled(), "{slip} is served without protection");
        }
    }
    for (name, hint) in
        [("proxy-buffers-size", "proxy-buffer-size?"), ("enable-websockets", "WebSocket"), ("hsts", "annotations.md")]
    {
        let outcome = scene.with(&one(name, "true"));
        assert!(!outcome.is_disabled() && outcome.warnings()[0].message.contains(hint), "{name}: {:?}", outcome.draft);
    }
}

#[test]
fn credentials_in_a_bad_url_are_not_repeated() {
    let mut scene = Scene::generous();
    for url in
        ["https://ops:hunter2@a.test/", "https://a.test/?token=hunter2;", "https://a.test/?mail=a@b&token=hunter2;"]
    {
        let outcome = scene.with(&one("auth-url", url));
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
    let mut scene = Scene::generous();
    for entry in entries() {
        for finding in scene.with(&one(entry.name, "missing")).draft.findings {
            if finding.field.ends_with(&format!("/{}]", entry.name)) {
                assert_eq!(finding.to_string().matches(entry.name).count(), 1, "{finding}");
            }
        }
    }
}

#[test]
fn an_invalid_allow_list_reports_the_entry_and_the_consequence() {
    let outcome = Scene::generous().with(&one("whitelist-source-range", "192.0.2.0/24, 10.0.0.0/33"));
    assert_eq!(
        outcome.warnings().iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            r#"annotation whitelist-source-range: "10.0.0.0/33" is not a valid CIDR; the Ingress returns 503 until this is fixed"#
        ]
    );
}
