//! These tests run `scalwsctl up` on the example, as a user would.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::http_client::{Connection, get};
use e2e::process::{Options, STOP, TIMEOUT, Up, is_running, scalwsctl, send, stderr};
use e2e::secrets::files;
use e2e::shop::{Shop, ingress};
use http::StatusCode;
use rustix::process::Signal;
use testkit::until;

#[tokio::test(flavor = "multi_thread")]
async fn the_shop_is_served_over_http_and_https() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let (http, https) = (up.file().http, up.file().https);

    let reply = get(http, "assets.example.com", "/logo.svg").await?;
    assert_eq!((reply.status, reply.echo("service")), (StatusCode::OK, "shop/assets".to_owned()));
    assert_eq!(reply.echo("path"), "/logo.svg");

    let trusted = shop.certificate("shop/certificate.yaml")?;
    let mut connection = Connection::open_tls(https, "shop.example.com", &trusted).await?;
    assert_eq!(connection.get("shop.example.com", "/api/orders").await?.echo("service"), "shop/api");
    assert_eq!(connection.get("shop.example.com", "/api/health").await?.echo("service"), "shop/web");

    let redirect = get(http, "shop.example.com", "/cart").await?;
    assert!(redirect.status.is_redirection(), "{redirect:?}");
    assert!(redirect.headers["location"].to_str()?.starts_with("https://shop.example.com"), "{redirect:?}");
    assert_eq!(get(http, "nobody.example.org", "/").await?.echo("service"), "blog/lost-and-found");

    until(TIMEOUT, "the banner is printed", || Ok(up.logs().contains("Stop with Ctrl-C")))?;
    assert!(up.logs().contains("curl -k --resolve shop.example.com") || up.logs().contains("curl -k --resolve"));
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_of_the_shop_rewrites_paths_and_splits_traffic() -> Result<()> {
    const HOST: &str = "preview.example.com";
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let reply = get(up.file().http, HOST, "/api/orders").await?;
    assert_eq!([reply.echo("service"), reply.echo("path")], ["shop/api", "/orders"]);

    let trusted = shop.certificate("shop/preview-certificate.yaml")?;
    let mut connection = Connection::open_tls(up.file().https, HOST, &trusted).await?;
    let mut services = BTreeSet::new();
    for _ in 0..100 {
        services.insert(connection.get(HOST, "/").await?.echo("service"));
    }
    assert_eq!(Vec::from_iter(services), ["shop/web", "shop/web-next"]);
    up.stop()
}

/// Writes Gateway API objects, given as kind, name and spec, into the namespace `shop`.
fn write_gateway_objects(shop: &Shop, objects: &[(&str, &str, &str)]) -> Result<()> {
    let documents = objects.iter().map(|(kind, name, spec)| {
        let metadata = format!("metadata: {{name: {name}, namespace: shop}}");
        format!("apiVersion: gateway.networking.k8s.io/v1\nkind: {kind}\n{metadata}\nspec: {{{spec}}}\n")
    });
    shop.write("shop/more.yaml", &documents.collect::<Vec<_>>().join("---\n"))
}

/// Runs a command against `up`. Returns its exit code and both outputs, with runs of spaces collapsed.
fn run(shop: &Shop, command: &str) -> Result<(Option<i32>, String)> {
    let state = shop.state().display().to_string();
    let output = scalwsctl(command.split(' ').chain(["--state", &state]))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned() + &stderr(&output);
    Ok((output.status.code(), collapse(&text)))
}

