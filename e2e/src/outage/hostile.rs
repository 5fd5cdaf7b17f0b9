//! This module creates costly objects in the namespace `hostile`, and floods a proxy with costly traffic.

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testkit::scaled;

use crate::http2_frames::{END_HEADERS, END_STREAM, HEADERS, PING, SETTINGS, frame, preface};

/// The namespace of the objects.
pub(super) const NAMESPACE: &str = "hostile";
/// The kinds of the objects, as kubectl takes them.
pub(super) const KINDS: &str = "ingresses,routepolicies,services,endpointslices,secrets,configmaps";
/// A host whose requests wait for the silent backend.
const STUCK: &str = "stuck";
/// The timeout of every connect, read and write.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The addresses that the objects refer to.
pub(super) struct Addresses {
    /// The cluster IP of the proxies' Service.
    pub(super) fleet: IpAddr,
    /// A pod of another namespace.
    pub(super) victim: IpAddr,
    /// A backend that never responds.
    pub(super) silent: SocketAddr,
}

pub(super) fn host(ingress: &str) -> String {
    format!("{ingress}.hostile.example")
}

fn object(api_version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    fields["apiVersion"] = api_version.into();
    fields["kind"] = kind.into();
    fields["metadata"]["name"] = name.into();
    fields["metadata"]["namespace"] = NAMESPACE.into();
    fields
}

fn ingress(name: &str, path: &str, annotations: &Value) -> Value {
    let backend = json!({ "service": { "name": "silent", "port": { "number": 80 } } });
    let paths = json!([{ "path": path, "pathType": "ImplementationSpecific", "backend": backend }]);
    let spec = json!({ "ingressClassName": "scalws", "rules": [{ "host": host(name), "http": { "paths": paths } }] });
    let fields = json!({ "metadata": { "annotations": annotations }, "spec": spec });
    object("networking.k8s.io/v1", "Ingress", name, fields)
}

/// Returns a RoutePolicy and an Ingress that uses it.
fn with_policy(name: &str, spec: &Value) -> [Value; 2] {
    let policy = object("scalws.io/v1alpha1", "RoutePolicy", name, json!({ "spec": spec }));
    [policy, ingress(name, "/", &json!({ "scalws.io/policy": name }))]
}

/// Returns objects of which each once exhausted a process or reached another namespace. The Ingress `login` is last.
pub(super) fn objects(addresses: &Addresses) -> Vec<Value> {
    let slice = json!({
        "metadata": { "labels": { "kubernetes.io/service-name": "silent" } },
        "addressType": "IPv4",
        "ports": [{ "port": addresses.silent.port() }],
        "endpoints": [{ "addresses": [addresses.silent.ip()] }],
    });
    let groups = format!("/{}a*a*(?:x.{{9000}})?", "()".repeat(1_000));
    let mirror = format!("http://{}:8080$request_uri", addresses.victim);
    let mut names = ingress("names", "/", &json!({}));
    let hosts: Vec<String> = (0..10_000).map(|number| host(&number.to_string())).collect();
    names["spec"]["tls"] = json!([{ "hosts": hosts }]);
    let mut objects = vec![
        object("v1", "Service", "silent", json!({ "spec": { "ports": [{ "port": 80 }] } })),
        object("discovery.k8s.io/v1", "EndpointSlice", "silent", slice),
        ingress(STUCK, "/", &json!({})),
        ingress("groups", &groups, &json!({ "nginx.ingress.kubernetes.io/use-regex": "true" })),
        ingress("mirror", "/", &json!({ "nginx.ingress.kubernetes.io/mirror-target": mirror })),
        names,
    ];

    let deny = |when: Value| json!({ "rules": [{ "when": [when], "respond": { "statusCode": 403 } }] });
    let case_folding = format!("(?iu){}", r"[\s\S]{0}".repeat(200));
    objects.extend(with_policy("compile", &deny(json!({ "path": { "regex": [case_folding] } }))));
    objects.extend(with_policy("match", &deny(json!({ "header": { "name": "X-A", "regex": [".{0,900}[^a]"] } }))));
    let looping = json!({
        "externalAuth": { "url": format!("http://{}/auth", addresses.fleet) },
        "authRequestHeaders": { "set": [{ "name": "Host", "value": host("loop") }] },
    });
    objects.extend(with_policy("loop", &looping));

    for number in 0..scaled(40, 100) {
        let data = json!({ "data": { "ca.crt": format!("{number:04}").repeat(250_000) } });
        objects.push(object("v1", "ConfigMap", &format!("unused-{number}"), data));
    }

    let users = json!({ "stringData": { "auth": format!("user:$2y$10${}\n", ".".repeat(53)) } });
    objects.push(object("v1", "Secret", "users", users));
    objects.extend(with_policy("login", &json!({ "basicAuth": { "secretName": "users" } })));
    objects
}

