//! Tests the requests, the comparison, and whole runs against two servers on loopback.

use std::convert::Infallible;
use std::sync::Arc;

use clap::Parser as _;
use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;

use super::client::{Outcome, Response};
use super::compare::{Severity, differences};
use super::*;
use crate::cli::{Arguments, Command, MigrateSubcommand};
use crate::exit_code::{FAILED, SUCCESS};
use crate::output::Paint;

fn ingress(name: &str, host: &str, path: &str, annotations: &[(&str, &str)]) -> Value {
    let annotations = annotations.iter().map(|(name, value)| (format!("nginx.ingress.kubernetes.io/{name}"), *value));
    let backend = json!({"service": {"name": name, "port": {"number": 80}}});
    let paths = json!([{"path": path, "pathType": "ImplementationSpecific", "backend": backend}]);
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
        "metadata": {"name": name, "namespace": name, "annotations": Value::from_iter(annotations)},
        "spec": {"ingressClassName": "nginx", "rules": [{"host": host, "http": {"paths": paths}}]},
    })
}

/// Calls `run` with the parsed command line. `log` becomes the access log unless it is empty.
fn with_arguments<T>(objects: &[Value], log: &str, flags: &str, run: impl FnOnce(&VerifyArguments) -> T) -> T {
    let directory = tempfile::tempdir().unwrap();
    let [input, log_file] = ["in.yaml", "access.log"].map(|name| directory.path().join(name));
    std::fs::write(&input, Vec::from_iter(objects.iter().map(Value::to_string)).join("\n---\n")).unwrap();
    std::fs::write(&log_file, log).unwrap();
    let mut line = format!("scalwsctl migrate verify {} {flags}", input.display());
    if !log.is_empty() {
        line += &format!(" --access-log {}", log_file.display());
    }
    let Command::Migrate(command) = Arguments::try_parse_from(line.split_whitespace()).unwrap().command else {
        panic!("not migrate")
    };
    let Some(MigrateSubcommand::Verify(arguments)) = command.subcommand else { panic!("not verify") };
    run(&arguments)
}

/// Returns the HTTPS requests, and the notes.
fn planned(objects: &[Value], log: &str, flags: &str) -> (Vec<String>, Vec<String>) {
    let mut report = Report::default();
    let flags = format!("--old a --new b --scheme https {flags}");
    let all = with_arguments(objects, log, &flags, |arguments| requests(arguments, &mut report).unwrap());
    (all.iter().map(Request::to_string).collect(), report.notes)
}

#[test]
fn derived_requests_cover_regexes_snippets_aliases_and_ways_around_access_control() {
    let config_map = |name, data| json!({"kind": "ConfigMap", "metadata": {"name": name}, "data": data});
    let protection = [
        ("allowlist-source-range", "10.1.0.0/16"),
        ("auth-response-headers", "X-Email, Host"),
        ("server-snippet", "location ~* ^/(metrics|debug) { deny all; }\nlocation = /env{ return 403; }"),
        ("server-alias", "alias.test"),
        ("enable-cors", "true"),
    ];
    let objects = [
        config_map("ingress-nginx-controller", json!({"proxy-set-headers": "default/headers"})),
        config_map("headers", json!({"X-User": ""})),
        ingress("pages", "app.test", "/(api|ws)/private(.*)", &[]),
        ingress("twice", "app.test", r"/twice/(a)\1", &[]),
        ingress("admin", "*.admin.test", "/admin", &protection),
    ];
    let (all, _) = planned(&objects, "", "");
    for wanted in [
        "app.test/",
        "app.test/ws/private",
        "app.test/twice/x",
        "app.test/API/PRIVATE",
        "app.test/api/private with X-User: forged-by-scalws-verify",
        "alias.test/",
        "scalws-verify.admin.test/x/../admin",
        "scalws-verify.admin.test/%61dmin",
        "scalws-verify.admin.test//admin/x",
        "scalws-verify.admin.test/debug",
        "scalws-verify.admin.test/env",
        "scalws-verify.admin.test/admin with X-Email: forged-by-scalws-verify",
        "scalws-verify.admin.test/admin with X-Forwarded-For: 10.1.0.0",
        "scalws-verify.admin.test/admin with Origin: https://scalws-verify.invalid",
    ] {
        assert!(all.contains(&format!("GET https://{wanted}")), "no {wanted} in {all:#?}");
    }
    assert!(all.iter().all(|request| !request.contains("with Host")), "{all:#?}");
    let (of_admin, _) = planned(&objects, "", "-n admin");
    assert_eq!(of_admin, Vec::from_iter(all.into_iter().filter(|request| !request.contains("app.test"))));
}

