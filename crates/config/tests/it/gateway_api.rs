//! Tests the encoding and validation of the fields that Gateway API objects use.

use config::{
    Body, Claims, Domain, FragmentName, Kind, Name, PathMatch, RouteAction, State, check_claims, check_route,
};
use serde_json::{Value, json};

fn domain(text: &str) -> Domain {
    text.parse().expect("a domain")
}

#[test]
fn a_hostname_must_be_narrower_than_its_host() {
    let chain = ["a.x.io", "*.x.io", "**.x.io", "**.io", "*"];
    let is_valid = |host, hostname| {
        let (host, hostname) = (domain(host), Some(domain(hostname)));
        check_claims(&Claims {
            listeners: Vec::new(),
            host,
            hostname,
            exclusive: false,
            trusted: Vec::new(),
            closes_namespace: false,
            grpc: false,
            matches: Vec::new(),
        })
        .is_ok()
    };
    for (i, host) in chain.into_iter().enumerate() {
        for (j, hostname) in chain.into_iter().enumerate() {
            assert_eq!(is_valid(host, hostname), j < i, "{hostname} under {host}");
        }
    }
    for (host, hostname) in [("*.x.io", "b.a.x.io"), ("*.io", "*.x.io"), ("**.x.io", "x.io"), ("**.x.io", "*.y.io")] {
        assert!(!is_valid(host, hostname), "{hostname} under {host}");
    }
}

#[test]
fn a_variant_is_a_fifth_part_of_a_fragment_name() {
    let source = config::ObjectRef { kind: "HTTPRoute".into(), namespace: "demo".into(), name: "shop".into() };
    for (variant, text) in [("", "HTTPRoute/demo/shop/a.io"), ("1", "HTTPRoute/demo/shop/a.io/1")] {
        let name = FragmentName { source: source.clone(), domain: domain("a.io"), variant: variant.into() };
        assert_eq!((name.to_name().as_str(), FragmentName::from_name(&name.to_name()).ok()), (text, Some(name)));
    }
}

fn route(options: &Value) -> Value {
    json!({"action": {"forward": {"shares": [{"status": {"status": 500, "weight": 1}}], "options": options}}})
}

#[test]
fn forwarding_options_keep_their_encoding() {
    let wanted = route(&json!({
        "retry": {"onError": true, "onTimeout": true, "sameMember": true, "backoffMs": 1, "replayBytes": 2},
        "balancing": {"cookie": {"name": "s", "path": "/", "inHeader": true, "absoluteTimeout": 3}},
        "mirrors": [{"pool": "demo/web/80/h2", "fraction": [1, 2]}],
        "shareChanges": [{"path": {"prefix": "/a"}, "host": "a.io", "responseHeaders": {"remove": ["a"]}}],
    }));
    let route: RouteAction = serde_json::from_value(wanted.clone()).expect("a route");
    assert_eq!(check_route(&PathMatch::Prefix("/".into()), &route), Ok(()));
    assert_eq!(serde_json::to_value(route).expect("JSON"), wanted);
}

#[test]
fn invalid_forwarding_options_are_named() {
    let mirror = |fraction: [u32; 2]| json!({"pool": "demo/web/80/h2", "fraction": fraction});
    let retry = |field: &str, value: u64| json!({"retry": {"onError": true, "onTimeout": true, field: value}});
    for (options, field) in [
        (json!({"shareChanges": [{}, {}]}), "shareChanges: 2 for 1"),
        (json!({"shareChanges": [{"path": {"prefix": "/a"}}]}), "shareChanges[0].path.prefix"),
        (json!({"shareChanges": [{"host": "a b"}]}), "shareChanges[0].host"),
        (json!({"shareChanges": [{"requestHeaders": {"remove": ["host"]}}]}), "shareChanges[0].requestHeaders"),
        (json!({"shareChanges": [{"responseHeaders": {"set": [["a", "\n"]]}}]}), "shareChanges[0].responseHeaders"),
        (json!({"mirrors": [mirror([0, 0])]}), "fraction"),
        (json!({"mirrors": [mirror([2, 1])]}), "fraction"),
        (json!({"mirrors": vec![mirror([1, 1]); 65]}), "mirrors: 65"),
        (retry("backoffMs", u64::MAX), "backoffMs"),
        (retry("replayBytes", 2 << 20), "replayBytes"),
        (json!({"balancing": {"cookie": {"name": "host", "path": "/", "inHeader": true}}}), "cookie.name"),
    ] {
        let route = serde_json::from_value(route(&options)).expect("a route");
        let why = check_route(&PathMatch::Exact("/".into()), &route).expect_err(field);
        assert!(why.contains(field), "{why}");
    }
}

#[test]
fn invalid_authorization_and_subject_alt_names_are_not_live() {
    let name = config::PoolName { namespace: "demo".into(), service: "web".into(), port: 80, variant: String::new() };
    let policy = config::PolicyName { namespace: "demo".into(), name: "p".into(), variant: String::new() }.to_name();
    let auth = |pool: Value, settings: Value| -> (Kind, Name, Value) {
        (Kind::Policy, policy.clone(), json!({"external": {"pool": pool, "target": ["target"], "extAuthz": settings}}))
    };
    let pool = |san: Value, insecure: bool| {
        let tls = json!({"serverName": "a.io", "subjectAltNames": [san], "insecureSkipVerify": insecure});
        (Kind::Pool, name.to_name(), json!({"members": {"set": "demo/web:80/tcp"}, "tls": tls}))
    };
    for ((kind, name, body), field) in [
        (auth(json!(name), json!({"grpc": true, "allowedHeaders": ["a"], "bodyBytes": 1})), None),
        (auth(Value::Null, json!({})), Some("pool")),
        (auth(json!(name), json!({"allowedHeaders": ["A"]})), Some("allowedHeaders")),
        (auth(json!(name), json!({"bodyBytes": 2 << 20})), Some("bodyBytes")),
        (pool(json!({"dns": "*.a.io"}), false), None),
        (pool(json!({"uri": "spiffe://a/b"}), false), None),
        (pool(json!({"dns": "a b"}), false), Some("subjectAltNames[0]")),
        (pool(json!({"uri": "a"}), false), Some("subjectAltNames[0]")),
        (pool(json!({"dns": "a.io"}), true), Some("insecureSkipVerify")),
    ] {
        let (id, body) = (config::ResourceId { kind, name }, Body::from_json(kind, &body.to_string()).expect("a body"));
        let resource = config::Envelope::with_body(id.clone(), Vec::new(), None, &body);
        match (config::load(id, &resource.bytes).expect("an envelope").state, field) {
            (State::Live(_), None) => {}
            (State::NotLive { message, .. }, Some(field)) if message.contains(field) => {}
            (state, _) => panic!("{field:?}: {state:?}"),
        }
    }
}
