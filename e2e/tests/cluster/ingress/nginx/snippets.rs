//! This test runs snippets in nginx and their conversion by `scalwsctl migrate --write` in `scalwsd`, and compares the
//! responses and what the backends and the authentication service receive.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::process::{scalwsctl, stderr};
use serde_json::{Value, json};
use testkit::{Rng, not_run, scaled};

use super::render::HEADERS;
use crate::ingress::fixture::client::Request;
use crate::ingress::fixture::pods::{POD_PORT, Pods};
use crate::ingress::fixture::{IngressFixture, objects};

const WHAT: &str = "the comparison of converted snippets with nginx";
/// Debian's libnginx-mod-http-headers-more-filter.
const HEADERS_MORE: &str = "/usr/lib/nginx/modules/ngx_http_headers_more_filter_module.so";
const NGINX_PORT: u16 = 10_080;
const REQUESTS_PER_HOST: usize = 60;

/// Each shape, with the status or header that shows that the requests exercised it.
const LOCATION: &[(&str, &str)] = &[
    ("# only a comment", "200"),
    ("server_tokens off; proxy_ssl_verify off; chunked_transfer_encoding on;", "200"),
    ("proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection \"upgrade\";", "200"),
    ("proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; proxy_set_header X-Real-IP $remote_addr;", "200"),
    ("proxy_set_header X-Test-A \"a ${host}b $request_method $arg_q\"; proxy_set_header X-Debug '';", "web x-test-a"),
    ("proxy_set_header X-Test-B $http_x_role; proxy_set_header X-Test-C $cookie_c$request_uri;", "web x-test-b"),
    ("set $team blue; proxy_set_header X-Test-D $team.$service_name.$namespace:$service_port;", "web x-test-d"),
    ("more_set_input_headers 'X-Test-E: e'; more_clear_input_headers X-Internal;", "web x-test-e"),
    ("more_set_headers \"X-Frame-Options: DENY\" 'X-Test-F: $scheme; a=\"b\"';", "< x-test-f"),
    ("more_clear_headers X-Powered-By; more_set_headers 'X-Test-G: 1'; more_set_headers 'X-Test-G: 2';", "< x-test-g"),
    ("add_header Cache-Control public; add_header X-Test-H $remote_addr always;", "< x-test-h"),
    ("proxy_hide_header X-Frame-Options; add_header X-Frame-Options SAMEORIGIN always;", "< x-frame-options"),
    ("deny 192.0.2.2;", "403"),
    ("deny 192.0.2.3; allow 192.0.2.0/24; deny all;", "403"),
    ("allow 192.0.2.1; deny 192.0.2.0/24; allow all;", "403"),
    ("limit_except GET POST { deny all; }", "403"),
    ("if ($request_method !~ ^(GET|HEAD|PUT)$) { return 405; }", "405"),
    ("if ($request_method = OPTIONS ) { return 204; }", "204"),
    ("if ($http_user_agent ~* \"(badbot|crawler)\") { return 410; }", "410"),
    ("if ( $http_x_debug ) { return 418 \"no\\n\"; }", "418"),
    ("if ($http_x_role != 'admin') { return 401; }", "401"),
    ("if ($remote_addr = 10.2.0.1) { return https://other.test/$is_args$args; }", "302"),
    ("if ($uri ~* \\.(bak|sql)$) { return 451; }", "451"),
    ("if ($request_uri ~ ^/private) { return 402; }", "402"),
    ("if ($host ~ ^www\\.) { return 308 $scheme://other.test$request_uri; }", "308"),
    ("rewrite ^(/app)$ $1/ redirect; rewrite ^/old/ https://other.test/new? permanent;", "301"),
    (
        "set $b ''; if ($http_x_role = staff) { set $b G; } if ($request_method != GET) { set $b \"${b}W\"; }\n\
         if ($b = GW) { return 409; }",
        "409",
    ),
];
const SERVER: &[(&str, &str)] = &[
    ("client_max_body_size 1; proxy_set_header X-Test-I i; ssl_verify_client off; server_tokens off;", "200"),
    ("add_header X-Test-J j always; more_set_headers 'X-Test-G: 0'; proxy_hide_header X-Powered-By;", "< x-test-j"),
    ("allow 192.0.2.0/30; deny all;", "403"),
    ("location /private { return 410; } location /private/open { return 200 open; }", "410"),
    ("location /ap { deny all; }", "403"),
    ("location ^~ /old { return 301 /new$is_args$args; }", "301"),
    ("location ~* \\.(BAK|sql)$ { deny all; return 403 \"Not here.\"; }", "403"),
    ("location ~ ^/(api|app) { limit_except GET { deny all; } allow 192.0.2.1; deny all; }", "404"),
    ("location = /robots.txt { return 200 \"User-agent: *\\nDisallow: /\\n\"; }", "type text/plain"),
    (
        "location = /status { default_type application/json; access_log off; return 200 '{\"a\": 1}'; }",
        "type application/json",
    ),
    ("location /metrics { internal; }", "404"),
    ("if ($host ~* ^WWW) { rewrite ^/(.*)$ https://other.test/a/$1 permanent; }", "301"),
    (
        "set $m 0; if ($http_user_agent ~* \"(Mobile)\" ){ set $m 1; } if ( $m = 1 ) { return 307 https://m.test; }",
        "307",
    ),
];
const AUTH: &[(&str, &str)] = &[
    ("proxy_set_header X-Forwarded-Method $request_method;", "auth x-forwarded-method"),
    ("proxy_set_header X-Forwarded-Host $http_host; proxy_set_header Cookie '';", "auth x-forwarded-host"),
    (
        "proxy_set_header X-Test-K $scheme://$host$request_uri; proxy_set_header X-Real-IP $remote_addr;",
        "auth x-test-k",
    ),
];
/// Shapes that are not combined with others: they hide them, or nginx skips the rewrite phase in `limit_except`.
const ALONE: &[(&str, &str)] = &[
    ("return 301 https://other.test$request_uri;", "301"),
    ("rewrite ^ /moved permanent;", "301"),
    ("allow 192.0.2.1; allow 10.0.0.0/8; deny all;", "403"),
    ("limit_except GET { allow 192.0.2.1; deny all; }", "403"),
    ("expires 1h;", "< cache-control"),
    (
        "add_header X-Test-L l always; if ($request_method = OPTIONS) { add_header X-Test-L l always; return 200; }",
        "< x-test-l",
    ),
];