fn collapse(text: &str) -> String {
    text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

#[test]
fn hosts_lists_the_owners_and_its_pinned_block_keeps_them_across_a_restart() -> Result<()> {
    let shop = Shop::copy()?;
    shop.write("shop/more.yaml", &ingress("shop", "more", "more.test", "web", 80))?;
    let up = shop.up(&Options::default())?;
    // It sorts first, so only the owner table keeps it from the host.
    shop.write("blog/more.yaml", &ingress("blog", "more", "more.test", "web", 80))?;
    run(&shop, "wait")?;
    let (_, text) = run(&shop, "hosts -n blog")?;
    let line = text.lines().find(|line| line.contains("more.test shop held since 20"));
    assert!(line.is_some_and(|line| line.ends_with("Ingress/blog/more")) && !text.contains("assets."), "{text}");

    let state = shop.state().display().to_string();
    let pinned = String::from_utf8(scalwsctl(["hosts", "--pin", "--state", &state])?.stdout)?.replace('\n', "\n    ");
    up.stop()?;
    let fleet = "apiVersion: scalws.io/v1alpha1\nkind: ProxyFleet\nmetadata: {name: default, namespace: scalws}\n\
        spec:\n  workload: {kind: Deployment, name: local}\n  settings:\n    ";
    shop.write("fleet.yaml", &format!("{fleet}{pinned}  requireAssignment: true\n"))?;
    let up = shop.up(&Options::default())?;
    let (_, text) = run(&shop, "hosts")?;
    assert!(text.contains("more.test shop assigned Ingress/blog/more") && !text.contains(" none "), "{text}");
    up.stop()
}

#[test]
fn a_taken_port_affects_only_the_gateway_that_asks_for_it() -> Result<()> {
    let taken = TcpListener::bind("0.0.0.0:0")?;
    let port = taken.local_addr()?.port();
    let shop = Shop::copy()?;
    let gateway =
        format!("gatewayClassName: scalws, listeners: [{{name: a, port: {port}, protocol: HTTP, hostname: a.test}}]");
    let route = "parentRefs: [{name: busy}], rules: [{backendRefs: [{name: web, port: 80}]}]";
    write_gateway_objects(&shop, &[("Gateway", "busy", &gateway), ("HTTPRoute", "busy", route)])?;
    let up = Up::start(&shop.manifests(), &shop.state(), &Options::default())?;
    until(TIMEOUT, "the banner is printed", || Ok(up.logs().contains("Stop with Ctrl-C")))?;
    let why = format!("listener/tcp/{port} is not live: port tcp/{port} is taken");
    assert!(up.logs().contains(&format!("Warning: Gateway/shop/busy: {why}")), "{}", up.logs());
    let (_, status) = run(&shop, "status")?;
    assert!(status.contains(&format!("0/2 NotLive: {why}")) && !status.contains("Lagging"), "{status}");
    for (command, wanted) in
        [("wait -n blog --strict", 0), ("wait -n shop --timeout 300ms", 1), ("explain preview.example.com", 0)]
    {
        let (code, text) = run(&shop, command)?;
        assert_eq!(code, Some(wanted), "{command}: {text}");
    }
    up.stop()
}

#[test]
fn the_banner_and_the_commands_describe_gateway_objects_as_written() -> Result<()> {
    let shop = Shop::copy()?;
    let listeners = "gatewayClassName: scalws, listeners: [{name: a, port: 80, protocol: HTTP, hostname: '*.test'}, \
        {name: b, port: 80, protocol: HTTP, hostname: plain.org}, \
        {name: c, port: 443, protocol: HTTPS, hostname: tls.org, tls: {certificateRefs: [{name: gone}]}}]";
    let rules = "parentRefs: [{name: g, sectionName: a}], rules: [{matches: [{path: {value: /old}}], \
        filters: [{type: RequestRedirect, requestRedirect: {hostname: b.org}}]}, \
        {matches: [{path: {value: /p}, method: POST, headers: [{name: x-a, value: b}]}], \
        filters: [{type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: x-key, value: hidden}]}}], \
        timeouts: {request: 2s}, retry: {attempts: 3, codes: [503]}, backendRefs: [{name: web, port: 80}]}]";
    let to =
        |parent: &str| format!("parentRefs: [{{name: {parent}}}], rules: [{{backendRefs: [{{name: web, port: 80}}]}}]");
    let policy = |service: &str| {
        let validation = "validation: {hostname: a.test, wellKnownCACertificates: System}";
        format!("targetRefs: [{{group: '', kind: Service, name: {service}}}], {validation}")
    };
    write_gateway_objects(
        &shop,
        &[
            ("Gateway", "g", listeners),
            ("Gateway", "alien", "gatewayClassName: typo, listeners: [{name: a, port: 80, protocol: HTTP}]"),
            ("HTTPRoute", "rules", rules),
            ("HTTPRoute", "lost", &format!("hostnames: [lost.test], {}", to("typo"))),
            ("HTTPRoute", "tls", &format!("hostnames: [tls.org], {}", to("g, sectionName: c"))),
            ("GRPCRoute", "grpc", &to("g, sectionName: b")),
            ("BackendTLSPolicy", "used", &policy("web-next")),
            ("BackendTLSPolicy", "unused", &policy("assets")),
        ],
    )?;
    let up = shop.up(&Options::default())?;
    until(TIMEOUT, "the banner is printed", || Ok(up.logs().contains("Stop with Ctrl-C")))?;
    let (banner, http, https) = (collapse(&up.logs()), up.file().http, up.file().https);
    for wanted in [
        "Warning: Gateway/shop/alien: GatewayClass typo does not exist",
        &format!("http://*.test:{http}/old -> redirect"),
        "/p [POST, header x-a=b] -> shop/web:80",
        &format!("http://plain.org:{http}/ -> shop/web:80 (GRPCRoute shop/grpc)"),
    ] {
        assert!(banner.contains(wanted), "{wanted:?} is not in {banner}");
    }
    let post = "explain a.test/p -X POST -H x-a:b -o wide";
    for (command, wanted) in [
        ("explain a.test", "no route of a.test matches /; it has prefix /old, prefix /p [POST, header x-a=b]"),
        ("explain lost.test", "Rejected of HTTPRoute/shop/lost"),
        (&format!("explain a.test:{https}"), "serves https; use https://"),
        (post, "headers request sets x-key"),
        (post, "timeouts request 2s"),
        (post, "retries up to 3 after a connection error, "),
        ("status", "HTTPRoute/shop/tls degraded 0/2"),
        ("why backendtlspolicy/used -n shop", "live on 2 of 2"),
        ("why backendtlspolicy/unused -n shop", "no route of this controller uses it"),
        ("wait backendtlspolicy", "live: 1 object"),
    ] {
        let (_, text) = run(&shop, command)?;
        assert!(text.contains(wanted) && !text.contains("**.") && !text.contains("hidden"), "{command}: {text}");
    }
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_routes_are_served_listed_and_explained() -> Result<()> {
    let shop = Shop::copy()?;
    let port = TcpListener::bind("0.0.0.0:0")?.local_addr()?.port();
    let backend = UdpSocket::bind("127.0.0.1:0")?.local_addr()?.port();
    let dns = format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: dns, namespace: shop}}\nspec: {{ports: [{{port: 53, protocol: UDP}}]}}\n\
         ---\napiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\naddressType: IPv4\n\
         metadata: {{name: dns, namespace: shop, labels: {{kubernetes.io/service-name: dns}}}}\n\
         endpoints: [{{addresses: [127.0.0.1]}}]\nports: [{{port: {backend}, protocol: UDP}}]\n"
    );
    shop.write("shop/dns.yaml", &dns)?;
    let gateway = format!(
        "gatewayClassName: scalws, listeners: [{{name: tcp, port: {port}, protocol: TCP}}, \
         {{name: udp, port: {port}, protocol: UDP}}, \
         {{name: tls, port: 443, protocol: TLS, hostname: db.test, tls: {{mode: Passthrough}}}}]"
    );
    let to = |backends: &str| format!("parentRefs: [{{name: g}}], rules: [{{backendRefs: [{backends}]}}]");
    let tls = format!("hostnames: [db.test], {}", to("{name: web, port: 80, weight: 3}, {name: gone, port: 80}"));
    let (tcp, udp) = (to("{name: web, port: 80}"), to("{name: dns, port: 53}"));
    let objects =
        [("Gateway", "g", &*gateway), ("TLSRoute", "db", &tls), ("TCPRoute", "web", &tcp), ("UDPRoute", "dns", &udp)];
    write_gateway_objects(&shop, &objects)?;
    let up = shop.up(&Options::default())?;

    assert_eq!(get(port, "any.test", "/").await?.echo("service"), "shop/web");
    let (client, mut response) = (UdpSocket::bind("127.0.0.1:0")?, [0; 200]);
    client.set_read_timeout(Some(TIMEOUT))?;
    client.send_to(b"query", ("127.0.0.1", port))?;
    let length = client.recv(&mut response)?;
    let response: serde_json::Value = serde_json::from_slice(&response[..length])?;
    assert_eq!((response["service"].as_str(), response["bytes"].as_u64()), (Some("shop/dns"), Some(5)));

    until(TIMEOUT, "the banner is printed", || Ok(up.logs().contains("Stop with Ctrl-C")))?;
    let banner = collapse(&up.logs());
    for wanted in [
        format!("tls://db.test:{} -> shop/web:80, shop/gone:80 (TLSRoute shop/db)", up.file().https),
        format!("tcp://*:{port} -> shop/web:80 (TCPRoute shop/web)"),
        format!("udp://*:{port} -> shop/dns:53 (UDPRoute shop/dns)"),
    ] {
        assert!(banner.contains(&wanted), "{wanted:?} is not in {banner}");
    }
    for (command, wanted) in [
        ("explain tls://db.test", "75%: is forwarded to shop/web:80"),
        ("explain https://db.test", "25%: gets no response: the route has no usable backend"),
        (&format!("explain tcp://localhost:{port}"), "route stream TCPRoute/shop/web"),
        (&format!("explain udp://localhost:{port}"), &*format!("is forwarded to shop/dns:53 (127.0.0.1:{backend})")),
        ("explain udp://localhost:1", "the fleet has no udp listener on this port"),
        ("status", "TLSRoute/shop/db degraded 2/2"),
        ("why udproute/dns -n shop", "live on 2 of 2"),
        ("why udproute/dns -n shop", "shop/dns:53/UDP"),
        ("wait tcproute", "live: 1 object"),
    ] {
        let (_, text) = run(&shop, command)?;
        assert!(text.contains(wanted), "{command}: {text}");
    }
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_edit_is_live_after_wait_and_no_connection_drops() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let mut kept = Connection::open(up.file().http).await?;
    for turn in 0..10 {
        let (service, port) = if turn % 2 == 0 { ("web", 80) } else { ("assets", 8080) };
        shop.write("shop/new.yaml", &ingress("shop", "new", "new.example.com", service, port))?;
        up.wait()?;
        // Use both a keep-alive connection and a new one, which may reach the other proxy.
        assert_eq!(kept.get("new.example.com", "/").await?.echo("service"), format!("shop/{service}"));
        let fresh = get(up.file().http, "new.example.com", "/").await?;
        assert_eq!(fresh.echo("service"), format!("shop/{service}"));
    }
    shop.remove("shop/new.yaml")?;
    up.wait()?;
    // The host is reserved, so it does not fall to the default backend of another namespace.
    assert_eq!(kept.get("new.example.com", "/").await?.status, 404);
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_manifest_hurts_only_its_object_and_the_status_names_it() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let http = up.file().http;
    let good = shop.read("shop/assets-ingress.yaml")?;

    // A well-formed Ingress keeps its claim, returns 503 and gets a Warning.
    shop.write("shop/assets-ingress.yaml", &good.replace("name: assets, port", "name: missing, port"))?;
    up.wait()?;
    assert_eq!(get(http, "assets.example.com", "/").await?.status, StatusCode::SERVICE_UNAVAILABLE);
    let events = up.events("Ingress/shop/assets")?;
    assert!(events.iter().any(|e| e.starts_with("Warning") && e.contains("missing")), "{events:?}");
    assert!(up.events("Ingress/shop/storefront")?.iter().all(|e| !e.starts_with("Warning")));
    assert_eq!(get(http, "nobody.example.org", "/").await?.status, StatusCode::OK);

    // A malformed manifest keeps the last good version.
    shop.write("shop/assets-ingress.yaml", &good)?;
    up.wait()?;
    shop.write("shop/assets-ingress.yaml", "kind: [")?;
    up.wait()?;
    assert_eq!(get(http, "assets.example.com", "/").await?.echo("service"), "shop/assets");
    let status = up.status()?.to_string();
    assert!(status.contains("assets-ingress.yaml"), "{status}");

    shop.write("shop/assets-ingress.yaml", &good)?;
    up.wait()?;
    assert!(up.events("Ingress/shop/assets")?.iter().all(|e| !e.starts_with("Warning")));
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_processes_are_restarted() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let http = up.file().http;
    let victims = [
        ("scalws-agent", "proxy-0", "agent of proxy-0"),
        ("scalws-agent", "proxy-1", "agent of proxy-1"),
        ("scalws-controller", "", "controller"),
        ("scalwsd", "/r0", "scalwsd of proxy-0"),
        ("scalwsd", "/r1", "scalwsd of proxy-1"),
    ];
    for (program, argument, name) in victims {
        up.restart(program, argument)?;
        // The supervisor owns the listening socket, so this connection is served. Check the backend, because the
        // example's catch-all responds for every host.
        let service = get(http, "assets.example.com", "/").await?.echo("service");
        assert_eq!(service, "shop/assets", "after the {name}");
        let message = format!("restarted {name} (killed by signal 9)");
        until(TIMEOUT, &message, || Ok(up.logs().contains(&message)))?;
        up.wait()?;
    }
    // A change reaches both proxies after all that.
    shop.write("shop/new.yaml", &ingress("shop", "new", "new.example.com", "web", 80))?;
    up.wait()?;
    for _ in 0..8 {
        assert_eq!(get(http, "new.example.com", "/").await?.echo("service"), "shop/web");
    }
    up.stop()
}