/// One kind of client: it sends the same bytes on each connection, and never reads.
pub(super) struct Flood {
    name: &'static str,
    connections: usize,
    bytes: Vec<u8>,
}

fn request(ingress: &str, path: &str, headers: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nHost: {}\r\n{headers}\r\n", host(ingress)).into_bytes()
}

/// Returns 128 HTTP/2 requests with 1,700 fields each, whose responses cannot be sent because the window is 0.
fn unread_responses() -> Vec<u8> {
    // RFC 7541: GET, http and `/` from the static table, then literals.
    let mut block = b"\x82\x86\x84\x01\x07unknown".to_vec();
    for number in 0..1_700 {
        block.extend(format!("\0\x04x{number:03x}\0").bytes());
    }
    let mut bytes = preface(&[0, 4, 0, 0, 0, 0]);
    for stream in (1..256).step_by(2) {
        bytes.extend(frame(HEADERS, END_STREAM | END_HEADERS, stream, &block));
    }
    bytes
}

/// Returns the floods. Their connections together exceed the memory for traffic that a limit of 1 GiB leaves.
pub(super) fn floods() -> Vec<Flood> {
    let flood = |name, connections, bytes| Flood { name, connections, bytes };
    let control_frames = |one: Vec<u8>| [preface(&[]), one.repeat(5_000)].concat();
    vec![
        flood("idle connections", 2_000, Vec::new()),
        flood("incomplete heads", 9_000, format!("GET / HTTP/1.1\r\nX: {}", "x".repeat(60_000)).into_bytes()),
        flood("requests for a silent backend", 2_000, request(STUCK, "/", "")),
        flood("unread HTTP/2 responses", scaled(10, 30), unread_responses()),
        flood("PING frames", 10, control_frames(frame(PING, 0, 0, &[0; 8]))),
        flood("SETTINGS frames", 10, control_frames(frame(SETTINGS, 0, 0, &[]))),
        flood("wrong passwords", 64, request("login", "/", "Authorization: Basic dXNlcjp3cm9uZw==\r\n")),
        flood("a regex with many groups", 8, request("groups", &format!("/{}", "a".repeat(400)), "")),
        flood("a slow regex", 8, request("match", "/", &format!("X-A: {}\r\n", "a".repeat(6_000)))),
        flood("an authentication loop", 8, request("loop", "/", "")),
        flood("a mirror to another namespace", 8, request("mirror", "/", "")),
    ]
}

impl Flood {
    /// Opens the connections, which stay open until they are dropped.
    pub(super) fn send(&self, proxy: SocketAddr) -> Result<Vec<TcpStream>> {
        let mut connections = Vec::new();
        for _ in 0..self.connections {
            let mut connection = TcpStream::connect_timeout(&proxy, TIMEOUT).context(self.name)?;
            connection.set_write_timeout(Some(TIMEOUT))?;
            // The proxy may close the connection at any time.
            let _ = connection.write_all(&self.bytes);
            connections.push(connection);
        }
        Ok(connections)
    }
}

/// Fails unless the proxy responds to a request for the Ingress `name` with `status`.
pub(super) fn expect_status(proxy: SocketAddr, name: &str, status: u16) -> Result<()> {
    let mut connection = TcpStream::connect_timeout(&proxy, TIMEOUT)?;
    connection.set_read_timeout(Some(TIMEOUT))?;
    connection.write_all(&request(name, "/", ""))?;
    let mut line = [0; 12];
    connection.read_exact(&mut line)?;
    ensure!(line == format!("HTTP/1.1 {status}").as_bytes(), "{name}: {}", line.escape_ascii());
    Ok(())
}