const PATHS: [&str; 20] = [
    "/",
    "/a",
    "/api",
    "/api/",
    "/api/a.bak",
    "/api/exact",
    "/apis",
    "/app",
    "/app/a",
    "/private",
    "/private/a",
    "/private/open",
    "/Private",
    "/old/a",
    "/old/a.sql",
    "/a.SQL",
    "/robots.txt",
    "/status",
    "/status/",
    "/metrics",
];
/// Other spellings of a path. The proxy normalizes or rejects them, so only the status is compared.
const SPELLINGS: [&str; 4] = ["//metrics", "/%6Detrics", "/a/../metrics", "/a%2Ebak"];
const REQUEST_HEADERS: [(&str, &[&str]); 9] = [
    ("User-Agent", &["BadBot/1", "a Mobile b", "curl"]),
    ("X-Role", &["admin", "admin", "staff", "staff", "Admin"]),
    ("X-Debug", &["1", "0"]),
    ("X-Internal", &["1"]),
    ("X-Test-A", &["forged"]),
    ("Cookie", &["b=1; c=2"]),
    ("tell-web", &["X-Powered-By: a", "X-Frame-Options: b", "Cache-Control: private"]),
    ("tell-web", &["201", "404", "500"]),
    ("tell-auth", &["200", "200", "401"]),
];

/// An Ingress with the snippets on `/` of a host and its `www.` name, and another on `/api` of the first name.
#[derive(Debug, Default)]
struct Site {
    name: String,
    server: String,
    location: String,
    auth: String,
    /// Whether the second Ingress puts the host into regex mode.
    is_regex: bool,
    /// What some response must show.
    evidence: Option<&'static str>,
}