#[test]
fn a_blocked_log_pipe_stops_neither_updates_nor_restarts() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let shop = Shop::copy()?;
    let options = Options { replicas: 1, log: Some("debug".to_owned()), ..Options::default() };
    let up = shop.up(&options)?;
    let blocked = up.block_logs();
    // Each failed handshake logs a line, until the pipe and the queue are full.
    for _ in 0..3_000 {
        let mut stream = TcpStream::connect(("127.0.0.1", up.file().https))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(b"\x16\x03\x01\x00\x04\x01\x00\x00\x00")?;
        stream.read_to_end(&mut Vec::new())?;
    }
    for turn in 0..40 {
        let (service, port) = if turn % 2 == 0 { ("web", 80) } else { ("assets", 8080) };
        shop.write("shop/new.yaml", &ingress("shop", "new", "new.example.com", service, port))?;
        let waited = up.wait_output("30s")?;
        ensure!(waited.status.success(), "edit {turn} is not live: {}", stderr(&waited));
    }
    for program in ["scalwsd", "scalws-agent", "scalws-controller"] {
        let killed = up.find(program, "")?.pid;
        send(killed, Signal::KILL)?;
        until(TIMEOUT, "the process restarts", || Ok(up.find(program, "").is_ok_and(|now| now.pid != killed)))?;
    }
    let waited = up.wait_output("30s")?;
    ensure!(waited.status.success(), "after the crashes: {}", stderr(&waited));
    let response = runtime.block_on(get(up.file().http, "new.example.com", "/"))?;
    assert_eq!(response.echo("service"), "shop/assets");
    drop(blocked);
    // The report of dropped lines proves that the pipe was full.
    until(TIMEOUT, "dropped log lines are reported", || {
        Ok(up.logs().contains("log lines because stderr was blocked"))
    })?;
    up.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_connection_does_not_delay_shutdown() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let mut idle = Connection::open(up.file().http).await?;
    assert_eq!(idle.get("assets.example.com", "/").await?.status, StatusCode::OK);
    let children = up.children();
    assert_eq!(children.len(), 5, "{children:?}");
    up.signal(Signal::INT)?;
    let (status, message) = up.ended(STOP)?;
    assert!(status.success(), "{status} {message}");
    assert!(!message.contains("killing it"), "{message}");
    assert!(!children.iter().any(is_running), "{children:?}");
    let wait = scalwsctl(["status", "--state", &shop.state().display().to_string()])?;
    assert_eq!(wait.status.code(), Some(1));
    Ok(())
}