#[test]
fn a_trailing_slash_is_ordinary_traffic_that_must_not_get_400() {
    let objects = [ingress("login", "app.test", "/login", &[])];
    let all = with_arguments(&objects, "", "--old a --new b", |it| requests(it, &mut Report::default()).unwrap());
    let is_ambiguous = |target| all.iter().find(|request| request.target == target).unwrap().is_ambiguous;
    assert_eq!(["/login/", "/LOGIN"].map(is_ambiguous), [false, true]);
}

#[test]
fn a_log_yields_only_safe_requests_without_their_queries() {
    let line = |request: &str, upstream: &str| {
        format!(
            r#"10.0.0.1 - ann [30/Dec/2026:10:00:00 +0000] "{request} HTTP/1.1" 200 5 "-" "a [b] {{" 80 0.001 [{upstream}] [] 10.1.0.1:80 5 0.001 200 1f"#
        )
    };
    let log = [
        line("GET /cart?token=secret", "shop-shop-80"),
        line("GET /cart;jsessionid=secret", "shop-shop-80"),
        line("DELETE /cart/1", "shop-shop-80"),
        line("GET /unknown", "upstream-default-backend"),
        line("GET http://other.test/", "shop-shop-80"),
        r#"{"vhost": "b.test", "method": "HEAD", "path": "/b", "request_query": "key=secret"}"#.to_owned(),
        r#"[pod/a/controller] {"http_host": "C.test:8443", "request": "OPTIONS /c?key=secret HTTP/2.0"}"#.to_owned(),
        r#"{"host": "d.test", "method": "POST", "target": "/d"}"#.to_owned(),
        r#"{"host": "d.test", "path": "/no-method"}"#.to_owned(),
        r#"I1230 10:00:00 7 controller.go:213] "Backend successfully reloaded""#.to_owned(),
    ];
    let (all, notes) = planned(&[ingress("shop", "shop.test", "/", &[])], &log.join("\n"), "");
    assert_eq!(all, ["HEAD https://b.test/b", "OPTIONS https://c.test/c", "GET https://shop.test/cart"]);
    let skipped = [
        "skipped 1 log line: invalid host or path",
        "skipped 1 log line: no host, and no Ingress in DIR or --cluster has the upstream",
        "skipped 2 log lines: not GET, HEAD or OPTIONS",
        "skipped 2 log lines: not a request in a known format",
    ];
    assert_eq!(notes, skipped);
}

#[test]
fn a_log_that_powershell_saved_is_read() {
    let log = "\u{feff}{\"vhost\": \"b.test\", \"method\": \"GET\", \"path\": \"/b\"}\r\n";
    let bytes = Vec::from_iter(log.encode_utf16().flat_map(u16::to_le_bytes));
    let all = access_log::read(bytes.as_slice(), &[], &mut Report::default()).unwrap();
    assert!(all.iter().any(|request| request.to_string() == "GET https://b.test/b"));
}

/// Parses `STATUS|NAME: VALUE|...`. Any other text is an error.
fn outcome(text: &'static str) -> Outcome {
    let mut parts = text.split('|');
    let status = parts.next().unwrap().parse().map_err(|_| text.to_owned())?;
    let headers = parts.map(|part| part.split_once(": ").unwrap());
    let headers = headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
    Ok(Response { status, headers, ..Response::default() })
}