fn sites(combinations: u64) -> Vec<Site> {
    let site = |evidence| Site { evidence: Some(evidence), ..Site::default() };
    let mut sites = Vec::from_iter(
        LOCATION.iter().chain(ALONE).map(|&(text, evidence)| Site { location: text.into(), ..site(evidence) }),
    );
    sites.extend(SERVER.iter().map(|&(text, evidence)| Site { server: text.into(), ..site(evidence) }));
    sites.extend(AUTH.iter().map(|&(text, evidence)| Site { auth: text.into(), ..site(evidence) }));
    for seed in 0..combinations {
        let mut rng = Rng::new(seed);
        let mut some = |shapes: &[(&'static str, &str)], one_in| {
            let mut chosen = Vec::new();
            for (text, _) in shapes {
                if rng.one_in(one_in) {
                    chosen.insert(rng.index(chosen.len() + 1), *text);
                }
            }
            chosen.join("\n")
        };
        let (server, location, auth) = (some(SERVER, 3), some(LOCATION, 6), some(AUTH, 5));
        sites.push(Site { server, location, auth, is_regex: seed % 4 == 0, ..Site::default() });
    }
    sites.iter_mut().enumerate().for_each(|(index, site)| site.name = format!("s{index}"));
    sites
}

impl Site {
    fn ingresses(&self, pods: &Pods) -> [Value; 2] {
        let (name, host) = (&self.name, format!("{}.test", self.name));
        let auth_url = if self.auth.is_empty() {
            String::new()
        } else {
            format!("http://{}:{POD_PORT}/check", pods.address("auth"))
        };
        let annotations = [
            ("server-snippet", &self.server),
            ("configuration-snippet", &self.location),
            ("auth-snippet", &self.auth),
            ("auth-url", &auth_url),
        ];
        let roots = [&host, &format!("www.{host}")].map(|host| objects::rule(host, "/", "Prefix", "web"));
        let mut paths = vec![objects::rule(&host, "/api", "Prefix", "api")];
        paths.extend((!self.is_regex).then(|| objects::rule(&host, "/api/exact", "Exact", "api")));
        [
            objects::ingress(name, 0, annotations.into_iter().filter(|(_, text)| !text.is_empty()), &roots),
            objects::ingress(&format!("{name}-api"), 1, self.is_regex.then_some(("use-regex", "true")), &paths),
        ]
    }

    /// Renders the servers with the snippets where ingress-nginx puts them.
    fn servers(&self, pods: &Pods) -> String {
        let Site { name, server, location, auth, .. } = self;
        let headers = String::from_iter(HEADERS.map(|(name, value)| format!("proxy_set_header {name} \"{value}\";")));
        let forward = |matcher: &str, pod: &str, more: &str| {
            format!(
                "location {matcher} {{ set $namespace shop; set $service_name {pod}; set $service_port 8000;\n\
                 more_set_headers 'X-Ingress: 1'; proxy_set_header Host $http_host; {headers}\n{more}\n\
                 proxy_pass http://{}:{POD_PORT}; }}\n",
                pods.address(pod)
            )
        };
        let check = format!(
            "location = /_auth {{ internal; proxy_pass_request_body off; proxy_set_header Content-Length '';\n\
             proxy_set_header Host {0}; proxy_set_header X-Original-URL $scheme://$http_host$request_uri;\n\
             proxy_set_header X-Original-Method $request_method; proxy_set_header X-Real-IP $remote_addr;\n\
             proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Auth-Request-Redirect $request_uri;\n\
             proxy_set_header X-Original-URI $request_uri;\n{auth}\nproxy_pass http://{0}:{POD_PORT}/check; }}\n",
            pods.address("auth")
        );
        let guard = if auth.is_empty() { "" } else { "auth_request /_auth; add_header Set-Cookie '';" };
        let root = |matcher| forward(matcher, "web", &format!("{guard}\n{location}"));
        let locations = if self.is_regex {
            forward("~* \"^/api\"", "api", "") + &root("~* \"^/\"")
        } else {
            ["= /api/exact", "/api/", "= /api"].map(|matcher| forward(matcher, "api", "")).concat() + &root("/")
        };
        let servers = [("", locations), ("www.", root("/"))].map(|(www, locations)| {
            format!("server {{ listen {NGINX_PORT}; server_name {www}{name}.test;\n{server}\n{check}{locations} }}\n")
        });
        servers.concat()
    }

    /// Returns whether a snippet denies the request's path in another case.
    fn denies_alias_of(&self, request: &Request) -> bool {
        request.target.starts_with("/Private")
            && [&self.server, &self.location].iter().any(|it| it.contains("/private"))
    }

    fn request(&self, rng: &mut Rng, number: usize) -> Request {
        let path = if number % 20 == 19 && rng.one_in(2) { *rng.pick(&SPELLINGS) } else { PATHS[number % PATHS.len()] };
        let (www, query) = (rng.pick(&["", "", "www."]), rng.pick(&["", "", "?q=a%20b&r"]));
        let mut request = Request::get(&format!("{www}{}.test{path}{query}", self.name));
        let clients = [[192, 0, 2, 1], [192, 0, 2, 1], [192, 0, 2, 2], [192, 0, 2, 3], [192, 0, 2, 9], [10, 2, 0, 1]];
        request.from = Ipv4Addr::from(*rng.pick(&clients));
        request.method = (*rng.pick(&["GET", "GET", "GET", "GET", "HEAD", "POST", "PUT", "OPTIONS"])).to_owned();
        for (name, values) in REQUEST_HEADERS {
            if rng.one_in(2) {
                request.header(name, rng.pick(values));
            }
        }
        request
    }
}

fn configuration(sites: &[Site], pods: &Pods) -> String {
    let servers: String = sites.iter().map(|site| site.servers(pods)).collect();
    format!(
        "load_module {HEADERS_MORE}; daemon off; master_process off; pid nginx.pid; events {{}}\n\
         http {{ access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; scgi_temp_path t;\n\
         uwsgi_temp_path t; port_in_redirect off; proxy_http_version 1.1; server_names_hash_max_size 16384;\n\
         types {{ text/plain txt; }} default_type text/html; root nothing;\n\
         map $scheme $id {{ default 1; }} map $scheme $public_port {{ default 80; }}\n{servers} }}\n"
    )
}

/// Runs `migrate --write`, and returns the input with the output applied.
fn migrated(fixture: &IngressFixture, mut all: Vec<Value>) -> Result<Vec<Value>> {
    let (input, out) = (fixture.path("input.json"), fixture.path("out"));
    fs::write(&input, json!({"apiVersion": "v1", "kind": "List", "items": all}).to_string())?;
    let accept = "--accept=response-headers,login-services";
    let output = scalwsctl(["migrate", &input.to_string_lossy(), "--write", &out.to_string_lossy(), accept])?;
    ensure!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stdout), stderr(&output));
    for object in manifests::values(&fs::read(out.join("manifests/shop.yaml"))?) {
        let object = object?;
        all.retain(|old| old["kind"] != object["kind"] || old["metadata"]["name"] != object["metadata"]["name"]);
        all.push(object);
    }
    let values = manifests::values(&fs::read(out.join("values.yaml"))?).pop().context("no values")??;
    all.push(objects::fleet(json!({"settings": {"tenancy": values["fleet"]["settings"]["tenancy"]}})));
    Ok(all)
}