#[test]
fn killing_up_stops_its_children_and_allows_a_clean_restart() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let children = up.children();
    let runtime = up.file().runtime_dir.clone();
    up.signal(Signal::KILL)?;
    up.ended(STOP)?;
    until(TIMEOUT, "all children exit", || Ok(!children.iter().any(is_running)))?;

    // The stale up.json remains.
    let state = shop.state().display().to_string();
    assert!(shop.state().join("up.json").exists());
    let status = scalwsctl(["status", "--state", &state])?;
    assert_eq!(status.status.code(), Some(1));
    assert!(stderr(&status).contains("is not running"), "{}", stderr(&status));
    let begin = Instant::now();
    let wait = scalwsctl(["wait", "--state", &state, "--timeout", "300ms"])?;
    assert_eq!(wait.status.code(), Some(1));
    assert!(begin.elapsed() >= Duration::from_millis(300), "{:?}", begin.elapsed());
    assert!(stderr(&wait).contains("is not running"), "{}", stderr(&wait));

    let next = shop.up(&Options::default())?;
    assert!(!runtime.exists(), "the runtime directory of the killed one is still there");
    next.stop()
}

#[test]
fn startup_failures_report_their_cause() -> Result<()> {
    let shop = Shop::copy()?;
    let state = shop.state().display().to_string();
    let up = |dir: &str, http: &str| scalwsctl(["up", dir, "--state", &state, "--http", http, "--https", "0"]);

    let missing = up("/nonexistent/shop", "0")?;
    assert_eq!(missing.status.code(), Some(1));
    assert!(stderr(&missing).contains("/nonexistent/shop"), "{}", stderr(&missing));

    let taken = TcpListener::bind("0.0.0.0:0")?;
    let port = taken.local_addr()?.port().to_string();
    let manifests = shop.manifests().display().to_string();
    let refused = up(&manifests, &port)?;
    assert_eq!(refused.status.code(), Some(1));
    assert!(stderr(&refused).contains(&port) && stderr(&refused).contains("taken"), "{}", stderr(&refused));
    assert_eq!(stderr(&refused).lines().count(), 1, "{}", stderr(&refused));

    // The controller rejects the URL, and is not restarted.
    let store = format!("--acme-store={}", shop.state().with_file_name("acme").display());
    let flags = ["--http=0", "--https=0", "--acme-directory=http://127.0.0.1:1", "--acme-accept-terms", &store];
    let insecure = scalwsctl(["up", &manifests, "--state", &state].into_iter().chain(flags))?;
    let message = stderr(&insecure);
    assert_eq!(insecure.status.code(), Some(1), "{message}");
    assert!(message.contains("--acme-directory") && !message.contains("restarted"), "{message}");

    let first = shop.up(&Options::default())?;
    let second = up(&manifests, "0")?;
    assert_eq!(second.status.code(), Some(1));
    let message = stderr(&second);
    assert!(message.contains("another `scalwsctl up`") && message.contains(&first.file().pid.to_string()), "{message}");
    // The first one is not disturbed.
    first.wait()?;
    first.stop()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mass_deletion_is_paused_until_confirmed() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let http = up.file().http;
    let away = shop.manifests().with_extension("away");
    fs::rename(shop.manifests(), &away)?;
    let paused = up.wait_output("20s")?;
    assert_eq!(paused.status.code(), Some(3), "{}", stderr(&paused));
    assert!(stderr(&paused).contains("scalwsctl confirm --state"), "{}", stderr(&paused));
    assert_eq!(get(http, "assets.example.com", "/").await?.echo("service"), "shop/assets");

    // Use the socket directly, as for a controller that `up` did not start.
    let socket = up.file().controller_socket.display().to_string();
    let status = scalwsctl(["status", "--socket", &socket])?;
    ensure!(status.status.success(), "{}", stderr(&status));
    let missing = scalwsctl(["status", "--socket", &format!("{socket}.not")])?;
    assert_eq!(missing.status.code(), Some(1));
    assert!(stderr(&missing).contains("controller.sock.not: No such file"), "{}", stderr(&missing));
    let confirmed = scalwsctl(["confirm", "--socket", &socket])?;
    ensure!(confirmed.status.success(), "{}", stderr(&confirmed));
    up.wait()?;
    assert_eq!(get(http, "assets.example.com", "/").await?.status, StatusCode::NOT_FOUND);

    fs::rename(&away, shop.manifests())?;
    up.wait()?;
    assert_eq!(get(http, "assets.example.com", "/").await?.echo("service"), "shop/assets");
    up.stop()
}

#[test]
fn no_key_or_token_is_in_arguments_state_or_log() -> Result<()> {
    let shop = Shop::copy()?;
    let up = shop.up(&Options::default())?;
    let certificate = shop.read("shop/certificate.yaml")?;
    let key = certificate.split("PRIVATE KEY-----\n").nth(1).context("no key")?;
    let canary = key.lines().next().context("no key")?.trim().to_owned();
    let arguments: Vec<String> = up.children().into_iter().flat_map(|c| c.command).collect();
    let state = shop.state();
    let message = up.logs();
    let status = up.status()?.to_string();
    up.stop()?;
    let mut texts = vec![arguments.join(" "), message, status];
    texts.extend(files(&state)?.iter().map(|(_, bytes)| String::from_utf8_lossy(bytes).into_owned()));
    assert!(texts.len() > 4, "the state directory is empty");
    for text in texts {
        assert!(!text.contains(&canary) && !text.contains("PRIVATE KEY"), "{text}");
    }
    Ok(())
}
