//! An update is denied if its own content would get a served Ingress rejected.

use serde_json::{Value, json};
use translate::webhook::{Classes, review};

use super::{engine, ingress, request, with_class};

const SNIPPET: (&str, &str) = ("configuration-snippet", "more_set_headers \"X-Key: hunter2\";");

fn faults(settings: &Value, old: &Value, new: &Value) -> Vec<String> {
    let engine = engine(settings, &[]);
    let operation = if old.is_null() { "CREATE" } else { "UPDATE" };
    let (mut response, references) = review(&Classes::of(engine.cluster()), &request(operation, new, old)).unwrap();
    if let Some(references) = references {
        response.complete(references.look_up(&engine).unwrap());
    }
    response.faults
}

#[test]
fn an_edit_that_the_fleet_would_reject_is_denied_unless_the_fleet_allows_it() {
    let global_auth = json!({ "globalAuth": { "url": "https://sso.example.com/" } });
    for (annotation, rejecting, allowing) in [
        (SNIPPET, json!({}), json!({ "tenancy": { "ignoreSnippets": ["shop"] } })),
        (("auth-url", "http://10.1.2.3/"), json!({}), json!({ "tenancy": { "subrequestTargets": ["10.0.0.0/8"] } })),
        (("ssl-passthrough", "true"), global_auth, json!({})),
    ] {
        let (old, new) = (ingress(&[], &["/"]), ingress(&[annotation], &["/"]));
        let denied = faults(&rejecting, &old, &new);
        let expected = format!("annotation {}: the Ingress would no longer be served: ", annotation.0);
        assert!(matches!(&denied[..], [fault] if fault.starts_with(&expected)), "{denied:?}");
        assert!(!denied[0].contains("hunter2"), "{denied:?}");
        assert_eq!(faults(&allowing, &old, &new), [""; 0]);
    }
}

#[test]
fn a_change_of_class_and_an_ingress_that_was_not_served_are_allowed() {
    let (plain, with_snippet) = (ingress(&[], &["/"]), ingress(&[SNIPPET], &["/"]));
    for (old, new) in [
        (Value::Null, with_snippet.clone()),
        (with_class(with_snippet.clone(), "theirs"), with_snippet.clone()),
        (with_class(plain.clone(), "theirs"), with_snippet.clone()),
        (plain, with_class(with_snippet.clone(), "theirs")),
        (with_snippet, ingress(&[SNIPPET, ("server-snippet", "a;")], &["/", "/new"])),
    ] {
        assert_eq!(faults(&json!({}), &old, &new), [""; 0], "{old} to {new}");
    }
}

#[test]
fn what_another_object_can_fix_is_allowed_and_hides_no_snippet() {
    let required =
        json!({ "tenancy": { "requiredPolicies": [{ "domain": "shop.test", "policy": "platform/staff" }] } });
    let plain = ingress(&[], &["/"]);
    for annotations in [
        &[("auth-type", "basic"), ("auth-secret", "missing")][..],
        &[("auth-url", "http://login.sso.svc/"), ("auth-proxy-set-headers", "missing")],
        &[("auth-url", "https://sso.example.com/"), ("auth-proxy-set-headers", "missing")],
        &[("auth-tls-secret", "pki/ca"), ("custom-headers", "missing")],
        &[("backend-protocol", "HTTPS"), ("proxy-ssl-secret", "missing")],
    ] {
        let referring = ingress(annotations, &["/"]);
        assert_eq!(faults(&required, &plain, &referring), [""; 0], "{annotations:?}");
        let with_snippet = ingress(&[annotations, &[SNIPPET]].concat(), &["/"]);
        assert_eq!(faults(&required, &referring, &with_snippet).len(), 1, "{annotations:?}");
    }
}