/// The `status`, `type` and `body`, the response headers (prefix `<`) and what each pod received (prefixed by its
/// name).
type Seen = BTreeMap<String, Vec<String>>;

fn see(fixture: &IngressFixture, request: &Request, port: u16) -> Result<Seen> {
    let reply = fixture.send(&Request { port, ..request.clone() }).with_context(|| format!("{port}: {request:?}"))?;
    let mut fields = vec![("status".to_owned(), reply.status.to_string()), ("body".to_owned(), reply.body)];
    fields.extend(reply.fields.get("content-type").map(|value| ("type".to_owned(), value)));
    fields.extend(reply.fields.0.into_iter().map(|(name, value)| (format!("< {name}"), value)));
    for pod in BTreeSet::from_iter(fixture.pods.reached()) {
        let received = fixture.pods.got(&pod).into_iter().flat_map(|fields| fields.0);
        fields.extend(received.map(|(name, value)| (format!("{pod} {name}"), value)));
    }
    let ignored = [
        "server",
        "date",
        "connection",
        "content-type",
        "content-length",
        "@bytes",
        "x-request-id",
        "proxy-status",
        "expires",
    ];
    let mut seen = Seen::new();
    for (name, value) in
        fields.into_iter().filter(|(name, _)| !ignored.iter().any(|one| name.ends_with(&format!(" {one}"))))
    {
        // nginx repeats a header that both ingress-nginx and the snippet set.
        let values = seen.entry(name).or_default();
        values.extend((!values.contains(&value)).then_some(value));
    }
    Ok(seen)
}