#[test]
fn each_difference_has_its_severity() {
    use Severity::{Changed, Exposed, Header};
    const SIGN_IN: &str = "302|location: https://sso.test/start?rd=%2Fa&state=1";
    let request = Request::get("auth.test", "/a").pop().unwrap();
    for (old, new, wanted) in [
        ("401", "200", Some((Exposed, "status"))),
        ("403", "404", Some((Exposed, "status"))),
        ("400", "302|location: /home", Some((Exposed, "status"))),
        ("404", "200", Some((Exposed, "status"))),
        ("503", "204", Some((Exposed, "status"))),
        (SIGN_IN, "200", Some((Exposed, "status"))),
        (SIGN_IN, "404", Some((Exposed, "status"))),
        (SIGN_IN, "302|location: /home", Some((Exposed, "redirect"))),
        ("308|location: https://auth.test/a", "200", Some((Exposed, "status"))),
        ("connection refused", "404", Some((Exposed, "status"))),
        ("TLS handshake failed", "200", Some((Exposed, "status"))),
        ("connection refused", "403", Some((Changed, "status"))),
        ("401", "403", Some((Changed, "status"))),
        ("401", "503", Some((Changed, "status"))),
        ("401", SIGN_IN, Some((Changed, "status"))),
        ("401", "308|location: https://auth.test/a", Some((Changed, "status"))),
        ("308|location: https://auth.test/a", "404", Some((Changed, "status"))),
        ("301|location: /a/", "200", Some((Changed, "status"))),
        ("200", "400", Some((Changed, "status"))),
        ("200", "connection refused", Some((Changed, "status"))),
        (SIGN_IN, "302|location: https://sso.test/start?rd=%2Fb&state=1", Some((Changed, "redirect"))),
        ("200|content-type: text/html", "200|content-type: application/json", Some((Changed, "content-type"))),
        ("200|x-frame-options: DENY", "200", Some((Header, "x-frame-options"))),
        ("200", "200|server: legacy/1.2", Some((Header, "server"))),
        ("200|server: nginx", "200|server: scalws", None),
        (SIGN_IN, "302|location: https://sso.test/start?rd=/a&state=2", None),
        ("302|location: /b", "302|location: http://auth.test/b", None),
        ("308|location: https://auth.test", "308|location: https://auth.test/", None),
        ("401", "401|strict-transport-security: max-age=1", None),
        ("401|strict-transport-security: max-age=1", "401", Some((Header, "strict-transport-security"))),
        ("200", "200|strict-transport-security: max-age=1", Some((Header, "strict-transport-security"))),
        ("404|content-type: text/html", "404|content-type: text/plain", None),
        ("200|content-security-policy: a 'nonce-1'; b", "200|content-security-policy: a 'nonce-2'; b", None),
    ] {
        let found = differences(&request, &outcome(old), &outcome(new));
        assert_eq!(Vec::from_iter(found.iter().map(|it| (it.severity, it.aspect))), wanted.as_slice(), "{old}, {new}");
    }
    let ambiguous = Request { is_ambiguous: true, ..request };
    assert_eq!(differences(&ambiguous, &outcome("200"), &outcome("400")), []);
    assert_eq!(differences(&ambiguous, &outcome("403"), &outcome("200"))[0].severity, Exposed);
}

type Handler = fn(&http::Request<Incoming>) -> Outcome;

/// An installation on loopback. Its response bodies repeat `X-User` if the response has the header `echo`.
struct Server {
    address: String,
    /// The SNI, host, method and target of each request.
    seen: Arc<Mutex<Vec<String>>>,
    _runtime: Runtime,
}

fn certificate(host: &str) -> TlsAcceptor {
    let pair = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(pair.signing_key.serialize_der()).unwrap();
    let builder = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    Arc::new(builder.with_single_cert(vec![pair.cert.der().clone()], key).unwrap()).into()
}

