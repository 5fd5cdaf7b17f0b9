//! Whatever faults an object has, an edit that adds none is admitted and a new invalid value is denied.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::{Value, json};

use super::{ALLOW, ingress, own, send};

/// A field: its name, a valid and an invalid value with `#` for a number, and its maximum number of values.
type Field = (&'static str, &'static str, &'static str, usize);

const MANY: usize = usize::MAX;
/// The fields whose invalid values hide the faults of others.
const HIDING: [&str; 3] = ["hosts", "enable-cors", "url"];

/// Host 0 has the paths of field 1, and host 1 those of field 2. An invalid path is invalid as a literal and as a
/// regex.
const INGRESS: [Field; 14] = [
    ("hosts", "h#.test", "h#-0123456789012345678901234567890123456789012345678901234567890123.test", MANY),
    ("paths", "/p#", "/p#?(", MANY),
    ("paths", "/q#", "/q#?(", MANY),
    ("tls", "t#.test", "t#-0123456789012345678901234567890123456789012345678901234567890123.test", MANY),
    (ALLOW, "10.#.0.0/16", "10.#.0.0/33", MANY),
    ("denylist-source-range", "172.16.#.0/24", "172.16.#.0/33", MANY),
    ("server-alias", "a#.test", "~a#", MANY),
    ("proxy-next-upstream", "error", "typo#", MANY),
    ("proxy-body-size", "#m", "#mb", 1),
    ("proxy-read-timeout", "1#", "#s", 1),
    ("use-regex", "true", "true", 1),
    ("rewrite-target", "/r#", "/$typo#", 1),
    ("enable-cors", "true", "yes#", 1),
    ("cors-allow-origin", "https://o#.test", "o#.test", MANY),
];

const FLEET: [Field; 5] = [
    ("blockedSourceRanges", "10.#.0.0/16", "10.#.0.0/33", MANY),
    ("url", "http://a.test/#", "http://a.test/$url#", 1),
    ("signinURL", "http://b.test/#", "http://b.test/$signin#", 1),
    ("extraPorts", r#"{"port":100#,"protocol":"TCP"}"#, r#"{"port":0,"containerPort":1#,"protocol":"TCP"}"#, MANY),
    ("addresses", "192.0.#.0/24", "192.0.#.0/33", MANY),
];

/// The number and validity of each value, by field.
type Values = Vec<Vec<(usize, bool)>>;

fn texts(fields: &[Field], values: &Values, at: usize) -> Vec<String> {
    let (_, valid, invalid, _) = fields[at];
    values[at]
        .iter()
        .map(|(n, is_valid)| if *is_valid { valid } else { invalid }.replace('#', &n.to_string()))
        .collect()
}

fn to_ingress(values: &Values) -> Value {
    let texts = |at| texts(&INGRESS, values, at);
    let mut object = ingress(&[("enable-cors", "true")], &["/"]);
    for (at, (name, ..)) in INGRESS.iter().enumerate().skip(4).filter(|(at, _)| !values[*at].is_empty()) {
        let text = texts(at).join(if *name == "proxy-next-upstream" { " " } else { ", " });
        object["metadata"]["annotations"][format!("nginx.ingress.kubernetes.io/{name}")] = text.into();
    }
    for (host, (n, _)) in texts(0).into_iter().zip(&values[0]) {
        let paths = if *n < 2 { texts(1 + n) } else { Vec::new() };
        let paths: Vec<_> = paths.iter().map(String::as_str).chain(["/"]).collect();
        let rule = json!({ "host": host, "http": ingress(&[], &paths)["spec"]["rules"][0]["http"] });
        object["spec"]["rules"].as_array_mut().unwrap().push(rule);
    }
    object["spec"]["tls"] = json!([{ "hosts": texts(3) }]);
    object
}

fn to_fleet(kind: &str, values: &Values) -> Value {
    let texts = |at| texts(&FLEET, values, at);
    let url = texts(1).pop().unwrap_or_else(|| "http://a.test/".to_owned());
    let global_auth = json!({ "url": url, "signinURL": texts(2).pop() });
    let mut spec = json!({ "settings": { "blockedSourceRanges": texts(0), "globalAuth": global_auth } });
    match kind {
        "ProxyFleet" => {
            spec["extraPorts"] = texts(3).iter().map(|port| serde_json::from_str::<Value>(port).unwrap()).collect();
        }
        _ => spec["limits"] = json!({ "addresses": texts(4) }),
    }
    own(kind, spec)
}

#[derive(Clone, Copy, Debug)]
enum Edit {
    AddValid,
    Remove,
    MoveToFront,
    Repair,
}

/// The validity of the initial values by field, edits with their field and position, and the place of an invalid value.
type Case = (Vec<Vec<bool>>, Vec<(Edit, Index, Index)>, (Index, Index));

fn case(fields: usize) -> impl Strategy<Value = Case> {
    let edit = proptest::sample::select(&[Edit::AddValid, Edit::Remove, Edit::MoveToFront, Edit::Repair][..]);
    (vec(vec(any::<bool>(), 0..4), fields), vec((edit, any::<Index>(), any::<Index>()), 1..8), any::<(Index, Index)>())
}

fn check(fields: &[Field], to_object: impl Fn(&Values) -> Value, (initial, edits, (field, position)): Case) {
    let numbered = |(valid, field): (Vec<bool>, &Field)| valid.into_iter().enumerate().take(field.3).collect();
    let mut values: Values = initial.into_iter().zip(fields).map(numbered).collect();
    let first = to_object(&values);
    for (step, (edit, field, position)) in edits.into_iter().enumerate() {
        let (previous, field) = (to_object(&values), field.index(fields.len()));
        let list = &mut values[field];
        let at = position.index(list.len().max(1));
        match edit {
            Edit::AddValid if list.len() < fields[field].3 => list.insert(at, (10 + step, true)),
            _ if list.is_empty() => {}
            Edit::Remove => drop(list.remove(at)),
            Edit::MoveToFront => list[..=at].rotate_right(1),
            Edit::AddValid | Edit::Repair => list[at].1 = true,
        }
        let new = to_object(&values);
        for old in [&previous, &first] {
            assert_eq!(send("UPDATE", &new, old).faults, [""; 0], "\n{old}\n{new}");
        }
    }

    let hiding = values.iter_mut().zip(fields).filter(|(_, field)| HIDING.contains(&field.0));
    hiding.flat_map(|(list, _)| list).for_each(|(_, is_valid)| *is_valid = true);
    let (previous, field) = (to_object(&values), field.index(fields.len()));
    let list = &mut values[field];
    list.truncate(fields[field].3 - 1);
    list.insert(position.index(list.len() + 1), (199, false));
    let new = to_object(&values);
    // The field may be unused, or have no invalid value.
    if new.to_string().contains("199") {
        for old in [&previous, &first] {
            let faults = send("UPDATE", &new, old).faults;
            assert!(matches!(&faults[..], [fault] if fault.contains("199")), "{faults:?}\n{old}\n{new}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: testkit::scaled(64, 4096), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn only_a_new_invalid_value_of_an_ingress_is_denied(case in case(INGRESS.len())) {
        check(&INGRESS, to_ingress, case);
    }

    #[test]
    fn only_a_new_invalid_value_of_a_fleet_is_denied(case in case(FLEET.len()), is_template: bool) {
        check(&FLEET, |values| to_fleet(if is_template { "ProxyFleetTemplate" } else { "ProxyFleet" }, values), case);
    }
}

#[test]
fn a_fault_that_moves_to_another_field_is_not_new() {
    // A path with a trailing slash counts twice.
    let many: Vec<String> = (0..2_502).map(|number| format!("/{number}/")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    let mut undecodable = ingress(&[(ALLOW, "x")], &["/"]);
    undecodable["spec"]["tls"] = json!([{ "secretName": "Not valid" }]);
    for (old, new) in [
        (
            ingress(&[("use-regex", "true")], &["/(a"]),
            ingress(&[("use-regex", "true"), ("rewrite-target", "/")], &["/(a"]),
        ),
        (ingress(&[("whitelist-source-range", "x")], &["/"]), ingress(&[(ALLOW, "x")], &["/"])),
        (ingress(&[("auth-signin", "http://a.test/")], &["/"]), ingress(&[("auth-signin", "http://b.test/")], &["/"])),
        (ingress(&[], &many), ingress(&[], &many[1..])),
        (undecodable, ingress(&[(ALLOW, "x")], &["/"])),
    ] {
        let response = send("UPDATE", &new, &old);
        assert!(response.faults.is_empty() && response.warnings.len() == 1, "{response:?}");
    }
}

#[test]
fn an_unrelated_fault_does_not_excuse_an_update_that_breaks_a_value() {
    let typo = ("proxy-read-timeout", "60s");
    let basic = [typo, ("auth-type", "basic"), ("auth-secret", "users")];
    for (old, new, expected) in [
        (ingress(&[typo], &["/(a"]), ingress(&[typo, ("use-regex", "true")], &["/(a"]), "use a valid regex"),
        (ingress(&basic, &["/"]), ingress(&basic[..2], &["/"]), "set auth-secret"),
        (ingress(&[typo], &["/"]), ingress(&[typo, ("proxy-connect-timeout", "60s")], &["/"]), "proxy-connect-timeout"),
        (ingress(&[typo, (ALLOW, "::1")], &["/"]), ingress(&[typo, (ALLOW, "::1 ::2")], &["/"]), "not a valid CIDR"),
    ] {
        let faults = send("UPDATE", &new, &old).faults;
        assert!(matches!(&faults[..], [fault] if fault.contains(expected)), "{expected}: {faults:?}");
    }
}