/// Returns the fields that differ, apart from the documented differences.
fn differences(request: &Request, mut theirs: Seen, ours: &Seen) -> Vec<String> {
    let is_spelled = SPELLINGS.iter().any(|path| request.target.starts_with(path));
    // A policy's response headers also apply to the responses of a server-snippet.
    let is_in_ingress = theirs.remove("< x-ingress").is_some();
    let is_error_page = theirs["body"][0].contains("<center>")
        || (theirs["body"][0].is_empty() && theirs["status"][0].as_str() >= "300");
    let is_compared = |name: &str| match name.split_once(' ') {
        _ if is_spelled => name == "status" && ours["status"] != ["400"],
        // A rule has one content type, whereas nginx derives it from the extension of each request.
        None if name == "type" && request.target.contains(".txt") => theirs["body"][0].starts_with("User-agent"),
        None => name == "status" || !is_error_page,
        Some(("<", name)) => is_in_ingress || name == "location",
        // The proxy sends more of these to an authentication service.
        Some(("auth", header)) => {
            theirs.contains_key(name)
                || !(header.starts_with("x-forwarded-") || ["x-scheme", "x-sent-from", "cdn-loop"].contains(&header))
        }
        _ => true,
    };
    let names = BTreeSet::from_iter(theirs.keys().chain(ours.keys()));
    let names = names.into_iter().filter(|name| is_compared(name) && theirs.get(*name) != ours.get(*name));
    names.map(|name| format!("{name}: nginx {:?}, scalwsd {:?}", theirs.get(name), ours.get(name))).collect()
}

#[test]
fn converted_snippets_behave_as_they_do_in_nginx() -> Result<()> {
    if !Path::new(HEADERS_MORE).exists() {
        not_run(WHAT, "nginx's headers-more module is not installed");
        return Ok(());
    }
    let Some(fixture) = IngressFixture::start(WHAT)? else { return Ok(()) };
    let sites = sites(scaled(40, 400));
    let mut input = Vec::from_iter(sites.iter().flat_map(|site| site.ingresses(&fixture.pods)));
    input.extend(["web", "api"].into_iter().flat_map(|name| objects::service(&fixture.pods, name, &[name])));
    fixture.serve(&migrated(&fixture, input)?)?;
    let _nginx = super::run_nginx(&fixture, &configuration(&sites, &fixture.pods), NGINX_PORT)?;
    let mut failures = Vec::new();
    for (site, seed) in sites.iter().zip(0..) {
        let (mut rng, mut evidence, mut found) = (Rng::new(seed), BTreeSet::new(), Vec::new());
        for number in 0..REQUESTS_PER_HOST {
            let request = site.request(&mut rng, number);
            let (theirs, ours) = (see(&fixture, &request, NGINX_PORT)?, see(&fixture, &request, 80)?);
            evidence.extend(theirs.keys().chain(&theirs["status"]).cloned());
            evidence.extend(theirs.get("type").map(|values| format!("type {}", values[0])));
            if ours["status"] == ["400"] && site.denies_alias_of(&request) {
                continue;
            }
            let differences = differences(&request, theirs, &ours);
            let Request { from, method, host, target, headers, .. } = &request;
            found.extend(
                (!differences.is_empty())
                    .then(|| format!("{from} {method} {host}{target} {headers:?}: {differences:?}")),
            );
        }
        found.extend(
            site.evidence
                .filter(|wanted| !evidence.contains(*wanted))
                .map(|wanted| format!("no request gave {wanted}")),
        );
        failures.extend(found.first().map(|first| format!("{site:?}\n  {} times, first: {first}", found.len())));
    }
    ensure!(failures.is_empty(), "{} of {} sites differ:\n{}", failures.len(), sites.len(), failures.join("\n"));
    eprintln!("{} sites, {} requests", sites.len(), sites.len() * REQUESTS_PER_HOST);
    Ok(())
}