impl Server {
    fn start(tls: &TlsAcceptor, handler: Handler) -> Server {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let seen = Arc::default();
        let [http, https] = [None, Some(tls.clone())].map(|tls| {
            let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
            let (port, seen) = (listener.local_addr().unwrap().port(), Arc::clone(&seen));
            runtime.spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let Some(tls) = &tls else {
                        serve(stream, "-", handler, &seen).await;
                        continue;
                    };
                    if let Ok(stream) = tls.accept(stream).await {
                        let sni = stream.get_ref().1.server_name().unwrap().to_owned();
                        serve(stream, &sni, handler, &seen).await;
                    }
                }
            });
            port
        });
        Server { address: format!("127.0.0.1:{http},{https}"), seen, _runtime: runtime }
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, sni: &str, handler: Handler, seen: &Mutex<Vec<String>>) {
    let service = service_fn(|request: http::Request<Incoming>| {
        let host = request.headers()["host"].to_str().unwrap();
        seen.lock().push(format!("{sni} {host} {} {}", request.method(), request.uri()));
        let Response { status, headers, .. } = handler(&request).unwrap();
        let user = request.headers().get("x-user").filter(|_| headers.contains_key("echo"));
        let mut response = http::Response::new(Full::new(Bytes::from(format!("{user:?}"))));
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let mut builder = hyper::server::conn::http1::Builder::new();
    let _ = builder.keep_alive(false).serve_connection(TokioIo::new(stream), service).await;
}

/// No test listens on these privileged ports.
const CLOSED: [&str; 2] = ["127.0.0.1:1,2", "127.0.0.1:3,4"];

fn compare_at(old: &str, new: &str, log: &str, flags: &str) -> Report {
    let objects = [ingress("shop", "shop.test", "/", &[("auth-response-headers", "X-User")])];
    let rate = if flags.contains("--rate") { "" } else { "--rate 1000" };
    let flags = format!("--old {old} --new {new} --timeout 1m {rate} {flags}");
    with_arguments(&objects, log, &flags, |arguments| verify(arguments).unwrap())
}

#[test]
fn equal_installations_get_the_same_requests_at_a_limited_rate_and_no_redirect_is_followed() {
    // Neither fallback certificate is valid for the host.
    let servers =
        ["a.test", "b.test"].map(|name| Server::start(&certificate(name), |_| outcome("302|location: /next")));
    let log = r#"{"host": "shop.test", "request": "GET /a?token=secret"}
        {"host": "shop.test", "request": "HEAD /b"}"#;
    let start = Instant::now();
    let report = compare_at(&servers[0].address, &servers[1].address, log, "--rate 10");
    assert!(start.elapsed() >= Duration::from_millis(300));
    assert_eq!((report.exit_code(), &*report.text(false, Paint::plain())), (SUCCESS, "No differences in 4 requests."));
    for server in servers {
        let mut seen = server.seen.lock().clone();
        seen.sort();
        let plain = ["- shop.test GET /a", "- shop.test HEAD /b"];
        assert_eq!(seen, [plain, ["shop.test shop.test GET /a", "shop.test shop.test HEAD /b"]].concat());
    }
}

#[test]
fn exposures_come_before_certificates_and_headers() {
    let old = Server::start(&certificate("shop.test"), |request| {
        outcome(if request.uri() == "/x" { "403" } else { "200|x-frame-options: DENY" })
    });
    let new = Server::start(&certificate("shop.test"), |_| outcome("200|echo: yes"));
    let report = compare_at(&old.address, &new.address, "", "");
    let aspects = Vec::from_iter(report.differences.iter().map(|group| group.difference.aspect));
    assert_eq!(aspects, ["forged header", "status", "certificate", "x-frame-options"]);
    assert_eq!(report.exit_code(), FAILED);
    let text = report.text(false, Paint::plain());
    let status = "  GET http://shop.test/x and 1 more\n    old status: 403 Forbidden\n    new status: 200 OK\n";
    assert!(text.starts_with("DENIED BY THE OLD") && text.contains(status), "{text}");
    let json = serde_json::to_value(&report).unwrap();
    assert_eq!([&json["result"], &json["differences"][1]["severity"]], ["differs", "exposed"]);
}

#[test]
fn a_comparison_that_proves_nothing_never_succeeds() {
    let tls = certificate("shop.test");
    let servers = [(); 2].map(|()| Server::start(&tls, |_| outcome("200")));
    let defaults = [(); 2].map(|()| Server::start(&tls, |_| outcome("404")));
    let denying = [(); 2].map(|()| Server::start(&tls, |_| outcome("403")));
    let [one, other] = servers.each_ref().map(|server| &*server.address);
    let without_https = |address: &str, port| format!("{},{port}", address.split_once(',').unwrap().0);
    for (old, new, log, flags, code, problem) in [
        (CLOSED[0], CLOSED[1], "", "", UNKNOWN, "--old never responded"),
        (one, CLOSED[1], "", "", UNKNOWN, "--new never responded"),
        (CLOSED[0], other, "", "", FAILED, "--old never responded"),
        (&without_https(one, 1), &without_https(other, 2), "", "", UNKNOWN, "neither installation responded"),
        (&defaults[0].address, &defaults[1].address, "", "", UNKNOWN, "only 400, 403, 404 or 5xx"),
        (&denying[0].address, &denying[1].address, "", "", UNKNOWN, "only 400, 403, 404 or 5xx"),
        (one, other, "", "--class other", UNKNOWN, "no request to send"),
        (one, other, "", "-n other", UNKNOWN, "no request to send"),
        (one, other, "not a log", "", UNKNOWN, "no request to send"),
    ] {
        let report = compare_at(old, new, log, flags);
        let text = report.text(false, Paint::plain());
        assert!(report.exit_code() == code && text.contains(problem) && !text.contains("No differences"), "{text}");
    }
    let objects = [ingress("shop", "shop.test", "/", &[])];
    assert_eq!(with_arguments(&objects, "", &format!("--old {one} --new {one}"), run), USAGE);
}
